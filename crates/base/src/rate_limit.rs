//! Token-bucket rate limits, and [`Tally`], which limits how often a warning is logged.
//!
//! A [`Rate`] holds the parameters, and the caller stores the state as a [`Bucket`], where `None` is a full
//! bucket. The time is passed as an argument.

use std::time::{Duration, Instant};

use crate::{flat::FlatMap, limits};

/// A rate limit: `burst` events at once, and one more after each `interval`.
#[derive(Debug)]
pub struct Rate {
    pub burst: u32,
    pub interval: Duration,
}

/// The state of a token bucket: the time at which it is full again. Each event adds one interval to that
/// time. For example, with a burst of 3 and an interval of 1 s, a bucket that is full again in 2 s has one
/// token left.
pub type Bucket = Instant;

impl Rate {
    /// Returns the state of the bucket after one token is taken, or `None` if it has no token. The token is
    /// spent only if the caller stores the result.
    pub fn after_taking(&self, bucket: Option<Bucket>, now: Instant) -> Option<Bucket> {
        self.take_many(bucket, 1, now)
    }

    /// Like [`Self::after_taking`], but takes `count` tokens, as for an amount of data.
    pub fn take_many(&self, bucket: Option<Bucket>, count: u32, now: Instant) -> Option<Bucket> {
        let full_at = bucket.map_or(now, |full_at| full_at.max(now));
        let full_at_afterwards = full_at + self.interval * count;
        let empty_bucket_full_at = now + self.interval * self.burst;
        (full_at_afterwards <= empty_bucket_full_at).then_some(full_at_afterwards)
    }

    /// Takes a token if the bucket has one, and returns whether it did.
    pub fn admit(&self, bucket: &mut Option<Bucket>, now: Instant) -> bool {
        let Some(charged) = self.after_taking(*bucket, now) else { return false };
        *bucket = Some(charged);
        true
    }

    /// Like [`Self::admit`], for the bucket of `key` in a table that [`store`] limits to `max_keys`.
    pub fn admit_key<K: Ord>(
        &self,
        table: &mut FlatMap<K, Bucket>,
        max_keys: usize,
        key: K,
        now: Instant,
    ) -> bool {
        let Some(bucket) = self.after_taking(table.get(&key).copied(), now) else { return false };
        store(table, max_keys, key, bucket);
        true
    }

    /// Returns when the bucket next has a token, but no time before `earliest`.
    pub fn next_token(&self, bucket: Option<Bucket>, earliest: Instant) -> Instant {
        // A bucket has its first token `burst - 1` intervals before it is full.
        let token_at = bucket.and_then(|full_at| full_at.checked_sub(self.interval * (self.burst - 1)));
        token_at.map_or(earliest, |token_at| token_at.max(earliest))
    }

    /// Returns the number of tokens that a bucket lacks.
    fn tokens_used(&self, bucket: Option<Bucket>, now: Instant) -> u32 {
        let until_full = bucket.map_or(Duration::ZERO, |full_at| full_at.saturating_duration_since(now));
        until_full.as_micros().div_ceil(self.interval.as_micros().max(1)) as u32
    }
}

/// Whether one IP network, with the bucket `own`, may take a token from the bucket `all` that all networks
/// share. The rule is: tokens used of `own` must be fewer than tokens left in `all`. A network that has used
/// 3 is thus refused once only 3 are left, which keeps the last tokens for the networks that have used least.
/// `shares::has_slot` in `warren-net` applies this rule to slots.
pub fn has_share(own: (&Rate, Option<Bucket>), all: (&Rate, Option<Bucket>), now: Instant) -> bool {
    let (own_rate, own_bucket) = own;
    let (shared_rate, shared_bucket) = all;
    let used_by_network = own_rate.tokens_used(own_bucket, now);
    let left_in_shared = shared_rate.burst.saturating_sub(shared_rate.tokens_used(shared_bucket, now));
    used_by_network < left_in_shared
}

/// How long a table of rate limits keeps a key whose bucket has refilled. Any time far above the longest
/// refill, which takes hours, will do. The value is borrowed from the history, which is otherwise unrelated.
const BUCKET_AGE: Duration = limits::HISTORY_AGE;

