//! Stores large payloads (blobs), and transfers them between peers.
//!
//! A *large payload* does not fit into a message, which carries only a [reference](warren_model::large)
//! to it. Each member pulls the payload from one peer at a time, within its budget ([`cache`]), and so does
//! each keeper. So a large payload enters each node once, and stays available when its author has left.
//!
//! The large payload of a retained message does not expire.
//!
//! `node/rooms/payloads.rs` drives [`Blobs`], whose methods are spread over the submodules. In those methods, `at` is
//! an index into the entries of the cache.

mod budget;
mod cache;
mod disk;
mod fetching;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub(crate) mod limits;
mod losses;
mod offering;
mod receipts;
mod serving;
mod storing;
mod surveys;
#[cfg(test)]
mod tests;
mod wire;

use std::{io, path::Path, time::Instant};

use async_channel::Sender;
use libp2p::{PeerId, Stream};
use smol::future;
use warren_base::{faults::FaultList, memory::Share, store::Retry};
use warren_gossip::internal::{Router, TopicId};
use warren_model::{Room, cursor::author_of, dating::Steady, large::PayloadId};
use warren_net::internal::protocols::{Caller, Protocol, StreamEvent, Streams};
use warren_rooms::{Claim, Reference, Referrer, RoomError, Rooms};

pub(crate) use self::disk::is_intact_file;
use self::{
    cache::{ATTACHMENT_BIT, Cache, Draft, Expiry, Rank, Search},
    disk::{Folder, Survey},
    fetching::Call,
    losses::Losses,
    offering::{Confirmation, KeeperOffers},
    receipts::Receipt,
    storing::PendingPayload,
    surveys::Surveys,
};
use crate::{
    api::{Answer, LargePayload, Refusal, Storage, reply},
    limits::LARGE_BYTES,
};

/// Maximum number of retained messages with the same large payload that are tracked to keep it from being
/// evicted.
const MAX_CLAIMS: usize = 16;

/// Maximum number of streams that are served at once. Each needs memory for two pieces.
const PAYLOAD_STREAMS: usize = 16;

/// The channel on which a client receives the answer to its command.
type Reply = Sender<Result<Answer, Refusal>>;

/// The large payloads that a node stores, and their transfers.
pub(crate) struct Blobs {
    cache: Cache,
    /// Maximum total size of the large payloads in memory, including those that only clients still hold.
    memory_budget: usize,
    /// The part of `memory_budget` that the process can currently afford.
    memory_allowed: usize,
    /// Tracks how much of the process's memory the large payloads may use.
    share: Share,
    /// The folder on disk, or `None` if large payloads are kept in memory only.
    folder: Option<Folder>,
    /// Whether there is a folder, and either no write has failed or it is time to retry.
    may_write: bool,
    /// Set from a failed write until all large payloads have been written.
    write_retry: Option<Retry>,
    /// The error message of the latest failed write.
    write_error: String,
    /// Whether large payloads are acknowledged to clients before they are written to disk.
    is_lazy: bool,
    /// Schedules the scans of the folder, which measure the free space and find stored large payloads.
    surveys: Surveys,
    /// The time from which the age of large payloads from earlier starts is counted: this start's first
    /// clean-up.
    age_origin: Option<Steady>,
    /// Answers to publishing clients that have not been passed on yet.
    receipts: Vec<Receipt>,
    /// Whether a task is writing a large payload from memory to disk. Only one does so at a time.
    is_writing: bool,
    protocol: Protocol<Outcome>,
    streams: Streams,
    /// The peer of each stream that this node has opened.
    open_calls: Vec<PeerId>,
    /// Peers that have failed to answer properly, each with the time until which it is not asked again.
    shunned: Vec<(PeerId, Instant)>,
    /// Large payloads that clients want to publish, and that wait for space in the budget.
    pending_payloads: Vec<PendingPayload>,
    /// The requests that wait until neighbours have the large payloads that this node has published.
    confirmations: Vec<Confirmation>,
    /// The state of the offers to each keeper in each room.
    keeper_offers: Vec<KeeperOffers>,
    /// The serial that was last given to a changed entry. Keepers are offered only entries with a serial that
    /// is new to them.
    latest_serial: u32,
    /// Counts the large payloads that were lost or could not be fetched, for warnings.
    losses: Losses,
    /// When [`Self::poll`] next has work to do.
    due: Option<Instant>,
    faults: FaultList,
}

