//! What is expected of each two kinds of homes.

use std::fmt;

use serde::Serialize;
use warren_lab::block::Block::{Exclusive, Range, SmallTable};
use warren_lab::kind::Kind::{self, *};
use warren_lab::kind::{BLOCKS, KINDS};
use warren_lab::relay_site::Place;

/// Two homes, and how they reach their relay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Pair {
    /// The home that has the relay, unless the relay is outside.
    pub(crate) a: Kind,
    pub(crate) b: Kind,
    pub(crate) place: Place,
    /// Whether the relay has more open ports than the manual names.
    #[serde(rename = "allPorts")]
    pub(crate) has_all_ports: bool,
    /// Whether the homes know the relay by its DNS name.
    #[serde(rename = "byName")]
    pub(crate) is_by_name: bool,
}

/// The kinds of homes that can have a relay. A carrier's NAT forwards no ports.
const HOSTS: [Kind; 7] = [
    FullCone,
    AddressRestricted,
    PortRestricted,
    Remapping,
    SymmetricSequential,
    SymmetricRandom,
    UdpBlocked,
];

/// A few pairs that each need something else. The slowest come first, so that the others run beside them.
pub(crate) fn quick() -> Vec<Pair> {
    let outside = |a, b| Pair::new(a, b, Place::Outside);
    vec![
        outside(SymmetricSequential, SymmetricRandom),
        // With one open port, only a survey shows which of the two keeps its port.
        outside(Remapping, SymmetricRandom),
        outside(SymmetricSequential, SymmetricSequential),
        Pair::new(PortRestricted, SymmetricRandom, Place::NoHairpin),
        Pair::new(SymmetricRandom, PortRestricted, Place::Router),
        Pair::new(PortRestricted, PortRestricted, Place::Home),
        outside(Public, PortRestricted),
        outside(Public, UdpBlocked),
        Pair { has_all_ports: true, ..outside(FullCone, SymmetricRandom) },
        outside(PortRestricted, PortRestricted),
        outside(AddressRestricted, Cgnat),
        outside(Ipv6Firewall, Ipv6Firewall),
        // This pair becomes direct only with the relay's STUN.
        Pair { is_by_name: true, ..outside(AddressRestricted, SymmetricRandom) },
    ]
}

/// Each two kinds of the table that can meet with a relay in this place.
pub(crate) fn table(place: Place) -> Vec<Pair> {
    let mut pairs = Vec::new();
    for a in KINDS {
        for b in KINDS {
            let pair = Pair::new(a, b, place);
            if pair.is_possible() && !pairs.contains(&pair) {
                pairs.push(pair);
            }
        }
    }
    pairs
}

/// Each kind with a block against itself and against the usual home, and a few mixed pairs.
pub(crate) fn with_blocks(place: Place) -> Vec<Pair> {
    let small = Block(Range(240));
    let mixed = [(SymmetricSequential, small), (SymmetricRandom, small), (small, Block(Range(2048)))];
    let kinds = BLOCKS.into_iter().flat_map(|kind| [(kind, kind), (PortRestricted, kind)]).chain(mixed);
    kinds.map(|(a, b)| Pair::new(a, b, place)).filter(|pair| pair.is_possible()).collect()
}

impl Pair {
    /// A relay in a home has a DNS name, as in the guides.
    pub(crate) fn new(a: Kind, b: Kind, place: Place) -> Self {
        if place == Place::Outside {
            Pair { a: a.min(b), b: a.max(b), ..Pair::default() }
        } else {
            Pair { a, b, place, has_all_ports: false, is_by_name: true }
        }
    }

    /// Whether the first home can have the relay, if it has to.
    pub(crate) fn is_possible(self) -> bool {
        self.place == Place::Outside || HOSTS.contains(&self.a)
    }

    /// Returns what is expected with an outside relay, except where the relay's home needs to know its own
    /// outside ports. No server can report those, since there is none beyond the gateway.
    pub(crate) fn expected(self) -> Expected {
        let outside = expected(self.a, self.b);
        match (self.a, self.b) {
            _ if self.place == Place::Outside => outside,
            (SymmetricSequential, SymmetricSequential) => Expected::Relayed,
            (Remapping, other) => expected(SymmetricRandom, other),
            _ => outside,
        }
    }
}

