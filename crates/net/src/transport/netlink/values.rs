//! What the kernel reports, whichever way it is asked.

use std::net::IpAddr;

/// An address on an interface. Several interfaces may have the same address, also with different prefix lengths.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Assignment {
    pub(crate) ip: IpAddr,
    /// The interface's number.
    pub(crate) index: u32,
    /// Length of the network's prefix; the whole address on a point-to-point link.
    pub(crate) prefix: u8,
}

/// The next hop of packets without a more specific route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gateway {
    pub ip: IpAddr,
    /// The number of the interface that leads to it.
    pub(crate) interface: u32,
}
