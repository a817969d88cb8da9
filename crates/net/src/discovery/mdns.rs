//! libp2p's [mDNS discovery](https://github.com/libp2p/specs/blob/master/discovery/mdns.md) on [`async_io`]: nodes on
//! one link find each other by multicast DNS (RFC 6762), without any configuration.
//!
//! - It runs on every interface with a network of more than one machine, in IPv4 and IPv6, as interfaces change. Not on
//!   loopback: two nodes of one machine find each other on any other interface that it has.
//! - On each interface a node announces only its listen addresses there, and accepts only addresses in that interface's
//!   networks. IPv6 link-local addresses are neither announced nor accepted: they need a zone, which differs from
//!   machine to machine. So a link that has only these needs IPv4.
//! - Peers have random names that last as long as the process.
//! - No failure is permanent: a socket that cannot be opened is tried again ([`limits::MDNS_RETRY`]).
//! - The section on mDNS in [`limits`] limits the cost of a flood.
//!
//! The module `message` parses and writes datagrams, `core` is the state machine without I/O, `socket` makes
//! the system calls, and [`Behaviour`] drives them. [`lookup`] finds the addresses of other devices by name.

mod core;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod lookup;
mod message;
mod socket;

use std::{
    convert::Infallible,
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Instant,
};

use libp2p::{
    Multiaddr, PeerId,
    core::{Endpoint, transport::PortUse},
    swarm::{
        ConnectionDenied, ConnectionId, ExpiredListenAddr, FromSwarm, NetworkBehaviour, NewListenAddr,
        ToSwarm, dummy,
    },
};
use warren_base::{delay::Delay, logs};

use self::{
    core::{Core, RateLimit, Segment, Subnet},
    socket::Socket,
};
use super::limits;
use crate::transport::{
    limits::INTERFACE_RETRY,
    netlink::{self, Watch},
};

/// A change of the known peers on the local network. Only a connection authenticates the peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A new peer, or new addresses of a known one. `addrs` are all that are known now, without the peer ID: at most
    /// [`limits::MDNS_PEER_ADDRESSES`].
    Found { peer: PeerId, addrs: Vec<Multiaddr> },
    /// A peer said goodbye, or its announcement expired. Connections to it may still exist.
    Gone { peer: PeerId },
}

/// mDNS discovery as a network behaviour. See the module.
pub struct Behaviour {
    core: Core,
    interfaces: Interfaces,
    /// The names of the interfaces to use. If it is empty, all are used.
    interface_names: Vec<String>,
    /// Whether the interfaces have changed since the sockets were updated.
    have_interfaces_changed: bool,
    /// Ends the current turn. If there are more segments than can run at once, they take turns.
    turn_timer: Option<Delay>,
    sockets: Vec<(Segment, Socket)>,
    /// Segments whose socket failure has been logged.
    failed_segments: Vec<Segment>,
    /// When to open these sockets again.
    retry_timer: Option<Delay>,
    /// The core's timer.
    timer: Delay,
    buffer: Box<[u8]>,
    /// The rate limit of all received datagrams.
    receive_rate: RateLimit,
    /// Set while the rate limit is exceeded: no datagrams are received.
    receive_pause: Option<Delay>,
}

/// The source of this machine's interfaces.
enum Interfaces {
    Watched(Watch),
    /// The watcher failed. It is opened again after this delay.
    Lost(Delay),
}

impl Behaviour {
    /// Creates the behaviour for the node `peer`. It announces the swarm's listen addresses.
    ///
    /// # Errors
    /// If the kernel does not report interfaces.
    pub fn new(peer: PeerId) -> io::Result<Self> {
        Ok(Behaviour {
            core: Core::new(peer, fastrand::Rng::new(), Instant::now()),
            interfaces: Interfaces::Watched(Watch::with_links()?),
            interface_names: Vec::new(),
            have_interfaces_changed: false,
            turn_timer: None,
            sockets: Vec::new(),
            failed_segments: Vec::new(),
            retry_timer: None,
            timer: Delay::new(limits::MDNS_RETRY),
            buffer: vec![0; limits::MDNS_RECEIVE_BYTES].into(),
            receive_rate: RateLimit::new(limits::MDNS_READ_BURST, limits::MDNS_READ_PACE),
            receive_pause: None,
        })
    }

    /// Restricts mDNS to the interfaces with these names. An empty list allows all.
    pub fn only_on(mut self, interface_names: Vec<String>) -> Self {
        self.interface_names = interface_names;
        self
    }

