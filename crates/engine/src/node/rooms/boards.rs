//! Connects [`Boards`](crate::boards::Boards) to the rest of the node: publishes this node's profile,
//! and lists the devices that a caller may give a job or a request.

use std::time::{Duration, Instant};

use libp2p::PeerId;
use warren_base::flat::FlatMap;
use warren_model::{PeerName, Role, Room, features, grantee::Grantee, label};
use warren_private::PrivateError;
use warren_rooms::{Announced, RoomError, limits::PRESENCE_INTERVAL};
use warren_tunnels::Tunnels;

use super::{
    RoomServices,
    remote::{self, ExecHolders},
};
use crate::{
    api::{
        Answer, Command, Refusal,
        boards::{BoardCommand, Candidate, Candidates, Exclusion, HoldStatus, Presence, Scope},
        devices::{DeviceRole, DeviceStatus},
        internal::BoardRequest,
        reply_when_stored,
    },
    boards::Boards,
    node::{client::Client, parts::Parts},
    settings::Config,
};

/// How long after its start a member may still be unknown to the others. Each of them answers its first
/// announcement within this time.
const INTRODUCTION_TIME: Duration = PRESENCE_INTERVAL;

const NOT_HELD: &str = "nobody holds this node; give the command on the board, or name the board with --peer";

pub(super) fn open(config: &Config, now: Instant) -> Boards {
    let shares_key = if config.no_runner { None } else { Some(config.unconfined_jobs) };
    let mut boards = Boards::open(config.kept.as_ref(), shares_key, &config.faults, now);
    boards.configure(&config.board.tags, config.board.limits);
    boards
}

impl RoomServices {
    /// Records the profiles of other devices, and announces this node's profile if it has changed.
    pub(super) fn poll_boards(&mut self, now: Instant, node: &mut Parts<'_>) {
        let Some(boards) = self.boards.get_mut() else { return };
        let of_members = self.rooms.membership_mut().take_new_profiles();
        let of_leaves =
            self.leaves.get_mut().map(|leaves| leaves.links.take_new_profiles()).unwrap_or_default();
        for (peer, profile) in of_members.iter().chain(of_leaves.iter()) {
            boards.known.note(*peer, profile);
        }
        let permits_jobs = node.tunnels.get().is_some_and(Tunnels::permits_jobs);
        let has_runner = node.tunnels.get().is_some_and(Tunnels::accepts_jobs);
        let Some(profile) = boards.poll(permits_jobs, has_runner, now) else { return };
        self.rooms.membership_mut().set_profile(profile, now);
        if let Some(leaves) = self.leaves.get_mut() {
            leaves.leaf.report_profile(profile, &mut leaves.links, now);
        }
    }

    pub(super) fn on_board_request(&mut self, request: BoardRequest, node: &mut Parts<'_>) {
        let Some(boards) = self.boards.get_mut() else { return };
        match request {
            BoardRequest::Candidates(scope, responder) => responder.send(self.candidates(&scope, node)),
            BoardRequest::OwnTags(responder) => responder.send(Ok(boards.tags())),
            BoardRequest::Terms(responder) => responder.send(Ok(boards.availability.terms())),
            BoardRequest::Suspects(service, responder) => {
                responder.send(Ok(boards.failures.suspects(&service, Instant::now())));
            }
            BoardRequest::Report(event) => boards.on_event(event, Instant::now()),
        }
    }

    /// Handles [`Command::Board`].
    pub(crate) fn on_board_command(&mut self, command: BoardCommand, client: &Client) -> Result<(), Refusal> {
        let boards = self.boards.get_mut().ok_or(Refusal::NotBuilt(features::EXEC.noun))?;
        match command {
            BoardCommand::Drain(is_drained) => boards.availability.set_drained(is_drained),
            BoardCommand::Release => {
                if !boards.availability.revoke(Instant::now()) {
                    return Err(Refusal::Tunnel(NOT_HELD.into()));
                }
            }
        }
        reply_when_stored(client.channel(), Answer::Done, boards.availability.file());
        Ok(())
    }

