//! Replaces `wildcard.rs` in a build without QUIC. The kernel then chooses the source address of an answer by
//! its route.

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
