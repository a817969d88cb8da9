//! Relays among the peers, and this node as one.

use std::time::Instant;

use libp2p::{Multiaddr, PeerId, swarm::ConnectionId};

use super::Node;
use crate::{
    base::features,
    engine::relay_services::ServiceRequest,
    net::{connections::table::AGENT, introduction::Introduction, relay::attestation, scope},
};

const IS_BUILT: bool = features::RELAY_SERVER.is_built && features::PRIVATE.is_built;

impl Node {
    /// A connected peer offers to relay.
    pub(super) fn on_relay_found(&mut self, peer: PeerId, id: ConnectionId, info: &Introduction) {
        let behaviour = self.swarm.behaviour_mut();
        let networks = self.connections.book.networks();
        if features::HAS_BROWSERS {
            let dialled = self.connections.table.dialled(&peer);
            behaviour.upkeep.browsers.on_dialled_relay(peer, &info.listen_addrs, networks, dialled);
        }
        // Each `warren relay` attests, and no member does.
        let is_member = features::PRIVATE.is_built
            && info.agent_version.starts_with(AGENT)
            && !info.protocols.contains(&attestation::PROTOCOL);
        // A member may have dialled this node, from a home network with the same addresses as this one.
        let is_public = |addr: &&Multiaddr| {
            is_member && !scope::is_circuit(addr) && scope::ip_of(addr).is_some_and(scope::is_public)
        };
        let mut reported = info.listen_addrs.iter();
        let reported = reported.clone().find(is_public).or(reported.find(|addr| networks.may_dial(addr)));
        let addr = self.connections.table.dialled(&peer).or(reported);
        if let Some(addr) = addr.filter(|addr| !scope::is_circuit(addr)).cloned()
            && let Ok(addr) = addr.with_p2p(peer)
        {
            behaviour.relay_client.on_relay(peer, id, addr);
            if features::PRIVATE.is_built {
                behaviour.relay_client.set_for_members(&peer, is_member);
            }
        }
    }

    pub(super) fn on_service(&mut self, request: ServiceRequest) {
        let peers = &self.connections;
        let now = Instant::now();
        self.services.with(|services| match request {
            ServiceRequest::Rendezvous(request) => {
                services.on_rendezvous(request, &self.reloads.config().relay_limits, now)
            }
            ServiceRequest::DialBack(request) => services.on_dial_back(
                request,
                &mut self.traversal.autonat,
                &peers.table,
                peers.book.networks(),
                now,
            ),
        });
    }

    /// Serves a connected peer if a private room lists it, and otherwise ceases to.
    pub(super) fn relay_if_listed(&mut self, peer: PeerId) {
        if IS_BUILT {
            self.swarm.behaviour_mut().set_listed(peer, self.rooms.membership().lists(&peer));
        }
    }

    /// The private rooms of this node or their members may have changed.
    pub(super) fn review_relaying(&mut self) {
        if IS_BUILT {
            let peers: Vec<PeerId> = self.swarm.connected_peers().copied().collect();
            peers.into_iter().for_each(|peer| self.relay_if_listed(peer));
        }
    }
}
