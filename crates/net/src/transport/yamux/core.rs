//! One connection as values: bytes and times go in, frames come out. Streams read and write here. No clock, no socket.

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
    /// The number of the next stream that this node opens. `None`: there are no more.
    next_id: Option<u32>,
    /// Streams that the peer opened and this node has not accepted yet.
    arrivals: VecDeque<u32>,
    /// Streams that the peer opened beyond the limit, until their reset is sent.
    refused: Vec<u32>,
    pace: Option<Bucket>,
    input: ReadState,
    /// The stream of the last frame, of the others and of the bulk streams. They take turns.
    turns: [u32; 2],
    /// The value of a ping that is to be answered. Of several, the last.
    pong: Option<u32>,
    /// A ping of this node is to be sent.
    has_ping: bool,
    /// The connection has ended, or is about to: what was received can still be read.
    is_over: bool,
    /// The peer is to learn that, after everything else.
    farewell: bool,
    /// Whether the budget of unread bytes is scarce.
    pub(super) is_crowded: bool,
    /// What the budget allows for the windows of all bulk streams. Unit: bytes.
    pub(super) bulk_room: usize,
    /// When bytes were last received.
    received: Option<Instant>,
    round_trip: RoundTrip,
    /// The task that sends and receives. The first caller with work for it wakes it.
    driver: Option<Waker>,
    /// Waits for a stream that the peer opens.
    acceptor: Option<Waker>,
    /// Waits until there is room for one more stream.
    opener: Option<Waker>,
}

/// Measured by one ping, when the first stream becomes bulk and before it fills any queue.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RoundTrip {
    Unneeded,
    Wanted,
    Asked(Instant),
    Known(Duration),
}

/// What is being received.
enum ReadState {
    /// So many bytes of a header.
    Header([u8; HEADER_BYTES], usize),
    Data {
        stream: u32,
        left: u32,
        /// No more data follows on this stream.
        is_last: bool,
    },
}

const EMPTY: ReadState = ReadState::Header([0; HEADER_BYTES], 0);

impl Core {
    pub(super) fn new(is_client: bool) -> Self {
        Core {
            is_client,
            streams: FlatMap::default(),
            next_id: Some(if is_client { 1 } else { 2 }),
            arrivals: VecDeque::new(),
            refused: Vec::new(),
            pace: None,
            input: EMPTY,
            turns: [0; 2],
            pong: None,
            has_ping: false,
            is_over: false,
            farewell: false,
            is_crowded: false,
            bulk_room: 0,
            received: None,
            round_trip: RoundTrip::Unneeded,
            driver: None,
            acceptor: None,
            opener: None,
        }
    }

    /// Memory of the unread data. Unit: bytes.
    pub(super) fn unread(&self) -> usize {
        self.streams.values().map(StreamState::unread).sum()
    }

