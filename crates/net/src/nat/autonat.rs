//! libp2p's AutoNAT v2: asks peers to test whether they can dial this node, and at which of its addresses.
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
//! Each message is a protobuf, prefixed with its length as a varint. Source: libp2p/specs,
//! autonat/autonat-v2.md.
//!
//! The test can pass wrongly, because this node's NAT or firewall has already seen it send packets to the
//! server. A server with one IP address can only test whether packets from another of its ports are admitted,
//! not packets from another IP address. So behind address-dependent filtering (RFC 4787, section 5), an
//! address seems reachable to all servers. A STUN server with two addresses reveals such filtering
//! ([`super::stun`]), and overrules the result for the QUIC address that it observed.
//!
//! - [`client`] decides which address to test, when, and with which server, and evaluates the results.
//! - [`server`] decides which requests to accept, and which address to dial.
//! - [`exchange`] sends and receives the messages, for both sides.
//! - [`AutoNat`] connects these to the node.

pub mod client;
pub mod exchange;
pub mod limits;
pub mod server;
mod service;
pub mod v1;
mod wire;

use libp2p::StreamProtocol;

pub use self::service::{AutoNat, Event};

/// The protocol of the client's request. A node offers it if AutoNAT has found the node reachable. A relay or
/// a node with a configured external address offers it without a test.
pub const DIAL_REQUEST: StreamProtocol = StreamProtocol::new("/libp2p/autonat/2/dial-request");

/// The protocol by which the server returns the nonce.
pub const DIAL_BACK: StreamProtocol = StreamProtocol::new("/libp2p/autonat/2/dial-back");
