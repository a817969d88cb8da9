//! Why two nodes do not meet, and what helps. Pure.

/// The most certain first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Obstacle {
    UdpBlocked,
    /// Other UDP gets answers.
    DhtSilent,
    /// One of those two: nothing else was tried.
    Silence,
    RandomPorts,
    /// The peer rang, but no packet got through.
    NoPath,
    /// It has a card, but does not ring.
    NoAnswer,
    NoCard,
}

impl Obstacle {
    /// No node of the DHT answers. `has_udp`: whether other UDP gets out, if that is known.
    pub(super) fn silence(has_udp: Option<bool>) -> Self {
        match has_udp {
            Some(true) => Obstacle::DhtSilent,
            Some(false) => Obstacle::UdpBlocked,
            None => Obstacle::Silence,
        }
    }

    /// Whether the peer may just be off.
    pub(super) fn is_absence(self) -> bool {
        self >= Obstacle::NoAnswer
    }

    /// One sentence for the user.
    pub(crate) fn advice(self) -> String {
        let what = match self {
            Obstacle::UdpBlocked => "this network blocks UDP, so the mainline DHT cannot be reached",
            Obstacle::DhtSilent => "the mainline DHT does not answer, although UDP works here",
            Obstacle::Silence => {
                "the mainline DHT does not answer: its hosts are down, or this network blocks UDP"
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
