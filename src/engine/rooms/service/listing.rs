//! Answers a client's request for a page of a room's history. A program asks for the next page by the time of
//! its oldest message, so a page may exceed its limit in order not to end within a millisecond.

use async_channel::Sender;
use libp2p::PeerId;

use super::{
    Requester,
    presentation::{fill_quotes_from_page, messages_of},
    readers::unreadable_values,
    shared::Shared,
};
use crate::{
    base::{
        features, memory,
        model::{Data, Message, MessageId, Nick, Room, Timestamp, dating::Steady},
    },
    engine::{
        api::{Answer, Earlier, Paging, Refusal, limits::HISTORY_SHOWN, reply},
        rooms::history::{
            Entry, limits,
            query::{Found, Query},
        },
    },
};

/// The retained values in one answer may take a quarter of the memory budget, since a frontend copies them
/// when it writes the answer.
const ANSWER_BUDGET_DIVISOR: usize = 4;

/// A page that is being collected.
pub(crate) struct Listing {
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
}

/// Answers with the latest messages on the disk from before a time, the oldest first.
pub(super) fn list_stored(
    room: &Room,
    before: Option<u64>,
    limit: usize,
    wanted: (&Earlier, Paging),
    answer: Sender<Result<Answer, Refusal>>,
    shared: &mut Shared,
) {
    shared.want_history(room);
    let listing = Box::new(new_listing(before, limit, wanted, shared));
    if matches!(listing.wanted, Earlier::Retained(_)) {
        return list_retained(room, listing, &[], answer, shared);
    }
    shared.log.query(room, listing.query(), Requester::Listing(listing, answer));
}

/// Handles the disk's answer to the query of a listing, and asks for more if the page is not full.
pub(super) fn on_listing_page(
    room: &Room,
    mut listing: Box<Listing>,
    found: &Found,
    answer: Sender<Result<Answer, Refusal>>,
    shared: &mut Shared,
) {
    if matches!(listing.wanted, Earlier::Retained(_)) {
        return list_retained(room, listing, &found.entries, answer, shared);
    }
    match add_entries(room, &mut listing, found, shared) {
        Some(messages) => reply(&answer, Ok(Answer::History(room.clone(), messages))),
        None if answer.is_closed() => {}
        None => shared.log.query(room, listing.query(), Requester::Listing(listing, answer)),
    }
}

/// Continues a listing of retained values, and answers when it is complete. `loaded` has the shed values that
/// the disk has last returned for it.
fn list_retained(
    room: &Room,
    mut listing: Box<Listing>,
    loaded: &[Entry],
    answer: Sender<Result<Answer, Refusal>>,
    shared: &mut Shared,
) {
    let max_bytes = shared.log.keep().bytes.max(memory::budget() / ANSWER_BUDGET_DIVISOR);
    while !answer.is_closed() {
        let mut found = shared.log.history().retained_page(room, listing.before);
        let entries = found.entries.iter().map(|entry| entry.with_envelope(loaded)).collect();
        let Some(entries) = entries else {
            if let Some(query) = Query::for_shed(&mut found.entries.iter(), usize::MAX) {
                shared.log.query(room, query, Requester::Listing(listing, answer));
            }
            return;
        };
        found.entries = entries;
        if found.entries.iter().any(Entry::is_shed) {
            return reply(&answer, Err(unreadable_values()));
        }
        if let Some(messages) = add_entries(room, &mut listing, &found, shared) {
            return reply(&answer, Ok(Answer::History(room.clone(), messages)));
        }
        if listing.messages.iter().map(|message| message.content.size()).sum::<usize>() > max_bytes {
            let why = "these retained messages are too large for one answer; ask for fewer, or use 'warren sub --last'";
            return reply(&answer, Err(Refusal::File(why.into())));
        }
    }
}

/// Visits the authors of the latest messages, with the nicknames that they had then.
pub(super) fn visit_authors(visit: &mut dyn FnMut(&PeerId, Option<&Nick>), shared: &Shared) {
    let paging = Paging { has_attachments: false, is_exact: true };
    for room in shared.membership.joined().names() {
        for message in latest_in_memory(room, None, HISTORY_SHOWN, (&Earlier::Conversation, paging), shared) {
            if let Some(author) = &message.author {
                visit(author, message.nick.as_ref());
            }
        }
    }
}

/// Returns the latest messages in memory from before a time, the oldest first.
pub(super) fn latest_in_memory(
    room: &Room,
    before: Option<u64>,
    limit: usize,
    wanted: (&Earlier, Paging),
    shared: &Shared,
) -> Vec<Message> {
    let history = shared.log.history();
    let mut listing = new_listing(before, limit, wanted, shared);
    loop {
        let found = match wanted.0 {
            Earlier::Retained(_) => history.retained_page(room, listing.before),
            _ => history.answer(room, &listing.query(), Steady::MIN),
        };
        if let Some(messages) = add_entries(room, &mut listing, &found, shared) {
            return messages;
        }
    }
}

/// Adds the answer to a listing's query to the listing. Returns the page, unless that needs another query.
fn add_entries(room: &Room, listing: &mut Listing, found: &Found, shared: &Shared) -> Option<Vec<Message>> {
    let mut is_full = false;
    'entries: for entry in &found.entries {
        listing.before = entry.page_key();
        let messages = messages_of(room, entry, &listing.wanted, listing.has_attachments, shared);
        // Retained values are listed even if their entry has expired.
        if !matches!(listing.wanted, Earlier::Retained(_))
            && shared.log.is_expired(room, entry, &shared.clocks)
        {
            continue;
        }
        for message in messages.into_iter().rev() {
            if !listing.try_add(message) {
                is_full = true;
                break 'entries;
            }
        }
    }
    if !is_full && found.continues_at.is_some() {
        return None;
    }
    // Drop the uncounted messages that are older than the end of the page. The next page has them.
    listing.messages.retain(|message| message.time_ms >= listing.oldest_ms);
    listing.messages.reverse();
    if features::HAS_EDITING {
        fill_quotes_from_page(&mut listing.messages);
    }
    Some(std::mem::take(&mut listing.messages))
}

/// Creates an empty listing of the messages before a time.
fn new_listing(
    before: Option<u64>,
    limit: usize,
    (wanted, Paging { has_attachments, is_exact }): (&Earlier, Paging),
    shared: &Shared,
) -> Listing {
    // The number of messages by which a page may exceed `limit` to finish its oldest millisecond.
    let surplus =
        (shared.log.keep().bytes / limits::HISTORY_PAGE_MESSAGE_BYTES).max(limits::HISTORY_PAGE_SURPLUS);
    Listing {
        wanted: wanted.clone(),
        has_attachments,
        limit,
        max_messages: if is_exact { limit } else { limit.saturating_add(surplus) },
        before: (before.unwrap_or(u64::MAX), Timestamp::default(), [0; _]),
        messages: Vec::new(),
        counted_messages: 0,
        oldest_ms: u64::MAX,
    }
}

impl Listing {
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

    fn query(&self) -> Query {
        Query::Page { before: self.before, only_chat: matches!(self.wanted, Earlier::Conversation) }
    }
}
