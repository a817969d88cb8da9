//! Replaces the DHT in a build without it.

use std::time::Instant;

use libp2p::{PeerId, Swarm};

use super::{Node, behaviour::Behaviour};
use crate::{
    base::model::Room,
    engine::settings::Config,
    net::{introduction::Introduction, protocols::Streams, scope::Networks},
};

pub(super) struct Dht;

pub(super) enum Event {}

impl Dht {
    pub(super) fn new(_: &Config, _: PeerId, _: &Streams) -> Self {
        Dht
    }

    pub(super) async fn next(&mut self) -> Event {
        std::future::pending().await
    }

    pub(super) fn routes(&self) -> usize {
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

    pub(super) fn set_server(&mut self, _: bool, _: &Swarm<Behaviour>) {}
}

impl Node {
    pub(super) fn begin_dht(&mut self) {}

    pub(super) fn on_dht(&mut self, _: Event) {}

    pub(super) fn poll_dht(&mut self, _: Instant) {}

    pub(super) fn dht_on_identified(&mut self, _: PeerId, _: &Introduction, _: Instant) {}
}
