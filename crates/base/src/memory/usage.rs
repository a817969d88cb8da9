//! Derives from one measurement of the memory how much each subsystem may use.

use std::time::Duration;

use super::limits::{self, Terms};

/// One window or cache may take a sixth of the bytes that are left below [`limits::FULL_MARK`], and no more,
/// since several grow at once.
const WINDOW_PART: usize = 6;

/// Minimum size of a window or cache: 20 Mbit/s at 50 ms.
const WINDOW_LEAST_BYTES: usize = 128 * 1024;

/// A store has to give up at most an eighth of its size per measurement, since other stores may free enough.
const SHRINK_PART: usize = 8;

/// Assumed growth of the usage, in bytes per millisecond. The next measurement is due when this rate would
/// reach [`limits::FULL_MARK`], but within the bounds of [`limits::INTERVAL`].
const GROWTH_RATE: usize = 100_000;

/// One measurement. All sizes are bytes.
#[derive(Clone, Copy, Default)]
pub struct Usage {
    pub budget: usize,
    /// The heap and the stacks, as far as they were ever written.
    pub process: usize,
    /// The kernel's memory for the process's sockets.
    pub sockets: usize,
    /// Counts the measurements from 1.
    pub(super) serial: u32,
}

/// How much the budget restrains the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pressure {
    None,
    /// Windows and caches are small.
    Tight,
    /// Stores stop growing, or shrink.
    Full,
}

/// Tracks the allowance of a store that can evict its contents.
#[derive(Default)]
pub struct Share {
    /// The serial number of the last measurement that was applied.
    serial: u32,
}

impl Usage {
    pub fn used(&self) -> usize {
        self.process.saturating_add(self.sockets)
    }

    pub fn pressure(&self) -> Pressure {
        if self.free_below(limits::FULL_MARK) == 0 {
            Pressure::Full
        } else if self.free_below(limits::TIGHT_MARK) == 0 {
            Pressure::Tight
        } else {
            Pressure::None
        }
    }

    /// Returns the bytes that a store may hold under all but the highest pressure.
    pub fn floor(&self, terms: Terms) -> usize {
        self.budget / terms.floor_part
    }

    /// Whether memory is so short that work which can wait should wait.
    pub fn is_exhausted(&self) -> bool {
        self.free_below(limits::EXHAUSTED_MARK) == 0
    }

    /// Returns the maximum size of one cache, or of one window of data in flight. A smaller window makes its
    /// sender wait.
    pub fn window(&self) -> usize {
        (self.free_below(limits::FULL_MARK) / WINDOW_PART).max(WINDOW_LEAST_BYTES)
    }

    /// Returns how long this measurement stays valid.
    pub(super) fn interval(&self) -> Duration {
        let [least, most] = limits::INTERVAL;
        Duration::from_millis((self.free_below(limits::FULL_MARK) / GROWTH_RATE) as u64).clamp(least, most)
    }

    /// Converts a mark to bytes.
    fn mark_bytes(&self, mark: usize) -> usize {
        self.budget / limits::PARTS * mark
    }

    /// Returns the bytes that are left below a mark.
    fn free_below(&self, mark: usize) -> usize {
        self.mark_bytes(mark).saturating_sub(self.used())
    }
}

impl Pressure {
    /// Returns the machine-readable name.
    pub fn word(self) -> &'static str {
        match self {
            Pressure::None => "none",
            Pressure::Tight => "tight",
            Pressure::Full => "full",
        }
    }
}

