//! All private rooms of a node: it asks peers for the notices of their owners, and hands them on.
//!
//! ```text
//!   one stream of /warren/notice/1.0.0
//!
//!   caller  ── Message ──▶ peer     salt, hash of salt and room, the revision that the caller has, its proof of the key
//!           ◀─ Message ──           another hash of both, the peer's revision, its proof, and its notice if that is newer.
//!                                   A peer that does not know the room ends the stream
//!           ── Message ──▶          the caller's notice, if that one is newer
//! ```
//! Both also send a digest of their lineage and forks. If the two differ, each sends these with its notice.
//!
//! A peer that does not know the room learns nothing. Any other gets the notice, which only its recipients can open.

mod exchange;
#[cfg(test)]
mod in_memory;
mod inviting;
mod leaving;
mod owning;
mod questions;
mod relations;
mod roster;
mod storing;
mod updating;

use std::{
    collections::VecDeque,
    io,
    time::{Duration, Instant},
};

use async_channel::Receiver;
use libp2p::{PeerId, identity::Keypair};
use smol::future;

pub use self::exchange::{Incoming, PROTOCOL};
use self::{
    exchange::{Exchanged, Message},
    questions::{Outcome, Questions},
};
use super::{
    Access, Admission, Change, Frame, FrameError, Hold, Identity, Opened, OwnershipChange, Source,
    access::{News, seconds},
    known::{Entrance, Known, Lock},
    limits,
    notice::Revision,
};
use crate::{
    base::{
        backoff::Backoff,
        base64, features,
        flat::FlatMap,
        logs,
        model::{InvitationError, Room, Secret, Timestamp, invitation::secret::RoomId},
        rate_limit::Bucket,
        store::StateFile,
    },
    engine::{
        api::Refusal,
        rooms::{
            Settings,
            envelope::{self, OpenError},
        },
    },
    net::protocols::{Protocol, StreamEvent, Streams},
};

/// Between questions for a room that stays unconfirmed.
const RETRY: Backoff = Backoff { first: limits::NOTICE_RETRY, most: limits::NOTICE_RETRY_MOST };

/// The private rooms.
pub struct PrivateRooms {
    own: Identity,
    rooms: FlatMap<Room, Known>,
    protocol: Protocol<Exchanged>,
    /// How often peers may ask.
    paces: FlatMap<PeerId, Bucket>,
    questions: Questions,
    /// See [`Self::stay_in_memory`].
    #[cfg(test)]
    held: Option<Vec<exchange::Question>>,
    /// When to ask again for rooms whose key no peer has confirmed, and those that did not answer.
    retry: Option<Instant>,
    /// Until the time after that.
    pause: Duration,
    /// This node, as an owner, has to update a notice: [`Self::poll`] sets a time for that.
    is_untidy: bool,
    /// That time.
    tidy: Option<Instant>,
    events: VecDeque<(Room, PrivateEvent)>,
    /// For [`Self::next_ownership_change`].
    ownership_changes: VecDeque<(Room, OwnershipChange)>,
    file: StateFile,
    is_unsaved: bool,
    /// Devices were seen since the file was written.
    has_sightings: bool,
    /// From then on, that is a reason to write it.
    sightings_due: Option<Instant>,
    /// What the clock showed at the latest [`Self::poll`], in seconds since 1970.
    seconds: u32,
    /// See [`Self::open_when_stored`].
    storing: Option<Receiver<io::Result<()>>>,
    damage: storing::Damage,
}

/// What has happened to a room.
#[derive(Debug, PartialEq, Eq)]
pub enum PrivateEvent {
    /// It can be read from now on.
    Opened,
    /// It has another key.
    NewKey,
    /// The list of members has changed.
    Changed,
    /// This node may send.
    Confirmed,
    /// This node is no longer a member, or its invitation does not count.
    Closed(String),
}

impl PrivateRooms {
    pub(crate) fn from_settings(settings: &Settings<'_>, key: &Keypair, streams: &Streams) -> Self {
        let own = Identity { key: key.clone(), peer: key.public().to_peer_id() };
        let (rooms, file, damage) = storing::open(settings, &own);
        PrivateRooms {
            own,
            rooms,
            protocol: Protocol::new(
                streams,
                PROTOCOL,
                limits::NOTICE_EXCHANGES,
                features::PRIVATE.is_built && !settings.plain,
            ),
            paces: FlatMap::default(),
            questions: Questions::default(),
            #[cfg(test)]
            held: None,
            retry: None,
            pause: Duration::ZERO,
            is_untidy: false,
            tidy: None,
            events: VecDeque::new(),
            ownership_changes: VecDeque::new(),
            file,
            is_unsaved: false,
            has_sightings: false,
            sightings_due: None,
            seconds: 0,
            storing: None,
            damage,
        }
    }

