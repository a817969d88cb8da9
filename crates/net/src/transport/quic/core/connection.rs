//! The state of one QUIC connection, and the wakers of the tasks that wait for it.
//!
//! [`ConnectionState`] wraps quinn-proto's connection. The core feeds it datagrams and timeouts. The handles
//! `Connection` and `Stream` call its `poll_*` methods. The submodules add datagrams, HTTP/3 streams,
//! keep-alives, reports of poor performance, and the sizing of windows.

mod datagrams;
mod http3;
mod silence;
mod strain;
mod windows;

use std::{
    io,
    net::SocketAddr,
    task::{Context, Poll, Waker},
    time::Instant,
};

use quinn_proto::{
    Connection, ConnectionError, ConnectionEvent, ConnectionHandle, Dir, EndpointEvent, Event, FinishError,
    ReadError, ReadableError, Side, StreamEvent, StreamId, Transmit, VarInt, WriteError,
};
use rustls::pki_types::CertificateDer;
use warren_base::{
    flat::{FlatMap, FlatSet},
    logs,
    rate_limit::Bucket,
    task::wake,
};

pub(super) use self::silence::Silence;
use self::windows::Windows;
use super::unread::Unread;
use crate::{
    features,
    limits::BULK_WINDOW,
    transport::{STREAM_PACE, limits, waiting::wait},
    unread::Share,
};

/// The error code with which connections and streams are closed.
const NO_ERROR: VarInt = VarInt::from_u32(0);

pub(in crate::transport::quic) struct ConnectionState {
    pub(super) handle: ConnectionHandle,
    quic: Connection,
    /// The deadline of the handshake. `None` once the handshake is complete.
    handshake_deadline: Option<Instant>,
    /// Whether this is an inbound handshake that the core counts as half-open.
    is_half_open: bool,
    /// Why the connection has ended. `None` while it is being established or open.
    end_reason: Option<ConnectionError>,
    close: CloseState,
    /// Whether it is in the core's queue of connections that may send.
    pub(super) is_in_send_queue: bool,
    /// Whether something new to send has come up since the core last called `take_new_output`. Unlike
    /// `is_in_send_queue`, this is set by the connection, to ask the core for a place in that queue.
    has_new_output: bool,
    /// Whether quinn-proto's endpoint has forgotten the connection.
    pub(super) is_drained: bool,
    /// Whether the connection's owner has released it.
    pub(super) is_released: bool,
    /// The deadline in the core's timer table.
    deadline: Option<Instant>,
    /// The peer's latest address.
    remote: SocketAddr,
    /// Whether the peer's address has changed since [`Self::poll_change`] last reported it.
    has_moved: bool,
    /// The size of the latest received datagram, or 0 if none has arrived.
    last_datagram_bytes: usize,
    /// When the latest datagram was received. Methods without a `now` argument use it as the current time.
    last_received_at: Instant,
    /// Decides what is sent while the peer is silent, such as keep-alives.
    silence: Silence,
    /// An upper bound for the unread bytes of each stream.
    unread: Unread,
    /// The state of unreliable QUIC datagrams (RFC 9221).
    unreliable: datagrams::Unreliable,
    /// The state for sizing the windows, and for sharing the sending among the streams.
    windows: Windows,
    /// Detects poor performance. `None` until the peer is known.
    path_monitor: Option<strain::PathMonitor>,
    /// This connection's part of the budget for unread bytes. `None` until the handshake is complete.
    share: Option<Share>,
    /// Streams that this node has reset because the budget was exceeded, until they are dropped.
    discarded: FlatSet<StreamId>,
    /// The rate limiter for the streams that the peer opens.
    stream_rate: Option<Bucket>,
    waiters: Waiters,
}

/// The progress of closing the connection from this end.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CloseState {
    /// This end has not begun to close the connection.
    Open,
    /// The close was requested, but written data is sent first.
    Requested,
    /// CONNECTION_CLOSE is queued.
    Queued,
    Sent,
}

/// The waiting tasks. One for each purpose, as in the poll functions of libp2p and futures.
#[derive(Default)]
struct Waiters {
    /// Waits for the end of the handshake, a new address of the peer, or the end of the connection.
    change: Option<Waker>,
    /// Waits for an inbound stream.
    inbound: Option<Waker>,
    /// Waits for permission to open a stream.
    outbound: Option<Waker>,
    /// Waits until CONNECTION_CLOSE is sent.
    closed: Option<Waker>,
    readers: FlatMap<StreamId, Waker>,
    writers: FlatMap<StreamId, Waker>,
}

