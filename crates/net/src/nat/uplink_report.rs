//! The ways of IPv4 from a machine to the Internet.

use std::fmt;

#[derive(Clone, Debug)]
pub struct UplinkInfo {
    /// The interface, or [`Self::NAT64`].
    pub name: String,
    /// This machine's address there, or the prefix of the NAT64.
    pub addr: String,
    pub state: UplinkState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UplinkState {
    /// The node dials by it.
    Active,
    /// It carries only answers to what arrives by it.
    Standby,
    /// Named peers answer by another uplink, and not by this one.
    Silent,
    /// It has no carrier.
    Down,
}

impl UplinkInfo {
    pub const NAT64: &str = "NAT64";
}

impl UplinkState {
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
