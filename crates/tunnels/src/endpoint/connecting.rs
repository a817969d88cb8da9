//! Connects the responder's end of a channel to a port.
//!
//! A name may have several addresses, of which some are stale. Their attempts start one after the other and
//! then run side by side, and the first connection wins (RFC 8305, section 5).

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::Arc,
    task::{Context, Poll, ready},
    time::Instant,
};

use rustix::io::Errno;
use socket2::{Domain, Socket, Type};
use warren_base::memory;
use warren_model::Port;
use warren_net::internal::transport::limits::DNS_DIAL_STAGGER;

use super::TunnelEnd;
use crate::{channel::Reason, duplex::Duplex, ports, settings::Service};

/// A port to which a peer may connect.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Target {
    pub port: Port,
    /// Whether only a subnet permits the port.
    pub(crate) is_device: bool,
    /// Whether ::1 is tried if nothing listens on 127.0.0.1.
    pub(crate) includes_ipv6: bool,
}

/// The other targets of an end that is still connecting.
#[derive(Default)]
pub(super) struct Alternatives {
    /// The targets whose attempts have not begun. They pass on to `next`.
    untried: Vec<Target>,
    /// The attempt that began after this end's.
    next: Option<Box<TunnelEnd>>,
    /// Whether any target has refused the connection. The device is then there, even if another of its
    /// addresses is silent.
    pub(super) was_refused: bool,
}

impl TunnelEnd {
    /// Creates the responder's end for whichever of the targets connects first.
    pub(crate) fn for_targets(mut targets: Vec<Target>, now: Instant) -> Result<Self, Reason> {
        let mut result = Err(Reason::Denied);
        while result.is_err() && !targets.is_empty() {
            result = Self::for_target(targets.remove(0), now);
        }
        let mut end = result?;
        end.alternatives.untried = targets;
        Ok(end)
    }

    fn for_target(Target { port, is_device, includes_ipv6 }: Target, now: Instant) -> Result<Self, Reason> {
        let mut other_loopback = None;
        if includes_ipv6 && port.addr.ip() == Ipv4Addr::LOCALHOST {
            other_loopback = Some(on_other_loopback(&port));
        }
        let connected = connect(&port).or_else(|e| connect(&other_loopback.take().ok_or(e)?));
        let socket = connected.map_err(|e| connect_failure(&e, port.is_udp, is_device))?;
        let end = Self::new(Arc::new(socket), Service::Port(port), None, now).map_err(|_| Reason::Busy)?;
        Ok(TunnelEnd { other_loopback, is_for_device: is_device, ..end })
    }

    /// Returns when the attempt for another target begins.
    pub(crate) fn next_attempt(&self) -> Option<Instant> {
        match &self.alternatives.next {
            Some(next) => next.next_attempt(),
            None if self.alternatives.untried.is_empty() => None,
            None => Some(self.last_active + DNS_DIAL_STAGGER),
        }
    }

    /// Advances all attempts. The one that connects takes the place of `self`.
    pub(super) fn poll_connected(&mut self, now: Instant, cx: &mut Context<'_>) -> Poll<Result<(), Reason>> {
        let own = self.poll_own_socket(cx);
        if own == Poll::Ready(Ok(())) {
            self.alternatives = Alternatives::default();
            return own;
        }
        let Alternatives { untried, next, was_refused } = &mut self.alternatives;
        if !untried.is_empty() && (own.is_ready() || self.last_active + DNS_DIAL_STAGGER <= now) {
            let targets = std::mem::take(untried);
            // An attempt beside a running one needs a further file descriptor.
            if own.is_ready() || ports::spare_files() > 0 {
                *next = Self::for_targets(targets, now).ok().map(Box::new);
            }
        }
        let mut was_refused = *was_refused || own == Poll::Ready(Err(Reason::Refused));
        let mut result = own;
        if let Some(mut next) = next.take() {
            let other = next.poll_connected(now, cx);
            was_refused |= next.alternatives.was_refused;
            match other {
                Poll::Ready(Err(_)) => {}
                Poll::Pending if own.is_pending() => self.alternatives.next = Some(next),
                _ => {
                    *self = *next;
                    result = other;
                }
            }
        }
        self.alternatives.was_refused = was_refused;
        result.map_err(|reason| if was_refused { Reason::Refused } else { reason })
    }

    fn poll_own_socket(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Reason>> {
        loop {
            let Some(socket) = self.local.socket() else { return Poll::Ready(Ok(())) };
            match ready!(socket.poll_write(cx, |socket| check_connected(socket))) {
                Ok(_) => return Poll::Ready(Ok(())),
                // A UDP socket is connected at once, so this happens only once.
                Err(_) if !self.is_udp() && self.try_other_loopback() => {}
                Err(e) => return Poll::Ready(Err(connect_failure(&e, self.is_udp(), self.is_for_device))),
            }
        }
    }

    /// Switches to the other loopback address, after nothing listened on this one. Returns whether it has
    /// switched.
    pub(super) fn try_other_loopback(&mut self) -> bool {
        let Some(port) = self.other_loopback.take() else { return false };
        let Ok(socket) = connect(&port).and_then(|socket| Duplex::of_channel(Arc::new(socket))) else {
            return false;
        };
        self.local = socket;
        self.other_loopback = port.is_udp.then(|| on_other_loopback(&port));
        true
    }
}

/// Returns the same port on the loopback address of the other IP family.
pub(crate) fn on_other_loopback(port: &Port) -> Port {
    let ip: IpAddr =
        if port.addr.is_ipv4() { Ipv6Addr::LOCALHOST.into() } else { Ipv4Addr::LOCALHOST.into() };
    Port { addr: (ip, port.addr.port()).into(), ..*port }
}

/// Starts a non-blocking connect to a port.
fn connect(port: &Port) -> io::Result<Socket> {
    let kind = if port.is_udp { Type::DGRAM } else { Type::STREAM };
    let socket = Socket::new(Domain::for_address(port.addr), kind.nonblocking(), None)?;
    if !port.is_udp {
        memory::sockets::bound(&socket);
    }
    match socket.connect(&port.addr.into()) {
        Err(e) if Errno::from_io_error(&e) != Some(Errno::INPROGRESS) => Err(e),
        _ => Ok(socket),
    }
}

/// Returns the reason for which a socket could not be connected.
fn connect_failure(error: &io::Error, is_udp: bool, is_for_device: bool) -> Reason {
    match error.kind() {
        // The kernel refuses this unless the socket has asked for broadcasts.
        io::ErrorKind::PermissionDenied if is_udp => Reason::Broadcast,
        kind if is_for_device && kind != io::ErrorKind::ConnectionRefused => Reason::Unreachable,
        _ => Reason::Refused,
    }
}

/// Returns `Ok` once a socket is connected, `WouldBlock` while it is connecting, and otherwise its error.
fn check_connected(socket: &Socket) -> io::Result<usize> {
    match socket.peer_addr() {
        Ok(_) => Ok(0),
        Err(_) => Err(socket.take_error()?.unwrap_or(io::ErrorKind::WouldBlock.into())),
    }
}
