//! Joins and leaves rooms, makes and accepts invitations, and mutes peers.
//!
//! The rooms subsystem holds the membership itself. This module adds what other subsystems have to do: it
//! records the user's choice for the next start, dials the addresses in an invitation, and delays answers
//! until the files are written.
//!
//! A private room is called closed while this node cannot read it. `self.choices` stores the user's choices
//! for the next start.

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};

use super::{
    Node, StartFault,
    configured_rooms::{empty_file_complaint, without_forbidden},
    paired_rooms::Reply,
};
use crate::{
    base::{
        features, logs,
        model::{
            Invitation, Nick, Role, Room, Secret, invitation::terms::Terms, limits, roster_name::RosterName,
        },
    },
    engine::{
        api::{
            Answer, Command, Event, Refusal, reply, reply_when_stored,
            roster::{IssuedInvitation, RosterChange, if_private},
        },
        directory::Directory,
        rooms::{AwaitedFile, Context, Rooms, private::invitation_id},
        settings::{Config, is_lobby},
    },
    net::scope::{is_circuit, peer_of},
};

/// Returns the hint for the error that a configured room cannot be joined. Only the room of the MQTT server
/// has to be private.
pub(super) fn join_hint(why: &Refusal) -> &'static str {
    match why {
        Refusal::NotPrivate(_) if features::MQTT.is_built => {
            "; for MQTT, give its invitation, create it with 'warren invite --private' in place of --room, or give --mqtt-public"
        }
        _ => "",
    }
}

impl Node {
    /// Joins the rooms that the options name. If they name none, it joins the remembered rooms, or else the
    /// lobby.
    pub(super) fn join_at_start(&mut self, config: &Config) -> Result<(), StartFault> {
        let has_default_rooms = !config.rooms.is_empty() && !config.source.has_explicit_rooms;
        let remembered = if has_default_rooms { self.choices.remembered().rooms() } else { Vec::new() };
        // A node without a prompt that shows a person its room is unattended. If it has private rooms, it
        // must not fall back to the public lobby.
        let must_avoid_lobby = has_default_rooms
            && self.choices.remembered().is_unattended()
            && self.rooms.membership().has_private();
        let is_lobby_new =
            has_default_rooms && config.rooms.iter().all(|room| self.rooms.membership().is_new_public(room));
        let why_no_rooms = empty_file_complaint(config, &self.rooms)
            .or((must_avoid_lobby || is_lobby_new).then(|| "no room is remembered".into()));
        let uses_configured_rooms = remembered.is_empty() && why_no_rooms.is_none();
        let rooms = if uses_configured_rooms { &config.rooms } else { &remembered };
        let rooms = &without_forbidden(rooms, config, &mut self.rooms);
        for room in rooms {
            self.join_configured(room, config).map_err(|why| StartFault::Room { room: room.clone(), why })?;
        }
        if config.source.is_service {
            self.return_to_paired_rooms();
        }
        if let Some(why_no_rooms) = why_no_rooms
            && self.rooms.membership().room_names().is_empty()
        {
            self.rooms
                .membership_mut()
                .report(format!("{why_no_rooms}, so this node is in no room; join one, or give --room"));
        }
        // When the node runs at a terminal, `remember_room` puts each room in front of the others. The first
        // room is therefore remembered once more, so that it stays the first. A room whose invitation was
        // refused is not remembered, since its name alone would lead to a public room.
        if remembered.is_empty() {
            for room in rooms.iter().chain(rooms.first()) {
                if !self.rooms.membership().is_keyless(room) {
                    self.choices.remember_room(room, rooms);
                }
            }
        }
        // The lobby is named if the user has chosen it explicitly, and so means to write there.
        let is_lobby_named = config.has_explicit_lobby() || self.choices.remembered().is_lobby_named();
        self.choices.set_lobby_named(is_lobby_named, &mut self.rooms);
        if config.nick.is_some() {
            self.choices.set_nick(config.nick.as_ref());
        }
        for (room, inviter) in &config.inviters {
            self.on_mainline_inviter(room, *inviter);
        }
        Ok(())
    }