    /// Whether a name is that of a private room.
    pub fn has(&self, room: &Room) -> bool {
        self.known(room).is_some()
    }

    /// `None`: the room is public, or closed.
    pub fn get(&self, room: &Room) -> Option<&Access> {
        self.known(room)?.access()
    }

    /// A build without private rooms knows none, and so drops the code that needs one.
    #[inline(always)]
    fn known(&self, room: &Room) -> Option<&Known> {
        if features::PRIVATE.is_built { self.rooms.get(room) } else { None }
    }

    /// The name of a room on the wire. `None`: it is closed.
    pub fn topic(&self, room: &Room) -> Option<Room> {
        match self.known(room) {
            Some(known) => known.access().map(|access| access.topic().clone()),
            None => Some(room.clone()),
        }
    }

    /// What members look for when they do not know the key yet. `None`: the room is public.
    pub fn meeting_point(&self, room: &Room) -> Option<Room> {
        base64::encode_url(self.known(room)?.id()).parse().ok()
    }

    /// Decrypts a message of a private room.
    pub fn read(&self, room: &Room, data: &[u8], source: Source) -> Result<Opened, OpenError> {
        let access = self.get(room).ok_or(OpenError::Unreadable)?;
        Ok(access.read(Frame::read(data)?, source)?)
    }

    /// Checks that a member made a message that this node cannot read. Returns its time, and whether to keep it.
    pub fn check_kept(
        &self,
        room: &Room,
        data: &[u8],
        source: Source,
    ) -> Result<(Timestamp, bool), OpenError> {
        let access = self.get(room).ok_or(OpenError::Unreadable)?;
        let frame = access.check(Frame::read(data)?, source)?;
        Ok((frame.time(), frame.is_kept()))
    }

    /// The time that a message names, unverified.
    pub fn time_of(&self, room: &Room, data: &[u8]) -> Option<Timestamp> {
        match self.has(room) {
            true => Some(Frame::read(data).ok()?.time()),
            false => Some(envelope::read(data).ok()?.time()),
        }
    }

    /// The time of a message that this node keeps, and whose it is for fair shares: this node's.
    pub fn kept(&self, room: &Room, data: &[u8]) -> Option<(Timestamp, PeerId)> {
        self.get(room).filter(|access| access.is_keeper())?;
        Some((Frame::read(data).ok()?.time(), self.own.peer))
    }

    /// Whether this node may send there: a peer has confirmed the key.
    pub fn is_confirmed(&self, room: &Room) -> bool {
        self.known(room).is_none_or(|known| known.is_confirmed) && self.hold(room).is_none()
    }

    /// Why this node must not write in a room.
    pub(crate) fn hold(&self, room: &Room) -> Option<Hold> {
        self.get(room)?.hold()
    }

    /// Whether a room has a new key of which [`Self::next_event`] has yet to tell.
    pub(crate) fn is_changing_key(&self, room: &Room) -> bool {
        features::PRIVATE.is_built
            && self.events.iter().any(|(name, event)| name == room && *event == PrivateEvent::NewKey)
    }

    /// Whether a peer may speak in a private room. If it was invited a moment ago, owners list it.
    pub fn admits(
        &mut self,
        room: &Room,
        peer: &PeerId,
        admission: Option<&Admission>,
        time: Timestamp,
    ) -> bool {
        let Some(Known { entrance: Entrance::Open(access), .. }) = self.rooms.get_mut(room) else {
            return false;
        };
        let is_admitted = access.admits(peer, admission, time);
        self.is_untidy |= is_admitted && !access.lists(peer) && access.is_owner();
        is_admitted
    }

