//! Replaces WebSocket in a build without it.

use libp2p::{Transport as _, core::transport::Boxed};

use super::{Unsecured, handshakes::Handshakes, tcp};

pub(super) fn add(tcp: tcp::Transport, _: &Handshakes) -> Boxed<Unsecured> {
    tcp.map(|stream, _| Box::new(stream) as Unsecured).boxed()
}
