//! Replaces AutoNAT in a build without it: no reachability is known, so no address is ruled out.

use std::time::Instant;

use libp2p::{Multiaddr, PeerId, identity::Keypair};

use super::{Action, View, portmap::PortMapping, stun::StunService};
use crate::{api::Reachability, nat::Settings, net::Introduction, protocols::Streams};

pub struct AutoNat;

pub enum Event {}

impl AutoNat {
    pub(crate) fn from_settings(_: &Settings<'_>, _: &Keypair, _: &Streams) -> Self {
        AutoNat
    }

    pub async fn next(&mut self) -> Event {
        std::future::pending().await
    }

    pub fn on_event(&mut self, event: Event, _: &View<'_>, _: &StunService, _: &PortMapping) {
        match event {}
    }

    pub fn next_timeout(&self) -> Option<Instant> {
        None
    }

    pub fn is_due(&self, _: Instant) -> bool {
        false
    }

    pub fn poll<'a>(&mut self, _: &View<'_>, _: impl Iterator<Item = &'a Multiaddr>, _: &mut Vec<Action>) {}

    pub fn addresses_changed(&mut self) {}

    pub fn on_mapped(&mut self, _: Multiaddr) {}

    pub fn on_unmapped(&mut self, _: &Multiaddr) {}

    pub fn on_listeners_changed(&mut self, _: &[Multiaddr], _: Instant) {}

    pub fn retest(&mut self, _: Instant) {}

    pub fn on_disconnected(&mut self, _: &PeerId) {}

    pub fn on_inbound(&mut self, _: PeerId, _: &Multiaddr) -> bool {
        false
    }

    pub(crate) fn on_introduced(&mut self, _: PeerId, _: &Introduction, _: &View<'_>) {}

    pub fn verdict(&self) -> Reachability {
        Reachability::Unknown
    }

    pub fn is_reachable(&self) -> bool {
        false
    }

    pub fn is_private(&self) -> bool {
        false
    }

    pub fn is_unreachable(&self, _: &Multiaddr) -> bool {
        false
    }
}
