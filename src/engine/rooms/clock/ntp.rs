//! Detects whether NTP has set the system clock, and nobody else has set it since. The evidence is the
//! modification time of a marker file. [`PersistentClock`](super::PersistentClock) trusts such a clock.

use std::time::Instant;

use crate::{base::model::Timestamp, engine::rooms::limits};

/// Marker files that are touched when NTP has set the clock, and are gone after a reboot. One belongs to
/// systemd-timesyncd(8), and the other to warren's hotplug script on OpenWrt.
pub(super) const NOTES: [&str; 2] =
    ["/run/systemd/timesync/synchronized", "/var/run/warren-service/clock-set"];

/// What the marker files have shown about the system clock.
#[derive(Default)]
pub(super) struct Ntp {
    /// The system clock and the monotonic clock when a marker file last confirmed the system clock.
    vouched: Option<(Timestamp, Instant)>,
    /// When the marker files were last checked.
    looked: Option<Instant>,
}

impl Ntp {
    /// Checks the marker files, if a check is due. A file counts only while the system clock is shortly after
    /// the file's modification time.
    pub(super) fn look(&mut self, notes: &[&str], wall: Timestamp, now: Instant) {
        if self.looked.is_some_and(|last| now < last + limits::NTP_LOOK) || self.confirms(wall, now) {
            return;
        }
        self.looked = Some(now);
        for note in notes {
            // This bypasses the C library, where a program that fakes the clock would shift this time, too.
            let Ok(stat) = rustix::fs::stat(*note) else { continue };
            let set = Timestamp::from_ms((stat.st_mtime as u64).saturating_mul(1000));
            // After the clock has jumped, only a file from the time of the jump or later confirms it.
            let age = if self.vouched.is_some() { limits::CLOCK_STEP } else { limits::NTP_NOTE_AGE };
            if (set..=set.ahead(age)).contains(&wall) {
                self.vouched = Some((wall, now));
            }
        }
    }

    /// Whether a marker file has confirmed the system clock, and the clock has not jumped since.
    pub(super) fn confirms(&self, wall: Timestamp, now: Instant) -> bool {
        self.vouched.is_some_and(|(then, at)| wall.is_near(then.ahead(now - at), limits::CLOCK_STEP))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_note_vouches_for_the_clock_that_wrote_it_until_that_is_set() {
        let note = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
        let set =
            Timestamp::from_wall(std::fs::metadata(note).and_then(|file| file.modified()).expect("a time"));
        let (now, hour) = (Instant::now(), Duration::from_secs(3600));
        let confirms = |ntp: &mut Ntp, note, wall, now| {
            ntp.look(&[note], wall, now);
            ntp.confirms(wall, now)
        };
        for (note, wall) in [("", set), (note, set.ahead(hour)), (note, set.back(hour))] {
            assert!(!confirms(&mut Ntp::default(), note, wall, now));
        }
        let mut ntp = Ntp::default();
        assert!(confirms(&mut ntp, note, set, now));
        assert!(!confirms(&mut ntp, note, set.ahead(hour / 2), now + hour / 4), "set by hand");
        assert!(confirms(&mut ntp, note, set.ahead(99 * hour), now + 99 * hour));
    }
}
