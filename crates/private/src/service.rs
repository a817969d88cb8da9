//! Keeps the private rooms of a node up to date. The node asks peers for newer notices, and passes them on.
//!
//! [`PrivateRooms`] decides when to ask, and passes events between four parts: `KnownRooms` has the rooms,
//! `KeyFile` stores them, `Questions` queues the questions to each peer, and `Exchanges` runs them on
//! streams.
//!
//! A room's key is confirmed once a peer has proved that it has the same key, and the other peers have had
//! time to report a later one.

mod admitting;
mod exchange;
#[cfg(test)]
mod in_memory;
mod inviting;
mod key_file;
mod notices;
mod owning;
mod questions;
mod updating;

use std::{
    collections::VecDeque,
    io,
    time::{Duration, Instant},
};

use libp2p::{PeerId, identity::Keypair};
use smol::future;
use warren_base::{backoff::Backoff, base64, logs, optional::next_if, store::StateFile};
use warren_model::{
    InvitationError, Mask, Nick, Role, Room, Secret, Timestamp,
    envelope::{self, OpenError},
    features::PRIVATE,
    invitation::secret::RoomId,
    relation::Relation,
    removed::RemovedDevices,
};
use warren_net::internal::protocols::{StreamEvent, Streams};

pub use self::exchange::{Incoming, PROTOCOL};
use self::{
    exchange::{Exchanged, Exchanges, Message, Question},
    key_file::KeyFile,
    questions::{Outcome, Questions},
};
use crate::{
    Access, Admission, Change, Frame, Hold, Identity, Opened, OwnershipChange, Source, StoredKeys,
    access::seconds,
    error::PrivateError,
    known::{ClosedRoom, KnownRoom, OwnerWait, RoomStatus},
    known_rooms::KnownRooms,
    limits,
    notice::Revision,
    roster::Roster,
    settings::PrivateSettings,
};

/// How long an owner waits for more newcomers before it lists them as members in a new notice.
const ADMISSION_DELAY: Duration = Duration::from_secs(2);

/// Maximum interval to which [`limits::NOTICE_RETRY`] backs off.
const NOTICE_RETRY_MOST: Duration = Duration::from_secs(5 * 60);

/// Back-off for the questions about a room whose key stays unconfirmed.
const RETRY: Backoff = Backoff { first: limits::NOTICE_RETRY, most: NOTICE_RETRY_MOST };

/// The keys and members of all private rooms that this node knows.
pub struct PrivateRooms {
    own: Identity,
    rooms: KnownRooms,
    file: KeyFile,
    questions: Questions,
    exchanges: Exchanges,
    /// When to repeat the questions that have failed, and those about rooms whose key no peer has confirmed.
    retry_at: Option<Instant>,
    /// The latest interval between two retries.
    retry_interval: Duration,
    /// Whether this node, as the owner of a room, has found changes to issue in a new notice, such as
    /// newcomers to list. Such a room is called untidy. [`Self::poll`] then sets `amend_at`.
    needs_amendment: bool,
    /// When this node issues the new notices of its untidy rooms.
    amend_at: Option<Instant>,
    /// When the next invitation expires.
    next_expiry: Option<Instant>,
    /// Whether an invitation has ended for good since the last [`Self::poll`].
    has_invitation_ended: bool,
    /// See [`Self::take_audience_changed`].
    has_audience_changed: bool,
    events: VecDeque<(Room, PrivateEvent)>,
    /// Changes of owners that have not been reported to the user yet.
    ownership_changes: VecDeque<(Room, OwnershipChange)>,
    /// The time of the latest [`Self::poll`], in seconds since 1970.
    polled_at_seconds: u32,
    /// The devices that `warren remove` has shut out of this node, whatever the rosters say.
    removed: RemovedDevices,
}

