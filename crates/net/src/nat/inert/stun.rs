//! Stand-in for `nat/stun.rs` in builds without the `stun` feature. It has the same interface, but sends no
//! requests and never yields an event.

use std::time::Instant;

use futures::future::BoxFuture;
use libp2p::{Multiaddr, core::ConnectedPoint, swarm::ConnectionId};

use super::{
    Action, Settings,
    report::{NatSummary, StunCounts},
};
use crate::{named_hosts::NamedHost, protocols::Streams, transport::Datagrams};

pub struct StunService;

pub enum Event {}

impl StunService {
    pub(crate) fn from_settings(_: &Settings<'_>, _: Option<Datagrams>, _: &Streams) -> Self {
        StunService
    }

    pub async fn next(&mut self) -> Event {
        std::future::pending().await
    }

    pub(crate) fn record(&mut self, event: Event, _: &mut Vec<Action>) {
        match event {}
    }

    pub fn on_connection(&self, _: ConnectionId, _: &ConnectedPoint, _: bool) {}

    pub fn refresh(&self) {}

    pub fn has_servers(&self) -> bool {
        false
    }

    pub fn named_servers(&self, _: Instant) -> Vec<NamedHost> {
        Vec::new()
    }

    pub fn summaries(&self) -> Vec<NatSummary> {
        Vec::new()
    }

    pub fn counts(&self) -> BoxFuture<'static, Option<StunCounts>> {
        Box::pin(std::future::ready(None))
    }

    pub fn is_address_dependent(&self, _: &Multiaddr) -> bool {
        false
    }

    pub fn on_listeners_changed(&self) {}

    pub(crate) fn on_moved(&mut self) {}

    pub fn reconfigure(&mut self, _: &Settings<'_>) {}

    pub fn ask_peers<'a>(&mut self, _: impl Iterator<Item = &'a Multiaddr>) {}
}
