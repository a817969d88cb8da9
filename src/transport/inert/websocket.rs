//! Replaces WebSocket in a build without it.

use libp2p::{Transport as _, core::transport::Boxed};

use super::{Unsecured, handshakes::Handshakes, tcp};

pub(super) fn add(tcp: tcp::Transport, _: &Handshakes) -> Boxed<Unsecured> {
    tcp.map(|stream, _| Unsecured::new(stream)).boxed()
}

#[cfg(feature = "mqtt")]
pub(crate) fn for_mqtt(
    _: Unsecured,
    _: &[u8],
    _: Option<&[String]>,
    _: &mut std::task::Context<'_>,
) -> std::io::Result<Unsecured> {
    Err(std::io::Error::new(std::io::ErrorKind::InvalidData, "this warren was built without WebSocket"))
}
