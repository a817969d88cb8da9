//! The protobuf messages of circuit relay v2, shared by client and server. Source: libp2p/specs,
//! relay/circuit-v2.md.
//!
//! A client uses HOP to ask a relay for a reservation, or for a circuit to another peer. The relay uses STOP
//! to offer that circuit to the other peer.

use std::fmt;

use crate::CircuitLimit;

/// A message on a stream of [`super::HOP`].
#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::relay) struct Hop {
    /// `RESERVE`, `HOP_CONNECT` or `HOP_STATUS`.
    #[prost(uint32, required, tag = "1")]
    pub(in crate::relay) kind: u32,
    /// The target of a `HOP_CONNECT`.
    #[prost(message, optional, tag = "2")]
    pub(in crate::relay) peer: Option<Peer>,
    #[prost(message, optional, tag = "3")]
    pub(in crate::relay) reservation: Option<Reservation>,
    #[prost(message, optional, tag = "4")]
    pub(in crate::relay) limit: Option<Limit>,
    #[prost(uint32, optional, tag = "5")]
    pub(in crate::relay) status: Option<u32>,
}

pub(in crate::relay) const RESERVE: u32 = 0;
pub(in crate::relay) const HOP_CONNECT: u32 = 1;
pub(in crate::relay) const HOP_STATUS: u32 = 2;

/// A message on a stream of [`super::STOP`].
#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::relay) struct Stop {
    /// `STOP_CONNECT` or `STOP_STATUS`.
    #[prost(uint32, required, tag = "1")]
    pub(in crate::relay) kind: u32,
    /// The peer that requested the circuit, in a `STOP_CONNECT`.
    #[prost(message, optional, tag = "2")]
    pub(in crate::relay) peer: Option<Peer>,
    #[prost(message, optional, tag = "3")]
    pub(in crate::relay) limit: Option<Limit>,
    #[prost(uint32, optional, tag = "4")]
    pub(in crate::relay) status: Option<u32>,
}

pub(in crate::relay) const STOP_CONNECT: u32 = 0;
pub(in crate::relay) const STOP_STATUS: u32 = 1;

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::relay) struct Peer {
    #[prost(bytes = "vec", required, tag = "1")]
    pub(in crate::relay) id: Vec<u8>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::relay) struct Reservation {
    /// The expiry in seconds since 1970, by the relay's clock.
    #[prost(uint64, required, tag = "1")]
    pub(in crate::relay) expire: u64,
    #[prost(bytes = "vec", repeated, tag = "2")]
    pub(in crate::relay) addrs: Vec<Vec<u8>>,
}

/// The relay's limits for one circuit.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(in crate::relay) struct Limit {
    /// Maximum duration in seconds; 0 means no limit.
    #[prost(uint32, optional, tag = "1")]
    pub(in crate::relay) duration: Option<u32>,
    /// Maximum bytes in each direction; 0 means no limit.
    #[prost(uint64, optional, tag = "2")]
    pub(in crate::relay) data: Option<u64>,
}

/// Converts the optional limit of a message. A missing value means no limit.
pub(in crate::relay) fn announced(limit: Option<Limit>) -> CircuitLimit {
    let Limit { duration, data } = limit.unwrap_or_default();
    CircuitLimit::new(data.unwrap_or(0), duration.unwrap_or(0))
}

/// The status of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status(pub(in crate::relay) u32);

impl Status {
    pub(in crate::relay) const OK: Status = Status(100);
    pub(in crate::relay) const RESOURCE_LIMIT_EXCEEDED: Status = Status(201);
    pub(in crate::relay) const PERMISSION_DENIED: Status = Status(202);
    pub(in crate::relay) const CONNECTION_FAILED: Status = Status(203);
    pub(in crate::relay) const NO_RESERVATION: Status = Status(204);
    pub(in crate::relay) const MALFORMED_MESSAGE: Status = Status(400);
    pub(in crate::relay) const UNEXPECTED_MESSAGE: Status = Status(401);
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.0 {
            200 => "it makes no reservations",
            201 => "it is full",
            202 => "this node has no permission for that",
            203 => "it cannot reach the peer",
            204 => "the peer has no reservation there",
            400 => "the request is malformed",
            401 => "the request is unexpected",
            other => return write!(f, "status {other}"),
        })
    }
}
