//! The traits through which the connection manager dials, closes and inspects connections without knowing the
//! node's protocols.

use libp2p::{
    PeerId, Swarm,
    swarm::{ConnectionId, DialError, NetworkBehaviour, dial_opts::DialOpts},
};

/// The connection manager's access to the swarm.
pub trait Network {
    /// Starts a dial.
    ///
    /// # Errors
    /// The swarm's error, if the dial cannot even begin.
    fn dial(&mut self, opts: DialOpts) -> Result<(), DialError>;
    /// Closes all connections to a peer.
    fn disconnect(&mut self, peer: PeerId);
    /// Closes one connection.
    fn close(&mut self, connection: ConnectionId);
    /// Returns the protocols that run on the connections.
    fn protocols(&self) -> &dyn Protocols;
    /// Like [`Self::protocols`], for changes.
    fn protocols_mut(&mut self) -> &mut dyn Protocols;
}

/// The connection manager's view of gossip, relays and admission.
pub trait Protocols {
    /// Returns the peers in the gossipsub mesh of any room.
    fn mesh_peers(&self) -> Vec<PeerId>;
    /// Whether much data has moved over this connection lately, so that a ping may be waiting behind more.
    fn is_taking(&self, peer: &PeerId, connection: ConnectionId) -> bool;
    /// Whether a peer has sent gossip since this node's latest message, which makes a check unnecessary.
    fn is_heard(&self, peer: &PeerId) -> bool;
    /// Asks a peer for a sign of life on its gossip stream, which costs less than a check. Returns whether
    /// that is possible.
    fn ask(&mut self, peer: PeerId) -> bool;
    /// Returns the peers that have sent nothing since [`Self::ask`].
    fn take_silent(&mut self) -> Vec<PeerId>;
    /// Whether this node has a reservation at a relay, or has requested one.
    fn is_relay_in_use(&self, peer: &PeerId) -> bool;
    /// Whether this node is a relay at which a peer has a reservation or a circuit.
    fn is_served(&self, peer: &PeerId) -> bool;
    /// Returns the number of peers that have a reservation or a circuit at this relay.
    fn served(&self) -> usize;
    /// Whether a circuit of this relay leads over a connection.
    fn has_circuit_over(&self, peer: PeerId, connection: ConnectionId) -> bool;
    /// Returns by how many connections the limit is exceeded.
    fn excess(&self) -> usize;
}

impl<B: NetworkBehaviour + Protocols> Network for Swarm<B> {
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

    fn protocols(&self) -> &dyn Protocols {
        self.behaviour()
    }

    fn protocols_mut(&mut self) -> &mut dyn Protocols {
        self.behaviour_mut()
    }
}
