//! The task that moves datagrams between the UDP sockets and their state machines, and runs their timers.
//!
//! One [`Driver`] serves all sockets of a transport, with an [`EndpointDriver`] for each. An endpoint is a
//! socket together with its core. STUN, hole punching and BitTorrent's mainline DHT share the sockets, and
//! the driver passes their datagrams to the queues in `endpoint/demux.rs`.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Instant,
};

use futures::{FutureExt, StreamExt, stream::FuturesUnordered};
use quinn_proto::Transmit;
use warren_base::{delay::Delay, logs};

use super::{
    endpoint::{Endpoint, EndpointState, demux::DatagramKind},
    socket::Receiver,
};
use crate::{features, transport::limits};

/// A system call that moves at least this many bytes indicates a transfer. It is more than a handshake or a
/// usual message.
const QUIC_BUSY_BYTES: usize = 4096;

/// A transfer counts as over after this many turns (polls of an `EndpointDriver`) in which no system call has
/// moved [`QUIC_BUSY_BYTES`]. One is too few, since some turns of a transfer handle only an acknowledgement.
const QUIC_BUSY_TURNS: u8 = 8;

/// The future that does all I/O of a QUIC transport.
///
/// It has to run as a task beside the swarm for as long as the transport is used. It completes when the
/// transport is dropped and the last connection has been closed and drained, which takes some round trips
/// after its close.
#[must_use = "nothing is sent or received unless this future runs"]
pub struct Driver {
    /// New sockets. There is one for each listener and each dial with its own port, which the swarm limits.
    new_endpoints: Pin<Box<async_channel::Receiver<Arc<Endpoint>>>>,
    /// The drivers of the open sockets. Only those that were woken are polled.
    running: FuturesUnordered<EndpointDriver>,
}

impl Driver {
    pub(super) fn new(new_endpoints: async_channel::Receiver<Arc<Endpoint>>) -> Self {
        Driver { new_endpoints: Box::pin(new_endpoints), running: FuturesUnordered::new() }
    }
}

impl Future for Driver {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let is_transport_dropped = loop {
            match self.new_endpoints.poll_next_unpin(cx) {
                Poll::Ready(Some(endpoint)) => self.running.push(EndpointDriver::new(endpoint)),
                Poll::Ready(None) => break true,
                Poll::Pending => break false,
            }
        };
        while let Poll::Ready(Some(())) = self.running.poll_next_unpin(cx) {}
        if is_transport_dropped && self.running.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    }
}

/// Drives one socket. Each poll is one turn, which does a bounded amount of receiving, timer handling and
/// sending.
///
/// Waiting for the socket or the timer costs ten system calls and two thread switches. So during a transfer,
/// the driver does all other work before the call that may find the socket empty: by then the next datagram
/// has often arrived.
struct EndpointDriver {
    endpoint: Arc<Endpoint>,
    receiver: Receiver,
    /// The datagrams to send, written by the core.
    send_buffer: Vec<u8>,
    /// The destination and size of the datagrams in `send_buffer`, while they wait for room in the socket.
    unsent: Option<Transmit>,
    timer: Delay,
    /// The number of receive errors in a row.
    consecutive_errors: usize,
    /// After too many errors, no datagrams are received until this time.
    paused_until: Option<Instant>,
    /// The number of further turns for which a transfer is assumed to be in progress.
    busy_turns: u8,
}

impl EndpointDriver {
    fn new(endpoint: Arc<Endpoint>) -> Self {
        EndpointDriver {
            receiver: Receiver::new(&endpoint.socket),
            endpoint,
            send_buffer: Vec::new(),
            unsent: None,
            timer: Delay::never(),
            consecutive_errors: 0,
            paused_until: None,
            busy_turns: 0,
        }
    }

