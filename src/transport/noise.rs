//! [Noise] as [libp2p] uses it: `Noise_XX_25519_ChaChaPoly_SHA256`, with static keys that the peers' own keys sign.
//!
//! The `handshake` and its `cipher` are pure. The `wire` puts their messages on a byte stream, and [`Stream`] encrypts
//! what follows. Whether the authenticated peer is the one that was dialled is for the swarm to decide.
//!
//! [Noise]: https://noiseprotocol.org/noise.html
//! [libp2p]: https://github.com/libp2p/specs/blob/master/noise/README.md

mod cipher;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod handshake;
#[cfg(test)]
mod tests;
mod wire;

use std::{
    future::poll_fn,
    io,
    ops::Range,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use futures::{AsyncRead, AsyncWrite, future::BoxFuture};
use libp2p::PeerId;

pub(super) use self::handshake::Identity;
use self::{
    cipher::{Cipher, TAG_BYTES},
    handshake::{Handshake, Step},
    wire::{MESSAGE_BYTES, Wire},
};
use super::Unsecured;
use crate::random;

/// Bytes that one message carries at most.
const PLAIN_BYTES: usize = MESSAGE_BYTES - TAG_BYTES;

/// Authenticates the peer, and returns it with the encrypted stream.
///
/// # Errors
/// [`io::ErrorKind::InvalidData`] if the peer does not follow the protocol or prove its key; otherwise those of `io`.
pub(super) fn secure(
    io: Unsecured,
    identity: Arc<Identity>,
    is_initiator: bool,
) -> BoxFuture<'static, io::Result<(PeerId, Unsecured)>> {
    Box::pin(async move {
        let (mut wire, mut handshake) = (Wire::new(io), Handshake::new(identity, random::bytes()?));
        for step in [Step::Greeting, Step::Responder, Step::Initiator] {
            if is_initiator == (step != Step::Responder) {
                handshake.write(step, wire.draft())?;
                wire.finish_draft()?;
                poll_fn(|cx| wire.poll_flush(cx)).await?;
            } else {
                let message = poll_fn(|cx| wire.poll_message(cx)).await?;
                handshake.read(step, wire.received(message.ok_or(io::ErrorKind::UnexpectedEof)?))?;
            }
        }
        let (peer, [first, second]) = handshake.finish()?;
        let (sending, receiving) = if is_initiator { (first, second) } else { (second, first) };
        Ok((peer, Unsecured::new(Stream { wire, sending, receiving, plain: 0..0 })))
    })
}

fn invalid(what: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

/// An encrypted stream. What is written between two flushes is one message, if it fits.
struct Stream {
    wire: Wire,
    sending: Cipher,
    receiving: Cipher,
    /// Where the wire has what is decrypted and not read yet.
    plain: Range<usize>,
}

impl Stream {
    /// Encrypts what was written, so that the wire sends it.
    fn seal(&mut self) -> io::Result<()> {
        if self.wire.draft_bytes() > 0 {
            self.sending.encrypt(&[], self.wire.draft(), wire::LENGTH_BYTES)?;
            self.wire.finish_draft()?;
        }
        Ok(())
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if this.plain.is_empty() {
            this.receiving.check()?;
            let Some(message) = ready!(this.wire.poll_message(cx))? else { return Poll::Ready(Ok(0)) };
            let length = this.receiving.decrypt(&[], this.wire.received(message.clone()))?.len();
            this.plain = message.start..message.start + length;
            if length == 0 {
                // A peer that sends nothing else must not keep other tasks from running.
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
        }
        let count = this.plain.len().min(buf.len());
        buf[..count].copy_from_slice(&this.wire.received(this.plain.clone())[..count]);
        this.plain.start += count;
        Poll::Ready(Ok(count))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if this.wire.draft_bytes() == PLAIN_BYTES {
            this.seal()?;
        }
        ready!(this.wire.poll_send(cx))?;
        let count = buf.len().min(PLAIN_BYTES - this.wire.draft_bytes());
        if count > 0 {
            let draft = this.wire.draft();
            draft.reserve(count + TAG_BYTES);
            draft.extend_from_slice(&buf[..count]);
        }
        Poll::Ready(Ok(count))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.seal()?;
        self.wire.poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.as_mut().poll_flush(cx))?;
        Pin::new(&mut self.wire.io).poll_close(cx)
    }
}