    /// Takes an invitation. Returns the name under which this node knows the room.
    pub(crate) fn redeem(&mut self, name: &Room, secret: &Secret, time: Timestamp) -> Result<Room, Refusal> {
        if !features::PRIVATE.is_built {
            return Err(Refusal::Private(InvitationError::NotBuilt.to_string()));
        }
        let same = self.rooms.iter_mut().find(|(_, known)| *known.id() == secret.room);
        let is_expired = secret.expires() != 0 && secret.expires() <= seconds(time);
        if let Some((name, known)) = same {
            let name = name.clone();
            known.choose(secret);
            match &mut known.entrance {
                Entrance::Open(_) if is_expired => return Ok(name),
                Entrance::Open(access) => access.add_ticket(secret.ticket(), &self.own),
                // The stored secret has no lifetime.
                Entrance::Closed(lock) if lock.secret.to_string() == secret.to_string() => return Ok(name),
                Entrance::Closed(_) if is_expired => return Err(Refusal::Expired(name)),
                Entrance::Closed(lock) => (lock.secret, lock.refused) = (secret.clone(), Revision::default()),
            }
            self.is_unsaved = true;
            self.ask_all(&name, None);
            return Ok(name);
        }
        // One of which only the name is left may be replaced.
        if self.rooms.get(name).is_some_and(|known| !known.is_lost()) {
            return Err(Refusal::NameTaken(name.clone()));
        }
        if is_expired {
            return Err(Refusal::Expired(name.clone()));
        }
        self.lock(name, Lock::new(secret.clone(), Revision::default()))?;
        Ok(name.clone())
    }

    /// Adds a room that is closed until a peer sends its notice.
    fn lock(&mut self, name: &Room, lock: Lock) -> Result<(), Refusal> {
        let is_joined = self.rooms.get(name).is_some_and(|known| known.is_joined);
        self.insert(name, Known { is_joined, ..Known::new(Entrance::Closed(lock)) })?;
        self.ask_all(name, None);
        Ok(())
    }

    /// Founds a room.
    pub(crate) fn found_room(&mut self, name: &Room, time: Timestamp) -> Result<(), Refusal> {
        if !features::PRIVATE.is_built {
            return Err(Refusal::Private(InvitationError::NotBuilt.to_string()));
        }
        if let Some(why) = self.file.obstacle() {
            return Err(Refusal::NotStored(why.into()));
        }
        if !self.file.is_on_disk() {
            logs::warn!("'{name}' is private only until this node ends; --state-dir keeps its keys");
        }
        let access = Access::found(name, &self.own, time).map_err(|e| Refusal::Private(e.to_string()))?;
        self.insert(name, Known { is_confirmed: true, ..Known::new(Entrance::Open(Box::new(access))) })
    }

    fn insert(&mut self, name: &Room, known: Known) -> Result<(), Refusal> {
        if self.rooms.len() >= limits::PRIVATE_ROOMS {
            return Err(Refusal::TooManyRooms);
        }
        self.rooms.insert(name.clone(), known);
        self.is_unsaved = true;
        Ok(())
    }

    /// Why a room does not admit this node, for people. `None`: it does, or no member was reached yet.
    pub fn why_refused(&self, name: &Room) -> Option<String> {
        let Entrance::Closed(lock) = &self.known(name)?.entrance else { return None };
        lock.is_refused().then(|| lock.why(name))
    }

    /// This node is in a room now.
    pub fn on_joined(&mut self, name: &Room, now: Instant) {
        if !features::PRIVATE.is_built {
            return;
        }
        let Some(known) = self.rooms.get_mut(name) else { return };
        known.is_joined = true;
        self.is_unsaved |= std::mem::take(&mut known.is_given_up);
        if let Some(why) = self.why_refused(name) {
            self.events.push_back((name.clone(), PrivateEvent::Closed(why)));
        }
        self.ask_all(name, None);
        self.retry.get_or_insert(now + limits::NOTICE_RETRY);
    }

    /// No member is a neighbour any more: the next one may have a later key.
    pub fn on_alone(&mut self, name: &Room, now: Instant) {
        if !features::PRIVATE.is_built {
            return;
        }
        let Some(known) = self.rooms.get_mut(name).filter(|known| known.is_joined) else { return };
        (known.is_confirmed, known.settled) = (false, None);
        self.ask_all(name, None);
        self.retry.get_or_insert(now + limits::NOTICE_RETRY);
    }

    /// This machine has slept, or the program was stopped.
    pub fn on_wake(&mut self, now: Instant) {
        if !features::PRIVATE.is_built {
            return;
        }
        self.names_of(&|known| known.is_joined).iter().for_each(|name| self.on_alone(name, now));
    }

    fn names_of(&self, is_meant: &dyn Fn(&Known) -> bool) -> Vec<Room> {
        self.rooms.iter().filter(|(_, known)| is_meant(known)).map(|(name, _)| name.clone()).collect()
    }

    /// A peer speaks the protocol.
    pub fn on_peer(&mut self, peer: PeerId) {
        if !features::PRIVATE.is_built {
            return;
        }
        if self.questions.on_peer(peer) {
            self.pause = Duration::ZERO;
            let joined = self.rooms.iter().filter(|(_, known)| known.is_joined);
            joined.for_each(|(name, _)| self.questions.ask(&peer, name));
        }
    }