/// The parts of the node that [`Blobs`] reads, and the current time.
pub(crate) struct View<'a> {
    pub rooms: &'a Rooms,
    /// The gossipsub router, which knows the subscribers of each room.
    pub mesh: &'a Router,
    pub now: Instant,
}

/// An event from [`Blobs::next`], to be passed to [`Blobs::on_event`].
pub(crate) struct Event(Box<StreamEvent<Outcome>>);

/// The result of a background task.
enum Outcome {
    /// A peer has sent its hello, which names a room and proves access to it.
    Hello(Caller, Stream, Vec<u8>),
    /// A peer has sent its question about the room that its hello named.
    Question(Caller, Stream, Room, Vec<u8>),
    /// This node has served a large payload. The result is whether the peer has all of it.
    Served(Room, PayloadId, io::Result<bool>),
    /// A peer has answered a question of this node.
    Answered(Call, io::Result<(Stream, Vec<u8>)>),
    /// This node has stopped pulling pieces from a peer. The draft may still be incomplete.
    Pulled(Call, Box<Draft>, io::Result<()>),
    /// The file of a large payload was opened for a client. The flag is whether the large payload may be
    /// fetched from peers if the file is unreadable.
    Opened(Room, PayloadId, bool, Reply, io::Result<LargePayload>),
    /// A scan of the folder has finished.
    Surveyed(io::Result<Survey>),
    /// A large payload was written from memory to disk.
    Written(Room, PayloadId, io::Result<()>),
    /// The node has tried to send the message of a [`Receipt`], and the result has arrived.
    Sent,
    /// The task has left nothing to do.
    Nothing,
}

impl Blobs {
    /// Creates an empty store. `budget` is the memory budget in bytes, and `history` is the directory of the
    /// history, if that is on disk.
    pub(crate) fn new(
        budget: usize,
        history: Option<&Path>,
        is_lazy: bool,
        streams: &Streams,
        now: Instant,
        faults: &FaultList,
    ) -> Self {
        let folder = match history {
            Some(history) if budget > 0 => Some(Folder::new(history, faults)),
            _ => None,
        };
        let total_budget = if folder.is_some() { limits::PAYLOAD_DISK_BYTES } else { budget };
        Blobs {
            write_error: String::new(),
            is_lazy,
            surveys: Surveys::new(now),
            age_origin: None,
            receipts: Vec::new(),
            write_retry: None,
            cache: Cache {
                entries: Vec::new(),
                budget: total_budget,
                withheld_bytes: 0,
                is_disk_short: false,
            },
            memory_budget: budget,
            memory_allowed: budget,
            share: Share::default(),
            may_write: folder.is_some(),
            folder,
            is_writing: false,
            protocol: Protocol::new(streams, wire::PROTOCOL, PAYLOAD_STREAMS, budget > 0),
            streams: streams.clone(),
            open_calls: Vec::new(),
            shunned: Vec::new(),
            pending_payloads: Vec::new(),
            confirmations: Vec::new(),
            keeper_offers: Vec::new(),
            latest_serial: 1,
            losses: Losses::default(),
            faults: faults.clone(),
            due: Some(now),
        }
    }

    /// Finds the large payloads of earlier starts. Blocks until the scan has finished or the disk has timed
    /// out.
    pub(crate) fn survey_at_start(&mut self, now: Instant) {
        if let Some(folder) = &self.folder {
            // `true`: list the files, besides measuring the free space.
            let survey = smol::block_on(folder.survey(true));
            self.on_surveyed(survey, now);
        }
    }

    /// Returns the size of the largest large payload that a client may publish. Such a large payload has to
    /// fit in memory.
    pub(crate) fn max_large_payload_bytes(&self) -> usize {
        (self.memory_budget / limits::PAYLOAD_BUDGET_DIVISOR).min(LARGE_BYTES)
    }

    /// Whether this node has the complete large payload.
    pub(crate) fn has(&self, room: &Room, id: PayloadId) -> bool {
        self.cache.find(room, id).is_some_and(|at| self.cache.entries[at].is_complete())
    }

    pub(crate) fn has_disk(&self) -> bool {
        self.folder.is_some()
    }

    /// Returns how durably a large payload is stored when it is acknowledged.
    pub(crate) fn storage(&self) -> Storage {
        match self.folder {
            None => Storage::Memory,
            Some(_) if self.is_lazy => Storage::Lazy,
            Some(_) => Storage::Disk,
        }
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        self.due
    }

