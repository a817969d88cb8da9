//! Passes the node's dials and lost connections to [`Paths`], which looks for other ways to reach a peer.

use std::time::Instant;

use libp2p::{PeerId, Swarm};
use warren_peers::{Connections, paths::Paths};

use super::behaviour::Behaviour;
use crate::settings::contacts::ContactList;

/// Reports the pending dials of bootstrap peers and relays to `paths`, and lets it do the work that is due.
pub(super) fn poll(
    paths: &mut Paths,
    connections: &mut Connections,
    contacts: &ContactList,
    swarm: &mut Swarm<Behaviour>,
    now: Instant,
) {
    for (id, addrs) in connections.bootstraps.dials() {
        paths.on_dialing(id, addrs, now);
    }
    // `begun` lists the dials of relays that the relay client has started.
    while let Some((id, addr)) = swarm.behaviour_mut().relay_client.begun.pop() {
        paths.on_dialing(id, &[addr], now);
    }
    paths.poll(connections, &|peer| contacts.get(peer).is_some(), swarm, now);
    if paths.is_absence_due(now) {
        let relays = swarm.behaviour().relay_client.reservations();
        let hosts: Vec<_> = connections.bootstraps.named(now).chain(relays.named(now)).collect();
        paths.dial_absent(&hosts, connections, swarm, now);
    }
    for stall in paths.stalls.drain(..) {
        connections.on_stall(stall.peer, stall.is_void, swarm, now);
    }
    let without_quota: Vec<PeerId> = swarm.behaviour().relay_client.reservations().without_quota().collect();
    paths.choose_relays(&without_quota, connections, swarm, now);
}

/// Reports that the last connection to a peer has closed. The peer must still be in the table of
/// `connections`.
pub(super) fn on_lost(
    paths: &mut Paths,
    peer: PeerId,
    connections: &Connections,
    behaviour: &Behaviour,
    now: Instant,
) {
    let relays = behaviour.relay_client.reservations();
    // A host is a bootstrap peer or a relay, as opposed to an ordinary member of a room.
    let is_host = connections.bootstraps.has(&peer) || relays.is_named(&peer) || relays.is_used(&peer);
    let was_in_mesh = behaviour.mesh().is_some_and(|mesh| mesh.was_in_mesh(&peer));
    paths.on_lost(peer, is_host, was_in_mesh, connections, now);
}
