//! Sizes the send and receive windows of a connection, and shares its sending among the streams.
//!
//! quinn-proto fixes the window of streams at the handshake, before the peer's permissions are known. So the
//! stream window is large, and the connection's window is the real bound: it is small unless bulk data is
//! being read.
//!
//! A stream that is not read, such as gossip that waits for a slow disk, would fill the connection's window
//! and stall all other streams. So that window grows by such a *backlog*, until the stream's own window stops
//! the sender.
//!
//! The receive window is therefore a sum: the usual window, an enlargement for bulk streams, and the backlog.
//!
//! The budget for unread bytes (`crate::unread`) is *crowded* when more than half of it is used.

use std::time::{Duration, Instant};

use quinn_proto::{Side, StreamId, VarInt, WriteError};
use warren_base::{
    flat::{FlatMap, FlatSet},
    memory,
};

use super::ConnectionState;
use crate::{
    limits::BULK_WINDOW,
    transport::{limits, quic::config::stream_window},
    unread::{Share, bulk::Demand},
};

/// Minimum number of bytes that a QUIC bulk stream may write when its writer is woken. That is 13 ms at 10
/// Mbit/s.
const BULK_WRITE_BYTES: u64 = 16 * 1024;

/// Writes of at most this many bytes do not wait for the writes of other bulk streams. This lets keystrokes
/// pass a file transfer.
const BULK_FEW_BYTES: usize = 1024;

/// How long an ordinary stream that has filled its window loses its priority over bulk streams. It covers a
/// few round trips through a busy router.
const BULK_FLOOD: Duration = Duration::from_secs(3);

/// Number of streams that may stay unread without stalling the other streams of the connection. Gossip and
/// the stream that fetches missed messages can both be waiting for the same disk.
const QUIC_BACKLOG_STREAMS: usize = 2;

/// Minimum step by which a connection's window grows for unread streams, in bytes. Each step costs a frame.
const QUIC_BACKLOG_STEP: usize = 64 * 1024;

/// A read of at most this many bytes from a full window shows that a stream is slowed on purpose. A relay reads a
/// throttled circuit in such steps.
const TRICKLE_BYTES: usize = 1024;

/// quinn-proto's default priority of a stream.
const ORDINARY_PRIORITY: i32 = 0;

/// The priority of bulk streams and flooding streams. It is lower, so they send after the other streams.
const BULK_PRIORITY: i32 = -1;

/// The state for sizing the windows of one connection.
#[derive(Default)]
pub(super) struct Windows {
    /// The bulk streams.
    bulk_streams: FlatSet<StreamId>,
    /// Ordinary streams that write faster than the path carries, each with the time at which it was last
    /// blocked. They take turns with the bulk streams, which would otherwise starve.
    flooding: FlatMap<StreamId, Instant>,
    /// The flooding stream that has written last. Its writer lets other tasks run first, or it could use up
    /// all credit that the peer grants.
    must_yield_next: Option<StreamId>,
    /// Estimates the receive window that the readers of the bulk streams need.
    demand: Demand,
    /// The bytes by which the receive window is enlarged for bulk streams.
    bulk_extra: usize,
    /// The bytes by which the receive window is enlarged for the unread data of ordinary streams. They count
    /// against the budget even before the peer has used them.
    pub(super) backlog: usize,
    /// The receive window of each stream, in bytes.
    stream_window: u32,
    /// Whether memory has been short. If so, a dialled connection gets the small window of an accepted one.
    was_memory_short: bool,
    /// The send window: a blocked writer is woken when fewer bytes than this are unacknowledged.
    send_window: u64,
    /// The stream that made the latest large write in [`ConnectionState::write_in_turn`].
    last_large_writer: Option<StreamId>,
    /// The total of lost bytes at the last check.
    lost_bytes_seen: u64,
    /// The total of sent bytes at which the latest loss is assumed to be repaired.
    repaired_at_sent_bytes: u64,
}

impl Windows {
    pub(super) fn new() -> Self {
        Windows { stream_window: stream_window(), ..Windows::default() }
    }
}

impl ConnectionState {
    /// Makes a stream bulk: it gets a lower priority, and the connection's windows may grow for it.
    pub(in crate::transport::quic) fn mark_bulk(&mut self, stream: StreamId) {
        if self.windows.bulk_streams.insert(stream) {
            // An error means that this direction has ended already.
            let _ = self.quic.send_stream(stream).set_priority(BULK_PRIORITY);
            self.update_send_window();
        }
    }

    /// Removes a dropped stream from the bulk streams. After the last one, the windows return to their usual
    /// sizes.
    pub(super) fn forget_bulk(&mut self, stream: StreamId) {
        if self.windows.bulk_streams.remove(&stream) && self.windows.bulk_streams.is_empty() {
            self.set_bulk_extra(0);
            self.windows.send_window = limits::QUIC_SEND_WINDOW;
            self.quic.set_send_window(limits::QUIC_SEND_WINDOW);
        }
    }

    /// Returns the receive window, which is the most bytes that the peer can make this connection hold.
    pub(super) fn receive_window(&self) -> usize {
        self.usual_window() + self.windows.bulk_extra + self.windows.backlog
    }

