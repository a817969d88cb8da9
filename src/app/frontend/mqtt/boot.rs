//! The time since the machine was started, which measures a restart of the node although nobody can set it.

use std::time::Duration;

use super::Uptime;
use crate::base::files;

#[derive(Clone, Copy, Default)]
pub(super) struct BootTime {
    /// Random at each start of the machine. 0: the system does not tell.
    pub(super) boot: u32,
    pub(super) seconds: u32,
}

impl BootTime {
    pub(super) const RESOLUTION: Duration = Duration::from_secs(1);

    pub(super) fn now() -> Self {
        let number =
            |path, radix| u32::from_str_radix(files::system_text(path).split(['-', '.']).next()?, radix).ok();
        let both = number("/proc/sys/kernel/random/boot_id", 16).zip(number("/proc/uptime", 10));
        both.map_or_else(Self::default, |(boot, seconds)| BootTime { boot, seconds })
    }

    /// The time of a server that began at this one.
    pub(super) fn at(self, now: Uptime) -> Self {
        BootTime { seconds: self.seconds.saturating_add((now.0 / 1000) as u32), ..self }
    }

    /// The time that has certainly passed: none, if the machine was started in between.
    pub(super) fn since(self, earlier: Self) -> Duration {
        let is_measured = self.boot != 0 && self.boot == earlier.boot;
        Duration::from_secs(if is_measured { self.seconds.saturating_sub(earlier.seconds).into() } else { 0 })
    }
}
