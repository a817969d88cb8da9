//! Removes the texts of earlier edits that remain in the history after this node has deleted a message.
//! `Rooms` polls the search.
//!
//! A message lists the corrections that have edited it, and deleting the message replaces those corrections
//! too. If the author was restored from a backup or has lost its history, its list may lack some: the *stray
//! edits*. Only the author can sign their replacements. So a node searches its history after it has deleted a
//! message or has fetched a correction of its own, and repeats the deletion for the stray edits that it
//! finds.

use std::mem;

use warren_history::{AFTER_ALL, Found, Query};
use warren_model::{
    Content, DELETED, DELETION_TEXT, MessageRef, Room,
    cursor::author_of,
    edited_text,
    envelope::{
        Body, Envelope,
        links::{Change, Draft, correction_item},
    },
    features,
    limits::EDITS,
};
use warren_private::Source;

use super::{
    Context,
    recovery::Recovery,
    sending::{NO_CLIENT, Sending},
    shared::Shared,
    tasks::{self, Suspended, Task},
};
use crate::submission::SendMode;

/// Maximum number of edits that a search for stray edits holds until it reaches the edited messages, at about
/// 100 bytes each. An edit usually follows its message closely, so a search holds only a few.
const SEARCHED_EDITS: usize = 4096;

/// The pending searches for stray edits, and the deletions that result from them.
#[derive(Default)]
pub(super) struct StrayEdits {
    /// The rooms to search, each with the shown time of the earliest message in question.
    rooms_to_search: Vec<(Room, u64)>,
    search: Search,
    /// The deletions for the latest page, which wait for the publisher.
    deletions: Vec<Change>,
}

/// The state of the task that runs [`search`].
#[derive(Default)]
enum Search {
    #[default]
    Idle,
    /// The task waits for a page of the history.
    Reading,
    /// The task is between two pages, and waits until the deletions are sent.
    Paused(Suspended<()>),
}

/// The edits whose original messages a search has not reached yet. Each has the message that it edits, and
/// its own encoding for that message's list of corrections ([`correction_item`]).
type Edits = Vec<(MessageRef, Vec<u8>)>;

/// Searches a room's chat from the latest message back to the shown time `since_ms`.
async fn search(task: Task, since_ms: u64) {
    let mut edits = Edits::new();
    let mut before = AFTER_ALL;
    loop {
        let page = task.query(Query::Page { before, only_chat: true }).await;
        let last = page.continues_after().filter(|last| last.shown_ms() >= since_ms);
        let next = last.map(|last| last.page_key());
        edits = task
            .with(move |room, rooms| {
                for envelope in own_envelopes(room, &page, &rooms.shared) {
                    rooms.stray_edits.on_message(&envelope, since_ms, &mut edits);
                }
                edits
            })
            .await;
        let Some(next) = next else { break };
        before = next;
        task.suspend(|task, _, rooms| rooms.stray_edits.search = Search::Paused(task)).await;
    }
    task.with(|_, rooms| rooms.stray_edits.search = Search::Idle).await;
}

/// Decodes this node's messages in a page.
fn own_envelopes(room: &Room, page: &Found, shared: &Shared) -> Vec<Envelope> {
    let local = shared.membership.local();
    let own = author_of(&local);
    let mut envelopes = Vec::new();
    for data in page.entries.iter().filter(|entry| entry.author() == own).flat_map(|entry| &entry.data) {
        if let Ok((message, _)) = shared.membership.privacy().read(room, data, Source::Memory)
            && message.author() == local
        {
            envelopes.push(Envelope { room: room.clone(), ..message.trust() });
        }
    }
    envelopes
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
        match self.search {
            Search::Idle => !self.rooms_to_search.is_empty() || !self.deletions.is_empty(),
            Search::Reading => false,
            Search::Paused(_) => true,
        }
    }

    /// Examines a message of this node. The search runs backwards, so it meets edits before their message,
    /// and collects them. At a message that is deleted, it queues a repeated deletion that lists the
    /// message's edits.
    fn on_message(&mut self, envelope: &Envelope, since_ms: u64, edits: &mut Edits) -> Option<()> {
        let header = &envelope.header;
        let links = header.decode_links()?;
        if let (Some(message), Body::Said(content)) = (links.corrects, &envelope.body) {
            let is_edit = edited_text(content.text().0).is_some();
            if is_edit && message.time_ms >= since_ms && edits.len() < SEARCHED_EDITS {
                edits.push((message, correction_item(envelope.time, header)));
            }
            return Some(());
        }
        let message = MessageRef { id: links.original?, time_ms: envelope.time.shown_ms(header.lead) };
        let message_edits = Vec::from_iter(
            edits.extract_if(.., |(edited_message, _)| edited_message.id == message.id).map(|(_, item)| item),
        );
        if links.revision == DELETED {
            // One deletion lists at most `limits::EDITS` edits.
            for items in message_edits.chunks(EDITS.into()) {
                self.deletions.push(Change::repeated_deletion(message, envelope, &items.concat()));
            }
        }
        Some(())
    }

    /// Whether [`Self::poll`] has something to do. It waits while messages fetched from peers have not been
    /// validated, since a deletion may be among them.
    pub(super) fn is_due(&self, sending: &Sending, recovery: &Recovery, shared: &Shared) -> bool {
        features::HAS_EDITING && self.has_work() && !sending.is_blocked(shared) && !recovery.has_unvalidated()
    }

    /// Sends one deletion, or lets the search read one page.
    pub(super) fn poll(
        &mut self,
        sending: &mut Sending,
        recovery: &Recovery,
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) {
        let is_finished = matches!(self.search, Search::Idle) && !self.has_work();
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
            let mode = SendMode::queued_if(shared.check_queue(&room).is_ok());
            let draft = Some(Draft::Correction(Box::new(change)));
            sending.send_with_draft(Some(room), (messages, draft), mode, (NO_CLIENT, None), shared, cx);
        } else if let Search::Paused(task) = mem::replace(&mut self.search, Search::Reading) {
            task.resume((), shared);
        } else if let Some((room, since_ms)) = self.rooms_to_search.pop() {
            // With no deletion and no paused search, only a room to search can have made the poll due.
            tasks::spawn(room, |task| search(task, since_ms), shared);
        }
    }
}