impl Share {
    /// Returns how many bytes the store may hold, or `None` if this measurement was already applied.
    /// `store_size` returns how many bytes it holds at present.
    pub fn allowed_bytes(
        &mut self,
        usage: &Usage,
        terms: Terms,
        store_size: &dyn Fn() -> usize,
    ) -> Option<usize> {
        if self.serial == usage.serial {
            return None;
        }
        self.serial = usage.serial;
        let size = store_size();
        // At most one of `to_evict` and `growth` is nonzero. Between the store's two marks, both are zero.
        let excess = usage.used().saturating_sub(usage.mark_bytes(terms.shrink_above_mark));
        let to_evict = excess.min(size / SHRINK_PART);
        let growth = usage.free_below(terms.grow_until_mark);
        // The store may always hold its floor, or half of that once the usage has reached `LAST_MARK`.
        let floor = usage.floor(terms);
        let floor = if usage.free_below(limits::LAST_MARK) == 0 { floor / 2 } else { floor };
        Some((size - to_evict).saturating_add(growth).max(floor))
    }
}

#[cfg(test)]
mod tests {
    use super::{
        limits::{LARGE_VALUES, MESSAGES, SESSIONS},
        *,
    };

    const MIB: usize = 1024 * 1024;

    fn router(process: usize, serial: u32) -> Usage {
        Usage { budget: 12 * MIB, process, sockets: 0, serial }
    }

    /// What three stores hold in the end, each of which tries to grow to its wish, beside memory that cannot shrink.
    fn settled(mut held: [usize; 3], wishes: [usize; 3], fixed: usize) -> [usize; 3] {
        let mut shares: [Share; 3] = Default::default();
        for serial in 1..200 {
            let usage = router(fixed + held.iter().sum::<usize>(), serial);
            for (at, terms) in [MESSAGES, LARGE_VALUES, SESSIONS].into_iter().enumerate() {
                let allowed =
                    shares[at].allowed_bytes(&usage, terms, &|| held[at]).expect("a new measurement");
                held[at] = (held[at] + MIB / 8).min(allowed).min(wishes[at]);
            }
        }
        held
    }

    #[test]
    fn a_store_alone_reaches_its_own_limit() {
        for wishes in [[5 * MIB, 0, 0], [0, 4 * MIB, 0], [0, 0, 8 * MIB]] {
            assert_eq!(settled([0; 3], wishes, 3 * MIB / 2), wishes);
        }
    }

    #[test]
    fn together_they_fit_whichever_came_first() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..200 {
            let (first, fixed) = ([(); 3].map(|()| rng.usize(..8 * MIB)), rng.usize(..8 * MIB));
            let sum: usize = settled(first, [8 * MIB; 3], fixed).iter().sum();
            assert!((9 * MIB..=21 * MIB / 2).contains(&(fixed + sum)), "{first:?} beside {fixed}: {sum}");
        }
    }

    #[test]
    fn old_messages_make_way_for_what_sessions_wait_for() {
        assert_eq!(settled([4 * MIB, 0, 0], [4 * MIB, 0, 6 * MIB], 2 * MIB), [MIB, 0, 6 * MIB]);
    }

    #[test]
    fn nothing_starves_over_the_budget() {
        assert_eq!(settled([4 * MIB; 3], [4 * MIB; 3], 20 * MIB), [MIB / 4, MIB / 2, MIB / 4]);
        assert_eq!(settled([4 * MIB; 3], [4 * MIB; 3], 9 * MIB), [MIB / 2, MIB, MIB / 2]);
        assert_eq!(router(20 * MIB, 1).window(), MIB / 8);
    }

    #[test]
    fn a_store_shrinks_once_for_each_measurement() {
        let (mut share, usage) = (Share::default(), router(20 * MIB, 1));
        assert_eq!(share.allowed_bytes(&usage, MESSAGES, &|| 8 * MIB), Some(7 * MIB));
        assert_eq!(share.allowed_bytes(&usage, MESSAGES, &|| 7 * MIB), None);
    }

    #[test]
    fn sockets_count() {
        let pressures = [0, 5, 7].map(|mib| Usage { sockets: mib * MIB, ..router(2 * MIB, 1) }.pressure());
        assert_eq!(pressures, [Pressure::None, Pressure::Tight, Pressure::Full]);
    }
}
