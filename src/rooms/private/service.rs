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
//! A peer that does not know the room learns nothing. Any other gets the notice, which only its recipients can open.

mod exchange;
mod storing;

use std::{
    collections::VecDeque,
    io,
    time::{Duration, Instant},
};

use async_channel::Receiver;
use libp2p::{PeerId, identity::Keypair};
use smol::future;

use self::exchange::{Exchanged, Message};
pub use self::exchange::{Incoming, PROTOCOL};
use super::{
    Access, Admission, Change, Denied, Frame, FrameError, Identity, Opened, Role, RoomId, Secret, Source,
    Update,
    access::seconds,
    known::{Entrance, Known, Lock},
    notice::Revision,
    stored,
};
use crate::{
    api::current::Refusal,
    base64,
    config::current::Config,
    flat::{FlatMap, FlatSet},
    limits,
    protocols::{Protocol, StreamEvent, Streams},
    rate_limit::Bucket,
    rooms::{
        Room,
        clock::Timestamp,
        envelope::{self, OpenError},
    },
    store::StateFile,
};

/// The private rooms.
pub struct PrivateRooms {
    own: Identity,
    rooms: FlatMap<Room, Known>,
    protocol: Protocol<Exchanged>,
    /// How often peers may ask.
    paces: FlatMap<PeerId, Bucket>,
    /// Connected peers that speak the protocol.
    peers: FlatSet<PeerId>,
    /// The next requests: for which room, and to which peer.
    queue: VecDeque<(Room, PeerId)>,
    /// When to ask again for rooms whose key no peer has confirmed, and those that did not answer.
    retry: Option<Instant>,
    /// Until the time after that.
    pause: Duration,
    failed: Vec<(Room, PeerId)>,
    /// When to change what an owner has to.
    tidy: Option<Instant>,
    events: VecDeque<(Room, PrivateEvent)>,
    file: StateFile,
    is_unsaved: bool,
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
    pub(crate) fn from_config(config: &Config, key: &Keypair, streams: &Streams) -> Self {
        let own = Identity { key: key.clone(), peer: key.public().to_peer_id() };
        let (rooms, file, damage) = storing::open(config, &own);
        PrivateRooms {
            own,
            rooms,
            protocol: Protocol::new(streams, PROTOCOL, limits::NOTICE_EXCHANGES, !config.plain),
            paces: FlatMap::default(),
            peers: FlatSet::default(),
            queue: VecDeque::new(),
            retry: None,
            pause: Duration::ZERO,
            failed: Vec::new(),
            tidy: None,
            events: VecDeque::new(),
            file,
            is_unsaved: false,
            storing: None,
            damage,
        }
    }

    /// Whether a name is that of a private room.
    pub fn has(&self, room: &Room) -> bool {
        self.rooms.contains_key(room)
    }

    /// `None`: the room is public, or closed.
    pub fn get(&self, room: &Room) -> Option<&Access> {
        self.rooms.get(room)?.access()
    }

    /// The name of a room on the wire. `None`: it is closed.
    pub fn topic(&self, room: &Room) -> Option<Room> {
        match self.rooms.get(room) {
            Some(known) => known.access().map(|access| access.topic().clone()),
            None => Some(room.clone()),
        }
    }

    /// What members look for when they do not know the key yet. `None`: the room is public.
    pub fn meeting_point(&self, room: &Room) -> Option<Room> {
        base64::encode_url(self.rooms.get(room)?.id()).parse().ok()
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
        self.rooms.get(room).is_none_or(|known| known.is_confirmed)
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
        if is_admitted && !access.lists(peer) && access.is_owner() {
            self.tidy_soon();
        }
        is_admitted
    }

    fn tidy_soon(&mut self) {
        let delay = limits::ADMISSION_DELAY.mul_f64(0.5 + fastrand::f64());
        self.tidy.get_or_insert(Instant::now() + delay);
    }

    /// Takes an invitation. Returns the name under which this node knows the room.
    pub(crate) fn redeem(&mut self, name: &Room, secret: &Secret, time: Timestamp) -> Result<Room, Refusal> {
        let same = self.rooms.iter_mut().find(|(_, known)| *known.id() == secret.room);
        let is_expired = secret.expires() != 0 && secret.expires() <= seconds(time);
        if let Some((name, known)) = same {
            let name = name.clone();
            match &mut known.entrance {
                Entrance::Open(_) if is_expired => return Ok(name),
                Entrance::Open(access) => access.add_ticket(secret.ticket(), &self.own),
                Entrance::Closed(lock) if lock.secret == *secret => return Ok(name),
                Entrance::Closed(_) if is_expired => return Err(Refusal::Expired(name)),
                Entrance::Closed(lock) => *lock = Lock::new(secret.clone(), Revision::default()),
            }
            self.is_unsaved = true;
            self.ask_all(&name);
            return Ok(name);
        }
        // One of which only the name is left may be replaced.
        let is_lost = |known: &Known| matches!(&known.entrance, Entrance::Closed(lock) if lock.is_lost());
        if self.rooms.get(name).is_some_and(|known| !is_lost(known)) {
            return Err(Refusal::NameTaken(name.clone()));
        }
        if is_expired {
            return Err(Refusal::Expired(name.clone()));
        }
        let is_joined = self.rooms.get(name).is_some_and(|known| known.is_joined);
        let lock = Lock::new(secret.clone(), Revision::default());
        self.insert(name, Known { is_joined, ..Known::new(Entrance::Closed(lock)) })?;
        self.ask_all(name);
        Ok(name.clone())
    }

