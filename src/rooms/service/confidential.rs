//! Private rooms among the others: their topics change with their keys, their messages are encrypted, and a neighbour counts as
//! a member when it has proven that it is one.

use std::time::{Duration, Instant};

use libp2p::PeerId;

use super::{Context, Rooms, publishing::SendError, validation::reject};
use crate::{
    api::current::{Answer, Event, MessageId, Refusal, Stats},
    limits,
    mesh::{PublishError, Router, TopicId, message_id},
    metrics::Validation,
    model::{
        Role, Room, Secret, Timestamp,
        post::{Origin, Post},
    },
    rooms::{
        envelope::{self, Body, Envelope, OpenError, Unverified},
        history::{Entry, Key},
        members::Members,
        private::{Access, Admission, Change, PrivateEvent, PrivateRooms, Source},
    },
};

/// Decodes a message of a room. The caller checks the envelope's signature.
fn read(
    private: &PrivateRooms,
    room: &Room,
    data: &[u8],
    source: Source,
) -> Result<(Unverified, Option<Admission>), OpenError> {
    if !private.has(room) {
        return Ok((envelope::read(data)?.of_room(room, room)?, None));
    }
    let opened = private.read(room, data, source)?;
    let message = envelope::read(&opened.envelope).and_then(|message| message.of_room(&opened.topic, room));
    // Keepers, which may have forwarded it, see neither.
    let message = message.ok().filter(|message| message.time() == opened.time);
    Ok((message.ok_or(OpenError::Unreadable)?, opened.admission))
}

/// A message that this node remembers: it was valid.
pub(super) fn recall(private: &PrivateRooms, room: &Room, data: &[u8]) -> Option<Envelope> {
    read(private, room, data, Source::Memory).ok().map(|(message, _)| message.trust())
}

/// The same for readers.
pub(super) fn recall_post(
    private: &PrivateRooms,
    room: &Room,
    entry: &Entry,
    origin: Origin,
) -> Option<Post> {
    let (message, _) = read(private, room, entry.data.as_ref()?, Source::Memory).ok()?;
    let place = message.place();
    Some(Post::new(message.trust(), place, entry.id, origin))
}

impl Rooms {
    /// The name of a room on the wire. `None`: it is private, and closed.
    pub(super) fn topic(&self, room: &Room) -> Option<Room> {
        // A room whose key is gone does not become a public one.
        if self.is_keyless(room) { None } else { self.private.topic(room) }
    }

    /// The name under which members of a room find each other in the DHT. It stays when the key changes.
    pub fn meeting_point(&self, room: &Room) -> Room {
        self.private.meeting_point(room).unwrap_or_else(|| room.clone())
    }

    /// A name for a room that says nothing of it.
    pub fn kept_name(&self, room: &Room) -> Room {
        let short: String = self.meeting_point(room).as_str().chars().take(8).collect();
        format!("kept-{short}").parse().unwrap_or_else(|_| room.clone())
    }

    /// Whether neighbours have to prove that they are members.
    pub(super) fn is_confidential(&self, room: &Room) -> bool {
        self.private.has(room) && !self.is_kept(room)
    }

    /// Whether this node keeps a room that it cannot read.
    pub(super) fn is_kept(&self, room: &Room) -> bool {
        self.private.get(room).is_some_and(Access::is_keeper)
    }

    /// The room of a topic, also of a former one.
    pub(super) fn source_of(&self, topic: TopicId) -> Option<(Room, Source)> {
        if let Some(room) = self.room_of(topic) {
            return Some((room, Source::Topic));
        }
        let is_former =
            |former: Option<(TopicId, Instant)>| former.is_some_and(|(former, _)| former == topic);
        let (room, _) = self.joined.iter().find(|(_, state)| is_former(state.former))?;
        Some((room.clone(), Source::FormerTopic))
    }

    pub(super) fn read(
        &self,
        room: &Room,
        data: &[u8],
        source: Source,
    ) -> Result<(Unverified, Option<Admission>), OpenError> {
        read(&self.private, room, data, source)
    }

