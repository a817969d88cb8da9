//! Measures at a leaf how long the hub's frames were delayed, for example in the buffers of a network link
//! that was down. The leaf adds that delay to the age of commands, so that it can drop stale ones.
//!
//! The measurement compares the steady clocks of both ends, so a wrong time of day does not matter. It does
//! no I/O.

use warren_model::dating::Steady;

/// The two clocks are assumed to drift apart by at most 1 ms in 1000 ms. Crystals drift by a tenth of that,
/// and NTP adjusts a clock by at most half of it.
const MAX_DRIFT_DIVISOR: i64 = 1000;

/// The timing of the quickest frame so far, which counts as having no delay.
#[derive(Clone, Copy)]
pub(super) struct Transit {
    /// The leaf's clock at the arrival of that frame, minus the hub's clock at its departure.
    clock_offset_ms: i64,
    /// The leaf's clock at the arrival of that frame.
    arrived: Steady,
}

impl Transit {
    /// Creates the timing of a frame that left at `sent` by the hub's clock, and `arrived` by the leaf's
    /// clock.
    pub(super) fn new(sent: Steady, arrived: Steady) -> Self {
        Transit { clock_offset_ms: arrived.saturating_sub(sent), arrived }
    }

    /// Returns the milliseconds by which a frame was certainly slower than the quickest one, after allowing
    /// for drift. A frame without such a delay becomes the new quickest one.
    pub(super) fn delay_ms(&mut self, sent: Steady, arrived: Steady) -> u64 {
        let frame = Transit::new(sent, arrived);
        let drift = (arrived - self.arrived) / MAX_DRIFT_DIVISOR;
        let delay = frame.clock_offset_ms.saturating_sub(self.clock_offset_ms).saturating_sub(drift);
        if delay <= 0 {
            *self = frame;
        }
        delay.max(0).cast_unsigned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_month_of_drift_is_no_delay_but_an_outage_is() {
        const HOUR: i64 = 3_600_000;
        for ppm in [-500, 0, 500] {
            let at_leaf = |at_hub: i64| 777 + at_hub + at_hub * ppm / 1_000_000;
            let mut transit = Transit::new(0, at_leaf(0));
            for hour in 1..=720 {
                assert_eq!(transit.delay_ms(hour * HOUR, at_leaf(hour * HOUR)), 0, "{ppm} ppm");
            }
            let sent = 720 * HOUR + 1000;
            assert!((19_900..=20_000).contains(&transit.delay_ms(sent, at_leaf(sent + 20_000))), "{ppm} ppm");
            assert_eq!(transit.delay_ms(sent + 21_000, at_leaf(sent + 21_000)), 0, "{ppm} ppm");
        }
    }

    #[test]
    fn any_reading_of_the_hub_is_safe() {
        let mut transit = Transit::new(i64::MAX, 0);
        assert!(transit.delay_ms(i64::MIN, 1) > 0);
    }
}