/// A change in the state of a private room.
#[derive(Debug, PartialEq, Eq)]
pub enum PrivateEvent {
    /// This node can read the room from now on.
    Opened,
    /// The room has a new key.
    NewKey,
    /// The list of members has changed.
    Changed,
    /// A peer has confirmed that the room's key is current, so this node may send.
    Confirmed,
    /// This node is no longer a member, or its invitation is invalid. The text explains that to the user.
    Closed(String),
}

impl PrivateRooms {
    pub fn from_settings(settings: &PrivateSettings<'_>, key: &Keypair, streams: &Streams) -> Self {
        let own = Identity { key: key.clone(), peer: key.public().to_peer_id() };
        let (file, rooms) = KeyFile::open(settings, &own);
        PrivateRooms {
            own,
            rooms,
            file,
            questions: Questions::default(),
            exchanges: Exchanges::new(streams, PRIVATE.is_built && !settings.is_plain),
            retry_at: None,
            retry_interval: Duration::ZERO,
            needs_amendment: false,
            amend_at: None,
            next_expiry: None,
            has_invitation_ended: false,
            has_audience_changed: false,
            events: VecDeque::new(),
            ownership_changes: VecDeque::new(),
            polled_at_seconds: 0,
            removed: RemovedDevices::default(),
        }
    }

    /// Whether a name is that of a private room.
    pub fn has(&self, room: &Room) -> bool {
        self.known(room).is_some()
    }

    /// Returns this node's access to a room, or `None` if the room is public or this node is not admitted.
    pub fn get(&self, room: &Room) -> Option<&Access> {
        self.known(room)?.access()
    }

    /// Looks up a room. In a build without private rooms this is always `None`, so the compiler drops the
    /// callers' code.
    #[inline(always)]
    fn known(&self, room: &Room) -> Option<&KnownRoom> {
        if PRIVATE.is_built { self.rooms.get(room) } else { None }
    }

    /// Returns the name of a room on the wire, or `None` if the room is private and this node is not
    /// admitted.
    pub fn topic(&self, room: &Room) -> Option<Room> {
        match self.known(room) {
            Some(known) => known.access().map(|access| access.topic().clone()),
            None => Some(room.clone()),
        }
    }

    /// Returns the name under which members find each other without the room's key, or `None` for a public
    /// room.
    pub fn meeting_point(&self, room: &Room) -> Option<Room> {
        base64::encode_url(self.known(room)?.id()).parse().ok()
    }

    /// Returns the key that hides the subjects of a room on the disk, or `None` for a public room.
    pub fn mask(&self, room: &Room) -> Option<Mask> {
        Mask::new(self.known(room)?.id()).ok()
    }

    /// Decrypts a message of a private room.
    pub fn read(&self, room: &Room, data: &[u8], source: Source) -> Result<Opened, OpenError> {
        let known = self.known(room).ok_or(OpenError::Unreadable)?;
        // A node that is no longer a member can still read what it has stored.
        let access = if source == Source::Memory { known.last_access() } else { known.access() };
        Ok(access.ok_or(OpenError::Unreadable)?.read(Frame::read(data)?, source)?)
    }

    /// Returns a copy of the keys with which [`Self::read`] opens stored messages.
    pub fn stored_keys(&self, room: &Room) -> Option<StoredKeys> {
        self.known(room)?.last_access()?.stored_keys()
    }

    /// Decrypts a message under a key that a neighbour has lent. See [`Access::read_borrowed`].
    pub fn read_borrowed(&self, room: &Room, data: &[u8]) -> Result<Opened, OpenError> {
        Ok(self.get(room).ok_or(OpenError::Unreadable)?.read_borrowed(Frame::read(data)?)?)
    }

    /// Whether this node cannot open a stored message for want of its key. A keeper needs no keys.
    pub fn has_lost_key(&self, room: &Room, data: &[u8]) -> bool {
        self.known(room)
            .is_some_and(|known| known.last_access().is_none_or(|access| access.has_lost_key(data)))
    }

