//! Stand-in for `nat/portmap.rs` in builds without the `portmap` feature. It has the same interface, but maps
//! no ports and never yields an event.

use std::{net::IpAddr, time::Duration};

use libp2p::Multiaddr;
use smol::Executor;

use super::{Action, Settings, report::RouterReport};
use crate::protocols::Streams;

pub struct PortMapping;

pub enum Event {}

impl PortMapping {
    pub(crate) fn from_settings(
        _: &Settings<'_>,
        _: Option<&libp2p::identity::Keypair>,
        _: &Streams,
    ) -> Self {
        PortMapping
    }

    pub async fn next(&mut self) -> Event {
        std::future::pending().await
    }

    pub fn on_event(&mut self, event: Event) -> Option<Action> {
        match event {}
    }

    pub fn router(&self) -> Option<&RouterReport> {
        None
    }

    pub fn close(&mut self) -> impl Future<Output = ()> + use<> {
        async {}
    }

    pub fn on_relayed(&self) {}

    pub fn on_unreached(&self, _: IpAddr) {}

    pub fn on_wake(&self) {}

    pub fn on_listeners_changed(&mut self, _: &[Multiaddr]) {}
}

pub async fn probe(_: u16, _: &Executor<'static>, _: Duration) -> Vec<RouterReport> {
    Vec::new()
}
