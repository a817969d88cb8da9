//! Implements `warren exec`, which runs a program on another machine, and `warren runner`, which runs it there.
//!
//! A *job* is one run of a program, a *board* is a node that accepts jobs, and its *runner* is the process that
//! runs them, one at a time. The two nodes find a free board, and then only carry the bytes between the *caller*
//! and the runner.
//!
//! ```text
//! caller           search               dispatch            runner
//! (warren exec)    (caller's node)      (board's node)      (its own process)
//!   |-- any board ---->|                     |                    |
//!   |                  |-- calls each one -->|<----- is idle -----|
//!   |                  |<----- offers -------|                    |
//!   |                  |-- claims one ------>|                    |
//!   |<---- socket -----|                     |------ socket ----->|
//!   |<========= wire: job, files, streams, results, exit ========>|
//! ```
//!
//! The node's loop owns the state that outlasts a call: tags, holds and failures (see `warren_engine::boards`).
//!
//! - `caller`: describes the job, uploads its files, and streams its input and outputs.
//! - `hold`: keeps one board while a local command runs several jobs.
//! - `search`: finds a free board for a caller, or a free worker for `warren ask --any`.
//! - `dispatch`: queues the calls at a device, for its runner or for `warren serve`.
//! - `runners`: starts or attaches a board's runner.
//! - `port_guard`: tells the node's ports which jobs they have to expect.
//! - `running`: the command `warren runner`. The runner itself and its protocol are in `warren-runner`.

mod caller;
pub(super) mod dispatch;
mod hold;
mod port_guard;
pub(crate) mod runners;
mod running;
pub(super) mod search;

use std::{
    env,
    path::PathBuf,
    sync::atomic::{AtomicBool, Ordering},
};

pub use self::hold::{GUARD_ARGUMENT, GuardCalls, run_guard};
pub(crate) use self::{caller::run_program, hold::hold_board, running::run_jobs};

static WAS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Whether `warren exec` or `warren hold` has caught SIGINT.
pub(crate) fn was_interrupted() -> bool {
    WAS_INTERRUPTED.load(Ordering::Relaxed)
}

fn user_cache_dir() -> Option<PathBuf> {
    dir_in_variable("XDG_CACHE_HOME").or_else(|| Some(dir_in_variable("HOME")?.join(".cache")))
}

fn dir_in_variable(name: &str) -> Option<PathBuf> {
    env::var_os(name).map(PathBuf::from).filter(|dir| dir.is_absolute())
}
