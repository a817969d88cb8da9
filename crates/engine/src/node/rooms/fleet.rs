//! Carries out the commands about hubs and leaves, and applies their effects to the other subsystems.
//!
//! A leaf has a private room of its own, under the name of its hub's room. The links are owned by
//! `LeafLinks`. This module makes a node a leaf, and lets a hub invite, approve, rename and remove its
//! leaves, which it calls its fleet.
//!
//! `Leaves` has a part for each role: `hub` is this node's state as a hub, and `leaf` its state as a leaf.

use std::time::Instant;

use libp2p::{Multiaddr, PeerId};
use warren_base::{
    faults::{Kind, faults},
    random,
    store::Written,
};
use warren_model::{
    Invitation, Nick, PeerName, Role, Room, Secret, event::if_private, features, grantee::Grantee,
    invitation::terms::Terms, leaf, limits, roster_name::RosterName,
};
use warren_net::internal::{relay::limits::RELAY_CIRCUITS_PER_PEER, scope::peer_of};
use warren_private::{PrivateError, Roster, invitation_id};
use warren_rooms::Rooms;
use warren_tunnels::limits::FLEET_NODES;

use super::RoomServices;
use crate::{
    api::{
        Answer, Refusal, after_writes, reply,
        roster::{
            IssuedInvitation, LeafAccess, LeafState, OtherRoom, RosterAnswer, RosterChange, RosterCommand,
        },
    },
    directory::{Directory, leaves::FoundLeaf},
    leaves::{Approval, Leaves, Renaming, hub_of},
    node::{client::Client, paired_rooms::Reply, parts::Parts, without_self},
    settings::Config,
};

const NOT_BUILT: Refusal = Refusal::NotBuilt(features::LEAVES.noun);

impl RoomServices {
    /// Lets the links do the work that is due, and applies what has changed to the other subsystems.
    pub(crate) fn poll_leaves(&mut self, now: Instant, node: &mut Parts<'_>) {
        // A leaf's permissions end with its name.
        while let Some(leaves) = self.leaves.get_mut()
            && let Some(leaf) = leaves.hub.take_moved(&mut self.rooms)
        {
            node.with_contacts(self, |contacts, cx| {
                contacts.revoke_leaf(leaf, &mut LeafAccess::default(), cx)
            });
        }
        while let Some(leaf) = self.leaves.get_mut().and_then(|leaves| leaves.hub.take_recalled_removal()) {
            self.revoke_access(&[leaf], node);
        }
        let Some(leaves) = self.leaves.get() else { return };
        let rooms = self.rooms.membership().room_names();
        let absent_hub = leaves.leaf.hub().filter(|(_, invitation)| !rooms.contains(&invitation.room));
        if node.contacts.set_absent_hub(absent_hub.map(|(hub, _)| *hub)) {
            node.with_contacts(self, |contacts, cx| contacts.apply(cx));
        }
        let Some(leaves) = self.leaves.get_mut() else { return };
        let table = &node.connections.table;
        leaves.poll(&mut self.rooms, &|peer| table.has(peer), now);
        // Reports a fault if a leaf's key is in use at two addresses.
        if let Some((peer, addrs)) = node.connections.same_key.take_found() {
            leaves.hub.report_duplicate_key(&peer, &addrs);
        }
        if let Some(name) = leaves.leaf.take_new_name() {
            node.choices.set_nick(Some(&name));
            self.rooms.set_nick(name);
        }
        leaves.review(&self.rooms, now);
        // A leaf's hub is a contact, so only a second contact counts.
        let has_other_duties = node.contacts.stored().list().contacts.len() > 1 || node.config.is_relay;
        if let Some(hub) = self.leaves.update_seclusion(&self.rooms, table, has_other_duties) {
            self.on_seclusion_changed(hub, now, node);
        }
    }

