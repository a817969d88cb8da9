//! Tells the processes of confined jobs from all others, by `/proc`.
//!
//! A confined job has a PID namespace of its own, whose first process is `warren job-init`. No process can leave
//! that namespace, and its orphans become children of that init. So a process is in a job exactly if that init is among
//! its ancestors, whichever runner has started it.

use std::{fs, os::unix::fs::MetadataExt};

/// The last word in the command line of a job's init.
pub const JOB_INIT_ARGUMENT: &[u8] = b"job-init";

/// Maximum number of ancestors that are searched. A process that has more in other PID namespaces counts as a job's.
const ANCESTORS: usize = 64;

/// The first process of a confined job. It ends after all other processes of the job.
pub(super) struct JobInit {
    id: u32,
    pub(super) user: u32,
}

/// A part of `/proc/PID/status`.
struct Status {
    parent: u32,
    is_zombie: bool,
    /// The process's ID in the PID namespace of `/proc`, and in each one below it. Empty before Linux 4.1.
    ids: Vec<u32>,
}

/// Whether a process of `user` that is outside all jobs has the socket with this inode open. A process of another
/// user does not count, because a job can pass its socket to the system bus.
pub(super) fn is_open_outside_jobs(user: u32, inode: u32) -> bool {
    let name = format!("socket:[{inode}]");
    let has_socket = |id: u32| {
        let mut files = fs::read_dir(format!("/proc/{id}/fd")).into_iter().flatten().flatten();
        files.any(|file| fs::read_link(file.path()).is_ok_and(|target| target.as_os_str() == name.as_str()))
    };
    // A client is usually among the newest processes.
    let mut candidates = process_ids().into_iter().rev().filter(|id| user_of(*id) == Some(user));
    candidates.any(|id| is_outside_jobs(id) && has_socket(id))
}

/// Returns the inits of the confined jobs that are running in this process's network namespace.
pub(super) fn job_inits() -> Vec<JobInit> {
    // Unlike `ns/net`, this file may be looked at by every user. Each namespace has its own.
    let network_of = |id: &str| fs::metadata(format!("/proc/{id}/net/udp")).ok().map(|file| file.ino());
    let own_network = network_of("self");
    let mut inits = Vec::new();
    for id in process_ids() {
        let Some(user) = user_of(id) else { continue };
        let init = JobInit { id, user };
        if init.is_running() && network_of(&id.to_string()) == own_network && may_be_job_init(id) {
            inits.push(init);
        }
    }
    inits
}

impl JobInit {
    pub(super) fn is_running(&self) -> bool {
        Status::of(self.id).is_some_and(|status| matches!(status.ids[..], [_, 1]) && !status.is_zombie)
    }
}

/// Whether a process is known to belong to no job.
fn is_outside_jobs(mut id: u32) -> bool {
    let mut line_of_descent = Vec::new();
    while id != 0 {
        let Some(status) = Status::of(id) else { return false };
        if status.ids.len() == 1 {
            break;
        }
        if line_of_descent.len() > ANCESTORS {
            return false;
        }
        line_of_descent.push(id);
        id = status.parent;
    }
    // From the top, because a job could make the reading of its own command line hang.
    !line_of_descent.into_iter().rev().any(may_be_job_init)
}

/// Whether a process is a job's init, or has no command line any more because it is exiting.
fn may_be_job_init(id: u32) -> bool {
    let line = fs::read(format!("/proc/{id}/cmdline")).unwrap_or_default();
    let last_word = line.split(|byte| *byte == 0).rfind(|word| !word.is_empty());
    last_word.is_none_or(|word| word == JOB_INIT_ARGUMENT)
}

/// Returns the IDs of all visible processes, in ascending order.
fn process_ids() -> Vec<u32> {
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
}

fn user_of(id: u32) -> Option<u32> {
    fs::metadata(format!("/proc/{id}")).ok().map(|metadata| metadata.uid())
}

impl Status {
    fn of(id: u32) -> Option<Self> {
        // A process chooses its name, but the kernel escapes the line breaks in it.
        let text = String::from_utf8_lossy_owned(fs::read(format!("/proc/{id}/status")).ok()?);
        let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
        let ids = field("NSpid:").unwrap_or_default().split_whitespace();
        Some(Status {
            parent: field("PPid:")?.parse().ok()?,
            is_zombie: field("State:")?.starts_with('Z'),
            ids: ids.map(|id| id.parse().ok()).collect::<Option<_>>()?,
        })
    }
}
