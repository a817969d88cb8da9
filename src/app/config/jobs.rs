//! Checks the options by which a test board limits its callers.

use std::time::Duration;

use warren_engine::settings::{ConfigError, jobs::TimeLimits};
use warren_model::{features, spelling};

use crate::app::cli::NodeOptions;

/// The longest limit. Adding it to a time cannot overflow.
const LONGEST: Duration = Duration::from_secs(365 * 86_400);

pub(super) fn time_limits(options: &NodeOptions) -> Result<TimeLimits, ConfigError> {
    let mut limits = TimeLimits::default();
    if !features::EXEC.is_built {
        return Ok(limits);
    }
    if let Some(value) = &options.max_job_time {
        limits.job = parse_limit("max-job-time", value)?;
    }
    if let Some(value) = &options.max_hold_time {
        limits.hold = parse_limit("max-hold-time", value)?;
    }
    Ok(limits)
}

fn parse_limit(option: &'static str, value: &str) -> Result<Option<Duration>, ConfigError> {
    if spelling::bare(value).eq_ignore_ascii_case("off") {
        return Ok(None);
    }
    match spelling::time(value, 1000) {
        Some(time) if !time.is_zero() && time <= LONGEST && time.subsec_nanos() == 0 => Ok(Some(time)),
        _ => Err(ConfigError::Grant {
            option,
            why: format!("'{value}' is neither off nor a time in whole seconds from 1s to 365d, as 30min"),
        }),
    }
}
