//! The state machine of one yamux connection.
//!
//! [`Muxer`](super::Muxer) passes received bytes and the time to [`Core`], and takes the frames to send from
//! it. Streams read and write through it by their IDs. It does no I/O and reads no clock; it only stores and
//! wakes the wakers of waiting tasks.
//!
//! A bulk stream sends after the other streams, and its window may grow within the budget of `crate::unread`.
//! Such a stream is recognised by its `demand`, the estimate of the window that its reader needs.

mod pieces;
mod stream;

use std::{
    collections::VecDeque,
    io,
    task::{Context, Poll, Waker},
    time::{Duration, Instant},
};

use warren_base::{flat::FlatMap, logs, rate_limit::Bucket, task::wake};

use self::stream::{Receiving, Sending, StreamState};
use super::{
    Error,
    frame::{ACK, FIN, HEADER_BYTES, Header, Kind, NORMAL, RST, SYN},
};
use crate::{
    limits,
    transport::{STREAM_PACE, waiting::wait},
    unread::bulk,
};

pub(super) struct Core {
    is_client: bool,
    streams: FlatMap<u32, StreamState>,
    /// The ID of the next stream that this node opens. `None` if the IDs are used up.
    next_id: Option<u32>,
    /// Streams that the peer opened and this node has not accepted yet.
    arrivals: VecDeque<u32>,
    /// Streams for which a reset waits to be sent: those that the peer opened beyond the limit, and unknown
    /// ones to which it sent data.
    streams_to_reset: Vec<u32>,
    /// The rate limiter for the streams that the peer opens.
    stream_rate: Option<Bucket>,
    read_state: ReadState,
    /// The IDs of the ordinary stream and of the bulk stream that sent last. Within each kind, streams take
    /// turns.
    last_sender: [u32; 2],
    /// The value of the latest ping that still has to be answered.
    unanswered_ping: Option<u32>,
    /// Whether a ping of this node waits to be sent.
    must_send_ping: bool,
    /// Whether the connection is closed or closing. Received data can still be read.
    is_closed: bool,
    /// Whether a GoAway frame has to be sent after all other frames.
    must_send_go_away: bool,
    /// Whether the budget of unread bytes is scarce. Streams then have smaller windows and send queues.
    pub(super) is_crowded: bool,
    /// The bytes that the budget allows for the windows of all bulk streams together.
    pub(super) max_bulk_window: usize,
    /// When bytes were last received.
    last_received_at: Option<Instant>,
    round_trip: RoundTrip,
    /// The task that sends and receives. The first caller with work for that task wakes it.
    driver: Option<Waker>,
    /// The task that waits for an inbound stream.
    acceptor: Option<Waker>,
    /// The task that waits for room to open a stream.
    opener: Option<Waker>,
}

/// The measurement of the round-trip time, which sizes the windows of bulk streams. One ping is sent when the
/// first stream becomes bulk, before that stream can fill any queue.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RoundTrip {
    /// No stream has become bulk yet.
    Unneeded,
    /// The ping is queued when bytes are next received, since only then the core learns the time.
    Wanted,
    /// The ping was queued at this time.
    Asked(Instant),
    Known(Duration),
}

/// The part of a frame that is being received.
enum ReadState {
    /// A header, and the number of its bytes that have arrived.
    Header([u8; HEADER_BYTES], usize),
    /// The payload of a data frame, of which `remaining_bytes` are still to come.
    Data {
        stream: u32,
        remaining_bytes: u32,
        /// Whether the frame has the FIN flag, and so is the stream's last.
        has_fin: bool,
    },
}

/// The state between two frames.
const BETWEEN_FRAMES: ReadState = ReadState::Header([0; HEADER_BYTES], 0);

impl Core {
    pub(super) fn new(is_client: bool) -> Self {
        Core {
            is_client,
            streams: FlatMap::default(),
            next_id: Some(if is_client { 1 } else { 2 }),
            arrivals: VecDeque::new(),
            streams_to_reset: Vec::new(),
            stream_rate: None,
            read_state: BETWEEN_FRAMES,
            last_sender: [0; 2],
            unanswered_ping: None,
            must_send_ping: false,
            is_closed: false,
            must_send_go_away: false,
            is_crowded: false,
            max_bulk_window: 0,
            last_received_at: None,
            round_trip: RoundTrip::Unneeded,
            driver: None,
            acceptor: None,
            opener: None,
        }
    }

    /// Returns the bytes of memory that the unread and unsent data of all streams takes.
    pub(super) fn unread(&self) -> usize {
        self.streams.values().map(StreamState::buffered_bytes).sum()
    }