    /// Founds a room.
    pub(crate) fn found_room(&mut self, name: &Room, time: Timestamp) -> Result<(), Refusal> {
        if let Some(why) = self.file.obstacle() {
            return Err(Refusal::NotStored(why.into()));
        }
        if !self.file.is_on_disk() {
            log::warn!("'{name}' is private only until this node ends; --state-dir keeps its keys");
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

    /// Makes an invitation.
    pub(crate) fn invite_to(&mut self, name: &Room, role: Role, time: Timestamp) -> Result<Secret, Refusal> {
        let access = self.owned(name)?;
        if !access.may_invite() {
            return Err(Refusal::TooManyInvitations);
        }
        let secret = access.invitation(role, time).map_err(|e| Refusal::Private(e.to_string()))?;
        self.amend(name, &Change::Invite(secret.clone()), time)?;
        Ok(secret)
    }

    fn owned(&self, name: &Room) -> Result<&Access, Refusal> {
        self.get(name).filter(|access| access.is_owner()).ok_or_else(|| Refusal::NotOwner(name.clone()))
    }

    /// Changes a room as an owner, unless there is nothing to change.
    pub(crate) fn amend(&mut self, name: &Room, change: &Change, time: Timestamp) -> Result<(), Refusal> {
        let changed = self.owned(name)?.change(change, &self.own, time);
        if let Some(notice) = changed.map_err(|e| Refusal::Private(e.to_string()))? {
            self.receive(name, &notice);
        }
        Ok(())
    }

    /// Why a room does not admit this node, for people. `None`: it does, or no member was reached yet.
    pub fn why_refused(&self, name: &Room) -> Option<String> {
        let Entrance::Closed(lock) = &self.rooms.get(name)?.entrance else { return None };
        lock.is_refused().then(|| lock.why(name))
    }

    /// This node is in a room now.
    pub fn on_joined(&mut self, name: &Room, now: Instant) {
        let Some(known) = self.rooms.get_mut(name) else { return };
        known.is_joined = true;
        if let Some(why) = self.why_refused(name) {
            self.events.push_back((name.clone(), PrivateEvent::Closed(why)));
        }
        self.ask_all(name);
        self.retry.get_or_insert(now + limits::NOTICE_RETRY);
    }

    /// This node has left a room. It can come back without an invitation.
    pub fn on_left(&mut self, name: &Room) {
        let Some(known) = self.rooms.get_mut(name) else { return };
        (known.is_joined, known.is_confirmed, known.settled) = (false, false, None);
    }

    /// The user leaves a room for good: one that refuses this node, or that was left before. Returns whether it is forgotten.
    pub fn forget(&mut self, name: &Room, was_joined: bool) -> bool {
        let may_go = |known: &Known| match &known.entrance {
            Entrance::Open(access) => !was_joined && !access.is_owner(),
            // Another identity may own it.
            Entrance::Closed(lock) => !was_joined || lock.unread.is_none(),
        };
        let is_forgotten = self.rooms.get(name).is_some_and(may_go);
        if is_forgotten {
            self.rooms.remove(name);
            self.is_unsaved = true;
        }
        is_forgotten
    }

    /// No member is a neighbour any more: the next one may have a later key.
    pub fn on_alone(&mut self, name: &Room, now: Instant) {
        let Some(known) = self.rooms.get_mut(name).filter(|known| known.is_joined) else { return };
        (known.is_confirmed, known.settled) = (false, None);
        self.ask_all(name);
        self.retry.get_or_insert(now + limits::NOTICE_RETRY);
    }

    /// This machine has slept, or the program was stopped.
    pub fn on_wake(&mut self, now: Instant) {
        let joined = self.rooms.iter().filter(|(_, known)| known.is_joined);
        let joined: Vec<Room> = joined.map(|(name, _)| name.clone()).collect();
        joined.iter().for_each(|name| self.on_alone(name, now));
    }

    /// A peer speaks the protocol.
    pub fn on_peer(&mut self, peer: PeerId) {
        if self.peers.insert(peer) {
            self.pause = Duration::ZERO;
            let joined = self.rooms.iter().filter(|(_, known)| known.is_joined);
            self.queue.extend(joined.map(|(name, _)| (name.clone(), peer)));
        }
    }

    pub fn on_disconnected(&mut self, peer: &PeerId) {
        self.peers.remove(peer);
        self.queue.retain(|(_, other)| other != peer);
        self.failed.retain(|(_, other)| other != peer);
    }

    /// Asks all peers, members first.
    fn ask_all(&mut self, name: &Room) {
        self.queue.retain(|(other, _)| other != name);
        let access = self.rooms.get(name).and_then(Known::access);
        let (listed, mut others): (Vec<PeerId>, Vec<PeerId>) =
            self.peers.iter().partition(|peer| access.is_some_and(|access| access.lists(peer)));
        for peer in listed.into_iter().rev() {
            self.queue.push_front((name.clone(), peer));
        }
        fastrand::shuffle(&mut others);
        // Those that did not answer come last.
        let (silent, others): (Vec<PeerId>, Vec<PeerId>) =
            others.into_iter().partition(|peer| self.failed.iter().any(|(_, failed)| failed == peer));
        self.queue.extend(others.into_iter().chain(silent).map(|peer| (name.clone(), peer)));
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
        future::or(stored, protocol.next()).await
    }

    /// What has happened, and to which room.
    pub fn next_event(&mut self) -> Option<(Room, PrivateEvent)> {
        if self.has_event() { self.events.pop_front() } else { None }
    }

    fn has_event(&self) -> bool {
        self.events.front().is_some_and(|(_, event)| *event != PrivateEvent::Opened || self.storing.is_none())
    }

    /// When [`Self::poll`] has something to do.
    pub fn next_timeout(&self, now: Instant) -> Option<Instant> {
        let is_ready =
            self.is_unsaved || self.has_event() || !self.queue.is_empty() && self.protocol.has_room();
        let settled = self.rooms.values().filter_map(|known| known.settled);
        let times = is_ready.then_some(now).into_iter().chain(settled);
        times.chain(self.retry).chain(self.tidy).min()
    }

    /// Does what is due.
    pub fn poll(&mut self, time: Timestamp, now: Instant) {
        if self.retry.take_if(|retry| *retry <= now).is_some() {
            self.ask_again(now);
        }
        if self.tidy.take_if(|tidy| *tidy <= now).is_some() {
            self.tidy(time);
        }
        while self.protocol.has_room()
            && let Some((name, peer)) = self.queue.pop_front()
        {
            self.ask(name, peer);
        }
        let settled = self.rooms.iter_mut().filter(|(_, known)| known.settled.is_some_and(|at| at <= now));
        let settled: Vec<Room> = settled.map(|(name, _)| name.clone()).collect();
        settled.iter().for_each(|name| self.confirm(name));
        self.store();
    }

    fn ask_again(&mut self, now: Instant) {
        let is_open = |known: &Known| known.is_joined && !known.is_confirmed;
        let open = self.rooms.iter().filter(|(_, known)| is_open(known));
        let open: Vec<Room> = open.map(|(name, _)| name.clone()).collect();
        self.queue.extend(std::mem::take(&mut self.failed));
        if !open.is_empty() {
            self.pause = (self.pause * 2).clamp(limits::NOTICE_RETRY, limits::NOTICE_RETRY_MOST);
            self.retry = Some(now + self.pause);
        }
        open.iter().for_each(|name| self.ask_all(name));
    }

    /// Has owners list newcomers and end what has expired, and asks some peer whether there is anything new. To be called now
    /// and then.
    pub fn tidy(&mut self, time: Timestamp) {
        let is_due = |known: &Known| {
            // Another owner may have done it already.
            known.is_confirmed && known.access().is_some_and(|access| access.is_untidy(seconds(time)))
        };
        let joined: Vec<(Room, bool)> = self
            .rooms
            .iter()
            .filter(|(_, known)| known.is_joined)
            .map(|(name, known)| (name.clone(), is_due(known)))
            .collect();
        for (name, is_due) in joined {
            if is_due && let Err(refusal) = self.amend(&name, &Change::Tidy, time) {
                log::warn!("the members of '{name}' cannot be listed: {refusal}");
            }
            let any = fastrand::usize(..self.peers.iter().count().max(1));
            if let Some(peer) = self.peers.iter().nth(any) {
                self.queue.push_back((name, *peer));
            }
        }
    }

    /// A peer has handed on a notice.
    fn on_notice(&mut self, id: &RoomId, notice: &[u8]) {
        let name = self.rooms.iter().find(|(_, known)| known.id() == id).map(|(name, _)| name.clone());
        if let Some(name) = name {
            self.receive(&name, notice);
        }
    }

    /// A peer has answered, or not.
    fn on_answer(&mut self, peer: PeerId, name: &Room, answer: io::Result<Message>) {
        let Some(known) = self.rooms.get_mut(name) else { return };
        known.asked = known.asked.saturating_sub(1);
        match answer {
            Ok(answer) => {
                if !answer.notice.is_empty() {
                    self.receive(name, &answer.notice);
                }
                if let Some(Known { entrance: Entrance::Open(access), .. }) = self.rooms.get_mut(name)
                    && !answer.lost.is_empty()
                {
                    access.merge_lost(&answer.lost, &self.own);
                    if access.is_untidy(0) {
                        self.tidy_soon();
                    }
                }
                self.on_proof(&peer, name, &answer.proof);
            }
            Err(_) if !self.peers.contains(&peer) => {}
            // It does not know the room.
            Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => {}
            Err(e) => {
                log::debug!("{peer} does not say whether '{name}' has a new key: {e}");
                self.failed.retain(|failed| *failed != (name.clone(), peer));
                self.failed.push((name.clone(), peer));
                self.retry.get_or_insert(Instant::now() + limits::NOTICE_RETRY);
            }
        }
        if self.rooms.get(name).is_some_and(|known| known.settled.is_some() && known.asked == 0) {
            self.confirm(name);
        }
    }

    /// A peer may have proven that it has the same key. Others that were asked may still have a later one.
    fn on_proof(&mut self, peer: &PeerId, name: &Room, proof: &[u8]) {
        let Some(known) = self.rooms.get_mut(name).filter(|known| known.is_joined && !known.is_confirmed)
        else {
            return;
        };
        let is_proven = known.access().is_some_and(|access| access.pass(&self.own.peer, peer).accepts(proof));
        if is_proven {
            let pause = if known.asked > 0 { limits::NOTICE_SETTLE } else { Duration::ZERO };
            known.settled.get_or_insert(Instant::now() + pause);
        }
    }

    fn confirm(&mut self, name: &Room) {
        if let Some(known) = self.rooms.get_mut(name) {
            (known.is_confirmed, known.settled) = (true, None);
            self.events.push_back((name.clone(), PrivateEvent::Confirmed));
        }
    }

    /// Handles a notice.
    fn receive(&mut self, name: &Room, notice: &[u8]) {
        let Some(known) = self.rooms.get_mut(name) else { return };
        let event = match &mut known.entrance {
            Entrance::Open(access) => match access.update(notice, &self.own) {
                Ok(Update::Nothing) => return,
                Ok(Update::State) => PrivateEvent::Changed,
                Ok(Update::Key) => PrivateEvent::NewKey,
                Err(Denied::NotInvited) => {
                    let ticket = access.ticket().copied();
                    let (role, seed) =
                        ticket.map_or((Role::Member, [0; 16]), |ticket| (ticket.role, ticket.seed));
                    let secret = Secret::new(role, 0, *access.id(), seed, access.owner());
                    let refused = revision(notice, &secret).unwrap_or_default();
                    let lock = Lock::new(secret, refused);
                    let why = lock.why(name);
                    known.entrance = Entrance::Closed(lock);
                    (known.is_confirmed, known.settled) = (false, None);
                    PrivateEvent::Closed(why)
                }
                Err(error) => return log::info!("a peer has sent no valid notice of '{name}': {error}"),
            },
            Entrance::Closed(lock) => {
                let Some(revision) = revision(notice, &lock.secret).filter(|new| *new > lock.refused) else {
                    return log::info!("a peer has sent no valid notice of '{name}'");
                };
                match Access::open(notice, &self.own, Some(lock.secret.ticket())) {
                    Ok(access) => {
                        known.entrance = Entrance::Open(Box::new(access));
                        // The invitation is young, but another peer may know a later notice.
                        known.settled = Some(Instant::now() + limits::NOTICE_SETTLE);
                        PrivateEvent::Opened
                    }
                    // The peer does not know yet that this node is invited.
                    Err(_) if seconds(Timestamp::from_bits(revision.time)) < lock.secret.issued => return,
                    Err(_) => {
                        lock.refused = revision;
                        PrivateEvent::Closed(lock.why(name))
                    }
                }
            }
        };
        if self.get(name).is_some_and(|access| access.is_owner() && access.is_untidy(0)) {
            self.tidy_soon();
        }
        if matches!(event, PrivateEvent::Closed(_)) {
            self.retry.get_or_insert(Instant::now() + limits::NOTICE_RETRY);
        }
        self.is_unsaved = true;
        self.events.push_back((name.clone(), event));
        self.ask_all(name);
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

/// The revision of a notice, if those have signed it that made an invitation.
fn revision(notice: &[u8], secret: &Secret) -> Option<Revision> {
    let notice = super::notice::Notice::read(notice)?;
    (notice.room() == Some(secret.room) && secret.is_of(&notice.owner)).then(|| notice.revision())
}
