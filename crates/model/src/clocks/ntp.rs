//! Detects whether NTP has set the system clock, and nobody else has set it since. The evidence is the
//! modification time of a marker file.

use std::time::{Duration, Instant};

use super::CLOCK_STEP;
use crate::Timestamp;

/// Marker files that are touched when NTP has set the clock, and are gone after a reboot. One belongs to
/// systemd-timesyncd(8), and the other to warren's hotplug script on OpenWrt.
pub const MARKER_FILES: [&str; 2] =
    ["/run/systemd/timesync/synchronized", "/var/run/warren-service/clock-set"];

/// How long a marker file confirms the system clock after NTP has touched the file. systemd-timesyncd polls
/// at least every 2,048 s.
const MARKER_AGE: Duration = Duration::from_secs(40 * 60);

/// Minimum time between two checks of the marker files.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// The state of the checks for marker files.
#[derive(Default)]
pub struct Ntp {
    /// The system clock and the monotonic clock when a marker file last confirmed the system clock.
    confirmed_at: Option<(Timestamp, Instant)>,
    /// When the marker files were last checked.
    last_poll: Option<Instant>,
}

impl Ntp {
    /// Checks the marker files, if a check is due. A file counts only if the system clock, `wall`, is shortly
    /// after the file's modification time.
    pub fn poll(&mut self, markers: &[&str], wall: Timestamp, now: Instant) {
        if self.last_poll.is_some_and(|last| now < last + POLL_INTERVAL) || self.confirms(wall, now) {
            return;
        }
        self.last_poll = Some(now);
        for marker in markers {
            // rustix bypasses the C library. There, a tool that fakes the clock would shift file times too.
            let Ok(stat) = rustix::fs::stat(*marker) else { continue };
            let modified_at = Timestamp::from_ms((stat.st_mtime as u64).saturating_mul(1000));
            // A clock that was confirmed before gets here only if it has jumped since. A file from before the
            // jump proves nothing, so the file then has to be very recent.
            let age = if self.confirmed_at.is_some() { CLOCK_STEP } else { MARKER_AGE };
            if (modified_at..=modified_at.ahead(age)).contains(&wall) {
                self.confirmed_at = Some((wall, now));
            }
        }
    }

    /// Whether a marker file has confirmed the system clock, and the clock has not jumped since.
    pub fn confirms(&self, wall: Timestamp, now: Instant) -> bool {
        self.confirmed_at.is_some_and(|(then, at)| wall.is_near(then.ahead(now - at), CLOCK_STEP))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_vouches_for_the_clock_that_wrote_it_until_that_is_set() {
        let marker = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
        let modified_at =
            Timestamp::from_wall(std::fs::metadata(marker).and_then(|file| file.modified()).expect("a time"));
        let (now, hour) = (Instant::now(), Duration::from_secs(3600));
        let confirms = |ntp: &mut Ntp, marker, wall, now| {
            ntp.poll(&[marker], wall, now);
            ntp.confirms(wall, now)
        };
        for (marker, wall) in
            [("", modified_at), (marker, modified_at.ahead(hour)), (marker, modified_at.back(hour))]
        {
            assert!(!confirms(&mut Ntp::default(), marker, wall, now));
        }
        let mut ntp = Ntp::default();
        assert!(confirms(&mut ntp, marker, modified_at, now));
        assert!(!confirms(&mut ntp, marker, modified_at.ahead(hour / 2), now + hour / 4), "set by hand");
        assert!(confirms(&mut ntp, marker, modified_at.ahead(99 * hour), now + 99 * hour));
    }
}
