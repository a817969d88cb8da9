//! The node's counters for Prometheus. Counting an event costs one addition, whether or not anyone scrapes
//! it. A build without the feature `metrics` counts nothing.

#[cfg_attr(not(feature = "metrics"), path = "metrics/inert.rs")]
mod counts;
mod payloads;
pub(crate) mod stats;

use warren_net::internal::outcomes::PunchCounter;
pub(crate) use warren_net::internal::outcomes::{DialOutcome, PunchMethod, PunchOutcome};

pub use self::{counts::*, payloads::PayloadLoss, stats::Stats};

/// The result of validating the first copy of a room's message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Validation {
    /// Valid, new, and forwarded.
    Accepted,
    /// A duplicate that gossipsub had forgotten already.
    Known,
    /// Older than the time within which the node can recognise a replayed message.
    Stale,
    /// Forged, malformed or oversized: it lowers the sender's score.
    Invalid,
    /// Has an unsupported version or, in a plain room (one in the simpler format that other libp2p programs
    /// use), is not text.
    Unknown,
    /// Valid, but the node's user does not want messages of its author, or not so many.
    Ignored,
}

/// An event in the synchronization of histories, in which peers compare their stored messages and fetch those
/// that they have missed.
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
