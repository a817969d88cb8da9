//! Blobs, which are the bodies of large values: what this node holds of them, and how they travel.
//!
//! An envelope has only a [reference](crate::base::model::large). Each member and keeper pulls the body from one peer at a time, within
//! its budget ([`cache`]), so a body enters each node once and outlasts its author.

mod budget;
mod cache;
mod disk;
mod fetching;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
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

pub(crate) use self::disk::is_sound;
use self::{
    cache::{Cache, Draft, Life, Rank, Search},
    disk::{Folder, Survey},
    fetching::Call,
    losses::Losses,
    offering::{Confirmation, Told},
    receipts::Receipt,
    storing::Held,
    surveys::Surveys,
};
use crate::{
    base::{
        faults::FaultList,
        memory::Share,
        model::{Room, cursor::author_of, dating::Steady, large::BodyId},
        store::Retry,
    },
    engine::{
        api::{Answer, Body, Refusal, Storage, reply},
        limits::LARGE_BYTES,
        rooms::{Claim, Reference, Referrer, Rooms},
    },
    net::{
        gossip::{Router, TopicId},
        protocols::{Caller, Protocol, StreamEvent, Streams},
    },
};

type Reply = Sender<Result<Answer, Refusal>>;

pub(crate) struct Blobs {
    cache: Cache,
    /// Bytes of the bodies in memory, also of those that only clients still have.
    memory_budget: usize,
    /// How many of them the memory of the process has room for now.
    memory_allowed: usize,
    share: Share,
    /// `None`: bodies are in memory only.
    folder: Option<Folder>,
    /// No write has failed, or it is time to try again.
    may_write: bool,
    /// A write has failed, and not all bodies have been written since.
    retry: Option<Retry>,
    /// Why the latest write has failed.
    failure: String,
    /// Bodies are acknowledged before they are written.
    is_lazy: bool,
    surveys: Surveys,
    /// When the bodies of earlier starts were found.
    opened: Option<Steady>,
    receipts: Vec<Receipt>,
    is_writing: bool,
    protocol: Protocol<Outcome>,
    streams: Streams,
    /// The peer of each stream that this node has opened.
    called: Vec<PeerId>,
    /// Peers that are not asked until a time.
    shunned: Vec<(PeerId, Instant)>,
    /// Bodies of clients that wait for room.
    held: Vec<Held>,
    confirmations: Vec<Confirmation>,
    told: Vec<Told>,
    /// Counts the changes that keepers hear of.
    serial: u32,
    losses: Losses,
    due: Option<Instant>,
    faults: FaultList,
}

/// What bodies see of the rest of the node.
pub(crate) struct View<'a> {
    pub(crate) rooms: &'a Rooms,
    pub(crate) mesh: &'a Router,
    pub(crate) now: Instant,
}

pub(crate) struct Event(Box<StreamEvent<Outcome>>);

/// The result of a task.
enum Outcome {
    /// A peer has sent its first message, or, once its room is known, its question.
    Heard(Caller, Stream, Option<Room>, Vec<u8>),
    /// Whether the peer has all of a body.
    Served(Room, BodyId, io::Result<bool>),
    /// A peer has answered a question of this node.
    Answered(Call, io::Result<(Stream, Vec<u8>)>),
    Pulled(Call, Box<Draft>, io::Result<()>),
    /// The file of a body was opened for a client. With `true`, peers may be asked instead.
    Opened(Room, BodyId, bool, Reply, io::Result<Body>),
    Surveyed(io::Result<Survey>),
    Written(Room, BodyId, io::Result<()>),
    /// The rooms have answered for a [`Receipt`].
    Sent,
    Nothing,
}

