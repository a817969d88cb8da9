//! Rate limits as token buckets, and the pace of warnings. Pure.

use std::time::{Duration, Instant};

use crate::{flat::FlatMap, limits};

/// A rate limit: `burst` events at once, and one more after each `interval`.
#[derive(Debug)]
pub struct Rate {
    pub burst: u32,
    pub interval: Duration,
}

/// A token bucket, as the time at which it is full again: each event delays that by the interval of the rate.
pub type Bucket = Instant;

impl Rate {
    /// The bucket after one more event; without a `bucket`, of a full one. `None`: there is no token for this event.
    pub fn take(&self, bucket: Option<Bucket>, now: Instant) -> Option<Bucket> {
        self.take_many(bucket, 1, now)
    }

    /// The same for several events at once, as for an amount of data.
    pub fn take_many(&self, bucket: Option<Bucket>, count: u32, now: Instant) -> Option<Bucket> {
        let full = bucket.map_or(now, |full| full.max(now)) + self.interval * count;
        (full <= now + self.interval * self.burst).then_some(full)
    }

    /// Whether a bucket has a token. If so, the token is taken.
    pub fn admit(&self, bucket: &mut Option<Bucket>, now: Instant) -> bool {
        let used = self.take(*bucket, now);
        *bucket = used.or(*bucket);
        used.is_some()
    }

    /// The same for the bucket of a key, in a table that [`store`] keeps to `most` keys.
    pub fn admit_key<K: Ord>(
        &self,
        table: &mut FlatMap<K, Bucket>,
        most: usize,
        key: K,
        now: Instant,
    ) -> bool {
        let Some(bucket) = self.take(table.get(&key).copied(), now) else { return false };
        store(table, most, key, bucket);
        true
    }

    /// From when on a bucket has a token, but `earliest` at the earliest.
    pub fn next_token(&self, bucket: Option<Bucket>, earliest: Instant) -> Instant {
        let first = bucket.and_then(|full| full.checked_sub(self.interval * (self.burst - 1)));
        first.map_or(earliest, |first| first.max(earliest))
    }

    /// The tokens that a bucket lacks.
    fn used(&self, bucket: Option<Bucket>, now: Instant) -> u32 {
        let lack = bucket.map_or(Duration::ZERO, |full| full.saturating_duration_since(now));
        lack.as_micros().div_ceil(self.interval.as_micros().max(1)) as u32
    }
}

/// Whether a network may take a token of all when it has used some itself, as [`crate::net::shares::has_slot`] decides on slots:
/// only while more are left than it has used. So when few are left, the networks that have used least come first.
pub fn has_share(own: (&Rate, Option<Bucket>), all: (&Rate, Option<Bucket>), now: Instant) -> bool {
    own.0.used(own.1, now) < all.0.burst.saturating_sub(all.0.used(all.1, now))
}

/// Stores the bucket of a key. A table with `most` others forgets the bucket that is full first, which loses least.
/// A new key also makes it forget those that have been full for [`limits::BUCKET_AGE`].
pub fn store<K: Ord>(table: &mut FlatMap<K, Bucket>, most: usize, key: K, bucket: Bucket) {
    if !table.contains_key(&key) {
        let is_full = table.len() >= most;
        let first =
            if is_full { table.values().min().copied() } else { bucket.checked_sub(limits::BUCKET_AGE) };
        table.retain(|_, full| Some(*full) > first);
    }
    table.insert(key, bucket);
}

/// Counts events for a warning that sums them up, with a pause between two warnings. `T` is the time of its user's clock.
#[derive(Debug)]
pub struct Tally<T = Instant> {
    /// Events that no warning has named yet.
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

    /// The count for a warning, if one is due. The following warning then waits until `next`.
    pub fn take(&mut self, now: T, next: T) -> Option<usize> {
        if self.count == 0 || Some(now) < self.quiet_until {
            return None;
        }
        self.quiet_until = Some(next);
        Some(std::mem::take(&mut self.count))
    }

    /// The count for a last warning, even during a pause.
    pub fn flush(&mut self) -> Option<usize> {
        Some(std::mem::take(self).count).filter(|count| *count > 0)
    }

    /// When a warning that is held back is due.
    pub fn due(&self) -> Option<T> {
        self.quiet_until.filter(|_| self.count > 0)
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
            while let Some(next) = rate.take(bucket, now) {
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
            while let (Some(next), Some(all_next)) = (own.take(bucket, now), all.take(of_all, now))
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
        (0..10).for_each(|key| store(&mut table, 100, key, now + limits::BUCKET_AGE * key / 3));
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
