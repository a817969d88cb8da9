//! The holder's count of how long the command of its hold may still run. The board keeps the same count.

use std::time::{Duration, Instant};

use warren_engine::settings::jobs::{ABSENCE, has_passed, lease_time};
use warren_model::clocks::Stopwatch;

/// The time that a board has granted to a hold. It also passes while this machine is suspended.
pub(super) struct Lease {
    /// Measures the hold's age. It starts before the board's count does.
    clock: Stopwatch,
    /// The hold's age when the latest heartbeat was sent that the board has answered.
    renewed_at: Duration,
    /// The board's `--max-hold-time`.
    limit: Option<Duration>,
}

/// Why a hold has ended before its command.
#[derive(Clone, Copy)]
pub(super) enum Cause {
    TimeLimit(Duration),
    Released,
    Forgotten,
    Denied,
    Absent,
}

impl Lease {
    pub(super) fn new(limit: Option<Duration>) -> Self {
        Lease { clock: Stopwatch::start(Instant::now()), renewed_at: Duration::ZERO, limit }
    }

    pub(super) fn age(&mut self) -> Duration {
        self.clock.elapsed(Instant::now())
    }

    /// Returns the time since the latest renewal.
    pub(super) fn silence(&mut self) -> Duration {
        self.age().saturating_sub(self.renewed_at)
    }

    /// Returns how long the command may still run.
    pub(super) fn left(&mut self) -> Duration {
        lease_time(self.renewed_at, self.limit).saturating_sub(self.silence())
    }

    /// Records the limit of a greeting. The board may rely on a lower limit as soon as it hears from the holder, but
    /// the holder may rely on a higher one only when the board has answered.
    pub(super) fn on_greeting(&mut self, limit: Option<Duration>) {
        self.limit = self.limit.into_iter().chain(limit).min();
    }

    /// Records the answer to a heartbeat that was sent at this age, over a call whose greeting has this limit.
    pub(super) fn renew(&mut self, sent_at: Duration, limit: Option<Duration>) {
        self.renewed_at = sent_at;
        self.limit = limit;
    }

    /// Returns the time limit as the cause of the hold's end if it has passed, and otherwise the other cause.
    pub(super) fn limit_or(&mut self, other: Cause) -> Cause {
        let age = self.age();
        match self.limit {
            Some(limit) if has_passed(limit, age) => Cause::TimeLimit(limit),
            _ => other,
        }
    }
}

impl Cause {
    /// Completes the sentence "the hold has ended, because ...".
    pub(super) fn explain(self) -> String {
        match self {
            Cause::TimeLimit(limit) => {
                format!("it took longer than the board's --max-hold-time of {} s", limit.as_secs())
            }
            Cause::Released => "the board's owner has released it".into(),
            Cause::Forgotten => {
                "it was released while the board was out of reach, or the board has lost its state".into()
            }
            Cause::Denied => "the board runs no jobs for this node any more".into(),
            Cause::Absent => format!("the board has not answered for {} minutes", ABSENCE.as_secs() / 60),
        }
    }
}