    /// See [`Access::prefer_keys_of`].
    pub fn prefer_keys_of(&mut self, room: &Room, frames: &mut dyn Iterator<Item = &[u8]>) {
        if PRIVATE.is_built
            && let Some(KnownRoom { status: RoomStatus::Open(access), .. }) = self.rooms.get_mut(room)
        {
            access.prefer_keys_of(frames);
        }
    }

    /// Adopts the keys that a neighbour has lent along with its messages.
    pub fn borrow_keys(&mut self, room: &Room, encoded: &[u8]) {
        if PRIVATE.is_built
            && let Some(KnownRoom { status: RoomStatus::Open(access), .. }) = self.rooms.get_mut(room)
            && access.borrow_keys(encoded)
        {
            self.file.on_change();
            self.file.store(&self.rooms);
            self.file.await_write();
        }
    }

    /// Whether a write of the key file is awaited. A fetched message must not reach the disk before its borrowed
    /// key, or a crash would leave it unreadable.
    pub fn is_storing_keys(&self) -> bool {
        PRIVATE.is_built && self.file.is_awaited()
    }

    /// Verifies that a member made a message, without decrypting it. Returns its time, and whether to store
    /// it. This serves a keeper.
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

    /// Returns the timestamp that a message claims, without verifying it.
    pub fn time_of(&self, room: &Room, data: &[u8]) -> Option<Timestamp> {
        if self.has(room) {
            Some(Frame::read(data).ok()?.time())
        } else {
            Some(envelope::read(data).ok()?.time())
        }
    }

    /// If this node is a keeper of the room, returns the time of a message, and the peer against whose quota
    /// in the history it counts. That peer is always this node, since a keeper cannot see the authors.
    pub fn kept(&self, room: &Room, data: &[u8]) -> Option<(Timestamp, PeerId)> {
        self.get(room).filter(|access| access.is_keeper())?;
        Some((Frame::read(data).ok()?.time(), self.own.peer))
    }

    /// Whether this node may send in a room. A private room needs a confirmed key, and no hold.
    pub fn is_confirmed(&self, room: &Room) -> bool {
        self.known(room).is_none_or(|known| known.is_confirmed) && self.hold(room).is_none()
    }

    /// Returns why this node must not write in a room at present, if there is such a reason.
    pub fn hold(&self, room: &Room) -> Option<Hold> {
        self.get(room)?.hold()
    }

    /// Whether a room has a new key that [`Self::next_event`] has yet to report.
    pub fn is_changing_key(&self, room: &Room) -> bool {
        PRIVATE.is_built
            && self.events.iter().any(|(name, event)| name == room && *event == PrivateEvent::NewKey)
    }

    /// Whether a peer may send in a private room. If the peer is admitted but not listed, an owner schedules
    /// a new notice.
    pub fn admits(
        &mut self,
        room: &Room,
        peer: &PeerId,
        admission: Option<&Admission>,
        time: Timestamp,
    ) -> bool {
        let Some(KnownRoom { status: RoomStatus::Open(access), .. }) = self.rooms.get_mut(room) else {
            return false;
        };
        let may_be_new = admission.is_some() && access.newcomers().all(|newcomer| newcomer != peer);
        let is_admitted = access.admits(peer, admission, time);
        self.has_audience_changed |= may_be_new && is_admitted;
        if is_admitted && !access.is_listed_or_ephemeral(peer) && access.is_owner() {
            self.needs_amendment = true;
        }
        is_admitted
    }

    /// Returns the last roster (list of members) that this node could read. Only this node and connected
    /// keepers are marked as online.
    pub fn roster(&self, name: &Room) -> Option<Roster> {
        let known = self.known(name)?;
        let roster = self.with_presence(known.roster(name, self.own.peer)?);
        Some(Roster { has_waiting_code: known.waiting_code.is_some(), ..roster })
    }

