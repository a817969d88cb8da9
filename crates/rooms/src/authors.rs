//! Decides whose messages this node accepts, and at what rate. `service/moderation.rs` applies it to each
//! incoming message. It does no I/O and takes the time as an argument.
//!
//! A message that is not accepted is ignored: it is not shown, stored or forwarded. It is not reported as
//! invalid, since other members forward it in good faith.
//!
//! Each message of a batch counts separately.

use std::time::{Duration, Instant};

use libp2p::PeerId;
use warren_base::{
    flat::{FlatMap, FlatSet},
    rate_limit::{self, Bucket, Rate, Tally},
};
use warren_model::{Timestamp, features};

use crate::limits;

/// An author may send a burst of `--author-rate` times this many messages. Each line of a pasted text is a
/// message.
const AUTHOR_BURST_SECONDS: u32 = 10;

/// Maximum number of authors whose rate is tracked, at 100 bytes each. An attacker that makes up more authors
/// gets a burst for each.
const PACED_AUTHORS: usize = 256;

/// Minimum time between two log lines about authors that exceed their rate.
const AUTHOR_REPORT: Duration = Duration::from_secs(60);

/// The deny list and the rate limit for authors, with each author's recent usage.
#[derive(Debug, Default)]
pub(crate) struct Authors {
    denied: FlatSet<PeerId>,
    /// The limit for each author. `None` means unlimited.
    rate: Option<Rate>,
    rates: AuthorRates,
    /// Number of messages above the rate since the last report.
    excess: Tally,
}

/// A token bucket for each author. When the table is full, it forgets the author that has sent least.
#[derive(Debug, Default)]
pub(crate) struct AuthorRates(FlatMap<PeerId, Bucket>);

impl Authors {
    pub(crate) fn new(deny: &[PeerId], author_rate: Option<u32>) -> Self {
        let rate = |per_second| Rate {
            burst: per_second * AUTHOR_BURST_SECONDS,
            interval: Duration::from_secs(1) / per_second,
        };
        let denied = deny.iter().copied().collect();
        Authors { denied, rate: author_rate.map(rate), ..Authors::default() }
    }

    /// Whether all messages of an author are ignored.
    pub(crate) fn denies(&self, author: &PeerId) -> bool {
        features::MODERATION.is_built && self.denied.contains(author)
    }

    /// Charges the messages of a live envelope to its author, and returns whether they are within the rate.
    /// Either all messages of an envelope are accepted, or none.
    pub(crate) fn try_charge(&mut self, author: &PeerId, count: u32, now: Instant) -> bool {
        !features::MODERATION.is_built
            || self.rate.as_ref().is_none_or(|rate| self.rates.try_charge(rate, author, count, now))
    }

    /// Like [`Self::try_charge`], for an envelope from a neighbour's history. The rate applies to the
    /// envelope's timestamp, not to its arrival.
    ///
    /// `rates` has the usage of the messages that were fetched with this one, which must be passed oldest
    /// first. `epoch` is a fixed instant that converts their timestamps to instants.
    pub(crate) fn try_charge_fetched(
        &self,
        author: &PeerId,
        (time, count): (Timestamp, u32),
        rates: &mut AuthorRates,
        epoch: Instant,
    ) -> bool {
        let sent = epoch + Duration::from_millis(time.ms());
        !features::MODERATION.is_built
            || self.rate.as_ref().is_none_or(|rate| rates.try_charge(rate, author, count, sent))
    }

    /// Counts messages that exceeded the rate. If a report is due, returns the count since the last report.
    pub(crate) fn count_excess(&mut self, count: u32, now: Instant) -> Option<usize> {
        self.excess.add(count as usize);
        self.excess.take(now, now + AUTHOR_REPORT)
    }
}

