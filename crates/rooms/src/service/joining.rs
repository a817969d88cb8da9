//! The methods of `Rooms` that join, visit, create and leave a room. They set up and clear the room's state
//! in each component of `Rooms`, such as the membership, the log and the sending queue.
//!
//! A node *stays* in a room that the user has joined, and *visits* a room for as long as a client is
//! connected. A private room is *closed* while this node cannot read it, and *keyless* if the node has not
//! even an invitation.
//!
//! A node knows a private room if it has a record of it, which holds the keys or an invitation. The names of
//! private rooms are recorded separately, so that a room does not become public when its record is lost.

use warren_base::logs;
use warren_model::{
    Role, Room, Secret, features, invitation::terms::Terms, recovery_code::RecoveryCode,
    roster_name::RosterName,
};
use warren_private::PrivateError;

use super::{Context, Intent, Rooms, readers::rejoin_readers, shared::Shared};
use crate::{
    answer::{RoomAnswer, RoomReply},
    error::RoomError,
};

impl Rooms {
    /// Returns the number of this node's messages for a room that no other member has.
    pub fn unshared_message_count(&self, room: &Room) -> u64 {
        self.shared.log.extent(room).queued + self.sending.unsigned_messages(room) as u64
    }

    /// Joins a room in order to stay there. A visit to the room becomes a stay.
    pub fn join_room(&mut self, room: Room, intent: Intent, cx: &mut Context<'_>) -> Result<(), RoomError> {
        self.shared.membership.visits_mut().clear(&room);
        if self.shared.membership.privacy().is_withheld(&room) {
            self.open_withheld(&room, intent, cx)?;
        } else if self.shared.membership.joined().contains_key(&room) {
            self.shared.want_history(&room);
        } else {
            self.enter(&room, Some(intent), cx)?;
        }
        let Shared { membership, log, clocks, .. } = &mut self.shared;
        // With a disk, messages that were written since this node first stayed in the room are fetched or
        // reported as lost, even if the node was off at that time.
        log.listen_since_first_stay(&room, membership.is_private(&room), clocks);
        Ok(())
    }

    /// Replaces a withheld room by the public room of its name, if `intent` allows that.
    fn open_withheld(&mut self, room: &Room, intent: Intent, cx: &mut Context<'_>) -> Result<(), RoomError> {
        self.shared.membership.check_entry(room, intent)?;
        let previous_order = self.shared.membership.room_names().to_vec();
        // Leaving a room in which the node has not stayed would delete its history, which may be on a late disk.
        let is_private = false;
        self.shared.log.listen_since_first_stay(room, is_private, &self.shared.clocks);
        self.leave_keeping_keys(room, cx)?;
        self.enter(room, Some(intent), cx)?;
        self.shared.membership.move_to_front(&previous_order);
        Ok(())
    }

    /// Joins a room for as long as a client is connected. `sends_only` is set if the client reads nothing
    /// there.
    pub fn visit_room(
        &mut self,
        room: Room,
        client: u32,
        sends_only: bool,
        intent: Intent,
        cx: &mut Context<'_>,
    ) -> Result<(), RoomError> {
        let is_joined = self.shared.membership.joined().contains_key(&room);
        if !is_joined {
            self.enter(&room, Some(intent), cx)?;
            self.shared.log.forgo_history(&room);
        }
        if !is_joined || self.shared.membership.is_visited(&room) {
            self.shared.membership.visits_mut().add(room, client, sends_only);
        }
        Ok(())
    }

    /// Keeps a configured room that cannot be joined in the list, as a closed room. Otherwise messages that
    /// are typed for it would go to the next room.
    pub fn list_as_closed(
        &mut self,
        room: &Room,
        why: RoomError,
        cx: &mut Context<'_>,
    ) -> Result<(), RoomError> {
        let membership = &mut self.shared.membership;
        let is_withheld = matches!(why, RoomError::Withheld { .. });
        membership.report_refusal(why);
        if membership.privacy().is_withheld(room) {
            return Ok(());
        }
        if membership.joined().contains_key(room) || membership.knows_private_room(room) {
            return self.join_room(room.clone(), Intent::Named, cx);
        }
        if is_withheld && !membership.joined().is_full() {
            membership.privacy_mut().withhold(room);
        }
        self.enter(room, None, cx)
    }

