//! QUIC on [`async_io`]: a [`libp2p::Transport`] for programs that run on smol.
//!
//! - One UDP socket per listener carries its connections, the dials of its IP family, and other protocols that need the
//!   same port: [`Transport::datagrams`] returns STUN and punch packets.
//! - The [`Driver`] that comes with the transport sends and receives; it has to be spawned.
//! - Listening on `/ip4/0.0.0.0` or `/ip6/::` announces every address of the machine, and goes on announcing and
//!   expiring them as interfaces change. After a change, connections that we dialled migrate to the new address.
//! - A dial with [`PortUse::Reuse`] comes from the listener's socket, so that a NAT gives the connection the external
//!   port that peers know. Without a listener it comes from one socket per IP family, opened when it is first needed. A
//!   dial with [`PortUse::New`] has its own socket.
//! - A dial in the listener's role punches a hole for the other peer's dial, as DCUtR requires.
//! - Security is libp2p's TLS 1.3 ([`tls`]): a connection comes with the peer's authenticated ID.
//! - Floods of handshakes are answered with Retry, then limited. Garbage is dropped before it is copied.
//!
//! `core` is the state machine, without clock, socket or task, and `socket` makes the system calls. `driver`
//! is the loop between the two, and `demux` separates other protocols from QUIC. `connection` and `stream`
//! are the interface to libp2p. An `Endpoint` is a socket with its connections, and a `Lease` keeps an
//! endpoint open for a listener or for dials.
//!
//! ```
//! use futures::future::poll_fn;
//! use libp2p::{core::{Transport as _, transport::ListenerId}, identity::Keypair};
//! use std::pin::Pin;
//! use warren_net::transport::quic;
//!
//! # smol::block_on(async {
//! let (mut transport, driver) = quic::Transport::new(&Keypair::generate_ed25519()).unwrap();
//! smol::spawn(driver).detach();
//! transport.listen_on(ListenerId::next(), "/ip4/127.0.0.1/udp/0/quic-v1".parse().unwrap()).unwrap();
//! let event = poll_fn(|cx| Pin::new(&mut transport).poll(cx)).await;
//! println!("listening on {}", event.into_new_address().unwrap());
//! # });
//! ```

mod config;
mod congestion;
mod connecting;
mod connection;
mod core;
mod dial;
mod driver;
mod endpoint;
mod error;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod listener;
mod rhythm;
mod session;
mod side;
mod socket;
mod stall;
mod stream;
#[cfg(test)]
mod tests;
pub mod tls;
mod webtransport;

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context, Poll},
};

use futures::future::{BoxFuture, FutureExt};
use libp2p::{
    Multiaddr, PeerId,
    core::{
        Endpoint as Role,
        transport::{DialOpts, ListenerId, PortUse, TransportError, TransportEvent},
    },
    identity::Keypair,
    multiaddr::Protocol,
};
use warren_base::logs;

#[doc(hidden)]
pub use self::endpoint::carrier::{Carrier, Carriers, Route};
use self::{
    config::Setup,
    dial::DialSocket,
    endpoint::{Endpoint, Lease, demux::Sockets},
    socket::Socket,
};
pub use self::{
    connecting::Connecting,
    connection::Connection,
    driver::Driver,
    endpoint::demux::{DatagramKind, Datagrams, PUNCH_MAGIC},
    error::Error,
    side::SideSocket,
    socket::Datagram,
    stream::Stream,
    webtransport::WebTransport,
};
use super::{egress::UplinkTable, handshakes::Handshakes, listeners::Listeners};
use crate::{address, limits, unread::Budget};

type Event = TransportEvent<Connecting, Error>;

/// The QUIC transport. The [module](crate::transport::quic) describes its behaviour.
pub struct Transport {
    /// The keys and the configuration that all sockets share.
    setup: Setup,
    /// Passes new sockets to the driver.
    driver: async_channel::Sender<Arc<Endpoint>>,
    listeners: Listeners<Lease>,
    /// The sockets for dials while there is no listener, for IPv4 and for IPv6.
    dialers: [Option<Lease>; 2],
    /// The sockets of removed listeners, which stay open while they have connections.
    former_listeners: Vec<Weak<Endpoint>>,
    /// The listening sockets, and the queues for the non-QUIC datagrams that they receive.
    sockets: Arc<Sockets>,
    webtransport: Option<Arc<WebTransport>>,
}

