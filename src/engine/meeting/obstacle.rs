//! Why two nodes do not meet, and what helps. Pure.

use libp2p::PeerId;

/// With the peer that it concerns, if that is known.
pub(crate) type Trouble = (Obstacle, Option<PeerId>);

/// The most certain first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Obstacle {
    UdpBlocked,
    /// No node of the DHT answers, for another reason or an unknown one.
    Silence,
    RandomPorts,
    /// The peer rang, but no packet got through.
    NoPath,
    /// It has a card, but does not ring.
    NoAnswer,
    NoCard,
}

impl Obstacle {
    /// One sentence for the user. `other`: what to call the other end.
    pub(crate) fn advice(self, other: &str) -> String {
        let (subject, what) = match self {
            Obstacle::UdpBlocked => {
                ("this network", "blocks UDP: the hosts of the mainline DHT answer by TCP only")
            }
            Obstacle::Silence => {
                ("the mainline DHT", "does not answer: its hosts are down, or this network cannot reach them")
            }
            Obstacle::RandomPorts => {
                (other, "was found, but both NATs pick random ports, so no direct connection is possible")
            }
            Obstacle::NoPath => (other, "was found, but no packet gets through the two NATs"),
            Obstacle::NoAnswer => (other, "was in the mainline DHT, but does not answer: it is probably off"),
            Obstacle::NoCard => (other, "is not in the mainline DHT: it is off, or lacks --mainline"),
        };
        let cure = match self {
            Obstacle::NoAnswer | Obstacle::NoCard => "if its network blocks UDP, use a relay",
            _ => "a relay helps: run `warren relay` where both can dial it, and name it with --bootstrap",
        };
        format!("{subject} {what}; {cure}")
    }
}