    /// Adapts the bootstrap peers and the connections of a leaf to its new seclusion: a node that is nothing
    /// but a leaf looks for no other peers.
    fn on_seclusion_changed(&mut self, hub: PeerId, now: Instant, node: &mut Parts<'_>) {
        let is_only_leaf = self.leaves.is_only_leaf();
        node.connections.is_static = node.config.no_discovery || is_only_leaf;
        let bootstrap = node.config.bootstrap.clone();
        let dialled: Vec<PeerId> = node
            .swarm
            .connected_peers()
            .filter(|peer| **peer != hub && node.connections.table.dialled(peer).is_some())
            .copied()
            .collect();
        self.set_bootstrap(&bootstrap, now, node);
        for peer in dialled {
            // With a direct connection to the hub, another peer is needed only if a subsystem has leased it,
            // that is, asked to keep its connection.
            if self.leaves.seclusion().is_direct() && !node.connections.is_leased(&peer) {
                // The peer may have disconnected in the meantime.
                let _ = node.swarm.disconnect_peer_id(peer);
            }
        }
        node.ask_peers_for_stun();
        if !is_only_leaf {
            for peer in node.swarm.connected_peers() {
                self.rooms.membership_mut().private_mut().on_peer(*peer);
            }
        }
    }

    /// Sets the peers to stay connected to: those of the `configured` addresses that are still needed,
    /// and the hub of a leaf.
    pub(crate) fn set_bootstrap(&mut self, configured: &[Multiaddr], now: Instant, node: &mut Parts<'_>) {
        let configured = without_self(configured, *node.swarm.local_peer_id());
        node.connections.set_bootstrap(self.leaves.seclusion().bootstrap_addrs(configured), now);
    }

    /// Reads the state files of the hub and the leaf if they were unreadable and can be read now, and updates
    /// the faults about leaves.
    pub(super) fn review_leaves(&mut self, node: &mut Parts<'_>) {
        let Some(leaves) = self.leaves.get_mut() else { return };
        leaves.hub.take_recovered();
        leaves.leaf.take_recovered(&mut leaves.links);
        faults!(node.api.faults, Kind::Damaged)
            .set(&"leaves", leaves.advice_on_lost_file(&self.rooms).map(String::from));
        // A relay notifies only the leaves that it refuses, so the hub has to count its circuits itself.
        let relayed_peers = node
            .swarm
            .connected_peers()
            .filter(|peer| leaves.hub.is_used() && node.connections.table.is_relayed(peer))
            .count();
        let why = "this hub has nearly all circuits that a relay gives one peer, so the relay refuses further leaves; open a port for the hub, and invite anew";
        let is_near_circuit_limit = relayed_peers as u64 + 1 >= RELAY_CIRCUITS_PER_PEER;
        faults!(node.api.faults, Kind::Unavailable).set(&"leaves", is_near_circuit_limit.then(|| why.into()));
    }

    /// Accepts a leaf's invitation from the configuration, unless the leaf has moved to another hub since.
    pub(super) fn accept_configured(
        &mut self,
        room: &Room,
        secret: &Secret,
        config: &Config,
        node: &mut Parts<'_>,
    ) -> Result<(), Refusal> {
        let invitation =
            Invitation { room: room.clone(), addrs: config.bootstrap.clone(), secret: Some(secret.clone()) };
        let leaf = &self.leaves.get().ok_or(NOT_BUILT)?.leaf;
        // A file that cannot be read may record a move. In either case, only the leaf's own room is joined.
        if leaf.has_moved_from(&invitation) || leaf.file().obstacle().is_some() {
            return Ok(self.in_rooms(node, |rooms, cx| rooms.join_or_create_private(room, cx))?);
        }
        if let Some(other) = self.other_leaf_room(room) {
            return Err(PrivateError::NotAdmitted(format!(
                "this node is a leaf in '{other}' already; leave that room first"
            ))
            .into());
        }
        match self.become_leaf(invitation, node) {
            // The leaf has lost the file that recorded its move: its history records a link to a hub. It must
            // not return to the old hub.
            Err(Refusal::Contact(_))
                if self
                    .rooms
                    .log()
                    .leaf_links(room)
                    .is_some_and(|leaf_links| !leaf_links.links.is_empty()) =>
            {
                Ok(())
            }
            result => result,
        }
    }

    /// Returns the room in which this node is a leaf at present, unless that is `room`.
    fn other_leaf_room(&self, room: &Room) -> Option<Room> {
        let (_, Invitation { room: own, .. }) = self.leaves.get()?.leaf.hub()?;
        (own != room && self.rooms.membership().room_names().contains(own)).then(|| own.clone())
    }

