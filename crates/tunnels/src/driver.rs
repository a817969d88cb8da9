//! The task that drives one tunnel.
//!
//! It moves bytes between the [`Link`] (the current libp2p stream), the [`Session`] (the protocol's state)
//! and the sockets of the channels. The service spawns one [`Tunnel`] for each peer and role, and controls it
//! with [`TunnelInput`]. The initiator opens the streams and the channels, and the responder connects each
//! channel to a local service.
//!
//! The session's log holds the outgoing bytes until the peer has acknowledged them. Its queue is the part
//! that is not yet written to the stream.

use std::{
    pin::Pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    task::{Context, Poll},
    time::{Duration, Instant},
};

use futures::{StreamExt, channel::mpsc};
use libp2p::{PeerId, Stream};
use socket2::Socket;
use warren_base::{delay::Delay, logs, memory, mutex::Mutex};
use warren_model::features;
use warren_net::internal::{
    limits::STREAM_PATIENCE,
    protocols::Lease,
    transport::{Carrier, Carriers, Route},
};

use crate::{
    access_log::AccessLog,
    channel::Reason,
    endpoint::{PollResources, TunnelEnd},
    gate::MemoryGate,
    limits::{self, TUNNEL_CALLS, TUNNEL_PLACES, TUNNEL_READ_BYTES},
    link::{Link, LinkError, Opener},
    lookups::Lookups,
    permissions::Policy,
    ports,
    session::{Channel, SendLog, Session},
    settings::Service,
};

/// Time without data after which a tunnel frees its buffers.
const TUNNEL_TRIM: Duration = Duration::from_secs(2);

/// A message from the node to a tunnel. The tunnel ends when the node closes the queue.
pub(crate) enum TunnelInput {
    /// At the initiator: opens a channel to a service for this socket.
    Open(Service, Box<TunnelEnd>),
    /// At the responder: the initiator's next stream.
    Stream(Box<Stream>),
    /// At the responder: the express stream that belongs to the latest [`Self::Stream`]. On it, copies of
    /// small writes overtake bulk data.
    Express(Box<Stream>),
    /// At the responder: everything that the initiator may use from now on.
    Policy(Box<Policy>),
}

/// The local sockets of the channels that a responder has accepted. The tunnel shares the list with the node.
#[derive(Clone, Default)]
pub(crate) struct AcceptedSockets(Arc<Mutex<Vec<Weak<Socket>>>>);

impl AcceptedSockets {
    /// Moves a channel's data. If this end accepts the channel in that step, adds its socket to the list, and
    /// returns `true`.
    fn poll_channel(
        &self,
        endpoint: &mut TunnelEnd,
        (channel, log): (&mut Channel, &mut SendLog),
        resources: &mut PollResources<'_>,
        now: Instant,
        cx: &mut Context<'_>,
    ) -> bool {
        let was_accepted = channel.is_accepted;
        if let Err(reason) = endpoint.poll((channel, log), resources, now, cx) {
            channel.abort(reason, log);
        }
        let is_new = channel.is_accepted && !was_accepted;
        if is_new {
            let mut sockets = self.0.lock();
            sockets.retain(|socket| socket.strong_count() > 0);
            sockets.extend(endpoint.socket().map(Arc::downgrade));
        }
        is_new
    }

    /// Returns the sockets that are still open.
    pub(crate) fn open(&self) -> Vec<Arc<Socket>> {
        self.0.lock().iter().filter_map(Weak::upgrade).collect()
    }
}