impl Transport {
    /// Creates a transport for the node with this key, and the future that drives it.
    ///
    /// # Errors
    /// If the key cannot sign, or the system has no random numbers.
    pub fn new(key: &Keypair) -> Result<(Self, Driver), Error> {
        Transport::with_budget(
            key,
            Budget::new(limits::UNREAD_BYTES),
            Handshakes::default(),
            UplinkTable::default(),
        )
    }

    /// Like [`Self::new`], but shares the budget of unread bytes, the rate limit for handshakes and the
    /// choice of the outgoing network interface with the node's other transports.
    pub(super) fn with_budget(
        key: &Keypair,
        budget: Arc<Budget>,
        handshakes: Handshakes,
        uplinks: UplinkTable,
    ) -> Result<(Self, Driver), Error> {
        // The queue is unbounded. It gets one socket for each listener and for each dial with its own port,
        // and the swarm limits both.
        let (sender, receiver) = async_channel::unbounded();
        let transport = Transport {
            setup: Setup::new(key, budget, handshakes)?,
            driver: sender,
            listeners: Listeners::default(),
            dialers: [None, None],
            former_listeners: Vec::new(),
            sockets: Arc::new(Sockets::new(uplinks)),
            webtransport: None,
        };
        Ok((transport, Driver::new(receiver)))
    }

    /// Enables WebTransport on the sockets that are opened afterwards.
    pub(super) fn add_webtransport(&mut self, key: &Keypair) -> Result<Arc<WebTransport>, Error> {
        Ok(Arc::clone(self.webtransport.insert(self.setup.add_webtransport(key)?)))
    }

    /// Returns a handle that receives all datagrams of one kind from the listening sockets, and sends from
    /// these sockets. Only the latest handle for a kind receives.
    pub fn datagrams(&self, kind: DatagramKind) -> Datagrams {
        self.sockets.register(kind)
    }

    /// Starts listening at `addr`. Reuses the socket of a removed listener there, if it is still open.
    fn listen(&mut self, id: ListenerId, addr: SocketAddr) -> io::Result<()> {
        self.former_listeners.retain(|endpoint| endpoint.strong_count() > 0);
        let former =
            self.former_listeners.iter().filter_map(Weak::upgrade).find(|former| former.local() == addr);
        if former.is_some() {
            // A former listener's socket stays bound even if the machine has lost its address. This trial
            // fails in that case, as a new listener would.
            UdpSocket::bind(with_any_port(addr))?;
        }
        let listener = match former.and_then(|former| former.resume_listening(&self.setup)) {
            Some(listener) => listener,
            None => self.open(addr, true)?,
        };
        let local = listener.local();
        self.listeners.add(id, listener)?;
        logs::debug!("listening on QUIC {local}");
        Ok(())
    }

    /// Opens a socket and passes it to the driver. With `is_listening`, the socket accepts inbound
    /// connections.
    fn open(&self, addr: SocketAddr, is_listening: bool) -> io::Result<Lease> {
        self.drive(Endpoint::bind(&self.setup, addr, is_listening, &self.sockets)?)
    }

    /// Passes an endpoint to the driver, and returns the lease that keeps it open.
    fn drive(&self, endpoint: Arc<Endpoint>) -> io::Result<Lease> {
        match self.driver.try_send(Arc::clone(&endpoint)) {
            Ok(()) => Ok(Lease::new(endpoint)),
            Err(_) => Err(io::Error::other(Error::NoDriver)),
        }
    }

    /// Returns the socket of a listener that can reach `remote`.
    fn listener_for(&self, remote: IpAddr) -> Option<&Arc<Endpoint>> {
        self.listeners.matching(remote).map(Lease::endpoint)
    }

    /// Takes the socket that has punched a hole to `target`, if there is one, and passes it to the driver.
    /// `is_listening` is true if this node waits on it for the peer's dial, and false if this node dials.
    fn take_punched(&self, target: &address::Endpoint, is_listening: bool) -> io::Result<Option<Lease>> {
        let Some(socket) = self.sockets.take_punched(SocketAddr::new(target.ip, target.port)) else {
            return Ok(None);
        };
        let socket = Socket::from_udp(socket, &self.sockets.uplinks)?;
        self.drive(Endpoint::new(&self.setup, socket, is_listening, &self.sockets)).map(Some)
    }