/// Stores the bucket of a key. Before a new key is added, a table that already has `max_keys` evicts the
/// bucket that refills first, since forgetting it gives away the fewest tokens. A table with fewer keys
/// evicts only the buckets that refilled long ago.
pub fn store<K: Ord>(table: &mut FlatMap<K, Bucket>, max_keys: usize, key: K, bucket: Bucket) {
    if !table.contains_key(&key) {
        let is_table_full = table.len() >= max_keys;
        let evict_up_to =
            if is_table_full { table.values().min().copied() } else { bucket.checked_sub(BUCKET_AGE) };
        table.retain(|_, full_at| evict_up_to.is_none_or(|limit| *full_at > limit));
    }
    table.insert(key, bucket);
}

/// Counts events for a summary warning, and enforces a pause between two warnings. `T` is the caller's time
/// type.
#[derive(Debug)]
pub struct Tally<T = Instant> {
    /// Number of events that no warning has reported yet.
    count: usize,
    /// The end of the pause after the latest warning.
    quiet_until: Option<T>,
}

impl<T> Default for Tally<T> {
    fn default() -> Self {
        Tally { count: 0, quiet_until: None }
    }
}

impl<T: Copy + Ord> Tally<T> {
    pub fn add(&mut self, count: usize) {
        self.count = self.count.saturating_add(count);
    }

    pub fn count(&self) -> usize {
        self.count
    }

    /// If a warning is due, returns and resets the count. The following warning is then held back until
    /// `pause_end`.
    pub fn take(&mut self, now: T, pause_end: T) -> Option<usize> {
        let is_pausing = self.quiet_until.is_some_and(|until| now < until);
        if self.count == 0 || is_pausing {
            return None;
        }
        self.quiet_until = Some(pause_end);
        Some(std::mem::take(&mut self.count))
    }

    /// Returns and resets the count for a final warning, even during a pause.
    pub fn flush(&mut self) -> Option<usize> {
        Some(std::mem::take(self).count).filter(|count| *count > 0)
    }

    /// Returns when a warning that is being held back is due.
    pub fn due(&self) -> Option<T> {
        if self.count > 0 { self.quiet_until } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_followed_by_one_at_a_time() {
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let (rate, mut bucket) = (Rate { burst: 3, interval: second }, None);
        let mut taken = |now| {
            let mut count = 0;
            while let Some(next) = rate.after_taking(bucket, now) {
                (bucket, count) = (Some(next), count + 1);
            }
            count
        };
        assert_eq!(taken(start), 3);
        assert_eq!(taken(start + second), 1);
        assert_eq!(taken(start + second * 100), 3);
    }

    #[test]
    fn who_has_used_least_gets_the_last_tokens() {
        let (now, second) = (Instant::now(), Duration::from_secs(1));
        let (own, all) = (Rate { burst: 50, interval: 10 * second }, Rate { burst: 64, interval: second });
        let mut of_all = None;
        let mut take_all = || {
            let (mut bucket, mut count) = (None, 0);
            while let (Some(next), Some(all_next)) =
                (own.after_taking(bucket, now), all.after_taking(of_all, now))
                && has_share((&own, bucket), (&all, of_all), now)
            {
                (bucket, of_all, count) = (Some(next), Some(all_next), count + 1);
            }
            count
        };
        assert_eq!([take_all(), take_all(), take_all(), take_all()], [32, 16, 8, 4]);
    }

    #[test]
    fn a_table_forgets_the_buckets_that_have_long_been_full() {
        let (now, mut table) = (Instant::now(), FlatMap::default());
        (0..10).for_each(|key| store(&mut table, 100, key, now + BUCKET_AGE * key / 3));
        assert!(table.keys().eq(&[7, 8, 9]));
    }

    #[test]
    fn a_full_table_forgets_the_bucket_that_is_full_first() {
        let (now, mut table) = (Instant::now(), FlatMap::default());
        for (key, seconds) in [(1, 5), (2, 3), (3, 4), (1, 6)] {
            store(&mut table, 3, key, now + Duration::from_secs(seconds));
        }
        assert!(table.keys().eq(&[1, 2, 3]), "a known key needs no room");
        store(&mut table, 3, 4, now);
        assert!(table.keys().eq(&[1, 3, 4]));
    }
}
