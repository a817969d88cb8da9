//! TCP, QUIC and DNS for any libp2p swarm, without tokio.
//!
//! These are the transports of a warren node. They run on [`warren_timer`], and so under smol or any other executor.
//!
//! - [`tcp::Transport`] and [`quic::Transport`] take the places of `libp2p-tcp` and `libp2p-quic`.
//! - [`dns::Transport`] resolves names before another transport dials.
//! - [`beside`] returns TCP with Noise and yamux, and QUIC, ready for a swarm.
//!
//! Depend on the same version of `libp2p` as this crate does. `examples/swarm.rs` is a whole program.
//!
//! ```
//! use futures::StreamExt;
//! use libp2p::{Swarm, Transport as _, identity::Keypair, ping, swarm};
//! use warren::transport::{self, TransportSet, dns};
//!
//! # smol::block_on(async {
//! let key = Keypair::generate_ed25519();
//! let (direct, driver) = transport::beside(&key, TransportSet::All)?;
//! smol::spawn(driver).detach();
//! let transport = dns::Transport::new(direct, dns::Config::default()).boxed();
//! let config = swarm::Config::with_executor(|task| smol::spawn(task).detach());
//! let mut swarm = Swarm::new(transport, ping::Behaviour::default(), key.public().to_peer_id(), config);
//! swarm.listen_on("/ip4/127.0.0.1/udp/0/quic-v1".parse()?)?;
//! println!("{:?}", swarm.select_next_some().await);
//! # Ok::<(), Box<dyn std::error::Error>>(()) }).unwrap();
//! ```

#[cfg(feature = "dns")]
pub mod dns;
#[cfg(not(feature = "dns"))]
#[path = "transport/inert/dns.rs"]
pub mod dns;
pub(crate) mod egress;
pub(crate) mod handshakes;
mod interfaces;
mod listeners;
pub(crate) mod nat64;
pub(crate) mod netlink;
#[cfg(feature = "quic")]
pub mod quic;
#[cfg(feature = "quic")]
mod quic_preference;
pub(crate) mod readiness;
pub mod tcp;
pub(crate) mod traffic;
mod waiting;
#[cfg(feature = "websocket")]
pub(crate) mod websocket;
#[cfg(not(feature = "websocket"))]
#[path = "transport/inert/websocket.rs"]
pub(crate) mod websocket;
#[cfg(feature = "quic")]
mod with_quic;
#[cfg(not(feature = "quic"))]
#[path = "transport/inert/with_quic.rs"]
mod with_quic;
#[doc(hidden)]
pub mod yamux;

#[doc(hidden)]
pub use self::{
    netlink::local_networks,
    with_quic::{Datagrams, WebTransport},
};

use std::{
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

use futures::{AsyncRead, AsyncWrite, future::BoxFuture};
use libp2p::{
    PeerId, Transport as _,
    core::{
        ConnectedPoint,
        muxing::StreamMuxerBox,
        transport::{Boxed, OptionalTransport},
        upgrade::Version,
    },
    identity::Keypair,
    multiaddr::Protocol,
    noise,
};

use self::handshakes::{Endable, Handshakes};
#[cfg_attr(
    not(any(feature = "fleet", feature = "forward", feature = "requests")),
    expect(unused_imports)
)]
pub(crate) use self::with_quic::{Carrier, Carriers, Route};
use crate::{features, limits, net::scope, rate_limit::Rate, relay::client as circuit, unread::Budget};

/// A transport that is ready for a swarm: every connection is authenticated and multiplexed.
pub type Authenticated = Boxed<(PeerId, StreamMuxerBox)>;

/// A byte stream without security. Boxed, so that Noise and yamux are in the program once and not once for TCP and once
/// for circuits: 40 kB.
pub(crate) type Unsecured = Box<dyn ByteStream>;

pub(crate) trait ByteStream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> ByteStream for T {}

/// Streams that a peer opens on one connection.
const STREAM_PACE: Rate = Rate { burst: limits::STREAM_BURST, interval: limits::STREAM_INTERVAL };

/// The transports to use, of those that this build has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TransportSet {
    /// All; dials prefer QUIC.
    #[default]
    All,
    Tcp,
    Quic,
}

impl TransportSet {
    pub fn has_tcp(self) -> bool {
        matches!(self, TransportSet::All | TransportSet::Tcp)
    }

    pub fn has_quic(self) -> bool {
        features::QUIC.is_built && self != TransportSet::Tcp
    }
}

