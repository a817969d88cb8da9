//! Finds and signals the descendants of this process.
//!
//! A subreaper (see prctl(2)) becomes the parent of each descendant whose parent exits. So no process leaves its tree
//! by forking twice or by starting a session, and it has no descendants once it has no children.

use std::{
    fs,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use rustix::{
    io::Errno,
    process::{self, Pid, Signal, WaitOptions},
};

use crate::app::frontend::jobs::caller::notices;

/// Pause between two rounds of killing. A process may have started another during a round.
const KILL_PAUSE: Duration = Duration::from_millis(20);

/// How long a parent such as sudo may take to kill a process of another user. sudo takes 2 s.
const RELAY_TIME: Duration = Duration::from_secs(3);

/// How long the killing may take before the processes that are left are reported.
pub(super) const KILL_TIME: Duration = Duration::from_secs(5);

/// Makes this process a subreaper.
pub(super) fn adopt_orphans() {
    // Only qemu-user refuses this. There, a descendant whose parent has exited is missed.
    let _ = process::set_child_subreaper(Some(process::getpid()));
}

/// Lists the descendants, each after its parent. A shell that is signalled in this order cannot answer the end of
/// one command by starting the next.
pub(super) fn list() -> Vec<Pid> {
    let own_id = process::getpid();
    // In the `/proc` of another PID namespace, the numbers mean other processes.
    if !fs::read_link("/proc/self").is_ok_and(|name| name == Path::new(&own_id.to_string())) {
        return Vec::new();
    }
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    let mut others: Vec<Entry> =
        entries.filter_map(|entry| Entry::read(parse_pid(entry.file_name().to_str()?)?)).collect();
    let mut found = vec![own_id];
    let mut next = 0;
    while let Some(&parent) = found.get(next) {
        found.extend(others.extract_if(.., |entry| entry.parent == parent).map(|entry| entry.pid));
        next += 1;
    }
    found.split_off(1)
}

pub(super) fn signal(processes: &[Pid], signal: Signal) {
    for pid in processes {
        // The process may have just exited, or belong to another user.
        let _ = process::kill_process(*pid, signal);
    }
}

/// Does one round of killing, which has been going on for the time `elapsed`. `processes` are in the order of [`list`].
///
/// SIGKILL would take from a process of another user the only parent that can kill it. So its ancestors first get
/// SIGALRM, at which sudo kills its command, and most other programs die.
pub(super) fn kill(processes: &[Pid], elapsed: Duration) {
    let mut relays = Vec::new();
    for pid in processes.iter().rev() {
        if elapsed < RELAY_TIME
            && (relays.contains(pid) || process::test_kill_process(*pid) == Err(Errno::PERM))
        {
            relays.extend(Entry::read(*pid).map(|entry| entry.parent));
        }
    }
    for pid in processes {
        signal(&[*pid], if relays.contains(pid) { Signal::ALARM } else { Signal::KILL });
    }
}

/// Returns the notice about processes that have outlasted [`KILL_TIME`].
pub(super) fn describe_survivors(processes: &[Pid]) -> String {
    let mut notice =
        String::from("the board stays held until these processes, which cannot be killed, have ended:");
    for pid in processes {
        let name = fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
        notice += &format!(" {pid} ({})", name.trim_end());
    }
    notice
}

/// Kills and reaps all descendants but `spared`, and returns only when they are gone.
pub(super) fn kill_all_except(spared: &[Pid]) {
    let began_at = Instant::now();
    let mut notice_at = Some(KILL_TIME);
    loop {
        let mut processes = list();
        processes.retain(|pid| !spared.contains(pid));
        if processes.is_empty() {
            return;
        }
        let elapsed = began_at.elapsed();
        kill(&processes, elapsed);
        if notice_at.take_if(|at| *at <= elapsed).is_some() {
            notices::print(&describe_survivors(&processes));
        }
        thread::sleep(KILL_PAUSE);
        while let Ok(Some(_)) = process::wait(WaitOptions::NOHANG) {}
    }
}

/// A process in `/proc`.
struct Entry {
    pid: Pid,
    parent: Pid,
}

impl Entry {
    fn read(pid: Pid) -> Option<Self> {
        let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
        // The fields after the program's name, which may contain anything, are the state and the parent.
        let after_name = str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?;
        Some(Entry { pid, parent: parse_pid(after_name.split_whitespace().nth(1)?)? })
    }
}

fn parse_pid(text: &str) -> Option<Pid> {
    Pid::from_raw(text.parse().ok()?)
}