    /// Handles received bytes. Returns the number of frames that began.
    ///
    /// # Errors
    /// If the peer ends the connection, or violates the protocol. [`Self::end`] has to follow.
    pub(super) fn receive(&mut self, now: Instant, mut bytes: &[u8]) -> Result<usize, Error> {
        self.received = Some(now);
        if bulk::IS_BUILT && self.round_trip == RoundTrip::Wanted {
            self.round_trip = RoundTrip::Asked(now);
            self.has_ping = true;
        }
        let mut frames = 0;
        while !bytes.is_empty() {
            match &mut self.input {
                ReadState::Header(header, filled) => {
                    let (taken, rest) = bytes.split_at(bytes.len().min(HEADER_BYTES - *filled));
                    header[*filled..*filled + taken.len()].copy_from_slice(taken);
                    *filled += taken.len();
                    bytes = rest;
                    if *filled == HEADER_BYTES {
                        let header = Header::decode(*header)?;
                        self.input = EMPTY;
                        self.on_header(now, header)?;
                        frames += 1;
                    }
                }
                ReadState::Data { stream, left, is_last } => {
                    let (taken, rest) = bytes.split_at(bytes.len().min(*left as usize));
                    bytes = rest;
                    *left -= taken.len() as u32;
                    let id = *stream;
                    let is_end = *is_last && *left == 0;
                    if *left == 0 {
                        self.input = EMPTY;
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
                self.pong = Some(header.length);
                Ok(())
            }
            Kind::Ping => {
                if let (true, RoundTrip::Asked(asked)) = (bulk::IS_BUILT, self.round_trip) {
                    self.round_trip = RoundTrip::Known(now.saturating_duration_since(asked));
                }
                Ok(())
            }
            Kind::GoAway if header.length == NORMAL => Err(Error::Closed),
            Kind::GoAway => Err(Error::GoAway(header.length)),
        }
    }

    /// Frames for a stream that this node does not have are ignored: it may have ended here while they were on their way.
    fn on_stream(&mut self, now: Instant, header: Header) -> Result<(), Error> {
        let Header { kind, flags, stream: id, length } = header;
        if flags & SYN != 0 {
            self.on_syn(now, id)?;
        }
        if flags & RST != 0 {
            self.on_rst(id);
        }
        let is_last = flags & FIN != 0;
        if kind == Kind::Data && length > 0 {
            if let Some(stream) = self.streams.get_mut(&id) {
                stream.begin_data(length).map_err(|promised| Error::Window {
                    stream: id,
                    length,
                    promised,
                })?;
            } else if !self.refused.contains(&id) && self.refused.len() < limits::YAMUX_STREAMS {
                // It has ended here. The peer is notified, or it would wait for the room to send more.
                self.refused.push(id);
            }
            self.input = ReadState::Data { stream: id, left: length, is_last };
            return Ok(());
        }
        if let Some(stream) = self.streams.get_mut(&id)
            && kind == Kind::WindowUpdate
        {
            stream.add_credit(length);
            wake(&mut stream.writer);
        }
        if is_last {
            self.on_fin(id);
        }
        Ok(())
    }

    fn on_syn(&mut self, now: Instant, id: u32) -> Result<(), Error> {
        let is_theirs = id != 0 && id.is_multiple_of(2) == self.is_client;
        if !is_theirs || self.streams.contains_key(&id) {
            return Err(Error::Stream(id));
        }
        self.pace = Some(STREAM_PACE.take(self.pace, now).ok_or(Error::Pace)?);
        if self.streams.len() < limits::YAMUX_STREAMS {
            self.streams.insert(id, StreamState::inbound());
            self.arrivals.push_back(id);
            wake(&mut self.acceptor);
        } else if self.refused.len() < limits::YAMUX_STREAMS {
            logs::debug!("refused a stream: its connection has {} already", limits::YAMUX_STREAMS);
            self.refused.push(id);
        } else {
            // The peer does not even read that it is refused.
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

    /// What the stream received before can still be read.
    fn on_rst(&mut self, id: u32) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.end_sending();
        if stream.receiving == Receiving::Open {
            stream.receiving = Receiving::Ended;
        }
        wake(&mut stream.reader);
        wake(&mut stream.writer);
        // One that this node has not accepted yet need not be.
        let is_new = self.arrivals.contains(&id);
        self.arrivals.retain(|arrival| *arrival != id);
        if is_new || stream.is_done() {
            self.remove(id);
        }
    }

    /// The next frame to send. Waits for one, until [`Self::close`] was called and all is sent.
    pub(super) fn poll_frame(&mut self, cx: &Context<'_>) -> Poll<Option<Vec<u8>>> {
        let frame = self.next_frame();
        if frame.is_none() && !self.is_over {
            return wait(&mut self.driver, cx);
        }
        Poll::Ready(frame)
    }

    fn next_frame(&mut self) -> Option<Vec<u8>> {
        if let Some(value) = self.pong.take() {
            return Some(Header::of_connection(Kind::Ping, ACK, value).encode().into());
        }
        if bulk::IS_BUILT && std::mem::take(&mut self.has_ping) {
            return Some(Header::of_connection(Kind::Ping, SYN, 0).encode().into());
        }
        if let Some(stream) = self.refused.pop() {
            return Some(Header { kind: Kind::Data, flags: RST, stream, length: 0 }.encode().into());
        }
        let waiting = self.streams.iter().filter(|(_, stream)| stream.has_frame(self.is_crowded));
        // The next one after the last of its kind, around the circle of numbers.
        let next = waiting.map(|(id, stream)| (*id, bulk::IS_BUILT && stream.demand.is_some())).min_by_key(
            |&(id, is_bulk)| (is_bulk, id.wrapping_sub(self.turns[usize::from(is_bulk)]).wrapping_sub(1)),
        );
        let Some(((id, is_bulk), stream)) =
            next.and_then(|next| Some((next, self.streams.get_mut(&next.0)?)))
        else {
            let is_last = std::mem::take(&mut self.farewell);
            return is_last.then(|| Header::of_connection(Kind::GoAway, 0, NORMAL).encode().into());
        };
        self.turns[usize::from(is_bulk)] = id;
        let frame = stream.next_frame(id, self.is_crowded);
        // Its writer has room again.
        wake(&mut stream.writer);
        if stream.is_done() {
            self.remove(id);
        }
        Some(frame)
    }

    /// Ends the connection after all that was written. Streams can still read what was received.
    pub(super) fn close(&mut self) {
        if !self.is_over {
            self.farewell = true;
            self.finish();
        }
    }

    /// Ends the connection at once.
    pub(super) fn end(&mut self) {
        for stream in self.streams.values_mut() {
            stream.end_sending();
        }
        self.pong = None;
        self.has_ping = false;
        self.farewell = false;
        self.refused.clear();
        self.finish();
    }

    fn finish(&mut self) {
        self.is_over = true;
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

    /// A stream that the peer opened. It belongs to the caller until [`Self::abandon`].
    pub(super) fn poll_inbound(&mut self, cx: &Context<'_>) -> Poll<Result<u32, Error>> {
        match self.arrivals.pop_front() {
            Some(id) => Poll::Ready(Ok(id)),
            None if self.is_over => Poll::Ready(Err(Error::Closed)),
            None => wait(&mut self.acceptor, cx),
        }
    }

    /// A new stream, when there is room for one more. The peer learns of it by its first frame. Likewise.
    pub(super) fn poll_outbound(&mut self, cx: &Context<'_>) -> Poll<Result<u32, Error>> {
        let Some(id) = self.next_id.filter(|_| !self.is_over) else { return Poll::Ready(Err(Error::Closed)) };
        if self.streams.len() >= limits::YAMUX_STREAMS {
            return wait(&mut self.opener, cx);
        }
        self.next_id = id.checked_add(2);
        self.streams.insert(id, StreamState::outbound());
        Poll::Ready(Ok(id))
    }

    pub(super) fn mark_bulk(&mut self, id: u32) {
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.demand.get_or_insert_default();
        }
        if !self.has_had_bulk() {
            self.round_trip = RoundTrip::Wanted;
        }
    }

    pub(super) fn has_had_bulk(&self) -> bool {
        self.round_trip != RoundTrip::Unneeded
    }

    /// 0 bytes are the end of the stream, unless `buf` is empty.
    pub(super) fn poll_read(&mut self, id: u32, cx: &Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
        let others = self.streams.iter().filter(|(other, _)| bulk::IS_BUILT && **other != id);
        let room = self.bulk_room.saturating_sub(others.map(|(_, other)| other.beyond_usual()).sum());
        let Some(stream) = self.streams.get_mut(&id).filter(|_| !buf.is_empty()) else {
            return Poll::Ready(Ok(0));
        };
        let count = stream.read(buf);
        if count > 0 {
            if let (true, Some(demand), RoundTrip::Known(round_trip), Some(now)) =
                (bulk::IS_BUILT, &mut stream.demand, self.round_trip, self.received)
            {
                demand.on_read(count, round_trip, now);
                stream.grown = demand.window().min(room) as u32;
            }
            if stream.due(self.is_crowded) > 0 {
                wake(&mut self.driver);
            }
            return Poll::Ready(Ok(count));
        }
        match stream.receiving {
            Receiving::Ended => Poll::Ready(Ok(0)),
            Receiving::Discarded => Poll::Ready(Err(reset("the stream was not read in time"))),
            Receiving::Open if self.is_over => Poll::Ready(Err(reset("the connection is closed"))),
            Receiving::Open => wait(&mut stream.reader, cx),
        }
    }

    pub(super) fn poll_write(&mut self, id: u32, cx: &Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let stream = self.streams.get_mut(&id).filter(|stream| stream.sending == Sending::Open);
        let Some(stream) = stream.filter(|_| !self.is_over) else {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        };
        let count = stream.write(bytes, self.is_crowded);
        if count == 0 && !bytes.is_empty() {
            return wait(&mut stream.writer, cx);
        }
        wake(&mut self.driver);
        Poll::Ready(Ok(count))
    }

    /// Ends the writing direction, after the written data.
    pub(super) fn close_stream(&mut self, id: u32) {
        if let Some(stream) = self.streams.get_mut(&id)
            && stream.sending == Sending::Open
        {
            stream.sending = Sending::Ending(FIN);
            wake(&mut self.driver);
        }
    }

    /// The user has dropped the stream.
    pub(super) fn abandon(&mut self, id: u32) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.abandon();
        if stream.is_done() {
            self.remove(id);
        } else {
            wake(&mut self.driver);
        }
    }

    /// Discards the unread data of the stream with most, and resets it. `false`: there is none.
    pub(super) fn end_largest_stream(&mut self) -> bool {
        let largest = self.streams.iter_mut().max_by_key(|(_, stream)| stream.unread());
        let Some((id, stream)) = largest.filter(|(_, stream)| stream.unread() > 0) else { return false };
        logs::debug!("stream {id} has {} unread bytes, and is reset", stream.unread());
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
