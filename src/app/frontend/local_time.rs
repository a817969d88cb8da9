//! Formats the local time and date that are shown before messages. The program supplies the time zone with
//! [`set_offset`].

use std::{
    sync::OnceLock,
    time::{SystemTime, UNIX_EPOCH},
};

use warren_base::calendar;
use warren_model::features;

/// A function that returns how many seconds local time is ahead of UTC, given a time in seconds since 1970.
pub(crate) type Offset = fn(i64) -> i64;

/// Number of days within which month and day identify a date without the year.
const YEARLESS_DAYS: i64 = 364;

/// The length of a day. Unix time ignores leap seconds.
const DAY_SECONDS: i64 = 86_400;

static OFFSET: OnceLock<Offset> = OnceLock::new();

/// Sets the source of the time zone. Without this call, times are in UTC.
///
/// Only the C library knows the time zone, and asking it needs unsafe code, which this crate does not have.
pub fn set_offset(offset: Offset) {
    // If a function is set already, it is as good as this one.
    let _ = OFFSET.set(offset);
}

/// Formats the time of day, as in `21:57 `. Returns an empty string in a build without the line editor.
pub(super) fn stamp(now: SystemTime) -> String {
    if !features::EDITOR.is_built {
        return String::new();
    }
    // A clock before 1970 counts as 1970.
    let seconds = now.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs() as i64);
    clock(seconds + OFFSET.get().map_or(0, |offset| offset(seconds)))
}

/// Formats a time in milliseconds since 1970. Includes the date unless it is today, as in `12-23 21:57 `, and
/// the year if it is more than [`YEARLESS_DAYS`] from today.
pub(super) fn date(time_ms: u64) -> String {
    let local = |seconds: i64| seconds + OFFSET.get().map_or(0, |offset| offset(seconds));
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs() as i64);
    let then = local((time_ms / 1000) as i64);
    let now = local(now);
    let day = then.div_euclid(DAY_SECONDS);
    let today = now.div_euclid(DAY_SECONDS);
    if day == today {
        return clock(then);
    }
    let is_far = (today - day).abs() > YEARLESS_DAYS;
    let (year, month, day) = calendar::date(day);
    let year = if is_far { format!("{year}-") } else { String::new() };
    format!("{year}{month:02}-{day:02} {}", clock(then))
}

fn clock(seconds: i64) -> String {
    let minutes = seconds.rem_euclid(DAY_SECONDS) / 60;
    format!("{:02}:{:02} ", minutes / 60, minutes % 60)
}

#[cfg(test)]
mod tests {
    use super::clock;

    #[test]
    fn a_day_ends_at_midnight() {
        assert_eq!([86_399, 86_400, -60].map(clock), ["23:59 ", "00:00 ", "23:59 "]);
    }
}
