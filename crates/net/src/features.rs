//! The Cargo features of this build, as constants.
//!
//! Code is left out by an ordinary `if` on them, and the compiler drops what cannot run. Only a feature that brings a crate
//! has `#[cfg]`, on the lines that declare its modules. A file named `inert` then stands in for each such module.

pub(crate) const ACCESS_LISTS: bool = cfg!(feature = "access-lists");
pub(crate) const AUTONAT: bool = cfg!(feature = "autonat");
pub(crate) const BULK: bool = cfg!(feature = "bulk");
pub(crate) const DATAGRAMS: bool = cfg!(feature = "datagrams");
pub(crate) const DNS: bool = cfg!(feature = "dns");
pub(crate) const MAINLINE: bool = cfg!(feature = "mainline");
pub(crate) const MEMBER_RELAYS: bool = cfg!(feature = "member-relays");
pub(crate) const QUIC: bool = cfg!(feature = "quic");
pub(crate) const STUN: bool = cfg!(feature = "stun");
pub(crate) const WEB: bool = cfg!(feature = "web");
pub(crate) const WEBTRANSPORT: bool = WEB && QUIC;
