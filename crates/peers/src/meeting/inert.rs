//! Replaces the module `meeting`in a build without the mainline DHT. This `Meeting` is always off.

use std::time::Instant;

use libp2p::PeerId;
use warren_model::Room;

pub struct Meeting;

pub enum Event {}

impl Meeting {
    pub async fn next(&mut self) -> Event {
        std::future::pending().await
    }

    pub fn on_event(&mut self, _: Event, _: Instant) {}

    pub fn next_timeout(&self) -> Option<Instant> {
        None
    }

    pub fn set_on(&mut self, _: bool) {}

    pub fn is_on(&self) -> bool {
        false
    }

    pub fn on_needed(&mut self) {}

    pub fn on_invitation(&mut self, _: &Room, _: PeerId) {}
}