/// One end of a tunnel, as a future that completes when the tunnel has ended.
pub(crate) struct Tunnel {
    peer: PeerId,
    inputs: mpsc::Receiver<TunnelInput>,
    /// A handle that keeps the connection to the peer open. At the initiator, it also makes the node dial the
    /// peer.
    lease: Lease,
    session: Session<TunnelEnd>,
    link: Option<Link>,
    /// Carries UDP datagrams as QUIC datagrams, outside the link.
    carrier: Option<Carrier>,
    /// Opens new streams. Only the initiator has one.
    opener: Option<Opener>,
    policy: Policy,
    lookups: Lookups,
    access_log: AccessLog,
    /// The bytes that all tunnels of the node hold.
    total_memory: Arc<AtomicUsize>,
    /// This tunnel's part of `total_memory`.
    own_memory: usize,
    /// The buffer for reads. It is freed while the tunnel is idle.
    buffer: Vec<u8>,
    /// When data last moved, or a channel was opened or closed.
    last_active: Instant,
    /// Tells the node whether this is an initiator without channels.
    pub is_unused: Arc<AtomicBool>,
    pub accepted: AcceptedSockets,
    /// Since when the tunnel has had no working link.
    down_since: Option<Instant>,
    /// Set once the tunnel has ended: the deadline for the peer to receive the last frame.
    end_deadline: Option<Instant>,
    timer: Delay,
}

