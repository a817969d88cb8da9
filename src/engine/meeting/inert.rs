//! Replaces the module `meeting`in a build without the mainline DHT. This `Meeting` is always off.

use std::time::Instant;

use libp2p::PeerId;
use warren_model::Room;

pub(crate) struct Meeting;

pub(crate) enum Event {}

impl Meeting {
    pub(crate) async fn next(&mut self) -> Event {
        std::future::pending().await
    }

    pub(crate) fn on_event(&mut self, _: Event, _: Instant) {}

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        None
    }

    pub(crate) fn set_on(&mut self, _: bool) {}

    pub(crate) fn is_on(&self) -> bool {
        false
    }

    pub(crate) fn on_needed(&mut self) {}

    pub(crate) fn on_invitation(&mut self, _: &Room, _: PeerId) {}
}
