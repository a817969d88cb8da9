//! Reads the machine's memory size, the process's limits and its usage from `/proc` and `/sys`, and derives
//! the memory budget.

use super::limits;
use crate::files;

/// The budget takes at most `total / MACHINE_PART`, since the machine has other programs to run.
const MACHINE_PART: u64 = 6;

/// The budget takes at most `limit / LIMIT_PART`, since that limit also counts stacks or cached files.
const LIMIT_PART: u64 = 2;

/// The memory that a process can have, in bytes.
pub struct Machine {
    /// The memory of the whole machine, or 0 if unknown.
    pub total: u64,
    /// The lowest limit of this process and its control groups.
    pub limit: u64,
}

impl Machine {
    pub fn this() -> Self {
        Self::read(&files::system_text)
    }

    /// Reads the sizes through `read`, which returns the text of a system file, or an empty string.
    pub fn read(read: &dyn Fn(&str) -> String) -> Self {
        // OpenWrt limits the service by `RLIMIT_DATA`, which this file calls "Max data size".
        let data_limit = number(files::system_field(&read("/proc/self/limits"), "Max data size"));
        let mut limit = data_limit.unwrap_or(u64::MAX);
        for line in read("/proc/self/cgroup").lines() {
            // A line is `0::GROUP` in cgroup v2, and `ID:memory:GROUP` for the memory controller of v1.
            let (controller_dir, limit_file, group) = if let Some((_, group)) = line.split_once("::") {
                ("", "max", group)
            } else if let Some((_, group)) = line.split_once(":memory:") {
                ("/memory", "limit_in_bytes", group)
            } else {
                continue;
            };
            // The limits of parent groups apply too, and a container may see its own group as the root.
            let mut group = Some(group);
            while let Some(path) = group {
                let text = read(&format!("/sys/fs/cgroup{controller_dir}{path}/memory.{limit_file}"));
                limit = limit.min(number(Some(&text)).unwrap_or(limit));
                group = path.rsplit_once('/').map(|(parent, _)| parent);
            }
        }
        Machine { total: bytes_of(&read("/proc/meminfo"), "MemTotal:"), limit }
    }

    /// Returns the memory budget in bytes for this machine and the value of `--keep-bytes`. The minimum that
    /// `--keep-bytes` and `LEAST_BYTES` set wins over both caps.
    pub fn budget(&self, keep_bytes: usize) -> usize {
        let share = (self.total / MACHINE_PART).min(self.limit / LIMIT_PART);
        let least = keep_bytes.saturating_mul(limits::KEEP_TIMES).max(limits::LEAST_BYTES);
        usize::try_from(share).unwrap_or(usize::MAX).max(least)
    }
}

/// Returns the process's anonymous and swapped memory, which the kernel cannot drop and read again. The
/// result is 0 without `/proc`, or before Linux 4.5.
pub(super) fn process_bytes() -> usize {
    let status = files::system_text("/proc/self/status");
    (bytes_of(&status, "RssAnon:") + bytes_of(&status, "VmSwap:")) as usize
}

/// Returns the value of a field that is given in kB, in bytes, or 0 if it is missing.
fn bytes_of(text: &str, field: &str) -> u64 {
    number(files::system_field(text, field)).unwrap_or(0).saturating_mul(1024)
}

fn number(word: Option<&str>) -> Option<u64> {
    word?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budget_follows_the_machine_the_service_and_keep_bytes() {
        for (total, limit, keep, expected) in [
            (58, 24, 4, 12),
            (58, 999, 0, 12),
            (480, 999, 15, 80),
            (4096, 64, 4, 32),
            (58, 24, 8, 24),
            (0, 999, 4, 12),
        ] {
            let machine = Machine { total: total << 20, limit: limit << 20 };
            assert_eq!(machine.budget(keep << 20), expected << 20, "{total} {limit} {keep}");
        }
    }
}