    /// Returns the rosters of all rooms that this node can read, including those that it is not in now.
    pub fn all_rosters(&self) -> Vec<Roster> {
        self.rooms
            .names_of(&|known| known.access().is_some())
            .iter()
            .filter_map(|name| self.roster(name))
            .collect()
    }

    /// Marks this node and the connected keepers as online in a roster.
    fn with_presence(&self, mut roster: Roster) -> Roster {
        for device in &mut roster.devices {
            device.is_local = device.peer == self.own.peer;
            let is_connected_keeper = device.role == Role::Keeper && self.questions.has(&device.peer);
            device.is_online = device.is_local || is_connected_keeper;
        }
        roster
    }

    /// Records that an admitted device has sent a message.
    pub fn record_message(&mut self, name: &Room, peer: &PeerId, nick: &Nick) {
        let Some(known) = self.rooms.get_mut(name) else { return };
        let is_urgent = known.sightings.record_message(peer, nick, self.polled_at_seconds);
        // This node's own nickname is not worth a write to the disk.
        if *peer == self.own.peer {
            return;
        }
        if is_urgent {
            // The device's name in the roster may have waited for its nickname.
            self.needs_amendment |= known.access().is_some_and(Access::has_changes_to_issue);
            self.file.on_change();
        } else {
            self.file.on_activity();
        }
    }

    /// Whether another member had a nickname like this peer's first. `by_presence` is the answer according to
    /// the order in which members came online, and holds unless the stored order contradicts it. See
    /// [`Sightings::is_namesake`](super::sightings::Sightings::is_namesake).
    pub fn is_namesake(&self, name: &Room, peer: &PeerId, nick: &Nick, by_presence: bool) -> bool {
        let Some(known) = self.known(name) else { return by_presence };
        let is_member = |other: &PeerId| known.access().is_some_and(|access| access.is_lasting_member(other));
        known.sightings.is_namesake(peer, nick, by_presence, &is_member)
    }

    /// Records what an admitted device has announced: its version, and how many of its messages no other
    /// member has.
    pub fn on_announced(&mut self, name: &Room, peer: &PeerId, header: &envelope::Header) {
        if let Some(known) = self.rooms.get_mut(name) {
            known.sightings.on_announced(peer, &header.release, header.backlog);
        }
    }

    /// Returns the secrets by which this node finds the members of its rooms in the mainline DHT.
    pub fn relations(&self) -> Vec<(Room, Relation)> {
        self.rooms.relations(&self.own)
    }

    /// Returns a hash that changes whenever the result of [`Self::relations`] may change.
    pub fn relations_stamp(&self) -> u64 {
        self.rooms.relations_stamp()
    }

    /// Accepts an invitation. Returns the name under which this node knows the room.
    pub fn redeem(&mut self, name: &Room, secret: &Secret, time: Timestamp) -> Result<Room, PrivateError> {
        if !PRIVATE.is_built {
            return Err(PrivateError::Denied(InvitationError::NotBuilt.to_string()));
        }
        let same_room = self.rooms.find_mut(&secret.room);
        let is_expired = secret.expires() != 0 && secret.expires() <= seconds(time);
        if let Some((name, known)) = same_room {
            let name = name.clone();
            // The invitation may decide a dispute over the room's recovery code.
            known.choose_dispute_side(secret);
            // `would_gain` is whether the invitation gives this node more access than it has. Only then is an
            // expired or revoked invitation to an open room an error.
            match &mut known.status {
                RoomStatus::Open(access) if is_expired && access.would_gain(secret.role, time) => {
                    return Err(PrivateError::Expired(name));
                }
                RoomStatus::Open(_) if is_expired => return Ok(name),
                RoomStatus::Open(access)
                    if access.would_gain(secret.role, time) && access.has_closed(secret) =>
                {
                    return Err(PrivateError::NotAdmitted(format!(
                        "the invitation to '{name}' was revoked or is used up; ask for a new one"
                    )));
                }
                RoomStatus::Open(access) => {
                    let invitation_before = access.own_invitation();
                    access.add_ticket(secret.ticket(), &self.own);
                    // An unlisted node that has moved to the new invitation has to show it to the members.
                    if invitation_before.is_some() && access.own_invitation() != invitation_before {
                        self.events.push_back((name.clone(), PrivateEvent::Changed));
                    }
                }
                // The same invitation was entered again. The secrets are compared as texts, since the stored
                // one has no lifetime.
                RoomStatus::Closed(closed) if closed.secret.to_string() == secret.to_string() => {
                    return Ok(name);
                }
                RoomStatus::Closed(_) if is_expired => return Err(PrivateError::Expired(name)),
                RoomStatus::Closed(closed) => {
                    closed.secret = secret.clone();
                    closed.refused_revision = Revision::default();
                    closed.owner_wait = OwnerWait::No;
                }
            }
            self.file.on_change();
            self.ask_all(&name, None);
            return Ok(name);
        }
        // The invitation is to an unknown room. Its name must be free, or belong to a room of which this node
        // has lost everything but the name.
        if self.rooms.get(name).is_some_and(|known| !known.is_lost()) {
            return Err(PrivateError::NameTaken(name.clone()));
        }
        if is_expired {
            return Err(PrivateError::Expired(name.clone()));
        }
        self.add_closed(name, ClosedRoom::new(secret.clone(), Revision::default()))?;
        Ok(name.clone())
    }

