//! Replaces `node/dht.rs` in a build without Kademlia. Every method does nothing.

use std::time::Instant;

use libp2p::{Multiaddr, PeerId, Swarm};
use warren_model::{Room, metrics::Metrics, room_members::RoomMembers};
use warren_net::internal::{
    connections::address_book::Book, introduction::Introduction, protocols::Streams, scope::Networks,
};
use warren_peers::Connections;

use super::behaviour::Behaviour;
use crate::settings::Config;

pub(super) struct Dht;

pub(super) enum Event {}

/// A peer and its addresses.
type Contact = (PeerId, Vec<Multiaddr>);

impl Dht {
    pub(super) fn new(_: &Config, _: PeerId, _: &Streams) -> Self {
        Dht
    }

    pub(super) async fn next(&mut self) -> Event {
        std::future::pending().await
    }

    pub(super) fn routing_table_size(&self) -> usize {
        0
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        None
    }

    pub(super) fn on_joined(&mut self, _: &Room, _: &Room, _: Instant) {}

    pub(super) fn on_left(&mut self, _: &Room) {}

    pub(super) fn on_moved(&mut self, _: Instant) {}

    pub(super) fn on_connected(&mut self, _: &PeerId, _: Instant) {}

    pub(super) fn on_dial_failure(&mut self, _: PeerId, _: Instant) {}

    pub(super) fn set_networks(&mut self, _: Networks) {}

    pub(super) fn set_hidden_addresses(&mut self, _: &[Multiaddr]) {}

    pub(super) fn set_server(&mut self, _: bool, _: &Swarm<Behaviour>) {}

    pub(super) fn begin(&mut self, _: bool, _: &Swarm<Behaviour>, _: &Connections) {}

    pub(super) fn poll(
        &mut self,
        _: &dyn RoomMembers,
        _: &mut Swarm<Behaviour>,
        _: &mut Connections,
        _: Instant,
    ) {
    }

    pub(super) fn on_identified(
        &mut self,
        _: PeerId,
        _: &Introduction,
        _: &dyn RoomMembers,
        _: &mut Swarm<Behaviour>,
        _: &mut Connections,
        _: Instant,
    ) {
    }

    pub(super) fn on_event(
        &mut self,
        event: Event,
        _: &dyn RoomMembers,
        _: &mut Swarm<Behaviour>,
        _: &mut Book,
        _: &mut Metrics,
        _: Instant,
    ) -> Option<(Room, Vec<Contact>)> {
        match event {}
    }
}
