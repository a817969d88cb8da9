//! Assembles the [`Snapshot`] of counters and gauges from which the frontend of `--metrics` makes its page.

use std::time::Instant;

use libp2p::{Multiaddr, multiaddr::Protocol};
use warren_model::{Room, grantee::Grantee};
use warren_net::internal::{connections::table::ConnectionTable, nat::report::Reachability, scope};
use warren_rooms::RoomInfo;

use super::{RoomServices, devices::DeviceView, mesh};
use crate::{
    api::{
        By, MonitoredDevice, RoomSnapshot, Snapshot, SnapshotAnswer, SnapshotRequest,
        roster::{LeafState, RosterAnswer, RosterChange},
    },
    node::{Node, meeting},
};

/// Answers a frontend that asks for a snapshot.
pub(crate) fn answer(node: &Node, request: SnapshotRequest) {
    let Some(services) = node.rooms.get() else { return };
    let stun = node.traversal.stun.counts();
    // The frontend may have exited.
    let _ = request.try_send(SnapshotAnswer { snapshot: Box::new(snapshot(node, services)), stun });
}

fn snapshot(node: &Node, services: &RoomServices) -> Snapshot {
    let mesh = mesh(&node.swarm);
    let received =
        |room: &Room| services.rooms.membership().topic_of(room).map_or((0, 0), |topic| mesh.received(topic));
    let room_snapshot = |RoomInfo { room, members, mesh, .. }: RoomInfo| RoomSnapshot {
        counts: node.api.metrics.room(&room, received(&room)),
        members: members.len() as u64,
        mesh: mesh as u64,
        room,
    };
    let (connections, peers) = count_connections(&node.connections.table);
    let (devices, waiting_leaves) = devices(node, services);
    let (registrations, refusals) =
        node.relaying.counters(node.swarm.behaviour().relay_refusals()).unwrap_or_default();
    Snapshot {
        rooms: services.rooms.membership().infos(mesh).into_iter().map(room_snapshot).collect(),
        connections,
        peers,
        rtt: node.api.metrics.rtt(),
        dials: node.api.metrics.dials(),
        // Hole punches, comparisons of histories (`recalls`), and DHT queries.
        punches: node.api.metrics.punches(),
        recalls: node.api.metrics.recalls(),
        queries: node.api.metrics.queries(),
        reservations_held: node.swarm.behaviour().relay_client.reservations().held().count() as u64,
        missed_events: node.api.event_bus.missed(),
        stats: node.stats(),
        reachability: reachability(node.traversal.autonat.verdict()),
        nats: node.traversal.stun.summaries(),
        // The state of the configured bootstrap peers, relays and STUN servers.
        named: node.connectivity().named_hosts(Instant::now()),
        stun: None,
        lost: node.api.metrics.losses(),
        history_extents: services.rooms.history_extents(),
        mainline: meeting::status(&node.meeting),
        devices,
        waiting_leaves,
        registrations,
        refusals,
    }
}

/// Lists the devices that have metrics, and counts those that wait for approval as leaves.
fn devices(node: &Node, services: &RoomServices) -> (Vec<MonitoredDevice>, usize) {
    let mut devices = Vec::new();
    let mut waiting_leaves = 0;
    let view = DeviceView::new(&services.rooms, &node.connections.table, &services.leaves, &node.api.faults);
    let now = (services.rooms.clocks().time().ms() / 1000) as u32;
    for room in services.rooms.membership().room_names() {
        // Anybody who reaches the port can read the names, so members are listed only if `--fleet` names
        // their room.
        let lists_members = node.reloads.config().tunnels.fleet.contains(&Grantee::Room(room.clone()));
        if !services.leaves.is_hub() && !lists_members {
            continue;
        }
        // With `RosterChange::None`, this only reads the roster. The `fleet` in the answer has the leaves.
        let Ok(RosterAnswer { roster, fleet, .. }) = view.roster_after(room, RosterChange::None) else {
            continue;
        };
        for member in &roster.devices {
            if !lists_members || member.is_removed || member.is_local {
                continue;
            }
            let name = member.nick.as_ref().or(member.name.as_ref().map(|name| name.whole()));
            devices.push(MonitoredDevice {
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
                LeafState::Enrolled => devices.push(MonitoredDevice {
                    room: room.clone(),
                    peer: leaf.peer.to_base58(),
                    name: leaf.name.to_string(),
                    version: Some(leaf.version.clone()),
                    last_seen: leaf.last_seen,
                    backlog: Some(leaf.backlog),
                    awaits_commands: Some(leaf.awaits_commands),
                }),
                LeafState::Waiting => waiting_leaves += 1,
                LeafState::Removed => {}
            }
        }
    }
    (devices, waiting_leaves)
}

/// Counts the connections by their labels, and the peers by the labels of their best connection. Every
/// combination of labels is present, even with a count of 0.
fn count_connections(table: &ConnectionTable) -> (By<2>, By<3>) {
    let mut connections = By::new();
    let mut peers = By::new();
    for path in ["direct", "relayed"] {
        for transport in ["quic", "tcp"] {
            connections.push(([transport, path], 0));
            peers.push(([transport, path, "inbound"], 0));
            peers.push(([transport, path, "outbound"], 0));
        }
    }
    for (is_inbound, addrs) in table.connections() {
        let direction = if is_inbound { "inbound" } else { "outbound" };
        let pairs: Vec<[&'static str; 2]> = addrs.map(transport_and_path).collect();
        for pair in &pairs {
            increment(&mut connections, *pair);
        }
        // The best labels, "direct" and "quic", come first in alphabetical order.
        if let Some([transport, path]) = pairs.into_iter().min_by_key(|[transport, path]| (*path, *transport))
        {
            increment(&mut peers, [transport, path, direction]);
        }
    }
    (connections, peers)
}

/// Returns the labels for the transport and the path of a connection. For a relayed connection, the transport
/// is that to the relay.
fn transport_and_path(addr: &Multiaddr) -> [&'static str; 2] {
    let is_quic = addr.iter().any(|part| part == Protocol::QuicV1);
    let path = if scope::is_circuit(addr) { "relayed" } else { "direct" };
    [if is_quic { "quic" } else { "tcp" }, path]
}

/// Adds 1 to the counter with these `labels`. A `By<N>` is a list of counters, each with `N` labels.
fn increment<const N: usize>(counters: &mut By<N>, labels: [&'static str; N]) {
    if let Some((_, number)) = counters.iter_mut().find(|(other, _)| *other == labels) {
        *number += 1;
    }
}

/// Returns a gauge for each possible verdict of AutoNAT: 1 for the present verdict, and 0 for the others.
fn reachability(verdict: Reachability) -> By<1> {
    Reachability::ALL.into_iter().map(|other| ([other.word()], u64::from(other == verdict))).collect()
}