    /// Joins a private room for which this node has just got a key or an invitation. `was_keyless` is set if
    /// the node had neither before, and so may have the room in its list as a closed one.
    fn join_private(
        &mut self,
        room: &Room,
        was_keyless: bool,
        cx: &mut Context<'_>,
    ) -> Result<(), RoomError> {
        self.shared.membership.privacy_mut().note_private(room);
        let previous_order = self.shared.membership.room_names().to_vec();
        if was_keyless {
            // The only error is that this node was not in the room.
            let _ = self.leave_keeping_keys(room, cx);
        }
        self.join_room(room.clone(), Intent::Named, cx)?;
        // Joining again has put the room at the end of the list. Moving all previous rooms to the front
        // restores their order, and leaves a new room last.
        self.shared.membership.move_to_front(&previous_order);
        Ok(())
    }

    /// Enters a room that this node is not in, if `intent` allows that. Without an intent, the room is
    /// listed as closed, and not subscribed to.
    fn enter(&mut self, room: &Room, intent: Option<Intent>, cx: &mut Context<'_>) -> Result<(), RoomError> {
        let Shared { membership, log, clocks, .. } = &mut self.shared;
        let is_private =
            membership.enter(room, intent, clocks, cx)? && !membership.privacy().is_withheld(room);
        log.on_joined(room, is_private, membership.privacy(), clocks);
        rejoin_readers(room, &mut self.shared);
        self.shared.log.restore_from_memory(room, self.shared.membership.privacy(), &self.shared.clocks);
        self.sending.restore_staged(room, &mut self.shared, cx);
        self.sending.on_joined(room, &mut self.shared);
        // The node has no neighbour in the room yet, and may lack much of its history.
        self.shared.exchanges.on_alone(room);
        // Deliver the events that the steps above have queued.
        self.route(cx);
        Ok(())
    }

    /// Loads the files that could not be read at the start, but can be now. Returns the rooms that were left
    /// in order to load their keys, which the node has to join again.
    pub fn take_recovered(&mut self, cx: &mut Context<'_>) -> Vec<Room> {
        self.sending.take_recovered();
        let membership = &mut self.shared.membership;
        membership.moderation_mut().take_recovered();
        if !membership.privacy_mut().take_recovered() {
            return Vec::new();
        }
        let mut left_rooms: Vec<Room> =
            membership.room_names().iter().filter(|room| membership.is_private(room)).cloned().collect();
        left_rooms.retain(|room| self.leave_keeping_keys(room, cx).is_ok());
        let privacy = self.shared.membership.privacy_mut();
        let names: Vec<Room> = privacy.private_rooms.names().cloned().collect();
        for room in &names {
            privacy.note_private(room);
        }
        left_rooms
    }

    /// Leaves the rooms that only this client visited.
    pub fn end_visits(&mut self, client: u32, cx: &mut Context<'_>) {
        while let Some(room) = self.shared.membership.visits_mut().end_one(client) {
            if !self.shared.membership.is_visited(&room) {
                // The room may have been left already.
                let _ = self.leave_keeping_keys(&room, cx);
            }
        }
    }

    /// Leaves a room at the user's request. The node keeps the room's history, its undelivered messages and
    /// its keys. It forgets a private room only if it has none of these.
    pub fn leave_room(&mut self, room: &Room, cx: &mut Context<'_>) -> Result<(), RoomError> {
        let result = self.leave_keeping_keys(room, cx);
        // The only error is that this node was not in the room.
        let was_joined = result.is_ok();
        let has_messages =
            self.shared.log.may_have_messages(room) || self.sending.unsigned_messages(room) > 0;
        let privacy = self.shared.membership.privacy_mut();
        privacy.on_left_by_user(room, was_joined);
        let is_forgotten = !has_messages && privacy.has_never_opened(room) && privacy.forget(room);
        self.shared.membership.report_room_list();
        if !is_forgotten {
            return result;
        }
        self.shared.log.forget(room, self.shared.clocks.now());
        Ok(())
    }

