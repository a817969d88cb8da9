//! Answers a client's request for a page of a room's history. A program asks for the next page by the time of
//! its oldest message, so a page may exceed its limit in order not to end within a millisecond.

use libp2p::PeerId;
use warren_base::memory;
use warren_history::{Found, History, Query, Wanted};
use warren_model::{Data, Message, MessageId, Nick, Room, Timestamp, dating::Steady, features};

use super::{
    Rooms,
    presentation::{fill_quotes_from_page, messages_of},
    readers::with_envelopes,
    shared::Shared,
    tasks::{self, Task},
};
use crate::{
    answer::{RoomAnswer, RoomReply},
    error::RoomError,
    limits::HISTORY_SHOWN,
    paging::{Earlier, Paging},
};

/// The retained values in one answer may take a quarter of the memory budget, since a frontend copies them
/// when it writes the answer.
const ANSWER_BUDGET_DIVISOR: usize = 4;

/// Maximum number of messages by which a page may exceed its limit in order to include all messages of its
/// last millisecond. An author chooses its timestamps, and could otherwise have a whole history unpacked at
/// once. This many messages take some 8 MB, beside their texts.
const HISTORY_PAGE_SURPLUS: usize = 16 * 1024;

/// Raises [`HISTORY_PAGE_SURPLUS`] for a large history: the surplus is `max(HISTORY_PAGE_SURPLUS, keep_bytes
/// / HISTORY_PAGE_MESSAGE_BYTES)` messages, with the value of `--keep-bytes`.
const HISTORY_PAGE_MESSAGE_BYTES: usize = 256;

/// A page that is being collected.
struct Listing {
    /// Which kind of messages the client wants.
    wanted: Earlier,
    /// Whether the client wants attachments, too.
    has_attachments: bool,
    /// The number of messages that the client has asked for.
    limit: usize,
    /// The hard bound on the messages of the page: `limit` plus the allowed surplus.
    max_messages: usize,
    /// The shown time in milliseconds, the timestamp and the ID of the entry before which the next query
    /// continues.
    before: (u64, Timestamp, MessageId),
    /// The messages collected so far, the latest first.
    messages: Vec<Message>,
    /// How many of `messages` count against `limit`. Large payloads count only with `has_attachments`.
    counted_messages: usize,
    /// The time at which the page ends so far.
    oldest_ms: u64,
    /// Whether the page is full, or the history has no earlier entry.
    is_complete: bool,
    /// Whether a part of the history could not be read.
    has_gap: bool,
}

impl Rooms {
    /// Answers with the latest messages of a room from before a time, the oldest first.
    pub fn list_history(
        &mut self,
        room: Option<Room>,
        before: Option<u64>,
        limit: usize,
        wanted: (&Earlier, Paging),
        answer: RoomReply,
    ) {
        let shared = &mut self.shared;
        let room = match shared.resolve_readable_room(room, wanted.0) {
            Ok(room) => room,
            Err(refusal) => return answer.send(Err(refusal)),
        };
        shared.want_history(&room);
        if matches!(wanted.0, Earlier::Retained(_)) && shared.awaits_values(&room) {
            let (earlier, paging) = wanted;
            let earlier = earlier.clone();
            let key = room.clone();
            let list = move |rooms: &mut Rooms| {
                rooms.list_history(Some(room), before, limit, (&earlier, paging), answer)
            };
            return self.readers.await_values(key, Box::new(list));
        }
        if !shared.log.has_disk() {
            let listing = latest_in_memory(&room, before, limit, wanted, shared);
            return answer.send(Ok(listing.into_answer(&room, shared)));
        }
        let listing = new_listing(before, limit, wanted, shared);
        let max_retained_bytes = shared.log.keep().bytes.max(memory::budget() / ANSWER_BUDGET_DIVISOR);
        tasks::answer(room, answer, |task| list(task, listing, max_retained_bytes), shared);
        self.route_answers();
    }

    /// Visits the authors of the latest messages, with the nicknames that they had then.
    pub fn visit_authors(&self, visit: &mut dyn FnMut(&PeerId, Option<&Nick>)) {
        let shared = &self.shared;
        let paging = Paging { has_attachments: false, is_exact: true };
        for room in shared.membership.joined().names() {
            for message in
                latest_in_memory(room, None, HISTORY_SHOWN, (&Earlier::Conversation, paging), shared).finish()
            {
                if let Some(author) = &message.author {
                    visit(author, message.nick.as_ref());
                }
            }
        }
    }
}

/// Reads the history backwards until the listing is complete.
async fn list(task: Task, mut listing: Listing, max_retained_bytes: usize) -> Result<RoomAnswer, RoomError> {
    while !listing.is_complete {
        let found = if matches!(listing.wanted, Earlier::Retained(_)) {
            let bytes: usize = listing.messages.iter().map(|message| message.content.size()).sum();
            if bytes > max_retained_bytes {
                let why = "these retained messages are too large for one answer; ask for fewer, or use 'warren sub --last'";
                return Err(RoomError::File(why.into()));
            }
            let before = listing.before;
            with_envelopes(&task, move |room: &Room, history: &History| history.retained_page(room, before))
                .await?
        } else {
            task.query_for(listing.query(), listing.wanted_subjects()).await
        };
        listing = task.with(move |room, rooms| listing.with_entries(room, &found, &rooms.shared)).await;
    }
    Ok(task.with(move |room, rooms| listing.into_answer(room, &rooms.shared)).await)
}