    /// Adds a room that is closed until a peer sends its notice.
    fn add_closed(&mut self, name: &Room, closed: ClosedRoom) -> Result<(), PrivateError> {
        let is_joined = self.rooms.get(name).is_some_and(|known| known.is_joined);
        self.insert(name, KnownRoom { is_joined, ..KnownRoom::new(RoomStatus::Closed(closed)) })?;
        self.ask_all(name, None);
        Ok(())
    }

    /// Creates a room, whose first owner is this node.
    pub fn create_room(&mut self, name: &Room, time: Timestamp) -> Result<(), PrivateError> {
        if !PRIVATE.is_built {
            return Err(PrivateError::Denied(InvitationError::NotBuilt.to_string()));
        }
        if let Some(why) = self.file.state_file().obstacle() {
            return Err(PrivateError::NotStored(format!("{why}; no room '{name}' was made")));
        }
        if !self.file.state_file().is_on_disk() {
            logs::warn!("'{name}' is private only until this node ends; --state-dir keeps its keys");
        }
        let access = Access::found(name, &self.own, time).map_err(|e| PrivateError::Denied(e.to_string()))?;
        self.insert(
            name,
            KnownRoom { is_confirmed: true, ..KnownRoom::new(RoomStatus::Open(Box::new(access))) },
        )
    }

    fn insert(&mut self, name: &Room, known: KnownRoom) -> Result<(), PrivateError> {
        if self.rooms.len() >= limits::PRIVATE_ROOMS {
            return Err(PrivateError::TooManyRooms);
        }
        self.rooms.insert(name.clone(), known);
        self.file.on_change();
        Ok(())
    }

    /// Explains to the user why a room does not admit this node. Returns `None` if the room does admit it, or
    /// if no member was reached yet.
    pub fn why_refused(&self, name: &Room) -> Option<String> {
        let RoomStatus::Closed(closed) = &self.known(name)?.status else { return None };
        (closed.is_refused() || closed.owner_wait == OwnerWait::Reported).then(|| closed.why(name))
    }

    /// Records that this node has joined a room, and asks the peers for the room's latest notice.
    pub fn on_joined(&mut self, name: &Room, now: Instant) {
        let Some(known) = self.rooms.get_mut(name) else { return };
        known.is_joined = true;
        self.has_audience_changed = true;
        self.needs_amendment |= known.access().is_some_and(Access::admits_many_owners);
        if known.is_given_up || known.is_left {
            known.is_given_up = false;
            known.is_left = false;
            self.file.on_change();
        }
        if let Some(why) = self.why_refused(name) {
            self.events.push_back((name.clone(), PrivateEvent::Closed(why)));
        }
        self.ask_all(name, None);
        self.retry_at.get_or_insert(now + limits::NOTICE_RETRY);
    }