    /// Leaves a room if this node is in it, and deletes the room's history, its undelivered messages and its
    /// keys. An owner keeps the keys, since nothing could restore them.
    pub fn delete_room(&mut self, room: &Room, cx: &mut Context<'_>) -> Result<(), RoomError> {
        let has_dropped_messages = self.sending.drop_outbox_messages(room, &self.shared);
        let result = self.leave_keeping_keys(room, cx);
        let privacy = self.shared.membership.privacy_mut();
        let is_known = privacy.is_private(room) || self.shared.log.has_left(room);
        let was_joined = true;
        privacy.on_left_by_user(room, was_joined);
        privacy.forget(room);
        self.shared.membership.report_room_list();
        if result.is_err() && !is_known && !has_dropped_messages {
            return result;
        }
        self.shared.log.forget(room, self.shared.clocks.now());
        Ok(())
    }

    /// Answers a client once the history on disk has all changes so far.
    pub fn answer_when_committed(&mut self, answer: RoomAnswer, client: RoomReply) {
        self.shared.log.answer_sent(Some(client), Ok(answer), &self.shared.clocks);
    }

    /// Takes the rooms whose history was deleted since the last call.
    pub fn take_forgotten(&mut self) -> Vec<Room> {
        self.shared.log.take_forgotten()
    }

    /// Checks that this node can have a private room of a name. The node must not be in a public room of that
    /// name. The private room replaces the history of such a room, so that history must be empty.
    fn check_private(&self, name: &Room) -> Result<(), RoomError> {
        let Shared { membership, log, .. } = &self.shared;
        if membership.is_plain() {
            return Err(RoomError::PlainOnly);
        }
        let is_in_public = membership.joined().contains_key(name) && !membership.privacy().was_private(name);
        let has_history = log.has_left_public(name) && log.may_have_messages(name);
        if is_in_public || (!membership.is_private(name) && (has_history || log.extent(name).queued > 0)) {
            return Err(PrivateError::NameTaken(name.clone()).into());
        }
        Ok(())
    }

    /// Leaves a room, but keeps its keys. The history is kept too, unless the node has only visited the room.
    pub fn leave_keeping_keys(&mut self, room: &Room, cx: &mut Context<'_>) -> Result<(), RoomError> {
        if !self.shared.membership.joined().contains_key(room) {
            return Err(RoomError::NotInRoom(room.clone()));
        }
        self.say_goodbye(room, cx);
        self.shared.membership.leave(room, &self.shared.clocks, cx);
        self.shared.log.on_left(room, self.shared.clocks.now());
        self.recovery.on_left(room, &mut self.shared);
        self.readers.on_left(room);
        self.outbound.with(|outbound| outbound.on_left(room));
        self.sending.on_left(room);
        self.confirmations.on_left(room);
        Ok(())
    }

    /// Says goodbye in all rooms.
    pub fn end(&mut self, cx: &mut Context<'_>) {
        self.shared.clocks.hybrid_mut().end();
        self.shared.membership.on_shutdown();
        for room in self.shared.membership.room_names().to_vec() {
            self.say_goodbye(&room, cx);
        }
    }

    /// Ends this node's run in a room. Also gives the readers the messages that still wait for their authors'
    /// earlier messages.
    fn say_goodbye(&mut self, room: &Room, cx: &mut Context<'_>) {
        self.sending.end_run(room, &mut self.shared, cx);
        self.shared.log.flush_ordering_stage(room, &self.shared.clocks);
        self.route(cx);
    }

    /// Joins the private room of an invitation.
    ///
    /// Returns the room's local name, which differs from `name` if this node already knows the room under
    /// another.
    pub fn accept_secret(
        &mut self,
        name: &Room,
        secret: &Secret,
        cx: &mut Context<'_>,
    ) -> Result<Room, RoomError> {
        // Such an invitation enrols a leaf. In a build with leaves, the node handles that invitation itself
        // and does not call this method. So the refusal names the missing feature.
        if secret.is_leaf {
            return Err(RoomError::NotBuilt(features::LEAVES.noun));
        }
        self.check_private(name)?;
        let was_keyless = self.shared.membership.privacy().is_keyless(name);
        // The time against which the invitation's expiry is checked.
        let time = self.shared.membership.admissions_mut().time_as_guest(&secret.room, &self.shared.clocks);
        let local_name = self.shared.membership.privacy_mut().private_rooms.redeem(name, secret, time)?;
        self.join_private(&local_name, was_keyless && local_name == *name, cx)?;
        Ok(local_name)
    }

