//! Replaces `node/meeting.rs` in a build without the mainline DHT.
//!
//! Here every function does nothing.

use std::{net::IpAddr, time::Instant};

use libp2p::{Swarm, identity::Keypair};
use warren_model::room_members::RoomMembers;
use warren_net::internal::{nat::Traversal, transport::Side};
use warren_peers::{Connections, meeting::Meeting};

use super::{behaviour::Behaviour, connectivity::Connectivity, exposure::Exposure};
use crate::{api::MainlineStatus, contacts::Paired, pairing::Pairing, settings::Config};

/// The same fields as in `node/meeting.rs`, so that callers compile unchanged. None of them is read.
pub(super) struct Context<'a> {
    pub(super) rooms: &'a dyn RoomMembers,
    pub(super) contacts: &'a Paired,
    pub(super) pairing: Option<&'a Pairing>,
    pub(super) exposure: &'a Exposure,
    pub(super) swarm: &'a mut Swarm<Behaviour>,
    pub(super) connections: &'a mut Connections,
    pub(super) traversal: &'a mut Traversal,
}

pub(super) fn new(_: &Config, _: &Keypair, _: Option<&Side>) -> Meeting {
    Meeting
}

pub(super) fn poll(_: &mut Meeting, _: &mut Context<'_>, _: Instant) -> Option<String> {
    None
}

pub(super) fn status(_: &Meeting) -> Option<Box<MainlineStatus>> {
    None
}

pub(super) fn external_ip(_: &Meeting) -> Option<IpAddr> {
    None
}

pub(super) fn advice(
    _: &Meeting,
    _: &dyn RoomMembers,
    _: &Paired,
    _: &Connectivity<'_>,
    _: bool,
) -> Option<String> {
    None
}