    /// Handles received bytes. Returns the number of frame headers that were completed.
    ///
    /// # Errors
    /// If the peer closes the connection or violates the protocol. The caller must then call [`Self::end`].
    pub(super) fn receive(&mut self, now: Instant, mut bytes: &[u8]) -> Result<usize, Error> {
        self.last_received_at = Some(now);
        if bulk::IS_BUILT && self.round_trip == RoundTrip::Wanted {
            self.round_trip = RoundTrip::Asked(now);
            self.must_send_ping = true;
        }
        let mut frames = 0;
        while !bytes.is_empty() {
            match &mut self.read_state {
                ReadState::Header(header, filled) => {
                    let (taken, rest) = bytes.split_at(bytes.len().min(HEADER_BYTES - *filled));
                    header[*filled..*filled + taken.len()].copy_from_slice(taken);
                    *filled += taken.len();
                    bytes = rest;
                    if *filled == HEADER_BYTES {
                        let header = Header::decode(*header)?;
                        self.read_state = BETWEEN_FRAMES;
                        self.on_header(now, header)?;
                        frames += 1;
                    }
                }
                ReadState::Data { stream, remaining_bytes, has_fin } => {
                    let (taken, rest) = bytes.split_at(bytes.len().min(*remaining_bytes as usize));
                    bytes = rest;
                    *remaining_bytes -= taken.len() as u32;
                    let id = *stream;
                    let is_end = *has_fin && *remaining_bytes == 0;
                    if *remaining_bytes == 0 {
                        self.read_state = BETWEEN_FRAMES;
                    }
                    if let Some(stream) = self.streams.get_mut(&id) {
                        stream.receive(taken);
                        wake(&mut stream.reader);
                    }
                    if is_end {
                        self.on_fin(id);
                    }
                }
            }
        }
        Ok(frames)
    }

    fn on_header(&mut self, now: Instant, header: Header) -> Result<(), Error> {
        match header.kind {
            Kind::Data | Kind::WindowUpdate => self.on_stream(now, header),
            Kind::Ping if header.flags & ACK == 0 => {
                self.unanswered_ping = Some(header.length);
                Ok(())
            }
            Kind::Ping => {
                if bulk::IS_BUILT
                    && header.length != super::RECEIPT
                    && let RoundTrip::Asked(asked) = self.round_trip
                {
                    self.round_trip = RoundTrip::Known(now.saturating_duration_since(asked));
                }
                Ok(())
            }
            Kind::GoAway if header.length == NORMAL => Err(Error::Closed),
            Kind::GoAway => Err(Error::GoAway(header.length)),
        }
    }

    /// Handles the header of a data frame or a window update. Frames for an unknown stream are no error,
    /// since the stream may have been closed here while they were on their way.
    fn on_stream(&mut self, now: Instant, header: Header) -> Result<(), Error> {
        let Header { kind, flags, stream: id, length } = header;
        if flags & SYN != 0 {
            self.on_syn(now, id)?;
        }
        if flags & RST != 0 {
            self.on_rst(id);
        }
        let has_fin = flags & FIN != 0;
        if kind == Kind::Data && length > 0 {
            if let Some(stream) = self.streams.get_mut(&id) {
                stream.begin_data(length).map_err(|promised| Error::Window {
                    stream: id,
                    length,
                    promised,
                })?;
            } else if !self.streams_to_reset.contains(&id)
                && self.streams_to_reset.len() < limits::YAMUX_STREAMS
            {
                // The stream is closed here. It is reset, or the peer would wait for a window update for
                // ever.
                self.streams_to_reset.push(id);
            }
            self.read_state = ReadState::Data { stream: id, remaining_bytes: length, has_fin };
            return Ok(());
        }
        if let Some(stream) = self.streams.get_mut(&id)
            && kind == Kind::WindowUpdate
        {
            stream.grow_send_window(length);
            wake(&mut stream.writer);
        }
        if has_fin {
            self.on_fin(id);
        }
        Ok(())
    }

    fn on_syn(&mut self, now: Instant, id: u32) -> Result<(), Error> {
        // The client opens the streams with odd IDs, and the server those with even ones.
        let is_peers_id = id != 0 && id.is_multiple_of(2) == self.is_client;
        if !is_peers_id || self.streams.contains_key(&id) {
            return Err(Error::Stream(id));
        }
        self.stream_rate = Some(STREAM_PACE.after_taking(self.stream_rate, now).ok_or(Error::Pace)?);
        if self.streams.len() < limits::YAMUX_STREAMS {
            self.streams.insert(id, StreamState::inbound());
            self.arrivals.push_back(id);
            wake(&mut self.acceptor);
        } else if self.streams_to_reset.len() < limits::YAMUX_STREAMS {
            logs::debug!("refused a stream: its connection has {} already", limits::YAMUX_STREAMS);
            self.streams_to_reset.push(id);
        } else {
            // The peer keeps opening streams without reading the resets.
            return Err(Error::Pace);
        }
        Ok(())
    }

