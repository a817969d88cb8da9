//! What the search for other paths needs to know of the rest of the node.

use std::time::Instant;

use libp2p::PeerId;

use super::Node;
use crate::engine::paths::Event;

impl Node {
    pub(super) fn poll_paths(&mut self, now: Instant) {
        let Some(paths) = self.paths.get_mut() else { return };
        for (id, addrs) in self.connections.bootstraps.dials() {
            paths.on_dialing(id, addrs, now);
        }
        while let Some((id, addr)) = self.swarm.behaviour_mut().relay_client.begun.pop() {
            paths.on_dialing(id, &[addr], now);
        }
        paths.poll(&self.connections, &self.rooms, &mut self.swarm, now);
    }

    pub(super) fn on_path(&mut self, event: Event) {
        self.paths.with(|paths| paths.on_event(event, &self.connections, &mut self.swarm, Instant::now()));
    }

    /// The last connection to a peer is closed, and the table still has it.
    pub(super) fn paths_on_lost(&mut self, peer: PeerId, now: Instant) {
        let Some(paths) = self.paths.get_mut() else { return };
        let behaviour = self.swarm.behaviour();
        let relays = behaviour.relay_client.reservations();
        let is_host =
            self.connections.bootstraps.has(&peer) || relays.is_named(&peer) || relays.is_used(&peer);
        paths.on_lost(peer, is_host, behaviour.mesh.was_in_mesh(&peer), &self.connections, now);
    }
}
