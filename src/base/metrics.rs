//! The node's counters. An event costs one addition, whether or not Prometheus scrapes them; a build without the
//! feature `metrics` counts nothing.

mod bodies;
#[cfg_attr(not(feature = "metrics"), path = "metrics/inert.rs")]
mod counts;

use warren_net::internal::outcomes::PunchCounter;
pub use warren_net::internal::outcomes::{DialOutcome, PunchMethod, PunchOutcome};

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

impl PunchCounter for Metrics {
    fn punched(&mut self, method: PunchMethod, outcome: PunchOutcome) {
        Metrics::punched(self, method, outcome);
    }
}
