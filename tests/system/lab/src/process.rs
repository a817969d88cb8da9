//! What Linux tells about a running process.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};

/// Clock ticks per second of the times in `/proc`: USER_HZ, 100 on every architecture Linux still runs on
/// (proc_pid_stat(5)).
const TICKS_PER_SECOND: u64 = 100;

/// A process at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// User plus system time of all its threads, ended ones too; in steps of 10 ms.
    pub cpu: Duration,
    /// Resident memory, shared pages of its binary and libraries included.
    pub rss_kb: u64,
    /// Resident memory that belongs to no file: heap and stacks.
    pub anonymous_kb: u64,
    pub threads: u64,
    /// Context switches of all its present threads, voluntary (a wake-up ended in sleep) and involuntary.
    pub switches: u64,
}

pub fn usage(pid: u32) -> Result<Usage> {
    let dir = PathBuf::from(format!("/proc/{pid}"));
    let read = |name: &str| {
        let path = dir.join(name);
        fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))
    };
    let rollup = read("smaps_rollup")?;
    let (threads, switches) = tasks(&dir.join("task"))?;
    Ok(Usage {
        cpu: cpu(&read("stat")?).context("/proc/PID/stat has another form than expected")?,
        rss_kb: field(&rollup, "Rss:"),
        anonymous_kb: field(&rollup, "Anonymous:"),
        threads,
        switches,
    })
}

/// The CPU time of these processes together.
pub fn total_cpu(pids: impl IntoIterator<Item = u32>) -> Result<Duration> {
    pids.into_iter().map(|pid| Ok(usage(pid)?.cpu)).sum()
}

/// Has the kernel count anew what [`peak_kb`] tells: from now on, it is at least what is resident now.
pub fn reset_peak(pid: u32) -> Result<()> {
    let path = format!("/proc/{pid}/clear_refs");
    // proc_pid_clear_refs(5): 5 resets the "high water mark".
    fs::write(&path, "5").with_context(|| format!("cannot write {path}"))
}

/// The greatest resident memory since the start of the process or the last [`reset_peak`]. Unit: kB.
pub fn peak_kb(pid: u32) -> Result<u64> {
    let path = format!("/proc/{pid}/status");
    let status = fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
    // A process that has ended but was not waited for has a status without memory.
    Some(field(&status, "VmHWM:"))
        .filter(|peak| *peak > 0)
        .with_context(|| format!("process {pid} has ended"))
}

/// utime and stime, fields 14 and 15. The second field is the name in parentheses and may hold anything.
fn cpu(stat: &str) -> Option<Duration> {
    let (_, after_name) = stat.rsplit_once(") ")?;
    let mut fields = after_name.split(' ').skip(11);
    let ticks: u64 = fields.next()?.parse::<u64>().ok()? + fields.next()?.parse::<u64>().ok()?;
    Some(Duration::from_millis(ticks * 1000 / TICKS_PER_SECOND))
}

fn tasks(dir: &PathBuf) -> Result<(u64, u64)> {
    let (mut threads, mut switches) = (0, 0);
    for entry in fs::read_dir(dir).with_context(|| format!("cannot list {}", dir.display()))? {
        // A thread may end between the listing and the reading.
        let Ok(status) = fs::read_to_string(entry?.path().join("status")) else { continue };
        threads += 1;
        switches +=
            field(&status, "voluntary_ctxt_switches:") + field(&status, "nonvoluntary_ctxt_switches:");
    }
    Ok((threads, switches))
}

/// The number behind a name at the start of a line; 0 if there is none.
fn field(text: &str, name: &str) -> u64 {
    text.lines()
        .find_map(|line| line.strip_prefix(name))
        .and_then(|rest| rest.split_whitespace().next())
        .and_then(|number| number.parse().ok())
        .unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_read_behind_any_process_name() {
        let stat = "7 (a) b (c) S 1 2 3 4 5 6 7 8 9 10 250 50 0 0 20";
        assert_eq!(cpu(stat), Some(Duration::from_secs(3)));
    }

    #[test]
    fn voluntary_switches_are_not_taken_from_the_involuntary_line() {
        let status = "nonvoluntary_ctxt_switches:\t5\nvoluntary_ctxt_switches:\t7\n";
        assert_eq!(field(status, "voluntary_ctxt_switches:"), 7);
        assert_eq!(field(status, "nonvoluntary_ctxt_switches:"), 5);
    }

    #[test]
    fn this_process_can_be_measured() -> Result<()> {
        let usage = usage(std::process::id())?;
        assert!(usage.rss_kb >= usage.anonymous_kb && usage.anonymous_kb > 0 && usage.threads >= 1);
        Ok(())
    }

    #[test]
    fn a_peak_stays_until_it_is_reset() -> Result<()> {
        const MB: usize = 32;
        let pid = std::process::id();
        reset_peak(pid)?;
        let before = peak_kb(pid)?;
        // Touched, or it would not be resident.
        drop(std::hint::black_box(vec![1_u8; MB << 20]));
        let peak = peak_kb(pid)?;
        reset_peak(pid)?;
        let after = peak_kb(pid)?;
        // Tests beside this one take memory, too.
        let half = MB as u64 * 1024 / 2;
        assert!(peak >= before + half && after + half <= peak, "{before}, {peak}, {after} kB");
        Ok(())
    }
}
