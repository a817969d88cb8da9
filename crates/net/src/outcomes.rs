//! Results of dials and hole punches, as counted by metrics and shown in status reports.

use std::ops::DerefMut;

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
    /// The names used in machine-readable output, in the order of the variants.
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

/// The technique used to replace a relayed connection by a direct one.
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
    /// Both peers followed the plan, but no packet got through.
    Missed,
    /// The peers did not agree on a plan.
    Failed,
}

/// Counts the attempts to replace a relayed connection by a direct one.
pub trait PunchCounter {
    fn punched(&mut self, method: PunchMethod, outcome: PunchOutcome);
}

/// A [`PunchCounter`] that discards all results.
pub struct Uncounted;

impl PunchCounter for Uncounted {
    fn punched(&mut self, _: PunchMethod, _: PunchOutcome) {}
}

/// Released methods took `&mut impl PunchCounter`, so their callers may pass a box or a guard.
impl<T: DerefMut<Target: PunchCounter>> PunchCounter for T {
    fn punched(&mut self, method: PunchMethod, outcome: PunchOutcome) {
        (**self).punched(method, outcome);
    }
}
