//! The time since the machine booted.
//!
//! The MQTT broker uses this time to measure how long the node was down or suspended. Unlike the wall clock,
//! it cannot be set.

use std::time::Duration;

use warren_base::files;
use warren_model::Timestamp;

use crate::Uptime;

/// A point in time, as seconds since a particular boot of the machine.
#[derive(Clone, Copy, Default)]
pub(crate) struct BootTime {
    /// An ID that is random for each boot, or 0 if the system does not provide one.
    pub(crate) boot: u32,
    pub seconds: u32,
}

impl BootTime {
    /// The precision of `seconds`.
    pub(crate) const RESOLUTION: Duration = Duration::from_secs(1);

    pub(crate) fn now() -> Self {
        // Parses a file up to its first `-` or `.`: the first 8 hex digits of the boot's UUID, or the whole
        // seconds of the uptime.
        let number =
            |path, radix| u32::from_str_radix(files::system_text(path).split(['-', '.']).next()?, radix).ok();
        let both = number("/proc/sys/kernel/random/boot_id", 16).zip(number("/proc/uptime", 10));
        both.map_or_else(Self::default, |(boot, seconds)| BootTime { boot, seconds })
    }

    /// Returns the point in time `now` milliseconds after `self`, which is when the MQTT server started.
    pub(crate) fn at(self, now: Uptime) -> Self {
        BootTime { seconds: self.seconds.saturating_add((now.0 / 1000) as u32), ..self }
    }

    /// Returns how much time has passed since `earlier` beyond what [`Self::since`] can measure. After a
    /// reboot, that is the time since the boot, or what the wall clock shows if it shows more. `earlier_wall`
    /// and `wall` are that clock's times at both points.
    pub(crate) fn unmeasured_since(
        self,
        earlier: Self,
        earlier_wall: Timestamp,
        wall: Timestamp,
    ) -> Duration {
        if self.boot == 0 || earlier.boot == 0 || self.boot == earlier.boot {
            return Duration::ZERO;
        }
        let is_set = earlier_wall.is_plausible() && wall.is_plausible();
        let wall_ms = if is_set { wall.ms().saturating_sub(earlier_wall.ms()) } else { 0 };
        Duration::from_millis(wall_ms).max(Duration::from_secs(self.seconds.into()))
    }

    /// Returns the time that has certainly passed since `earlier`. That is zero if the machine has rebooted
    /// in between, or if the boot is unknown.
    pub(crate) fn since(self, earlier: Self) -> Duration {
        let is_measured = self.boot != 0 && self.boot == earlier.boot;
        Duration::from_secs(if is_measured { self.seconds.saturating_sub(earlier.seconds).into() } else { 0 })
    }
}