    /// Waits for the next event, which must be passed to [`Self::on_event`].
    pub(crate) async fn next(&mut self) -> Event {
        let sent = future::poll_fn(|cx| {
            receipts::poll_sent(&mut self.receipts, cx).map(|()| StreamEvent::Done(Outcome::Sent))
        });
        Event(Box::new(future::or(sent, self.protocol.next()).await))
    }

    pub(crate) fn on_event(&mut self, Event(event): Event, view: &View<'_>) {
        match *event {
            StreamEvent::Inbound(caller, stream) => return self.read_next_message(caller, *stream, None),
            StreamEvent::Done(Outcome::Hello(caller, stream, hello)) => {
                return self.on_hello(caller, stream, &hello, view);
            }
            StreamEvent::Done(Outcome::Question(caller, stream, room, question)) => {
                self.on_question(caller, stream, room, &question, view);
            }
            StreamEvent::Done(Outcome::Served(room, id, result)) => {
                self.on_served(&room, id, result, view.now)
            }
            StreamEvent::Done(Outcome::Answered(call, answer)) => self.on_answer(call, answer, view),
            StreamEvent::Done(Outcome::Pulled(call, draft, result)) => {
                self.on_pulled(&call, draft, result, view)
            }
            StreamEvent::Done(Outcome::Opened(room, id, may_fetch, answer, result)) => match result {
                Ok(payload) => self.on_opened(&room, payload, &answer, view.now),
                Err(e) => {
                    self.on_unreadable(&room, id, &e, view.now);
                    self.get(room, id, may_fetch, answer, view);
                }
            },
            StreamEvent::Done(Outcome::Surveyed(survey)) => self.on_surveyed(survey, view.now),
            StreamEvent::Done(Outcome::Written(room, id, result)) => {
                self.on_written(&room, id, result, view.now)
            }
            StreamEvent::Done(Outcome::Sent) => {}
            StreamEvent::Done(Outcome::Nothing) => return,
        }
        self.due = Some(view.now);
    }

    /// Handles a message in a room that refers to a large payload. The reference's claim describes that
    /// message, for whose sake the large payload is kept.
    pub(crate) fn on_reference(&mut self, reference: Reference, view: &View<'_>) {
        let Reference { room, payload, author, claim, own_message_number, is_young } = reference;
        let at = self.cache.find_or_insert(&room, payload, author_of(&author), view.now);
        let entry = &mut self.cache.entries[at];
        if entry.source.is_none() {
            let attachment_bit = if claim.is_attachment { ATTACHMENT_BIT } else { 0 };
            entry.author = author_of(&author) | attachment_bit;
        }
        entry.source = Some(author);
        entry.time = entry.time.max(claim.time);
        entry.add_referrer((author_of(&author), claim.time));
        // The large payload expires with one of its messages: an attachment if there is one, and of those the
        // latest.
        let outlasts =
            |other: Claim| (other.is_attachment, other.arrived) > (claim.is_attachment, claim.arrived);
        if !matches!(entry.expiry, Expiry::Claimed(other) if outlasts(other)) {
            entry.expiry = Expiry::Claimed(claim);
        }
        if is_young {
            entry.published_at = Some(view.now);
        }
        // The subject is 0 if the value is not retained.
        if claim.subject == 0 {
            entry.base_rank = entry.base_rank.max(Rank::Transient);
        } else if view.rooms.is_current(&room, &claim) {
            entry.claims.retain(|other| other.subject != claim.subject);
            entry.claims.truncate(MAX_CLAIMS - 1);
            entry.claims.push(claim);
            let claims = &entry.claims;
            entry
                .own_subjects
                .retain(|own| *own != claim.subject && claims.iter().any(|other| other.subject == *own));
            if author == view.rooms.membership().local() {
                entry.own_subjects.push(claim.subject);
            }
        }
        // The message has a number here only if this node has published it.
        if own_message_number.is_some() {
            // Without neighbours, only this node's clients read the value, so there is no fetch to wait for.
            entry.unshared_message =
                if view.neighbours(&room).is_empty() { None } else { own_message_number };
            entry.progress_at = view.now;
        }
        self.latest_serial += 1;
        entry.serial = self.latest_serial;
        if view.rooms.membership().keeps_payloads(&room) {
            entry.start_search(view.now);
        }
        self.due = Some(view.now);
    }

