//! The node's counters. An event costs one addition, whether or not Prometheus scrapes them; a build without the
//! feature `metrics` counts nothing.

mod bodies;
#[cfg_attr(not(feature = "metrics"), path = "metrics/inert.rs")]
mod counts;

pub(crate) use self::bodies::BodyLoss;
pub use self::counts::*;

/// How the first copy of a room's message was validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Validation {
    /// Valid, new, and forwarded.
    Accepted,
    /// A duplicate that gossipsub had forgotten already.
    Known,
    /// Older than the replay window.
    Stale,
    /// Forged, malformed or oversized: it lowers the sender's score.
    Invalid,
    /// Of a version that this program does not support; in a plain room, no text.
    Unknown,
    /// Valid, but the operator does not want messages of its author, or not so many.
    Ignored,
}

/// How a dial ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DialOutcome {
    Connected,
    NoAnswer,
    Refused,
    Unreachable,
    WrongPeer,
    /// The name in the address does not resolve.
    UnknownName,
    /// Refused by one of this node's own limits.
    Denied,
    Failed,
}

impl DialOutcome {
    /// The words for programs, in the order of the variants.
    pub const WORDS: [&str; 8] = [
        "connected",
        "no_answer",
        "refused",
        "unreachable",
        "wrong_peer",
        "unknown_name",
        "denied",
        "failed",
    ];

    pub fn word(self) -> &'static str {
        Self::WORDS[self as usize]
    }
}

/// How a relayed connection is to be replaced by a direct one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PunchMethod {
    Dcutr,
    Prediction,
    Guessing,
    Walk,
    /// The peers did not agree on a plan.
    Unplanned,
}

/// The result of one attempt at a direct connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PunchOutcome {
    /// There is a direct connection, or a punched path for one.
    Opened,
    /// Both peers did as agreed, and no packet passed.
    Missed,
    /// The peers did not agree.
    Failed,
}

/// What comparing histories with peers comes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recall {
    /// Asked a peer.
    Asked,
    /// Answered a peer.
    Answered,
    /// Delivered a message that gossip had missed.
    Recovered,
}
