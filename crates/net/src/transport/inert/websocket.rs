//! Replaces the module `websocket` in a build without the feature `web`.
//!
//! `add` puts only plain TCP into the node's list of transports (the `Stack`). `for_mqtt`, which would answer
//! the WebSocket request of an MQTT client, always fails.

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
