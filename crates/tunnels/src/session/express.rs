//! The protocol `/warren/tunnel/express/1.0.0`, by which keystrokes overtake the bulk data of other channels.
//! This module does no I/O.
//!
//! In one ordered stream, each byte waits for all bytes before it, and for the retransmission of each lost
//! packet. So the data of a *sparse* channel, one that sends little, is also copied to a second stream, which
//! the initiator opens beside each main stream. The receiver uses whichever arrives first. Nothing depends on
//! a copy: it may be omitted.
//!
//! ```text
//! copy    tunnel: 4    the last four bytes of the two ends' random session IDs, XORed
//!         channel: 4
//!         offset: 4    bytes of the channel before these
//!         length: 4    so many follow, at most 2,048
//! ```

use super::{Channel, SendLog, Session, find, number};
use crate::limits;

/// Number of bytes that a channel may send in a burst and still overtake bulk data: a screen of text.
const TUNNEL_SPARSE_BYTES: usize = 8 * 1024;

/// The least size of a write that counts as bulk data: most of a packet. Smaller writes of a channel merge in its socket
/// as soon as the link is too slow for them.
const BULK_WRITE_BYTES: usize = 1024;

/// Length of the header before each copy.
const HEADER_BYTES: usize = 16;

/// A channel is sparse while its bytes stay below about `tunnel's bytes / SPARSE_DIVISOR`, here a sixteenth.
/// Bursts may exceed that share by less than `TUNNEL_SPARSE_BYTES`.
const SPARSE_DIVISOR: usize = 16;

/// A channel's counters for copies. Counts of bytes wrap.
#[derive(Default)]
pub(super) struct CopyCounters {
    /// The number of bytes that the channel has sent.
    sent: u32,
    /// The position of the log's end after the channel's latest data.
    position: u32,
    /// How many bytes the channel had sent at that position beyond the share that [`SPARSE_DIVISOR`] allows.
    excess: usize,
    /// The number of bytes received on either stream.
    received: u32,
    /// How many of those bytes have arrived only as copies so far.
    copy_only_bytes: usize,
}

impl CopyCounters {
    /// Returns the current excess, which shrinks as the tunnel sends more bytes.
    fn excess(&self, log: &SendLog) -> usize {
        self.excess.saturating_sub(log.position().wrapping_sub(self.position) as usize / SPARSE_DIVISOR)
    }

    pub(super) fn is_sparse(&self, log: &SendLog) -> bool {
        self.excess(log) < TUNNEL_SPARSE_BYTES
    }

    /// Counts bytes from the main stream, and returns those that have not arrived as a copy already.
    pub(super) fn on_data<'a>(&mut self, bytes: &'a [u8]) -> &'a [u8] {
        let (known, new) = bytes.split_at(self.copy_only_bytes.min(bytes.len()));
        self.copy_only_bytes -= known.len();
        self.received = self.received.wrapping_add(new.len() as u32);
        new
    }
}

impl Channel {
    /// Counts bytes that are about to enter the log, and queues a copy if there may be bulk data to overtake.
    pub(super) fn queue_copy(&mut self, bytes: &[u8], log: &mut SendLog) {
        let counters = &mut self.counters;
        let is_small_write = counters.is_sparse(log) && bytes.len() <= limits::TUNNEL_COPY_BYTES;
        // Small writes are no bulk data, however many of them wait for their acknowledgement. A tunnel that carries
        // only requests would otherwise send each twice.
        if !is_small_write && bytes.len() >= BULK_WRITE_BYTES {
            log.bulk_bytes = log.len() + bytes.len();
        }
        let has_bulk_data = log.bulk_bytes >= TUNNEL_SPARSE_BYTES;
        let has_space = log.copies.len() < limits::TUNNEL_WINDOW;
        if is_small_write && has_bulk_data && has_space {
            for number in [log.tunnel, self.id, counters.sent, bytes.len() as u32] {
                log.copies.extend_from_slice(&number.to_be_bytes());
            }
            log.copies.extend_from_slice(bytes);
        }
        // The cap bounds how long a channel takes to become sparse again after it has sent bulk data.
        counters.excess = (counters.excess(log) + bytes.len()).min(4 * TUNNEL_SPARSE_BYTES);
        counters.position = log.position().wrapping_add(bytes.len() as u32);
        counters.sent = counters.sent.wrapping_add(bytes.len() as u32);
    }
}

impl<E> Session<E> {
    /// Handles and removes the complete copies at the front of `bytes`. Returns `false` if the stream
    /// violates the protocol.
    pub(crate) fn receive_copies(&mut self, bytes: &mut Vec<u8>) -> bool {
        let mut rest = &bytes[..];
        while let Some((header, body)) = rest.split_first_chunk::<HEADER_BYTES>() {
            let tunnel = number(header);
            let channel_id = number(&header[4..]);
            let offset = number(&header[8..]);
            let length = number(&header[12..]) as usize;
            if tunnel != self.log.tunnel || length > limits::TUNNEL_COPY_BYTES {
                return false;
            }
            let Some((data, others)) = body.split_at_checked(length) else { break };
            rest = others;
            // A copy is used only if it begins exactly at the channel's next byte. Any other is dropped,
            // since the main stream carries the same bytes.
            if let Some(channel) = find(&mut self.channels, channel_id)
                && channel.is_accepted
                && channel.counters.received == offset
                && channel.buffer_received(data).is_ok()
            {
                channel.counters.received = channel.counters.received.wrapping_add(length as u32);
                channel.counters.copy_only_bytes += length;
            }
        }
        bytes.drain(..bytes.len() - rest.len());
        true
    }
}