    /// Records that this node has left a room. It can return without an invitation.
    pub fn on_left(&mut self, name: &Room) {
        if let Some(known) = self.rooms.get_mut(name) {
            known.on_left();
        }
    }

    /// Records the user's command to leave a room, and keeps the keys. `was_joined` is false if the user had left
    /// the room before.
    pub fn on_left_by_user(&mut self, name: &Room, was_joined: bool) {
        let Some(known) = self.rooms.get_mut(name) else { return };
        known.is_left = true;
        known.give_up(&self.own.peer, was_joined);
        self.file.on_change();
    }

    /// Deletes the keys of a room, and returns whether it has. An owner keeps them, since nothing could restore
    /// them, and gives the room up if it has members that could read on.
    pub fn delete(&mut self, name: &Room) -> bool {
        let Some(known) = self.rooms.get_mut(name) else { return false };
        self.file.on_change();
        if let Some(access) = known.access().filter(|access| access.is_owner()) {
            let has_members = access.listed().len() > 1;
            known.is_given_up |= has_members;
            return false;
        }
        self.rooms.remove(name);
        true
    }

    /// Whether a room's record has keys that only another identity can use.
    pub fn has_foreign_keys(&self, name: &Room) -> bool {
        self.known(name).is_some_and(KnownRoom::has_foreign_keys)
    }

    /// Whether the user has tried to get rid of a room, and so expects a new one under its name.
    pub fn is_given_up(&self, name: &Room) -> bool {
        self.known(name).is_some_and(|known| known.is_given_up)
    }

    /// Records that a test board has been seen in a room, and returns whether that is new.
    pub fn note_board(&mut self, name: &Room) -> bool {
        let Some(known) = self.rooms.get_mut(name).filter(|known| !known.has_had_board) else { return false };
        known.has_had_board = true;
        self.file.on_change();
        true
    }

    /// Returns the rooms in which a test board has ever been seen.
    pub fn rooms_with_boards(&self) -> Vec<Room> {
        self.rooms.names_of(&|known| known.has_had_board)
    }

    /// Returns the local name of the room with this ID.
    pub fn name_by_id(&self, id: &RoomId) -> Option<Room> {
        self.rooms.names_of(&|known| known.id() == id).pop()
    }

    /// Handles the loss of the last neighbour in a room. The key has to be confirmed again, since it may
    /// change while this node is alone.
    pub fn on_alone(&mut self, name: &Room, now: Instant) {
        let Some(known) = self.rooms.get_mut(name).filter(|known| known.is_joined) else { return };
        known.is_confirmed = false;
        known.proven = None;
        self.ask_all(name, None);
        self.retry_at.get_or_insert(now + limits::NOTICE_RETRY);
    }

    /// Has all keys confirmed again, after the machine has slept or the process was suspended.
    pub fn on_wake(&mut self, now: Instant) {
        if !PRIVATE.is_built {
            return;
        }
        for name in &self.rooms.names_of(&|known| known.is_joined) {
            self.on_alone(name, now);
        }
    }

    /// Asks a new peer that speaks the notice protocol about all joined rooms.
    pub fn on_peer(&mut self, peer: PeerId) {
        if !PRIVATE.is_built {
            return;
        }
        if self.questions.on_peer(peer) {
            self.retry_interval = Duration::ZERO;
            for (name, _) in self.rooms.joined() {
                self.questions.ask(&peer, name);
            }
        }
    }

    pub fn on_disconnected(&mut self, peer: &PeerId) {
        if !PRIVATE.is_built {
            return;
        }
        self.questions.on_disconnected(peer);
        for (_, known) in self.rooms.iter_mut() {
            known.applicants.remove(peer);
        }
        #[cfg(test)]
        self.exchanges.take_held(peer);
    }

