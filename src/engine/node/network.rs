//! Implements [`Network`] for the swarm. Through that trait, the manager of connections dials, closes and
//! inspects connections without knowing the node's protocols.
//!
//! The trait's methods are documented in `engine/peering.rs`. `mesh` is the gossip behaviour, and `admission`
//! is the behaviour that limits the number of connections.

use std::time::Instant;

use libp2p::{
    PeerId, Swarm,
    swarm::{ConnectionId, DialError, dial_opts::DialOpts},
};

use super::behaviour::Behaviour;
use crate::engine::peering::Network;

impl Network for Swarm<Behaviour> {
    fn dial(&mut self, opts: DialOpts) -> Result<(), DialError> {
        Swarm::dial(self, opts)
    }

    fn disconnect(&mut self, peer: PeerId) {
        // The peer may have disconnected in the meantime.
        let _ = self.disconnect_peer_id(peer);
    }

    fn close(&mut self, connection: ConnectionId) {
        self.close_connection(connection);
    }

    fn mesh(&self) -> Vec<PeerId> {
        self.behaviour().mesh().map(|mesh| mesh.all_mesh().copied().collect()).unwrap_or_default()
    }

    fn is_heard(&self, peer: &PeerId) -> bool {
        self.behaviour().mesh().is_some_and(|mesh| mesh.is_heard(peer))
    }

    fn ask(&mut self, peer: PeerId) -> bool {
        // `ask` requests a sign of life through gossip. Older versions and other programs do not understand
        // that request, so they are not asked, and get the full time to answer a ping instead.
        let Some(mesh) = self.behaviour_mut().mesh_mut() else { return false };
        let is_asked = mesh.acknowledges(&peer);
        if is_asked {
            mesh.ask(peer);
        }
        is_asked
    }

    fn take_silent(&mut self) -> Vec<PeerId> {
        self.behaviour_mut().mesh_mut().map(|mesh| mesh.take_silent()).unwrap_or_default()
    }

    fn is_taking(&self, peer: &PeerId, connection: ConnectionId) -> bool {
        self.behaviour().mesh().is_some_and(|mesh| mesh.is_taking(peer, connection, Instant::now()))
    }

    fn is_relay_in_use(&self, peer: &PeerId) -> bool {
        self.behaviour().relay_client.reservations().is_used(peer)
    }

    fn is_served(&self, peer: &PeerId) -> bool {
        self.behaviour().is_served(peer)
    }

    fn has_circuit_over(&self, peer: PeerId, connection: ConnectionId) -> bool {
        self.behaviour().has_circuit_over(peer, connection)
    }

    fn served(&self) -> usize {
        self.behaviour().served_peer_count()
    }

    fn excess(&self) -> usize {
        self.behaviour().admission.excess()
    }
}
