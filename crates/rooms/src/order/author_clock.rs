//! Estimates an author's clock from its live messages, those that come by gossip. The estimate gives the age
//! of a message, however wrong either node's clock is. In doubt, a message counts as younger. This module
//! reads no clock itself.
//!
//! Gossip can also deliver old messages, which were queued while a connection was replaced. Those arrive in
//! one burst. If messages keep arriving late, the link is slow or the author's clock was set back, and the
//! estimate is reset.

use std::time::{Duration, Instant};

use warren_model::Timestamp;

/// Delay above which a live message counts as late, judged by the estimate of its author's clock.
const LATE_THRESHOLD: Duration = Duration::from_secs(8);

/// How long an author's live messages may be late before the estimate of its clock is reset: the author's
/// link is slow, or its clock was set back. The sum with [`LATE_THRESHOLD`] is below `MQTT_STALE_AGE`.
const RESET_AFTER_LATE_FOR: Duration = Duration::from_secs(3);

/// Allowed drift of an author's clock: it may lose one second in this many since the author's last message.
const DRIFT_DIVISOR: u32 = 128;

/// The estimate of one author's clock.
#[derive(Default)]
pub(super) struct AuthorClock {
    /// The estimated time, and the instant at which it applied.
    reading: Option<(Timestamp, Instant)>,
    /// Whether the estimate rests on a timestamp whose logical counter is 0. A timestamp with a higher
    /// counter may follow the faster clock of another member.
    is_exact: bool,
    /// Since when the author's messages have been arriving late.
    late_since: Option<Instant>,
}

impl AuthorClock {
    /// Returns the author's estimated time, or `None` if no message of the author has come by gossip.
    pub(super) fn read(&self, now: Instant) -> Option<Timestamp> {
        self.reading.map(|(time, estimated_at)| time.ahead(now - estimated_at))
    }

    /// Updates the estimate with the timestamp of a message that has come by gossip.
    pub(super) fn on_live(&mut self, time: Timestamp, now: Instant) {
        let (before, estimated_at) = self.reading.unwrap_or((time, now));
        let expected = before.ahead(now - estimated_at);
        // The message with the least delay gives the best estimate, so keep the later of the two times. The
        // old estimate first loses the allowed drift, so that it can follow a slow clock.
        let mut reading = expected.back((now - estimated_at) / DRIFT_DIVISOR).max(time);
        let is_late = reading > time.ahead(LATE_THRESHOLD);
        if is_late {
            self.late_since.get_or_insert(now);
        }
        let should_reset =
            !self.is_exact || self.late_since.is_some_and(|since| since + RESET_AFTER_LATE_FOR <= now);
        if should_reset {
            reading = time;
        }
        // A timestamp with a logical counter may follow another member's faster clock, so it must not move
        // the estimate forward.
        let has_counter = time != Timestamp::from_ms(time.ms());
        if has_counter {
            reading = reading.min(expected);
        } else if should_reset || !is_late {
            self.is_exact = true;
            self.late_since = None;
        }
        self.reading = Some((reading, now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits;

    /// The age in seconds of each live message, which is its time in seconds, its count, and the second of its arrival.
    fn ages<const N: usize>(messages: [(u64, u64, u64); N]) -> [u64; N] {
        let (mut clock, start) = (AuthorClock::default(), Instant::now());
        messages.map(|(seconds, count, arrival)| {
            let now = start + Duration::from_secs(arrival);
            clock.on_live(Timestamp::from_bits((seconds * 1000) << 16 | count), now);
            (clock.read(now).expect("a reading").ms() / 1000).saturating_sub(seconds)
        })
    }

    #[test]
    fn messages_that_waited_for_a_new_connection_are_old() {
        assert_eq!(ages([(500, 0, 0), (505, 0, 40), (505, 1, 40), (541, 0, 41)]), [0, 34, 34, 0]);
    }

    #[test]
    fn a_slow_message_makes_no_live_message_stale() {
        let messages: [_; 100] = std::array::from_fn(|n| (500 + n as u64, 0, 3 * n as u64));
        let oldest = ages(messages).into_iter().max().expect("ages");
        assert!((5..limits::MQTT_STALE_AGE.as_secs()).contains(&oldest), "{oldest}");
    }

    #[test]
    fn a_timestamp_that_follows_a_fast_clock_ages_no_message() {
        assert_eq!(ages([(500, 0, 0), (545, 1, 5), (545, 2, 40), (550, 0, 50)]), [0; 4]);
        assert_eq!(ages([(545, 1, 5), (545, 2, 40), (550, 0, 50)]), [0; 3]);
    }

    #[test]
    fn a_clock_that_is_set_back_costs_one_message() {
        let ages = ages([(500, 0, 0), (9000, 0, 1), (9001, 0, 3600), (9021, 0, 3620), (9041, 0, 3640)]);
        assert_eq!(ages.map(|age| age > 0), [false, false, true, false, false]);
    }
}
