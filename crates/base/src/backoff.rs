//! Exponential back-off: pauses between attempts that double up to a limit.

use std::time::Duration;

/// A series of pauses that double from `first` to `most`. The caller keeps the state: the current pause, or
/// the number of failures.
pub struct Backoff {
    pub first: Duration,
    pub most: Duration,
}

impl Backoff {
    /// Creates a series that reaches its maximum after `doublings` steps.
    pub const fn with_doublings(first: Duration, doublings: u32) -> Self {
        Backoff { first, most: first.saturating_mul(1 << doublings) }
    }

    /// Returns the pause that follows `pause`. A zero pause is followed by the first pause.
    pub fn after(&self, pause: Duration) -> Duration {
        pause.saturating_mul(2).max(self.first).min(self.most)
    }

    /// Returns the current pause, and replaces it with the next.
    pub fn advance(&self, pause: &mut Duration) -> Duration {
        std::mem::replace(pause, self.after(*pause))
    }

    /// Returns `first` doubled `doublings` times, but no more than `most`.
    pub fn nth(&self, doublings: u32) -> Duration {
        self.first.saturating_mul(1 << doublings.min(u32::BITS - 1)).min(self.most)
    }
}

/// Adds jitter by shortening a pause by up to the fraction `share`, so that nodes which fail together do not
/// retry together. `random` is from 0 to 1.
pub fn shorten(pause: Duration, share: f64, random: f64) -> Duration {
    pause.mul_f64(1.0 - share * random.clamp(0.0, 1.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    const RETRY: Backoff = Backoff { first: Duration::from_secs(3), most: Duration::from_secs(20) };

    #[test]
    fn pauses_double_up_to_the_limit_however_the_place_is_kept() {
        let mut pause = Duration::ZERO;
        assert_eq!([(); 6].map(|()| RETRY.advance(&mut pause).as_secs()), [0, 3, 6, 12, 20, 20]);
        assert_eq!([0, 1, 2, 3, u32::MAX].map(|place| RETRY.nth(place).as_secs()), [3, 6, 12, 20, 20]);
        assert_eq!(RETRY.after(Duration::MAX), RETRY.most);
        assert_eq!(Backoff::with_doublings(RETRY.first, 2).nth(5).as_secs(), 12);
    }

    #[test]
    fn a_pause_loses_at_most_its_share() {
        let shortened = [-1.0, 0.0, 0.5, 1.0, 2.0].map(|random| shorten(RETRY.most, 0.5, random).as_secs());
        assert_eq!(shortened, [20, 20, 15, 10, 10]);
    }
}