impl Blobs {
    /// `budget`: bytes of memory. `history`: the directory of the history, if that is on disk.
    pub(crate) fn new(
        budget: usize,
        history: Option<&Path>,
        is_lazy: bool,
        streams: &Streams,
        now: Instant,
        faults: &FaultList,
    ) -> Self {
        let folder = history.filter(|_| budget > 0).map(|history| Folder::new(history, faults));
        let all = if folder.is_some() { limits::BODY_DISK_BYTES } else { budget };
        Blobs {
            failure: String::new(),
            is_lazy,
            surveys: Surveys::new(now),
            opened: None,
            receipts: Vec::new(),
            retry: None,
            cache: Cache { entries: Vec::new(), budget: all, withheld: 0 },
            memory_budget: budget,
            memory_allowed: budget,
            share: Share::default(),
            may_write: folder.is_some(),
            folder,
            is_writing: false,
            protocol: Protocol::new(streams, wire::PROTOCOL, limits::BODY_STREAMS, budget > 0),
            streams: streams.clone(),
            called: Vec::new(),
            shunned: Vec::new(),
            held: Vec::new(),
            confirmations: Vec::new(),
            told: Vec::new(),
            serial: 1,
            losses: Losses::default(),
            faults: faults.clone(),
            due: Some(now),
        }
    }

    /// Finds the bodies of earlier starts, and blocks until that has ended or the disk counts as silent.
    pub(crate) fn survey_at_start(&mut self, now: Instant) {
        if let Some(folder) = &self.folder {
            let survey = smol::block_on(folder.survey(true));
            self.on_surveyed(survey, now);
        }
    }

    /// Bytes of the largest body that a client may publish. It is in memory then.
    pub(crate) fn largest(&self) -> usize {
        (self.memory_budget / limits::BODY_SHARE).min(LARGE_BYTES)
    }

    pub(crate) fn has(&self, room: &Room, id: BodyId) -> bool {
        self.cache.find(room, id).is_some_and(|at| self.cache.entries[at].is_whole())
    }

    pub(crate) fn has_disk(&self) -> bool {
        self.folder.is_some()
    }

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

    /// Waits for the next event, which is for [`Self::on_event`].
    pub(crate) async fn next(&mut self) -> Event {
        let sent = future::poll_fn(|cx| {
            receipts::poll_sent(&mut self.receipts, cx).map(|()| StreamEvent::Done(Outcome::Sent))
        });
        Event(Box::new(future::or(sent, self.protocol.next()).await))
    }

