//! TCP, QUIC and DNS for any libp2p swarm, without tokio.
//!
//! These are the transports of a warren node. They run on [`async_io`], and so under smol or any other executor.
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

#[cfg_attr(not(feature = "dns"), path = "transport/inert/dns.rs")]
pub mod dns;
pub mod egress;
pub mod gauge;
pub mod handover;
pub mod handshakes;
mod interfaces;
pub mod limits;
mod listeners;
pub mod meter;
pub mod nat64;
pub mod netlink;
mod noise;
pub mod proxy;
#[cfg(feature = "quic")]
pub mod quic;
#[cfg(feature = "quic")]
mod quic_preference;
pub mod readiness;
mod stack;
pub mod tcp;
pub mod traffic;
mod upgrade;
mod waiting;
#[cfg_attr(not(feature = "web"), path = "transport/inert/websocket.rs")]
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

pub(crate) use self::with_quic::refused_peer;
pub use self::with_quic::{Carrier, Carriers, Chain, Route, ServerConfig};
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

/// Any byte stream, such as one without security. It is boxed, and by the type of the swarm's streams, so that what reads
/// and writes it is in the program once.
pub type Unsecured = SubstreamBox;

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
        features::QUIC && self != TransportSet::Tcp
    }
}

/// Why no transport could be built.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    #[error("cannot prepare Noise: this node's key does not sign, or the system has no random numbers")]
    Noise(libp2p::noise::Error),
    #[error(transparent)]
    Quic(#[from] with_quic::Error),
}

impl From<libp2p::noise::Error> for BuildError {
    fn from(error: libp2p::noise::Error) -> Self {
        BuildError::Noise(error)
    }
}

/// The state that all sockets of one node share. A clone is the same state.
#[derive(Clone, Default)]
pub struct Outbound {
    pub uplinks: egress::UplinkTable,
    pub proxy: proxy::Proxy,
    pub given_up: tcp::DeadConnections,
}

impl Outbound {
    pub fn of_node(proxy: proxy::Proxy) -> Self {
        Outbound {
            uplinks: egress::UplinkTable::separate(),
            proxy,
            given_up: tcp::DeadConnections::default(),
        }
    }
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
    pub handshakes: Handshakes,
    pub traffic: traffic::Traffic,
    /// Limits the bytes that this node has not read.
    pub budget: Arc<Budget>,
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
    pub(crate) fn sockets(&self) -> Datagrams {
        self.stun.clone()
    }

    /// For the datagrams of forwarded UDP ports.
    pub fn carriers(&self) -> Arc<Carriers> {
        self.stun.carriers()
    }

    /// The connections that carry little of much.
    pub fn strains(&self) -> gauge::PathReports {
        self.stun.strains()
    }

    pub fn split(side: Option<Side>) -> (Option<Datagrams>, Option<Datagrams>) {
        side.map(|side| (side.stun, side.punch)).unzip()
    }
}

/// TCP with Noise XX and yamux, QUIC, and circuits through relays. Names are resolved before dialling where this build
/// can do that.
#[doc(hidden)]
pub fn build(key: &Keypair, transports: TransportSet) -> Result<Built, BuildError> {
    build_for(key, transports, false, &Outbound::default())
}

/// The same for a node, whose line may be metered.
pub fn build_for(
    key: &Keypair,
    transports: TransportSet,
    is_metered: bool,
    outbound: &Outbound,
) -> Result<Built, BuildError> {
    let local = key.public().to_peer_id();
    let (relayed, circuits) = circuit::new(local);
    let unread = UNREAD_BYTES.min(memory::budget() / memory::limits::UNREAD_PART);
    let (mut stack, driver, side) = stack(key, transports, Some(relayed), unread, is_metered, outbound)?;
    let traffic = stack.traffic.insert(traffic::Traffic::default()).clone();
    let handshakes = stack.handshakes.clone();
    let budget = Arc::clone(&stack.budget);
    let transport = with_quic::prefer(dns::for_node(stack, circuits.resolved_names(), local)).boxed();
    Ok(Built { transport, driver, circuits, side, handshakes, traffic, budget })
}

/// Direct connections by TCP and QUIC for any swarm, or for dials beside that of a node, and a driver that has to run until the transport is
/// dropped. A dial with [`PortUse::New`](libp2p::core::transport::PortUse::New) comes from a port of its own. Names are
/// not resolved.
pub fn beside(
    key: &Keypair,
    transports: TransportSet,
) -> Result<(Authenticated, BoxFuture<'static, ()>), BuildError> {
    beside_node(key, transports, &Outbound::default())
}

/// The same with the uplinks and the proxy of a node.
pub fn beside_node(
    key: &Keypair,
    transports: TransportSet,
    outbound: &Outbound,
) -> Result<(Authenticated, BoxFuture<'static, ()>), BuildError> {
    stack(key, transports, None, UNREAD_BYTES_BESIDE, false, outbound)
        .map(|(stack, driver, _)| (stack.boxed(), driver))
}

/// QUIC, circuits and TCP, in that order. `unread`: the bytes that their connections may hold together.
fn stack(
    key: &Keypair,
    transports: TransportSet,
    relayed: Option<circuit::Transport>,
    unread: usize,
    is_metered: bool,
    outbound: &Outbound,
) -> Result<(Stack, BoxFuture<'static, ()>, Option<Side>), BuildError> {
    let mut stack = Stack::new(noise::Config::new(key)?, Budget::new(unread), outbound.clone());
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