    /// Returns the receive window without any enlargement. A dialled connection gets a larger one than an
    /// accepted connection, unless memory has been short.
    fn usual_window(&self) -> usize {
        let has_larger_window = self.quic.side() == Side::Client && !self.windows.was_memory_short;
        (if has_larger_window { limits::QUIC_WINDOW } else { limits::QUIC_WINDOW_ACCEPTED }) as usize
    }

    /// Enlarges the receive window by the backlog after data has arrived, so that other streams still have
    /// room.
    pub(super) fn on_readable(&mut self) {
        let threshold = self.windows.backlog + QUIC_BACKLOG_STEP;
        // The backlog is a part of the unread bytes, so this cheaper check comes first.
        if self.unread.sum() <= threshold {
            return;
        }
        let Some(share) = &self.share else { return };
        if share.budget().is_crowded() {
            return;
        }
        let backlog = self.wanted_backlog();
        if backlog > threshold {
            self.windows.backlog = backlog;
            self.has_new_output = true;
            self.apply_receive_window();
        }
    }

    /// Returns the unread bytes of ordinary streams for which the window should be enlarged.
    ///
    /// A machine with ample memory soon continues reading, and its backlog could reach megabytes. So it
    /// allows a backlog only while there are bulk streams. Such a machine is recognised by its large stream
    /// window.
    fn wanted_backlog(&self) -> usize {
        let stream_window = self.windows.stream_window;
        let has_ample_memory = stream_window == limits::QUIC_BULK_STREAM_WINDOW;
        if has_ample_memory && self.windows.bulk_streams.is_empty() {
            return 0;
        }
        let ordinary_streams =
            self.unread.iter().filter(|(stream, _)| !self.windows.bulk_streams.contains(stream));
        let sum: usize = ordinary_streams.map(|(_, bytes)| bytes.min(stream_window as usize)).sum();
        sum.min(QUIC_BACKLOG_STREAMS * stream_window as usize)
    }

    /// Shrinks the backlog by at most `count` bytes that were read or discarded. It cannot shrink faster,
    /// because credit that was granted to the peer cannot be taken back.
    pub(super) fn shrink_backlog(&mut self, count: usize) {
        if self.windows.backlog > 0 {
            let surplus = self.windows.backlog.saturating_sub(self.wanted_backlog());
            self.windows.backlog -= surplus.min(count);
            self.apply_receive_window();
        }
    }

    /// Closes the connection if its window is enlarged by a backlog, and returns whether it was.
    ///
    /// This is called when memory has to be freed, but no stream has readable data to discard. The peer may
    /// then have filled the backlog with data that follows missing bytes of its stream. Such data cannot be
    /// read, and only closing the connection frees it.
    pub(super) fn end_backlog(&mut self) -> bool {
        let had_backlog = std::mem::take(&mut self.windows.backlog) > 0;
        if had_backlog {
            self.close();
            self.report_unread();
        }
        had_backlog
    }

    /// Adjusts the receive window after `count` bytes were read from `stream`.
    pub(super) fn on_read(&mut self, stream: StreamId, count: usize) {
        self.shrink_backlog(count);
        if !self.windows.was_memory_short && memory::window() < limits::QUIC_WINDOW_ACCEPTED as usize {
            self.windows.was_memory_short = true;
            self.apply_receive_window();
        }
        if (1..=TRICKLE_BYTES).contains(&count) && self.unread.sum() > self.receive_window() / 2 {
            self.announce_credit();
        }
        if count > 0 && self.windows.bulk_streams.contains(&stream) {
            self.windows.demand.on_read(count, self.quic.rtt(), self.last_received_at);
            let allowed_window = self.share.as_ref().map_or(0, Share::max_bulk_window);
            let bulk_extra = self.windows.bulk_extra;
            let usual_window = self.usual_window();
            let wanted_extra = self.windows.demand.window().min(allowed_window).saturating_sub(usual_window);
            // Each growth costs a frame, so small steps are skipped. The window shrinks by at most the bytes
            // just read, since granted credit cannot be taken back.
            let should_shrink = wanted_extra < bulk_extra;
            let is_worth_growing = wanted_extra > bulk_extra + usual_window / 4;
            if should_shrink || is_worth_growing {
                self.set_bulk_extra(wanted_extra.max(bulk_extra.saturating_sub(count)));
            }
        }
    }

    /// Tells the peer at once how much it may send.
    ///
    /// By itself, quinn-proto waits until an eighth of the window has been read. Behind a throttled circuit that
    /// takes eight seconds, in which no other stream can carry a byte. It does announce a window that has grown.
    fn announce_credit(&mut self) {
        self.quic.set_receive_window(VarInt::from_u32(self.receive_window() as u32 - 1));
        self.apply_receive_window();
        self.has_new_output = true;
    }

    /// Sets the enlargement for bulk streams, and passes the resulting receive window to quinn-proto.
    fn set_bulk_extra(&mut self, bulk_extra: usize) {
        self.has_new_output |= bulk_extra > self.windows.bulk_extra;
        self.windows.bulk_extra = bulk_extra;
        self.apply_receive_window();
    }

