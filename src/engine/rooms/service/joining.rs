//! Joining, visiting and leaving a room, which concerns all parts.

use super::{Context, Rooms, readers::rejoin_readers, shared::Shared};
use crate::{
    base::{
        features, logs,
        model::{
            Role, Room, Secret, invitation::terms::Terms, recovery_code::RecoveryCode,
            roster_name::RosterName,
        },
    },
    engine::api::Refusal,
};

impl Rooms {
    pub(crate) fn join_room(&mut self, room: Room, cx: &mut Context<'_>) -> Result<(), Refusal> {
        self.shared.membership.stay(&room);
        match self.shared.membership.joined().contains_key(&room) {
            true => _ = self.shared.want_history(&room),
            false => self.enter(&room, false, cx)?,
        }
        let Shared { membership, log, clocks, .. } = &mut self.shared;
        log.listen_since_first_stay(&room, membership.is_private(&room), clocks);
        Ok(())
    }

    /// Joins a room for as long as a client is connected. `sends_only`: the client reads nothing there.
    pub(crate) fn visit_room(
        &mut self,
        room: Room,
        client: u32,
        sends_only: bool,
        cx: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        let is_joined = self.shared.membership.joined().contains_key(&room);
        if !is_joined {
            self.enter(&room, false, cx)?;
            self.shared.log.forgo_history(&room);
        }
        if !is_joined || self.shared.membership.joined().is_visited(&room) {
            self.shared.membership.add_visit(room, client, sends_only);
        }
        Ok(())
    }

    /// Keeps the place of a room that the configuration names and that cannot be joined, so that what is typed for it does not
    /// go to the next one.
    pub(crate) fn hold(&mut self, room: &Room, why: Refusal, cx: &mut Context<'_>) -> Result<(), Refusal> {
        self.shared.membership.report_refusal(why);
        match self.shared.membership.joined().contains_key(room) || self.shared.membership.is_founded(room) {
            true => self.join_room(room.clone(), cx),
            false => self.enter(room, true, cx),
        }
    }

    /// Joins a private room of which this node has just got a key or an invitation. `was_keyless`: it may be there already, with
    /// nothing that could open the room.
    fn join_private(&mut self, room: &Room, was_keyless: bool, cx: &mut Context<'_>) -> Result<(), Refusal> {
        self.shared.membership.privacy_mut().note_private(room);
        let order = self.shared.membership.order().to_vec();
        if was_keyless {
            // It need not be there.
            let _ = self.part(room, cx);
        }
        self.join_room(room.clone(), cx)?;
        self.shared.membership.sort(&order);
        Ok(())
    }

    /// Enters a room that this node is not in, if it may. `is_closed`: it only keeps the room's place.
    fn enter(&mut self, room: &Room, is_closed: bool, cx: &mut Context<'_>) -> Result<(), Refusal> {
        let Shared { membership, log, clocks, .. } = &mut self.shared;
        let is_private = membership.enter(room, is_closed, clocks, cx)?;
        log.on_joined(room, is_private, membership.is_founded(room), clocks);
        self.sending.on_joined(room, &self.shared);
        rejoin_readers(room, &mut self.shared);
        self.shared.exchanges.on_alone(room);
        self.route(cx);
        Ok(())
    }

    /// Leaves the rooms that only this client visited.
    pub fn end_visits(&mut self, client: u32, cx: &mut Context<'_>) {
        while let Some(room) = self.shared.membership.end_visit(client) {
            if !self.shared.membership.joined().is_visited(&room) {
                // It may have been left already.
                let _ = self.part(&room, cx);
            }
        }
    }

    /// Leaves a room. A closed private room is forgotten at once. Any other private room that this node does not own is
    /// forgotten when the user leaves it a second time.
    pub(crate) fn leave_room(&mut self, room: &Room, cx: &mut Context<'_>) -> Result<(), Refusal> {
        self.sending.drop_lines(room, &self.shared);
        let left = self.part(room, cx);
        let left =
            if self.shared.membership.privacy_mut().forget(room, left.is_ok()) { Ok(()) } else { left };
        self.shared.membership.show_rooms();
        left.inspect(|()| self.shared.log.forget(room, self.shared.clocks.now()))
    }