    /// What is wrong with a signature. In a private room the keeper that forwards a message cannot see it.
    pub(super) fn signature_error(&self, room: &Room, error: OpenError) -> OpenError {
        if self.private.has(room) { OpenError::Unreadable } else { error }
    }

    /// Remembers the ID of a message that members do not want, so that the neighbour does not send it again.
    pub(super) fn refuse(&mut self, room: &Room, data: &[u8], from: &PeerId) {
        if self.private.has(room)
            && let Some(time) = self.private.time_of(room, data).filter(|time| !self.is_future(*time))
        {
            let (key, now) = (Key::new(from, time, message_id(data)), self.clock.time());
            self.memory.history.insert_id(room, key, now);
        }
    }

    /// Whether an author may speak in a room.
    pub(super) fn admits(&mut self, room: &Room, author: &PeerId, admission: Option<&Admission>) -> bool {
        !self.private.has(room) || self.private.admits(room, author, admission, self.clock.time())
    }

    /// Encrypts a message of a private room.
    pub(super) fn encrypt(
        &self,
        room: &Room,
        body: &Body,
        time: Timestamp,
        data: Vec<u8>,
    ) -> Result<Vec<u8>, SendError> {
        match self.private.get(room) {
            Some(access) => {
                access.seal(time, body.is_said(), data).map_err(|e| SendError::Private(e.to_string()))
            }
            None => Ok(data),
        }
    }

    /// The topic of a message and its name, if it may be published now.
    pub(super) fn may_publish(
        &self,
        room: &Room,
        body: &Body,
        mesh: &Router,
    ) -> Result<(TopicId, Room), SendError> {
        let state = self.joined.get(room).ok_or(SendError::NoPeers)?;
        let topic = state.topic.zip(self.topic(room)).ok_or(SendError::NoPeers)?;
        if !self.is_confidential(room) {
            return Ok(topic);
        }
        // An owner may have changed the key while this node was away.
        let is_confirmed = self.private.is_confirmed(room);
        // A subscriber need not be a member. A keeper proves nothing.
        let has_keeper = || self.private.get(room).is_some_and(Access::has_keeper);
        match is_confirmed && (!body.is_said() || state.members.has_neighbour() || has_keeper()) {
            true => Ok(topic),
            // They may prove in a moment that they are members.
            false if mesh.subscribers(topic.0).next().is_some() => Err(SendError::Away),
            false => Err(SendError::NoPeers),
        }
    }

    /// Why a message is not published. After a new key, members need a moment to subscribe to the new topic.
    pub(super) fn publish_error(&self, room: &Room, error: PublishError) -> SendError {
        let has_neighbour = || self.members(room).is_some_and(Members::has_neighbour);
        match error {
            PublishError::NoPeers if self.is_confidential(room) && has_neighbour() => SendError::Away,
            error => error.into(),
        }
    }

    /// A member has spoken. In a private room it counts as a neighbour from now on, if it is one.
    pub(super) fn meet(&mut self, room: &Room, peer: PeerId, cx: &mut Context<'_>) {
        let Some(state) = self.joined.get(room).filter(|_| self.is_confidential(room)) else { return };
        if !state.members.is_neighbour(&peer)
            && state.topic.is_some_and(|topic| cx.mesh.subscribers(topic).any(|other| *other == peer))
        {
            self.on_neighbour(room.clone(), peer, cx);
            // A message may have waited for the first member.
            self.retry(cx);
        }
    }

    /// Validates a message that this node keeps and cannot read: a member made it, and it is new.
    pub(super) fn validate_kept(
        &mut self,
        room: &Room,
        data: &[u8],
        (id, source): (MessageId, Source),
        stats: &mut Stats,
    ) -> Result<Option<PeerId>, Validation> {
        let (time, is_kept) =
            self.private.check_kept(room, data, source).map_err(|error| reject(&error, stats))?;
        if self.memory.history.has(room, time, &id) {
            return Err(Validation::Known);
        }
        let now = self.clock.time();
        if time < self.memory.history.since(now) || time > now.ahead(limits::CLOCK_AHEAD) {
            return Err(Validation::Stale);
        }
        if is_kept {
            let author = self.local;
            self.store(room, Key::new(&author, time, id), data);
        }
        Ok(None)
    }