    /// Queues a question about a room for each peer except `except`, members first.
    fn ask_all(&mut self, name: &Room, except: Option<&PeerId>) {
        let Some(known) = self.rooms.get(name).filter(|known| known.is_joined) else { return };
        self.questions.ask_all(name, except, |peer| known.lists(peer));
    }

    /// Waits for the next event, which the caller passes to `Self::on_stream`.
    pub async fn next(&mut self) -> Incoming {
        let Self { exchanges, file, .. } = self;
        // A finished write of the key file yields an empty event, which only wakes the caller.
        let stored = async {
            file.written().await;
            StreamEvent::Done(Exchanged::Nothing)
        };
        next_if(|| PRIVATE.is_built, future::or(stored, exchanges.next())).await
    }

    /// Returns the next event, and the room that it is about.
    pub fn next_event(&mut self) -> Option<(Room, PrivateEvent)> {
        if PRIVATE.is_built && self.has_event() { self.events.pop_front() } else { None }
    }

    /// Returns the next change of a room's owners that has not been reported to the user.
    pub fn next_ownership_change(&mut self) -> Option<(Room, OwnershipChange)> {
        if PRIVATE.is_built { self.ownership_changes.pop_front() } else { None }
    }

    /// Whether an event is ready. `Opened` is delayed while a client waits for the key file to be written.
    fn has_event(&self) -> bool {
        self.events
            .front()
            .is_some_and(|(_, event)| *event != PrivateEvent::Opened || !self.file.is_awaited())
    }

    /// Returns when [`Self::poll`] next has something to do.
    pub fn next_timeout(&self, now: Instant) -> Option<Instant> {
        if !PRIVATE.is_built {
            return None;
        }
        if self.file.is_unsaved() || self.needs_amendment || self.has_event() {
            return Some(now);
        }
        let question = if self.exchanges.has_capacity() { self.questions.next_timeout(now) } else { None };
        let confirmation =
            self.rooms.iter().filter_map(|(name, known)| self.questions.confirmation_time(name, known)).min();
        [question, confirmation, self.retry_at, self.amend_at, self.next_expiry].into_iter().flatten().min()
    }

    /// Runs the timers that are due, starts queued questions, confirms keys, and stores changes.
    pub fn poll(&mut self, time: Timestamp, now: Instant) {
        if !PRIVATE.is_built {
            return;
        }
        self.close_ended_invitations(time);
        self.polled_at_seconds = seconds(time);
        self.file.poll(now);
        if self.retry_at.take_if(|retry| *retry <= now).is_some() {
            self.ask_again(now);
        }
        if self.amend_at.take_if(|tidy| *tidy <= now).is_some() {
            self.amend_untidy(time);
        }
        if std::mem::take(&mut self.needs_amendment) {
            // The delay is random, so that several owners seldom issue concurrent notices.
            let delay = ADMISSION_DELAY.mul_f64(0.5 + fastrand::f64());
            self.amend_at.get_or_insert(now + delay);
        }
        while self.exchanges.has_capacity()
            && let Some((peer, name)) = self.questions.next(now)
        {
            let joined = self.rooms.get(&name).filter(|known| known.is_joined);
            match joined.and_then(|known| Question::new(&self.own, peer, &name, known)) {
                Some(question) => self.exchanges.ask(question),
                None => self.questions.on_end(&peer, &name, Outcome::Abandoned),
            }
        }
        self.confirm_proven_keys(now);
        self.store();
    }