impl AuthorRates {
    fn try_charge(&mut self, rate: &Rate, author: &PeerId, count: u32, now: Instant) -> bool {
        // A batch cannot be split, and may have more messages than the burst. So only one message has to fit
        // now, and the others are charged as a debt. A bucket is the time at which it is full again, so the
        // debt moves that time further ahead.
        let debt = count.min(limits::BATCH_MESSAGES as u32).saturating_sub(1);
        let Some(bucket) = rate.take_many(self.0.get(author).copied(), count - debt, now) else {
            return false;
        };
        let bucket = bucket + rate.interval * debt;
        rate_limit::store(&mut self.0, PACED_AUTHORS, *author, bucket);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn each_author_has_a_burst_and_then_its_rate() {
        let mut authors = Authors::new(&[], Some(2));
        let now = Instant::now();
        let ada = PeerId::random();
        let eve = PeerId::random();
        let mut taken = |author, now| (0..1000).filter(|_| authors.try_charge(author, 1, now)).count();
        let burst = 2 * AUTHOR_BURST_SECONDS as usize;
        assert_eq!((taken(&eve, now), taken(&ada, now)), (burst, burst));
        assert_eq!((taken(&eve, now + SECOND), taken(&eve, now + 2 * SECOND)), (2, 2));
        assert_eq!(taken(&ada, now + 100 * SECOND), burst);
    }

    #[test]
    fn each_message_of_an_envelope_counts() {
        let mut authors = Authors::new(&[], Some(1));
        let eve = PeerId::random();
        let now = Instant::now();
        let burst = AUTHOR_BURST_SECONDS;
        assert_eq!([burst - 1, 1, 1].map(|count| authors.try_charge(&eve, count, now)), [true, true, false]);
    }

    #[test]
    fn batches_above_the_burst_get_the_rate_of_single_messages() {
        let mut authors = Authors::new(&[], Some(1));
        let eve = PeerId::random();
        let now = Instant::now();
        assert!(
            !authors.try_charge(&eve, 2 * limits::BATCH_MESSAGES as u32, now),
            "no node makes such a batch"
        );
        let taken = (0..990).filter(|second| authors.try_charge(&eve, 100, now + SECOND * *second));
        assert_eq!(taken.collect::<Vec<_>>(), [0, 91, 191, 291, 391, 491, 591, 691, 791, 891]);
    }

    #[test]
    fn without_a_rate_all_is_taken() {
        let mut authors = Authors::new(&[], None);
        let eve = PeerId::random();
        let now = Instant::now();
        assert!((0..10_000).all(|_| authors.try_charge(&eve, 1, now)) && authors.rates.0.is_empty());
    }

    #[test]
    fn made_up_authors_do_not_make_a_node_forget_who_sends_most() {
        let mut authors = Authors::new(&[], Some(1));
        let eve = PeerId::random();
        let now = Instant::now();
        while authors.try_charge(&eve, 1, now) {}
        for _ in 0..2 * PACED_AUTHORS {
            assert!(authors.try_charge(&PeerId::random(), 1, now));
        }
        assert!(!authors.try_charge(&eve, 1, now));
        assert!(authors.rates.0.len() <= PACED_AUTHORS);
    }

    #[test]
    fn messages_from_before_count_by_the_time_that_they_name() {
        let authors = Authors::new(&[], Some(1));
        let ada = PeerId::random();
        let epoch = Instant::now();
        let noon = 1_790_000_000_000;
        let taken = |interval_ms: u64| {
            let mut rates = AuthorRates::default();
            let at = |n| Timestamp::from_ms(noon + n * interval_ms);
            (0..1000).filter(|n| authors.try_charge_fetched(&ada, (at(*n), 1), &mut rates, epoch)).count()
        };
        assert_eq!(taken(1000), 1000, "however fast they come now");
        assert_eq!(taken(1), AUTHOR_BURST_SECONDS as usize);
    }

    #[test]
    fn the_log_has_one_line_a_minute() {
        let mut authors = Authors::new(&[], Some(1));
        let now = Instant::now();
        assert_eq!(authors.count_excess(1, now), Some(1));
        assert!((0..9).all(|_| authors.count_excess(1, now + SECOND).is_none()));
        assert_eq!(authors.count_excess(1, now + AUTHOR_REPORT), Some(10));
    }
}
