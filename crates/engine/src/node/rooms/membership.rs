//! Joins and leaves rooms, makes and accepts invitations, and mutes peers.
//!
//! The rooms subsystem holds the membership itself. This module adds what other subsystems have to do: it
//! records the user's choice for the next start, dials the addresses in an invitation, and delays answers
//! until the files are written.
//!
//! A private room is called closed while this node cannot read it.

use std::time::Instant;

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use warren_model::{
    Invitation, Nick, PeerName, Role, Room, Secret,
    event::{Event, if_private},
    features,
    invitation::terms::Terms,
    is_lobby, limits,
    roster_name::RosterName,
};
use warren_net::internal::scope::{is_circuit, peer_of};
use warren_private::{PrivateError, invitation_id};
use warren_rooms::{Context, Intent, RoomAnswer, RoomError, Rooms};

use super::{
    RoomServices,
    configured_rooms::{RoomChanges, empty_file_complaint, report_doubt, without_forbidden},
    storing,
};
use crate::{
    api::{
        Answer, Origin, Refusal, reply, reply_when_stored,
        roster::{IssuedInvitation, RosterChange},
    },
    leaves::hub_of,
    logs,
    node::{
        StartFault,
        client::{Client, require},
        nick_of,
        paired_rooms::Reply,
        parts::Parts,
    },
    settings::Config,
};

/// Returns the hint for the error that a configured room cannot be joined. Only the room of the MQTT server
/// has to be private.
pub(crate) fn join_hint(why: &Refusal) -> &'static str {
    match why {
        Refusal::Room(RoomError::Private(PrivateError::NotPrivate(_))) if features::MQTT.is_built => {
            "; for MQTT, give its invitation, create it with 'warren invite --private' in place of --room, or give --mqtt-public"
        }
        _ => "",
    }
}