    /// Joins the rooms that were closed or unknown while a state file could not be read.
    pub(super) fn join_recovered_rooms(&mut self) {
        let former_order = self.rooms.membership().room_names().to_vec();
        let mut rooms = self.in_rooms(|rooms, cx| rooms.take_recovered(cx));
        let has_recovered_remembered = self.choices.take_recovered_remembered();
        let has_recovered_paired = self.choices.take_recovered_paired_rooms();
        if rooms.is_empty() && !has_recovered_remembered && !has_recovered_paired {
            return;
        }
        let config = &self.reloads.config().clone();
        if has_recovered_remembered {
            if let Some(nick) = self.choices.remembered().nick() {
                self.rooms.set_nick(nick);
            }
            if !config.source.has_explicit_rooms {
                rooms.extend(without_forbidden(&self.choices.remembered().rooms(), config, &mut self.rooms));
            }
            self.choices.restore_mainline(&mut self.meeting, self.reloads.config());
        }
        for room in &rooms {
            self.join_or_report(room, config);
        }
        self.rooms.membership_mut().move_to_front(&former_order);
        if config.source.is_service {
            self.return_to_paired_rooms();
        }
    }

    /// Joins a room of the configuration while the node runs, and reports a failure to the frontends.
    pub(super) fn join_or_report(&mut self, room: &Room, config: &Config) {
        match self.join_configured(room, config) {
            Ok(()) if self.rooms.membership().is_keyless(room) => {}
            Ok(()) => self.choices.remember_room(room, self.rooms.membership().room_names()),
            Err(why) => {
                self.api.event_bus.emit(Event::Problem(format!("room '{room}' was not joined: {why}")))
            }
        }
    }

    /// Joins a room of the configuration. If its invitation is refused, the room is kept as a closed room and
    /// the node runs anyway.
    fn join_configured(&mut self, room: &Room, config: &Config) -> Result<(), Refusal> {
        // The members that have invited this node may be offline without that being reported as a problem.
        // That does not hold if this node is a leaf.
        if config.secrets.iter().all(|(_, secret)| !secret.is_leaf) {
            self.connections.bootstraps.from_invitations.clone_from(&config.invitation_addrs);
        }
        let result = match config.secrets.iter().find(|(other, _)| other == room) {
            Some((_, secret)) if features::LEAVES.is_built && secret.is_leaf => {
                self.accept_configured(room, secret, config)
            }
            Some((_, secret)) => self.in_rooms(|rooms, cx| {
                let is_new = !rooms.membership().is_private(room);
                let room = rooms.accept_secret(room, secret, cx).inspect_err(|refusal| {
                    if matches!(refusal, Refusal::Expired(_)) {
                        rooms.membership_mut().retry_when_clock_is_set(room, secret);
                    }
                })?;
                if is_new {
                    rooms.membership_mut().warn_unless_stored(room);
                }
                Ok(())
            }),
            None if config.source.bare_invitations.contains(room) => self.join_by_bare_invitation(room),
            None => self.join(room.clone()),
        };
        match result {
            Err(why @ (Refusal::Expired(_) | Refusal::NameTaken(_) | Refusal::NotAdmitted(_))) => {
                // The room stays in the list, so that lines typed for it go to no other room.
                self.in_rooms(|rooms, cx| rooms.list_as_closed(room, why, cx))
            }
            result => result,
        }
    }

    /// Joins a room by its name, without remembering it for the next start.
    pub(super) fn join(&mut self, room: Room) -> Result<(), Refusal> {
        self.in_rooms(|rooms, cx| rooms.join_room(room.clone(), cx))?;
        self.rooms.membership_mut().note_public(&room);
        Ok(())
    }

    /// Joins the room of an invitation that has only a name. That may be what is left of a private room's
    /// invitation, so it does not count as the choice of a public room.
    fn join_by_bare_invitation(&mut self, room: &Room) -> Result<(), Refusal> {
        if self.rooms.membership().is_new_public(room) {
            return Err(Refusal::NotAdmitted(format!(
                "the invitation to '{room}' ends with the room's name, and would lead to a public room; copy the \
                 whole line again, or give only the name for the public room"
            )));
        }
        self.join(room.clone())
    }

