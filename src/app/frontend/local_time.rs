//! Formats the local time and date that are shown before messages. The program supplies the time zone with
//! [`set_offset`].

use std::{
    sync::OnceLock,
    time::{SystemTime, UNIX_EPOCH},
};

use crate::base::features;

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
    // Other builds leave the year out, to stay small.
    let may_show_year = features::HISTORY.is_built || features::PRIVATE.is_built;
    if may_show_year && (today - day).abs() > YEARLESS_DAYS {
        format!("{}-{} {}", year(day), month_and_day(day), clock(then))
    } else {
        format!("{} {}", month_and_day(day), clock(then))
    }
}

/// Formats a day, counted from 1970-01-01, as `MM-DD` (H. Hinnant, "chrono-Compatible Low-Level Date
/// Algorithms").
fn month_and_day(day: i64) -> String {
    // An era is 400 years, or 146,097 days. Eras and years begin on 1 March here, so that a leap day comes
    // last, and `month` is 0 for March. 719,468 is the number of days from 0000-03-01 to 1970-01-01.
    let day_of_era = (day + 719_468).rem_euclid(146_097);
    let year_of_era = (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month = (5 * day_of_year + 2) / 153;
    format!(
        "{:02}-{:02}",
        if month < 10 { month + 3 } else { month - 9 },
        day_of_year - (153 * month + 2) / 5 + 1
    )
}

/// Returns the year of a day counted from 1970-01-01. Valid until 2100, while every fourth year is a leap
/// year.
fn year(day: i64) -> i64 {
    // Four years have 1,461 days. The 2 puts the first leap day into 1972.
    1970 + (4 * day + 2).div_euclid(1461)
}

fn clock(seconds: i64) -> String {
    let minutes = seconds.rem_euclid(DAY_SECONDS) / 60;
    format!("{:02}:{:02} ", minutes / 60, minutes % 60)
}

#[cfg(test)]
mod tests {
    use super::{clock, month_and_day, year};

    #[test]
    fn days_have_dates() {
        assert_eq!(
            [0, 58, 59, 364, 365, 11_016, 20_810].map(month_and_day),
            ["01-01", "02-28", "03-01", "12-31", "01-01", "02-29", "12-23"]
        );
        assert_eq!([-1, 364, 365, 1095, 1096, 20_810].map(year), [1969, 1970, 1971, 1972, 1973, 2026]);
    }

    #[test]
    fn a_day_ends_at_midnight() {
        assert_eq!([86_399, 86_400, -60].map(clock), ["23:59 ", "00:00 ", "23:59 "]);
    }
}
