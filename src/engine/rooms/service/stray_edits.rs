//! Removes the texts of earlier edits that remain in the history after this node has deleted a message.
//! `Rooms` polls the search.
//!
//! A message lists the corrections that have edited it, and deleting the message replaces those corrections
//! too. If the author was restored from a backup or has lost its history, its list may lack some: the *stray
//! edits*. Only the author can sign their replacements. So a node searches its history after it has deleted a
//! message or has fetched a correction of its own, and repeats the deletion for the stray edits that it
//! finds.

use super::{
    Context, Requester,
    recovery::Recovery,
    sending::{NO_CLIENT, Sending},
    shared::Shared,
};
use crate::{
    base::{
        features,
        model::{
            Content, MessageId, Room, Timestamp,
            cursor::author_of,
            links::{DELETED, DELETION_TEXT, MessageRef, edited_text},
        },
    },
    engine::{
        api::SendMode,
        rooms::{
            envelope::{
                Body, Envelope,
                links::{Change, Draft, correction_item},
            },
            history::query::{Found, Query},
            limits,
            private::Source,
        },
    },
};

/// Maximum number of edits that a search for stray edits holds until it reaches the edited messages, at about
/// 100 bytes each. An edit usually follows its message closely, so a search holds only a few.
const SEARCHED_EDITS: usize = 4096;

/// The pending searches for stray edits, and the deletions that result from them.
#[derive(Default)]
pub(super) struct StrayEdits {
    /// The rooms to search, each with the shown time of the earliest message in question.
    rooms_to_search: Vec<(Room, u64)>,
    /// The search that is running.
    search: Option<Box<Search>>,
    /// Whether the history has yet to answer the search's query.
    awaits_page: bool,
    /// The deletions for the latest page, which wait for the publisher.
    deletions: Vec<Change>,
}

/// A pass through a room's chat, from the latest message back to a shown time.
struct Search {
    room: Room,
    /// The shown time at which the search ends.
    since_ms: u64,
    /// The shown time, timestamp and ID of the history's entry before which the search continues.
    before: (u64, Timestamp, MessageId),
    /// The edits whose original messages the search has not reached yet. Each has the message that it edits,
    /// and its own encoding for that message's list of corrections ([`correction_item`]).
    edits: Vec<(MessageRef, Vec<u8>)>,
}

impl StrayEdits {
    /// Schedules a search back to this node's message with the shown time `time_ms`.
    pub(super) fn suspect(&mut self, room: &Room, time_ms: u64) {
        match self.rooms_to_search.iter_mut().find(|(other, _)| other == room) {
            Some((_, since_ms)) => *since_ms = time_ms.min(*since_ms),
            None => self.rooms_to_search.push((room.clone(), time_ms)),
        }
    }

    fn has_work(&self) -> bool {
        !self.awaits_page
            && (self.search.is_some() || !self.rooms_to_search.is_empty() || !self.deletions.is_empty())
    }

    /// Returns the query for the next page, and begins the next search if none is running.
    fn next_query(&mut self) -> Option<(Room, Query)> {
        if self.search.is_none() {
            let (room, since_ms) = self.rooms_to_search.pop()?;
            let before = (u64::MAX, Timestamp::END, [0; _]);
            self.search = Some(Box::new(Search { room, since_ms, before, edits: Vec::new() }));
        }
        self.awaits_page = true;
        self.search
            .as_ref()
            .map(|search| (search.room.clone(), Query::Page { before: search.before, only_chat: true }))
    }

    /// Examines a message of this node. The search runs backwards, so it meets edits before their message,
    /// and collects them. At a message that is deleted, it queues a repeated deletion that lists the
    /// message's edits.
    fn on_message(&mut self, envelope: &Envelope) -> Option<()> {
        let search = self.search.as_mut()?;
        let header = &envelope.header;
        let links = header.decode_links()?;
        if let (Some(message), Body::Said(content)) = (links.corrects, &envelope.body) {
            let is_edit = edited_text(content.text().0).is_some();
            if is_edit && message.time_ms >= search.since_ms && search.edits.len() < SEARCHED_EDITS {
                search.edits.push((message, correction_item(envelope.time, header)));
            }
            return Some(());
        }
        let message = MessageRef { id: links.original?, time_ms: envelope.time.shown_ms(header.lead) };
        let edits = Vec::from_iter(
            search
                .edits
                .extract_if(.., |(edited_message, _)| edited_message.id == message.id)
                .map(|(_, item)| item),
        );
        if links.revision == DELETED {
            // One deletion lists at most `limits::EDITS` edits.
            for items in edits.chunks(limits::EDITS.into()) {
                self.deletions.push(Change::repeated_deletion(message, envelope, &items.concat()));
            }
        }
        Some(())
    }

    /// Moves the search past a page, or finishes the search.
    fn on_page_end(&mut self, page: &Found) {
        self.awaits_page = false;
        match (&mut self.search, page.continues_at.and(page.entries.last())) {
            (Some(search), Some(last)) if last.shown_ms() >= search.since_ms => {
                search.before = last.page_key()
            }
            _ => self.search = None,
        }
    }

    /// Whether [`Self::poll`] has something to do. It waits while messages fetched from peers have not been
    /// validated, since a deletion may be among them.
    pub(super) fn is_due(&self, sending: &Sending, recovery: &Recovery, shared: &Shared) -> bool {
        features::HAS_EDITING && self.has_work() && !sending.is_blocked(shared) && !recovery.has_unvalidated()
    }

    /// Sends one deletion, or asks for one page.
    pub(super) fn poll(
        &mut self,
        sending: &mut Sending,
        recovery: &Recovery,
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) {
        let is_finished = !self.awaits_page && !self.has_work();
        if is_finished && !sending.is_blocked(shared) {
            // The log stores the request for a search, so that it outlasts a crash. Clear that request.
            shared.log.on_stray_edits_searched();
        }
        if !self.is_due(sending, recovery, shared) {
            return;
        }
        if let Some(change) = self.deletions.pop() {
            let room = change.envelope.room.clone();
            let messages = vec![(Content::Action(DELETION_TEXT.into()), None)];
            let mode = SendMode { is_queued: shared.check_queue(&room).is_ok(), ..SendMode::default() };
            let draft = Some(Draft::Correction(Box::new(change)));
            sending.send_with_draft(Some(room), (messages, draft), mode, (NO_CLIENT, None), shared, cx);
        } else if let Some((room, query)) = self.next_query() {
            shared.log.query(&room, query, Requester::StrayEdits);
        }
    }

    /// Examines this node's messages in the page that the history has returned.
    pub(super) fn on_page(&mut self, room: &Room, page: &Found, shared: &Shared) {
        let own = author_of(&shared.membership.local());
        for data in page.entries.iter().filter(|entry| entry.author() == own).flat_map(|entry| &entry.data) {
            if let Ok((message, _)) = shared.membership.privacy().read(room, data, Source::Memory)
                && message.author() == shared.membership.local()
            {
                self.on_message(&Envelope { room: room.clone(), ..message.trust() });
            }
        }
        self.on_page_end(page);
    }
}
