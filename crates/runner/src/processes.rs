//! Kills the processes of a job.
//!
//! A job's init and the runner are subreapers (see prctl(2)). So also without a PID namespace, a process
//! cannot leave the job by forking twice or by starting a session. All children of the runner belong to the
//! current job.

use std::{
    fs,
    os::unix::ffi::OsStrExt,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use rustix::{
    io::Errno,
    process::{self, Pid, Signal, WaitOptions},
};
use warren_base::mutex::Mutex;
use warren_model::error_stream::print_error;

/// The environment variable that has a job's working directory. It identifies the processes of a job that is not
/// confined, after their init and their runner were killed.
pub(crate) const JOB_VARIABLE: &str = "WARREN_JOB";

/// How long the runner tries to kill a job's processes. Only one that hangs in a driver, or that has become
/// another user's, survives that.
const KILL_TIME: Duration = Duration::from_secs(10);

/// Maximum pause between two rounds of killing.
const KILL_PAUSE: Duration = Duration::from_millis(50);

/// The children that have outlasted `KILL_TIME`. Later jobs do not wait for them again.
static SURVIVORS: Mutex<Vec<Pid>> = Mutex::new(Vec::new());

/// Makes this process a subreaper, and returns whether it is one. qemu-user refuses that.
pub(crate) fn adopt_orphans() -> bool {
    process::set_child_subreaper(Some(process::getpid())).is_ok()
}

/// Kills a process group, and then all other descendants of this process.
pub(crate) fn kill_all(group: Pid) {
    // The group dies at one stroke, so that its members cannot go on forking. It is usually gone already.
    let _ = process::kill_process_group(group, Signal::KILL);
    kill_descendants();
}

/// Kills and reaps all descendants of this process. Each round kills the children, whose own children the next
/// round finds.
pub(crate) fn kill_descendants() {
    let began = Instant::now();
    let own_id = process::getpid().to_string();
    loop {
        match process::wait(WaitOptions::NOHANG) {
            Err(Errno::CHILD) => return,
            Ok(Some((child, _))) if began.elapsed() <= KILL_TIME => {
                SURVIVORS.lock().retain(|survivor| *survivor != child);
                continue;
            }
            _ => {}
        }
        // The fields after the program's name are the state and the parent.
        let children = kill_where("stat", &|stat| {
            let after_name = stat.rsplit(|byte| *byte == b')').next().unwrap_or_default();
            after_name.trim_ascii().split(|byte| *byte == b' ').nth(1) == Some(own_id.as_bytes())
        });
        if !children.is_empty() && children.iter().all(|child| SURVIVORS.lock().contains(child)) {
            return;
        }
        if began.elapsed() > KILL_TIME {
            *SURVIVORS.lock() = children;
            return print_error("a process of a job cannot be killed");
        }
        thread::sleep(began.elapsed().min(KILL_PAUSE));
    }
}

/// Kills the processes that are left of the job with this folder.
pub(crate) fn kill_left_over(dir: &Path) {
    let prefix = [JOB_VARIABLE.as_bytes(), b"=", dir.as_os_str().as_bytes(), b"/"].concat();
    kill_where("environ", &|environment| {
        environment.split(|byte| *byte == 0).any(|entry| entry.starts_with(&prefix))
    });
}

/// Kills each process whose file of this name in `/proc` satisfies the predicate, and returns them.
fn kill_where(file: &str, predicate: &dyn Fn(&[u8]) -> bool) -> Vec<Pid> {
    let mut found = Vec::new();
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        if let Some(pid) = entry.file_name().to_str().and_then(|name| Pid::from_raw(name.parse().ok()?))
            && fs::read(entry.path().join(file)).is_ok_and(|content| predicate(&content))
        {
            // The process may have exited meanwhile.
            let _ = process::kill_process(pid, Signal::KILL);
            found.push(pid);
        }
    }
    found
}
