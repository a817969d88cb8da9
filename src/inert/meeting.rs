//! Replaces the meeting in a build without the mainline DHT: it is always off.

use libp2p::PeerId;

use crate::model::Room;

pub(crate) struct Meeting;

impl Meeting {
    pub(crate) fn set_on(&mut self, _: bool) {}

    pub(crate) fn is_on(&self) -> bool {
        false
    }

    pub(crate) fn on_needed(&mut self) {}

    pub(crate) fn on_invitation(&mut self, _: &Room, _: PeerId) {}
}