    /// Leaves a room, but forgets neither a private one nor what the disk has of a stay.
    pub(crate) fn part(&mut self, room: &Room, cx: &mut Context<'_>) -> Result<(), Refusal> {
        if !self.shared.membership.joined().contains_key(room) {
            return Err(Refusal::NotInRoom(room.clone()));
        }
        self.say_goodbye(room, cx);
        self.shared.membership.leave(room, &self.shared.clocks, cx);
        self.shared.log.on_left(room, self.shared.clocks.now());
        self.intake.take_unread(room);
        self.recovery.on_left(room, &mut self.shared);
        self.readers.on_left(room);
        self.sending.on_left(room);
        self.confirmations.on_left(room);
        Ok(())
    }

    /// Says goodbye in all rooms.
    pub fn end(&mut self, cx: &mut Context<'_>) {
        self.shared.clocks.hybrid_mut().end();
        for room in self.shared.membership.order().to_vec() {
            self.say_goodbye(&room, cx);
        }
    }

    fn say_goodbye(&mut self, room: &Room, cx: &mut Context<'_>) {
        self.sending.end_run(room, &mut self.shared, cx);
        self.shared.log.end_order(room, &self.shared.clocks);
        self.route(cx);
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
        self.shared.membership.check_private(name)?;
        let was_keyless = self.shared.membership.is_keyless(name);
        let time = self.shared.membership.time_as_guest(&secret.room, &self.shared.clocks);
        let here = self.shared.membership.privacy_mut().keys.redeem(name, secret, time)?;
        self.join_private(&here, was_keyless && here == *name, cx)?;
        Ok(here)
    }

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
        if role.is_none() && !self.shared.membership.is_founded(name) {
            return match guest {
                _ if self.shared.membership.is_keyless(name) => {
                    Err(self.shared.membership.privacy().why_closed(name))
                }
                None if !terms.are_chosen() => Ok(None),
                _ => Err(Refusal::NotPrivate(name.clone())),
            };
        }
        self.found(name, cx)?;
        let Shared { membership, clocks, .. } = &mut self.shared;
        guest.map_or(Ok(()), |guest| membership.check_name(name, guest, None))?;
        membership.introduce_self(name);
        let role = role.unwrap_or(Role::Member);
        membership.privacy_mut().keys.invite_on(name, role, guest, terms, clocks.tick()).map(Some)
    }

    /// Joins a private room, and founds it first if this node has none of that name.
    pub(crate) fn found(&mut self, name: &Room, cx: &mut Context<'_>) -> Result<(), Refusal> {
        let was_keyless = self.shared.membership.is_keyless(name);
        // A new room of that name would not be the one that its members are in.
        if was_keyless && self.shared.membership.privacy().is_known(name) {
            return Err(self.shared.membership.privacy().why_closed(name));
        }
        if self.shared.membership.privacy().keys.is_given_up(name) {
            return Err(Refusal::NotAdmitted(format!(
                "'{name}' would not be a new room: this node still owns the one that it left, and all its members could read \
                 on; choose another name, or join '{name}' to return to the old room"
            )));
        }
        if !self.shared.membership.is_founded(name) {
            self.shared.membership.check_private(name)?;
            self.shared.membership.privacy_mut().keys.found_room(name, self.shared.clocks.tick())?;
        }
        self.join_private(name, was_keyless, cx)
    }

    /// Joins the room of a recovery code.
    pub(crate) fn open_by_code(
        &mut self,
        name: &Room,
        code: &RecoveryCode,
        cx: &mut Context<'_>,
    ) -> Result<(), Refusal> {
        self.shared.membership.check_private(name).map_err(|refusal| match refusal {
            Refusal::NameTaken(_) => {
                Refusal::Private(format!("this node is in a public room '{name}'; leave that first"))
            }
            refusal => refusal,
        })?;
        let was_keyless = self.shared.membership.is_keyless(name);
        self.shared.membership.privacy_mut().keys.open_by_code(name, code)?;
        self.shared.membership.introduce_self(name);
        self.join_private(name, was_keyless, cx)
    }
}