    /// Makes this node a leaf: creates its own private room, and makes the hub a contact.
    ///
    /// A leaf also leaves its former room in this step. The user may be logged in through the former hub, and
    /// could then give no further command.
    pub(super) fn become_leaf(
        &mut self,
        mut invitation: Invitation,
        node: &mut Parts<'_>,
    ) -> Result<(), Refusal> {
        let leaves = self.leaves.get().ok_or(NOT_BUILT)?;
        let room = &invitation.room.clone();
        let hub = hub_of(&invitation).ok_or_else(|| {
            Refusal::from(PrivateError::NotAdmitted(
                "the invitation has no address of its hub; copy the whole line again".into(),
            ))
        })?;
        invitation.addrs.retain(|addr| peer_of(addr) == Some(hub));
        let former_hub = leaves.leaf.hub().cloned();
        let membership = self.rooms.membership();
        let former_room = self.other_leaf_room(room);
        // The new hub would not get the messages that wait for the former one.
        if let Some(former_room) = &former_room
            && self.rooms.unshared_message_count(former_room) > 0
        {
            return Err(PrivateError::NotAdmitted(format!(
                "messages still wait for the hub of '{former_room}'; let them arrive, or leave that room first"
            )).into());
        }
        // After a crash or the loss of a file, the room may exist without the record that it belongs to a
        // leaf. Such a room is adopted if it has no other member and no invitation.
        let is_unshared = self
            .rooms
            .roster(room)
            .is_ok_and(|roster| roster.devices.len() == 1 && roster.invitations.is_empty());
        // A node cannot be its own hub. An existing private room of this name is an obstacle if it is shared,
        // or if this node is a hub and is not already a leaf in that room.
        let is_hub_but_no_leaf = leaves.hub.is_used() && !leaves.leaf.is_in(room);
        let has_conflicting_room =
            membership.knows_private_room(room) && (!is_unshared || is_hub_but_no_leaf);
        if hub == membership.local() || has_conflicting_room {
            return Err(PrivateError::NameTaken(room.clone()).into());
        }
        if let Some(why) = leaves.leaf.file().obstacle() {
            return Err(PrivateError::Denied(why).into());
        }
        let is_adopted = membership.knows_private_room(room) && !leaves.leaf.is_in(room);
        self.in_rooms(node, |rooms, cx| rooms.join_or_create_private(room, cx))?;
        // The hub must not get the messages of a room that this node had for itself: one that has messages,
        // and no record of a link to a hub.
        if is_adopted
            && let Some(bridge) = self.rooms.bridge()
            && let Some(ledger) = bridge.ledger(room)
            && ledger.counts.length > 0
            && ledger.leaf_links.links.is_empty()
        {
            return Err(PrivateError::NameTaken(room.clone()).into());
        }
        self.add_hub_contact(hub, former_hub.map(|(hub, _)| hub), node)?;
        if let Some(former_room) = former_room {
            // The answer to the command waits for the same files.
            let (unheard, _) = async_channel::bounded(1);
            let deletes = false;
            self.leave_permanently(&former_room, deletes, unheard, node);
        }
        node.choices.add_paired_room(room, self.rooms.membership().room_names());
        if let Some(leaves) = self.leaves.get_mut() {
            leaves.leaf.set_hub(hub, invitation, &mut leaves.links, Instant::now());
        }
        self.poll_leaves(Instant::now(), node);
        Ok(())
    }

    /// Adds the hub as the contact named `hub`. A former hub loses that name and all its permissions.
    fn add_hub_contact(
        &mut self,
        hub: PeerId,
        former: Option<PeerId>,
        node: &mut Parts<'_>,
    ) -> Result<(), Refusal> {
        if let Some(former) = former.filter(|former| *former != hub) {
            node.with_contacts(self, |contacts, cx| contacts.remove(former, cx));
        }
        match (node.contacts.stored().list().get(&hub), leaf::HUB.parse(), random::bytes()) {
            (None, Ok(name), Ok(secret)) => node.contacts.add(name, hub, secret),
            // The hub is a contact already, or the system has no random numbers.
            _ => Ok(()),
        }
    }

