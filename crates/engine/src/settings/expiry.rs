//! The end of a permission that `warren allow --for` has given. This module does no I/O, and takes the time as
//! an argument.
//!
//! A router may have no clock, or one that restarts in the past or jumps. So a permission runs down with the
//! node's running time, and the clock only tells for how long the node was off. The file stores the end and
//! the running time that is left. That time is stored a little too low, and written again when it has run down
//! to the stored value, so that no power cut extends a permission.

use std::{fmt, time::Duration};

use warren_model::dating::{Steady, millis};

/// The file is written this many times while a permission runs out. A crash shortens the permission by at most
/// one such part.
const SAVES: i64 = 64;

/// Minimum time between two of those writes, in milliseconds.
const MIN_SAVE_INTERVAL_MS: i64 = 1000;

/// One reading of the node's clocks.
#[derive(Clone, Copy)]
pub struct Reading {
    /// Milliseconds since 1970, as far as the node knows.
    pub time_ms: i64,
    /// Whether NTP has set that time. A neighbour proves less: its clock may have stopped in the same power cut.
    pub is_confirmed: bool,
    pub(crate) steady: Steady,
}

#[derive(Clone, Debug)]
pub struct Expiry {
    /// The end, in milliseconds since 1970.
    end_ms: i64,
    /// The running time that is left according to the file.
    stored_left_ms: i64,
    /// The end in running time. It is `None` between loading the file and the first update.
    deadline: Option<Steady>,
    save_interval_ms: i64,
    /// Whether the node may have been off for longer than the clock has shown so far. A step of the clock then
    /// counts as time off. Otherwise `end_ms` moves with each step.
    is_time_off_unknown: bool,
}

impl Expiry {
    pub fn after(duration: Duration, now: Reading) -> Self {
        let left_ms = millis(duration);
        let mut expiry = Expiry::stored(now.time_ms.saturating_add(left_ms), left_ms);
        expiry.is_time_off_unknown = false;
        expiry.update(now);
        expiry
    }

    fn stored(end_ms: i64, left_ms: i64) -> Self {
        let save_interval_ms = (left_ms / SAVES).max(MIN_SAVE_INTERVAL_MS);
        Expiry {
            end_ms,
            stored_left_ms: left_ms,
            deadline: None,
            save_interval_ms,
            is_time_off_unknown: true,
        }
    }

    /// Parses the two numbers that [`fmt::Display`] writes.
    pub fn parse(end_ms: &str, left_ms: &str) -> Option<Self> {
        let number = |word: &str| word.parse::<u64>().ok().and_then(|number| i64::try_from(number).ok());
        Some(Expiry::stored(number(end_ms)?, number(left_ms)?))
    }

    /// Takes a reading of the clocks into account. Returns whether the file has to be written.
    pub fn update(&mut self, now: Reading) -> bool {
        let mut left_ms = self.left_ms(now.steady);
        let mut is_changed = false;
        if self.is_time_off_unknown {
            left_ms = left_ms.min(self.end_ms.saturating_sub(now.time_ms));
            self.is_time_off_unknown = !now.is_confirmed;
        } else {
            let end_ms = now.time_ms.saturating_add(left_ms);
            is_changed = (end_ms - self.end_ms).abs() > MIN_SAVE_INTERVAL_MS;
            if is_changed {
                self.end_ms = end_ms;
            }
        }
        self.deadline = Some(now.steady.saturating_add(left_ms));
        if left_ms <= self.stored_left_ms {
            self.stored_left_ms = (left_ms - self.save_interval_ms).max(0);
            is_changed = true;
        }
        is_changed
    }

    /// Stores the exact time that is left, because the node stops.
    pub fn stop(&mut self, now: Steady) {
        self.stored_left_ms = self.left_ms(now);
    }

    /// Returns the time that is left, which is zero once the permission has expired.
    pub fn left(&self, now: Steady) -> Duration {
        Duration::from_millis(self.left_ms(now).cast_unsigned())
    }

