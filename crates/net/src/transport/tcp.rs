//! TCP on [`async_io`]: a [`libp2p::Transport`] for programs that run on smol.
//!
//! - Listening on `/ip4/0.0.0.0` or `/ip6/::` announces every address of the machine, and goes on announcing and
//!   expiring them as interfaces change. IPv6 link-local addresses are not announced, since a dial needs a zone, whose
//!   name only the dialling machine knows. They are accepted with one: `/ip6zone/eth0/ip6/fe80::1/tcp/4001`.
//! - Each IP family has its own port space: listening on `/ip6/::/tcp/N` leaves `/ip4/0.0.0.0/tcp/N` free.
//! - A dial with [`PortUse::Reuse`] comes from the port of a listener, so that a NAT gives the connection the same
//!   external port as inbound ones. If that is impossible, it comes from a new port.
//! - A port belongs to one program. A second listener on it is refused, unless both belong to this transport.
//! - Only [`remove_listener`](libp2p::Transport::remove_listener) closes a listener. When descriptors or
//!   memory run out, the listener reports an error and pauses; the waiting connections are accepted later.
//! - A connection whose link is dead is closed within 30 s, whether it is idle or not. The kernel detects
//!   this with keep-alives and `TCP_USER_TIMEOUT`, without waking a task. It cannot detect a peer whose
//!   program hangs.
//!
//! ```
//! use futures::future::poll_fn;
//! use libp2p::core::{Transport as _, transport::ListenerId};
//! use std::pin::Pin;
//! use warren_net::transport::tcp;
//!
//! # smol::block_on(async {
//! let mut transport = tcp::Transport::default();
//! transport.listen_on(ListenerId::next(), "/ip4/127.0.0.1/tcp/0".parse().unwrap()).unwrap();
//! let event = poll_fn(|cx| Pin::new(&mut transport).poll(cx)).await;
//! println!("listening on {}", event.into_new_address().unwrap());
//! # });
//! ```

mod dial;
mod error;
mod listener;
mod socket;
mod stream;
#[cfg(test)]
mod tests;

#[doc(hidden)]
pub use self::{dial::connect_plain, stream::DeadConnections};

use std::{
    io,
    net::{IpAddr, SocketAddr},
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use futures::future::{BoxFuture, FutureExt, Ready};
use libp2p::{
    Multiaddr,
    core::transport::{DialOpts, ListenerId, PortUse, TransportError, TransportEvent},
};
use warren_base::logs;

use self::listener::Listener;
pub use self::{error::Error, stream::Stream};
use super::{egress::UplinkTable, handshakes::Handshakes, limits, listeners::Listeners};
use crate::address::Endpoint;

type Event = TransportEvent<Ready<Result<Stream, Error>>, Error>;

/// Settings of a transport.
#[derive(Clone, Debug)]
pub struct Config {
    /// Maximum number of connections that the kernel queues for a listener until they are accepted.
    pub backlog: i32,
    /// How long a dial may take.
    pub dial_timeout: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Config { backlog: limits::TCP_LISTEN_BACKLOG, dial_timeout: limits::TCP_DIAL_TIMEOUT }
    }
}

/// The TCP transport. The [module](crate::transport::tcp) describes its behaviour.
#[derive(Default)]
pub struct Transport {
    config: Config,
    listeners: Listeners<Listener>,
    /// State that the transports share about handshakes, such as the rate limit for inbound ones.
    handshakes: Handshakes,
    /// Chooses the network interface or NAT64 for a dial, where the kernel's choice does not work.
    uplinks: UplinkTable,
    /// The connections that the node considers dead. They are reset instead of closed when they are dropped.
    pub(super) given_up: DeadConnections,
}

impl Transport {
    pub fn new(config: Config) -> Self {
        Transport { config, ..Transport::default() }
    }

    /// Creates a transport that shares the given state with the rest of its node.
    pub(super) fn of_node(handshakes: Handshakes, uplinks: UplinkTable, given_up: DeadConnections) -> Self {
        Transport {
            config: Config::default(),
            listeners: Listeners::default(),
            handshakes,
            uplinks,
            given_up,
        }
    }

    fn listen(&mut self, id: ListenerId, addr: SocketAddr) -> io::Result<()> {
        // The port may be shared only if another listener of this transport has it, in the same IP family.
        let has_same_port =
            |other: &Listener| other.bound.port() == addr.port() && other.bound.is_ipv4() == addr.is_ipv4();
        let is_port_shared = addr.port() != 0 && self.listeners.iter().any(has_same_port);
        let listener = Listener::bind(
            addr,
            self.config.backlog,
            is_port_shared,
            self.handshakes.clone(),
            &self.uplinks,
            &self.given_up,
        )?;
        let bound = listener.bound;
        self.listeners.add(id, listener)?;
        logs::debug!("listening on TCP {bound}");
        Ok(())
    }

    /// Returns the port of a listener from which `remote` can be dialled, if there is one.
    fn port_for(&self, remote: IpAddr) -> Option<u16> {
        self.listeners.matching(remote).map(|listener| listener.bound.port())
    }
}

impl libp2p::Transport for Transport {
    type Output = Stream;
    type Error = Error;
    type ListenerUpgrade = Ready<Result<Stream, Error>>;
    type Dial = BoxFuture<'static, Result<Stream, Error>>;

    fn listen_on(&mut self, id: ListenerId, addr: Multiaddr) -> Result<(), TransportError<Error>> {
        let Some(endpoint) = Endpoint::from_tcp(&addr) else {
            return Err(TransportError::MultiaddrNotSupported(addr));
        };
        endpoint
            .resolve()
            .and_then(|addr| self.listen(id, addr))
            .map_err(|source| TransportError::Other(Error::Listen { addr: endpoint.to_string(), source }))
    }

    /// Closes a listener. Its addresses expire, its port is free at once, and
    /// [`TransportEvent::ListenerClosed`] comes last.
    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.listeners.remove(id).is_some()
    }

    fn dial(&mut self, addr: Multiaddr, opts: DialOpts) -> Result<Self::Dial, TransportError<Error>> {
        let Some(target) = Endpoint::from_tcp(&addr).filter(Endpoint::is_dialable) else {
            return Err(TransportError::MultiaddrNotSupported(addr));
        };
        let local_port = match opts.port_use {
            PortUse::Reuse => self.port_for(target.ip),
            PortUse::New => None,
        };
        Ok(dial::dial(
            target,
            local_port,
            self.config.dial_timeout,
            self.uplinks.clone(),
            self.given_up.clone(),
        )
        .boxed())
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Event> {
        // Address changes are ignored, since a TCP connection cannot migrate to another address.
        self.listeners.poll(cx, |_, _| ())
    }
}
