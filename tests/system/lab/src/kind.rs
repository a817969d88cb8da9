//! The kinds of homes.

use std::fmt;
use std::str::FromStr;

use Kind::*;
use anyhow::Result;
use serde::Serialize;

use crate::block;

/// What a node lives behind. Mapping and filtering as in RFC 4787.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// Nothing: a public address of each family.
    #[default]
    Public,
    /// Endpoint-independent mapping and filtering.
    FullCone,
    /// Endpoint-independent mapping, address-dependent filtering.
    AddressRestricted,
    /// Endpoint-independent mapping, address-and-port-dependent filtering.
    PortRestricted,
    /// The same by `masquerade` alone, which gives a port away to a packet that arrives before the inside has sent
    /// there. A packet that leaves a gateway with a TTL of up to 6 dies on the way.
    Masquerade,
    /// As [`Kind::PortRestricted`], but the outside port is not the inside one, as with many carriers.
    Remapping,
    /// Address-and-port-dependent mapping and filtering; each mapping has the next port.
    SymmetricSequential,
    /// The same, with random ports.
    SymmetricRandom,
    /// A carrier's NAT in front of the home's; both port-restricted.
    Cgnat,
    /// A firewall that lets no UDP through, and a port-restricted NAT for TCP.
    UdpBlocked,
    /// Public IPv6 addresses behind a stateful firewall. IPv4 is behind random symmetric NAT, as with DS-Lite, so
    /// that what becomes direct with a second one of these does so over IPv6.
    Ipv6Firewall,
    /// Random symmetric NAT within a block of ports.
    Block(block::Block),
    /// Two default routes, each through a port-restricted NAT of its own.
    TwoUplinks,
    /// IPv6 only, with DNS64 and a port-restricted NAT64. Needs tayga and unbound.
    Nat64,
    /// As [`Kind::Ipv6Firewall`], and the firewall opens pinholes by PCP. Needs miniupnpd.
    Ipv6Pinhole,
}

/// The kinds of which each two meet, in the order of the table.
pub const KINDS: [Kind; 9] = [
    Public,
    FullCone,
    AddressRestricted,
    PortRestricted,
    SymmetricSequential,
    SymmetricRandom,
    Cgnat,
    UdpBlocked,
    Ipv6Firewall,
];

/// The kinds with a block, which meet chosen others only.
pub const BLOCKS: [Kind; 8] = {
    use block::Block::*;
    [
        Block(Range(240)),
        Block(Range(256)),
        Block(Range(1000)),
        Block(Range(2048)),
        Block(MapE),
        Block(Exclusive(240)),
        Block(Exclusive(1000)),
        Block(SmallTable),
    ]
};

/// All kinds that have a name.
pub fn all() -> impl Iterator<Item = Kind> {
    KINDS.into_iter().chain(BLOCKS).chain([Masquerade, Remapping, TwoUplinks, Nat64, Ipv6Pinhole])
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Block(block) => return f.pad(&block.name()),
            Public => "public",
            FullCone => "full-cone",
            AddressRestricted => "address-restricted",
            PortRestricted => "port-restricted",
            Masquerade => "masquerade",
            Remapping => "remapping",
            SymmetricSequential => "symmetric-sequential",
            SymmetricRandom => "symmetric-random",
            Cgnat => "cgnat",
            UdpBlocked => "udp-blocked",
            Ipv6Firewall => "ipv6-firewall",
            TwoUplinks => "two-uplinks",
            Nat64 => "nat64",
            Ipv6Pinhole => "ipv6-pinhole",
        })
    }
}

impl FromStr for Kind {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        crate::choice::named("kind of home", word, all())
    }
}

impl Serialize for Kind {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_as_they_are_written() {
        assert!(all().all(|kind| kind.to_string().parse() == Ok(kind)));
        assert!("nat".parse::<Kind>().is_err());
    }
}
