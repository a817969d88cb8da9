//! Stand-in for `nat/hole_punch/udp.rs` in builds without the `stun` feature. That module opens paths through
//! NATs by predicting or guessing ports, and documents these items. The stand-in has the same interface, but
//! does nothing, so such builds punch holes only with libp2p's DCUtR.

use std::time::Instant;

use libp2p::{Multiaddr, PeerId, Stream};

use super::{
    super::{Action, View, stun},
    HolePunch,
};
use crate::{
    outcomes::PunchCounter,
    protocols::{StreamEvent, Streams},
    transport::Datagrams,
};

pub const IS_BUILT: bool = false;

pub struct UdpPunch;

pub enum Punched {}

impl Punched {
    pub(crate) fn obstacle(&self) -> Option<(PeerId, super::PunchObstacle)> {
        match *self {}
    }
}

pub(crate) mod approach {
    use super::{Action, Instant, Multiaddr, PeerId, PunchCounter};

    #[derive(Default)]
    pub struct Approaches(());

    impl Approaches {
        pub fn next_timeout(&self) -> Option<Instant> {
            None
        }

        pub fn on_connected(&mut self, _: PeerId, _: &Multiaddr, _: &mut impl PunchCounter) -> bool {
            false
        }

        pub fn on_disconnected(&mut self, _: &PeerId) {}
    }

    impl crate::nat::Traversal {
        pub fn poll_approaches(&mut self, _: Instant, _: &mut impl PunchCounter, _: &mut Vec<Action>) {}
    }
}

impl HolePunch {
    pub(crate) fn on_stun(&mut self, event: &stun::Event, _: &View<'_>) {
        match *event {}
    }
}

impl UdpPunch {
    pub fn new(_: &Streams, _: Option<Datagrams>) -> Self {
        UdpPunch
    }

    pub async fn next(&mut self) -> StreamEvent<Punched> {
        std::future::pending().await
    }

    pub(crate) fn opener(&self, _: &PeerId, _: &View<'_>) -> impl Fn(&[Multiaddr]) + Send + Sync + use<> {
        |_| {}
    }

    pub(crate) fn forget_network(&mut self) {}

    pub(crate) fn backed_off_until(&self, _: &PeerId, _: Instant) -> Option<Instant> {
        None
    }

    pub(crate) fn end_backoff(&mut self, _: &PeerId) {}

    pub fn propose(&mut self, _: PeerId, _: &View<'_>) -> bool {
        false
    }

    pub fn exhausted_until(&self, _: Instant) -> Option<Instant> {
        None
    }

    pub fn on_proposal(&mut self, _: PeerId, _: Stream, _: &View<'_>) {}

    pub fn on_punched(
        &mut self,
        punched: Punched,
        _: &View<'_>,
        _: &mut impl PunchCounter,
        _: &mut Vec<Action>,
    ) -> Option<(PeerId, Option<Instant>)> {
        match punched {}
    }
}
