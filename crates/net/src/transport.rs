//! TCP, QUIC and DNS for any libp2p swarm, without tokio.
//!
//! These are the transports of a warren node. `warren_net::transport` and `warren::transport` are the same
//! module. They run on [`async_io`], and so under smol or any other executor.
//!
//! - [`tcp::Transport`] and [`quic::Transport`] take the places of `libp2p-tcp` and `libp2p-quic`.
//! - [`dns::Transport`] resolves names before another transport dials.
//! - [`beside`] returns TCP with Noise and yamux, and QUIC, ready for a swarm.
//!
//! Depend on the same version of `libp2p` as this crate does. `examples/swarm.rs` in warren's source is a
//! whole program.
//!
//! ```
//! # use warren_net::transport;
//! use futures::StreamExt;
//! use libp2p::{Swarm, Transport as _, identity::Keypair, ping, swarm};
//! use transport::{TransportSet, dns};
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

#[doc(hidden)]
pub mod arrivals;
#[cfg_attr(not(feature = "dns"), path = "transport/inert/dns.rs")]
pub mod dns;
#[doc(hidden)]
pub mod egress;
#[doc(hidden)]
pub mod gauge;
#[doc(hidden)]
pub mod handover;
#[doc(hidden)]
pub mod handshakes;
mod interfaces;
#[doc(hidden)]
pub mod limits;
mod listeners;
#[doc(hidden)]
pub mod meter;
#[doc(hidden)]
pub mod nat64;
#[doc(hidden)]
pub mod netlink;
mod noise;
#[doc(hidden)]
pub mod proxy;
#[cfg(feature = "quic")]
pub mod quic;
#[cfg(feature = "quic")]
mod quic_preference;
#[doc(hidden)]
pub mod readiness;
mod stack;
pub mod tcp;
#[doc(hidden)]
pub mod traffic;
mod upgrade;
mod waiting;
#[cfg_attr(not(feature = "web"), path = "transport/inert/websocket.rs")]
#[doc(hidden)]
pub mod websocket;
#[cfg_attr(not(feature = "quic"), path = "transport/inert/with_quic.rs")]
mod with_quic;
#[doc(hidden)]
pub mod yamux;

pub(crate) use self::upgrade::HandshakeError;
#[doc(hidden)]
pub use self::{
    netlink::local_networks,
    with_quic::{Datagrams, WebTransport},
};

use std::sync::Arc;

use futures::future::BoxFuture;
use libp2p::{
    PeerId, Transport as _,
    core::{
        muxing::{StreamMuxerBox, SubstreamBox},
        transport::Boxed,
    },
    identity::Keypair,
};
use warren_base::{memory, rate_limit::Rate};

#[doc(hidden)]
pub use self::with_quic::{Carrier, Carriers, Chain, Route, ServerConfig};
pub(crate) use self::with_quic::{is_quic_timeout, refused_peer};
use self::{
    handshakes::Handshakes,
    stack::{PendingConnection, Stack},
};
use crate::{
    features,
    limits::{UNREAD_BYTES, UNREAD_BYTES_BESIDE},
    relay::client as circuit,
    unread::Budget,
};

/// A transport that is ready for a swarm: every connection is authenticated and multiplexed.
pub type Authenticated = Boxed<(PeerId, StreamMuxerBox)>;

/// A byte stream that is not encrypted yet. It has the boxed type of the swarm's streams, so that the code
/// that reads and writes streams is compiled only once.
#[doc(hidden)]
pub type Unsecured = SubstreamBox;

/// The rate at which a peer may open streams on one connection.
const STREAM_PACE: Rate = Rate { burst: limits::STREAM_BURST, interval: limits::STREAM_INTERVAL };

/// The transports to use, of those that this build has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TransportSet {
    /// TCP and QUIC.
    #[default]
    All,
    /// TCP only.
    Tcp,
    /// QUIC only.
    Quic,
}

impl TransportSet {
    /// Whether the set includes TCP.
    pub fn has_tcp(self) -> bool {
        matches!(self, TransportSet::All | TransportSet::Tcp)
    }

    /// Whether the set includes QUIC, and this build has it.
    pub fn has_quic(self) -> bool {
        features::QUIC && self != TransportSet::Tcp
    }
}

/// Why no transport could be built.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// The key cannot be used for Noise.
    #[error("cannot prepare Noise: this node's key does not sign, or the system has no random numbers")]
    Noise(libp2p::noise::Error),
    /// QUIC cannot be set up.
    #[error(transparent)]
    Quic(#[from] with_quic::Error),
}

impl From<libp2p::noise::Error> for BuildError {
    fn from(error: libp2p::noise::Error) -> Self {
        BuildError::Noise(error)
    }
}

/// The state that all sockets of one node share. Clones refer to the same state.
#[doc(hidden)]
#[derive(Clone, Default)]
pub struct Outbound {
    /// Selects the network interface or NAT64 by which packets leave, where the kernel's choice does not
    /// work.
    pub uplinks: egress::UplinkTable,
    /// The HTTP proxy for TCP dials, if there is one.
    pub proxy: proxy::Proxy,
    /// The remote addresses of connections that the node considers dead and has not dropped yet.
    pub given_up: tcp::DeadConnections,
    /// When bytes last arrived on the connections other than QUIC's.
    pub arrivals: arrivals::Arrivals,
}