    /// Passes the receive window to quinn-proto, after one of its parts has changed.
    fn apply_receive_window(&mut self) {
        self.quic.set_receive_window(VarInt::from_u32(self.receive_window() as u32));
    }

    /// Sets the send window to a little more than the congestion window while there are bulk streams.
    ///
    /// Little data should be buffered, because nothing can overtake it within its stream. After a loss the
    /// window is larger for a while, because quinn-proto counts all data after a lost packet until that
    /// packet is repaired.
    pub(super) fn update_send_window(&mut self) {
        if self.windows.bulk_streams.is_empty() {
            return;
        }
        let stats = self.quic.stats();
        let windows = &mut self.windows;
        let congestion_window = stats.path.cwnd;
        let sent_bytes = stats.udp_tx.bytes;
        if windows.lost_bytes_seen != stats.path.lost_bytes {
            windows.lost_bytes_seen = stats.path.lost_bytes;
            windows.repaired_at_sent_bytes = sent_bytes + 2 * congestion_window;
        }
        let is_repairing_loss = sent_bytes < windows.repaired_at_sent_bytes;
        let wanted_window =
            if is_repairing_loss { 4 * congestion_window } else { congestion_window + congestion_window / 8 };
        windows.send_window = wanted_window.min(BULK_WINDOW.min(memory::window()) as u64);
        self.quic.set_send_window(windows.send_window);
    }

    /// Writes to a stream, and updates which ordinary streams count as flooding.
    pub(super) fn write(&mut self, stream: StreamId, bytes: &[u8]) -> Result<usize, WriteError> {
        let written = self.write_in_turn(stream, bytes);
        let Windows { bulk_streams, flooding, .. } = &mut self.windows;
        // The arrival time of the latest datagram stands in for the current time.
        let now = self.last_received_at;
        let is_ordinary_beside_bulk = !bulk_streams.is_empty() && !bulk_streams.contains(&stream);
        let is_large_write_blocked = written == Err(WriteError::Blocked) && bytes.len() > BULK_FEW_BYTES;
        if is_ordinary_beside_bulk && is_large_write_blocked {
            flooding.insert(stream, now);
        }
        flooding.retain(|stream, blocked_at| {
            let is_bulk = bulk_streams.contains(stream);
            let is_flooding = !is_bulk && now < *blocked_at + BULK_FLOOD;
            // Sets the priority of each stream, and keeps those that are still open and flooding.
            let priority = if is_flooding || is_bulk { BULK_PRIORITY } else { ORDINARY_PRIORITY };
            let is_open = self.quic.send_stream(*stream).set_priority(priority).is_ok();
            is_open && is_flooding
        });
        if flooding.contains_key(&stream) {
            self.windows.must_yield_next = Some(stream);
        }
        written
    }

    /// Whether the writer of a stream has to let other tasks run before it writes again.
    pub(super) fn must_yield(&mut self, stream: StreamId) -> bool {
        if self.windows.must_yield_next != Some(stream) {
            return false;
        }
        self.windows.must_yield_next = None;
        self.windows.last_large_writer == Some(stream)
    }

    /// Writes to a stream, with the send window raised for this write by an amount that depends on the
    /// stream.
    ///
    /// Bulk streams write in pieces that are large enough to be worth a wake-up. The stream that wrote last
    /// leaves space for the pieces of the others, since the writer that is woken first would otherwise take
    /// everything. Ordinary streams and small writes get more space still.
    fn write_in_turn(&mut self, stream: StreamId, mut bytes: &[u8]) -> Result<usize, WriteError> {
        let Windows { bulk_streams, flooding, send_window, last_large_writer, .. } = &mut self.windows;
        let usual_send_window = limits::QUIC_SEND_WINDOW.min(memory::window() as u64);
        if bulk_streams.is_empty() {
            self.quic.set_send_window(usual_send_window);
            return self.quic.send_stream(stream).write(bytes);
        }
        let stream_count = (bulk_streams.len() + flooding.len()) as u64;
        let piece_bytes = BULK_WRITE_BYTES.max(*send_window / 8 / stream_count);
        let is_bulk = bulk_streams.contains(&stream) || flooding.contains_key(&stream);
        let is_large_write = is_bulk && bytes.len() > BULK_FEW_BYTES;
        // The number of bytes by which this write may exceed the send window.
        let allowance = if !is_bulk {
            stream_count * piece_bytes + usual_send_window
        } else if !is_large_write {
            (stream_count + 2) * piece_bytes
        } else if *last_large_writer == Some(stream) {
            piece_bytes
        } else {
            stream_count * piece_bytes
        };
        if is_large_write {
            bytes = &bytes[..bytes.len().min(piece_bytes as usize)];
        }
        self.quic.set_send_window(*send_window + allowance);
        let written = self.quic.send_stream(stream).write(bytes);
        self.quic.set_send_window(*send_window);
        if is_large_write && written.is_ok() {
            *last_large_writer = Some(stream);
        }
        written
    }
}
