//! Pages of the history. A program asks for the next page by the time of its oldest message, so a page never ends within a
//! millisecond.

use async_channel::Sender;

use super::{Asker, Rooms, privacy::recall_post};
use crate::{
    base::{
        features,
        model::{Data, Message, MessageId, Room, Timestamp, dating::Steady, post::Origin},
    },
    engine::{
        api::{Answer, Earlier, Paging, Refusal, reply},
        rooms::history::{
            Entry, limits,
            query::{Found, Query},
        },
    },
};

/// A page that is being collected.
pub(super) struct Listing {
    wanted: Earlier,
    has_attachments: bool,
    limit: usize,
    /// With the lines by which it may exceed the limit.
    most: usize,
    /// Where it goes on.
    before: (u64, Timestamp, MessageId),
    /// The latest first.
    lines: Vec<Message>,
    /// How many of them count against the limit, and the time of the last of those.
    counted: usize,
    oldest_ms: u64,
}

impl Rooms {
    /// Answers with the latest messages of a room from before a time, the oldest first.
    pub(crate) fn list_history(
        &mut self,
        room: Option<Room>,
        before: Option<u64>,
        limit: usize,
        wanted: (&Earlier, Paging),
        answer: Sender<Result<Answer, Refusal>>,
    ) {
        match self.named(room.clone()) {
            Ok(room) if self.memory.store().is_some() && !matches!(wanted.0, Earlier::Last(_)) => {
                self.want_history(&room);
                let listing = Box::new(self.listing(before, limit, wanted));
                self.query(&room, listing.query(), Asker::Listing(listing, answer));
            }
            _ => reply(&answer, self.list_in_memory(room, before, limit, wanted)),
        }
    }

    /// The same without waiting for a disk.
    pub(crate) fn list_in_memory(
        &mut self,
        room: Option<Room>,
        before: Option<u64>,
        limit: usize,
        wanted: (&Earlier, Paging),
    ) -> Result<Answer, Refusal> {
        let room = self.named(room)?;
        self.want_history(&room);
        let messages = self.latest(&room, before, limit, wanted);
        Ok(Answer::History(room, messages))
    }

    /// The bytes of the retained values of some subjects.
    pub(crate) fn payloads(&self, room: &Room, subjects: &[u64]) -> Answer {
        let payload = |subject: &u64| {
            let entry = self.memory.history.last(room, *subject)?;
            let post = recall_post(&self.privacy.keys, room, entry, Origin::Earlier)?;
            Some(post.message?.content.data()?.bytes.clone())
        };
        Answer::Payloads(subjects.iter().map(|subject| payload(subject).unwrap_or_default()).collect())
    }

    pub(super) fn latest(
        &self,
        room: &Room,
        before: Option<u64>,
        limit: usize,
        wanted: (&Earlier, Paging),
    ) -> Vec<Message> {
        let (history, mut listing) = (&self.memory.history, self.listing(before, limit, wanted));
        loop {
            let found = match wanted.0 {
                Earlier::Last(_) => history.retained_page(room, listing.before),
                _ => history.answer(room, &listing.query(), Steady::MIN),
            };
            if let Some(messages) = self.list_on(room, &mut listing, &found) {
                return messages;
            }
        }
    }

    /// Takes the answer to a listing's query. Returns the page, unless that needs another query.
    pub(super) fn list_on(&self, room: &Room, listing: &mut Listing, found: &Found) -> Option<Vec<Message>> {
        let wants_more = found.entries.iter().all(|entry| {
            listing.before = entry.page_key();
            let lines = self.lines_of(room, entry, &listing.wanted, listing.has_attachments);
            let is_expired = !matches!(listing.wanted, Earlier::Last(_)) && self.is_expired(room, entry);
            is_expired || lines.into_iter().rev().all(|line| listing.take(line))
        });
        if wants_more && found.next.is_some() {
            return None;
        }
        listing.lines.retain(|line| line.time_ms >= listing.oldest_ms);
        listing.lines.reverse();
        if features::HAS_EDITING {
            super::revising::quote_within(&mut listing.lines);
        }
        Some(std::mem::take(&mut listing.lines))
    }

    fn listing(
        &self,
        before: Option<u64>,
        limit: usize,
        (wanted, Paging { has_attachments, is_exact }): (&Earlier, Paging),
    ) -> Listing {
        let surplus = (self.keep().bytes / limits::HISTORY_PAGE_LINE_BYTES).max(limits::HISTORY_PAGE_SURPLUS);
        Listing {
            wanted: wanted.clone(),
            has_attachments,
            limit,
            most: if is_exact { limit } else { limit.saturating_add(surplus) },
            before: (before.unwrap_or(u64::MAX), Timestamp::default(), [0; _]),
            lines: Vec::new(),
            counted: 0,
            oldest_ms: u64::MAX,
        }
    }

    /// The wanted lines of an envelope, the oldest first.
    pub(super) fn lines_of(
        &self,
        room: &Room,
        entry: &Entry,
        wanted: &Earlier,
        has_attachments: bool,
    ) -> Vec<Message> {
        let mut lines = Vec::new();
        let Some(mut post) = recall_post(&self.privacy.keys, room, entry, Origin::Earlier) else {
            return lines;
        };
        self.present(room, &mut post);
        let Some(message) = post.message.filter(|message| message.corrects().is_none()) else { return lines };
        if has_attachments && message.content.attachment().is_some() {
            lines.push(*message);
        } else if message.content.is_chat() == matches!(wanted, Earlier::Conversation) {
            message.unpack(&mut |line| lines.extend(wanted.includes(&line.content).then(|| line.clone())));
        }
        lines
    }
}

impl Listing {
    /// Takes `limit` lines, and more until as many are counted or no such line is left. Then it takes the rest of that millisecond.
    /// Returns `false` when it has enough.
    fn take(&mut self, line: Message) -> bool {
        if self.lines.len() >= self.most || self.counted >= self.limit && line.time_ms < self.oldest_ms {
            return false;
        }
        // A program of 0.2 does not see large values, and would take a page of them for the end of the history.
        let is_counted = self.has_attachments || !line.content.data().is_some_and(Data::is_large);
        if is_counted || self.lines.len() < self.limit {
            self.oldest_ms = line.time_ms;
        }
        self.counted += usize::from(is_counted);
        self.lines.push(line);
        true
    }

    pub(super) fn query(&self) -> Query {
        Query::Page { before: self.before, is_chat: matches!(self.wanted, Earlier::Conversation) }
    }
}
