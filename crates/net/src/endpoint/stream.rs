//! The byte streams of the protocols of the program that uses the endpoint.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use futures::{AsyncRead, AsyncWrite};

use super::peers::CircuitHold;

/// An encrypted, reliable byte stream to a peer.
///
/// A stream stays on the connection on which it was opened. So a relayed stream stays relayed, and subject to
/// the relay's limits, even after a direct connection to its peer is made. The relayed connection is then
/// closed some seconds after its last stream was dropped.
///
/// Flush what the peer has to see at once. Closing the stream ends only the writing direction.
#[derive(Debug)]
pub struct Stream {
    inner: libp2p::Stream,
    /// Keeps the relayed connections to the peer open while this stream exists.
    _circuit: Option<CircuitHold>,
}

impl Stream {
    pub(super) fn new(inner: libp2p::Stream, circuit: Option<CircuitHold>) -> Self {
        Stream { inner, _circuit: circuit }
    }
}

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_close(cx)
    }
}
