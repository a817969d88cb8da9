//! How much of what is said in its rooms a node remembers.

use std::time::Duration;

use super::ConfigError;
use crate::{limits, rooms::Keep};

/// From `--keep` and `--keep-bytes`.
pub(super) fn keep(age: Option<&str>, bytes: Option<&str>) -> Result<Keep, ConfigError> {
    let age = match age {
        None => limits::HISTORY_AGE,
        Some("off") => limits::HISTORY_AGE_LEAST,
        Some(value) => time(value).ok_or_else(|| ConfigError::Keep(value.into()))?,
    };
    let bytes = match bytes {
        None => limits::HISTORY_BYTES,
        Some(value) => quantity(value, &[('K', 1 << 10), ('M', 1 << 20)])
            .filter(|bytes| *bytes <= limits::HISTORY_BYTES_MOST)
            .ok_or_else(|| ConfigError::KeepBytes(value.into()))? as usize,
    };
    Ok(Keep { age, bytes })
}

/// A time as 72h, 3d or 30m, of 30 days at most.
pub(crate) fn time(value: &str) -> Option<Duration> {
    let seconds = quantity(value, &[('m', 60), ('h', 3600), ('d', 86_400)])?;
    Some(Duration::from_secs(seconds)).filter(|time| *time <= limits::HISTORY_AGE_MOST)
}

/// A whole number with one of the units.
pub(super) fn quantity(value: &str, units: &[(char, u64)]) -> Option<u64> {
    let (number, (_, factor)) = units.iter().find_map(|unit| Some((value.strip_suffix(unit.0)?, unit)))?;
    // Also refuses a sign.
    number
        .bytes()
        .all(|byte| byte.is_ascii_digit())
        .then(|| number.parse::<u64>().ok()?.checked_mul(*factor))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_sizes_have_a_unit() {
        let hours = |n: u64| Duration::from_secs(3600 * n);
        let parsed = |age, bytes| keep(age, bytes).expect("valid");
        assert_eq!(parsed(None, None), Keep { age: hours(72), bytes: 4 << 20 });
        assert_eq!(parsed(Some("2d"), Some("512K")), Keep { age: hours(48), bytes: 512 << 10 });
        assert_eq!(parsed(Some("off"), Some("0M")), Keep { age: limits::HISTORY_AGE_LEAST, bytes: 0 });
        for wrong in ["", "h", "72", "3 d", "-1h", "+1h", "3w", "99999999999999999999d", "9999d", "1.5h"] {
            assert!(matches!(keep(Some(wrong), None), Err(ConfigError::Keep(word)) if word == wrong));
        }
        assert!(keep(None, Some("4")).is_err() && keep(None, Some("9999M")).is_err());
    }
}
