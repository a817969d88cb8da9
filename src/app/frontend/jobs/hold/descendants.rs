//! Finds and signals the descendants of this process.
//!
//! A subreaper (see prctl(2)) becomes the parent of each descendant whose parent exits. So no process leaves its tree
//! by forking twice or by starting a session, and it has no descendants once it has no children.

use std::{fs, path::Path, thread, time::Duration};

use rustix::process::{self, Pid, Signal, WaitOptions};

/// Pause between two rounds of killing. A process may have started another during a round.
const KILL_PAUSE: Duration = Duration::from_millis(20);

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
    let mut others: Vec<Entry> = entries.filter_map(|entry| Entry::read(&entry)).collect();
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

/// Kills and reaps all descendants but `spared`, and returns only when they are gone.
pub(super) fn kill_all_except(spared: &[Pid]) {
    loop {
        let mut processes = list();
        processes.retain(|pid| !spared.contains(pid));
        if processes.is_empty() {
            return;
        }
        signal(&processes, Signal::KILL);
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
    fn read(entry: &fs::DirEntry) -> Option<Self> {
        let parse = |text: &str| Pid::from_raw(text.parse().ok()?);
        let pid = parse(entry.file_name().to_str()?)?;
        let stat = fs::read(entry.path().join("stat")).ok()?;
        // The fields after the program's name, which may contain anything, are the state and the parent.
        let after_name = str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?;
        Some(Entry { pid, parent: parse(after_name.split_whitespace().nth(1)?)? })
    }
}