    pub fn on_disconnected(&mut self, peer: &PeerId) {
        if !features::PRIVATE.is_built {
            return;
        }
        self.questions.on_disconnected(peer);
        #[cfg(test)]
        self.held.iter_mut().for_each(|held| held.retain(|question| question.peer != *peer));
    }

    /// Asks all peers but one, members first.
    fn ask_all(&mut self, name: &Room, but: Option<&PeerId>) {
        let Some(known) = self.rooms.get(name).filter(|known| known.is_joined) else { return };
        self.questions.ask_all(name, but, |peer| known.lists(peer));
    }

    /// Waits for the next event, which is for [`Self::on_event`].
    pub async fn next(&mut self) -> Incoming {
        let Self { protocol, storing, .. } = self;
        let stored = async {
            let Some(written) = storing else { return future::pending().await };
            // The client gets the result.
            let _ = written.recv().await;
            *storing = None;
            StreamEvent::Done(Exchanged::Nothing)
        };
        features::next_if(|| features::PRIVATE.is_built, future::or(stored, protocol.next())).await
    }

    /// What has happened, and to which room.
    pub fn next_event(&mut self) -> Option<(Room, PrivateEvent)> {
        if features::PRIVATE.is_built && self.has_event() { self.events.pop_front() } else { None }
    }

    fn has_event(&self) -> bool {
        self.events.front().is_some_and(|(_, event)| *event != PrivateEvent::Opened || self.storing.is_none())
    }

    /// When [`Self::poll`] has something to do.
    pub fn next_timeout(&self, now: Instant) -> Option<Instant> {
        if !features::PRIVATE.is_built {
            return None;
        }
        if self.is_unsaved || self.is_untidy || self.has_event() {
            return Some(now);
        }
        let question = self.questions.next_timeout(now).filter(|_| self.protocol.has_room());
        let settled = self.rooms.values().filter_map(|known| known.settled).min();
        [question, settled, self.retry, self.tidy].into_iter().flatten().min()
    }

    /// Does what is due.
    pub fn poll(&mut self, time: Timestamp, now: Instant) {
        if !features::PRIVATE.is_built {
            return;
        }
        self.end_lifetimes(time);
        self.seconds = seconds(time);
        self.is_unsaved |=
            self.has_sightings && *self.sightings_due.get_or_insert(now + limits::SIGHTINGS_PACE) <= now;
        if self.retry.take_if(|retry| *retry <= now).is_some() {
            self.ask_again(now);
        }
        if self.tidy.take_if(|tidy| *tidy <= now).is_some() {
            self.amend_untidy(time);
        }
        if std::mem::take(&mut self.is_untidy) {
            self.tidy.get_or_insert(now + limits::ADMISSION_DELAY.mul_f64(0.5 + fastrand::f64()));
        }
        while self.protocol.has_room()
            && let Some((peer, name)) = self.questions.next(now)
        {
            match self.question(peer, &name) {
                Some(question) => self.ask(question),
                None => self.questions.on_end(&peer, &name, Outcome::Dropped),
            }
        }
        let settled = self.names_of(&|known| known.settled.is_some_and(|at| at <= now));
        settled.iter().for_each(|name| self.confirm(name));
        self.store();
    }

    fn ask_again(&mut self, now: Instant) {
        let open = self.names_of(&|known| known.is_joined && !known.is_confirmed);
        self.questions.repeat_failed();
        if !open.is_empty() {
            self.pause = RETRY.after(self.pause);
            self.retry = Some(now + self.pause);
        }
        open.iter().for_each(|name| self.ask_all(name, None));
    }

    /// Has owners list newcomers and end what has expired, and asks some peer whether there is anything new. To be called now
    /// and then.
    pub fn tidy(&mut self, time: Timestamp) {
        if !features::PRIVATE.is_built {
            return;
        }
        self.amend_untidy(time);
        self.names_of(&|known| known.is_joined).iter().for_each(|name| self.questions.ask_any(name));
    }

    fn amend_untidy(&mut self, time: Timestamp) {
        let is_untidy = |access: &Access| access.is_untidy(seconds(time)) && access.may_amend(&self.own.peer);
        // Another owner may have done it already. But only this node may know of a fork, or of a guest that has left.
        let is_due = |known: &Known| {
            known.is_joined
                && known.access().is_some_and(|access| {
                    (known.is_confirmed || access.has_forks() || access.has_guests(&self.own.peer))
                        && is_untidy(access)
                })
        };
        for name in self.names_of(&is_due) {
            if let Err(refusal) = self.amend(&name, &Change::Tidy, time) {
                logs::warn!("the members of '{name}' cannot be listed: {refusal}");
            }
        }
    }

