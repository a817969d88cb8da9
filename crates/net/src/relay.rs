//! Circuit relay v2. A peer that cannot be dialled makes a reservation at a relay. Other peers then reach it
//! through a circuit: a stream that the relay forwards.
//!
//! [`client`] and [`reservations`] use relays, and [`server`] makes this node one. A relay also offers
//! [`attestation`], by which it confirms the IP address of a peer, and a [`rendezvous`] point, at which peers
//! find each other's addresses. With [`throttling`], it notifies the ends of a circuit that it slows down.
//!
//! Source: libp2p/specs, relay/circuit-v2.md.

pub mod attestation;
pub mod client;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod limits;
mod proto;
pub mod rendezvous;

pub mod reservations;
pub mod server;
pub mod settings;
pub mod throttling;

use libp2p::StreamProtocol;

pub use self::attestation::Attestor;
pub use self::settings::RelayLimits;

/// A client asks a relay for a reservation or a circuit on a stream of this protocol.
pub const HOP: StreamProtocol = StreamProtocol::new("/libp2p/circuit/relay/0.2.0/hop");

/// A relay offers a circuit to a peer that has a reservation on a stream of this protocol.
pub const STOP: StreamProtocol = StreamProtocol::new("/libp2p/circuit/relay/0.2.0/stop");
