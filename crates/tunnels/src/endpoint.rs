//! The local socket of a tunnel's channel. A *call* is a channel to a service that a frontend provides.
//!
//! At the initiator, which opens the channel, a frontend supplies the socket. At the responder, the socket is
//! connected to a port, or is one of a pair whose other half goes to the frontend that serves the call. For
//! requests, a [`Duplex`] in memory takes the socket's place. The driver polls a [`TunnelEnd`] to copy bytes between
//! its socket and its [`Channel`]. `datagrams` does that for UDP, and `connecting` connects the socket to a port.

mod connecting;
mod datagrams;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;

use std::{
    io,
    sync::Arc,
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use libp2p::PeerId;
use socket2::{Domain, Socket, Type};
use warren_model::{Port, features};
use warren_net::internal::transport::Route;

pub(crate) use self::connecting::{Target, on_other_loopback};
use self::{connecting::Alternatives, datagrams::Flow};
use crate::{
    channel::{Call, Calls, Failure, OpenChannel, Reason, Stage},
    duplex::Duplex,
    error::TunnelError,
    limits::{self, TUNNEL_CALLS},
    refusal::refusal,
    session::{Channel, SendLog},
    settings::Service,
};

/// Timeout for connecting to a device in a subnet. It is shorter than [`limits::TUNNEL_OPEN`], so that the
/// caller learns that the device is silent, and not the router.
const DEVICE_CONNECT: Duration = Duration::from_secs(10);

/// How long a channel is kept for further requests. It keeps its tunnel, of which each node has only so many.
const KEPT_TIME: Duration = Duration::from_secs(30);

/// The in-process queue on which a frontend receives the answer to its command.
pub(crate) type Reply = warren_base::reply::Reply<(), TunnelError>;

/// The settings of this node for the channels that it opens.
#[derive(Clone, Copy)]
pub(crate) struct Initiator {
    /// This node's peer ID, for the command that a refusal suggests.
    pub local: PeerId,
    /// The timeout for opening a channel.
    pub patience: Duration,
}

/// The resources that the channels of a tunnel share during one poll of its task.
pub(crate) struct PollResources<'a> {
    /// The buffer for reads.
    pub buffer: &'a mut [u8],
    /// The QUIC connection that carries UDP datagrams outside the tunnel's stream, if there is one.
    pub route: Option<Route<'a>>,
    /// Whether the send queue of `route` was full when the poll began.
    pub(crate) was_route_full: bool,
    /// Whether the tunnel has a working link.
    pub is_linked: bool,
}

/// The socket of one channel, with the state of its copying.
pub(crate) struct TunnelEnd {
    local: Duplex,
    /// What the socket leads to. At the responder, a name has been replaced by the port that is used.
    pub service: Service,
    /// At the initiator: where the answer goes to the frontend that opened the channel.
    reply: Option<Reply>,
    /// This node's settings, if it has opened the channel. `None` at the responder.
    initiator: Option<Initiator>,
    /// Where a frontend in this process reads why the channel has ended early.
    failure: Option<Arc<Failure>>,
    /// At the initiator, until the channel is accepted: the text that is then written to the socket.
    greeting: Option<String>,
    /// Whether the frontend learns of a broken channel through a second answer, because it has neither a
    /// greeting nor a `failure`.
    reports_break: bool,
    /// Whether a write to the socket has failed. The local program's last data may still be there to read.
    has_write_failed: bool,
    /// Whether a write has reported a reset. The kernel reports it only once, so a later read returns 0
    /// bytes, which must not be taken for a normal end.
    is_reset: bool,
    /// Whether all of the peer's data was written, and the socket was shut down for writing.
    is_shut_down: bool,
    /// The same port on the other loopback address, to be tried if nothing listens on this one. TCP tries it
    /// once, and UDP may switch back and forth.
    other_loopback: Option<Port>,
    alternatives: Alternatives,
    /// Whether the socket leads to a device of a subnet.
    is_for_device: bool,
    /// The state of the datagrams, if the socket is UDP.
    flow: Flow,
    /// When data last moved.
    pub(crate) last_active: Instant,
}

impl TunnelEnd {
    /// Creates the initiator's end from a frontend's socket.
    pub(crate) fn for_frontend(
        open: OpenChannel<Duplex>,
        failure: Option<Arc<Failure>>,
        (reply, initiator): (Reply, Initiator),
        now: Instant,
    ) -> Self {
        TunnelEnd {
            reply: Some(reply),
            initiator: Some(initiator),
            reports_break: open.greeting.is_empty() && failure.is_none(),
            greeting: Some(open.greeting),
            ..Self::with(open.socket, open.service, failure, now)
        }
    }

