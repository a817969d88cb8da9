//! Parses `--keep`, `--keep-bytes` and `--keep-disk`, which limit a node's history, and chooses their
//! defaults.

use std::time::Duration;

use warren_base::{limits::HISTORY_AGE, memory::machine::Machine};
use warren_history::limits::{HISTORY_BYTES, HISTORY_BYTES_MOST};
use warren_model::{Keep, spelling};

use super::{ConfigError, limits};
use crate::files;

/// The default of `--keep-bytes` is `memory / HISTORY_MEMORY_DIVISOR`: 32 MB on a machine with 1 GB. A router
/// with 128 MB gets the minimum, 4 MB.
const HISTORY_MEMORY_DIVISOR: u64 = 32;

/// Parses `--keep` and `--keep-bytes`. The 0 passed to `spelling` means that there is no default unit.
pub fn keep(age: Option<&str>, bytes: Option<&str>) -> Result<Keep, ConfigError> {
    let age = match age {
        None => HISTORY_AGE,
        Some(value) if spelling::keyword(value) == "off" => limits::HISTORY_AGE_LEAST,
        Some(value) if spelling::keyword(value) == "forever" => Duration::MAX,
        Some(value) => spelling::time(value, 0).ok_or_else(|| ConfigError::Keep(value.into()))?,
    };
    let bytes = match bytes {
        None => default_bytes(&files::system_text),
        Some(value) => spelling::size(value, 0)
            .filter(|bytes| *bytes <= HISTORY_BYTES_MOST)
            .ok_or_else(|| ConfigError::KeepBytes(value.into()))? as usize,
    };
    Ok(Keep { age, bytes })
}

/// Parses `--keep-disk`.
pub fn disk_bytes(value: &str) -> Result<u64, ConfigError> {
    spelling::size(value, 0)
        .filter(|bytes| *bytes >= limits::MIN_KEEP_DISK_BYTES)
        .ok_or_else(|| ConfigError::KeepDisk(value.into()))
}

/// Returns the default of `--keep-bytes`, in whole MiB: a share of the machine's memory, or of the lowest
/// limit of this process or its control groups. `read` returns the text of a system file, or an empty string.
fn default_bytes(read: &dyn Fn(&str) -> String) -> usize {
    let Machine { total, limit } = Machine::read(read);
    // The shifts round down to whole MiB.
    let share = (total.min(limit) / HISTORY_MEMORY_DIVISOR) >> 20 << 20;
    share.clamp(HISTORY_BYTES as u64, HISTORY_BYTES_MOST) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    fn default_mib(total_mib: u64, others: &[(&str, &str)]) -> usize {
        let read = |path: &str| match others.iter().find(|(other, _)| *other == path) {
            Some((_, text)) => format!("{text}\n"),
            None if path == "/proc/meminfo" => format!("MemTotal:   {} kB\nMemFree: 1 kB\n", total_mib << 10),
            None => String::new(),
        };
        default_bytes(&read) >> 20
    }

    #[test]
    fn the_default_follows_the_memory() {
        for (total, expected) in [(58, 4), (128, 4), (500, 15), (4096, 128), (1 << 20, 256)] {
            assert_eq!(default_mib(total, &[]), expected);
        }
        assert_eq!(default_mib(4096, &[("/proc/meminfo", "")]), 4);
    }

    #[test]
    fn the_limit_of_the_process_counts() {
        for (limit, expected) in [("67108864", 4), ("1073741824", 32), ("unlimited", 128)] {
            let limits = format!("Max file size  1  1  bytes\nMax data size  {limit}  unlimited  bytes\n");
            assert_eq!(default_mib(4096, &[("/proc/self/limits", &limits)]), expected);
        }
    }

    #[test]
    fn the_lowest_limit_of_a_control_group_counts() {
        let (groups, gib) = ("/proc/self/cgroup", "1073741824");
        let second = [
            (groups, "0::/a/b"),
            ("/sys/fs/cgroup/a/b/memory.max", "max"),
            ("/sys/fs/cgroup/a/memory.max", gib),
        ];
        assert_eq!(default_mib(4096, &second), 32);
        assert_eq!(default_mib(512, &second), 16);
        assert_eq!(default_mib(4096, &second[..2]), 128);
        let first = |limit| {
            [
                (groups, "5:cpu:/\n4:memory:/docker/a\n0::/"),
                ("/sys/fs/cgroup/memory/memory.limit_in_bytes", limit),
            ]
        };
        assert_eq!(default_mib(4096, &first(gib)), 32);
        assert_eq!(default_mib(4096, &first("9223372036854771712")), 128);
    }

    #[test]
    fn a_history_may_be_of_any_age() {
        let now = warren_model::Timestamp::from_ms(1_800_000_000_000);
        // The last one is 2^48 ms, which has no bit left in a timestamp.
        for word in ["Forever", "100 years", "281474976710656ms"] {
            let age = keep(Some(word), None).expect(word).age;
            assert!(now.back(age).bits() == 0 && now.ahead(age) > now, "{word}");
        }
    }

    #[test]
    fn times_and_sizes_have_a_unit() {
        let hours = |n: u64| Duration::from_secs(3600 * n);
        let parsed = |age, bytes| keep(age, bytes).expect("valid");
        assert_eq!(parsed(None, Some("4M")), Keep { age: hours(72), bytes: 4 << 20 });
        assert_eq!(parsed(Some("2d"), Some("512K")), Keep { age: hours(48), bytes: 512 << 10 });
        assert_eq!(parsed(Some("off"), Some("0M")), Keep { age: limits::HISTORY_AGE_LEAST, bytes: 0 });
        for wrong in ["", "h", "72", "-1h", "99999999999999999999d", "never", "1,500h"] {
            assert!(matches!(keep(Some(wrong), None), Err(ConfigError::Keep(word)) if word == wrong));
        }
        assert!(keep(None, Some("4")).is_err() && keep(None, Some("9999M")).is_err());
    }
}