    /// Accepts the invitations that were refused as expired, if the clock has been corrected since.
    pub(super) fn retry_invitations(&mut self, cx: &mut Context<'_>) {
        if !features::PRIVATE.is_built {
            return;
        }
        for (room, secret) in self.shared.membership.take_revived_invitations(&self.shared.clocks) {
            if let Err(refusal) = self.accept_secret(&room, &secret, cx) {
                logs::warn!("'{room}' stays closed: {refusal}");
            }
        }
    }

    /// Makes an invitation and returns its secret, or `None` for a public room. With a `role`, a new room is
    /// created as private. The invitation has the given `terms`, such as its lifetime, and is optionally for
    /// a named person or device.
    pub fn invite_as(
        &mut self,
        name: &Room,
        role: Option<Role>,
        guest: Option<&RosterName>,
        terms: Terms,
        cx: &mut Context<'_>,
    ) -> Result<Option<Secret>, RoomError> {
        // A leaf, which reaches the room only through one member, cannot invite.
        if self.shared.membership.leaf(name).is_some() {
            return Err(PrivateError::NotOwner(format!("only an owner of '{name}' can do that")).into());
        }
        // Without a role, no private room is created. A room that this node does not know is then either
        // keyless or public.
        if role.is_none() && !self.shared.membership.knows_private_room(name) {
            if self.shared.membership.privacy().is_keyless(name) {
                return Err(self.shared.membership.privacy().why_closed(name));
            }
            if guest.is_some() || terms.differ_from_default() {
                return Err(PrivateError::NotPrivate(name.clone()).into());
            }
            return Ok(None);
        }
        self.join_or_create_private(name, cx)?;
        if let Some(guest) = guest {
            self.edit_rosters().check_name(name, guest, None)?;
        }
        let Shared { membership, clocks, .. } = &mut self.shared;
        membership.introduce_self(name);
        let role = role.unwrap_or(Role::Member);
        let private_rooms = &mut membership.privacy_mut().private_rooms;
        Ok(Some(private_rooms.invite_with_terms(name, role, guest, terms, clocks.tick())?))
    }

    /// Joins a private room, and creates it first if this node has none of that name.
    pub fn join_or_create_private(&mut self, name: &Room, cx: &mut Context<'_>) -> Result<(), RoomError> {
        let was_keyless = self.shared.membership.privacy().is_keyless(name);
        // If only the name is still recorded, this node has lost the room's key. Creating the room again
        // would make a different one, without the members.
        let has_lost_key = was_keyless && self.shared.membership.privacy().is_name_recorded(name);
        if has_lost_key {
            return Err(self.shared.membership.privacy().why_closed(name));
        }
        // An owner gives up a room by leaving it twice, deleting it, or leaving it to another owner. The node
        // keeps the key, but the user expects a new room under this name.
        if self.shared.membership.privacy().private_rooms.is_given_up(name) {
            return Err(PrivateError::NotAdmitted(format!(
                "'{name}' would not be a new room: this node still owns the one that it left, and all its members could read \
                 on; choose another name, or join '{name}' to return to the old room"
            )).into());
        }
        let is_new_room = !self.shared.membership.knows_private_room(name);
        if is_new_room {
            self.check_private(name)?;
            self.shared
                .membership
                .privacy_mut()
                .private_rooms
                .create_room(name, self.shared.clocks.tick())?;
        }
        self.join_private(name, was_keyless, cx)
    }

    /// Joins the room of a recovery code.
    pub fn open_by_code(
        &mut self,
        name: &Room,
        code: &RecoveryCode,
        cx: &mut Context<'_>,
    ) -> Result<(), RoomError> {
        self.check_private(name).map_err(|refusal| match refusal {
            RoomError::Private(PrivateError::NameTaken(_)) => RoomError::from(PrivateError::Denied(format!(
                "this node has a public room '{name}'; run 'warren leave --delete {name}' first"
            ))),
            refusal => refusal,
        })?;
        let was_keyless = self.shared.membership.privacy().is_keyless(name);
        self.shared.membership.privacy_mut().private_rooms.open_by_code(name, code)?;
        self.shared.membership.introduce_self(name);
        self.join_private(name, was_keyless, cx)
    }
}
