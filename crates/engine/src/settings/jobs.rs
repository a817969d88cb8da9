//! The tags of a node, and the limits that a test board sets for its callers.

use std::time::Duration;

/// Default of `--max-job-time`. It suffices for a soak test, and frees a board from a hung one within a night.
const JOB_TIME: Duration = Duration::from_secs(6 * 3600);

/// Default of `--max-hold-time`. It suffices for a working day, and frees a board from a forgotten shell.
const HOLD_TIME: Duration = Duration::from_secs(12 * 3600);

/// How long a held board may be out of its holder's reach. Writing an image and booting it takes less.
pub const ABSENCE: Duration = Duration::from_secs(10 * 60);

/// How long a board stays held after its holder has had to stop. In this time the holder notices that, asks its
/// processes to exit, and kills them. The rest allows for a busy machine, and for clocks of different speeds.
pub const STOP_TIME: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Default)]
pub struct BoardSettings {
    /// The labels by which `warren exec` and `warren ask --any` select this node.
    pub tags: Vec<String>,
    pub limits: TimeLimits,
}

/// How long one caller may keep a board. `None` means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeLimits {
    pub job: Option<Duration>,
    pub hold: Option<Duration>,
}

impl Default for TimeLimits {
    fn default() -> Self {
        TimeLimits { job: Some(JOB_TIME), hold: Some(HOLD_TIME) }
    }
}

/// Returns how long the command of a hold may go on after a heartbeat that was sent at this age of the hold.
///
/// Both ends count by this function, so that the board stays held while the command may run. The holder counts from
/// when it has sent the heartbeat. The board counts from when it has received it, and adds [`STOP_TIME`].
pub fn lease_time(age: Duration, limit: Option<Duration>) -> Duration {
    limit.map_or(ABSENCE, |limit| limit.saturating_sub(age).min(ABSENCE))
}

/// Whether a board's time limit has passed, as far as a caller can tell. Their clocks may run at slightly
/// different speeds.
pub fn has_passed(limit: Duration, elapsed: Duration) -> bool {
    elapsed >= limit - limit / 1000
}
