//! libp2p's *AutoNAT v2*: whether peers can dial this node, and at which of its addresses.
//!
//! ```text
//!   client                                      server
//!     DialRequest, address and nonce ───────────▶
//!     ◀─────────────────────── DialDataRequest      only if that is not the client's IP address:
//!     DialDataResponse, 30 to 100 kB ───────────▶   a dial of a third party costs the client more
//!     ◀═══════════ a new connection ════════════    from a port that has never sent anything to the client
//!     ◀──────────────── DialBack, the nonce ────
//!     DialBackResponse ═════════════════════════▶
//!     ◀────────────────────────── DialResponse
//! ```
//! Each message is a protobuf behind its length as a varint. Source: libp2p/specs, autonat/autonat-v2.md.
//!
//! The test goes through a NAT or firewall that has seen this node send packets to the server. With one IP address, the
//! server can only find out whether packets from *another of its ports* are admitted, not those from another IP
//! address. So behind address-dependent filtering (RFC 4787, section 5) an address seems reachable to all servers. STUN
//! with a server that has two addresses finds out the truth ([`super::stun`]), and overrules such a result.
//!
//! - [`client`] decides which address to test, when, and with which server, and evaluates the results (pure);
//! - [`server`] decides which requests to accept, and which address to dial (pure);
//! - [`exchange`] is the exchange of messages, for both sides.

pub mod client;
pub mod exchange;
pub mod limits;
pub mod server;
mod service;
pub mod v1;
mod wire;

use libp2p::StreamProtocol;

pub use self::service::{AutoNat, Event};

/// A stream for the client's request. Only nodes that peers can dial offer this protocol.
pub const DIAL_REQUEST: StreamProtocol = StreamProtocol::new("/libp2p/autonat/2/dial-request");

/// A stream on which the server returns the nonce.
pub const DIAL_BACK: StreamProtocol = StreamProtocol::new("/libp2p/autonat/2/dial-back");