    /// This machine has slept: owners may have changed keys, and neighbours have left it behind.
    pub fn on_wake(&mut self, now: Instant) {
        self.compare_all();
        self.private.on_wake(now);
    }

    /// Whether an author could speak in a room when it sent a message.
    pub(super) fn admitted(
        &self,
        room: &Room,
        author: &PeerId,
        admission: Option<&Admission>,
        time: Timestamp,
    ) -> bool {
        let access = self.private.get(room);
        !self.private.has(room) || access.is_some_and(|access| access.admitted(author, admission, time))
    }

    /// Leaves a room. A private one that is closed is forgotten with that, and any that this node does not own when it is left
    /// once more.
    pub(crate) fn leave_room(&mut self, room: &Room, cx: &mut Context<'_>) -> Result<(), Refusal> {
        let left = self.part(room, cx);
        let is_forgotten = self.private.forget(room, left.is_ok()) || self.is_keyless(room);
        if is_forgotten && self.names.forget(room) { Ok(()) } else { left }
    }

    /// A peer speaks the protocol of private rooms.
    pub fn on_private_peer(&mut self, peer: PeerId) {
        self.private.on_peer(peer);
    }

    /// Joins the private room of an invitation.
    ///
    /// Returns the name that it has here.
    pub(crate) fn accept_secret(
        &mut self,
        name: &Room,
        secret: &Secret,
        cx: &mut Context<'_>,
    ) -> Result<Room, Refusal> {
        self.check_private(name)?;
        let was_keyless = self.is_keyless(name);
        let here = self.private.redeem(name, secret, self.clock.time())?;
        self.join_private(&here, was_keyless && here == *name, cx)?;
        Ok(here)
    }

    /// See [`PrivateRooms::open_when_stored`].
    pub(crate) fn open_when_stored(&mut self) {
        self.private.open_when_stored();
    }

    /// The secret of a new invitation to a room. `None`: the room is public. `role`: make it private, if it is new.
    pub(crate) fn invite_to(
        &mut self,
        name: &Room,
        role: Option<Role>,
        cx: &mut Context<'_>,
    ) -> Result<Option<Secret>, Refusal> {
        if role.is_none() && !self.private.has(name) {
            return if self.is_keyless(name) { Err(self.why_closed(name)) } else { Ok(None) };
        }
        self.found(name, cx)?;
        let time = self.clock.tick();
        self.private.invite_to(name, role.unwrap_or(Role::Member), time).map(Some)
    }

    /// Joins a private room, and founds it first if this node has none of that name.
    pub(crate) fn found(&mut self, name: &Room, cx: &mut Context<'_>) -> Result<(), Refusal> {
        let was_keyless = self.is_keyless(name);
        // A new room of that name would not be the one that its members are in.
        if was_keyless && self.names.is_private(name).is_some() {
            return Err(self.why_closed(name));
        }
        if !self.private.has(name) {
            self.check_private(name)?;
            self.private.found_room(name, self.clock.tick())?;
        }
        self.join_private(name, was_keyless, cx)
    }

    /// Whether this node is in a private room whose owners have yet to list it.
    pub(crate) fn is_newcomer(&self) -> bool {
        self.order.iter().filter(|room| self.is_confidential(room)).any(|room| match self.private.get(room) {
            Some(access) => !access.lists(&self.local),
            None => self.private.why_refused(room).is_none(),
        })
    }

    /// Removes a member of a private room.
    pub(crate) fn expel(&mut self, name: &Room, peer: &PeerId) -> Result<Answer, Refusal> {
        let access = self.private.get(name).ok_or_else(|| Refusal::NotPrivate(name.clone()))?;
        let companions = access.companions(peer).filter(|_| *peer != self.local);
        let companions = companions.ok_or(Refusal::NotAMember(*peer))?;
        if access.is_other_owner(peer) {
            return Err(Refusal::IsOwner(*peer));
        }
        let time = self.clock.tick();
        self.private.amend(name, &Change::Remove(*peer), time)?;
        Ok(Answer::Removed(*peer, companions))
    }