    fn may_use(&self, index: u32) -> bool {
        if self.interface_names.is_empty() {
            return true;
        }
        // The lookup returns 0 for an unknown name, so index 0 must not match.
        index != 0 && self.interface_names.iter().any(|name| netlink::without::index(name) == index)
    }

    /// Ready when the interfaces may have changed.
    fn poll_interfaces(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let now = Instant::now();
        match &mut self.interfaces {
            Interfaces::Watched(watch) => match ready!(watch.poll(cx)) {
                Ok(event) => self.on_interface(event, now),
                Err(error) => {
                    logs::info!("mDNS cannot watch the network interfaces: {error}");
                    self.core.clear_subnets(now);
                    self.have_interfaces_changed = true;
                    self.interfaces = Interfaces::Lost(Delay::new(INTERFACE_RETRY));
                }
            },
            Interfaces::Lost(delay) => {
                ready!(Pin::new(&mut *delay).poll(cx));
                self.interfaces = match Watch::with_links() {
                    Ok(watch) => Interfaces::Watched(watch),
                    Err(_) => Interfaces::Lost(Delay::new(INTERFACE_RETRY)),
                };
            }
        }
        Poll::Ready(())
    }

    fn on_interface(&mut self, event: netlink::Event, now: Instant) {
        match event {
            netlink::Event::Assigned(address) if !self.may_use(address.index) => return,
            netlink::Event::Assigned(address) => {
                self.core.subnet_up(address.index, Subnet { ip: address.ip, prefix: address.prefix }, now);
            }
            netlink::Event::Removed(address) => {
                self.core.subnet_down(address.index, Subnet { ip: address.ip, prefix: address.prefix }, now);
            }
            netlink::Event::LinkUp(index) => {
                logs::debug!("interface {index} is connected");
                self.core.link_up(index, now);
            }
            netlink::Event::Up(_) | netlink::Event::Down(_) => return,
        }
        self.have_interfaces_changed = true;
    }

    /// Applies all interface changes since the last call, and starts the turns if some segments have to wait.
    fn update_segments(&mut self) {
        let now = Instant::now();
        if self.core.waiting() == 0 {
            self.turn_timer = None;
        } else {
            // If the kernel does not answer, all interfaces rank equally.
            self.core.set_uses(netlink::link_uses().unwrap_or_default(), now);
            if self.turn_timer.is_none() {
                self.turn_timer = Some(Delay::new(limits::MDNS_TURN));
                logs::warn!(
                    "this machine has more than the {} networks that mDNS can use at once: those without a gateway \
                     take turns",
                    limits::MDNS_SEGMENTS
                );
            }
        }
        self.update_sockets(now);
    }

    /// Opens and closes sockets, so that each segment has one.
    fn update_sockets(&mut self, now: Instant) {
        self.sockets.retain(|(segment, _)| self.core.has(*segment));
        self.failed_segments.retain(|segment| self.core.has(*segment));
        let without_socket: Vec<Segment> =
            self.core.segments().filter(|segment| self.socket(*segment).is_none()).collect();
        for segment in without_socket {
            match Socket::open(segment) {
                Ok(socket) => {
                    logs::debug!("mDNS on {segment}");
                    self.sockets.push((segment, socket));
                    if self.failed_segments.contains(&segment) {
                        self.failed_segments.retain(|failed| *failed != segment);
                        self.core.restart(segment, now);
                    }
                }
                Err(error) => self.on_socket_error(segment, &error),
            }
        }
    }

    /// Logs a socket error and schedules a retry. Only the first error is logged at info level, since the
    /// cause may be permanent: no IPv6, or a program that does not share the port.
    fn on_socket_error(&mut self, segment: Segment, error: &io::Error) {
        let is_known = self.failed_segments.contains(&segment);
        let level = if is_known { log::Level::Debug } else { log::Level::Info };
        if !is_known {
            self.failed_segments.push(segment);
        }
        logs::at!(level, "no mDNS on {segment} for now: {error}");
        self.retry_timer.get_or_insert_with(|| Delay::new(limits::MDNS_RETRY));
    }

    fn socket(&self, segment: Segment) -> Option<&Socket> {
        self.sockets.iter().find(|(other, _)| *other == segment).map(|(_, socket)| socket)
    }