impl fmt::Display for Pair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} x {}", self.a, self.b)?;
        if self.place != Place::Outside {
            write!(f, " ({})", self.place)?;
        } else if self.is_by_name {
            f.write_str(" by name")?;
        }
        f.write_str(if self.has_all_ports { " with all ports" } else { "" })
    }
}

/// What it takes to get from one to the other directly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Technique {
    /// One of them is dialled.
    Dial,
    /// Both send to where the other one is seen, at the same time.
    Punch,
    /// The same with TCP: simultaneous open (RFC 5382, REQ-2).
    TcpOpen,
    /// The next port is known.
    Prediction,
    /// Each knows the other's next port, if neither is disturbed.
    MutualPrediction,
    /// The port is one of 64,512, and is met by chance.
    Guessing,
}

/// The share of meetings that end well where chance is part of it.
pub(crate) const LIKELY: f64 = 0.95;

/// How a pair shall end.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Expected {
    /// Every time.
    Direct,
    /// In at least this share of the trials.
    Likely(f64),
    /// Either way, for example because a gateway has too little room for all probes.
    Either,
    /// Every time: a direct one would be a wonder, or a mistake of the lab.
    Relayed,
}

/// By the table in which RFC 4787's kinds meet; the order does not matter.
fn expected(a: Kind, b: Kind) -> Expected {
    match (a, b) {
        // The port of a TCP connection is as unknown as that of a symmetric NAT.
        (Remapping, UdpBlocked) | (UdpBlocked, Remapping) => return Expected::Either,
        (Remapping, other) | (other, Remapping) => return expected(other, PortRestricted),
        (Masquerade | TwoUplinks | Nat64, other) | (other, Masquerade | TwoUplinks | Nat64) => {
            return expected(other, PortRestricted);
        }
        (Ipv6Pinhole, other) | (other, Ipv6Pinhole) => return expected(other, Ipv6Firewall),
        (Block(Exclusive(_) | SmallTable), Block(_)) | (Block(_), Block(Exclusive(_) | SmallTable)) => {
            return Expected::Either;
        }
        (Block(_), Block(_)) => return Expected::Likely(LIKELY),
        (Block(_), other) | (other, Block(_)) => return expected(other, SymmetricRandom),
        _ => {}
    }
    match technique(a.min(b), a.max(b)) {
        None => Expected::Relayed,
        Some(Technique::Prediction | Technique::MutualPrediction | Technique::Guessing) => {
            Expected::Likely(LIKELY)
        }
        Some(Technique::Dial | Technique::Punch | Technique::TcpOpen) => Expected::Direct,
    }
}

/// What it takes, if anything helps; `a` is not after `b`.
fn technique(a: Kind, b: Kind) -> Option<Technique> {
    match (a, b) {
        (Public, _) => Some(Technique::Dial),
        (Ipv6Firewall, Ipv6Firewall) => Some(Technique::Punch),
        // Nothing but TCP, and from symmetric NATs it comes from who knows where.
        (FullCone | AddressRestricted | PortRestricted | Cgnat | UdpBlocked, UdpBlocked) => {
            Some(Technique::TcpOpen)
        }
        (_, UdpBlocked) | (UdpBlocked, _) => None,
        (FullCone | AddressRestricted, _) => Some(Technique::Punch),
        (PortRestricted, PortRestricted | Cgnat) | (Cgnat, Cgnat) => Some(Technique::Punch),
        (PortRestricted, SymmetricSequential) | (SymmetricSequential, Cgnat) => Some(Technique::Prediction),
        (SymmetricSequential, SymmetricSequential) => Some(Technique::MutualPrediction),
        (PortRestricted | Cgnat, SymmetricRandom | Ipv6Firewall) | (SymmetricRandom, Cgnat) => {
            Some(Technique::Guessing)
        }
        _ => None,
    }
}

impl fmt::Display for Expected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Expected::Direct => f.write_str("direct"),
            Expected::Likely(share) => write!(f, "direct in {:.0} %", 100.0 * share),
            Expected::Either => f.write_str("either"),
            Expected::Relayed => f.write_str("relayed"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_expected_does_not_depend_on_the_order() {
        for (a, b) in KINDS.iter().flat_map(|a| KINDS.map(|b| (*a, b))) {
            assert_eq!(expected(a, b), expected(b, a), "{a} x {b}");
        }
        assert_eq!(expected(Public, SymmetricRandom), Expected::Direct);
        assert_eq!(expected(SymmetricRandom, SymmetricRandom), Expected::Relayed);
    }
}
