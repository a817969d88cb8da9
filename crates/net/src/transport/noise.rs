//! Encrypts and authenticates a byte stream with libp2p's Noise.
//!
//! It wraps the stream so that a peer can neither monopolise the thread nor exhaust the memory through
//! Noise's buffer. The swarm, not this module, checks that the authenticated peer is the one that was
//! dialled.

mod growth;
#[cfg(test)]
mod tests;

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
    time::Instant,
};

use futures::{AsyncRead, AsyncWrite};
pub(super) use libp2p::noise::Config;
use libp2p::{
    PeerId,
    core::upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade},
    noise::Error,
};

use self::growth::Growth;
use super::{Unsecured, arrivals::Inflow, limits};

/// Maximum number of reads of 8 KiB that Noise makes before it yields to other tasks. It is twice as many as
/// yamux makes, so that honest traffic seldom reaches this bound.
const NOISE_READS: usize = 2 * limits::YAMUX_READS;

pub(super) const PROTOCOL: &str = "/noise";

/// Authenticates the peer, and returns it with the encrypted stream. `inflow` records the traffic on `io`.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] if the peer violates the protocol or does not prove its key; otherwise the
/// errors of `io`.
pub(super) async fn secure(
    io: Unsecured,
    config: &Config,
    is_initiator: bool,
    inflow: Inflow,
) -> io::Result<(PeerId, Unsecured)> {
    let io = Yielding { io, reads: 0, growth: Growth::default(), inflow };
    let handshake = if is_initiator {
        config.clone().upgrade_outbound(io, PROTOCOL)
    } else {
        config.clone().upgrade_inbound(io, PROTOCOL)
    };
    match handshake.await {
        Ok((peer, stream)) => Ok((peer, Unsecured::new(stream))),
        Err(Error::Io(error)) => Err(error),
        Err(error) => Err(io::Error::new(io::ErrorKind::InvalidData, error)),
    }
}

/// A stream that lets other tasks run between reads. libp2p's Noise reads until a message has content, so a peer that
/// sends only empty messages could otherwise keep the node's thread to itself.
struct Yielding {
    io: Unsecured,
    /// The number of reads since the last one that returned `Pending`.
    reads: usize,
    /// Pauses reading if Noise's buffer is about to grow while memory is exhausted.
    growth: Growth,
    inflow: Inflow,
}

impl AsyncRead for Yielding {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        std::task::ready!(self.growth.poll_allowed(cx));
        let read = if self.reads < NOISE_READS {
            Pin::new(&mut self.io).poll_read(cx, buf)
        } else {
            cx.waker().wake_by_ref();
            Poll::Pending
        };
        if let Poll::Ready(Ok(count)) = read {
            self.growth.on_read(&buf[..count]);
            self.inflow.on_received(count, Instant::now());
        }
        self.reads = if read.is_ready() { self.reads + 1 } else { 0 };
        read
    }
}

impl AsyncWrite for Yielding {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.inflow.on_sent();
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_close(cx)
    }
}
