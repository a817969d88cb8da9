//! STUN (RFC 8489): discovers the node's external address and the behaviour of its NAT (RFC 4787, RFC 5780).
//!
//! A *check* is one round of requests to the servers, from which a verdict follows. These modules do no I/O:
//! - `message` encodes and decodes messages.
//! - [`client`] sends requests to several servers, and retransmits them.
//! - [`verdict`] derives the NAT's behaviour from the responses, and [`schedule`] decides when to check
//!   again.
//! - [`server`] responds to other clients, at a limited rate so that it cannot be used to flood third
//!   parties.
//!
//! [`driver`] runs them on the QUIC socket, so that the discovered address is the one at which QUIC is
//! reachable, and [`service`] connects the driver to the node. Some carrier NATs take each customer's random
//! ports from a small set, a [`block`]. [`survey`] uses its own sockets to find that block.
//!
//! Not implemented: authentication (binding requests need none), TCP and TLS, ALTERNATE-SERVER, RESPONSE-PORT, PADDING.

pub mod block;
pub mod client;
pub mod driver;
mod message;
mod rate;
pub mod schedule;
pub mod server;
pub mod service;
mod summary;
pub mod survey;
#[cfg(test)]
mod tests;
pub mod verdict;

use std::net::SocketAddr;

// For `tests/fuzz`.
#[cfg(any(test, feature = "fuzzing"))]
pub use self::message::framed;
pub use self::service::{Event, StunService};
pub use crate::server_name::ServerName;

/// The two IP families. Each one may have its own NAT.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    V4,
    V6,
}

impl Family {
    pub const ALL: [Family; 2] = [Family::V4, Family::V6];

    pub fn of(addr: SocketAddr) -> Self {
        if addr.is_ipv4() { Family::V4 } else { Family::V6 }
    }
}

impl std::fmt::Display for Family {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Family::V4 => "IPv4",
            Family::V6 => "IPv6",
        })
    }
}

/// Which parts of its source address a server should change for its response (CHANGE-REQUEST, RFC 5780,
/// section 7.2).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChangeRequest {
    pub ip: bool,
    pub port: bool,
}

impl ChangeRequest {
    pub const BOTH: ChangeRequest = ChangeRequest { ip: true, port: true };
    pub const PORT: ChangeRequest = ChangeRequest { ip: false, port: true };
}
