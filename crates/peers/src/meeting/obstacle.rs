//! The reasons why two nodes fail to meet in the mainline DHT, and the advice that the user gets for each.

use libp2p::PeerId;

/// An obstacle, and the peer that it concerns if that is known.
pub type Trouble = (Obstacle, Option<PeerId>);

/// A reason why a meeting fails. The variants are ordered by certainty, the most certain first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    /// The hosts (bootstrap nodes) of the DHT answer by TCP, but not by UDP.
    UdpBlocked,
    /// No node of the DHT answers, for another reason or an unknown one.
    Silence,
    /// Both NATs pick random ports, so a hole punch is impossible.
    RandomPorts,
    /// The peer has signalled through the DHT, but no packet got through.
    NoPath,
    /// The peer has an address record, and a call has reached its signalling slot, but the peer does not
    /// answer.
    NoAnswer,
    /// The DHT nodes that would store the peer's address record have answered without one.
    NoRecord,
    /// The DHT answers, but the nodes near a needed slot do not. So nothing is known about the peer.
    OutOfReach,
}

impl Obstacle {
    /// Returns one sentence of advice for the user. `other` is the name for the other node.
    pub fn advice(self, other: &str) -> String {
        self.describe(
            other,
            "a relay helps: run `warren relay` where both can dial it, and name it with --bootstrap",
        )
    }

    /// Like [`Self::advice`], for a node that has a reservation.
    pub fn advice_with_relay(self, other: &str) -> String {
        self.describe(other, "this node has a relay: name the same one with --bootstrap at the other end")
    }

    /// `relay_cure` is the remedy for the obstacles that a relay overcomes.
    fn describe(self, other: &str, relay_cure: &str) -> String {
        let (subject, what) = match self {
            Obstacle::UdpBlocked => {
                ("this network", "blocks UDP: the hosts of the mainline DHT answer by TCP only")
            }
            Obstacle::Silence => ("the mainline DHT", "does not answer this node"),
            Obstacle::RandomPorts => {
                (other, "was found, but both NATs pick random ports, so no direct connection is possible")
            }
            Obstacle::NoPath => (other, "was found, but no packet gets through to it"),
            Obstacle::NoAnswer => {
                (other, "has left its address in the mainline DHT, but does not answer a call")
            }
            Obstacle::NoRecord => (other, "is not in the mainline DHT"),
            Obstacle::OutOfReach => {
                (other, "is still being sought: too few nodes of the mainline DHT have answered")
            }
        };
        let cure = match self {
            Obstacle::NoAnswer | Obstacle::NoRecord => {
                "check that it runs with --mainline, and whether its own advice asks for a relay"
            }
            _ => relay_cure,
        };
        format!("{subject} {what}; {cure}")
    }
}