    /// Describes the hold on this board, if there is one.
    pub(crate) fn hold_status(&self, now: Instant, node: &Parts<'_>) -> Option<Box<HoldStatus>> {
        let mut status = self.boards.get()?.availability.hold_status(now)?;
        status.name = self.name_of(&status.holder).or_else(|| {
            let devices = self.devices(node).list(self.rooms.membership().room_names());
            devices.into_iter().find(|device| device.peer == status.holder)?.name
        });
        Some(Box::new(status))
    }

    /// Returns why a page or an operator must not give a command, or `None` if they may.
    pub(super) fn exec_refusal(&self, command: &Command, node: &Parts<'_>) -> Option<Refusal> {
        let holders = ExecHolders {
            rooms: &|| self.rooms_with_exec(node),
            has_contact_names: node.config.source.has_exec_names,
        };
        remote::exec_refusal(command, self.rooms.membership().room_names().first(), &holders)
    }

    /// Returns the rooms whose members may run jobs here, and the private rooms that have or had a board. This
    /// node cannot see the permissions of a board, so it assumes that the whole room has `exec` there.
    fn rooms_with_exec(&self, node: &Parts<'_>) -> Vec<Room> {
        let mut rooms = node.contacts.rooms_with_exec(node.config);
        rooms.append(&mut self.rooms.membership().private().rooms_with_boards());
        let mut private_rooms = self.rooms.membership().room_names().to_vec();
        private_rooms.retain(|room| self.rooms.membership().is_private(room));
        for device in self.devices(node).list(&private_rooms) {
            let announced = self.announced_or_stored(&device.peer, device.announced, device.is_online);
            if !device.is_local && matches!(announced, Announced::Profile(profile) if profile.permits_jobs())
            {
                rooms.push(device.room);
            }
        }
        rooms
    }

    /// Lists the devices in a scope.
    fn candidates(&mut self, scope: &Scope, node: &mut Parts<'_>) -> Result<Candidates, Refusal> {
        let fleet = node.config.tunnels.fleet.clone();
        let rooms = self.rooms_in_scope(scope, &fleet)?;
        let mut devices: Vec<Candidate> = Vec::new();
        let mut is_owner = false;
        for device in self.devices(node).list(&rooms) {
            let is_usable = !matches!(device.role, DeviceRole::Member(Role::Keeper))
                && device.waiting_reason.is_none()
                && (fleet.is_empty()
                    || scope.device.is_some()
                    || fleet.contains(&Grantee::Peer(device.peer))
                    || fleet.contains(&Grantee::Room(device.room.clone())));
            if device.is_local {
                is_owner |= matches!(device.role, DeviceRole::Member(Role::Owner));
                // A job needs another machine, but a request may go to a process on this one.
                if !scope.is_exec {
                    devices.push(self.candidate_of(device));
                }
            } else if is_usable {
                let is_barred = device.is_ephemeral && scope.is_exec && scope.device.is_none();
                let exclusion = is_barred.then_some(Exclusion::Ephemeral);
                devices.push(Candidate { exclusion, ..self.candidate_of(device) });
            }
        }
        if let Some(name) = &scope.device {
            devices = vec![self.chosen_device(name, scope, devices, &fleet)?];
        } else if scope.room.is_none() {
            for grantee in &fleet {
                if let Grantee::Peer(peer) = grantee
                    && *peer != self.rooms.membership().local()
                {
                    devices.push(self.named_candidate(*peer));
                }
            }
        }
        // A device may be in several rooms, and in the fleet by its peer ID too.
        let mut seen = FlatMap::default();
        devices.retain(|device| std::mem::replace(seen.get_or_insert(device.peer, true), false));
        for name in &scope.except {
            let peers = self.directory().recipients(name)?;
            for device in devices.iter_mut().filter(|device| peers.contains(&device.peer)) {
                device.exclusion = Some(Exclusion::Excepted);
            }
        }
        let is_new = !rooms.is_empty() && !is_owner && node.api.started.elapsed() < INTRODUCTION_TIME;
        Ok(Candidates { devices, is_joining: is_new || self.rooms.membership().is_newcomer() })
    }