impl ConnectionState {
    /// Creates the state of an outbound connection, whose handshake begins now.
    pub(super) fn dialled(
        handle: ConnectionHandle,
        quic: Connection,
        silence: Silence,
        now: Instant,
    ) -> Self {
        ConnectionState {
            handle,
            remote: quic.remote_address(),
            quic,
            handshake_deadline: Some(now + limits::QUIC_HANDSHAKE_TIMEOUT),
            is_half_open: false,
            end_reason: None,
            close: CloseState::Open,
            is_in_send_queue: false,
            has_new_output: false,
            is_drained: false,
            is_released: false,
            deadline: None,
            has_moved: false,
            last_datagram_bytes: 0,
            last_received_at: now,
            silence,
            unread: Unread::default(),
            unreliable: Default::default(),
            windows: Windows::new(),
            path_monitor: None,
            share: None,
            discarded: FlatSet::default(),
            stream_rate: None,
            waiters: Waiters::default(),
        }
    }

    /// Creates the state of an inbound connection, which counts as half-open until its handshake ends.
    pub(super) fn accepted(
        handle: ConnectionHandle,
        quic: Connection,
        silence: Silence,
        now: Instant,
    ) -> Self {
        ConnectionState { is_half_open: true, ..ConnectionState::dialled(handle, quic, silence, now) }
    }

    pub(in crate::transport::quic) fn remote(&self) -> SocketAddr {
        self.remote
    }