impl Tunnel {
    pub(crate) fn new(
        peer: PeerId,
        is_initiator: bool,
        lease: Lease,
        inputs: mpsc::Receiver<TunnelInput>,
        memory: Arc<AtomicUsize>,
        carriers: Option<&Arc<Carriers>>,
        access_log: AccessLog,
    ) -> Self {
        let now = Instant::now();
        // The session ID needs the system's random numbers, because those of `fastrand` follow from the time
        // since boot.
        let random = PeerId::random().to_bytes().last_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes));
        // Each channel needs a file descriptor.
        let places = ports::spare_files().clamp(limits::TUNNEL_CHANNELS, TUNNEL_PLACES);
        let session = Session::new(is_initiator, random, places);
        // The number by which the peer's datagrams address this end.
        let (own_tag, _) = session.tags();
        Tunnel {
            carrier: carriers.map(|carriers| Carrier::new(carriers, peer, own_tag)),
            peer,
            inputs,
            lease,
            session,
            link: None,
            opener: is_initiator.then(Opener::default),
            policy: Policy::default(),
            lookups: Lookups::default(),
            access_log,
            total_memory: memory,
            own_memory: 0,
            buffer: Vec::new(),
            last_active: now,
            is_unused: Arc::default(),
            accepted: AcceptedSockets::default(),
            down_since: Some(now),
            end_deadline: None,
            timer: Delay::never(),
        }
    }

    /// Does all the work that is possible now, and returns the next deadline. An error ends the tunnel.
    fn step(&mut self, now: Instant, cx: &mut Context<'_>) -> Result<Option<Instant>, Reason> {
        let inputs_result = self.poll_inputs(now, cx);
        if let Some(opener) = &mut self.opener
            && let Poll::Ready(stream) = opener.poll(&self.lease, now, cx)
        {
            self.attach(stream?);
        }
        // Errors are returned only after the data that came before them is delivered, as far as the sockets
        // accept it.
        let read_result = self.poll_read(cx);
        self.poll_carrier(now, cx);
        self.lookups.poll(now, cx);
        let mut channels_due = self.poll_channels(now, cx);
        inputs_result.and(read_result)?;
        // While the queue is short and the stream accepts all of it, refill the queue from the channels at
        // once. Otherwise this task and those that carry the stream would each have to be woken for every
        // refill. A long queue is not refilled like that: the tunnel would outrun those tasks, and other
        // channels would wait behind its data.
        // `TUNNEL_CALLS` limits the reads or writes in a row, so that other work gets its turn.
        for _ in 0..TUNNEL_CALLS {
            if !self.session.log.is_queue_short() || !self.write_full_queue(cx)? {
                break;
            }
            channels_due = self.poll_channels(now, cx);
        }
        // An idle tunnel frees its buffers.
        let trim_at = self.last_active + TUNNEL_TRIM;
        let trim_due = if now < trim_at { Some(trim_at) } else { None };
        if trim_due.is_none() {
            self.session.trim();
            self.buffer = Vec::new();
        }
        self.poll_write(cx)?;
        let is_up = self.link.as_ref().is_some_and(Link::is_up);
        self.down_since = if is_up { None } else { self.down_since.or(Some(now)) };
        let is_unused = self.opener.is_some() && self.session.channels.is_empty();
        self.is_unused.store(is_unused, Ordering::Relaxed);
        // The tunnel times out when it has had no working link, or as the initiator no channel, for too long.
        let useless_since = self.down_since.or(is_unused.then_some(self.last_active));
        let timeout_at = useless_since.map(|since| since + limits::TUNNEL_PATIENCE);
        if timeout_at.is_some_and(|timeout_at| timeout_at <= now) {
            return Err(Reason::TimedOut);
        }
        let retry_at = self.opener.as_ref().and_then(|opener| opener.retry_at);
        Ok([channels_due, trim_due, timeout_at, retry_at].into_iter().flatten().min())
    }

    fn poll_inputs(&mut self, now: Instant, cx: &mut Context<'_>) -> Result<(), Reason> {
        while let Poll::Ready(input) = self.inputs.poll_next_unpin(cx) {
            match input.ok_or(Reason::Lost)? {
                TunnelInput::Open(service, endpoint) => {
                    // Prometheus keeps asking for the metrics of a node that is off, and no user waits for
                    // them. So those requests do not cut the back-off short.
                    if self.link.is_none() && service != Service::Metrics {
                        self.lease.hurry();
                    }
                    self.last_active = now;
                    self.session.open(service.to_string(), *endpoint);
                }
                TunnelInput::Stream(stream) => self.attach(*stream),
                TunnelInput::Express(stream) => {
                    if let Some(link) = &mut self.link {
                        link.set_express(*stream);
                    }
                }
                TunnelInput::Policy(policy) => self.set_policy(*policy),
            }
        }
        Ok(())
    }

    /// Replaces the policy, and closes the channels that have lost their permission.
    fn set_policy(&mut self, policy: Policy) {
        let before = std::mem::replace(&mut self.policy, policy);
        if !self.policy.has_lost_any(&before) {
            return;
        }
        for (channel, endpoint) in &mut self.session.channels {
            if !channel.is_accepted {
                // The channel may be trying several addresses, so it starts again under the new policy.
                *endpoint = None;
            } else if let Some(endpoint) = endpoint
                && let Err(reason) = self.policy.check_open(&endpoint.service)
            {
                channel.abort(reason, &mut self.session.log);
            }
        }
    }

    /// Replaces the link with one on a new stream.
    fn attach(&mut self, stream: Stream) {
        logs::debug!("the tunnel with {} has a new stream", self.peer);
        let link = self.link.insert(Link::new(stream, self.session.hello()));
        link.express_opening = self.opener.as_ref().and_then(|opener| opener.express(&self.lease));
    }

    fn poll_write(&mut self, cx: &mut Context<'_>) -> Result<(), Reason> {
        let written = self.link.as_mut().map(|link| link.poll_write(&mut self.session.log, cx));
        self.on_link_result(written, cx)
    }

    /// Writes to the link if the send queue is full. Returns whether it was full and now has space.
    fn write_full_queue(&mut self, cx: &mut Context<'_>) -> Result<bool, Reason> {
        if self.session.log.queue_space() > 0 {
            return Ok(false);
        }
        self.poll_write(cx)?;
        Ok(self.session.log.queue_space() > 0)
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Result<(), Reason> {
        if self.buffer.is_empty() {
            self.buffer = vec![0; TUNNEL_READ_BYTES];
        }
        let read = self.link.as_mut().map(|link| link.poll_read(&mut self.session, &mut self.buffer, cx));
        self.on_link_result(read, cx)
    }

    /// Handles the result of polling the link, and drops the link if it has failed.
    fn on_link_result(
        &mut self,
        result: Option<Poll<Result<(), LinkError>>>,
        cx: &Context<'_>,
    ) -> Result<(), Reason> {
        let Some(Poll::Ready(Err(error))) = result else { return Ok(()) };
        self.link = None;
        if let Some(opener) = &mut self.opener {
            opener.has_failed = true;
            cx.waker().wake_by_ref();
        }
        match error {
            LinkError::Broken => Ok(()),
            LinkError::Fatal(reason) => Err(reason),
        }
    }

    /// Delivers a limited number of the datagrams that have arrived outside the link.
    fn poll_carrier(&mut self, now: Instant, cx: &mut Context<'_>) {
        if !features::FORWARD.is_built {
            return;
        }
        let Some(carrier) = &self.carrier else { return };
        for _ in 0..4 * TUNNEL_CALLS {
            let Some(bytes) = carrier.receive(cx) else { return };
            // Each datagram begins with the ID of its channel.
            if let Some((id, datagram)) = bytes.split_first_chunk()
                && let Some((channel, Some(endpoint))) =
                    self.session.channels.iter_mut().rfind(|(channel, _)| channel.id.to_be_bytes() == *id)
            {
                endpoint.on_datagram(channel, datagram, now, cx);
            }
        }
        cx.waker().wake_by_ref();
    }

    /// Opens the waiting channels that fit in the peer's limit, connects new channels, moves data, and
    /// removes closed channels. Returns the earliest deadline of the channels that remain.
    ///
    /// A channel without an endpoint was opened by the peer, and has no socket yet. While memory is
    /// exhausted, the `MemoryGate` may make it wait for one. A queued channel has a working link, but waits
    /// for room in the peer's limit of channels.
    fn poll_channels(&mut self, now: Instant, cx: &mut Context<'_>) -> Option<Instant> {
        let (has_waiting_channels, mut due) = self.session.admit(now);
        // The number that addresses the peer's end in datagrams, if the peer accepts them outside the link.
        let (_, peer_tag) = self.session.tags();
        let is_up = self.link.as_ref().is_some_and(Link::is_up);
        let usage = memory::usage(now);
        let free_bytes = self.update_windows();
        let Self { peer, session, policy, lookups, access_log, buffer, last_active, carrier, .. } = self;
        let Session { channels, log, .. } = session;
        let mut gate = MemoryGate::new(usage, channels);
        let route = datagram_route(carrier.as_mut(), peer_tag, channels, cx);
        let was_route_full = route.as_ref().is_some_and(|route| route.is_full);
        let mut resources = PollResources { buffer, route, was_route_full, is_linked: is_up };
        let mut channel_bytes = 0;
        let log_bytes_before = log.len();
        let count_before = channels.len();
        channels.retain_mut(|(channel, endpoint)| {
            if endpoint.is_none() && channel.reset.is_none() {
                let Poll::Ready(destination) = policy.destination(&channel.service, lookups, now, cx) else {
                    return true;
                };
                if destination.as_ref().is_ok_and(|to| !gate.admits(&channel.service, to.is_in_subnet())) {
                    due = due.into_iter().chain([now + memory::limits::RETRY]).min();
                    return true;
                }
                match destination.and_then(|to| to.connect(*peer, channel, free_bytes, now)) {
                    Ok(connected) => *endpoint = Some(connected),
                    Err(reason) => {
                        access_log.refused(&policy.peer_label, &channel.service, reason, now);
                        channel.abort(reason, log);
                    }
                }
            }
            let Some(endpoint) = endpoint else { return false };
            if self.accepted.poll_channel(endpoint, (channel, log), &mut resources, now, cx) {
                access_log.connected(&policy.peer_label, &channel.service, &endpoint.service, now);
            }
            let is_queued = is_up && channel.is_waiting();
            let deadline = endpoint.deadline(channel, is_queued, has_waiting_channels, now);
            if deadline.is_some_and(|deadline| deadline <= now) {
                channel.abort(endpoint.timeout_reason(channel, is_queued), log);
            } else if endpoint.last_active + TUNNEL_TRIM <= now {
                channel.trim(log);
            }
            if channel.is_closed() {
                if let Some(reason) = channel.reset {
                    if self.opener.is_none() && !channel.is_accepted {
                        access_log.refused(&policy.peer_label, &channel.service, reason, now);
                    } else if !channel.is_accepted {
                        endpoint.on_not_accepted(reason);
                    }
                    endpoint.close(*peer, reason);
                }
                *last_active = now;
                return false;
            }
            *last_active = endpoint.last_active.max(*last_active);
            channel_bytes += channel.memory().max(channel.min_window) + endpoint.memory();
            due = [due, deadline, endpoint.next_attempt()].into_iter().flatten().min();
            true
        });
        if has_waiting_channels && channels.len() < count_before {
            cx.waker().wake_by_ref();
        }
        // The first channel may have filled the log, so the channels take turns at being first.
        if log.len() > log_bytes_before && !channels.is_empty() {
            let first = channels.remove(0);
            channels.push(first);
        }
        self.set_memory(channel_bytes + self.session.log.len());
        due
    }

    /// Limits the flow-control windows by the budget of all tunnels, and by the process's memory. Returns what
    /// is left of that budget.
    fn update_windows(&mut self) -> usize {
        let total_bytes = self.total_memory.load(Ordering::Relaxed);
        let free_bytes = limits::TUNNEL_BYTES.saturating_sub(total_bytes);
        self.session.log.set_window_from_free_bytes(free_bytes);
        self.session.log.limit_window(memory::window(), total_bytes);
        free_bytes
    }

    /// Records how many bytes this tunnel holds, and updates the total of all tunnels.
    fn set_memory(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.own_memory, bytes);
        // If the bytes have decreased, the wrapping addition subtracts the difference.
        self.total_memory.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
    }

    /// Closes all channels, and queues the frame that ends the tunnel.
    fn end(&mut self, reason: Reason, now: Instant, cx: &mut Context<'_>) {
        logs::debug!("the tunnel with {} ends: {reason:?}", self.peer);
        self.inputs.close();
        // This turns the pending `Open` inputs into channels, so that they are closed below too. Its error
        // only reports that `inputs` is closed.
        let _ = self.poll_inputs(now, cx);
        while let Some((_, endpoint)) = self.session.channels.pop() {
            if let Some(endpoint) = endpoint {
                endpoint.close(self.peer, reason);
            }
        }
        self.set_memory(0);
        self.session.log.end();
        self.end_deadline = Some(now + STREAM_PATIENCE);
    }
}

impl Future for Tunnel {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let now = Instant::now();
        let mut due = None;
        if self.end_deadline.is_none() {
            match self.step(now, cx) {
                Ok(next) => due = next,
                Err(reason) => self.end(reason, now, cx),
            }
        }
        if let Some(end) = self.end_deadline {
            // The peer drops the stream when it has read the last frame.
            let has_failed = self.poll_read(cx).and(self.poll_write(cx)).is_err();
            if has_failed || self.link.is_none() || end <= now {
                return Poll::Ready(());
            }
            due = Some(end);
        }
        self.timer.set(due);
        if Pin::new(&mut self.timer).poll(cx).is_ready() {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

/// Returns the way for datagrams outside the link, if the peer accepts them and any channel carries UDP.
fn datagram_route<'a>(
    carrier: Option<&'a mut Carrier>,
    peer_tag: Option<u32>,
    channels: &[(Channel, Option<TunnelEnd>)],
    cx: &mut Context<'_>,
) -> Option<Route<'a>> {
    let has_flows = channels.iter().any(|(_, endpoint)| endpoint.as_ref().is_some_and(TunnelEnd::is_udp));
    if has_flows { carrier?.route(peer_tag?, cx) } else { None }
}
