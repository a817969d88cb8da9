//! Detects a silent disk: one that does not respond.
//!
//! A thread that is blocked on a disk cannot be interrupted. So each operation holds a [`Watch`], and one
//! watchdog thread checks all of them for as long as any exist.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Once},
    thread,
    time::Duration,
};

use crate::{faults::Reporter, files::durable::dir_of, limits, mutex::Mutex, on_thread};

/// Interval at which a watchdog checks the operations that wait for a disk. Once a disk counts as failed,
/// each further write to it fails at the next check, without waiting for `DISK_SILENCE` again.
const DISK_LOOK: Duration = Duration::from_millis(100);

/// The watched operations, or `None` if the watchdog thread is not running.
static CALLS: Mutex<Option<Vec<Call>>> = Mutex::new(None);

/// A call to a disk that has not returned yet.
struct Call {
    path: Arc<PathBuf>,
    /// How long the call has taken. It is counted in watchdog ticks, so time in which the process was stopped
    /// is excluded.
    lasted: Duration,
    /// Called with a message at each tick of the watchdog that finds the disk silent.
    on_silent: Box<dyn Fn(String) + Send>,
}

/// A guard that watches one disk operation until it is dropped.
pub struct Watch {
    path: Arc<PathBuf>,
    /// The reporter of the fault that is ended on drop.
    faults: Option<Reporter>,
}

impl Watch {
    /// Creates a watch that reports a silent disk as a fault of `path`.
    pub fn new(path: &Path, faults: Reporter) -> Self {
        let reporter = faults.clone();
        let subject = path.to_owned();
        let mut watch = Self::calling(path, Box::new(move |why| reporter.begin(&subject.display(), why)));
        watch.faults = Some(faults);
        watch
    }

    /// Creates a watch that prints a message once, for a process that has no log yet.
    pub fn printing(path: &Path, print: fn(&str)) -> Self {
        let once = Once::new();
        Self::calling(path, Box::new(move |why| once.call_once(|| print(&why))))
    }

    /// Creates a watch that calls `on_silent` with a message at each tick that finds the disk silent, and
    /// never after the drop.
    pub(super) fn calling(path: &Path, on_silent: Box<dyn Fn(String) + Send>) -> Self {
        let path = Arc::new(path.to_owned());
        let mut calls = CALLS.lock();
        // If the system refuses a thread, the call goes unwatched.
        if calls.is_some() || on_thread::detach(keep_watching).is_ok() {
            calls.get_or_insert_default().push(Call {
                path: path.clone(),
                lasted: Duration::ZERO,
                on_silent,
            });
        }
        Watch { path, faults: None }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        if let Some(calls) = &mut *CALLS.lock() {
            calls.retain(|call| !Arc::ptr_eq(&call.path, &self.path));
        }
        if let Some(faults) = &self.faults {
            faults.end(&self.path.display());
        }
    }
}

/// The body of the watchdog thread, which returns when no operation is left to watch.
fn keep_watching() {
    loop {
        thread::park_timeout(DISK_LOOK);
        let mut calls = CALLS.lock();
        calls.take_if(|calls| calls.is_empty());
        let Some(calls) = &mut *calls else { return };
        for call in calls.iter_mut() {
            call.lasted += DISK_LOOK;
        }
        for call in &*calls {
            // A call also counts as silent if another call in the same directory is. So a node that is
            // stopping waits for a dead disk once, and not once for each file.
            let is_silent = |other: &Call| {
                other.lasted >= limits::DISK_SILENCE && dir_of(&other.path) == dir_of(&call.path)
            };
            if calls.iter().any(is_silent) {
                (call.on_silent)(format!(
                    "the disk of '{}' does not answer; check that disk",
                    call.path.display()
                ));
            }
        }
    }
}
