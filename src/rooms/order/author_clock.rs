//! What an author's clock shows, as far as its live messages tell. So the age of a message is known however wrong either clock is.
//! Where in doubt, a message counts as younger. Pure.

use std::time::Instant;

use crate::{limits, model::Timestamp};

/// A reading of the clock, and when it was taken.
#[derive(Default)]
pub(super) struct AuthorClock(Option<(Timestamp, Instant)>);

impl AuthorClock {
    /// `None`: no message of the author has come by gossip.
    pub(super) fn read(&self, now: Instant) -> Option<Timestamp> {
        self.0.map(|(time, taken)| time.ahead(now - taken))
    }

    /// Gossip has brought a message with this time.
    pub(super) fn on_live(&mut self, time: Timestamp, now: Instant) {
        let reading = match self.0 {
            None => time,
            // A timestamp with a count may be ahead of its author's clock, because it follows that of another member.
            Some((before, taken)) if time != Timestamp::from_ms(time.ms()) => {
                time.min(before.ahead(now - taken))
            }
            // The fastest message tells most, until the clock has drifted or was set back.
            Some((before, taken)) => {
                let expected = before.ahead(now - taken).back((now - taken) / limits::AUTHOR_CLOCK_DECAY);
                expected.max(time).min(time.ahead(limits::AUTHOR_CLOCK_DELAY))
            }
        };
        self.0 = Some((reading, now));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// The reading in seconds after each live message: its time in seconds, its count, and the second of its arrival.
    fn readings<const N: usize>(messages: [(u64, u64, u64); N]) -> [u64; N] {
        let (mut clock, start) = (AuthorClock::default(), Instant::now());
        messages.map(|(seconds, count, arrival)| {
            let now = start + Duration::from_secs(arrival);
            clock.on_live(Timestamp::from_bits((seconds * 1000) << 16 | count), now);
            clock.read(now).expect("a reading").ms() / 1000
        })
    }

    #[test]
    fn a_delay_shows_but_a_slow_line_makes_no_live_message_stale() {
        assert_eq!(readings([(500, 0, 0), (501, 0, 6), (502, 0, 60)]), [500, 505, 512]);
    }

    #[test]
    fn a_timestamp_that_follows_a_fast_clock_does_not_age_other_messages() {
        assert_eq!(readings([(500, 0, 0), (545, 1, 5), (545, 2, 50)]), [500, 505, 545]);
    }

    #[test]
    fn a_clock_that_is_set_is_followed() {
        assert_eq!(
            readings([(500, 0, 0), (9000, 0, 1), (9001, 0, 3600), (9161, 0, 3760)]),
            [500, 9000, 9011, 9161]
        );
    }
}