    /// Handles a message that was edited or deleted. Its large payload expires unless another message refers
    /// to it.
    pub(crate) fn on_replaced(&mut self, room: &Room, referrer: Referrer, now: Instant) {
        for entry in self.cache.entries.iter_mut().filter(|entry| entry.room == *room) {
            if entry.remove_referrer(referrer) {
                entry.expiry = Expiry::Immediate;
                entry.base_rank = Rank::Spare;
                entry.search.due = None;
                entry.answer(&Err(Refusal::NoPayload(entry.id.size)));
                self.due = Some(now);
            }
        }
    }

    /// Handles a new neighbour in a room. The peer may have a large payload that was not found so far, or be
    /// a keeper that has restarted and needs its offers again.
    pub(crate) fn on_subscribed(&mut self, peer: &PeerId, topic: TopicId, view: &View<'_>) {
        self.keeper_offers.retain(|offers| offers.keeper != *peer);
        self.shunned.retain(|(other, _)| other != peer);
        for entry in &mut self.cache.entries {
            if view.rooms.membership().topic_of(&entry.room) == Some(topic) {
                self.due = Some(view.now);
                let has_searched_in_vain = entry.search.round > 0;
                let is_wanted = has_searched_in_vain && (entry.is_important() || entry.is_young(view));
                if is_wanted && view.rooms.membership().keeps_payloads(&entry.room) {
                    entry.start_search(view.now);
                }
            }
        }
    }

    /// Stops fetching the large payloads of a room that the node has left. They stay for as long as their
    /// messages do.
    pub(crate) fn on_left(&mut self, room: &Room) {
        for entry in self.cache.entries.iter_mut().filter(|entry| entry.room == *room) {
            entry.search.due = None;
            entry.answer(&Err(Refusal::from(RoomError::NotInRoom(room.clone()))));
        }
    }

    /// Expires the large payloads of a room whose history was deleted.
    pub(crate) fn on_forgotten(&mut self, room: &Room, now: Instant) {
        for entry in self.cache.entries.iter_mut().filter(|entry| entry.room == *room) {
            entry.expiry = Expiry::Immediate;
            entry.base_rank = Rank::Spare;
            self.due = Some(now);
        }
    }

    /// Counts a client's value that was refused for being larger than [`Self::max_large_payload_bytes`].
    pub(crate) fn on_refused(&mut self, now: Instant) {
        self.losses.add(warren_model::metrics::PayloadLoss::Refused);
        self.due = Some(now);
    }

    /// Runs the searches, offers, writes and clean-up that are due.
    pub(crate) fn poll(&mut self, view: &View<'_>) {
        let now = view.now;
        let has_recovered = self.surveys.follow_history(view.rooms.log().has_failed(), now);
        if !has_recovered && self.due.is_none_or(|due| now < due) {
            return;
        }
        self.due = None;
        self.shunned.retain(|(_, until)| now < *until);
        self.poll_budget(view);
        self.expire_and_evict(view);
        self.poll_pending(view);
        self.poll_searches(view);
        self.poll_offers(view);
        self.poll_retry(now);
        self.poll_receipts(now);
        self.poll_disk(now);
        self.losses.report(Some(now), &self.faults);
        if !self.cache.entries.is_empty() || self.losses.is_pending() {
            self.wake_at(now + limits::PAYLOAD_CLEANUP_INTERVAL);
        }
    }

    fn wake_at(&mut self, time: Instant) {
        self.due = Some(self.due.map_or(time, |due| due.min(time)));
    }
}

impl cache::Entry {
    /// Starts searching for a peer that has the large payload, unless the large payload is complete or a peer
    /// is being asked.
    fn start_search(&mut self, now: Instant) {
        if !self.is_complete() && !self.search.is_asking {
            self.search = Search {
                due: Some(now),
                is_loss_reported: self.search.is_loss_reported,
                ..Search::default()
            };
            self.progress_at = now;
        }
    }

    /// Answers all clients that wait for the large payload.
    fn answer(&mut self, result: &Result<LargePayload, Refusal>) {
        for (answer, _) in self.waiters.drain(..) {
            reply(&answer, result.clone().map(Answer::LargePayload));
        }
    }
}

impl View<'_> {
    /// Returns the connected peers that have subscribed to a room: members, keepers, and strangers whose
    /// proof of access will fail.
    fn neighbours(&self, room: &Room) -> Vec<PeerId> {
        let topic = self.rooms.membership().topic_of(room);
        topic.into_iter().flat_map(|topic| self.mesh.subscribers(topic).copied()).collect()
    }
}
