//! Upgrades a byte stream to a libp2p connection.
//!
//! The peers negotiate Noise by multistream-select, authenticate each other, and then negotiate yamux.
//! `stack.rs` does this for every transport but QUIC.
//!
//! `Unsecured` is a boxed byte stream that is not encrypted yet.

use std::{io, iter, sync::Arc};

use futures::future::BoxFuture;
use libp2p::{
    PeerId, StreamProtocol,
    core::{Negotiated, muxing::StreamMuxerBox, upgrade::Version},
};
use multistream_select::{dialer_select_proto, listener_select_proto};

use super::{Unsecured, noise, yamux};

/// Waits for `stream`, and runs the handshakes on it. Returns the authenticated peer and the multiplexer.
pub(super) async fn upgrade(
    stream: BoxFuture<'static, io::Result<Unsecured>>,
    noise: Arc<noise::Config>,
    yamux: yamux::Config,
    is_dialer: bool,
) -> io::Result<(PeerId, StreamMuxerBox)> {
    let io = negotiate(stream.await?, noise::PROTOCOL, is_dialer).await.map_err(failed)?;
    let inflow = yamux.inflow.clone();
    let (peer, io) = noise::secure(Unsecured::new(io), &noise, is_dialer, inflow).await.map_err(failed)?;
    let io = negotiate(io, "/yamux/1.0.0", is_dialer).await.map_err(failed)?;
    Ok((peer, StreamMuxerBox::new(yamux.muxer(io, is_dialer))))
}

/// The byte stream was established, but negotiating a protocol or authenticating the peer failed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct HandshakeError(io::Error);

/// The error of an upgrade. The wrapping transports pass on only an error's source, so [`HandshakeError`] has
/// to be the source for callers to find it.
#[derive(Debug, thiserror::Error)]
#[error("Handshake failed: {0}")]
struct UpgradeError(#[source] HandshakeError);

fn failed(error: io::Error) -> io::Error {
    io::Error::new(error.kind(), UpgradeError(HandshakeError(error)))
}

/// Negotiates the protocol `name`. The dialer does not wait for the listener's confirmation, which saves a
/// round trip.
fn negotiate(
    io: Unsecured,
    name: &'static str,
    is_dialer: bool,
) -> BoxFuture<'static, io::Result<Negotiated<Unsecured>>> {
    let names = iter::once(StreamProtocol::new(name));
    Box::pin(async move {
        let (_, io) = if is_dialer {
            dialer_select_proto(io, names, Version::V1Lazy).await?
        } else {
            listener_select_proto(io, names).await?
        };
        Ok(io)
    })
}