    /// Returns the private rooms whose members may be candidates. Any member can claim to be a board, so the
    /// node never chooses among several rooms by itself.
    fn rooms_in_scope(&self, scope: &Scope, fleet: &[Grantee]) -> Result<Vec<Room>, Refusal> {
        let membership = self.rooms.membership();
        let mut rooms = membership.room_names().to_vec();
        rooms.retain(|room| membership.is_private(room) && !membership.privacy().is_keeper_of(room));
        match &scope.room {
            Some(room) if rooms.contains(room) => Ok(vec![room.clone()]),
            Some(room) if membership.room_names().contains(room) => {
                Err(PrivateError::NotPrivate(room.clone()).into())
            }
            Some(room) => Err(RoomError::NotInRoom(room.clone()).into()),
            None if rooms.len() == 1 || !fleet.is_empty() || scope.device.is_some() => Ok(rooms),
            None if rooms.is_empty() => Err(Refusal::Tunnel(
                "this node is in no private room and has no --fleet, so it knows no devices to choose from"
                    .into(),
            )),
            None => {
                let names: Vec<&str> = rooms.iter().map(Room::as_str).collect();
                let names = label::list(&names, names.len());
                Err(Refusal::Tunnel(format!(
                    "this node is in several private rooms, {names}; choose one with --room"
                )))
            }
        }
    }

    /// Resolves the name of the one device that the user has chosen. `members` are the devices of the private
    /// rooms in the scope. The name must not be the nickname of a stranger in a public room.
    fn chosen_device(
        &mut self,
        name: &PeerName,
        scope: &Scope,
        members: Vec<Candidate>,
        fleet: &[Grantee],
    ) -> Result<Candidate, Refusal> {
        let peer = self.directory().resolve_and_address(name)?;
        if let Some(mut member) = members.into_iter().find(|member| member.peer == peer) {
            if member.presence == Presence::Offline {
                member.presence = Presence::Expected;
            }
            return Ok(member);
        }
        let is_trusted = matches!(name, PeerName::Id(_))
            || self.rooms.membership().names().contact_name(&peer).is_some()
            || fleet.contains(&Grantee::Peer(peer));
        match &scope.room {
            None if is_trusted => Ok(self.named_candidate(peer)),
            None => Err(Refusal::Tunnel(format!(
                "'{name}' is only a nickname, which anybody can take; name a contact, a member of a private room or a peer ID"
            ))),
            Some(room) => Err(Refusal::Tunnel(format!("'{name}' is not a device of the room '{room}'"))),
        }
    }

    /// Describes a peer that the user has named, and that need not be in any room.
    fn named_candidate(&mut self, peer: PeerId) -> Candidate {
        let name = self.directory().name_of(&peer);
        Candidate {
            peer,
            name: name.map_or_else(|| label::short(&peer), |name| label::name(name.as_str())),
            presence: Presence::Expected,
            announced: self.announced_or_stored(&peer, self.rooms.membership().announced_by(&peer), true),
            is_busy_for_other: false,
            caller_name: None,
            exclusion: None,
        }
    }

    fn candidate_of(&self, device: DeviceStatus) -> Candidate {
        let DeviceStatus { peer, name, role, is_online, announced, caller_name, .. } = device;
        let presence = match role {
            _ if is_online => Presence::Expected,
            DeviceRole::Leaf => Presence::Unreachable,
            DeviceRole::Member(_) => Presence::Offline,
        };
        let name = name.map_or_else(|| label::short(&peer), |name| label::name(name.as_str()));
        let announced = self.announced_or_stored(&peer, announced, is_online);
        let local = Some(self.rooms.membership().local());
        let is_busy_for_other =
            matches!(&announced, Announced::Profile(it) if it.is_busy && it.caller != local);
        let caller_name = caller_name.map(|name| label::name(name.as_str()));
        Candidate { peer, name, presence, announced, is_busy_for_other, caller_name, exclusion: None }
    }

    /// Completes a device's announcement by the stored list of boards. The announcement is missing after this
    /// node's restart, and that of a leaf is empty while the leaf is offline.
    fn announced_or_stored(&self, peer: &PeerId, announced: Announced, is_online: bool) -> Announced {
        let is_missing = match &announced {
            Announced::Nothing => true,
            Announced::NoProfile => false,
            Announced::Profile(profile) => !is_online && !profile.permits_jobs(),
        };
        match self.boards.get().and_then(|boards| boards.known.profile_of(peer)) {
            Some(stored) if is_missing => Announced::Profile(stored),
            _ => announced,
        }
    }
}
