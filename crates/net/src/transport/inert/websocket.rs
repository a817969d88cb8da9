//! Replaces the module `websocket` in a build without the feature `web`.
//!
//! Plain TCP is added to the node's list of transports (the `Stack`), and MQTT clients that ask for WebSocket
//! get an error.

use super::{
    stack::{PendingConnection, Stack},
    tcp,
};

pub(super) fn add(stack: &mut Stack, tcp: tcp::Transport) {
    stack.add(tcp, PendingConnection::stream);
}

pub fn for_mqtt(
    _: super::Unsecured,
    _: &[u8],
    _: Option<&[String]>,
    _: &mut std::task::Context<'_>,
) -> std::io::Result<super::Unsecured> {
    Err(std::io::Error::new(std::io::ErrorKind::InvalidData, "this warren was built without WebSocket"))
}
