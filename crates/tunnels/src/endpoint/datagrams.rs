//! Moves datagrams between a UDP socket and its channel of a tunnel.
//!
//! If possible, a datagram travels as a QUIC datagram, prefixed with the channel's number. Otherwise it
//! travels in the channel's byte stream, prefixed with its length as two big-endian bytes. A datagram that
//! cannot be sent soon is dropped, because its sender has counted it as lost anyway.
//!
//! A *flow* is a channel that carries datagrams.

use std::{
    io::{self, Read},
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use rustix::net::RecvFlags;

use super::{PollResources, Reply, TunnelEnd};
use crate::{
    channel::Reason,
    limits::PORT_SENDERS,
    session::{Admission, Channel, SendLog},
    settings::Service,
};

/// How long datagrams may wait to be sent before they are dropped. Some waiting is needed, because a
/// channel's initial flow-control window takes a round trip to grow.
const UDP_QUEUE_TIMEOUT: Duration = Duration::from_millis(200);

/// Idle timeout of an extra flow whose latest datagram came from the peer, while other channels wait for a
/// place.
const ANSWERED_FLOW_IDLE: Duration = Duration::from_millis(100);

/// Idle timeout of an extra flow that may still get an answer, while other channels wait for a place.
const UNANSWERED_FLOW_IDLE: Duration = Duration::from_secs(2);

/// Idle timeout of a flow to port 53. Resolvers give up after 5 s; see RFC 4787, REQ-5a.
const DNS_FLOW_IDLE: Duration = Duration::from_secs(10);

/// Number of QUIC datagrams that a flow may still send while its connection is full, so that a flood does not
/// starve other flows.
const DATAGRAMS_WHILE_FULL: u8 = 4;

/// Idle timeout of a flow of datagrams, from RFC 4787, REQ-5.
const UDP_FLOW_IDLE: Duration = Duration::from_secs(2 * 60);

/// The state of a channel that carries datagrams.
#[derive(Default)]
pub(super) struct Flow {
    /// The part of a datagram that has arrived through the byte stream, with its length prefix.
    partial_inbound: Vec<u8>,
    /// The part of a datagram that cannot enter the byte stream until the peer's flow control allows it.
    partial_outbound: Vec<u8>,
    /// Since when datagrams have been waiting in the socket.
    waiting_since: Option<Instant>,
    /// The number of QUIC datagrams that were sent although the connection is full.
    pub(super) sent_while_full: u8,
    /// Whether the latest datagram came from the peer. It is then taken for an answer, after which the flow
    /// is probably no longer needed.
    is_answered: bool,
}

impl TunnelEnd {
    /// Returns the number of bytes in partial datagrams.
    pub(crate) fn memory(&self) -> usize {
        self.flow.partial_inbound.len() + self.flow.partial_outbound.len() + self.local.memory()
    }

    /// Handles a datagram that has arrived outside the stream. It may have overtaken the frame that accepts
    /// its channel.
    pub(crate) fn on_datagram(
        &mut self,
        channel: &Channel,
        datagram: &[u8],
        now: Instant,
        cx: &mut Context<'_>,
    ) {
        if self.is_udp() && channel.reset.is_none() && self.deliver(datagram, cx).is_ready() {
            self.last_active = now;
        }
    }

    /// Returns how long the flow lasts without a datagram. An extra flow ends early while other channels wait
    /// for a place.
    pub(super) fn idle_time(&self, channel: &Channel, has_waiting_channels: bool) -> Duration {
        if has_waiting_channels && channel.admission == Admission::Extra {
            return if self.flow.is_answered { ANSWERED_FLOW_IDLE } else { UNANSWERED_FLOW_IDLE };
        }
        match &self.service {
            Service::Port(port) if port.addr.port() == 53 => DNS_FLOW_IDLE,
            _ => UDP_FLOW_IDLE,
        }
    }

    /// Reassembles a datagram from the channel's byte stream, and writes it to the socket once it is
    /// complete.
    pub(super) fn write_datagram(
        &mut self,
        channel: &mut Channel,
        log: &mut SendLog,
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        // Until both bytes of the length prefix have arrived, the length counts as 0, so that only the prefix
        // is missing.
        let length = self.flow.partial_inbound.first_chunk().map_or(0, |length| u16::from_be_bytes(*length));
        let missing = 2 + usize::from(length) - self.flow.partial_inbound.len();
        if missing == 0 {
            let datagram = std::mem::take(&mut self.flow.partial_inbound);
            let sent = self.deliver(&datagram[2..], cx);
            if sent.is_pending() {
                self.flow.partial_inbound = datagram;
            }
            return sent;
        }
        let part = missing.min(channel.unread().len());
        if part == 0 {
            return Poll::Pending;
        }
        self.flow.partial_inbound.extend_from_slice(&channel.unread()[..part]);
        channel.consume(part, log);
        Poll::Ready(())
    }

    /// Writes a datagram from the peer to the socket. On an error it is lost, which UDP allows.
    fn deliver(&mut self, datagram: &[u8], cx: &mut Context<'_>) -> Poll<()> {
        let sent = ready!(self.local.poll_write(cx, datagram));
        self.flow.is_answered = true;
        // On loopback, ICMP reports a closed port at once. The service may then listen on the same port of
        // the other loopback address (IPv4 or IPv6), so send the datagram there.
        if self.other_loopback.is_some()
            && (sent.is_err() || !matches!(self.socket().map(|socket| socket.take_error()), Some(Ok(None))))
            && self.try_other_loopback()
        {
            let _ = self.local.poll_write(cx, datagram);
        }
        Poll::Ready(())
    }

    /// Reads a datagram from the socket and sends it to the peer, or continues sending a partial one.
    pub(super) fn read_datagram(
        &mut self,
        (channel, log): (&mut Channel, &mut SendLog),
        resources: &mut PollResources<'_>,
        now: Instant,
        cx: &mut Context<'_>,
    ) -> Poll<Result<(), Reason>> {
        let socket = self.local.socket().ok_or(Reason::Lost)?;
        let sendable_bytes = channel.sendable_bytes(log);
        let flow = &mut self.flow;
        if sendable_bytes > 0 && !flow.partial_outbound.is_empty() {
            let (sent, rest) =
                flow.partial_outbound.split_at(sendable_bytes.min(flow.partial_outbound.len()));
            channel.send(sent, log);
            flow.partial_outbound = rest.to_vec();
            return Poll::Ready(Ok(()));
        }
        if flow.waiting_since.take_if(|since| *since + UDP_QUEUE_TIMEOUT <= now).is_some() {
            // Drop the datagrams that have waited too long: reading one byte discards a whole datagram. A
            // socket holds a few hundred, so `PORT_SENDERS` (1024) serves only as a bound above that.
            for _ in 0..PORT_SENDERS {
                if socket.get_ref().as_ref().read(&mut [0]).is_err() {
                    break;
                }
            }
        }
        // While no datagram can be sent, only peek, to learn whether any are waiting. `route` is the way to
        // send QUIC datagrams, if the tunnel has one.
        let is_path_full = match &resources.route {
            Some(route) => route.is_full && flow.sent_while_full >= DATAGRAMS_WHILE_FULL,
            None => sendable_bytes == 0,
        };
        let is_blocked = is_path_full || !flow.partial_outbound.is_empty() || channel.reset.is_some();
        let (flags, buffer) = if is_blocked {
            (RecvFlags::PEEK, &mut [][..])
        } else {
            (RecvFlags::empty(), &mut *resources.buffer)
        };
        let length =
            match socket.poll_read(cx, |socket| Ok(rustix::net::recv(socket, &mut *buffer, flags)?.0)) {
                Poll::Ready(Ok(length)) => length,
                // ICMP has reported that nothing listens. That may change.
                Poll::Ready(Err(e)) if e.kind() == io::ErrorKind::ConnectionRefused => {
                    return Poll::Ready(Ok(()));
                }
                // A closed `reply` means that the frontend which opened the channel is gone.
                Poll::Pending if !self.reply.as_ref().is_some_and(Reply::is_closed) => {
                    flow.waiting_since = None;
                    return Poll::Pending;
                }
                _ => return Poll::Ready(Err(Reason::Lost)),
            };
        if is_blocked {
            flow.waiting_since.get_or_insert(now);
            return Poll::Pending;
        }
        let datagram = &resources.buffer[..length];
        flow.is_answered = false;
        let mut is_sent = false;
        if let Some(route) = &mut resources.route {
            flow.sent_while_full += u8::from(route.is_full);
            is_sent = route.send(&[&channel.id.to_be_bytes(), datagram].concat(), cx);
        }
        if !is_sent {
            flow.partial_outbound = [&(length as u16).to_be_bytes(), datagram].concat();
        }
        Poll::Ready(Ok(()))
    }
}
