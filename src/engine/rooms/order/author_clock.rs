//! What an author's clock shows, as far as its live messages tell. So the age of a message is known however wrong either clock is.
//! Where in doubt, a message counts as younger. Pure.
//!
//! Gossip, too, brings old messages: those that waited while a connection was replaced. They come at once. Messages that go on
//! being late are on a slow line, or their author's clock was set back; then they set the reading anew.

use std::time::Instant;

use crate::{base::model::Timestamp, engine::rooms::limits};

#[derive(Default)]
pub(super) struct AuthorClock {
    /// With when it was taken.
    reading: Option<(Timestamp, Instant)>,
    /// It rests on a timestamp without a count. One with a count may follow the faster clock of another member.
    is_exact: bool,
    late_since: Option<Instant>,
}

impl AuthorClock {
    /// `None`: no message of the author has come by gossip.
    pub(super) fn read(&self, now: Instant) -> Option<Timestamp> {
        self.reading.map(|(time, taken)| time.ahead(now - taken))
    }

    /// Gossip has brought a message with this time.
    pub(super) fn on_live(&mut self, time: Timestamp, now: Instant) {
        let (before, taken) = self.reading.unwrap_or((time, now));
        let expected = before.ahead(now - taken);
        // The fastest message tells most, until the clock has drifted.
        let mut reading = expected.back((now - taken) / limits::AUTHOR_CLOCK_DECAY).max(time);
        let is_late = reading > time.ahead(limits::AUTHOR_CLOCK_DELAY);
        if is_late {
            self.late_since.get_or_insert(now);
        }
        let is_doubted =
            !self.is_exact || self.late_since.is_some_and(|since| since + limits::AUTHOR_CLOCK_DOUBT <= now);
        if is_doubted {
            reading = time;
        }
        if time != Timestamp::from_ms(time.ms()) {
            reading = reading.min(expected);
        } else if is_doubted || !is_late {
            self.is_exact = true;
            self.late_since = None;
        }
        self.reading = Some((reading, now));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::app::frontend::limits;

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
    fn a_slow_line_makes_no_live_message_stale() {
        let messages: [_; 100] = std::array::from_fn(|n| (500 + n as u64, 0, 3 * n as u64));
        let oldest = ages(messages).into_iter().max().expect("ages");
        assert!((5..limits::MQTT_STALE.as_secs()).contains(&oldest), "{oldest}");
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