    /// Ends all open invitations to a private room, or has no keeper keep it any more.
    pub(crate) fn revoke_invitations(&mut self, name: &Room, keepers: bool) -> Result<(), Refusal> {
        if !self.private.has(name) {
            return Err(Refusal::NotPrivate(name.clone()));
        }
        let time = self.clock.tick();
        self.private.amend(name, &Change::Revoke { keepers }, time)
    }

    /// A private room cannot have the name of a public one that this node is in.
    fn check_private(&self, name: &Room) -> Result<(), Refusal> {
        match (self.plain.is_some(), self.joined.get(name)) {
            (true, _) => Err(Refusal::PlainOnly),
            (_, Some(state)) if !state.is_private => Err(Refusal::NameTaken(name.clone())),
            _ => Ok(()),
        }
    }

    pub(super) fn poll_private(&mut self, now: Instant, cx: &mut Context<'_>) {
        self.private.poll(self.clock.time(), now);
        while let Some((room, event)) = self.private.next_event() {
            match event {
                PrivateEvent::Opened => {
                    self.event_bus.emit(Event::RoomOpened(room.clone()));
                    self.on_key(&room, now, cx);
                }
                PrivateEvent::NewKey => self.on_key(&room, now, cx),
                PrivateEvent::Changed => {}
                PrivateEvent::Confirmed => {
                    if let Some(state) = self.joined.get_mut(&room) {
                        state.announcer.answer(now, Duration::ZERO);
                    }
                    self.publish_first(&room, cx);
                    self.retry(cx);
                }
                PrivateEvent::Closed(why) => {
                    self.event_bus.emit(Event::Problem(why));
                    self.on_closed(&room, now, cx);
                }
            }
        }
        for state in self.joined.values_mut() {
            if let Some((topic, _)) = state.former.take_if(|(_, until)| *until <= now) {
                cx.mesh.unsubscribe(topic, now);
            }
        }
    }

    /// This node is no longer a member. It stays in the room, closed, so that what is typed does not go to a public one.
    fn on_closed(&mut self, room: &Room, now: Instant, cx: &mut Context<'_>) {
        let Some(state) = self.joined.get_mut(room) else { return };
        let former = state.former.take().map(|(topic, _)| topic);
        state.topic.take().into_iter().chain(former).for_each(|topic| cx.mesh.unsubscribe(topic, now));
        let members: Vec<PeerId> = state.members.iter().map(|(peer, _)| *peer).collect();
        members.into_iter().for_each(|peer| self.remove_member(room.clone(), peer));
    }

    /// A private room can be read now, or has another key.
    fn on_key(&mut self, room: &Room, now: Instant, cx: &mut Context<'_>) {
        let (Some(name), Some(state)) = (self.private.topic(room), self.joined.get_mut(room)) else { return };
        let mut topic = cx.mesh.subscribe(name.as_str(), now);
        if topic.is_some() && topic == state.topic {
            return;
        }
        // Those that have no new key yet still use the former topic.
        if let Some((former, _)) = state.former.take().filter(|(former, _)| Some(*former) != topic) {
            cx.mesh.unsubscribe(former, now);
        }
        if let Some(former) = state.topic.take() {
            if topic.is_some() {
                state.former = Some((former, now + limits::EPOCH_OVERLAP));
            } else {
                cx.mesh.unsubscribe(former, now);
                topic = cx.mesh.subscribe(name.as_str(), now);
            }
        }
        state.topic = topic;
        state.announcer = super::Announcer::new(now);
        log::info!("the private room '{room}' has a new key");
        let members: Vec<PeerId> = state.members.iter().map(|(peer, _)| *peer).collect();
        for peer in members {
            if !self.is_kept(room) && !self.admits(room, &peer, None) {
                self.remove_member(room.clone(), peer);
            }
        }
        // Members have no need to prove anything to a keeper.
        let subscribers = topic.filter(|_| self.is_kept(room)).into_iter();
        let subscribers: Vec<PeerId> =
            subscribers.flat_map(|topic| cx.mesh.subscribers(topic).copied()).collect();
        subscribers.into_iter().for_each(|peer| self.on_neighbour(room.clone(), peer, cx));
        self.reseal(room);
    }
}
