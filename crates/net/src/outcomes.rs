//! Results of dials and hole punches, as counted by metrics and shown in status reports.

/// How a dial ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DialOutcome {
    Connected,
    /// The dial timed out.
    NoAnswer,
    /// The remote host refused the connection.
    Refused,
    /// There is no route to the host or its network.
    Unreachable,
    /// Another peer than the expected one answered, or this node itself.
    WrongPeer,
    /// The name in the address does not resolve.
    UnknownName,
    /// Refused by one of this node's own limits.
    Denied,
    /// Any other error.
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
    /// Both peers dial the other's known addresses, as in libp2p's DCUtR.
    Dcutr,
    /// One NAT assigns ports in sequence, and the other peer predicts the next ones.
    Prediction,
    /// A NAT assigns random ports, and the other peer tries many of them.
    Guessing,
    /// Both NATs assign ports in sequence, and both peers send to a run of consecutive ports.
    Walk,
    /// The peers did not agree on a plan, which is a choice of `Prediction`, `Guessing` or `Walk`.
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