    /// Revokes the invitations of leaves to a room. Returns an answer if that completes the command, because
    /// this node is no owner and so cannot revoke the invitations of members.
    pub(super) fn revoke_leaf_invitations(
        &mut self,
        room: Option<Room>,
        node: &mut Parts<'_>,
    ) -> Result<Option<Answer>, Refusal> {
        let (leaves, rooms) = self.leaves_and_rooms()?;
        leaves.hub.check_file()?;
        let Ok(room) = rooms.membership().resolve_room(room) else { return Ok(None) };
        if !leaves.hub.revoke_all(&room, rooms) {
            return Ok(None);
        }
        let roster = rooms.roster(&room)?;
        let is_owner = roster.devices.iter().any(|device| device.is_local && device.role == Role::Owner);
        if is_owner {
            return Ok(None);
        }
        Ok(Some(Answer::Roster(if_private(
            self.devices(node).roster_after(&room, RosterChange::RevokedAll)?,
        ))))
    }

    /// Wraps a client's channel, so that the answer waits until the hub's file and the `other` ones are written.
    pub(super) fn after_hub_file(&mut self, mut others: Vec<Written>, client: Reply) -> Reply {
        let Some(leaves) = self.leaves.get_mut() else { return client };
        others.push(leaves.hub.save().written());
        let reports_failure = true;
        after_writes(others, reports_failure, client)
    }

    /// Wraps the channel of a client that has made this node a leaf, so that the answer waits until the hub is
    /// stored, and the permissions of a former hub are gone.
    pub(super) fn after_hub_is_stored(&self, client: Reply, node: &Parts<'_>) -> Reply {
        let Some(leaves) = self.leaves.get() else { return client };
        let writes = vec![leaves.leaf.file().written(), node.contacts.stored().file().written()];
        let reports_failure = true;
        after_writes(writes, reports_failure, client)
    }

    /// Answers a command that has changed the leaves, when all files that it has changed are on disk.
    pub(super) fn answer_fleet_change(
        &mut self,
        answer: RosterAnswer,
        client: &Client,
        node: &mut Parts<'_>,
    ) {
        let has_ended_permissions = match &answer.change {
            RosterChange::Leaves { removed, .. } => !removed.is_empty(),
            change => matches!(change, RosterChange::LeafRenamed { .. }),
        };
        let contacts = has_ended_permissions.then(|| node.contacts.stored().file().written());
        let channel = self.after_hub_file(Vec::from_iter(contacts), client.channel());
        reply(&channel, Ok(Answer::Roster(if_private(answer))));
    }

    /// Whether a peer is a leaf of this hub.
    pub(crate) fn has_leaf(&self, peer: &PeerId) -> bool {
        self.leaves.get().is_some_and(|leaves| leaves.hub.has(peer))
    }

    /// Carries out a command about a roster if it concerns a leaf or an invitation of leaves, and otherwise
    /// returns `None`.
    pub(super) fn change_fleet(
        &mut self,
        room: Option<&Room>,
        command: &RosterCommand,
        node: &mut Parts<'_>,
    ) -> Result<Option<RosterAnswer>, Refusal> {
        let is_only_leaf = self.leaves.is_only_leaf();
        let Ok((leaves, rooms)) = self.leaves_and_rooms() else { return Ok(None) };
        if room.map_or(is_only_leaf, |room| leaves.leaf.is_in(room)) {
            return Err(PrivateError::NotAdmitted(
                "this node is a leaf, and knows no members; run the command at its hub".into(),
            )
            .into());
        }
        match command {
            RosterCommand::Revoke(id) => {
                let Some(room) = leaves.hub.revoke(*id, rooms) else { return Ok(None) };
                self.devices(node).roster_after(&room, RosterChange::Revoked(*id)).map(Some)
            }
            RosterCommand::Approve { device, is_forced } => {
                let device = self.directory().waiting_device(device, room)?;
                let (leaves, rooms) = self.leaves_and_rooms()?;
                let Approval { room, peer, replaced: removed, dropped_commands } =
                    leaves.hub.approve(device, *is_forced, rooms, &mut leaves.links)?;
                let mut access = self.revoke_access(&removed, node);
                access.dropped_commands = dropped_commands;
                let change = RosterChange::Leaves { approved: Some(peer), removed, closed: None, access };
                self.devices(node).roster_after(&room, change).map(Some)
            }
            RosterCommand::Rename(device, name) => self.rename_leaf(device, name, room, node),
            _ => Ok(None),
        }
    }