    /// Classifies how a question has ended, which decides whether it is repeated.
    fn end_question(&mut self, peer: &PeerId, name: &Room, answer: &io::Result<Message>, now: Instant) {
        let is_worth_repeating = |known: &KnownRoom| !known.is_confirmed || known.lists(peer);
        let outcome = match answer {
            Ok(_) => Outcome::Answered,
            // The peer does not know the room, or is busy.
            Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => {
                if self.rooms.get(name).is_some_and(is_worth_repeating) {
                    Outcome::ClosedByPeer
                } else {
                    Outcome::Abandoned
                }
            }
            Err(e) => {
                logs::debug!("{peer} does not say whether '{name}' has a new key: {e}");
                self.retry_at.get_or_insert(now + limits::NOTICE_RETRY);
                Outcome::Failed
            }
        };
        self.questions.on_end(peer, name, outcome);
    }

    /// Repeats the failed questions, and the questions about rooms whose key is not confirmed.
    fn ask_again(&mut self, now: Instant) {
        let unconfirmed = self.rooms.names_of(&|known| known.is_joined && !known.is_confirmed);
        self.questions.repeat_failed();
        self.report_waits_for_owners();
        if !unconfirmed.is_empty() {
            self.retry_interval = RETRY.after(self.retry_interval);
            self.retry_at = Some(now + self.retry_interval);
        }
        for name in &unconfirmed {
            self.ask_all(name, None);
        }
    }

    /// Runs the periodic upkeep. As an owner, this node lists newcomers and closes expired invitations. It
    /// also asks one peer for each room's latest notice.
    pub fn tidy(&mut self, time: Timestamp) {
        if !PRIVATE.is_built {
            return;
        }
        self.amend_untidy(time);
        for name in &self.rooms.names_of(&|known| known.is_joined) {
            self.questions.ask_any(name);
        }
    }

    /// Issues a new notice in each room that this node owns and that has pending changes.
    fn amend_untidy(&mut self, time: Timestamp) {
        let should_amend = |known: &KnownRoom| {
            let Some(access) = known.access() else { return false };
            if !known.is_joined {
                return false;
            }
            // Wait for a confirmed key, since another owner may have updated the notice already. Merging
            // concurrent notices (forks) and listing newcomers do not wait, because this node may be the only
            // one that knows of them. Nor does limiting an invitation for owners, which the next guest could use.
            let is_ready = known.is_confirmed
                || access.has_forks()
                || access.has_other_newcomers(&self.own.peer)
                || access.admits_many_owners();
            is_ready && access.is_untidy(seconds(time)) && access.may_amend(&self.own.peer)
        };
        for name in self.rooms.names_of(&should_amend) {
            if let Err(refusal) = self.amend(&name, &Change::Tidy, time) {
                logs::warn!("the members of '{name}' cannot be listed: {refusal}");
            }
        }
    }

    /// Explains to the user why there may be private rooms that this node does not know, and what to do about
    /// it.
    pub fn lost_rooms_warning(&self) -> Option<&str> {
        if PRIVATE.is_built { self.file.lost_rooms_warning() } else { None }
    }

    /// Returns the names of all known private rooms, including one whose record in the file is cut off.
    pub fn names(&self) -> impl Iterator<Item = &Room> {
        self.rooms.iter().map(|(name, _)| name).chain(self.file.truncated_room())
    }

    /// Loads the rooms of a key file that has just become readable, in place of those with the same names or
    /// IDs. Returns whether there was such a file. The node then has to join its private rooms again.
    pub fn take_recovered(&mut self) -> bool {
        PRIVATE.is_built && self.file.take_recovered(&mut self.rooms, &self.own)
    }

    /// Starts writing the changes, and returns the file.
    pub fn store(&mut self) -> Option<&StateFile> {
        self.file.store(&self.rooms);
        PRIVATE.is_built.then_some(self.file.state_file())
    }

    /// Delays `PrivateEvent::Opened` until the key file is written, so that a client gets the answer to its
    /// command first.
    pub fn open_when_stored(&mut self) {
        if PRIVATE.is_built {
            self.file.await_write();
        }
    }

    /// Writes all unsaved changes, and waits for the disk.
    pub async fn save(&mut self) {
        self.file.flush(&self.rooms).await;
    }
}

#[cfg(all(test, feature = "private"))]
mod tests;
