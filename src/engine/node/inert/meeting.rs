//! Replaces the glue of the meeting in a build without the mainline DHT.

use std::{net::IpAddr, time::Instant};

use libp2p::identity::Keypair;

use super::Node;
use crate::{
    engine::{api::MainlineStatus, meeting::Meeting, settings::Config},
    net::transport::Side,
};

pub(super) fn new(_: &Config, _: &Keypair, _: Option<&Side>) -> Meeting {
    Meeting
}

impl Node {
    pub(super) fn poll_meeting(&mut self, _: Instant) {}

    pub(super) fn seen_by_mainline(&self) -> Option<IpAddr> {
        None
    }

    pub(super) fn mainline_status(&self) -> Option<Box<MainlineStatus>> {
        None
    }

    pub(super) fn meeting_advice(&self) -> Option<String> {
        None
    }
}