    pub(crate) fn on_event(&mut self, Event(event): Event, view: &View<'_>) {
        match *event {
            StreamEvent::Inbound(caller, stream) => return self.listen(caller, *stream, None),
            StreamEvent::Done(Outcome::Heard(caller, stream, None, hello)) => {
                return self.on_hello(caller, stream, &hello, view);
            }
            StreamEvent::Done(Outcome::Heard(caller, stream, Some(room), question)) => {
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
                Ok(body) => self.on_opened(&room, body, &answer, view.now),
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

    /// A large value was said in a room.
    pub(crate) fn on_reference(&mut self, reference: Reference, view: &View<'_>) {
        let Reference { room, body, author, claim, own, is_young } = reference;
        let at = self.cache.enter(&room, body, author_of(&author), view.now);
        let entry = &mut self.cache.entries[at];
        if entry.source.is_none() {
            // Attachments are a share of their own, so that their author's camera does not push them out.
            entry.author = author_of(&author) | u64::from(claim.is_attachment);
        }
        entry.source = Some(author);
        entry.time = entry.time.max(claim.time);
        entry.add_referrer((author_of(&author), claim.time));
        let outlasts =
            |other: Claim| (other.is_attachment, other.arrived) > (claim.is_attachment, claim.arrived);
        if !matches!(entry.life, Life::Claimed(other) if outlasts(other)) {
            entry.life = Life::Claimed(claim);
        }
        entry.said = is_young.then_some(view.now).or(entry.said);
        if claim.subject == 0 {
            entry.floor = entry.floor.max(Rank::Passing);
        } else if view.rooms.is_current(&room, &claim) {
            entry.claims.retain(|other| other.subject != claim.subject);
            entry.claims.truncate(limits::BODY_CLAIMS - 1);
            entry.claims.push(claim);
        }
        if own.is_some() {
            // A value that only clients of this node read needs no neighbour.
            entry.unshared = own.filter(|_| !view.neighbours(&room).is_empty());
            entry.since = view.now;
        }
        self.serial += 1;
        entry.serial = self.serial;
        if view.rooms.membership().keeps_bodies(&room) {
            entry.look_for(view.now);
        }
        self.due = Some(view.now);
    }

    /// A line was replaced. Its body goes, unless another line has the same one.
    pub(crate) fn on_replaced(&mut self, room: &Room, line: Referrer, now: Instant) {
        for entry in self.cache.entries.iter_mut().filter(|entry| entry.room == *room) {
            if entry.remove_referrer(line) {
                entry.life = Life::Over;
                entry.floor = Rank::Spare;
                entry.search.due = None;
                entry.answer(&Err(Refusal::NoBody(entry.id.size)));
                self.due = Some(now);
            }
        }
    }

    /// A peer is a new neighbour in a room: it may have what was not found, or be a keeper that has started again.
    pub(crate) fn on_subscribed(&mut self, peer: &PeerId, topic: TopicId, view: &View<'_>) {
        self.told.retain(|told| told.keeper != *peer);
        self.shunned.retain(|(other, _)| other != peer);
        for entry in &mut self.cache.entries {
            if view.rooms.membership().subscription(&entry.room) == Some(topic) {
                self.due = Some(view.now);
                let is_missed = entry.search.round > 0 && (entry.is_precious() || entry.is_young(view));
                if is_missed && view.rooms.membership().keeps_bodies(&entry.room) {
                    entry.look_for(view.now);
                }
            }
        }
    }

    /// The bodies of a room go with its history.
    pub(crate) fn on_left(&mut self, room: &Room, now: Instant) {
        for entry in self.cache.entries.iter_mut().filter(|entry| entry.room == *room) {
            entry.life = Life::Over;
            entry.floor = Rank::Spare;
            entry.search.due = None;
            entry.answer(&Err(Refusal::NotInRoom(room.clone())));
            self.due = Some(now);
        }
    }

    /// A client has a value that is larger than [`Self::largest`].
    pub(crate) fn on_refused(&mut self, now: Instant) {
        self.losses.add(crate::base::metrics::BodyLoss::Refused);
        self.due = Some(now);
    }

    /// Does what is due.
    pub(crate) fn poll(&mut self, view: &View<'_>) {
        let now = view.now;
        let is_back = self.surveys.follow_history(view.rooms.log().has_failed(), now);
        if !is_back && self.due.is_none_or(|due| now < due) {
            return;
        }
        self.due = None;
        self.shunned.retain(|(_, until)| now < *until);
        self.poll_budget(view);
        self.tidy(view);
        self.poll_held(view);
        self.poll_searches(view);
        self.poll_offers(view);
        self.poll_retry(now);
        self.poll_receipts(now);
        self.poll_disk(now);
        self.losses.report(Some(now), &self.faults);
        if !self.cache.entries.is_empty() || self.losses.is_pending() {
            self.wake_at(now + limits::BODY_TIDY);
        }
    }

    fn wake_at(&mut self, time: Instant) {
        self.due = Some(self.due.map_or(time, |due| due.min(time)));
    }
}

impl cache::Entry {
    /// Begins the search for a holder, unless it has no use.
    fn look_for(&mut self, now: Instant) {
        if !self.is_whole() && !self.search.is_asking {
            self.search =
                Search { due: Some(now), is_reported: self.search.is_reported, ..Search::default() };
            self.since = now;
        }
    }

    /// Answers all clients that wait for it.
    fn answer(&mut self, result: &Result<Body, Refusal>) {
        self.waiters.drain(..).for_each(|(answer, _)| reply(&answer, result.clone().map(Answer::Body)));
    }
}

impl View<'_> {
    /// The connected peers that have subscribed to a room: members, keepers, and strangers who fail at the proof.
    fn neighbours(&self, room: &Room) -> Vec<PeerId> {
        let topic = self.rooms.membership().subscription(room);
        topic.into_iter().flat_map(|topic| self.mesh.subscribers(topic).copied()).collect()
    }
}
