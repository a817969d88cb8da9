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
    /// It has a card, and a call has reached its bell, but it does not ring.
    NoAnswer,
    /// The nodes that would have its card have answered without one.
    NoCard,
    /// The DHT answers, but not the nodes near a slot that the meeting needs. So nothing is known of the peer.
    OutOfReach,
}

impl Obstacle {
    /// One sentence for the user. `other`: what to call the other end.
    pub(crate) fn advice(self, other: &str) -> String {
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
            Obstacle::NoCard => (other, "is not in the mainline DHT"),
            Obstacle::OutOfReach => {
                (other, "is still being sought: too few nodes of the mainline DHT have answered")
            }
        };
        let cure = match self {
            Obstacle::NoAnswer | Obstacle::NoCard => {
                "check that it runs with --mainline, and whether its own advice asks for a relay"
            }
            _ => "a relay helps: run `warren relay` where both can dial it, and name it with --bootstrap",
        };
        format!("{subject} {what}; {cure}")
    }
}
