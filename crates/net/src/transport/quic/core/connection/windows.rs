//! The windows of a connection with bulk streams.
//!
//! quinn-proto fixes the window of streams at the handshake, before the peer's rights are known. So that one is large, and
//! the window of the connection is the bound: small, unless bulk data is read.
//!
//! A stream that is not read, such as gossip for a slow disk, would fill that window and stall all others. So the connection's
//! window grows by such a *backlog*, until the stream's own window stops it.

use std::time::Instant;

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

#[derive(Default)]
pub(super) struct Bulk {
    streams: FlatSet<StreamId>,
    /// Other streams that write faster than the path carries, each with the time at which it last had to wait. They take turns
    /// with the bulk streams, which would otherwise starve.
    flooding: FlatMap<StreamId, Instant>,
    /// One of them has written the latest piece. It lets other tasks run first, or it could take all credit that the peer gives.
    yielding: Option<StreamId>,
    demand: Demand,
    /// By how much the receiving window is larger than usual. Unit: bytes.
    extra: usize,
    /// By how much more for the unread data of other streams. Unit: bytes. It counts against the budget until it is used.
    pub(super) backlog: usize,
    /// The window of each stream. Unit: bytes.
    stream_window: u32,
    /// Memory has been short, so a dialled connection has the small window of an accepted one.
    is_frugal: bool,
    /// A writer is woken when fewer bytes than these are unacknowledged.
    unacknowledged: u64,
    /// The stream that wrote the latest piece.
    writer: Option<StreamId>,
    /// The bytes that were lost so far, and the sent ones up to which the latest loss may be unrepaired.
    lost: u64,
    repaired_at: u64,
}

impl Bulk {
    pub(super) fn new() -> Self {
        Bulk { stream_window: stream_window(), ..Bulk::default() }
    }
}

impl ConnectionState {
    pub(in crate::transport::quic) fn mark_bulk(&mut self, stream: StreamId) {
        if self.bulk.streams.insert(stream) {
            // An error means that this direction has ended already.
            let _ = self.quic.send_stream(stream).set_priority(-1);
            self.follow_congestion();
        }
    }

    pub(super) fn forget_bulk(&mut self, stream: StreamId) {
        if self.bulk.streams.remove(&stream) && self.bulk.streams.is_empty() {
            self.set_extra(0);
            self.bulk.unacknowledged = limits::QUIC_SEND_WINDOW;
            self.quic.set_send_window(limits::QUIC_SEND_WINDOW);
        }
    }

    /// The most that the peer can make this connection hold. Unit: bytes.
    pub(super) fn window(&self) -> usize {
        self.usual_window() + self.bulk.extra + self.bulk.backlog
    }

    fn usual_window(&self) -> usize {
        let is_ample = self.quic.side() == Side::Client && !self.bulk.is_frugal;
        (if is_ample { limits::QUIC_WINDOW } else { limits::QUIC_WINDOW_ACCEPTED }) as usize
    }

