//! Sizes the send and receive windows of a connection, and shares its sending among the streams.
//!
//! A *bulk* stream is one that its user has marked as carrying much data. quinn-proto fixes the window of
//! streams at the handshake, before the peer's permissions are known. So the stream window is large, and the
//! connection's window is the real bound: it is small unless bulk data is being read.
//!
//! A stream that is not read, such as gossip that waits for a slow disk, would fill the connection's window
//! and stall all other streams. So that window grows by such a *backlog*, until the stream's own window stops
//! the sender.
//!
//! The *budget* limits the memory for received but unread bytes over all connections (`crate::unread`). It is
//! *crowded* when more than half of it is used.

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

/// The state for sizing the windows of one connection.
#[derive(Default)]
pub(super) struct Bulk {
    /// The bulk streams.
    streams: FlatSet<StreamId>,
    /// Ordinary streams that write faster than the path carries, each with the time at which it was last
    /// blocked. They take turns with the bulk streams, which would otherwise starve.
    flooding: FlatMap<StreamId, Instant>,
    /// The flooding stream that has written last. Its writer lets other tasks run first, or it could use up
    /// all credit that the peer grants.
    yielding: Option<StreamId>,
    /// Estimates the receive window that the readers of the bulk streams need.
    demand: Demand,
    /// The bytes by which the receive window is enlarged for bulk streams.
    extra: usize,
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
    writer: Option<StreamId>,
    /// The total of lost bytes at the last check.
    lost: u64,
    /// The total of sent bytes at which the latest loss is assumed to be repaired.
    repaired_at: u64,
}

impl Bulk {
    pub(super) fn new() -> Self {
        Bulk { stream_window: stream_window(), ..Bulk::default() }
    }
}

impl ConnectionState {
    /// Makes a stream bulk: it gets a lower priority, and the connection's windows may grow for it.
    pub(in crate::transport::quic) fn mark_bulk(&mut self, stream: StreamId) {
        if self.bulk.streams.insert(stream) {
            // An error means that this direction has ended already.
            let _ = self.quic.send_stream(stream).set_priority(-1);
            self.update_send_window();
        }
    }

    /// Removes a dropped stream from the bulk streams. After the last one, the windows return to their usual
    /// sizes.
    pub(super) fn forget_bulk(&mut self, stream: StreamId) {
        if self.bulk.streams.remove(&stream) && self.bulk.streams.is_empty() {
            self.set_extra(0);
            self.bulk.send_window = limits::QUIC_SEND_WINDOW;
            self.quic.set_send_window(limits::QUIC_SEND_WINDOW);
        }
    }

    /// Returns the receive window, which is the most bytes that the peer can make this connection hold.
    pub(super) fn window(&self) -> usize {
        self.usual_window() + self.bulk.extra + self.bulk.backlog
    }

    /// Returns the receive window without any enlargement. A dialled connection gets a larger one than an
    /// accepted connection, unless memory has been short.
    fn usual_window(&self) -> usize {
        let is_ample = self.quic.side() == Side::Client && !self.bulk.was_memory_short;
        (if is_ample { limits::QUIC_WINDOW } else { limits::QUIC_WINDOW_ACCEPTED }) as usize
    }

    /// Enlarges the receive window by the backlog after data has arrived, so that other streams still have
    /// room.
    pub(super) fn on_readable(&mut self) {
        let least = self.bulk.backlog + QUIC_BACKLOG_STEP;
        let has_room = || self.share.as_ref().is_some_and(|share| !share.budget().is_crowded());
        if self.unread.sum() > least
            && has_room()
            && let backlog = self.backlog()
            && backlog > least
        {
            self.bulk.backlog = backlog;
            self.is_dirty = true;
            self.set_extra(self.bulk.extra);
        }
    }

    /// Returns the unread bytes of ordinary streams for which the window should be enlarged.
    ///
    /// A machine with ample memory soon continues reading, and its backlog could reach megabytes. So it
    /// allows a backlog only while there are bulk streams. Such a machine is recognised by its large stream
    /// window.
    fn backlog(&self) -> usize {
        let window = self.bulk.stream_window;
        if window == limits::QUIC_BULK_STREAM_WINDOW && self.bulk.streams.is_empty() {
            return 0;
        }
        let others = self.unread.iter().filter(|(stream, _)| !self.bulk.streams.contains(stream));
        let sum: usize = others.map(|(_, bytes)| bytes.min(window as usize)).sum();
        sum.min(QUIC_BACKLOG_STREAMS * window as usize)
    }

    /// Shrinks the backlog by at most `count` bytes that were read or discarded. It cannot shrink faster,
    /// because credit that was granted to the peer cannot be taken back.
    pub(super) fn shrink_backlog(&mut self, count: usize) {
        if self.bulk.backlog > 0 {
            self.bulk.backlog -= self.bulk.backlog.saturating_sub(self.backlog()).min(count);
            self.set_extra(self.bulk.extra);
        }
    }

    /// Closes the connection if its window is enlarged by a backlog, and returns whether it was.
    ///
    /// This is called when memory has to be freed, but no stream has readable data to discard. The peer may
    /// then have filled the backlog with data that follows missing bytes of its stream. Such data cannot be
    /// read, and only closing the connection frees it.
    pub(super) fn end_backlog(&mut self) -> bool {
        let had_one = std::mem::take(&mut self.bulk.backlog) > 0;
        if had_one {
            self.close();
            self.count_unread();
        }
        had_one
    }