impl RoomServices {
    /// Joins the rooms that the options name. If they name none, it joins the remembered rooms, or else the
    /// lobby.
    pub(super) fn join_at_start(&mut self, config: &Config, node: &mut Parts<'_>) -> Result<(), StartFault> {
        let has_default_rooms = !config.rooms.is_empty() && !config.source.has_explicit_rooms;
        let remembered = if has_default_rooms { node.choices.remembered().rooms() } else { Vec::new() };
        // A node without a prompt that shows a person its room is unattended. If it has private rooms, it
        // must not fall back to the public lobby.
        let must_avoid_lobby = has_default_rooms
            && node.choices.remembered().is_unattended()
            && self.rooms.membership().privacy().has_any();
        let is_lobby_new =
            has_default_rooms && config.rooms.iter().all(|room| self.rooms.membership().is_new_public(room));
        let lacks_default = must_avoid_lobby || is_lobby_new;
        let uses_configured_rooms = remembered.is_empty() && !lacks_default;
        let rooms = if uses_configured_rooms { &config.rooms } else { &remembered };
        let rooms = &without_forbidden(rooms, config, &mut self.rooms);
        for room in rooms {
            self.join_configured(room, config, node)
                .map_err(|why| StartFault::Room { room: room.clone(), why })?;
        }
        // The node of a command, or of another program, does not use the rooms of the user's options.
        let follows_options = config.source.opens_forwards;
        let has_lost_options = follows_options && config.source.blank_file.is_some();
        if has_lost_options {
            self.return_to(node.choices.configured_rooms().to_vec(), node);
        } else if follows_options {
            let private_rooms = rooms.iter().filter(|room| self.rooms.membership().is_private(room));
            node.choices.set_configured_rooms(private_rooms.cloned().collect());
        }
        if config.source.is_service || has_lost_options {
            self.return_to(node.choices.paired_rooms().to_vec(), node);
        }
        let why_no_rooms =
            empty_file_complaint(config).or(lacks_default.then(|| "no room is remembered".into()));
        report_doubt(config, &self.rooms, &config.faults);
        if let Some(why_no_rooms) = why_no_rooms
            && config.source.blank_file.is_none()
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
                if !self.rooms.membership().privacy().is_keyless(room) {
                    node.choices.remember_room(room, rooms);
                }
            }
        }
        // The lobby is named if the user has chosen it explicitly, and so means to write there.
        let is_lobby_named = config.has_explicit_lobby() || node.choices.remembered().is_lobby_named();
        self.set_lobby_named(is_lobby_named, node);
        for (room, inviter) in &config.inviters {
            self.on_mainline_inviter(room, *inviter, node);
        }
        Ok(())
    }

    /// Takes the rooms out of a new configuration that the node must not join.
    pub(crate) fn restrict_rooms(&mut self, new: &mut Config) {
        if let Some(why_no_rooms) = empty_file_complaint(new) {
            self.rooms
                .membership_mut()
                .report(format!("{why_no_rooms}; put a room or an invitation into it, and reload"));
        }
        new.rooms = without_forbidden(&new.rooms, new, &mut self.rooms);
    }

    /// Joins and leaves rooms for a new configuration, and sorts the rooms as the file does. Changes nothing if
    /// the node would be in too many rooms.
    pub(crate) fn reconfigure(&mut self, new: &Config, node: &mut Parts<'_>) -> Result<(), Refusal> {
        let changes = RoomChanges::between(node.config, new, &self.rooms)?;
        if node.config.nick != new.nick {
            self.rooms.set_nick(new.nick.clone().unwrap_or_else(|| nick_of(node.swarm.local_peer_id())));
        }
        self.rooms.membership_mut().privacy_mut().set_blank_file(new.source.blank_file.clone());
        if node.config.source.blank_file.is_some() && new.source.blank_file.is_none() {
            self.on_options_back(new, node);
        }
        for room in changes.to_leave() {
            // The user may have left the room already. A private room keeps its keys, since the file may name
            // it again.
            let _ = self.in_rooms(node, |rooms, cx| rooms.leave_keeping_keys(room, cx));
            node.choices.forget_room(room);
            node.choices.remove_paired_room(room);
        }
        for room in changes.to_join() {
            self.join_or_report(room, new, node);
        }
        // `inviters` has the room and the issuer of each invitation whose issuer is in the mainline DHT.
        for entry in &new.inviters {
            if features::MAINLINE.is_built && !node.config.inviters.contains(entry) {
                let (room, inviter) = entry;
                self.on_mainline_inviter(room, *inviter, node);
            }
        }
        if new.has_explicit_lobby() != node.config.has_explicit_lobby() {
            self.set_lobby_named(new.has_explicit_lobby(), node);
        }
        self.rooms.membership_mut().move_to_front(&new.rooms);
        report_doubt(new, &self.rooms, &node.api.faults);
        self.boards.with(|boards| boards.configure(&new.board.tags, new.board.limits));
        // The user may have set the clock or changed the network.
        self.announce_soon(Instant::now());
        Ok(())
    }

    /// Leaves the rooms to which the node has returned for lack of its options, unless the new options name them.
    fn on_options_back(&mut self, new: &Config, node: &mut Parts<'_>) {
        // Options without a room leave the choice to the remembered rooms.
        let remembered =
            if new.source.has_explicit_rooms { Vec::new() } else { node.choices.remembered().rooms() };
        for room in node.choices.configured_rooms().to_vec() {
            if ![&new.rooms[..], &remembered, node.choices.paired_rooms()]
                .iter()
                .any(|rooms| rooms.contains(&room))
            {
                // The user may have left the room already.
                let _ = self.in_rooms(node, |rooms, cx| rooms.leave_keeping_keys(&room, cx));
                node.choices.forget_room(&room);
            }
        }
    }

    /// Joins the rooms that were closed or unknown while a state file could not be read.
    pub(super) fn join_recovered_rooms(&mut self, node: &mut Parts<'_>) {
        let former_order = self.rooms.membership().room_names().to_vec();
        let mut rooms = self.in_rooms(node, |rooms, cx| rooms.take_recovered(cx));
        let has_recovered_remembered = node.choices.take_recovered_remembered();
        let has_recovered_paired = node.choices.take_recovered_paired_rooms();
        if rooms.is_empty() && !has_recovered_remembered && !has_recovered_paired {
            return;
        }
        let config = &node.config.clone();
        if has_recovered_remembered {
            self.rooms.set_nick(node.choices.nick().clone());
            if !config.source.has_explicit_rooms && config.source.blank_file.is_none() {
                rooms.extend(without_forbidden(&node.choices.remembered().rooms(), config, &mut self.rooms));
            }
            node.choices.restore_mainline(node.meeting, node.config);
        }
        for room in &rooms {
            self.join_or_report(room, config, node);
        }
        self.rooms.membership_mut().move_to_front(&former_order);
        if config.source.is_service {
            self.return_to(node.choices.paired_rooms().to_vec(), node);
        }
    }

    /// Joins a room of the configuration while the node runs, and reports a failure to the frontends.
    pub(super) fn join_or_report(&mut self, room: &Room, config: &Config, node: &mut Parts<'_>) {
        let result = self.join_configured(room, config, node);
        let membership = self.rooms.membership();
        if membership.is_private(room) {
            node.choices.add_configured_room(room, membership.room_names());
        }
        match result {
            Ok(()) if self.rooms.membership().privacy().is_keyless(room) => {}
            Ok(()) => node.choices.remember_room(room, self.rooms.membership().room_names()),
            Err(why) => {
                node.api.event_bus.emit(Event::Problem(format!("room '{room}' was not joined: {why}")))
            }
        }
    }

    /// Joins a room of the configuration. If its invitation is refused, the room is kept as a closed room and
    /// the node runs anyway.
    fn join_configured(&mut self, room: &Room, config: &Config, node: &mut Parts<'_>) -> Result<(), Refusal> {
        // The members that have invited this node may be offline without that being reported as a problem.
        // That does not hold if this node is a leaf.
        if config.secrets.iter().all(|(_, secret)| !secret.is_leaf) {
            node.connections.bootstraps.from_invitations.clone_from(&config.invitation_addrs);
        }
        let result = match config.secrets.iter().find(|(other, _)| other == room) {
            Some((_, secret)) if features::LEAVES.is_built && secret.is_leaf => {
                self.accept_configured(room, secret, config, node)
            }
            Some((_, secret)) => self.in_rooms(node, |rooms, cx| {
                let is_new = !rooms.membership().is_private(room);
                let room = rooms.accept_secret(room, secret, cx).inspect_err(|refusal| {
                    if matches!(refusal, RoomError::Private(PrivateError::Expired(_))) {
                        rooms.membership_mut().admissions_mut().on_refused(room, secret);
                    }
                })?;
                if is_new {
                    rooms.membership_mut().privacy_mut().warn_unless_stored(room);
                }
                Ok(())
            }),
            None if config.source.bare_invitations.contains(room) => self.join_by_bare_invitation(room, node),
            None => self.join(room.clone(), Intent::Named, node),
        };
        match result {
            Err(Refusal::Room(
                why @ (RoomError::Private(
                    PrivateError::Expired(_) | PrivateError::NameTaken(_) | PrivateError::NotAdmitted(_),
                )
                | RoomError::Withheld { .. }),
            )) => {
                // The room stays in the list, so that lines typed for it go to no other room.
                Ok(self.in_rooms(node, |rooms, cx| rooms.list_as_closed(room, why, cx))?)
            }
            result => result,
        }
    }

    /// Joins a room by its name, without remembering it for the next start.
    pub(super) fn join(&mut self, room: Room, intent: Intent, node: &mut Parts<'_>) -> Result<(), Refusal> {
        self.in_rooms(node, |rooms, cx| rooms.join_room(room.clone(), intent, cx))?;
        self.rooms.membership_mut().privacy_mut().note_public(&room);
        Ok(())
    }

    /// Joins the room of an invitation that has only a name. That may be what is left of a private room's
    /// invitation, so it does not count as the choice of a public room.
    fn join_by_bare_invitation(&mut self, room: &Room, node: &mut Parts<'_>) -> Result<(), Refusal> {
        self.join(room.clone(), Intent::Implied, node).map_err(|refusal| match refusal {
            Refusal::Room(RoomError::NewPublicRoom { .. }) => Refusal::from(PrivateError::NotAdmitted(format!(
                "the invitation to '{room}' ends with the room's name, and would lead to a public room; copy the \
                 whole line again, or give only the name for the public room"
            ))),
            refusal => refusal,
        })
    }

    /// Joins a private room, and first creates it if there is none of that name. Answers when its key is
    /// stored.
    pub(super) fn join_or_create_private(&mut self, room: Room, answer: Reply, node: &mut Parts<'_>) {
        match self.in_rooms(node, |rooms, cx| rooms.join_or_create_private(&room, cx)) {
            Ok(()) => {
                self.on_chosen(&room, node);
                self.answer_when_stored(self.joined_answer(room), answer, node);
            }
            Err(error) => reply(&answer, Err(error.into())),
        }
    }

    /// Joins a room that the user has named, and remembers it.
    pub(crate) fn on_join(
        &mut self,
        room: Room,
        client: &Client,
        node: &mut Parts<'_>,
    ) -> Result<(), Refusal> {
        self.join(room.clone(), Intent::Chosen, node)?;
        self.on_chosen(&room, node);
        let mut channel = client.channel();
        // The answer for a private room waits until a restart would join the room again.
        if self.rooms.membership().is_private(&room) {
            channel = self.after_writes(channel, node);
        }
        reply(&channel, Ok(self.joined_answer(room)));
        Ok(())
    }

    /// Accepts an invitation for a client. The answer for a private room waits until its key is stored.
    pub(crate) fn on_accept(
        &mut self,
        invitation: Invitation,
        client: &Client,
        node: &mut Parts<'_>,
    ) -> Result<(), Refusal> {
        let is_for_leaf = invitation.secret.as_ref().map(|secret| secret.is_leaf);
        let hub = hub_of(&invitation);
        let room = self.accept(invitation, node)?;
        if let Some(hub) = hub
            && client.origin == Origin::Local
        {
            node.with_contacts(self, |contacts, cx| contacts.let_in(hub, cx));
        }
        let channel = match is_for_leaf {
            None => {
                client.answer(self.joined_answer(room));
                return Ok(());
            }
            Some(true) => self.after_hub_is_stored(client.channel(), node),
            Some(false) => client.channel(),
        };
        self.answer_when_stored(self.joined_answer(room), channel, node);
        // The event that the room has opened waits for the key file too, so that the answer comes first.
        self.rooms.membership_mut().private_mut().open_when_stored();
        Ok(())
    }

    /// Creates an invitation for a client. The answer for a private room waits until the invitation is stored.
    pub(crate) fn on_invite(
        &mut self,
        room: Option<Room>,
        role: Option<Role>,
        guest: Option<&RosterName>,
        terms: Terms,
        client: &Client,
        node: &mut Parts<'_>,
    ) -> Result<(), Refusal> {
        if features::LEAVES.is_built && terms.is_leaf {
            return self.invite_leaves(room, guest, terms, client, node);
        }
        // The invitation of a member must not use the name of a leaf.
        if let Some(leaves) = self.leaves.get_mut()
            && let Some(name) = guest
            && let Ok(room) = self.rooms.membership().resolve_room(room.clone())
        {
            leaves.hub.check_member_name(name, &room, &self.rooms)?;
        }
        let (invitation, room_existed) = self.invite(room, role, guest, terms, client.number, node)?;
        let is_private = invitation.secret.is_some();
        let issue = describe_invitation(&invitation, terms);
        // A device that is let in regains the permissions of the configuration, which no page or operator may give.
        if let Some(issue) = &issue
            && client.origin == Origin::Local
        {
            node.with_contacts(self, |contacts, cx| contacts.on_invited(issue.id.0, cx));
        }
        let answer = Answer::Invitation {
            issue: issue.map(if_private),
            invitation,
            is_local: node.connectivity().is_local_only(node.meeting),
            room_existed,
        };
        if is_private {
            self.answer_when_stored(answer, client.channel(), node);
        } else {
            client.answer(answer);
        }
        Ok(())
    }

    /// Revokes the invitations of keepers, or all others. The answer shows which invitations stay open.
    pub(crate) fn on_revoke(
        &mut self,
        room: Option<Room>,
        keepers: bool,
        client: &Client,
        node: &mut Parts<'_>,
    ) -> Result<(), Refusal> {
        let mut channel = client.channel();
        if features::LEAVES.is_built && !keepers {
            let answer = self.revoke_leaf_invitations(room.clone(), node)?;
            // The answer waits for the hub's file even if no invitation was open, because an earlier attempt
            // may have failed to write the file.
            channel = self.after_hub_file(Vec::new(), channel);
            if let Some(answer) = answer {
                reply(&channel, Ok(answer));
                return Ok(());
            }
        }
        match self.revoke_invitations(room, keepers, node) {
            Ok(answer) => self.answer_when_stored(answer, channel, node),
            Err(refusal) => reply(&channel, Err(refusal)),
        }
        Ok(())
    }

    fn revoke_invitations(
        &mut self,
        room: Option<Room>,
        keepers: bool,
        node: &mut Parts<'_>,
    ) -> Result<Answer, Refusal> {
        let room = self.rooms.membership().resolve_room(room)?;
        self.rooms.edit_rosters().revoke_invitations(&room, keepers)?;
        Ok(Answer::Roster(if_private(self.devices(node).roster_after(&room, RosterChange::RevokedAll)?)))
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
        node: &mut Parts<'_>,
    ) -> Result<Room, Refusal> {
        let room = match secret {
            Some(Secret { is_leaf: true, .. }) if features::LEAVES.is_built => {
                self.become_leaf(
                    Invitation { room: room.clone(), addrs: std::mem::take(&mut addrs), secret },
                    node,
                )?;
                room
            }
            Some(secret) => self.in_rooms(node, |rooms, cx| rooms.accept_secret(&room, &secret, cx))?,
            None if addrs.is_empty() => self.join_by_bare_invitation(&room, node).map(|()| room)?,
            None => {
                self.join(room.clone(), Intent::Chosen, node)?;
                room
            }
        };
        self.on_chosen(&room, node);
        // An address that is only a peer ID is a mark, which says that the inviter can be found in the
        // mainline DHT.
        let inviter = Invitation::take_mainline_inviter(&mut addrs);
        if let Some(inviter) = inviter {
            self.on_mainline_inviter(&room, inviter, node);
        }
        let local = *node.swarm.local_peer_id();
        for addr in addrs.iter().filter(|addr| peer_of(addr) != Some(local)) {
            if let Err(refusal) = node.connect(addr.clone()) {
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
            node.connections.table.requested_dials.retain(|_, addr| is_failure_reported(addr));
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
        node: &mut Parts<'_>,
    ) -> Result<(T, bool), Refusal> {
        let room_existed = self.rooms.membership().knows_private_room(room);
        let result = self.in_rooms(node, change)?;
        if !room_existed && self.rooms.membership().knows_private_room(room) {
            node.api.event_bus.emit_except(Some(client), Event::RoomFounded(room.clone()));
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
        node: &mut Parts<'_>,
    ) -> Result<(Invitation, bool), Refusal> {
        let room = match room {
            // A private room need not exist yet.
            Some(room) if role.is_some() => room,
            room => self.rooms.membership().resolve_room(room)?,
        };
        let (secret, room_existed) = self.report_if_founded(
            &room,
            client,
            |rooms, cx| Ok(rooms.invite_as(&room, role, guest, terms, cx)?),
            node,
        )?;
        if role.is_some() {
            self.on_chosen(&room, node);
        }
        // A keeper stores a room's history without reading it, and does not even learn the room's name.
        let room = if role == Some(Role::Keeper) {
            self.rooms.membership().privacy().name_at_keeper(&room)
        } else {
            room
        };
        let local = *node.swarm.local_peer_id();
        let with_peer = |addr: Multiaddr| addr.with_p2p(local).ok();
        let mut addrs = node.connectivity().addresses_for_users();
        if features::MAINLINE.is_built && node.meeting.is_on() {
            if secret.is_none() {
                node.meeting.on_invitation(&room, local);
            }
            // A bare peer ID marks an inviter that can be found in the mainline DHT.
            addrs.insert(0, Protocol::P2p(local).into());
        }
        let addrs = addrs.into_iter().filter_map(with_peer).take(limits::INVITATION_ADDRESSES).collect();
        Ok((Invitation { room, addrs, secret }, role.is_some() && room_existed))
    }

    /// Handles an invitation whose inviter can be found in the mainline DHT, and warns if that DHT is off.
    pub(super) fn on_mainline_inviter(&mut self, room: &Room, inviter: PeerId, node: &mut Parts<'_>) {
        let membership = self.rooms.membership_mut();
        let public_room = (!membership.is_private(room)).then_some(room);
        if features::MAINLINE.is_built
            && inviter != membership.local()
            && node.choices.on_mainline_inviter(public_room, inviter, node.meeting, node.config)
        {
            membership.report(format!(
                "from another network, the invitation to '{room}' needs BitTorrent's DHT, which is off here; \
                 --mainline or /mainline on turns it on"
            ));
        }
    }

    /// Records that the user has joined or created a room by a command. Every such command has to call this.
    pub(super) fn on_chosen(&mut self, room: &Room, node: &mut Parts<'_>) {
        let membership = self.rooms.membership();
        // A room that the configuration lists is not stored as paired, so that deleting its line there still
        // takes the node out of the room.
        match (membership.is_private(room), node.config.rooms.contains(room)) {
            (true, true) => node.choices.add_configured_room(room, membership.room_names()),
            (true, false) => node.choices.add_paired_room(room, membership.room_names()),
            (false, _) => {}
        }
        node.choices.remember_room(room, membership.room_names());
        if is_lobby(room) {
            self.set_lobby_named(true, node);
        }
    }

    /// Records whether the node is in the lobby because the user chose that room explicitly.
    pub(super) fn set_lobby_named(&mut self, is_named: bool, node: &mut Parts<'_>) {
        self.rooms.membership_mut().set_lobby_named(is_named);
        node.choices.set_lobby_named(is_named);
    }

    /// Wraps a client's channel, so that the answer waits until all files are written from which a restart
    /// learns the rooms.
    pub(super) fn after_writes(&mut self, client: Reply, node: &mut Parts<'_>) -> Reply {
        // A failed write is reported as a fault, and the node is in the room anyway.
        let reports_failure = false;
        node.choices.after_writes(self.keys_written(), reports_failure, client)
    }

    /// Sends an answer when the keys are written, and the files from which a restart learns the rooms.
    fn answer_when_stored(&mut self, answer: Answer, client: Reply, node: &mut Parts<'_>) {
        let client = self.after_writes(client, node);
        storing::answer_when_stored(&mut self.rooms, answer, client);
    }

    /// Mutes or unmutes a peer, and answers when that is stored.
    pub(crate) fn set_muted(
        &mut self,
        name: &PeerName,
        is_muted: bool,
        client: &Client,
        node: &mut Parts<'_>,
    ) -> Result<(), Refusal> {
        require(features::MODERATION)?;
        let directory = self.directory();
        let peer = if is_muted { directory.peer_to_mute(name) } else { directory.peer_to_unmute(name) }?;
        let leaf_name = directory.leaf_name(&peer);
        let moderation = self.rooms.membership_mut().moderation_mut();
        if is_muted {
            moderation.mute(peer)?;
        } else {
            moderation.unmute(&peer)?;
        }
        self.review_muted_leaves();
        let answer = Answer::Peer(peer, leaf_name.or_else(|| self.rooms.membership().names().nick_of(&peer)));
        let channel = self.after_writes(client.channel(), node);
        reply_when_stored(channel, answer, self.rooms.membership().moderation().file());
        Ok(())
    }

    pub(crate) fn list_muted(&mut self) -> Result<Answer, Refusal> {
        require(features::MODERATION)?;
        let mut peers = self.rooms.membership().names().muted_peers();
        for (peer, nick) in &mut peers {
            *nick = nick.take().or_else(|| self.directory().leaf_name(peer));
        }
        Ok(Answer::Muted(peers))
    }

    /// Passes the current names of the muted leaves to the rooms.
    pub(super) fn review_muted_leaves(&mut self) {
        if features::LEAVES.is_built {
            let leaves = self.directory().muted_leaves();
            self.rooms.membership_mut().moderation_mut().set_muted_leaves(leaves);
        }
    }

    /// Joins private rooms that the node was in before. A failure only causes a warning.
    fn return_to(&mut self, private_rooms: Vec<Room>, node: &mut Parts<'_>) {
        for room in &private_rooms {
            // If the keys were deleted, or the room was left without a record of that, the name would mean a
            // public room.
            if self.rooms.membership().is_private(room)
                && let Err(why) = self.join(room.clone(), Intent::Named, node)
            {
                self.rooms.membership_mut().report(format!("room '{room}' was not joined: {why}"));
            }
        }
    }

    /// Leaves a room for a client, and with `deletes` also deletes what the node has of it.
    pub(crate) fn on_leave(
        &mut self,
        room: &Room,
        deletes: bool,
        client: &Client,
        node: &mut Parts<'_>,
    ) -> Result<(), Refusal> {
        if let Some(leaves) = self.leaves.get_mut()
            && leaves.leaf.is_in(room)
        {
            // That would suspend the permissions through which the hub could undo it.
            if client.origin == Origin::Remote {
                return Err(Refusal::LocalOnly);
            }
            if deletes {
                leaves.leaf.on_left();
            }
        }
        self.leave_permanently(room, deletes, client.channel(), node);
        Ok(())
    }

    /// Changes the nickname at the user's request. A leaf cannot, since its hub knows it by that name.
    pub(crate) fn change_nick(&mut self, nick: &Nick) -> Result<(), Refusal> {
        if let Some(leaves) = self.leaves.get() {
            leaves.leaf.check_nick(nick, &self.rooms)?;
        }
        self.rooms.set_nick(nick.clone());
        Ok(())
    }

    /// Leaves a room at the user's request, and with `deletes` also deletes what the node has of it. The answer
    /// waits until a restart would not undo that.
    pub(super) fn leave_permanently(
        &mut self,
        room: &Room,
        deletes: bool,
        answer: Reply,
        node: &mut Parts<'_>,
    ) {
        let unshared = self.rooms.unshared_message_count(room);
        node.choices.forget_room(room);
        node.choices.remove_paired_room(room);
        if is_lobby(room) {
            self.set_lobby_named(false, node);
        }
        let is_private = self.rooms.membership().is_private(room);
        let result = self.in_rooms(node, |rooms, cx| {
            if deletes { rooms.delete_room(room, cx) } else { rooms.leave_room(room, cx) }
        });
        let keys_written = if is_private { self.keys_written() } else { None };
        let reports_failure = true;
        let answer = node.choices.after_writes(keys_written, reports_failure, answer);
        match result {
            Ok(()) if deletes => {
                self.rooms.answer_when_committed(RoomAnswer::Forgotten(unshared), answer.into())
            }
            result => reply(&answer, result.map(|()| Answer::Left(unshared)).map_err(Refusal::from)),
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

#[cfg(all(feature = "history", feature = "mainline"))]
#[cfg(test)]
mod tests {
    use warren_model::testing::room;

    use super::*;
    use crate::node::tests::{config, node};

    #[test]
    fn the_own_mark_asks_for_nothing() {
        let is_needed = node(&config()).with_rooms(|rooms, node| {
            rooms.on_mainline_inviter(&room("den"), *node.swarm.local_peer_id(), node);
            node.meeting.is_needed() || !node.meeting.invitation_targets().is_empty()
        });
        assert_eq!(is_needed, Some(false));
    }

    #[test]
    fn a_public_room_is_remembered_but_not_paired() {
        let mut node = node(&Config { remembers: true, ..config() });
        node.with_rooms(|rooms, node| rooms.on_chosen(&room("lobby"), node));
        assert_eq!(node.choices.remembered().rooms(), [room("lobby")]);
        assert!(node.choices.remembered().is_lobby_named() && node.choices.paired_rooms().is_empty());
    }
}
