//! Private rooms among the others: their topics change with their keys, their messages are encrypted, and a neighbour counts as
//! a member when it has proven that it is one.

use std::{
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use async_channel::{Receiver, Sender};
use libp2p::PeerId;

use super::{Context, Rooms, subscribing::unsubscribe, validation::reject};
use crate::{
    base::{
        logs,
        metrics::Validation,
        model::{
            MessageId, Role, Room, Secret,
            invitation::terms::{InvitationId, Terms},
            roster_name::RosterName,
        },
        store::StateFile,
    },
    engine::{
        api::{Answer, Event, Refusal, Stats, roster::RosterChange},
        rooms::{
            history::Key,
            limits,
            members::Announcer,
            private::{Admission, Change, PrivateEvent, Source, limits::EPOCH_OVERLAP},
        },
    },
    net::gossip::message_id,
};

/// The file that has what a command changes.
#[derive(Clone, Copy)]
pub(crate) enum Stored {
    PrivateRooms,
    Muted,
}

impl Rooms {
    /// Whether only invited peers read a room.
    pub fn is_private(&self, room: &Room) -> bool {
        self.privacy.is_private(room)
    }

    /// Whether this node has a private room, or may have had one.
    pub(crate) fn has_private(&self) -> bool {
        self.privacy.has_any()
    }

    /// Whether founding a room of this name would lead to one that exists.
    pub(crate) fn is_founded(&self, room: &Room) -> bool {
        self.privacy.keys.has(room)
    }

    /// Whether a room counts as private although this node has nothing that could open it.
    pub(crate) fn is_keyless(&self, room: &Room) -> bool {
        self.privacy.is_keyless(room)
    }

    /// The name under which members of a room find each other in the DHT. It stays when the key changes.
    pub fn meeting_point(&self, room: &Room) -> Room {
        self.privacy.keys.meeting_point(room).unwrap_or_else(|| room.clone())
    }

    /// A name for a room that says nothing of it.
    pub fn kept_name(&self, room: &Room) -> Room {
        let short: String = self.meeting_point(room).as_str().chars().take(8).collect();
        format!("kept-{short}").parse().unwrap_or_else(|_| room.clone())
    }

    /// Remembers the ID of a message that members do not want, so that the neighbour does not send it again.
    pub(super) fn refuse(&mut self, room: &Room, data: &[u8], from: &PeerId) {
        if self.privacy.keys.get(room).is_some_and(|access| !access.may_be_of_fork(data, self.clock.time()))
            && let Some(time) = self.privacy.keys.time_of(room, data).filter(|time| !self.is_future(*time))
        {
            self.store_unread(room, Key::new(from, time, message_id(data)), None);
        }
    }

    /// Whether an author may speak in a room.
    pub(super) fn admits(&mut self, room: &Room, author: &PeerId, admission: Option<&Admission>) -> bool {
        if !self.privacy.keys.has(room) {
            return true;
        }
        let time = self.time_for_guest(room, author, admission);
        self.privacy.keys.admits(room, author, admission, time)
    }

    /// A member has spoken. In a private room it counts as a neighbour from now on, if it is one.
    pub(super) fn meet(&mut self, room: &Room, peer: PeerId, cx: &mut Context<'_>) {
        let Some(state) = self.joined.get(room).filter(|_| self.privacy.is_confidential(room)) else {
            return;
        };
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
            self.privacy.keys.check_kept(room, data, source).map_err(|error| reject(&error, stats))?;
        if self.memory.history.has(room, time, &id) {
            return Err(Validation::Known);
        }
        let now = self.clock.time();
        if time < self.memory.history.since(now) || time > now.ahead(limits::CLOCK_AHEAD) {
            return Err(Validation::Stale);
        }
        if is_kept {
            let author = self.local;
            self.store_unread(room, Key::new(&author, time, id), Some(data));
        }
        Ok(None)
    }

    /// This machine has slept: owners may have changed keys, and neighbours have left it behind.
    pub fn on_wake(&mut self, now: Instant) {
        self.memory.steady.on_wake(now);
        self.compare_all();
        self.privacy.keys.on_wake(now);
    }

    /// Leaves a room. A private one that is closed is forgotten with that, and any that this node does not own when it is left
    /// once more.
    pub(crate) fn leave_room(&mut self, room: &Room, cx: &mut Context<'_>) -> Result<(), Refusal> {
        self.drop_lines(room);
        let left = self.part(room, cx);
        let left = if self.privacy.forget(room, left.is_ok()) { Ok(()) } else { left };
        self.show_rooms();
        left.inspect(|()| self.memory.forget(room, self.now))
    }

    /// A peer speaks the protocol of private rooms.
    pub fn on_private_peer(&mut self, peer: PeerId) {
        self.privacy.keys.on_peer(peer);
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
        let here = self.privacy.keys.redeem(name, secret, self.time_as_guest(&secret.room))?;
        self.join_private(&here, was_keyless && here == *name, cx)?;
        Ok(here)
    }

    /// See `PrivateRooms::open_when_stored`.
    pub(crate) fn open_when_stored(&mut self) {
        self.privacy.keys.open_when_stored();
    }

    /// The secret of a new invitation to a room. `None`: the room is public. `role`: make it private, if it is new.
    pub(crate) fn invite_to(
        &mut self,
        name: &Room,
        role: Option<Role>,
        cx: &mut Context<'_>,
    ) -> Result<Option<Secret>, Refusal> {
        self.invite_as(name, role, None, Terms::default(), cx)
    }

    /// The same for a person or a device.
    pub(crate) fn invite_as(
        &mut self,
        name: &Room,
        role: Option<Role>,
        guest: Option<&RosterName>,
        terms: Terms,
        cx: &mut Context<'_>,
    ) -> Result<Option<Secret>, Refusal> {
        if role.is_none() && !self.privacy.keys.has(name) {
            return match guest {
                _ if self.is_keyless(name) => Err(self.privacy.why_closed(name)),
                None if !terms.are_chosen() => Ok(None),
                _ => Err(Refusal::NotPrivate(name.clone())),
            };
        }
        self.found(name, cx)?;
        guest.map_or(Ok(()), |guest| self.check_name(name, guest, None))?;
        self.privacy.keys.on_heard(name, &self.local, &self.nick().clone());
        let time = self.clock.tick();
        self.privacy.keys.invite_on(name, role.unwrap_or(Role::Member), guest, terms, time).map(Some)
    }

    /// Joins a private room, and founds it first if this node has none of that name.
    pub(crate) fn found(&mut self, name: &Room, cx: &mut Context<'_>) -> Result<(), Refusal> {
        let was_keyless = self.is_keyless(name);
        // A new room of that name would not be the one that its members are in.
        if was_keyless && self.privacy.is_known(name) {
            return Err(self.privacy.why_closed(name));
        }
        if self.privacy.keys.is_given_up(name) {
            return Err(Refusal::NotAdmitted(format!(
                "'{name}' would not be a new room: this node still owns the one that it left, and all its members could read \
                 on; choose another name, or join '{name}' to return to the old room"
            )));
        }
        if !self.privacy.keys.has(name) {
            self.check_private(name)?;
            self.privacy.keys.found_room(name, self.clock.tick())?;
        }
        self.join_private(name, was_keyless, cx)
    }

    /// Whether this node is in a private room whose owners have yet to list it.
    pub(crate) fn is_newcomer(&self) -> bool {
        self.order().iter().filter(|room| self.privacy.is_confidential(room)).any(|room| {
            match self.privacy.keys.get(room) {
                Some(access) => !access.lists(&self.local),
                None => self.privacy.keys.why_refused(room).is_none(),
            }
        })
    }

    /// Ends all open invitations to a private room, or has no keeper keep it any more.
    pub(crate) fn revoke_invitations(&mut self, name: &Room, keepers: bool) -> Result<(), Refusal> {
        if !self.privacy.keys.has(name) {
            return Err(Refusal::NotPrivate(name.clone()));
        }
        let time = self.clock.tick();
        self.privacy.keys.amend(name, &Change::Revoke { keepers }, time)
    }

    /// Ends one invitation, unless it is closed already.
    pub(crate) fn revoke_invitation(&mut self, name: &Room, id: InvitationId) -> Result<(), Refusal> {
        self.privacy.keys.edit(name, self.clock.tick(), &mut |amendment| {
            amendment.revoke(id);
            Ok(())
        })
    }

    /// A private room cannot have the name of a public one that this node is in.
    pub(super) fn check_private(&self, name: &Room) -> Result<(), Refusal> {
        match (self.publisher.is_plain(), self.joined.contains_key(name)) {
            (true, _) => Err(Refusal::PlainOnly),
            (_, true) if !self.privacy.was_private(name) => Err(Refusal::NameTaken(name.clone())),
            _ => Ok(()),
        }
    }

    pub(super) fn poll_private(&mut self, now: Instant, cx: &mut Context<'_>) {
        self.retry_invitations(cx);
        self.privacy.keys.poll(self.clock.time(), now);
        self.tell_of_owners();
        while let Some((room, event)) = self.privacy.keys.next_event() {
            (self.privacy.has_changed, self.privacy.is_unreviewed) = (true, true);
            self.privacy.keys.on_heard(&room, &self.local, &self.nick().clone());
            self.fetch_unlocked(&room);
            self.review_hold(&room);
            self.show_own_names();
            match event {
                PrivateEvent::Opened => {
                    self.outlet.faces().emit(Event::RoomOpened(room.clone()));
                    self.on_key(&room, now, cx);
                }
                PrivateEvent::NewKey => self.on_key(&room, now, cx),
                // Messages may have waited until an owner lists this node.
                PrivateEvent::Changed => {
                    self.drop_removed(&room);
                    self.publish_first(&room, cx);
                    self.retry(cx);
                }
                PrivateEvent::Confirmed => {
                    if let Some(state) = self.joined.get_mut(&room) {
                        state.announcer.answer(now, Duration::ZERO);
                    }
                    self.publish_first(&room, cx);
                    self.retry(cx);
                }
                PrivateEvent::Closed(why) => {
                    self.outlet.faces().emit(Event::Problem(why));
                    self.on_closed(&room, now, cx);
                }
            }
        }
        for state in self.joined.values_mut() {
            if let Some((topic, _)) = state.former.take_if(|(_, until)| *until <= now) {
                unsubscribe(topic, &self.abridgers, cx.mesh, now);
            }
        }
    }

    /// This node is no longer a member. It stays in the room, closed, so that what is typed does not go to a public one.
    fn on_closed(&mut self, room: &Room, now: Instant, cx: &mut Context<'_>) {
        let Some(state) = self.joined.get_mut(room) else { return };
        let former = state.former.take().map(|(topic, _)| topic);
        state
            .topic
            .take()
            .into_iter()
            .chain(former)
            .for_each(|topic| unsubscribe(topic, &self.abridgers, cx.mesh, now));
        let members: Vec<PeerId> = state.members.iter().map(|(peer, _)| *peer).collect();
        members.into_iter().for_each(|peer| self.remove_member(room.clone(), peer));
    }

    /// A private room can be read now, or has another key.
    fn on_key(&mut self, room: &Room, now: Instant, cx: &mut Context<'_>) {
        let (Some(name), Some(state)) = (self.privacy.keys.topic(room), self.joined.get_mut(room)) else {
            return;
        };
        let mut topic = cx.mesh.subscribe(name.as_str(), now);
        if topic.is_some() && topic == state.topic {
            // A keeper may have become a member.
            return self.offer_abridging(room, topic, cx.mesh);
        }
        // Those that have no new key yet still use the former topic.
        if let Some((former, _)) = state.former.take().filter(|(former, _)| Some(*former) != topic) {
            unsubscribe(former, &self.abridgers, cx.mesh, now);
        }
        if let Some(former) = state.topic.take() {
            if topic.is_some() {
                state.former = Some((former, now + EPOCH_OVERLAP));
            } else {
                unsubscribe(former, &self.abridgers, cx.mesh, now);
                topic = cx.mesh.subscribe(name.as_str(), now);
            }
        }
        state.topic = topic;
        state.announcer = Announcer::new(now);
        self.offer_abridging(room, topic, cx.mesh);
        logs::info!("the private room '{room}' has a new key");
        self.drop_removed(room);
        // Members have no need to prove anything to a keeper.
        let subscribers = topic.filter(|_| self.privacy.is_kept(room)).into_iter();
        let subscribers: Vec<PeerId> =
            subscribers.flat_map(|topic| cx.mesh.subscribers(topic).copied()).collect();
        subscribers.into_iter().for_each(|peer| self.on_neighbour(room.clone(), peer, cx));
        self.reseal(room);
    }

    fn drop_removed(&mut self, room: &Room) {
        let members = self.members(room).filter(|_| !self.privacy.is_kept(room)).into_iter();
        let members: Vec<PeerId> =
            members.flat_map(|members| members.iter()).map(|(peer, _)| *peer).collect();
        for peer in members {
            if !self.admits(room, &peer, None) {
                self.remove_member(room.clone(), peer);
            }
        }
    }

    /// Asks neighbours again for the messages that this node could not read, if a merge may have unlocked them.
    fn fetch_unlocked(&mut self, room: &Room) {
        if let Some(state) = self.joined.get_mut(room)
            && std::mem::take(&mut state.has_unread)
        {
            self.compare_anew(room);
        }
    }

    /// Logs if the key of a room that the configuration has just brought does not reach the disk.
    pub(crate) fn warn_unless_stored(&mut self, room: Room) {
        let Some(file) = self.privacy.keys.store() else { return };
        file.when_written(Box::new(move |failure| {
            if failure.is_some() {
                logs::warn!("the key of '{room}' is not stored: give its invitation again at the next start");
            }
        }));
    }

    /// Tells when the keys of private rooms are on the disk, or why they are not.
    pub(crate) fn keys_written(&mut self) -> Option<Receiver<io::Result<()>>> {
        self.privacy.keys.store().map(StateFile::written)
    }

    /// Answers a command when what it has changed is on the disk: success means stored.
    pub(crate) fn answer_when_stored(
        &mut self,
        stored: Stored,
        result: Result<Answer, Refusal>,
        asker: Sender<Result<Answer, Refusal>>,
    ) {
        self.privacy.save_names();
        let none = StateFile::default();
        let file = match stored {
            Stored::PrivateRooms => self.privacy.keys.store().unwrap_or(&none),
            Stored::Muted => self.moderation.file(),
        };
        file.when_written(Box::new(move |failure| {
            // The client may be gone.
            let _ = asker.try_send(match failure {
                Some(why) => not_stored(result, why),
                None => result,
            });
        }));
    }
}

/// The answer to a command whose change is not on the disk. A recovery code is shown all the same.
fn not_stored(mut result: Result<Answer, Refusal>, why: &str) -> Result<Answer, Refusal> {
    if let Ok(Answer::Roster(answer)) = &mut result
        && let Some(answer) = answer.get_mut().and_then(Arc::get_mut)
        && let RosterChange::Code { failure, .. } = &mut answer.change
    {
        *failure = Some(why.into());
        return result;
    }
    Err(Refusal::NotStored(why.into()))
}
