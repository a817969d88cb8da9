//! Replaces the DHT in a build without it.

use std::time::Instant;

use libp2p::{Multiaddr, PeerId, Swarm, identify, swarm::ConnectionId};

use super::behaviour::Behaviour;
use crate::{discovery::hearsay::Hearsay, model::Room, net::scope::Networks, rooms::Rooms};

pub(super) struct Dht;

impl Dht {
    pub(super) fn new() -> Self {
        Dht
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        None
    }

    pub(super) fn on_joined(&mut self, _: &Room, _: &Room, _: Instant) {}

    pub(super) fn on_left(&mut self, _: &Room, _: &mut Swarm<Behaviour>) {}

    pub(super) fn on_moved(&mut self, _: Instant) {}

    pub(super) fn poll(&mut self, _: &Rooms, _: &mut Swarm<Behaviour>, _: Instant) {}
}

pub(super) fn routes(_: &Swarm<Behaviour>) -> usize {
    0
}

pub(super) fn set_server(_: &mut Swarm<Behaviour>, _: bool) {}

pub(super) fn set_networks(_: &mut Swarm<Behaviour>, _: Networks) {}

pub(super) fn set_hearsay(_: &mut Swarm<Behaviour>, _: Hearsay) {}

pub(super) fn on_identified(
    _: &mut Swarm<Behaviour>,
    _: (PeerId, ConnectionId),
    _: &identify::Info,
    _: Option<&Multiaddr>,
) {
}
