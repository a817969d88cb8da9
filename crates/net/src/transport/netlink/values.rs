//! The types for addresses and gateways, which both netlink and its fallback in `without.rs` return.

use std::net::IpAddr;

/// An address on an interface. Several interfaces may have the same address, also with different prefix lengths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Assignment {
    pub(crate) ip: IpAddr,
    /// The index of the interface.
    pub(crate) index: u32,
    /// The length of the network's prefix, in bits. On a point-to-point link it covers the whole address.
    pub(crate) prefix: u8,
}

/// The next hop of packets without a more specific route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gateway {
    pub ip: IpAddr,
    /// The index of the interface that leads to the gateway.
    pub(crate) interface: u32,
}
