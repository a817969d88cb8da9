//! The tags of a node, and the limits that a test board sets for its callers.

use std::time::{Duration, Instant};

/// Default of `--max-job-time`. It suffices for a soak test, and frees a board from a hung one within a night.
const JOB_TIME: Duration = Duration::from_secs(6 * 3600);

/// Default of `--max-hold-time`. It suffices for a working day, and frees a board from a forgotten shell.
const HOLD_TIME: Duration = Duration::from_secs(12 * 3600);

#[derive(Clone, Debug, Default)]
pub(crate) struct BoardSettings {
    /// The labels by which `warren exec` and `warren ask --any` select this node.
    pub(crate) tags: Vec<String>,
    pub(crate) limits: TimeLimits,
}

/// How long one caller may keep a board. `None` means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TimeLimits {
    pub(crate) job: Option<Duration>,
    pub(crate) hold: Option<Duration>,
}

impl Default for TimeLimits {
    fn default() -> Self {
        TimeLimits { job: Some(JOB_TIME), hold: Some(HOLD_TIME) }
    }
}

/// Whether a board's time limit has passed, as far as a caller can tell. Their clocks may run at slightly
/// different speeds.
pub(crate) fn has_passed(limit: Duration, began_at: Instant) -> bool {
    began_at.elapsed() >= limit - limit / 1000
}