/// Why no transport could be built.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    #[error(transparent)]
    Noise(#[from] noise::Error),
    #[error(transparent)]
    Quic(#[from] with_quic::Error),
}

/// A transport, and what has to run beside it.
#[doc(hidden)]
pub struct Built {
    pub transport: Authenticated,
    /// Sends and receives for QUIC; has to run as a task beside the swarm.
    pub driver: BoxFuture<'static, ()>,
    /// The relay client's behaviour, which belongs into the swarm's. Without it there are no circuits.
    pub circuits: circuit::Behaviour,
    /// What the sockets of QUIC receive beside QUIC, if there are any.
    pub side: Option<Side>,
    /// For admission.
    pub(crate) handshakes: Handshakes,
    pub(crate) traffic: traffic::Traffic,
    /// Limits the bytes that this node has not read.
    pub(crate) budget: Arc<Budget>,
}

/// What else the sockets of QUIC serve: the datagrams of STUN and of UDP hole punching, and WebTransport.
#[doc(hidden)]
pub struct Side {
    stun: Datagrams,
    punch: Datagrams,
    pub webtransport: Option<Arc<WebTransport>>,
}

impl Side {
    /// The sockets, for a protocol that registers for its datagrams later.
    #[cfg(feature = "mainline")]
    pub(crate) fn sockets(&self) -> Datagrams {
        self.stun.clone()
    }

    /// For the datagrams of forwarded UDP ports.
    pub(crate) fn carriers(&self) -> Arc<Carriers> {
        self.stun.carriers()
    }

    pub fn split(side: Option<Side>) -> (Option<Datagrams>, Option<Datagrams>) {
        side.map(|side| (side.stun, side.punch)).unzip()
    }
}

/// TCP with Noise XX and yamux, QUIC, and circuits through relays. Names are resolved before dialling where this build
/// can do that.
#[doc(hidden)]
pub fn build(key: &Keypair, transports: TransportSet) -> Result<Built, BuildError> {
    let budget = Budget::new(limits::UNREAD_BYTES);
    let (relayed, circuits) = circuit::new(key.public().to_peer_id());
    let relayed = relayed.map(|stream, _| Box::new(stream) as Unsecured);
    let handshakes = Handshakes::default();
    let tcp = tcp(transports, &handshakes);
    let unsecured = relayed.or_transport(tcp).map(|either, _| either.into_inner());
    let transport = secured(unsecured.boxed(), key, Arc::clone(&budget))?;
    let (transport, driver, side) = with_quic::add(key, transports, transport, (&handshakes, &budget))?;
    let transport = with_quic::prefer(dns::Transport::system(transport, circuits.resolved_names()));
    let transport = Endable::new(transport.boxed(), handshakes.clone()).boxed();
    let traffic = traffic::Traffic::default();
    Ok(Built { transport: traffic.count(transport), driver, circuits, side, handshakes, traffic, budget })
}

/// Direct connections by TCP and QUIC for any swarm, or for dials beside that of a node, and a driver that has to run until the transport is
/// dropped. A dial with [`PortUse::New`](libp2p::core::transport::PortUse::New) comes from a port of its own. Names are
/// not resolved.
pub fn beside(
    key: &Keypair,
    transports: TransportSet,
) -> Result<(Authenticated, BoxFuture<'static, ()>), BuildError> {
    let (handshakes, budget) = (Handshakes::default(), Budget::new(limits::UNREAD_BYTES_BESIDE));
    let tcp = secured(tcp(transports, &handshakes).boxed(), key, Arc::clone(&budget))?;
    with_quic::add(key, transports, tcp, (&handshakes, &budget)).map(|(all, driver, _)| (all, driver))
}

/// None if `transports` excludes it.
fn tcp(transports: TransportSet, handshakes: &Handshakes) -> OptionalTransport<Boxed<Unsecured>> {
    if !transports.has_tcp() {
        return OptionalTransport::none();
    }
    let mut tcp = tcp::Transport::new(tcp::Config::default());
    tcp.set_handshakes(handshakes.clone());
    OptionalTransport::some(websocket::add(tcp, handshakes))
}

/// Adds Noise XX and yamux.
fn secured(
    unsecured: Boxed<Unsecured>,
    key: &Keypair,
    budget: Arc<Budget>,
) -> Result<Authenticated, noise::Error> {
    let secured = unsecured
        .upgrade(Version::V1Lazy)
        .authenticate(noise::Config::new(key)?)
        .multiplex_ext(move |_, endpoint| yamux::Config { origin: origin(endpoint), budget })
        .timeout(limits::HANDSHAKE_TIMEOUT);
    Ok(secured.boxed())
}

/// The IP address from which a connection's packets come: for a circuit that of the relay.
fn origin(endpoint: &ConnectedPoint) -> IpAddr {
    let addr = match endpoint {
        ConnectedPoint::Dialer { address, .. } => address,
        ConnectedPoint::Listener { local_addr, .. } if scope::is_circuit(local_addr) => local_addr,
        ConnectedPoint::Listener { send_back_addr, .. } => send_back_addr,
    };
    let ip = addr.iter().find_map(|part| match part {
        Protocol::Ip4(ip) => Some(ip.into()),
        Protocol::Ip6(ip) => Some(ip.into()),
        _ => None,
    });
    // A relay that was dialled by its name.
    ip.unwrap_or(Ipv4Addr::UNSPECIFIED.into())
}
