//! The Cargo features of this build, as constants.
//!
//! Code is left out by an ordinary `if` on them, and the compiler drops what cannot run. Only a feature that brings a crate
//! has `#[cfg]`, on the lines that declare its modules. A file named `inert` then stands in for each such module.

pub(crate) const ACCESS_LISTS: bool = cfg!(feature = "access-lists");
pub(crate) const AUTONAT: bool = cfg!(feature = "autonat");
/// Flow control windows that grow for streams that carry much data.
pub(crate) const BULK: bool = cfg!(feature = "bulk");
/// QUIC's unreliable datagrams.
pub(crate) const DATAGRAMS: bool = cfg!(feature = "datagrams");
pub(crate) const DNS: bool = cfg!(feature = "dns");
pub(crate) const MAINLINE: bool = cfg!(feature = "mainline");
/// Reservations at relays that serve only their own members.
pub(crate) const MEMBER_RELAYS: bool = cfg!(feature = "member-relays");
pub(crate) const QUIC: bool = cfg!(feature = "quic");
pub(crate) const STUN: bool = cfg!(feature = "stun");
/// The transports for browsers: WebSocket and, with QUIC, WebTransport.
pub(crate) const WEB: bool = cfg!(feature = "web");
pub(crate) const WEBTRANSPORT: bool = WEB && QUIC;
