//! Why two nodes do not meet, and what helps. Pure.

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
    /// Whether the peer may just be off.
    pub(super) fn is_absence(self) -> bool {
        self >= Obstacle::NoAnswer
    }

    /// One sentence for the user.
    pub(crate) fn advice(self) -> String {
        let what = match self {
            Obstacle::UdpBlocked => {
                "this network blocks UDP: the hosts of the mainline DHT answer by TCP only"
            }
            Obstacle::Silence => {
                "the mainline DHT does not answer: its hosts are down, or this network cannot reach them"
            }
            Obstacle::RandomPorts => {
                "the other node was found, but both NATs pick random ports, so the two cannot connect directly"
            }
            Obstacle::NoPath => "the other node was found, but no packet gets through the two NATs",
            Obstacle::NoAnswer => {
                "the other node was in the mainline DHT, but does not answer: it is off, or its network now blocks UDP"
            }
            Obstacle::NoCard => {
                "the other node is not in the mainline DHT: it is off, lacks --mainline, or its network blocks UDP"
            }
        };
        let condition = if self.is_absence() { "if UDP is blocked, " } else { "" };
        format!(
            "{what}; {condition}a relay helps: run `warren relay` where both can dial it, and name it with --bootstrap"
        )
    }
}