    fn poll_retry(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let Some(retry_timer) = &mut self.retry_timer else { return Poll::Pending };
        ready!(Pin::new(retry_timer).poll(cx));
        self.retry_timer = None;
        self.update_sockets(Instant::now());
        Poll::Ready(())
    }

    fn poll_turn(&mut self, cx: &mut Context<'_>) {
        if let Some(turn_timer) = &mut self.turn_timer
            && Pin::new(&mut *turn_timer).poll(cx).is_ready()
        {
            *turn_timer = Delay::new(limits::MDNS_TURN);
            // The new timer wakes this task only after it was polled once, so request another poll.
            cx.waker().wake_by_ref();
            self.core.end_turn(Instant::now());
            self.have_interfaces_changed = true;
        }
    }

    /// Passes received datagrams to the core. Returns `false` if more may be waiting.
    fn receive(&mut self, cx: &mut Context<'_>) -> bool {
        if let Some(receive_pause) = &mut self.receive_pause {
            if Pin::new(receive_pause).poll(cx).is_pending() {
                return true;
            }
            self.receive_pause = None;
        }
        let mut is_drained = true;
        // An equal share for each segment, so that a flood on one does not delay the others.
        let share = (limits::MDNS_DATAGRAMS_PER_TURN / self.sockets.len().max(1)).max(1);
        let mut broken = Vec::new();
        for (segment, socket) in &mut self.sockets {
            let mut remaining = share;
            while remaining > 0 {
                let now = Instant::now();
                match socket.poll(cx, &mut self.buffer) {
                    Poll::Ready(Ok((len, from))) => {
                        self.core.handle_datagram(*segment, from, &self.buffer[..len], now);
                        if !self.receive_rate.take(now) {
                            self.receive_pause = Some(Delay::new(limits::MDNS_READ_REST));
                        }
                        remaining -= 1;
                    }
                    Poll::Ready(Err(error)) => {
                        broken.push((*segment, error));
                        break;
                    }
                    Poll::Pending => break,
                }
            }
            is_drained &= remaining > 0;
        }
        for (segment, error) in broken {
            self.sockets.retain(|(other, _)| *other != segment);
            self.on_socket_error(segment, &error);
        }
        is_drained
    }

    fn send_all(&mut self) {
        while let Some(transmit) = self.core.poll_transmit() {
            if let Some(socket) = self.socket(transmit.segment)
                && let Err(error) = socket.send(transmit.to, &transmit.bytes)
            {
                // The link is down, or an address is not usable yet: the core sends again later.
                logs::debug!("mDNS cannot send on {}: {error}", transmit.segment);
            }
        }
    }

    /// Ready when the core may have something to send or to report.
    fn poll_timer(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.timer.set(self.core.poll_timeout());
        ready!(Pin::new(&mut self.timer).poll(cx));
        self.core.handle_timeout(Instant::now());
        Poll::Ready(())
    }
}

impl NetworkBehaviour for Behaviour {
    type ConnectionHandler = dummy::ConnectionHandler;
    type ToSwarm = Event;

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<Self::ConnectionHandler, ConnectionDenied> {
        Ok(dummy::ConnectionHandler)
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<Self::ConnectionHandler, ConnectionDenied> {
        Ok(dummy::ConnectionHandler)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::NewListenAddr(NewListenAddr { addr, .. }) => {
                self.core.listen(addr.clone(), Instant::now());
            }
            FromSwarm::ExpiredListenAddr(ExpiredListenAddr { addr, .. }) => {
                self.core.stop_listening(addr, Instant::now());
            }
            _ => {}
        }
    }

    fn on_connection_handler_event(&mut self, _: PeerId, _: ConnectionId, event: Infallible) {
        match event {}
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Event, Infallible>> {
        while self.poll_interfaces(cx).is_ready() {}
        self.poll_turn(cx);
        if std::mem::take(&mut self.have_interfaces_changed) {
            self.update_segments();
        }
        while self.poll_retry(cx).is_ready() {}
        let is_drained = self.receive(cx);
        while self.poll_timer(cx).is_ready() {}
        self.send_all();
        if let Some(event) = self.core.poll_event() {
            return Poll::Ready(ToSwarm::GenerateEvent(event));
        }
        if !is_drained {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

/// Sends goodbyes, as far as that is possible without waiting.
impl Drop for Behaviour {
    fn drop(&mut self) {
        self.core.goodbye();
        self.send_all();
    }
}
