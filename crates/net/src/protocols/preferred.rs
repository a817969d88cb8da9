//! Selects which of several connections to a peer a protocol uses.
//!
//! libp2p's behaviours pick one at random ([`libp2p::swarm::NotifyHandler::Any`]). But a connection may have
//! died unnoticed, or serve a single purpose such as AutoNAT's dial-back. This module picks the connection
//! over which the peer last identified itself.

use libp2p::{
    PeerId,
    swarm::{ConnectionId, FromSwarm},
};
use warren_base::flat::FlatMap;

/// The connections of each peer. The preferred connection is last in its list.
#[derive(Default)]
pub struct Preferred(FlatMap<PeerId, Vec<ConnectionId>>);

impl Preferred {
    pub fn on_swarm_event(&mut self, event: &FromSwarm<'_>) {
        match event {
            // A new connection is least preferred until the peer identifies itself on it.
            FromSwarm::ConnectionEstablished(made) => {
                self.0.get_or_insert(made.peer_id, Vec::new()).insert(0, made.connection_id);
            }
            FromSwarm::ConnectionClosed(closed) => {
                if let Some(ids) = self.0.get_mut(&closed.peer_id) {
                    ids.retain(|id| *id != closed.connection_id);
                    if ids.is_empty() {
                        self.0.remove(&closed.peer_id);
                    }
                }
            }
            _ => {}
        }
    }

    /// Prefers `connection`, over which the peer has just identified itself.
    pub fn on_identified(&mut self, peer: &PeerId, connection: ConnectionId) {
        if let Some(ids) = self.0.get_mut(peer)
            && let Some(at) = ids.iter().position(|id| *id == connection)
        {
            // Move the connection to the end of the list.
            ids[at..].rotate_left(1);
        }
    }

    pub(crate) fn peers(&self) -> impl Iterator<Item = &PeerId> {
        self.0.keys()
    }

    /// Returns the preferred connection to a peer.
    pub fn get(&self, peer: &PeerId) -> Option<ConnectionId> {
        self.0.get(peer)?.last().copied()
    }

    /// Whether a peer has this connection.
    pub(crate) fn has(&self, peer: &PeerId, connection: ConnectionId) -> bool {
        self.0.get(peer).is_some_and(|ids| ids.contains(&connection))
    }
}

#[cfg(test)]
mod tests {
    use libp2p::{
        core::ConnectedPoint,
        swarm::{ConnectionClosed, behaviour::ConnectionEstablished},
    };

    use super::*;

    #[test]
    fn the_connection_with_the_latest_identification_is_used() {
        let (mut preferred, peer_id) = (Preferred::default(), PeerId::random());
        let [old, new, other] = [1, 2, 3].map(ConnectionId::new_unchecked);
        let addr = libp2p::Multiaddr::empty();
        let endpoint = &ConnectedPoint::Listener { local_addr: addr.clone(), send_back_addr: addr };
        for (connection_id, is_identified) in [(old, true), (new, true), (other, false)] {
            preferred.on_swarm_event(&FromSwarm::ConnectionEstablished(ConnectionEstablished {
                peer_id,
                connection_id,
                endpoint,
                failed_addresses: &[],
                other_established: 0,
            }));
            if is_identified {
                preferred.on_identified(&peer_id, connection_id);
            }
        }
        assert_eq!(preferred.get(&peer_id), Some(new), "not the old one, nor the one that says nothing");
        for (connection_id, next) in [(new, Some(old)), (old, Some(other)), (other, None)] {
            preferred.on_swarm_event(&FromSwarm::ConnectionClosed(ConnectionClosed {
                peer_id,
                connection_id,
                endpoint,
                cause: None,
                remaining_established: 0,
            }));
            assert_eq!(preferred.get(&peer_id), next);
        }
    }
}