    /// Renames a leaf, and revokes its permissions. If `device` is no leaf, this only checks that no leaf has
    /// the new name, and returns `None`.
    fn rename_leaf(
        &mut self,
        device: &PeerName,
        name: &RosterName,
        room: Option<&Room>,
        node: &mut Parts<'_>,
    ) -> Result<Option<RosterAnswer>, Refusal> {
        let found = self.directory().leaf_to_change(device, room, &[LeafState::Enrolled])?;
        let (leaves, rooms) = self.leaves_and_rooms()?;
        let Some(leaf) = found else {
            let membership = rooms.membership();
            let first_private = membership.room_names().iter().find(|room| membership.is_private(room));
            if let Some(room) = room.or(first_private) {
                leaves.hub.check_member_name(name, room, rooms)?;
            }
            return Ok(None);
        };
        let mut access = Box::<LeafAccess>::default();
        let Renaming { is_changed, dropped_commands } =
            leaves.hub.rename(&leaf, name, rooms, &mut leaves.links)?;
        if is_changed {
            access.dropped_commands = dropped_commands;
            node.with_contacts(self, |contacts, cx| {
                contacts.revoke_leaf(leaf.peer, &mut access, cx);
                access.holders.extend(contacts.remaining_access(leaf.peer, cx));
            });
        }
        let change = RosterChange::LeafRenamed { peer: leaf.peer, former: leaf.name, access };
        self.devices(node).roster_after(&leaf.room, change).map(Some)
    }

    /// Creates an invitation for leaves, which makes this node their hub.
    pub(super) fn invite_leaves(
        &mut self,
        room: Option<Room>,
        group: Option<&RosterName>,
        terms: Terms,
        client: &Client,
        node: &mut Parts<'_>,
    ) -> Result<(), Refusal> {
        let room = match room {
            // The room need not exist yet.
            Some(room) => room,
            None => self.rooms.membership().resolve_room(None)?,
        };
        let local = *node.swarm.local_peer_id();
        let addrs: Vec<_> = node
            .connectivity()
            .addresses_for_users()
            .into_iter()
            .filter_map(|addr| addr.with_p2p(local).ok())
            .take(limits::INVITATION_ADDRESSES)
            .collect();
        let membership = self.rooms.membership();
        let obstacles = [
            (
                !self.rooms.log().has_disk(),
                "a hub needs a history on disk; start the node with --remember or --history",
            ),
            (
                membership.leaf(&room).is_some() || membership.privacy().is_keeper_of(&room),
                "only a member can be a hub",
            ),
            (
                group.is_some_and(|name| name.device().is_some()),
                "--as names the group of the leaves, so it has no slash",
            ),
            (addrs.is_empty(), "a hub needs an address; give --listen or --external"),
        ];
        if let Some((_, why)) = obstacles.into_iter().find(|(applies, _)| *applies) {
            return Err(PrivateError::Denied(why.into()).into());
        }
        let (_, room_existed) = self.report_if_founded(
            &room,
            client.number,
            |rooms, cx| Ok(rooms.join_or_create_private(&room, cx)?),
            node,
        )?;
        self.on_chosen(&room, node);
        self.rooms.membership_mut().introduce_self(&room);
        let group: Nick =
            group.map_or(leaf::GROUP, |name| name.whole().as_str()).parse().map_err(|_| NOT_BUILT)?;
        let (leaves, rooms) = self.leaves_and_rooms()?;
        let secret = leaves.hub.invite(&room, group, terms, rooms)?;
        rooms.bridge().ok_or(NOT_BUILT)?.track_prefixes(&room);
        let issue = invitation_id(&secret)
            .ok()
            .map(|id| if_private(IssuedInvitation { id, role: secret.role, terms }));
        let answer = Answer::Invitation {
            invitation: Invitation { room, addrs, secret: Some(secret) },
            is_local: node.connectivity().is_local_only(node.meeting),
            room_existed,
            issue,
        };
        let keys_written = Vec::from_iter(self.rooms.membership_mut().privacy_mut().keys_written());
        let channel = self.after_hub_file(keys_written, client.channel());
        reply(&self.after_writes(channel, node), Ok(answer));
        Ok(())
    }