    /// Returns the peer's certificates, or `None` before the handshake is complete.
    pub(in crate::transport::quic) fn peer_chain(&self) -> Option<Vec<CertificateDer<'static>>> {
        let identity = self.quic.crypto_session().peer_identity()?;
        identity.downcast().ok().map(|chain| *chain)
    }

    /// Returns `Ready` when the handshake is complete or has failed.
    pub(in crate::transport::quic) fn poll_connected(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), ConnectionError>> {
        match &self.end_reason {
            Some(error) => Poll::Ready(Err(error.clone())),
            None if self.handshake_deadline.is_none() => Poll::Ready(Ok(())),
            None => wait(&mut self.waiters.change, cx),
        }
    }

    /// Returns `Ready` when the peer has a new address, or the connection is lost.
    pub(in crate::transport::quic) fn poll_change(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<SocketAddr, ConnectionError>> {
        match &self.end_reason {
            Some(error) => Poll::Ready(Err(error.clone())),
            None if std::mem::take(&mut self.has_moved) => Poll::Ready(Ok(self.remote)),
            None => wait(&mut self.waiters.change, cx),
        }
    }

    /// Polls for a stream that the peer has opened. Closes the connection if the peer opens streams too fast.
    pub(in crate::transport::quic) fn poll_inbound(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<StreamId, ConnectionError>> {
        if let Some(stream) = self.quic.streams().accept(Dir::Bi) {
            // `take` returns `None` if the peer has no token left for another stream.
            self.stream_rate = STREAM_PACE.after_taking(self.stream_rate, self.last_received_at);
            if self.stream_rate.is_some() {
                return Poll::Ready(Ok(stream));
            }
            logs::debug!("{} opens streams too fast", self.remote);
            self.close();
        }
        match &self.end_reason {
            Some(error) => Poll::Ready(Err(error.clone())),
            None => wait(&mut self.waiters.inbound, cx),
        }
    }

    /// Opens a stream as soon as the peer permits one more.
    pub(in crate::transport::quic) fn poll_outbound(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<StreamId, ConnectionError>> {
        if let Some(error) = &self.end_reason {
            return Poll::Ready(Err(error.clone()));
        }
        match self.quic.streams().open(Dir::Bi) {
            Some(stream) => Poll::Ready(Ok(stream)),
            None => wait(&mut self.waiters.outbound, cx),
        }
    }

    /// Closes the connection, after sending as much of the written data as flow control permits at once.
    /// Returns `Ready` when CONNECTION_CLOSE was sent, which happens only once.
    pub(in crate::transport::quic) fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        // A connection that has ended without a close from this end has nothing to send.
        let has_ended_otherwise = self.end_reason.is_some() && self.close == CloseState::Open;
        if self.close == CloseState::Sent || has_ended_otherwise {
            return Poll::Ready(());
        }
        self.close();
        wait(&mut self.waiters.closed, cx)
    }

    /// Starts counting the connection's unread data against the budget.
    pub(in crate::transport::quic) fn set_share(&mut self, share: Share) {
        share.set(self.unread());
        self.share = Some(share);
    }

    /// Returns an upper bound for the bytes that this node has not read.
    pub(in crate::transport::quic) fn unread(&self) -> usize {
        // `self.unread` overestimates each stream. The result is capped because, with a large window, the
        // overestimates for several streams would add up to the whole budget.
        self.unread.sum().max(self.windows.backlog).min(BULK_WINDOW)
    }

    /// Resets the stream with the most unread data, and discards that data. If no stream has any, falls back
    /// to [`Self::end_backlog`], which closes a connection that has a backlog. Returns `false` if there was
    /// nothing to free.
    pub(in crate::transport::quic) fn end_largest_stream(&mut self) -> bool {
        let Some(stream) = self.unread.largest() else { return self.end_backlog() };
        self.clear_unread(stream);
        logs::debug!("{} fills {stream}, which is not read in time: it is reset", self.remote);
        // An error means that this direction has ended already.
        let _ = self.quic.recv_stream(stream).stop(NO_ERROR);
        let _ = self.quic.send_stream(stream).reset(NO_ERROR);
        self.has_new_output = true;
        self.discarded.insert(stream);
        wake(&mut self.waiters.readers.remove(&stream));
        wake(&mut self.waiters.writers.remove(&stream));
        true
    }

    fn clear_unread(&mut self, stream: StreamId) {
        let count = self.unread.clear(stream);
        self.shrink_backlog(count);
        self.report_unread();
    }

    /// Reports the current amount of unread data to the budget.
    fn report_unread(&self) {
        if let Some(share) = &self.share {
            share.set(self.unread());
        }
    }

    /// Reads the available data of a stream. A count of 0 means the end of the stream, unless `buf` is empty.
    pub(in crate::transport::quic) fn poll_read(
        &mut self,
        stream: StreamId,
        cx: &mut Context<'_>,
        buf: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        if self.discarded.contains(&stream) {
            return Poll::Ready(Err(reset("the stream was not read in time")));
        }
        let mut recv = self.quic.recv_stream(stream);
        // `true` asks for the data in order.
        let mut chunks = match recv.read(true) {
            Ok(chunks) => chunks,
            Err(ReadableError::ClosedStream | ReadableError::IllegalOrderedRead) => {
                return Poll::Ready(Ok(0));
            }
        };
        let mut count = 0;
        let read_error = loop {
            if count == buf.len() {
                break None;
            }
            match chunks.next(buf.len() - count) {
                Ok(Some(chunk)) => {
                    buf[count..count + chunk.bytes.len()].copy_from_slice(&chunk.bytes);
                    count += chunk.bytes.len();
                }
                Ok(None) => break None,
                Err(error) => break Some(error),
            }
        };
        self.has_new_output |= chunks.finalize().should_transmit();
        // A short read has emptied the stream, so the estimate of its unread bytes can return to zero.
        if count < buf.len() {
            self.unread.clear(stream);
        } else {
            self.unread.read(stream, count);
        }
        self.on_read(stream, count);
        self.report_unread();
        match (read_error, &self.end_reason) {
            (Some(ReadError::Reset(_)), _) if count == 0 => {
                Poll::Ready(Err(reset("the peer reset the stream")))
            }
            (Some(ReadError::Blocked), None) if count == 0 => {
                wait_in(&mut self.waiters.readers, stream, cx);
                Poll::Pending
            }
            // Data that arrived before the end of the connection is read first.
            (Some(ReadError::Blocked), Some(error)) if count == 0 => Poll::Ready(Err(error.clone().into())),
            _ => Poll::Ready(Ok(count)),
        }
    }

    pub(in crate::transport::quic) fn poll_write(
        &mut self,
        stream: StreamId,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if let Some(error) = &self.end_reason {
            return Poll::Ready(Err(error.clone().into()));
        }
        // A stream that writes faster than the path carries has to let the other writers run first.
        if self.must_yield(stream) {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        match self.write(stream, bytes) {
            Ok(count) => {
                self.has_new_output = true;
                if count > 0
                    && let Some(monitor) = &mut self.path_monitor
                {
                    monitor.on_written();
                }
                Poll::Ready(Ok(count))
            }
            Err(WriteError::Blocked) => {
                wait_in(&mut self.waiters.writers, stream, cx);
                Poll::Pending
            }
            Err(WriteError::Stopped(_)) => Poll::Ready(Err(reset("the peer stopped reading"))),
            Err(WriteError::ClosedStream) => Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
        }
    }

    /// Closes the writing direction of a stream, after the written data.
    pub(in crate::transport::quic) fn finish(&mut self, stream: StreamId) -> io::Result<()> {
        if let Some(error) = &self.end_reason {
            return Err(error.clone().into());
        }
        self.finish_or_reset(stream);
        Ok(())
    }

    /// Forgets a stream. With `stop_reading`, asks the peer to stop sending. With `finish_writing`, closes
    /// the writing direction.
    ///
    /// Written data is still delivered, followed by the end of the stream, because protocols such as Kademlia
    /// drop a stream right after their last message.
    pub(in crate::transport::quic) fn drop_stream(
        &mut self,
        stream: StreamId,
        stop_reading: bool,
        finish_writing: bool,
    ) {
        self.waiters.readers.remove(&stream);
        self.waiters.writers.remove(&stream);
        self.discarded.remove(&stream);
        self.forget_bulk(stream);
        self.clear_unread(stream);
        // An error means that this direction has ended already.
        if stop_reading && self.quic.recv_stream(stream).stop(NO_ERROR).is_ok() {
            self.has_new_output = true;
        }
        if finish_writing {
            self.finish_or_reset(stream);
        }
    }

    /// Closes the writing direction of a stream: normally after the written data, but with a reset if the
    /// peer has stopped reading.
    fn finish_or_reset(&mut self, stream: StreamId) {
        let mut send = self.quic.send_stream(stream);
        self.has_new_output |= match send.finish() {
            Ok(()) => true,
            // A peer that stopped reading still needs the end of the stream: it waits for it (RFC 9000, section 3.5).
            Err(FinishError::Stopped(_)) => send.reset(NO_ERROR).is_ok(),
            Err(FinishError::ClosedStream) => false,
        };
    }

    /// Returns whether there is something new to send since the previous call.
    pub(super) fn take_new_output(&mut self) -> bool {
        std::mem::take(&mut self.has_new_output)
    }

    /// Handles the event that the endpoint made of a received datagram of `bytes` bytes.
    pub(super) fn handle_datagram(&mut self, now: Instant, event: ConnectionEvent, bytes: usize) {
        self.last_received_at = now;
        self.last_datagram_bytes = bytes;
        self.quic.handle_event(event);
        self.on_peer_datagram(now);
        if let Some(monitor) = &mut self.path_monitor {
            monitor.on_received(bytes, now);
        }
    }

    pub(super) fn handle_event(&mut self, event: ConnectionEvent) {
        self.quic.handle_event(event);
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        self.deadline = None;
        self.quic.handle_timeout(now);
        self.poll_keep_alive(now);
        self.poll_stall(now);
        if self.handshake_deadline.is_some_and(|deadline| deadline <= now) {
            self.mark_lost(ConnectionError::TimedOut);
            self.close();
        }
    }

    pub(super) fn poll_endpoint_event(&mut self) -> Option<EndpointEvent> {
        if self.is_drained {
            return None;
        }
        let event = self.quic.poll_endpoint_events()?;
        self.is_drained = event.is_drained();
        Some(event)
    }

    pub(super) fn poll_transmit(
        &mut self,
        now: Instant,
        segments: usize,
        buf: &mut Vec<u8>,
    ) -> Option<Transmit> {
        // Check the connection's counters for signs of a poor path (`strain.rs`).
        self.read_gauge(now);
        loop {
            if let Some(transmit) = self.next_datagrams(now, segments, buf) {
                if let Some(monitor) = &mut self.path_monitor {
                    monitor.on_sent(&transmit, now);
                }
                return Some(transmit);
            }
            // All data that can be sent is out, so a requested close advances by one step.
            match self.close {
                CloseState::Requested => {
                    self.quic.close(now, NO_ERROR, bytes::Bytes::new());
                    self.close = CloseState::Queued;
                }
                CloseState::Queued => {
                    self.close = CloseState::Sent;
                    wake(&mut self.waiters.closed);
                    return None;
                }
                CloseState::Open | CloseState::Sent => return None,
            }
        }
    }

    /// Handles the events of quinn-proto.
    pub(super) fn poll_events(&mut self) {
        self.update_send_window();
        while let Some(event) = self.quic.poll() {
            self.on_event(event);
        }
        if features::DATAGRAMS {
            self.poll_datagrams();
        }
        if self.remote != self.quic.remote_address() {
            self.remote = self.quic.remote_address();
            self.has_moved = true;
            wake(&mut self.waiters.change);
        }
    }

    /// Returns `true` once, when an inbound handshake has succeeded or failed.
    pub(super) fn take_end_of_handshake(&mut self) -> bool {
        let is_handshake_over = self.handshake_deadline.is_none() || self.end_reason.is_some();
        if !self.is_half_open || !is_handshake_over {
            return false;
        }
        self.is_half_open = false;
        true
    }

    pub(super) fn is_half_open(&self) -> bool {
        self.is_half_open
    }

    /// Recomputes the connection's deadline. Returns the previous deadline, which is in the core's timer
    /// table, and the new one.
    pub(super) fn update_deadline(&mut self) -> (Option<Instant>, Option<Instant>) {
        let previous = self.deadline;
        // These are the timers that this type keeps in addition to quinn-proto's.
        let extra_deadline = if self.end_reason.is_none() {
            [self.handshake_deadline, self.silence_deadline(), self.stall_deadline()]
                .into_iter()
                .flatten()
                .min()
        } else {
            None
        };
        self.deadline = if self.is_drained {
            None
        } else {
            self.quic.poll_timeout().into_iter().chain(extra_deadline).min()
        };
        (previous, self.deadline)
    }

    /// Handles that the owner has dropped the connection, and closes it if it is still open.
    pub(super) fn release(&mut self) {
        self.is_released = true;
        // Once the owner is gone, nobody can reset these streams to meet the budget. So their data is
        // discarded now if more than half of the budget is used.
        if self.share.as_ref().is_some_and(|share| share.budget().is_crowded()) {
            while self.end_largest_stream() {}
        }
        if self.end_reason.is_none() {
            self.close();
        }
    }

    /// Ends the connection without notifying the peer.
    pub(super) fn end(&mut self) {
        self.mark_lost(ConnectionError::LocallyClosed);
        self.is_drained = true;
        self.deadline = None;
        self.close = CloseState::Sent;
        wake(&mut self.waiters.closed);
    }

    /// Starts a migration to a new local address, and returns `true`, if this is an established connection
    /// that we dialled.
    pub(super) fn migrate(&mut self) -> bool {
        let is_established = self.handshake_deadline.is_none() && self.end_reason.is_none();
        let can_migrate = is_established && self.quic.side() == Side::Client;
        if can_migrate {
            self.quic.local_address_changed();
        }
        can_migrate
    }

    fn on_event(&mut self, event: Event) {
        if features::WEBTRANSPORT && self.discard_http3(&event) {
            return;
        }
        match event {
            Event::Connected => {
                self.handshake_deadline = None;
                self.begin_keep_alive();
                wake(&mut self.waiters.change);
            }
            Event::ConnectionLost { reason } => self.on_lost(reason),
            Event::Stream(StreamEvent::Opened { .. }) => wake(&mut self.waiters.inbound),
            Event::Stream(StreamEvent::Available { .. }) => wake(&mut self.waiters.outbound),
            Event::Stream(StreamEvent::Readable { id }) => {
                self.unread.receive(id, self.last_datagram_bytes, self.receive_window());
                self.report_unread();
                self.on_readable();
                wake(&mut self.waiters.readers.remove(&id));
            }
            Event::Stream(
                StreamEvent::Writable { id } | StreamEvent::Stopped { id, .. } | StreamEvent::Finished { id },
            ) => wake(&mut self.waiters.writers.remove(&id)),
            Event::HandshakeDataReady | Event::DatagramReceived | Event::DatagramsUnblocked => {}
        }
    }

    /// Requests the close, and fails the waiting tasks. `poll_transmit` sends CONNECTION_CLOSE afterwards.
    pub(super) fn close(&mut self) {
        if self.close == CloseState::Open {
            self.close = CloseState::Requested;
            self.has_new_output = true;
            self.mark_lost(ConnectionError::LocallyClosed);
        }
    }

    /// Marks the connection as lost, and wakes its tasks. Only the first reason is kept.
    fn mark_lost(&mut self, reason: ConnectionError) {
        if self.end_reason.is_none() {
            self.end_reason = Some(reason);
            self.waiters.wake_all();
        }
    }
}

impl Waiters {
    /// Wakes all tasks except the one that waits for CONNECTION_CLOSE to be sent.
    fn wake_all(&mut self) {
        for waker in [&mut self.change, &mut self.inbound, &mut self.outbound] {
            wake(waker);
        }
        for wakers in [&mut self.readers, &mut self.writers] {
            for waker in std::mem::take(wakers).values() {
                waker.wake_by_ref();
            }
        }
    }
}

fn reset(why: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionReset, why)
}

/// Stores the waker of the current task for `stream`.
fn wait_in(wakers: &mut FlatMap<StreamId, Waker>, stream: StreamId, cx: &Context<'_>) {
    match wakers.get_mut(&stream) {
        Some(waker) => waker.clone_from(cx.waker()),
        None => wakers.insert(stream, cx.waker().clone()),
    }
}