    /// Joins a private room, and first creates it if there is none of that name. Answers when its key is
    /// stored.
    pub(super) fn join_or_create_private(&mut self, room: Room, answer: Reply) {
        match self.in_rooms(|rooms, cx| rooms.join_or_create_private(&room, cx)) {
            Ok(()) => {
                self.choices.on_chosen(&room, &mut self.rooms, self.reloads.config());
                let joined = self.joined_answer(room);
                let answer = self.choices.after_writes(answer, &mut self.rooms);
                self.rooms.membership_mut().answer_when_stored(AwaitedFile::PrivateRooms, Ok(joined), answer);
            }
            Err(refusal) => reply(&answer, Err(refusal)),
        }
    }

    /// Carries out a command that may change the private rooms or the muted peers, and answers when the
    /// change is stored.
    pub(super) fn change_and_store(&mut self, command: Command, client: u32, answer: Reply) {
        let accepts_private_room =
            matches!(&command, Command::Accept(invitation) if invitation.secret.is_some());
        let result = match command {
            Command::Accept(invitation) => self.accept(invitation).map(|room| self.joined_answer(room)),
            Command::Invite { room, role, name: guest, terms } => {
                let invited = self.invite(room, role, guest.as_ref(), terms, client);
                invited.map(|(invitation, room_existed)| Answer::Invitation {
                    issue: describe_invitation(&invitation, terms).map(if_private),
                    invitation,
                    is_local: self.connectivity().is_local_only(&self.meeting),
                    room_existed,
                })
            }
            Command::Revoke { room, keepers } => self.revoke_invitations(room, keepers),
            Command::Mute(peer) if features::MODERATION.is_built => {
                self.directory().peer_to_mute(&peer).and_then(|peer| self.set_muted(peer, true))
            }
            Command::Unmute(peer) if features::MODERATION.is_built => {
                self.directory().peer_to_unmute(&peer).and_then(|peer| self.set_muted(peer, false))
            }
            _ => Ok(Answer::Done),
        };
        // Choose the file that the answer waits for. Refusals and answers about public rooms wait for none.
        // `Answer::Peer` is the answer to muting or unmuting.
        let awaited_file = match &result {
            Ok(Answer::Joined { .. }) if !accepts_private_room => return reply(&answer, result),
            Err(_) | Ok(Answer::Invitation { invitation: Invitation { secret: None, .. }, .. }) => {
                return reply(&answer, result);
            }
            Ok(Answer::Peer(..)) => AwaitedFile::Muted,
            Ok(_) => AwaitedFile::PrivateRooms,
        };
        let answer = self.choices.after_writes(answer, &mut self.rooms);
        self.rooms.membership_mut().answer_when_stored(awaited_file, result, answer);
        if accepts_private_room {
            // The event that the room has opened waits for the key file too, so that the answer comes first.
            self.rooms.membership_mut().open_when_stored();
        }
    }

    /// Revokes the invitations of keepers, or all others. The answer shows which invitations stay open.
    fn revoke_invitations(&mut self, room: Option<Room>, keepers: bool) -> Result<Answer, Refusal> {
        let room = self.rooms.membership().resolve_room(room)?;
        self.rooms.edit_rosters().revoke_invitations(&room, keepers)?;
        Ok(Answer::Roster(if_private(self.devices().roster_after(&room, RosterChange::RevokedAll)?)))
    }

    /// Joins a room that the user has named, and remembers it.
    pub(super) fn join_named(&mut self, room: Room) -> Result<Answer, Refusal> {
        self.join(room.clone())?;
        self.choices.on_chosen(&room, &mut self.rooms, self.reloads.config());
        Ok(self.joined_answer(room))
    }

    /// Builds the answer to a command that has joined a room.
    pub(super) fn joined_answer(&self, room: Room) -> Answer {
        Answer::Joined { is_private: self.rooms.membership().is_private(&room), room }
    }

