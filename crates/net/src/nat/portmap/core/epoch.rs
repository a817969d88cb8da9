//! Detects gateway restarts from the *epoch* in PCP and NAT-PMP responses. The epoch counts seconds, and
//! starts again when the gateway loses its mappings.

use std::time::Instant;

/// The latest epoch, and when it was received.
#[derive(Default)]
pub(super) struct Epoch {
    last: Option<(u32, Instant)>,
}

impl Epoch {
    /// Whether `epoch` is consistent with the latest one and the time since (RFC 6887, section 8.5; RFC 6886,
    /// section 3.6, has a more tolerant rule).
    pub(super) fn is_consistent(&self, epoch: u32, now: Instant) -> bool {
        let Some((previous_epoch, received_at)) = self.last else { return true };
        // Packets may arrive out of order, by up to a second.
        if u64::from(epoch) + 1 < u64::from(previous_epoch) {
            return false;
        }
        // The seconds that have passed here and at the gateway may differ by 2 s plus a sixteenth.
        let local_seconds = now.saturating_duration_since(received_at).as_secs();
        let gateway_seconds = u64::from(epoch.saturating_sub(previous_epoch));
        local_seconds + 2 >= gateway_seconds - gateway_seconds / 16
            && gateway_seconds + 2 >= local_seconds - local_seconds / 16
    }

    /// Stores `epoch`, and returns whether it was consistent with the previous one.
    pub(super) fn update(&mut self, epoch: u32, now: Instant) -> bool {
        let is_consistent = self.is_consistent(epoch, now);
        self.last = Some((epoch, now));
        is_consistent
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_clock_that_drifts_fits_and_one_that_was_set_back_does_not() {
        let now = Instant::now();
        let later = now + Duration::from_secs(1600);
        let mut epoch = Epoch::default();
        assert!(epoch.update(5000, now), "there is no earlier epoch");
        for (gateway_seconds, is_consistent) in [
            (4998, false),
            (5000, false),
            (6497, false),
            (6498, true),
            (6600, true),
            (6708, true),
            (6710, false),
        ] {
            assert_eq!(epoch.is_consistent(gateway_seconds, later), is_consistent, "{gateway_seconds}");
        }
        assert!(epoch.is_consistent(4999, now), "datagrams may overtake each other");
        assert!(!epoch.update(3, later) && epoch.update(4, later), "the new clock counts from now on");
        assert!(epoch.is_consistent(u32::MAX, later + Duration::from_secs(u32::MAX.into())));
    }
}