/// A transport, with the parts that its swarm needs.
#[doc(hidden)]
pub struct Built {
    pub transport: Authenticated,
    /// Sends and receives for QUIC. It has to run as a task.
    pub driver: BoxFuture<'static, ()>,
    /// The relay client's behaviour, which has to be part of the swarm's. Without it there are no circuits.
    pub circuits: circuit::Behaviour,
    /// The other users of the QUIC sockets. `None` without QUIC.
    pub side: Option<Side>,
    /// The inbound handshakes, which the behaviour that enforces the connection limits may abort.
    #[doc(hidden)]
    pub handshakes: Handshakes,
    /// Counts the bytes exchanged with each peer.
    #[doc(hidden)]
    pub traffic: traffic::Traffic,
    /// Limits the bytes that this node has not read.
    #[doc(hidden)]
    pub budget: Arc<Budget>,
}

/// The handles for the protocols that use the QUIC sockets on the side: STUN, UDP hole punching and
/// WebTransport.
#[doc(hidden)]
pub struct Side {
    stun: Datagrams,
    punch: Datagrams,
    pub webtransport: Option<Arc<WebTransport>>,
}

impl Side {
    /// The sockets, for a protocol that registers for its datagrams later.
    pub(crate) fn sockets(&self) -> Datagrams {
        self.stun.clone()
    }

    /// Returns the registry through which forwarded UDP ports send and receive QUIC datagrams.
    #[doc(hidden)]
    pub fn carriers(&self) -> Arc<Carriers> {
        self.stun.carriers()
    }

    /// Returns the reports on strained QUIC connections, which have much data to carry but deliver little.
    #[doc(hidden)]
    pub fn path_reports(&self) -> gauge::PathReports {
        self.stun.path_reports()
    }

    /// Returns the handles for the datagrams of STUN and of hole punching, in this order.
    pub fn split(side: Option<Side>) -> (Option<Datagrams>, Option<Datagrams>) {
        side.map(|side| (side.stun, side.punch)).unzip()
    }
}

/// TCP with Noise XX and yamux, QUIC, and circuits through relays. Names are resolved before dialling where
/// this build can do that.
#[doc(hidden)]
pub fn build(key: &Keypair, transports: TransportSet) -> Result<Built, BuildError> {
    let is_metered = false;
    build_for(key, transports, is_metered, &Outbound::default())
}

/// Like [`build`], but the sockets use a node's routing table and proxy from `outbound`. On a metered link,
/// where traffic costs money, the node asks its peers for rare keep-alives.
#[doc(hidden)]
pub fn build_for(
    key: &Keypair,
    transports: TransportSet,
    is_metered: bool,
    outbound: &Outbound,
) -> Result<Built, BuildError> {
    let local = key.public().to_peer_id();
    let (relayed, circuits) = circuit::new(local);
    let max_unread_bytes = UNREAD_BYTES.min(memory::budget() / memory::limits::UNREAD_PART);
    let (mut stack, driver, side) =
        stack(key, transports, Some(relayed), max_unread_bytes, is_metered, outbound)?;
    let traffic = stack.traffic.insert(traffic::Traffic::default()).clone();
    let handshakes = stack.handshakes.clone();
    let budget = Arc::clone(&stack.budget);
    let transport = with_quic::prefer(dns::for_node(stack, circuits.resolved_names(), local)).boxed();
    Ok(Built { transport, driver, circuits, side, handshakes, traffic, budget })
}

/// Returns a transport for direct connections by TCP and QUIC, and its driver. It has sockets of its own, and
/// so can run beside a node's transport.
///
/// The driver has to run until the transport is dropped. A dial with
/// [`PortUse::New`](libp2p::core::transport::PortUse::New) comes from a port of its own. Names are not
/// resolved.
///
/// # Errors
/// See [`BuildError`].
pub fn beside(
    key: &Keypair,
    transports: TransportSet,
) -> Result<(Authenticated, BoxFuture<'static, ()>), BuildError> {
    beside_node(key, transports, &Outbound::default())
}

/// Like [`beside`], but the sockets use a node's routing table and proxy from `outbound`.
#[doc(hidden)]
pub fn beside_node(
    key: &Keypair,
    transports: TransportSet,
    outbound: &Outbound,
) -> Result<(Authenticated, BoxFuture<'static, ()>), BuildError> {
    let relayed = None;
    let is_metered = false;
    let (stack, driver, _) = stack(key, transports, relayed, UNREAD_BYTES_BESIDE, is_metered, outbound)?;
    Ok((stack.boxed(), driver))
}

/// Combines QUIC, circuits and TCP, in that order. `max_unread_bytes` is the number of received bytes that
/// their connections may hold together until they are read.
fn stack(
    key: &Keypair,
    transports: TransportSet,
    relayed: Option<circuit::Transport>,
    max_unread_bytes: usize,
    is_metered: bool,
    outbound: &Outbound,
) -> Result<(Stack, BoxFuture<'static, ()>, Option<Side>), BuildError> {
    let mut stack = Stack::new(noise::Config::new(key)?, Budget::new(max_unread_bytes), outbound.clone());
    stack.handshakes.set_metered(is_metered);
    let (driver, side) = with_quic::add(&mut stack, key, transports)?;
    if let Some(relayed) = relayed {
        stack.add(relayed, PendingConnection::stream);
    }
    if transports.has_tcp() {
        let tcp = tcp::Transport::of_node(
            stack.handshakes.clone(),
            outbound.uplinks.clone(),
            outbound.given_up.clone(),
        );
        websocket::add(&mut stack, tcp);
        stack.has_tcp = true;
    }
    Ok((stack, driver, side))
}