    /// Creates the responder's end of a call, and hands the call to the frontend that serves it.
    pub(crate) fn for_call(
        peer: PeerId,
        service: Service,
        calls: Option<&dyn Calls>,
        now: Instant,
    ) -> Result<Self, Reason> {
        let calls = receiver_of(calls, &service)?;
        if let Some(ours) = calls.offer_in_memory(peer, &service) {
            return Ok(Self::with(ours?, service, None, now));
        }
        let (ours, socket) = Socket::pair(Domain::UNIX, Type::STREAM, None).map_err(|_| Reason::Busy)?;
        let failure = calls.offer(Call { peer, service: service.clone(), socket })?;
        Self::new(Arc::new(ours), service, failure, now).map_err(|_| Reason::Busy)
    }

    pub(crate) fn new(
        socket: Arc<Socket>,
        service: Service,
        failure: Option<Arc<Failure>>,
        now: Instant,
    ) -> io::Result<Self> {
        Ok(Self::with(Duplex::of_channel(socket)?, service, failure, now))
    }

    fn with(local: Duplex, service: Service, failure: Option<Arc<Failure>>, now: Instant) -> Self {
        TunnelEnd {
            local,
            service,
            reply: None,
            initiator: None,
            failure,
            greeting: None,
            reports_break: false,
            has_write_failed: false,
            is_reset: false,
            other_loopback: None,
            alternatives: Alternatives::default(),
            is_shut_down: false,
            is_for_device: false,
            flow: Flow::default(),
            last_active: now,
        }
    }

    pub(crate) fn socket(&self) -> Option<&Arc<Socket>> {
        self.local.socket().map(|socket| socket.get_ref())
    }

    /// Returns when the channel times out unless something happens.
    ///
    /// `is_queued` is whether the channel waits for a free place at a connected peer. The client of a port
    /// may wait like that for as long as it likes. `has_waiting_channels` is whether any channel of the
    /// tunnel waits for a place.
    pub(crate) fn deadline(
        &mut self,
        channel: &Channel,
        is_queued: bool,
        has_waiting_channels: bool,
        now: Instant,
    ) -> Option<Instant> {
        if is_queued && channel.is_for_port() {
            self.last_active = now;
        }
        let timeout = if !channel.is_accepted && self.is_for_device {
            DEVICE_CONNECT
        } else if !channel.is_accepted {
            self.initiator.map_or(limits::TUNNEL_OPEN, |initiator| initiator.patience)
        } else if self.is_udp() {
            self.idle_time(channel, has_waiting_channels)
        } else if self.stage() == Stage::Idle {
            KEPT_TIME
        } else if channel.is_lingering() {
            limits::TUNNEL_PATIENCE
        } else {
            // An open TCP connection may be idle for any time.
            return None;
        };
        Some(self.last_active + timeout)
    }

    /// Returns the reason with which the channel is reset when its [`Self::deadline`] has passed.
    pub(crate) fn timeout_reason(&self, channel: &Channel, is_queued: bool) -> Reason {
        if is_queued {
            Reason::Busy
        } else if self.alternatives.was_refused && !channel.is_accepted {
            Reason::Refused
        } else if self.is_for_device && !channel.is_accepted {
            Reason::Unreachable
        } else {
            Reason::TimedOut
        }
    }

    fn stage(&self) -> Stage {
        match &self.failure {
            Some(failure) if features::REQUESTS.is_built => failure.stage(),
            _ => Stage::Untracked,
        }
    }

    pub(crate) fn is_udp(&self) -> bool {
        features::FORWARD.is_built && self.service.is_udp()
    }

    /// Moves a limited amount of data in both directions, and updates `last_active` if there was any. `log`
    /// is the tunnel's queue of outgoing frames.
    ///
    /// # Errors
    /// The reason with which the channel must be reset.
    pub(crate) fn poll(
        &mut self,
        (channel, log): (&mut Channel, &mut SendLog),
        resources: &mut PollResources<'_>,
        now: Instant,
        cx: &mut Context<'_>,
    ) -> Result<(), Reason> {
        let is_accepted = self.poll_accepted(channel, log, now, cx)?;
        match self.stage() {
            Stage::Withdrawn => return Err(Reason::Lost),
            // A request waits in its socket for a link, so that its caller can still withdraw it.
            Stage::Pending | Stage::Idle if !resources.is_linked && channel.unread().is_empty() => {
                return Ok(());
            }
            Stage::Pending | Stage::Sent | Stage::Idle => channel.is_eager = true,
            Stage::Untracked | Stage::Local if !is_accepted => return Ok(()),
            Stage::Untracked | Stage::Local => {}
        }
        if !resources.was_route_full {
            self.flow.sent_while_full = 0;
        }
        for _ in 0..TUNNEL_CALLS {
            let is_udp = self.is_udp();
            let written =
                if is_udp { self.write_datagram(channel, log, cx) } else { self.write(channel, log, cx) };
            let read = if is_udp {
                self.read_datagram((channel, log), resources, now, cx)?
            } else {
                self.read(channel, log, resources.buffer, cx)?
            };
            if written.is_pending() && read.is_pending() {
                // After a failed write, the channel is reset once the socket has been read to its end.
                return if self.has_write_failed && channel.has_sent_all {
                    Err(Reason::Lost)
                } else {
                    Ok(())
                };
            }
            self.last_active = now;
        }
        cx.waker().wake_by_ref();
        Ok(())
    }

