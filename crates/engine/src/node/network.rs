//! Lets the connection manager inspect the node's protocols. `mesh` is the gossip behaviour, and `admission` is the
//! behaviour that limits the number of connections.

use std::time::Instant;

use libp2p::{PeerId, swarm::ConnectionId};
use warren_peers::Protocols;

use super::behaviour::Behaviour;

impl Protocols for Behaviour {
    fn mesh_peers(&self) -> Vec<PeerId> {
        self.mesh().map(|mesh| mesh.all_mesh().copied().collect()).unwrap_or_default()
    }

    fn is_heard(&self, peer: &PeerId) -> bool {
        self.mesh().is_some_and(|mesh| mesh.is_heard(peer))
    }

    fn ask(&mut self, peer: PeerId) -> bool {
        // `ask` requests a sign of life through gossip. Older versions and other programs do not understand
        // that request, so they are not asked, and get the full time to answer a ping instead.
        let Some(mesh) = self.mesh_mut() else { return false };
        let is_asked = mesh.acknowledges(&peer);
        if is_asked {
            mesh.ask(peer);
        }
        is_asked
    }

    fn take_silent(&mut self) -> Vec<PeerId> {
        self.mesh_mut().map(|mesh| mesh.take_silent()).unwrap_or_default()
    }

    fn is_taking(&self, peer: &PeerId, connection: ConnectionId) -> bool {
        self.mesh().is_some_and(|mesh| mesh.is_taking(peer, connection, Instant::now()))
    }

    fn is_relay_in_use(&self, peer: &PeerId) -> bool {
        self.relay_client.reservations().is_used(peer)
    }

    fn is_served(&self, peer: &PeerId) -> bool {
        Behaviour::is_served(self, peer)
    }

    fn has_circuit_over(&self, peer: PeerId, connection: ConnectionId) -> bool {
        Behaviour::has_circuit_over(self, peer, connection)
    }

    fn served(&self) -> usize {
        self.served_peer_count()
    }

    fn excess(&self) -> usize {
        self.admission.excess()
    }
}
