//! The protocols in an endpoint's swarm. `B` is the behaviour of the program that uses the endpoint.

#![allow(unreachable_code, reason = "`derive(NetworkBehaviour)` also passes on the events that cannot occur")]

use libp2p::{PeerId, swarm::NetworkBehaviour};

use crate::{
    connections::{admission::Admission, upkeep},
    protocols::streams,
    relay,
    scope::Networks,
};

#[derive(NetworkBehaviour)]
pub(super) struct Behaviour<B> {
    /// The first field, so that no other protocol sees a connection that is over the limits.
    pub(super) admission: Admission,
    /// Identify and ping.
    pub(super) upkeep: upkeep::Behaviour,
    pub(super) relay_client: relay::client::Behaviour,
    /// The streams of hole punching and of connection checks.
    pub(super) traversal_streams: streams::Behaviour,
    /// The program's streams. They are separate so that the endpoint can tell which connections they use.
    pub(super) program_streams: streams::Behaviour,
    pub(super) program: B,
}

impl<B> Behaviour<B> {
    /// Whether the program has configured a peer as a relay.
    pub(super) fn is_relay(&self, peer: &PeerId) -> bool {
        self.relay_client.reservations().is_named(peer)
    }

    /// Sets this machine's own networks. Their peers are exempt from the limits that apply per IP network.
    pub(super) fn set_networks(&mut self, networks: &Networks) {
        self.admission.set_networks(networks.clone());
        self.upkeep.set_networks(networks.clone());
        self.traversal_streams.set_networks(networks.clone());
        self.program_streams.set_networks(networks.clone());
    }
}
