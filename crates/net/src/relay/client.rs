//! The client of circuit relay v2. It makes reservations at relays, through which peers reach this node, and it makes
//! circuits to peers that have a reservation at a relay.
//!
//! ```text
//!   Transport ── TransportRequest ──▶ Behaviour ── HopRequest ──▶ Handler, on a direct connection to a relay
//!       ▲  dial: a circuit                │  dials the relay,        │  HOP: RESERVE, CONNECT (from this node)
//!       │  listen: a reservation          │  keeps reservations      │  STOP: CONNECT (from the relay)
//!       └───────── ListenerEvent ─────────┴────── HandlerEvent ──────┘
//! ```
//! A reservation belongs to a swarm listener at `<relay>/p2p-circuit`. The relay states the expiry by its
//! wall clock, which may be wrong by years, as may this node's on a router without a battery. So the expiry
//! is only a hint for when to renew, and is used only if it is plausible.
//! [`reservations`](super::reservations) decides how many reservations to keep, and when to renew them.
//!
//! Source: libp2p/specs, relay/circuit-v2.md.

mod behaviour;
mod handler;
mod transport;
mod wire;

use std::io;

use futures::channel::{mpsc, oneshot};
use libp2p::{Multiaddr, PeerId, Stream, core::transport::ListenerId, multiaddr::Protocol};

pub use self::{
    behaviour::{Behaviour, Event},
    transport::Transport,
};
use super::{limits, proto};

/// Creates the transport and the behaviour for the node `local`. The transport's streams are raw: the caller
/// secures and multiplexes them.
pub fn new(local: PeerId) -> (Transport, Behaviour) {
    let (requests, receiver) = mpsc::channel(limits::CIRCUIT_REQUESTS);
    (Transport::new(requests), Behaviour::new(local, receiver))
}

/// Why a circuit or a reservation failed.
#[derive(thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("'{addr}' {why}")]
    Address { addr: Multiaddr, why: &'static str },
    #[error("the peer is not a relay")]
    NotARelay,
    #[error("the relay cannot be reached: {0}")]
    Unreachable(String),
    #[error("the relay refuses: {0}")]
    Refused(proto::Status),
    #[error("the relay sent an unexpected message of type {0}")]
    UnexpectedMessage(u32),
    #[error("the relay's message lacks a peer, a status or a reservation")]
    Incomplete,
    #[error("the relay did not answer within {} s", limits::CIRCUIT_TIMEOUT.as_secs())]
    Timeout,
    #[error("the connection to the relay was closed")]
    Closed,
}

crate::debug_as_display!(Error);

/// A request from the transport to the behaviour. The behaviour rejects it by dropping its sender.
enum TransportRequest {
    /// Make a reservation for this listener, and report its events on `events`.
    Listen { listener: ListenerId, relay: Relay, events: mpsc::Sender<ListenerEvent> },
    /// Make a circuit to `peer`, and send the result on `reply`.
    Dial { relay: Relay, peer: PeerId, reply: DialReply },
}

/// The channel for the result of a dial.
type DialReply = oneshot::Sender<Result<Stream, Error>>;

/// An event from the behaviour to a listener of the transport.
enum ListenerEvent {
    /// The relay made a reservation. Peers reach this node at these addresses.
    Reserved(Vec<Multiaddr>),
    /// The reservation failed.
    Refused(Error),
    /// A peer has opened a circuit to this node.
    Circuit { local_addr: Multiaddr, peer: PeerId, stream: Stream },
}

/// A relay and its address.
#[derive(Clone, Debug, PartialEq)]
struct Relay {
    peer: PeerId,
    /// The relay's address, which ends with its peer ID.
    addr: Multiaddr,
}

impl Relay {
    /// The relay's address for circuits: `<relay>/p2p-circuit`.
    fn circuit(&self) -> Multiaddr {
        self.addr.clone().with(Protocol::P2pCircuit)
    }
}

/// Parses `<relay>/p2p-circuit`, and the target's peer ID after it, if any. Returns `None` if `addr` is not a
/// circuit address.
///
/// # Errors
/// [`Error::Address`] if the circuit address is incomplete or malformed.
fn parse(addr: &Multiaddr) -> Option<Result<(Relay, Option<PeerId>), Error>> {
    let is_circuit = |part: &Protocol| *part == Protocol::P2pCircuit;
    let mut parts = addr.iter();
    let relay: Multiaddr = parts.by_ref().take_while(|part| !is_circuit(part)).collect();
    // The relay's part is the whole address if there is no `/p2p-circuit`.
    if relay.len() == addr.len() {
        return None;
    }
    let invalid_address = |why| Some(Err(Error::Address { addr: addr.clone(), why }));
    let rest: Vec<Protocol> = parts.collect();
    let mut peers = relay.iter().filter_map(peer_of);
    let (Some(peer), None) = (peers.next(), peers.next()) else {
        return invalid_address("does not name one relay by its peer ID");
    };
    // The relay's part must be a transport address, followed by the peer ID.
    let ends_with_peer_id = relay.iter().last().and_then(peer_of).is_some();
    let has_transport = relay.iter().count() > 1;
    if !ends_with_peer_id || !has_transport {
        return invalid_address("lacks the address of the relay");
    }
    let relay = Relay { peer, addr: relay };
    match rest[..] {
        [] => Some(Ok((relay, None))),
        [Protocol::P2p(target)] => Some(Ok((relay, Some(target)))),
        _ => invalid_address("has no valid peer ID after /p2p-circuit"),
    }
}

fn peer_of(part: Protocol<'_>) -> Option<PeerId> {
    match part {
        Protocol::P2p(peer) => Some(peer),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
