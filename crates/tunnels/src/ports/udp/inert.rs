//! Replaces `wildcard.rs` in a build without QUIC, by a type that has no values. A UDP port that is bound to
//! all interfaces then sends each answer from the address that the kernel's routing table selects, which may
//! differ from the address that the client sent to.

use std::{
    io,
    net::{IpAddr, SocketAddr},
};

use socket2::Socket;

pub(super) enum Wildcard {}

impl Wildcard {
    pub(super) fn new(_: &Socket) -> Option<Self> {
        None
    }

    pub(super) fn receive(
        &self,
        _: &Socket,
        _: &mut [u8],
    ) -> io::Result<(usize, usize, SocketAddr, Option<IpAddr>)> {
        match *self {}
    }
}