/// Lists the latest messages in memory from before a time.
fn latest_in_memory(
    room: &Room,
    before: Option<u64>,
    limit: usize,
    wanted: (&Earlier, Paging),
    shared: &Shared,
) -> Listing {
    let history = shared.log.history();
    let mut listing = new_listing(before, limit, wanted, shared);
    while !listing.is_complete {
        let found = match wanted.0 {
            Earlier::Retained(_) => history.retained_page(room, listing.before),
            _ => history.answer(room, &listing.query(), Steady::MIN),
        };
        listing = listing.with_entries(room, &found, shared);
    }
    listing
}

/// Creates an empty listing of the messages before a time.
fn new_listing(
    before: Option<u64>,
    limit: usize,
    (wanted, Paging { has_attachments, is_exact }): (&Earlier, Paging),
    shared: &Shared,
) -> Listing {
    // The number of messages by which a page may exceed `limit` to finish its oldest millisecond.
    let surplus = (shared.log.keep().bytes / HISTORY_PAGE_MESSAGE_BYTES).max(HISTORY_PAGE_SURPLUS);
    Listing {
        wanted: wanted.clone(),
        has_attachments,
        limit,
        max_messages: if is_exact { limit } else { limit.saturating_add(surplus) },
        before: (before.unwrap_or(u64::MAX), Timestamp::default(), [0; _]),
        messages: Vec::new(),
        counted_messages: 0,
        oldest_ms: u64::MAX,
        is_complete: false,
        has_gap: false,
    }
}

impl Listing {
    /// Adds the answer to the listing's query.
    fn with_entries(mut self, room: &Room, found: &Found, shared: &Shared) -> Self {
        self.is_complete = found.continues_at.is_none();
        self.has_gap |= found.is_disk_unreadable;
        for entry in &found.entries {
            self.before = entry.page_key();
            // Retained values are listed even if their entry has expired.
            if !matches!(self.wanted, Earlier::Retained(_))
                && shared.log.is_expired(room, entry, &shared.clocks)
            {
                continue;
            }
            self.has_gap |= shared.has_lost_key(room, entry);
            for message in
                messages_of(room, entry, &self.wanted, self.has_attachments, shared).into_iter().rev()
            {
                if !self.try_add(message) {
                    self.is_complete = true;
                    return self;
                }
            }
        }
        self
    }

    /// Returns the answer of a complete listing. A page that is not full reaches back to the beginning.
    fn into_answer(self, room: &Room, shared: &Shared) -> RoomAnswer {
        let start_ms = if self.counted_messages < self.limit { 0 } else { self.oldest_ms };
        let lacks_any = match self.wanted {
            Earlier::Retained(_) => shared.lacks_values(room),
            _ => shared.lacks_messages_since(room, Timestamp::from_ms(start_ms.min(Timestamp::END.ms()))),
        };
        RoomAnswer::History {
            room: room.clone(),
            has_gap: self.has_gap || lacks_any,
            messages: self.finish(),
        }
    }

    /// Returns the messages of a complete listing, the oldest first.
    fn finish(mut self) -> Vec<Message> {
        // Drop the uncounted messages that are older than the end of the page. The next page has them.
        self.messages.retain(|message| message.time_ms >= self.oldest_ms);
        self.messages.reverse();
        if features::HAS_EDITING {
            fill_quotes_from_page(&mut self.messages);
        }
        self.messages
    }

    /// Adds the next older message, or returns `false` if the page is full. A page is full when it has
    /// `limit` counted messages and the rest of their oldest millisecond, or `max_messages` messages in all.
    fn try_add(&mut self, message: Message) -> bool {
        let is_past_limit = self.counted_messages >= self.limit && message.time_ms < self.oldest_ms;
        if is_past_limit || self.messages.len() >= self.max_messages {
            return false;
        }
        // Large payloads do not count unless the client has asked for attachments. Another client does not
        // see them, and would mistake a page of them for the end of the history.
        let is_counted = self.has_attachments || !message.content.data().is_some_and(Data::is_large);
        if is_counted || self.messages.len() < self.limit {
            self.oldest_ms = message.time_ms;
        }
        self.counted_messages += usize::from(is_counted);
        self.messages.push(message);
        true
    }

    fn wanted_subjects(&self) -> Option<Wanted> {
        let Earlier::Data(pattern) = &self.wanted else { return None };
        Some(Wanted::Subjects { patterns: vec![pattern.clone()], has_attachments: self.has_attachments })
    }

    fn query(&self) -> Query {
        Query::Page { before: self.before, only_chat: matches!(self.wanted, Earlier::Conversation) }
    }
}