    /// Makes room beside the backlog, after data has arrived.
    pub(super) fn on_readable(&mut self) {
        let least = self.bulk.backlog + limits::QUIC_BACKLOG_STEP;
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

    /// A large machine reads on soon, and its backlog can have megabytes. It allows that only for the sake of bulk streams.
    fn backlog(&self) -> usize {
        let window = self.bulk.stream_window;
        if window == limits::QUIC_BULK_STREAM_WINDOW && self.bulk.streams.is_empty() {
            return 0;
        }
        let others = self.unread.iter().filter(|(stream, _)| !self.bulk.streams.contains(stream));
        let sum: usize = others.map(|(_, bytes)| bytes.min(window as usize)).sum();
        sum.min(limits::QUIC_BACKLOG_STREAMS * window as usize)
    }

    /// What was promised cannot be taken back, so the backlog shrinks only by bytes that were read or discarded.
    pub(super) fn shrink_backlog(&mut self, count: usize) {
        if self.bulk.backlog > 0 {
            self.bulk.backlog -= self.bulk.backlog.saturating_sub(self.backlog()).min(count);
            self.set_extra(self.bulk.extra);
        }
    }

    /// A backlog without unread data may be used behind a gap, where only the end of the connection frees it. Returns whether
    /// there was one.
    pub(super) fn end_backlog(&mut self) -> bool {
        let had_one = std::mem::take(&mut self.bulk.backlog) > 0;
        if had_one {
            self.close();
            self.count_unread();
        }
        had_one
    }

    pub(super) fn on_read(&mut self, stream: StreamId, count: usize) {
        self.shrink_backlog(count);
        if !self.bulk.is_frugal && memory::window() < limits::QUIC_WINDOW_ACCEPTED as usize {
            self.bulk.is_frugal = true;
            self.set_extra(self.bulk.extra);
        }
        if count > 0 && self.bulk.streams.contains(&stream) {
            self.bulk.demand.on_read(count, self.quic.rtt(), self.received);
            let room = self.share.as_ref().map_or(0, Share::bulk_room);
            let extra = self.bulk.extra;
            let usual = self.usual_window();
            let wanted = self.bulk.demand.window().min(room).saturating_sub(usual);
            // Each growth costs a frame.
            if wanted < extra || wanted > extra + usual / 4 {
                self.set_extra(wanted.max(extra.saturating_sub(count)));
            }
        }
    }

    fn set_extra(&mut self, extra: usize) {
        self.is_dirty |= extra > self.bulk.extra;
        self.bulk.extra = extra;
        self.quic.set_receive_window(VarInt::from_u32(self.window() as u32));
    }

    /// Keeps what is written to bulk streams little more than what is in flight: nothing overtakes within a stream. But
    /// quinn-proto counts all that follows a lost packet, until that is repaired.
    pub(super) fn follow_congestion(&mut self) {
        if self.bulk.streams.is_empty() {
            return;
        }
        let stats = self.quic.stats();
        let bulk = &mut self.bulk;
        let window = stats.path.cwnd;
        let sent = stats.udp_tx.bytes;
        if std::mem::replace(&mut bulk.lost, stats.path.lost_bytes) != bulk.lost {
            bulk.repaired_at = sent + 2 * window;
        }
        let wanted = if sent < bulk.repaired_at { 4 * window } else { window + window / 8 };
        bulk.unacknowledged = wanted.min(BULK_WINDOW.min(memory::window()) as u64);
        self.quic.set_send_window(bulk.unacknowledged);
    }

    pub(super) fn write(&mut self, stream: StreamId, bytes: &[u8]) -> Result<usize, WriteError> {
        let written = self.write_in_turn(stream, bytes);
        let (Bulk { streams, flooding, .. }, now) = (&mut self.bulk, self.received);
        let is_other = !streams.is_empty() && !streams.contains(&stream);
        if is_other && written == Err(WriteError::Blocked) && bytes.len() > limits::BULK_FEW_BYTES {
            flooding.insert(stream, now);
        }
        flooding.retain(|stream, waited| {
            let is_bulk = streams.contains(stream);
            let floods = !is_bulk && now < *waited + limits::BULK_FLOOD;
            self.quic.send_stream(*stream).set_priority(-i32::from(floods || is_bulk)).is_ok() && floods
        });
        if flooding.contains_key(&stream) {
            self.bulk.yielding = Some(stream);
        }
        written
    }

    /// Whether the writer of a stream is to try again after other tasks have run.
    pub(super) fn must_yield(&mut self, stream: StreamId) -> bool {
        self.bulk.yielding.take_if(|yielding| *yielding == stream).is_some()
            && self.bulk.writer == Some(stream)
    }

    /// Bulk streams write in pieces that are worth a wake-up. They leave room for each other's piece, since the writer that
    /// is woken first would otherwise take all, and much room for other streams and for a few bytes.
    fn write_in_turn(&mut self, stream: StreamId, mut bytes: &[u8]) -> Result<usize, WriteError> {
        let Bulk { streams, flooding, unacknowledged, writer, .. } = &mut self.bulk;
        let usual = limits::QUIC_SEND_WINDOW.min(memory::window() as u64);
        if streams.is_empty() {
            self.quic.set_send_window(usual);
            return self.quic.send_stream(stream).write(bytes);
        }
        let count = (streams.len() + flooding.len()) as u64;
        let piece = limits::BULK_WRITE_BYTES.max(*unacknowledged / 8 / count);
        let is_bulk = streams.contains(&stream) || flooding.contains_key(&stream);
        let is_much = is_bulk && bytes.len() > limits::BULK_FEW_BYTES;
        let more = match (is_bulk, is_much) {
            (false, _) => count * piece + usual,
            (true, false) => (count + 2) * piece,
            (true, true) if *writer == Some(stream) => piece,
            (true, true) => count * piece,
        };
        if is_much {
            bytes = &bytes[..bytes.len().min(piece as usize)];
        }
        self.quic.set_send_window(*unacknowledged + more);
        let written = self.quic.send_stream(stream).write(bytes);
        self.quic.set_send_window(*unacknowledged);
        if is_much && written.is_ok() {
            *writer = Some(stream);
        }
        written
    }
}