    /// Adjusts the receive window after `count` bytes were read from `stream`.
    pub(super) fn on_read(&mut self, stream: StreamId, count: usize) {
        self.shrink_backlog(count);
        if !self.bulk.was_memory_short && memory::window() < limits::QUIC_WINDOW_ACCEPTED as usize {
            self.bulk.was_memory_short = true;
            self.set_extra(self.bulk.extra);
        }
        if count > 0 && self.bulk.streams.contains(&stream) {
            self.bulk.demand.on_read(count, self.quic.rtt(), self.received);
            let room = self.share.as_ref().map_or(0, Share::bulk_room);
            let extra = self.bulk.extra;
            let usual = self.usual_window();
            let wanted = self.bulk.demand.window().min(room).saturating_sub(usual);
            // Each growth costs a frame, so small steps are skipped. The window shrinks by at most the bytes
            // just read, since granted credit cannot be taken back.
            if wanted < extra || wanted > extra + usual / 4 {
                self.set_extra(wanted.max(extra.saturating_sub(count)));
            }
        }
    }

    /// Sets the enlargement for bulk streams, and passes the resulting receive window to quinn-proto.
    fn set_extra(&mut self, extra: usize) {
        self.is_dirty |= extra > self.bulk.extra;
        self.bulk.extra = extra;
        self.quic.set_receive_window(VarInt::from_u32(self.window() as u32));
    }

    /// Sets the send window to a little more than the congestion window while there are bulk streams.
    ///
    /// Little data should be buffered, because nothing can overtake it within its stream. After a loss the
    /// window is larger for a while, because quinn-proto counts all data after a lost packet until that
    /// packet is repaired.
    pub(super) fn update_send_window(&mut self) {
        if self.bulk.streams.is_empty() {
            return;
        }
        let stats = self.quic.stats();
        let bulk = &mut self.bulk;
        let window = stats.path.cwnd;
        let sent = stats.udp_tx.bytes;
        if bulk.lost != stats.path.lost_bytes {
            bulk.lost = stats.path.lost_bytes;
            bulk.repaired_at = sent + 2 * window;
        }
        let wanted = if sent < bulk.repaired_at { 4 * window } else { window + window / 8 };
        bulk.send_window = wanted.min(BULK_WINDOW.min(memory::window()) as u64);
        self.quic.set_send_window(bulk.send_window);
    }

    /// Writes to a stream, and updates which ordinary streams count as flooding.
    pub(super) fn write(&mut self, stream: StreamId, bytes: &[u8]) -> Result<usize, WriteError> {
        let written = self.write_in_turn(stream, bytes);
        let Bulk { streams, flooding, .. } = &mut self.bulk;
        // The arrival time of the latest datagram stands in for the current time.
        let now = self.received;
        let is_other = !streams.is_empty() && !streams.contains(&stream);
        if is_other && written == Err(WriteError::Blocked) && bytes.len() > BULK_FEW_BYTES {
            flooding.insert(stream, now);
        }
        flooding.retain(|stream, waited| {
            let is_bulk = streams.contains(stream);
            let floods = !is_bulk && now < *waited + BULK_FLOOD;
            // Sets the priority of each stream, and keeps those that are still open and flooding.
            let priority = if floods || is_bulk { -1 } else { 0 };
            let is_open = self.quic.send_stream(*stream).set_priority(priority).is_ok();
            is_open && floods
        });
        if flooding.contains_key(&stream) {
            self.bulk.yielding = Some(stream);
        }
        written
    }

    /// Whether the writer of a stream has to let other tasks run before it writes again.
    pub(super) fn must_yield(&mut self, stream: StreamId) -> bool {
        if self.bulk.yielding != Some(stream) {
            return false;
        }
        self.bulk.yielding = None;
        self.bulk.writer == Some(stream)
    }

    /// Writes to a stream, with the send window raised for this write by an amount that depends on the
    /// stream.
    ///
    /// Bulk streams write in pieces that are large enough to be worth a wake-up. The stream that wrote last
    /// leaves room for the pieces of the others, since the writer that is woken first would otherwise take
    /// everything. Ordinary streams and small writes get more room still.
    fn write_in_turn(&mut self, stream: StreamId, mut bytes: &[u8]) -> Result<usize, WriteError> {
        let Bulk { streams, flooding, send_window, writer, .. } = &mut self.bulk;
        let usual = limits::QUIC_SEND_WINDOW.min(memory::window() as u64);
        if streams.is_empty() {
            self.quic.set_send_window(usual);
            return self.quic.send_stream(stream).write(bytes);
        }
        let count = (streams.len() + flooding.len()) as u64;
        let piece = BULK_WRITE_BYTES.max(*send_window / 8 / count);
        let is_bulk = streams.contains(&stream) || flooding.contains_key(&stream);
        let is_large_write = is_bulk && bytes.len() > BULK_FEW_BYTES;
        // `more` is the number of bytes by which this write may exceed the send window.
        let more = match (is_bulk, is_large_write) {
            (false, _) => count * piece + usual,
            (true, false) => (count + 2) * piece,
            (true, true) if *writer == Some(stream) => piece,
            (true, true) => count * piece,
        };
        if is_large_write {
            bytes = &bytes[..bytes.len().min(piece as usize)];
        }
        self.quic.set_send_window(*send_window + more);
        let written = self.quic.send_stream(stream).write(bytes);
        self.quic.set_send_window(*send_window);
        if is_large_write && written.is_ok() {
            *writer = Some(stream);
        }
        written
    }
}