    /// Records that the peer has not accepted the channel. Unless the reason leaves a doubt, no frontend there has seen
    /// the bytes that went ahead.
    pub(crate) fn on_not_accepted(&self, reason: Reason) {
        if let Some(failure) = &self.failure
            && !matches!(reason, Reason::Lost | Reason::TimedOut)
        {
            failure.on_refused(reason);
        }
    }

    /// Reports the end of the channel to a frontend that still waits for it.
    pub(crate) fn close(&self, peer: PeerId, reason: Reason) {
        if let Some(failure) = &self.failure {
            // A frontend that has got all of the peer's data has no failure to report.
            failure.set(if self.is_shut_down { None } else { Some(reason) });
        }
        // The greeting is taken when the channel is accepted, so until then the frontend still waits for its
        // first answer.
        let awaits_answer = self.greeting.is_some() || self.reports_break;
        if let (Some(reply), Some(Initiator { local, .. })) = (&self.reply, &self.initiator)
            && awaits_answer
        {
            reply.force_send(Err(refusal(local, peer, &self.service, reason)));
        }
    }

    /// Advances the opening of the channel, and returns whether it is accepted. The responder accepts it once
    /// the socket is connected, and the initiator then notifies the frontend.
    fn poll_accepted(
        &mut self,
        channel: &mut Channel,
        log: &mut SendLog,
        now: Instant,
        cx: &mut Context<'_>,
    ) -> Result<bool, Reason> {
        // Only the initiator has a `reply`, so `None` is the responder.
        match (&self.reply, channel.is_accepted) {
            (_, false) if channel.reset.is_some() => return Err(Reason::Lost),
            (Some(reply), false) if reply.is_closed() => return Err(Reason::Lost),
            (Some(reply), true) => {
                let Some(greeting) = self.greeting.take() else { return Ok(true) };
                reply.send(Ok(()));
                // A client that waits for the greeting has read everything before it. So the socket has
                // space, and a short write counts as a failure.
                let send = |socket: &Arc<Socket>| socket.send(greeting.as_bytes()).ok();
                if !greeting.is_empty() && self.socket().and_then(send) != Some(greeting.len()) {
                    return Err(Reason::Lost);
                }
            }
            (None, false) => match self.poll_connected(now, cx)? {
                Poll::Ready(()) => channel.accept(log),
                Poll::Pending => {}
            },
            _ => {}
        }
        Ok(channel.is_accepted)
    }

    /// Writes the channel's received bytes to the socket, or discards them if the write fails. Returns
    /// `Ready` if any were consumed.
    fn write(&mut self, channel: &mut Channel, log: &mut SendLog, cx: &mut Context<'_>) -> Poll<()> {
        let unread = channel.unread();
        let has_data = !unread.is_empty();
        if has_data {
            let written = ready!(self.local.poll_write(cx, unread));
            self.has_write_failed |= written.is_err();
            self.is_reset |= written.as_ref().is_err_and(|e| e.kind() != io::ErrorKind::BrokenPipe);
            channel.consume(written.unwrap_or(unread.len()), log);
        }
        // Shut down at once, because the channel may be removed after this poll.
        if channel.unread().is_empty() && channel.has_received_all && !self.is_shut_down {
            self.is_shut_down = true;
            self.local.finish();
        }
        if has_data { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Reads from the socket, as much as the channel may send.
    fn read(
        &mut self,
        channel: &mut Channel,
        log: &mut SendLog,
        buffer: &mut [u8],
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), Reason>> {
        let sendable_bytes = channel.sendable_bytes(log).min(buffer.len());
        if sendable_bytes == 0 {
            return Poll::Pending;
        }
        match ready!(self.local.poll_read(cx, &mut buffer[..sendable_bytes])) {
            Ok(0) if self.is_reset => return Poll::Ready(Err(Reason::Lost)),
            Ok(0) => channel.finish(log),
            Ok(length) if self.failure.as_ref().is_none_or(|failure| failure.on_sending()) => {
                channel.send(&buffer[..length], log)
            }
            _ => return Poll::Ready(Err(Reason::Lost)),
        }
        Poll::Ready(Ok(()))
    }
}

/// Returns the frontend if it takes a call now. If a shared one has just ended, the caller learns that a successor
/// may come.
pub(crate) fn receiver_of<'a>(
    calls: Option<&'a dyn Calls>,
    service: &Service,
) -> Result<&'a dyn Calls, Reason> {
    let is_pooled = service.is_pooled();
    match calls {
        Some(calls) if calls.is_open() && (!is_pooled || calls.takes_pooled_calls()) => Ok(calls),
        Some(calls) if calls.is_shared() && calls.is_used() && !is_pooled => Err(Reason::Refused),
        _ => Err(Reason::Denied),
    }
}
