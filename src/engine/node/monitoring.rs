//! The node's answers to the port of `--metrics`.

use std::time::Instant;

use super::{Node, configured_rooms::lack_of_rooms};
use crate::{
    base::{features::METRICS, metrics::DialOutcome},
    engine::{
        api::{
            Answer, Refusal,
            monitoring::{MonitoredDevice, Monitoring},
            roster::{LeafState, RosterAnswer, RosterChange},
        },
        limits,
        settings::Grantee,
    },
    net::named_hosts::{HostState, NamedHost},
};

const BUILT: Result<(), Refusal> =
    if METRICS.is_built { Ok(()) } else { Err(Refusal::NotBuilt(METRICS.noun)) };

pub(super) fn collect(node: &Node) -> Result<Answer, Refusal> {
    BUILT?;
    let mut all = Monitoring::default();
    if let Some((registrations, refusals)) = node.relaying.counters(node.swarm.behaviour().refused()) {
        all.registrations = registrations;
        all.refusals = refusals;
    }
    let is_hub = node.leaves.is_hub();
    let now = (node.rooms.clocks().time().ms() / 1000) as u32;
    for room in node.rooms.membership().order() {
        // Anybody who reaches the port reads the names, so members appear only where the operator has asked for that.
        let is_named = node.reloads.config().tunnels.fleet.contains(&Grantee::Room(room.clone()));
        let Some(Ok(RosterAnswer { roster, fleet, .. })) =
            (is_hub || is_named).then(|| node.devices().roster_after(room, RosterChange::None))
        else {
            continue;
        };
        for member in roster.devices.iter().filter(|one| is_named && !one.is_removed && !one.is_local) {
            let name = member.nick.as_ref().or(member.name.as_ref().map(|name| name.whole()));
            all.devices.push(MonitoredDevice {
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
                LeafState::Enrolled => all.devices.push(MonitoredDevice {
                    room: room.clone(),
                    peer: leaf.peer.to_base58(),
                    name: leaf.name.to_string(),
                    version: Some(leaf.version.clone()),
                    last_seen: leaf.last_seen,
                    backlog: Some(leaf.backlog),
                    awaits_commands: Some(leaf.awaits_commands),
                }),
                LeafState::Waiting => all.waiting += 1,
                LeafState::Removed => {}
            }
        }
    }
    Ok(Answer::Monitoring(all.into()))
}

/// A node is ready when it may write in its rooms, and has what their members remember. The first node has nobody to meet: each
/// of its bootstrap addresses has answered, leads to itself, or is a name that does not exist yet.
pub(super) fn check_ready(node: &mut Node, now: Instant) -> Result<Answer, Refusal> {
    BUILT?;
    if let Some(lack) = lack_of_rooms(node.reloads.config(), &node.rooms)
        && node.rooms.membership().order().is_empty()
    {
        return Err(Refusal::NotAdmitted(lack));
    }
    let is_settled = |host: NamedHost| {
        let is_nobody = host.state == HostState::Unused
            || host.cause.is_some_and(|cause| cause.outcome == DialOutcome::UnknownName);
        (is_nobody || host.state == HostState::Up) && now >= node.api.started + limits::READY_ALONE
    };
    let is_first = node.connections.bootstraps.named(now).all(is_settled);
    let membership = node.rooms.membership();
    for room in membership.order() {
        // A guest has got its key from a member, and so is not the first.
        let is_guest = membership.private().get(room).is_some_and(|access| access.awaits_listing());
        let is_alone = membership.receiving_neighbours(room) == 0;
        let why = if membership.subscription(room).is_none()
            || membership.exclusion(room, node.rooms.clocks()).is_some()
        {
            "is not admitted to"
        } else if node.api.has_met || is_alone && is_first && !is_guest {
            continue;
        } else if is_alone {
            "has met no member of"
        } else if node.rooms.is_catching_up(room) {
            "still fetches the history of"
        } else {
            continue;
        };
        return Err(Refusal::NotAdmitted(format!("this node {why} '{room}'")));
    }
    node.api.has_met = true;
    Ok(Answer::Done)
}
