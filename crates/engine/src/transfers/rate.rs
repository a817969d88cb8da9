//! Estimates the rate of a transfer from the offsets that its worker reports.
//!
//! Flow control lets a slow sender write only in bursts, so its reports can be minutes apart.

use std::time::{Duration, Instant};

use super::limits::{PIECE_BYTES, TRANSFER_REPORT};

/// The rate is the average over this time. That evens out bursts, and still shows a change of the path soon.
const RATE_WINDOW: Duration = Duration::from_secs(5);

/// Maximum number of samples, which is as many as a worker reports within [`RATE_WINDOW`].
const RATE_SAMPLES: usize = (RATE_WINDOW.as_millis() / TRANSFER_REPORT.as_millis()) as usize + 1;

/// The latest offsets of a transfer with their times, the oldest first.
#[derive(Default)]
pub(super) struct RateMeter {
    samples: Vec<(Instant, u64)>,
}

impl RateMeter {
    /// Records that the transfer has reached `offset`.
    pub(super) fn record(&mut self, offset: u64, now: Instant) {
        // After an interruption, the sender repeats what the receiver had not stored.
        self.samples.retain(|(_, earlier)| *earlier <= offset);
        // One sample from before the window stays, so that the pause before a burst counts.
        while let [_, (second_at, _), ..] = self.samples[..]
            && (now > second_at + RATE_WINDOW || self.samples.len() >= RATE_SAMPLES)
        {
            self.samples.remove(0);
        }
        self.samples.push((now, offset));
    }

    /// Returns the rate in bytes per second, or `None` if the transfer is too young to have one.
    pub(super) fn rate(&self, now: Instant) -> Option<u64> {
        let [(first_at, first), .., (last_at, last)] = self.samples[..] else { return None };
        let average = per_second(last - first, last_at.saturating_duration_since(first_at))?;
        // If a report is overdue, less than a piece has moved since that report was due.
        let overdue = now.saturating_duration_since(last_at + 2 * TRANSFER_REPORT);
        Some(per_second(PIECE_BYTES as u64, overdue).map_or(average, |most| most.min(average)))
    }
}

/// Divides bytes by a time. Returns `None` if the time is less than a millisecond.
fn per_second(bytes: u64, time: Duration) -> Option<u64> {
    bytes.saturating_mul(1000).checked_div(time.as_millis() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PIECE: u64 = PIECE_BYTES as u64;

    /// Returns a meter that has seen four pieces in each report for a minute, and the time of the last report.
    fn fast() -> (RateMeter, Instant) {
        let start = Instant::now();
        let mut meter = RateMeter::default();
        for report in 0..=120 {
            meter.record(u64::from(report) * 4 * PIECE, start + report * TRANSFER_REPORT);
        }
        (meter, start + 120 * TRANSFER_REPORT)
    }

    #[test]
    fn a_resumed_transfer_has_no_rate_before_its_second_report() {
        let now = Instant::now();
        let mut meter = RateMeter::default();
        assert_eq!(meter.rate(now), None);
        meter.record(1000 * PIECE, now);
        assert_eq!(meter.rate(now + TRANSFER_REPORT), None);
        meter.record(1001 * PIECE, now + TRANSFER_REPORT);
        assert_eq!(meter.rate(now + TRANSFER_REPORT), Some(2 * PIECE));
    }

    #[test]
    fn a_steady_transfer_has_its_rate_and_few_samples() {
        let (meter, now) = fast();
        assert_eq!(meter.rate(now + TRANSFER_REPORT), Some(8 * PIECE));
        assert_eq!(meter.samples.len(), RATE_SAMPLES);
    }

    #[test]
    fn the_rate_falls_while_nothing_is_reported_and_forgets_the_fast_past() {
        let (mut meter, now) = fast();
        assert_eq!(meter.rate(now + Duration::from_secs(9)), Some(PIECE / 8));
        let later = now + Duration::from_secs(64);
        meter.record(481 * PIECE, later);
        assert_eq!(meter.rate(later), Some(PIECE / 64));
        meter.record(482 * PIECE, later + TRANSFER_REPORT);
        assert!(meter.rate(later + TRANSFER_REPORT) < Some(PIECE / 32));
    }

    #[test]
    fn an_offset_may_go_back() {
        let (mut meter, now) = fast();
        meter.record(PIECE, now + TRANSFER_REPORT);
        assert_eq!(meter.rate(now + TRANSFER_REPORT), None);
    }
}
