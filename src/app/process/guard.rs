//! The operations of the guard of `warren hold` that need unsafe code. The guard calls them at its start, while it
//! has a single thread.

use std::{
    fs, io,
    os::fd::{FromRawFd, OwnedFd, RawFd},
};

use rustix::process::Pid;
use warren::entry::GuardCalls;

pub(crate) const CALLS: GuardCalls = GuardCalls { inherited_files, fork };

fn inherited_files() -> Vec<OwnedFd> {
    let entries = fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    let numbers: Vec<RawFd> = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    let mut files = Vec::new();
    for number in numbers {
        // SAFETY: the call takes no pointer. It fails for the listing's own descriptor, which is closed by now.
        let flags = unsafe { libc::fcntl(number, libc::F_GETFD) };
        // What this process has opened itself is marked to be closed by `exec`.
        if number > libc::STDERR_FILENO && flags == 0 {
            // SAFETY: the descriptor is open, and nothing in this process knows of it.
            files.push(unsafe { OwnedFd::from_raw_fd(number) });
        }
    }
    files
}

fn fork() -> io::Result<Option<Pid>> {
    // SAFETY: the process has no other thread, which could hold a lock in the child.
    let child = unsafe { libc::fork() };
    if child < 0 { Err(io::Error::last_os_error()) } else { Ok(Pid::from_raw(child)) }
}
