//! Answers the requests of the port of `--metrics`: the metrics about devices and relays, and the readiness
//! probe.
//!
//! The devices are the members of this node's private rooms, and its leaves.

use std::{sync::Arc, time::Instant};

use super::{configured_rooms::empty_file_complaint, devices::DeviceView, relaying::Relaying};
use crate::{
    base::{features::METRICS, metrics::DialOutcome},
    engine::{
        api::{
            Refusal,
            monitoring::{MonitoredDevice, Monitoring},
            roster::{LeafState, RosterAnswer, RosterChange},
        },
        limits,
        rooms::Rooms,
        settings::{Config, Grantee},
    },
    net::{
        connections::bootstrap::BootstrapPeers,
        named_hosts::{HostState, NamedHost},
    },
};

/// The error for a build without metrics.
const REQUIRE_METRICS: Result<(), Refusal> =
    if METRICS.is_built { Ok(()) } else { Err(Refusal::NotBuilt(METRICS.noun)) };

/// Collects the metrics about devices, and those of a relay.
///
/// `fleet` is the value of `--fleet`, which names the rooms whose members are listed. `refused` are the
/// numbers of refused reservations and circuits.
pub(super) fn collect(
    devices: &DeviceView<'_>,
    rooms: &Rooms,
    is_hub: bool,
    fleet: &[Grantee],
    relaying: &Relaying,
    refused: [u32; 2],
) -> Result<Arc<Monitoring>, Refusal> {
    REQUIRE_METRICS?;
    let mut monitoring = Monitoring::default();
    if let Some((registrations, refusals)) = relaying.counters(refused) {
        monitoring.registrations = registrations;
        monitoring.refusals = refusals;
    }
    let now = (rooms.clocks().time().ms() / 1000) as u32;
    for room in rooms.membership().room_names() {
        // Anybody who reaches the port can read the names, so members are listed only if `--fleet` names
        // their room.
        let lists_members = fleet.contains(&Grantee::Room(room.clone()));
        if !is_hub && !lists_members {
            continue;
        }
        // With `RosterChange::None`, this only reads the roster. The `fleet` in the answer has the leaves.
        let Ok(RosterAnswer { roster, fleet, .. }) = devices.roster_after(room, RosterChange::None) else {
            continue;
        };
        for member in &roster.devices {
            if !lists_members || member.is_removed || member.is_local {
                continue;
            }
            let name = member.nick.as_ref().or(member.name.as_ref().map(|name| name.whole()));
            monitoring.devices.push(MonitoredDevice {
                room: room.clone(),
                peer: member.peer.to_base58(),
                name: name.map(ToString::to_string).unwrap_or_default(),
                version: member.version.clone(),
                last_seen: if member.is_online { now } else { member.last_seen.unwrap_or(0) },
                backlog: member.backlog,
                awaits_commands: None,
            });
        }
        for leaf in &fleet.leaves {
            match leaf.state {
                LeafState::Enrolled => monitoring.devices.push(MonitoredDevice {
                    room: room.clone(),
                    peer: leaf.peer.to_base58(),
                    name: leaf.name.to_string(),
                    version: Some(leaf.version.clone()),
                    last_seen: leaf.last_seen,
                    backlog: Some(leaf.backlog),
                    awaits_commands: Some(leaf.awaits_commands),
                }),
                LeafState::Waiting => monitoring.waiting += 1,
                LeafState::Removed => {}
            }
        }
    }
    Ok(monitoring.into())
}

/// The state of the readiness probe.
pub(super) struct Readiness {
    /// When a node that meets nobody may assume that it is the first member.
    alone_after: Instant,
    /// Whether the node has been ready. It does not take that back when the other members leave.
    was_ready: bool,
}

impl Readiness {
    pub(super) fn new(started: Instant) -> Self {
        Readiness { alone_after: started + limits::READY_ALONE_DELAY, was_ready: false }
    }

    /// Succeeds if the node is ready: it may write in its rooms, and has the history that their members keep.
    ///
    /// The first node of a room has nobody to meet. A node assumes that it is the first if each of its
    /// bootstrap addresses has answered, is not needed (such as one that leads to the node itself), or is a
    /// name that does not exist yet. It does not assume that before `alone_after`.
    pub(super) fn check(
        &mut self,
        config: &Config,
        rooms: &Rooms,
        bootstraps: &BootstrapPeers,
        now: Instant,
    ) -> Result<(), Refusal> {
        REQUIRE_METRICS?;
        let membership = rooms.membership();
        if let Some(why_no_rooms) = empty_file_complaint(config, rooms)
            && membership.room_names().is_empty()
        {
            return Err(Refusal::NotAdmitted(why_no_rooms));
        }
        let allows_being_first = |host: NamedHost| {
            let leads_to_nobody = host.state == HostState::Unused
                || host.cause.is_some_and(|cause| cause.outcome == DialOutcome::UnknownName);
            (leads_to_nobody || host.state == HostState::Up) && now >= self.alone_after
        };
        let may_be_first = bootstraps.named(now).all(allows_being_first);
        for room in membership.room_names() {
            // A guest, which has joined by an invitation and is not in the roster yet, got its key from a
            // member, and so is not the first.
            let is_guest = membership.private().get(room).is_some_and(|access| access.awaits_listing());
            let is_alone = membership.receiving_neighbours(room) == 0;
            let is_first_member = is_alone && may_be_first && !is_guest;
            let is_admitted =
                membership.topic_of(room).is_some() && membership.exclusion(room, rooms.clocks()).is_none();
            let why = if !is_admitted {
                "is not admitted to"
            } else if self.was_ready || is_first_member {
                continue;
            } else if is_alone {
                "has met no member of"
            } else if rooms.is_catching_up(room) {
                "still fetches the history of"
            } else {
                continue;
            };
            return Err(Refusal::NotAdmitted(format!("this node {why} '{room}'")));
        }
        self.was_ready = true;
        Ok(())
    }
}

#[cfg(feature = "metrics")]
#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        engine::node::tests::{config, node, rooms},
        tests::{addr, room},
    };

    #[test]
    fn a_node_waits_for_its_bootstrap_peer_unless_it_has_been_ready() {
        let config = Config { rooms: vec![room("den")], ..config() };
        let node = node(&config);
        let now = Instant::now();
        let unanswered = BootstrapPeers::new([addr("/ip4/192.0.2.1/tcp/1")], now);
        let later = now + limits::READY_ALONE_DELAY;
        let mut readiness = Readiness::new(now);
        assert!(readiness.check(&config, &node.rooms, &unanswered, later).is_err());
        assert!(readiness.check(&config, &node.rooms, &BootstrapPeers::new([], now), later).is_ok());
        assert!(readiness.check(&config, &node.rooms, &unanswered, later).is_ok());
    }

    #[test]
    fn a_node_whose_file_of_rooms_is_empty_is_not_ready() {
        let mut config = config();
        config.source.empty_file = Some("rooms".into());
        config.source.has_explicit_rooms = true;
        let now = Instant::now();
        let result = Readiness::new(now).check(&config, &rooms(), &BootstrapPeers::new([], now), now);
        assert_eq!(result.err(), Some(Refusal::NotAdmitted("'rooms' names no room".into())));
    }
}