    pub(super) fn remove_found_leaf(
        &mut self,
        FoundLeaf { peer, room, .. }: FoundLeaf,
        keeps_invitation: bool,
        node: &mut Parts<'_>,
    ) -> Result<RosterAnswer, Refusal> {
        let (leaves, rooms) = self.leaves_and_rooms()?;
        let closed = leaves.hub.remove(peer, keeps_invitation, rooms, &mut leaves.links);
        let access = self.revoke_access(&[peer], node);
        self.devices(node)
            .roster_after(&room, RosterChange::Leaves { approved: None, removed: vec![peer], closed, access })
    }

    /// Revokes the permissions of removed leaves, closes all that is open with them, and reports what access
    /// they still have.
    fn revoke_access(&mut self, removed: &[PeerId], node: &mut Parts<'_>) -> Box<LeafAccess> {
        let mut access = Box::<LeafAccess>::default();
        for &peer in removed {
            node.with_contacts(self, |contacts, cx| {
                contacts.revoke_leaf(peer, &mut access, cx);
                cx.remove_forwards(peer);
            });
            let directory = Directory::new(&self.rooms, &self.leaves, &mut self.seen);
            self.mail.with(|mail| _ = mail.expire_messages_to(&|recipient| *recipient == peer, &directory));
            access
                .holders
                .extend(node.with_contacts(self, |contacts, cx| contacts.remaining_access(peer, cx)));
            // The leaf may not be connected.
            let _ = node.swarm.disconnect_peer_id(peer);
        }
        for Roster { room, mut devices, .. } in self.rooms.rosters() {
            devices.retain(|device| !device.is_removed && removed.contains(&device.peer));
            if !devices.is_empty() {
                let has_permissions = node.has_permissions(&Grantee::Room(room.clone()));
                access.rooms.push(OtherRoom { room, devices, has_permissions });
            }
        }
        access
    }

    /// Lists the nodes that this node controls remotely (`--fleet`, the other meaning of "fleet"), with the
    /// leaves of the rooms that the option names. Without the option, `or_members` allows the members of all
    /// rooms instead, and all leaves are added.
    pub(crate) fn remotely_controlled_nodes(
        &self,
        or_members: bool,
        node: &Parts<'_>,
    ) -> Result<Vec<(PeerId, Option<Nick>)>, Refusal> {
        let membership = self.rooms.membership();
        let fleet = &node.config.tunnels.fleet;
        let mut nodes = vec![(membership.local(), Some(membership.nick().clone()))];
        let mut add = |peer: &PeerId| {
            if nodes.iter().all(|(known, _)| known != peer) {
                nodes.push((*peer, membership.names().name_of(peer)));
            }
        };
        match &**fleet {
            [] if or_members => {
                for (_, members) in membership.iter() {
                    for (peer, _) in members.iter() {
                        add(peer);
                    }
                }
            }
            [] => {
                return Err(Refusal::Tunnel(
                    "this would go to all members of all rooms; name your nodes with --fleet".into(),
                ));
            }
            named => {
                for grantee in named {
                    for peer in &membership.privacy().peers_of(grantee) {
                        add(peer);
                    }
                }
            }
        }
        // Any peer can make up members, so their number is limited.
        if fleet.is_empty() {
            nodes.truncate(1 + FLEET_NODES);
        }
        self.devices(node).add_leaves_to_fleet(&mut nodes, fleet);
        Ok(nodes)
    }

    fn leaves_and_rooms(&mut self) -> Result<(&mut Leaves, &mut Rooms), Refusal> {
        Ok((self.leaves.get_mut().ok_or(NOT_BUILT)?, &mut self.rooms))
    }
}