    fn on_fin(&mut self, id: u32) {
        if let Some(stream) = self.streams.get_mut(&id)
            && stream.receiving == Receiving::Open
        {
            stream.receiving = Receiving::Ended;
            wake(&mut stream.reader);
        }
    }

    /// Handles a reset. The data that the stream received before can still be read.
    fn on_rst(&mut self, id: u32) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.end_sending();
        if stream.receiving == Receiving::Open {
            stream.receiving = Receiving::Ended;
        }
        wake(&mut stream.reader);
        wake(&mut stream.writer);
        // A stream that this node has not accepted yet is simply forgotten.
        let is_unaccepted = self.arrivals.contains(&id);
        self.arrivals.retain(|arrival| *arrival != id);
        if is_unaccepted || stream.is_done() {
            self.remove(id);
        }
    }

    /// Polls for the next frame to send. Returns `None` when the connection is closed and all frames are
    /// sent.
    pub(super) fn poll_frame(&mut self, cx: &Context<'_>) -> Poll<Option<Vec<u8>>> {
        let frame = self.next_frame();
        if frame.is_none() && !self.is_closed {
            return wait(&mut self.driver, cx);
        }
        Poll::Ready(frame)
    }

    fn next_frame(&mut self) -> Option<Vec<u8>> {
        if let Some(value) = self.unanswered_ping.take() {
            return Some(Header::of_connection(Kind::Ping, ACK, value).encode().into());
        }
        if bulk::IS_BUILT && std::mem::take(&mut self.must_send_ping) {
            return Some(Header::of_connection(Kind::Ping, SYN, 0).encode().into());
        }
        if let Some(stream) = self.streams_to_reset.pop() {
            return Some(Header { kind: Kind::Data, flags: RST, stream, length: 0 }.encode().into());
        }
        let Some((id, is_bulk)) = self.next_sender() else {
            if std::mem::take(&mut self.must_send_go_away) {
                return Some(Header::of_connection(Kind::GoAway, 0, NORMAL).encode().into());
            }
            return None;
        };
        let stream = self.streams.get_mut(&id)?;
        self.last_sender[usize::from(is_bulk)] = id;
        let frame = stream.next_frame(id, self.is_crowded);
        // The stream's queue has room again.
        wake(&mut stream.writer);
        if stream.is_done() {
            self.remove(id);
        }
        Some(frame)
    }

    /// Returns the ID of the stream whose turn it is to send, and whether that stream is bulk.
    ///
    /// Bulk streams send only if no ordinary stream has a frame. Streams of one kind take turns in the order
    /// of their IDs: if 1, 3 and 5 have frames and 3 has sent last, the order is 5, 1, 3.
    fn next_sender(&self) -> Option<(u32, bool)> {
        let waiting = self.streams.iter().filter(|(_, stream)| stream.has_frame(self.is_crowded));
        let candidates = waiting.map(|(id, stream)| (*id, bulk::IS_BUILT && stream.demand.is_some()));
        candidates.min_by_key(|&(id, is_bulk)| {
            let last_id = self.last_sender[usize::from(is_bulk)];
            // The subtraction wraps, which puts `last_id` and the lower IDs behind the higher ones.
            let distance = id.wrapping_sub(last_id).wrapping_sub(1);
            (is_bulk, distance)
        })
    }

    /// Closes the connection after all written data is sent. Streams can still read what was received.
    pub(super) fn close(&mut self) {
        if !self.is_closed {
            self.must_send_go_away = true;
            self.mark_closed();
        }
    }

    /// Closes the connection at once, and discards all that waits to be sent.
    pub(super) fn end(&mut self) {
        for stream in self.streams.values_mut() {
            stream.end_sending();
        }
        self.unanswered_ping = None;
        self.must_send_ping = false;
        self.must_send_go_away = false;
        self.streams_to_reset.clear();
        self.mark_closed();
    }

    /// Marks the connection as closed, forgets the streams that no caller holds and that have nothing to
    /// send, and wakes the waiting readers, writers and openers.
    fn mark_closed(&mut self) {
        self.is_closed = true;
        for id in std::mem::take(&mut self.arrivals) {
            self.streams.remove(&id);
        }
        self.streams.retain(|_, stream| !stream.is_done());
        for stream in self.streams.values_mut() {
            wake(&mut stream.reader);
            wake(&mut stream.writer);
        }
        wake(&mut self.acceptor);
        wake(&mut self.opener);
    }

    /// Polls for a stream that the peer has opened. The caller owns the stream until it calls
    /// [`Self::abandon`].
    pub(super) fn poll_inbound(&mut self, cx: &Context<'_>) -> Poll<Result<u32, Error>> {
        match self.arrivals.pop_front() {
            Some(id) => Poll::Ready(Ok(id)),
            None if self.is_closed => Poll::Ready(Err(Error::Closed)),
            None => wait(&mut self.acceptor, cx),
        }
    }

    /// Opens a stream as soon as the limit allows. The peer learns of the stream with its first frame. The
    /// caller owns the stream until it calls [`Self::abandon`].
    pub(super) fn poll_outbound(&mut self, cx: &Context<'_>) -> Poll<Result<u32, Error>> {
        if self.is_closed {
            return Poll::Ready(Err(Error::Closed));
        }
        let Some(id) = self.next_id else { return Poll::Ready(Err(Error::Closed)) };
        if self.streams.len() >= limits::YAMUX_STREAMS {
            return wait(&mut self.opener, cx);
        }
        self.next_id = id.checked_add(2);
        self.streams.insert(id, StreamState::outbound());
        Poll::Ready(Ok(id))
    }

    /// Makes a stream bulk: it sends after the other streams, and its window may grow.
    pub(super) fn mark_bulk(&mut self, id: u32) {
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.demand.get_or_insert_default();
        }
        if !self.has_had_bulk() {
            self.round_trip = RoundTrip::Wanted;
        }
    }

    /// Whether any stream of this connection has ever been bulk.
    pub(super) fn has_had_bulk(&self) -> bool {
        self.round_trip != RoundTrip::Unneeded
    }

    /// Reads from a stream. A count of 0 means the end of the stream, unless `buf` is empty.
    pub(super) fn poll_read(&mut self, id: u32, cx: &Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        if buf.is_empty() {
            return Poll::Ready(Ok(0));
        }
        // What the other streams' windows have grown by is not available to this stream.
        let other_streams = self.streams.iter().filter(|(other, _)| bulk::IS_BUILT && **other != id);
        let max_window =
            self.max_bulk_window.saturating_sub(other_streams.map(|(_, other)| other.excess_window()).sum());
        let Some(stream) = self.streams.get_mut(&id) else { return Poll::Ready(Ok(0)) };
        let count = stream.read(buf);
        if count > 0 {
            if bulk::IS_BUILT
                && let Some(demand) = &mut stream.demand
                && let RoundTrip::Known(round_trip) = self.round_trip
                && let Some(now) = self.last_received_at
            {
                demand.on_read(count, round_trip, now);
                stream.bulk_window = demand.window().min(max_window) as u32;
            }
            if stream.window_update(self.is_crowded) > 0 {
                wake(&mut self.driver);
            }
            return Poll::Ready(Ok(count));
        }
        match stream.receiving {
            Receiving::Ended => Poll::Ready(Ok(0)),
            Receiving::Discarded => Poll::Ready(Err(reset("the stream was not read in time"))),
            Receiving::Open if self.is_closed => Poll::Ready(Err(reset("the connection is closed"))),
            Receiving::Open => wait(&mut stream.reader, cx),
        }
    }

    pub(super) fn poll_write(&mut self, id: u32, cx: &Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let stream = match self.streams.get_mut(&id) {
            Some(stream) if stream.sending == Sending::Open && !self.is_closed => stream,
            _ => return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
        };
        let count = stream.write(bytes, self.is_crowded);
        if count == 0 && !bytes.is_empty() {
            return wait(&mut stream.writer, cx);
        }
        wake(&mut self.driver);
        Poll::Ready(Ok(count))
    }

    /// Closes the writing direction of a stream, after the written data.
    pub(super) fn close_stream(&mut self, id: u32) {
        if let Some(stream) = self.streams.get_mut(&id)
            && stream.sending == Sending::Open
        {
            stream.sending = Sending::Ending(FIN);
            wake(&mut self.driver);
        }
    }

    /// Handles that the user has dropped the stream.
    pub(super) fn abandon(&mut self, id: u32) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.abandon();
        if stream.is_done() {
            self.remove(id);
        } else {
            wake(&mut self.driver);
        }
    }

    /// Resets the stream that holds the most data, and discards that data. Returns `false` if no stream holds
    /// any.
    pub(super) fn end_largest_stream(&mut self) -> bool {
        let largest = self.streams.iter_mut().max_by_key(|(_, stream)| stream.buffered_bytes());
        let Some((id, stream)) = largest.filter(|(_, stream)| stream.buffered_bytes() > 0) else {
            return false;
        };
        logs::debug!("stream {id} has {} unread bytes, and is reset", stream.buffered_bytes());
        stream.discard();
        wake(&mut stream.reader);
        wake(&mut stream.writer);
        wake(&mut self.driver);
        true
    }

    fn remove(&mut self, id: u32) {
        self.streams.remove(&id);
        wake(&mut self.opener);
    }
}

fn reset(why: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionReset, why)
}
