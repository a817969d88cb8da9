//! Messages on a byte stream, each behind its length in two bytes.
//!
//! One read takes all that has arrived, and one write sends a message with its length. Both buffers are reused. They
//! grow with what is really sent or received, and shrink when a small message is the last one.

use std::{
    io,
    ops::Range,
    pin::Pin,
    task::{Context, Poll, ready},
};

use futures::{AsyncRead, AsyncWrite};

use super::invalid;
use crate::{limits, transport::Unsecured};

pub(super) const LENGTH_BYTES: usize = 2;

/// The longest message.
pub(super) const MESSAGE_BYTES: usize = u16::MAX as usize;

pub(super) struct Wire {
    pub(super) io: Unsecured,
    /// Its length is its size, so that it is zeroed only when it grows.
    incoming: Vec<u8>,
    /// What `incoming` has behind the last message that was returned.
    unparsed: Range<usize>,
    /// Whether that message was large, so that more such are likely.
    is_busy: bool,
    /// Empty, or one message behind the place for its length.
    outgoing: Vec<u8>,
    /// The bytes at its end that are yet to be written. None while it is a draft.
    unsent: usize,
}

impl Wire {
    pub(super) fn new(io: Unsecured) -> Self {
        Wire { io, incoming: Vec::new(), unparsed: 0..0, is_busy: false, outgoing: Vec::new(), unsent: 0 }
    }

    /// The place of the next message, for [`Self::received`] until the next call. `None` at the end of the stream.
    pub(super) fn poll_message(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Option<Range<usize>>>> {
        loop {
            let length = self.incoming[self.unparsed.clone()].first_chunk();
            let needed = LENGTH_BYTES + length.map_or(0, |length| usize::from(u16::from_be_bytes(*length)));
            if needed <= self.unparsed.len() {
                let message = self.unparsed.start + LENGTH_BYTES..self.unparsed.start + needed;
                (self.unparsed.start, self.is_busy) = (message.end, needed > limits::NOISE_IDLE_BYTES);
                return Poll::Ready(Ok(Some(message)));
            }
            self.make_room(needed);
            let filled = self.unparsed.end;
            let Poll::Ready(count) = Pin::new(&mut self.io).poll_read(cx, &mut self.incoming[filled..])?
            else {
                if filled == 0 && !self.is_busy && self.incoming.len() > limits::NOISE_IDLE_BYTES {
                    self.incoming = Vec::new();
                }
                return Poll::Pending;
            };
            if count == 0 {
                return Poll::Ready(if filled == 0 {
                    Ok(None)
                } else {
                    Err(io::ErrorKind::UnexpectedEof.into())
                });
            }
            self.unparsed.end += count;
        }
    }

    /// Leaves room for a byte at least, behind the beginning of a message that takes `needed` bytes.
    fn make_room(&mut self, needed: usize) {
        let size = self.incoming.len();
        if self.unparsed.end == size {
            let larger =
                (4 * size).min(needed.max(limits::NOISE_READ_BYTES)).max(limits::NOISE_IDLE_BYTES).max(size);
            self.incoming.reserve_exact(larger - size);
            self.incoming.resize(larger, 0);
        }
        if self.unparsed.start > 0 {
            self.incoming.copy_within(self.unparsed.clone(), 0);
            self.unparsed = 0..self.unparsed.len();
        }
    }

    pub(super) fn received(&mut self, place: Range<usize>) -> &mut [u8] {
        &mut self.incoming[place]
    }

    /// The next message, to append to, behind [`LENGTH_BYTES`]. Only after the one before it is sent.
    pub(super) fn draft(&mut self) -> &mut Vec<u8> {
        debug_assert_eq!(self.unsent, 0);
        if self.outgoing.is_empty() {
            self.outgoing.extend_from_slice(&[0; LENGTH_BYTES]);
        }
        &mut self.outgoing
    }

    pub(super) fn draft_bytes(&self) -> usize {
        if self.unsent > 0 { 0 } else { self.outgoing.len().saturating_sub(LENGTH_BYTES) }
    }

    /// From now on the draft is sent.
    pub(super) fn finish_draft(&mut self) -> io::Result<()> {
        let length = u16::try_from(self.draft_bytes()).map_err(|_| invalid("a message is too long"))?;
        self.outgoing[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
        self.unsent = self.outgoing.len();
        Ok(())
    }

    /// Writes the message that is finished, if any.
    pub(super) fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.unsent > 0 {
            let length = self.outgoing.len();
            match ready!(Pin::new(&mut self.io).poll_write(cx, &self.outgoing[length - self.unsent..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.unsent -= count,
            }
            if self.unsent == 0 {
                self.outgoing.clear();
                if length <= limits::NOISE_IDLE_BYTES {
                    self.outgoing.shrink_to(limits::NOISE_IDLE_BYTES);
                }
            }
        }
        Poll::Ready(Ok(()))
    }

    pub(super) fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.io).poll_flush(cx)
    }

    /// Bytes of both buffers.
    #[cfg(any(test, feature = "fuzzing"))]
    pub(super) fn memory(&self) -> [usize; 2] {
        [self.incoming.capacity(), self.outgoing.capacity()]
    }
}