    /// Chooses or opens the socket for a dial of `target`.
    fn dial_socket(&mut self, target: &address::Endpoint, port_use: PortUse) -> io::Result<DialSocket> {
        let remote = target.ip;
        let is_listening = false;
        if let Some(punched) = self.take_punched(target, is_listening)? {
            return Ok(DialSocket::Own(punched));
        }
        let (wildcard, family_index) = match remote {
            IpAddr::V4(_) => (SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)), 0),
            IpAddr::V6(_) => (SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)), 1),
        };
        if self.driver.is_closed() {
            return Err(io::Error::other(Error::NoDriver));
        }
        if let PortUse::New = port_use {
            return Ok(DialSocket::Own(self.open(wildcard, is_listening)?));
        }
        if let Some(endpoint) = self.listener_for(remote) {
            return Ok(DialSocket::Shared(Arc::clone(endpoint)));
        }
        let dialer = match self.dialers[family_index].take() {
            Some(dialer) => dialer,
            None => self.open(wildcard, is_listening)?,
        };
        Ok(DialSocket::Shared(Arc::clone(self.dialers[family_index].insert(dialer).endpoint())))
    }
}

impl libp2p::Transport for Transport {
    type Output = (PeerId, Connection);
    type Error = Error;
    type ListenerUpgrade = Connecting;
    type Dial = BoxFuture<'static, Result<(PeerId, Connection), Error>>;

    fn listen_on(&mut self, id: ListenerId, addr: Multiaddr) -> Result<(), TransportError<Error>> {
        let Some(endpoint) = address::Endpoint::from_quic(&addr) else {
            return Err(TransportError::MultiaddrNotSupported(addr));
        };
        endpoint
            .resolve()
            .and_then(|addr| self.listen(id, addr))
            .map_err(|source| TransportError::Other(Error::Listen { addr: endpoint.to_string(), source }))
    }

    /// Removes a listener. Its addresses expire, and [`TransportEvent::ListenerClosed`] comes last. Its
    /// connections continue and keep the port, on which a new listener can be opened in the meantime.
    fn remove_listener(&mut self, id: ListenerId) -> bool {
        let Some(listener) = self.listeners.remove(id) else { return false };
        self.former_listeners.push(Arc::downgrade(listener.endpoint()));
        true
    }

    fn dial(&mut self, addr: Multiaddr, opts: DialOpts) -> Result<Self::Dial, TransportError<Error>> {
        let Some(target) = address::Endpoint::from_quic(&addr).filter(address::Endpoint::is_dialable) else {
            return Err(TransportError::MultiaddrNotSupported(addr));
        };
        let no_socket = |source| TransportError::Other(Error::Socket { addr: target.to_string(), source });
        // QUIC is blocked for addresses with which it has performed far worse than TCP.
        if self.setup.handshakes.is_quic_blocked(target.ip) {
            return Err(no_socket(io::Error::other("it has carried far less than TCP")));
        }
        // This node's part of a hole punch is to wait for the peer's dial: on a socket that has already
        // punched a path, or else on a listener's socket, while it opens the NAT.
        if let Role::Listener = opts.role {
            let is_listening = true;
            if let Some(punched) = self.take_punched(&target, is_listening).map_err(no_socket)? {
                return Ok(dial::accept(punched, target).boxed());
            }
            let Some(endpoint) = self.listener_for(target.ip) else {
                return Err(TransportError::Other(Error::NoListener { addr: target.to_string() }));
            };
            return Ok(dial::punch(Arc::clone(endpoint), target).boxed());
        }
        let expected = addr.iter().find_map(|part| match part {
            Protocol::P2p(peer) => Some(peer),
            _ => None,
        });
        let config = self.setup.client(expected).map_err(TransportError::Other)?;
        let source = self.dial_socket(&target, opts.port_use).map_err(no_socket)?;
        Ok(dial::dial(source, target, config).boxed())
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Event> {
        let Transport { listeners, dialers, .. } = &mut *self;
        let mut polled = listeners.poll(cx, |listeners, changed| {
            migrate_connections(listeners.iter().chain(dialers.iter().flatten()), changed);
        });
        if let Poll::Ready(Event::Incoming { upgrade, .. }) = &mut polled {
            upgrade.webtransport = self.webtransport.clone();
        }
        polled
    }
}

fn with_any_port(mut addr: SocketAddr) -> SocketAddr {
    addr.set_port(0);
    addr
}

/// Migrates the connections in the IP family of `changed`, whose routes may be different after that address
/// came or went.
fn migrate_connections<'a>(sockets: impl Iterator<Item = &'a Lease>, changed: IpAddr) {
    for socket in sockets.filter(|socket| socket.local().is_ipv4() == changed.is_ipv4()) {
        socket.local_address_changed();
    }
}