    /// Returns the time until [`Self::update`] has to be called again.
    pub(crate) fn next_update_in(&self, now: Steady) -> Duration {
        Duration::from_millis((self.left_ms(now) - self.stored_left_ms).max(1).cast_unsigned())
    }

    fn left_ms(&self, now: Steady) -> i64 {
        self.deadline.map_or(self.stored_left_ms, |deadline| deadline.saturating_sub(now)).max(0)
    }
}

impl fmt::Display for Expiry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.end_ms, self.stored_left_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TODAY: i64 = 1_800_000_000;
    const HOUR: i64 = 3600;

    fn reading(uptime: i64, seconds: i64, is_confirmed: bool) -> Reading {
        Reading { time_ms: seconds * 1000, is_confirmed, steady: uptime * 1000 }
    }

    fn for_an_hour(now: Reading) -> Expiry {
        Expiry::after(Duration::from_secs(HOUR.cast_unsigned()), now)
    }

    fn reloaded(text: &str) -> Expiry {
        let (end, left) = text.split_once(' ').expect("two numbers");
        Expiry::parse(end, left).expect("two numbers")
    }

    fn seconds_left(expiry: &mut Expiry, now: Reading) -> i64 {
        expiry.update(now);
        expiry.left(now.steady).as_secs().cast_signed()
    }

    #[test]
    fn power_cuts_without_a_clock_never_extend_a_permission() {
        for run_seconds in [7, 100, 1000, 5000] {
            let mut file = for_an_hour(reading(0, TODAY, true)).to_string();
            let mut valid_seconds = 0;
            let mut writes = 0;
            'runs: loop {
                let mut expiry = reloaded(&file);
                for uptime in 0..run_seconds {
                    if expiry.update(reading(uptime, uptime, false)) {
                        file = expiry.to_string();
                        writes += 1;
                    }
                    if expiry.left(uptime * 1000).is_zero() {
                        break 'runs;
                    }
                    valid_seconds += 1;
                }
            }
            assert!(valid_seconds <= HOUR, "{valid_seconds} s in runs of {run_seconds} s");
            if run_seconds > HOUR {
                assert!(
                    valid_seconds >= HOUR - HOUR / SAVES - 1 && writes <= SAVES + 2,
                    "{valid_seconds}, {writes}"
                );
            }
        }
    }

    #[test]
    fn the_time_without_power_counts_once_the_clock_is_set() {
        let mut expiry = for_an_hour(reading(0, TODAY, true));
        expiry.stop(600_000);
        let mut expiry = reloaded(&expiry.to_string());
        assert_eq!(seconds_left(&mut expiry, reading(0, 0, false)), 3000);
        assert_eq!(seconds_left(&mut expiry.clone(), reading(9, TODAY + 2 * HOUR, true)), 0);
        assert_eq!(seconds_left(&mut expiry, reading(9, TODAY + 3000, true)), 600);
        assert_eq!(seconds_left(&mut expiry, reading(609, TODAY, true)), 0);
    }

    #[test]
    fn a_jump_does_not_count_once_the_time_off_is_known() {
        let mut expiry = for_an_hour(reading(0, TODAY, true));
        expiry.stop(0);
        let mut expiry = reloaded(&expiry.to_string());
        assert_eq!(seconds_left(&mut expiry, reading(0, TODAY + 600, true)), 3000);
        assert_eq!(seconds_left(&mut expiry, reading(100, TODAY + 9 * HOUR, true)), 2900);
    }

    #[test]
    fn setting_the_clock_does_not_end_a_permission_that_was_given_before() {
        let mut expiry = for_an_hour(reading(0, 0, false));
        assert_eq!(seconds_left(&mut expiry, reading(60, TODAY, true)), HOUR - 60);
        let mut expiry = reloaded(&expiry.to_string());
        assert_eq!(seconds_left(&mut expiry, reading(0, TODAY + 3000, false)), 540);
    }
}