    /// Joins the room of an invitation, and dials its addresses. Returns the name that the room has at this
    /// node.
    pub(super) fn accept(
        &mut self,
        Invitation { room, mut addrs, secret }: Invitation,
    ) -> Result<Room, Refusal> {
        let room = match secret {
            Some(Secret { is_leaf: true, .. }) if features::LEAVES.is_built => {
                self.become_leaf(Invitation {
                    room: room.clone(),
                    addrs: std::mem::take(&mut addrs),
                    secret,
                })?;
                room
            }
            Some(secret) => self.in_rooms(|rooms, cx| rooms.accept_secret(&room, &secret, cx))?,
            None if addrs.is_empty() => self.join_by_bare_invitation(&room).map(|()| room)?,
            None => {
                self.join(room.clone())?;
                room
            }
        };
        self.choices.on_chosen(&room, &mut self.rooms, self.reloads.config());
        // An address that is only a peer ID is a mark, which says that the inviter can be found in the
        // mainline DHT.
        let inviter = Invitation::take_mainline_inviter(&mut addrs);
        if let Some(inviter) = inviter {
            self.on_mainline_inviter(&room, inviter);
        }
        let local = *self.swarm.local_peer_id();
        for addr in addrs.iter().filter(|addr| peer_of(addr) != Some(local)) {
            if let Err(refusal) = self.connect(addr.clone()) {
                logs::info!("an address of the invitation is left out: {refusal}");
            }
        }
        // The invitation's direct addresses may work only in the inviter's own network, so their failures are
        // not reported to the user. The result that matters comes from the mainline DHT, or else from the
        // dial through the relay.
        if features::MAINLINE.is_built && (inviter.is_some() || addrs.iter().any(is_circuit)) {
            let is_failure_reported = |addr: &Multiaddr| {
                let is_from_invitation = addrs.contains(addr);
                let is_decisive = inviter.is_none() && is_circuit(addr);
                !is_from_invitation || is_decisive
            };
            // A frontend is told of the failure of each requested dial.
            self.connections.table.requested_dials.retain(|_, addr| is_failure_reported(addr));
        }
        Ok(room)
    }

    /// Runs `change`, which may create the private room `room`. If it does, tells all clients but `client`.
    ///
    /// Returns the result of `change`, and whether the private room existed before.
    pub(super) fn report_if_founded<T>(
        &mut self,
        room: &Room,
        client: u32,
        change: impl FnOnce(&mut Rooms, &mut Context<'_>) -> Result<T, Refusal>,
    ) -> Result<(T, bool), Refusal> {
        let room_existed = self.rooms.membership().knows_private_room(room);
        let result = self.in_rooms(change)?;
        if !room_existed && self.rooms.membership().knows_private_room(room) {
            self.api.event_bus.emit_except(Some(client), Event::RoomFounded(room.clone()));
        }
        Ok((result, room_existed))
    }

    /// Creates an invitation. With a `role` it is for a private room, which is created if necessary.
    ///
    /// Also returns whether the room that it would have created existed already.
    pub(super) fn invite(
        &mut self,
        room: Option<Room>,
        role: Option<Role>,
        guest: Option<&RosterName>,
        terms: Terms,
        client: u32,
    ) -> Result<(Invitation, bool), Refusal> {
        let room = match room {
            // A private room need not exist yet.
            Some(room) if role.is_some() => room,
            room => self.rooms.membership().resolve_room(room)?,
        };
        let (secret, room_existed) = self
            .report_if_founded(&room, client, |rooms, cx| rooms.invite_as(&room, role, guest, terms, cx))?;
        if role.is_some() {
            self.choices.on_chosen(&room, &mut self.rooms, self.reloads.config());
        }
        // A keeper stores a room's history without reading it, and does not even learn the room's name.
        let room =
            if role == Some(Role::Keeper) { self.rooms.membership().name_at_keeper(&room) } else { room };
        let local = *self.swarm.local_peer_id();
        let with_peer = |addr: Multiaddr| addr.with_p2p(local).ok();
        let mut addrs = self.connectivity().addresses_for_users();
        if features::MAINLINE.is_built && self.meeting.is_on() {
            if secret.is_none() {
                self.meeting.on_invitation(&room, local);
            }
            // A bare peer ID marks an inviter that can be found in the mainline DHT.
            addrs.insert(0, Protocol::P2p(local).into());
        }
        let addrs = addrs.into_iter().filter_map(with_peer).take(limits::INVITATION_ADDRESSES).collect();
        Ok((Invitation { room, addrs, secret }, role.is_some() && room_existed))
    }

    /// Handles an invitation whose inviter can be found in the mainline DHT.
    pub(super) fn on_mainline_inviter(&mut self, room: &Room, inviter: PeerId) {
        self.choices.on_mainline_inviter(
            room,
            inviter,
            &mut self.meeting,
            &mut self.rooms,
            self.reloads.config(),
        );
    }

    /// Turns the mainline DHT on or off, and answers when the choice is stored.
    pub(super) fn choose_mainline(&mut self, is_on: bool, answer: Reply) {
        match self.choices.choose_mainline(is_on, &mut self.meeting, self.reloads.config()) {
            Ok(()) => reply_when_stored(answer, self.mainline_answer(), self.choices.remembered().file()),
            Err(refusal) => reply(&answer, Err(refusal)),
        }
    }

    /// Builds the answer that tells a client whether the mainline DHT is in use.
    pub(super) fn mainline_answer(&self) -> Answer {
        let is_local = self.connectivity().is_local_only(&self.meeting);
        self.choices.mainline_answer(&self.meeting, self.reloads.config(), is_local)
    }

    fn set_muted(&mut self, peer: PeerId, is_muted: bool) -> Result<Answer, Refusal> {
        let membership = self.rooms.membership_mut();
        let answer = if is_muted { membership.mute_peer(peer) } else { membership.unmute_peer(peer) }?;
        self.review_muted_leaves();
        Ok(match self.directory().leaf_name(&peer) {
            Some(name) => Answer::Peer(peer, Some(name)),
            None => answer,
        })
    }

    /// Passes the current names of the muted leaves to the rooms.
    pub(super) fn review_muted_leaves(&mut self) {
        if features::LEAVES.is_built {
            let leaves = self.directory().muted_leaves();
            self.rooms.membership_mut().set_muted_leaves(leaves);
        }
    }

    /// Returns the view that translates between peers and their names.
    pub(super) fn directory(&mut self) -> Directory<'_> {
        Directory::new(&self.rooms, &self.leaves, &mut self.seen)
    }