    /// Receives a bounded number of datagrams. Returns `true` if there may be more.
    fn receive(&mut self, state: &mut EndpointState, now: Instant, cx: &mut Context<'_>) -> bool {
        if self.paused_until.is_some_and(|until| now < until) {
            return false;
        }
        self.paused_until = None;
        let Endpoint { socket, sockets, .. } = &*self.endpoint;
        for _ in 0..limits::QUIC_RECEIVE_CALLS {
            let mut datagram_count = 0;
            let mut received_bytes = 0;
            let polled = self.receiver.poll(socket, cx, |meta, bytes| {
                datagram_count += 1;
                received_bytes += bytes.len();
                match DatagramKind::of(bytes) {
                    Some(kind) => sockets.deliver(kind, meta, socket.local, bytes),
                    // KRPC is the protocol of the mainline DHT.
                    None if features::MAINLINE && sockets.deliver_krpc(meta, socket.local, bytes) => {}
                    None => state.core.handle_datagram(now, meta, bytes),
                }
            });
            if received_bytes >= QUIC_BUSY_BYTES {
                self.busy_turns = QUIC_BUSY_TURNS;
            }
            match polled {
                Poll::Pending => return false,
                Poll::Ready(Ok(())) => {
                    self.consecutive_errors = 0;
                    // The call did not fill all buffers, so the socket is probably empty. During a transfer,
                    // do the turn's other work before asking it again.
                    if self.busy_turns > 0 && datagram_count < limits::QUIC_RECEIVE_BUFFERS {
                        break;
                    }
                }
                Poll::Ready(Err(error)) => {
                    logs::debug!("receiving on UDP {}: {error}", socket.local);
                    self.consecutive_errors += 1;
                    if self.consecutive_errors >= limits::QUIC_RECEIVE_ERRORS {
                        self.paused_until = Some(now + limits::QUIC_RECEIVE_PAUSE);
                        return false;
                    }
                }
            }
        }
        true
    }

    /// Sends a bounded number of datagrams. Returns `true` if there may be more and the socket is not full.
    fn send(&mut self, state: &mut EndpointState, now: Instant, cx: &mut Context<'_>) -> bool {
        let socket = &self.endpoint.socket;
        for _ in 0..limits::QUIC_SEND_CALLS {
            if self.unsent.is_none() {
                self.send_buffer.clear();
                self.unsent = state.core.poll_transmit(now, socket.segments(), &mut self.send_buffer);
            }
            let Some(transmit) = &self.unsent else { return false };
            if socket.poll_send(cx, transmit, &self.send_buffer).is_pending() {
                return false;
            }
            if transmit.size >= QUIC_BUSY_BYTES {
                self.busy_turns = QUIC_BUSY_TURNS;
            }
            self.unsent = None;
        }
        true
    }

    /// Sets the timer to `due`, or to the end of the pause if that is earlier. Returns `true` if that time
    /// has passed already.
    fn set_timer(&mut self, due: Option<Instant>, cx: &mut Context<'_>) -> bool {
        let Some(due) = due.into_iter().chain(self.paused_until).min() else { return false };
        self.timer.set(Some(due));
        self.timer.poll_unpin(cx).is_ready()
    }
}

impl Drop for EndpointDriver {
    /// Wakes all tasks that wait for this socket.
    fn drop(&mut self) {
        self.endpoint.lock().end();
    }
}

impl Future for EndpointDriver {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = &mut *self;
        let endpoint = Arc::clone(&this.endpoint);
        let mut state = endpoint.lock();
        state.park_driver(cx);
        this.busy_turns = this.busy_turns.saturating_sub(1);
        // During a transfer, send before receiving, which gives the next datagram time to arrive.
        if this.busy_turns > 0 && state.core.wants_transmit() {
            // The result is ignored, since the later call of `send` reports whether there is more.
            this.send(&mut state, Instant::now(), cx);
        }
        let now = Instant::now();
        let may_receive_more = this.receive(&mut state, now, cx);
        state.core.handle_timeout(now);
        let may_send_more = this.send(&mut state, now, cx);
        state.wake_transport();
        if this.unsent.is_none() && state.is_done() {
            state.end();
            return Poll::Ready(());
        }
        // The timer is needed only if the driver is going to wait.
        let has_more_work =
            may_receive_more || may_send_more || this.set_timer(state.core.poll_timeout(), cx);
        drop(state);
        // Reset streams if all connections together hold too many unread bytes. The endpoint's lock must be
        // released first.
        endpoint.budget.enforce();
        if has_more_work {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}
