//! Reports on a machine's uplinks, for frontends to display. An uplink is an IPv4 route to the Internet; see
//! [`super::uplinks`].

use std::fmt;

/// One uplink and its state.
#[derive(Clone, Debug)]
pub struct UplinkInfo {
    /// The name of the interface, or [`Self::NAT64`].
    pub name: String,
    /// This machine's address on the interface, or the prefix of the NAT64.
    pub addr: String,
    pub state: UplinkState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UplinkState {
    /// The node dials through this uplink.
    Active,
    /// The uplink is a spare. It carries only the replies to packets that arrive through it, and the test
    /// packets that the node sends when the preferred uplinks get no response.
    Standby,
    /// Another uplink works, but the configured relays and bootstrap peers do not respond through this one.
    Silent,
    /// The interface has no carrier.
    Down,
}

impl UplinkInfo {
    /// The name of the entry for a NAT64, the translator through which an IPv6-only network reaches IPv4.
    pub const NAT64: &str = "NAT64";
}

impl UplinkState {
    /// Returns the machine-readable name.
    pub fn word(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Standby => "standby",
            Self::Silent => "silent",
            Self::Down => "down",
        }
    }
}

impl fmt::Display for UplinkInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.name, self.addr, self.state.word())
    }
}