    /// Joins the private rooms that were entered by a pairing or a command. A failure only causes a warning.
    fn return_to_paired_rooms(&mut self) {
        for room in self.choices.paired_rooms().to_vec() {
            // If the keys were deleted, or the room was left without a record of that, the name would mean a
            // public room.
            if self.rooms.membership().is_private(&room)
                && let Err(why) = self.join(room.clone())
            {
                self.rooms.membership_mut().report(format!("room '{room}' was not joined: {why}"));
            }
        }
    }

    /// Leaves a room at the user's request, and with `deletes` also deletes what the node has of it. The answer
    /// waits until a restart would not undo that.
    pub(super) fn leave_permanently(&mut self, room: &Room, deletes: bool, answer: Reply) {
        let unshared = self.rooms.unshared_message_count(room);
        self.choices.forget_room(room);
        self.choices.remove_paired_room(room);
        if is_lobby(room) {
            self.choices.set_lobby_named(false, &mut self.rooms);
        }
        let is_private = self.rooms.membership().is_private(room);
        let result =
            self.in_rooms(
                |rooms, cx| if deletes { rooms.delete_room(room, cx) } else { rooms.leave_room(room, cx) },
            );
        let keys_written = if is_private { self.rooms.membership_mut().keys_written() } else { None };
        let answer = self.choices.once_stored(answer, keys_written);
        match result {
            Ok(()) if deletes => self.rooms.answer_when_committed(Answer::Forgotten(unshared), answer),
            result => reply(&answer, result.map(|()| Answer::Left(unshared))),
        }
    }

    /// Changes the nickname, and answers when a node that remembers has stored it.
    pub(super) fn change_nick(&mut self, nick: Nick, answer: Reply) {
        self.choices.set_nick(Some(&nick));
        self.rooms.set_nick(nick);
        if self.reloads.config().remembers {
            reply_when_stored(answer, Answer::Done, self.choices.remembered().file());
        } else {
            reply(&answer, Ok(Answer::Done));
        }
    }
}

/// Describes a new invitation to a private room for the owner that has made it.
pub(super) fn describe_invitation(invitation: &Invitation, terms: Terms) -> Option<IssuedInvitation> {
    if !features::PRIVATE.is_built {
        return None;
    }
    let secret = invitation.secret.as_ref()?;
    // An invitation that names a device is for one use, too.
    let terms = Terms { is_once: terms.is_once || secret.needs_owner, ..terms };
    Some(IssuedInvitation { id: invitation_id(secret).ok()?, role: secret.role, terms })
}
