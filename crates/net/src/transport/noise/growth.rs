//! Delays a connection's first large Noise message while memory is exhausted.
//!
//! libp2p's Noise grows its buffer to twice the largest message, and never shrinks it. warren's own messages
//! are small. The parent module passes all received bytes through [`Growth`], and asks it before each read.

use std::{
    task::{Context, Poll, ready},
    time::Instant,
};

use futures::FutureExt;
use warren_base::{
    delay::Delay,
    memory::{self, Usage, limits::RETRY},
};

use crate::transport::limits;

/// Noise messages of more bytes than this may have to wait for free memory. A signed room message or a yamux
/// frame is always smaller.
const NOISE_LARGE_BYTES: usize = 2 * limits::YAMUX_FRAME_BYTES;

/// Parses the two-byte lengths in front of the received messages, to notice when Noise's buffer is about to
/// grow.
#[derive(Default)]
pub(super) struct Growth {
    /// The first byte of a length whose second byte has not arrived yet.
    length_high_byte: Option<u8>,
    /// The length of the current message.
    message_length: usize,
    /// The number of bytes of the current message that have not arrived yet.
    missing_bytes: usize,
    /// Whether a large message has arrived completely. The buffer has then grown, and nothing is delayed any
    /// more.
    has_grown: bool,
    /// The wait until memory is measured again.
    pause: Option<Delay>,
}

impl Growth {
    /// Returns `Ready` when the connection may be read.
    pub(super) fn poll_allowed(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let is_exhausted = |usage: Option<Usage>| usage.is_some_and(|usage| usage.is_exhausted());
        // Memory is also measured afresh, because many connections can grow between two regular measurements.
        while self.is_growing()
            && (is_exhausted(memory::usage(Instant::now())) || is_exhausted(memory::measure()))
        {
            ready!(self.pause.get_or_insert_with(|| Delay::new(RETRY)).poll_unpin(cx));
            self.pause = None;
        }
        Poll::Ready(())
    }

    /// Tracks the message boundaries in bytes that were just read.
    pub(super) fn on_read(&mut self, mut bytes: &[u8]) {
        // A build without a memory budget (`memory::IS_BUILT`) tracks nothing, and so never delays a read.
        while memory::IS_BUILT
            && !self.has_grown
            && let [first, ..] = *bytes
        {
            // Consume as much of the current message as has arrived, or else one byte of the next length.
            let count = self.missing_bytes.clamp(1, bytes.len());
            bytes = &bytes[count..];
            if self.missing_bytes > 0 {
                self.missing_bytes -= count;
                self.has_grown = self.missing_bytes == 0 && self.is_growing();
            } else if let Some(high) = self.length_high_byte.take() {
                self.message_length = u16::from_be_bytes([high, first]).into();
                self.missing_bytes = self.message_length;
            } else {
                self.length_high_byte = Some(first);
            }
        }
    }

    /// Whether the first large message is being received.
    fn is_growing(&self) -> bool {
        !self.has_grown && self.message_length > NOISE_LARGE_BYTES
    }
}

#[cfg(feature = "bulk")]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_large_message_waits_however_the_bytes_are_split() {
        let message = |length: u16| [&length.to_be_bytes()[..], &vec![0xff; length.into()]].concat();
        let bytes = [100, 0, 17_000, 60_000, 65_535].map(message).concat();
        for size in [1, 3, 8192] {
            let (mut growth, mut read) = (Growth::default(), 0);
            for chunk in bytes.chunks(size) {
                growth.on_read(chunk);
                read += chunk.len();
                assert_eq!(growth.is_growing(), (17_108..77_108).contains(&read), "{read} by {size}");
            }
        }
    }
}