    /// A peer has handed on a notice.
    fn on_push(&mut self, peer: &PeerId, id: &RoomId, push: &Message, now: Instant) {
        if let Some(name) = self.names_of(&|known| known.id() == id).first()
            && let Some(news) = push.news(peer)
        {
            self.on_notice(peer, name, news, now);
        }
    }

    /// A peer has answered, or not.
    fn on_answer(&mut self, peer: &PeerId, name: &Room, answer: io::Result<Message>, now: Instant) {
        let matters = |known: &Known| !known.is_confirmed || known.lists(peer);
        let outcome = match &answer {
            Ok(_) => Outcome::Answered,
            // It does not know the room, or is busy.
            Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => {
                if self.rooms.get(name).is_some_and(matters) { Outcome::Missed } else { Outcome::Dropped }
            }
            Err(e) => {
                logs::debug!("{peer} does not say whether '{name}' has a new key: {e}");
                self.retry.get_or_insert(now + limits::NOTICE_RETRY);
                Outcome::Failed
            }
        };
        self.questions.on_end(peer, name, outcome);
        // Before a new notice has all peers asked once more.
        let is_last = !self.questions.is_open(name);
        if let Ok(answer) = answer {
            if let Some(news) = answer.news(peer) {
                self.on_notice(peer, name, news, now);
            }
            self.on_seen(name, peer, &answer);
            if let Some(Known { entrance: Entrance::Open(access), .. }) = self.rooms.get_mut(name)
                && !answer.lost.is_empty()
            {
                access.merge_lost(&answer.lost, &self.own);
                self.is_untidy |= access.is_untidy(0);
            }
            self.on_proof(peer, name, &answer.proof, now);
        }
        if is_last && self.rooms.get(name).is_some_and(|known| known.settled.is_some()) {
            self.confirm(name);
        }
    }

    /// A peer may have proven that it has the same key. Others that are asked may still have a later one.
    fn on_proof(&mut self, peer: &PeerId, name: &Room, proof: &[u8], now: Instant) {
        let Some(known) = self.rooms.get_mut(name).filter(|known| known.is_joined && !known.is_confirmed)
        else {
            return;
        };
        let is_proven = known.access().is_some_and(|access| access.pass(&self.own.peer, peer).accepts(proof));
        if is_proven {
            let pause = if self.questions.is_open(name) { limits::NOTICE_SETTLE } else { Duration::ZERO };
            known.settled.get_or_insert(now + pause);
        }
    }

    fn confirm(&mut self, name: &Room) {
        if let Some(known) = self.rooms.get_mut(name) {
            (known.is_confirmed, known.settled) = (true, None);
            self.is_untidy |= known.access().is_some_and(|access| access.is_untidy(0));
            self.events.push_back((name.clone(), PrivateEvent::Confirmed));
        }
    }

    /// A peer has sent a notice.
    fn on_notice(&mut self, peer: &PeerId, name: &Room, news: News<'_>, now: Instant) {
        let Some(event) = self.update(name, news) else { return };
        let Some(known) = self.rooms.get_mut(name) else { return };
        match event {
            // The invitation is young, but another peer may know a later notice.
            PrivateEvent::Opened => known.settled = Some(now + limits::NOTICE_SETTLE),
            PrivateEvent::Closed(_) => drop(self.retry.get_or_insert(now + limits::NOTICE_RETRY)),
            _ => {}
        }
        // That peer has the notice, but may need a proof of the new key, or the notice that lost.
        if event != PrivateEvent::Changed || known.access().is_some_and(Access::has_forks) {
            self.questions.ask(peer, name);
        }
        self.on_update(name, event, Some(peer));
    }

    /// A room has a new notice, which all peers get but its `source`.
    fn on_update(&mut self, name: &Room, event: PrivateEvent, source: Option<&PeerId>) {
        self.is_untidy |= self.get(name).is_some_and(|access| access.is_untidy(0));
        self.is_unsaved = true;
        self.events.push_back((name.clone(), event));
        self.ask_all(name, source);
    }
}

impl From<FrameError> for OpenError {
    fn from(error: FrameError) -> Self {
        match error {
            FrameError::Forged => OpenError::Forged,
            FrameError::Malformed => OpenError::Malformed("no frame of a private room"),
            // A peer that forwards it need not be able to see that.
            _ => OpenError::Unreadable,
        }
    }
}

#[cfg(all(test, feature = "private"))]
mod tests;
