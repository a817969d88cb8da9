//! Combines several transports into one whose connections are all authenticated and multiplexed.
//!
//! Byte streams (TCP, WebSocket, relayed circuits) get Noise and yamux here, while QUIC brings its own
//! security and streams. libp2p's combinators do the same with a dozen layers of types, each with its own
//! copy of every method, so this module uses trait objects instead.

use std::{
    io,
    net::Ipv4Addr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use futures::{AsyncRead, AsyncWrite, FutureExt, TryFutureExt, future::BoxFuture};
use libp2p::{
    Multiaddr, PeerId, Transport,
    core::{
        muxing::StreamMuxerBox,
        transport::{DialOpts, ListenerId, TransportError, TransportEvent},
    },
    multiaddr::Protocol,
};
use warren_base::timeout::timeout_or;

use super::{
    Outbound, Unsecured, arrivals::Inflow, handshakes::Handshakes, limits, noise, proxy, traffic::Traffic,
    upgrade::upgrade, yamux,
};
use crate::{features, scope, unread::Budget};

type Connecting = BoxFuture<'static, io::Result<(PeerId, StreamMuxerBox)>>;

/// A list of transports. Each address is handled by the first transport that supports it.
pub(super) struct Stack {
    transports: Vec<Box<dyn ErasedTransport>>,
    noise: Arc<noise::Config>,
    /// Limits the bytes that all connections have received and this node has not read.
    pub(super) budget: Arc<Budget>,
    /// State that the transports share about handshakes, such as their rate limit.
    pub(super) handshakes: Handshakes,
    /// Counts the bytes of each connection.
    pub(super) traffic: Option<Traffic>,
    /// Whether TCP is among the transports. The proxy is used only if it is.
    pub(super) has_tcp: bool,
    /// How this node's dials leave the machine: the proxy, if any, and the choice of network interface.
    pub(super) outbound: Outbound,
}

/// A connection that a transport is establishing.
pub(super) enum PendingConnection {
    /// A byte stream, which still needs Noise and yamux.
    Stream(BoxFuture<'static, io::Result<Unsecured>>),
    /// A connection with its own security, streams and timeouts.
    Connection(Connecting),
}

impl PendingConnection {
    /// Wraps the output of a transport that produces byte streams.
    pub(super) fn stream<S>(connecting: BoxFuture<'static, io::Result<S>>) -> Self
    where
        S: AsyncRead + AsyncWrite + Send + 'static,
    {
        PendingConnection::Stream(connecting.map_ok(Unsecured::new).boxed())
    }
}

impl Stack {
    pub(super) fn new(noise: noise::Config, budget: Arc<Budget>, outbound: Outbound) -> Self {
        Stack {
            transports: Vec::new(),
            noise: Arc::new(noise),
            budget,
            handshakes: Handshakes::default(),
            traffic: None,
            has_tcp: false,
            outbound,
        }
    }

    /// Appends a transport. `to_pending` converts its dials and inbound upgrades to a [`PendingConnection`].
    pub(super) fn add<T>(&mut self, transport: T, to_pending: fn(OutputFuture<T>) -> PendingConnection)
    where
        T: Transport<Error: Send + Sync, Dial: Send, ListenerUpgrade: Send> + Send + Unpin + 'static,
    {
        self.transports.push(Box::new(Adapter { transport, to_pending }));
    }

    /// Adds what a connection still lacks: Noise, yamux and a handshake timeout for a byte stream, and
    /// traffic counting. `addr` is where the packets come from, which for a circuit is the relay.
    fn complete_upgrade(&self, pending: PendingConnection, addr: &Multiaddr, is_dialer: bool) -> Connecting {
        let connecting = match pending {
            PendingConnection::Stream(stream) => {
                let ip = addr.iter().find_map(|part| match part {
                    Protocol::Ip4(ip) => Some(ip.into()),
                    Protocol::Ip6(ip) => Some(ip.into()),
                    _ => None,
                });
                // The address of a relay that was dialled by name contains no IP.
                let origin = ip.unwrap_or(Ipv4Addr::UNSPECIFIED.into());
                let inflow = Inflow::default();
                let yamux =
                    yamux::Config { origin, budget: Arc::clone(&self.budget), inflow: inflow.clone() };
                let arrivals = self.outbound.arrivals.clone();
                let upgrade = upgrade(stream, Arc::clone(&self.noise), yamux, is_dialer)
                    .inspect_ok(move |(peer, _)| arrivals.add(*peer, inflow));
                let timeout_error = || Err(io::Error::other("Timeout has been reached"));
                timeout_or(limits::HANDSHAKE_TIMEOUT, upgrade, timeout_error).boxed()
            }
            PendingConnection::Connection(connecting) => connecting,
        };
        // Only a build with the feature `web` counts the traffic of each peer.
        if !features::WEB {
            return connecting;
        }
        let Some(traffic) = self.traffic.clone() else { return connecting };
        let is_relayed = scope::is_circuit(addr);
        connecting.map_ok(move |(peer, muxer)| (peer, traffic.count(peer, muxer, is_relayed))).boxed()
    }
}

impl Transport for Stack {
    type Output = (PeerId, StreamMuxerBox);
    type Error = io::Error;
    type ListenerUpgrade = Connecting;
    type Dial = Connecting;

    fn listen_on(&mut self, id: ListenerId, mut addr: Multiaddr) -> Result<(), TransportError<io::Error>> {
        for transport in &mut self.transports {
            match transport.listen_on(id, addr) {
                Err(TransportError::MultiaddrNotSupported(unknown)) => addr = unknown,
                result => return result,
            }
        }
        Err(TransportError::MultiaddrNotSupported(addr))
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.transports.iter_mut().any(|transport| transport.remove_listener(id))
    }

    fn dial(&mut self, addr: Multiaddr, opts: DialOpts) -> Result<Connecting, TransportError<io::Error>> {
        if proxy::IS_BUILT
            && self.has_tcp
            && let Some(target) = self.outbound.proxy.target(&addr)
        {
            let stream = self.outbound.proxy.clone().connect(target, self.outbound.uplinks.clone());
            let is_dialer = true;
            return Ok(self.complete_upgrade(PendingConnection::Stream(stream.boxed()), &addr, is_dialer));
        }
        for transport in &mut self.transports {
            match transport.dial(addr.clone(), opts) {
                Err(TransportError::MultiaddrNotSupported(_)) => {}
                // In a hole punch both ends dial, and one of them plays the listener.
                dialled => return Ok(self.complete_upgrade(dialled?, &addr, opts.role.is_dialer())),
            }
        }
        Err(TransportError::MultiaddrNotSupported(addr))
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<TransportEvent<Connecting, io::Error>> {
        let mut polled = self.transports.iter_mut().map(|transport| transport.poll(cx));
        let Some(Poll::Ready(event)) = polled.find(Poll::is_ready) else { return Poll::Pending };
        // `complete_upgrade` needs the address from which the packets come. For a circuit, the relay's
        // address is in `local_addr`.
        let from = match &event {
            TransportEvent::Incoming { local_addr, .. } if scope::is_circuit(local_addr) => {
                local_addr.clone()
            }
            TransportEvent::Incoming { send_back_addr, .. } => send_back_addr.clone(),
            _ => Multiaddr::empty(),
        };
        let is_dialer = false;
        Poll::Ready(event.map_upgrade(|pending| {
            self.handshakes.abortable(self.complete_upgrade(pending, &from, is_dialer))
        }))
    }
}

/// The future of a dial or of an inbound upgrade of the transport `T`.
type OutputFuture<T> = BoxFuture<'static, io::Result<<T as Transport>::Output>>;

/// An object-safe version of [`Transport`], without associated types.
trait ErasedTransport: Send {
    fn listen_on(&mut self, id: ListenerId, addr: Multiaddr) -> Result<(), TransportError<io::Error>>;
    fn remove_listener(&mut self, id: ListenerId) -> bool;
    fn dial(
        &mut self,
        addr: Multiaddr,
        opts: DialOpts,
    ) -> Result<PendingConnection, TransportError<io::Error>>;
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<TransportEvent<PendingConnection, io::Error>>;
}

/// Implements [`ErasedTransport`] for a [`Transport`].
struct Adapter<T: Transport> {
    transport: T,
    to_pending: fn(OutputFuture<T>) -> PendingConnection,
}

impl<T> ErasedTransport for Adapter<T>
where
    T: Transport<Error: Send + Sync, Dial: Send, ListenerUpgrade: Send> + Send + Unpin + 'static,
{
    fn listen_on(&mut self, id: ListenerId, addr: Multiaddr) -> Result<(), TransportError<io::Error>> {
        self.transport.listen_on(id, addr).map_err(|error| error.map(io::Error::other))
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.transport.remove_listener(id)
    }

    fn dial(
        &mut self,
        addr: Multiaddr,
        opts: DialOpts,
    ) -> Result<PendingConnection, TransportError<io::Error>> {
        let dial = self.transport.dial(addr, opts).map_err(|error| error.map(io::Error::other))?;
        Ok((self.to_pending)(dial.map_err(io::Error::other).boxed()))
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<TransportEvent<PendingConnection, io::Error>> {
        let event = ready!(Pin::new(&mut self.transport).poll(cx)).map_err(io::Error::other);
        Poll::Ready(event.map_upgrade(|upgrade| (self.to_pending)(upgrade.map_err(io::Error::other).boxed())))
    }
}
