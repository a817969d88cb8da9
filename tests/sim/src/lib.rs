//! Runs the built program in virtual time, on simulated machines. A seed decides everything that would be left to chance.
//!
//! The program is not changed or linked. The simulation intercepts its system calls, lets one thread run at a time, and
//! advances the clock whenever all threads wait. README.md in this crate explains the design and the commands.
//!
//! There are three ways to use it:
//!
//! - [`simulate`] gives a test a [`World`] of machines, whose links, clocks and disks it controls.
//! - [`in_virtual_time`] runs an ordinary test of the program without its waiting.
//! - The program `warren-sim` draws whole scenarios from seeds, and checks the promises of the manual.

mod kernel;
mod machine;
mod network;
mod scratch;
mod virtual_time;
mod world;

use std::{env, ops::Range};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
pub use rustix::io::Errno;
pub use serde_json;

pub use self::{
    machine::{CrashPoint, clock::EPOCH, disk::DiskFaults},
    network::Link,
    virtual_time::{in_virtual_time, in_virtual_time_with_all_addresses},
    world::{
        ClientId, CommandId, Event, Follower, MachineId, MqttId, MqttMessage, MqttProperties, Output,
        PATIENCE, Request, World, simulate,
    },
};

const REQUIREMENTS: &str =
    "the simulation needs Linux 5.19 with glibc on x86-64 or AArch64, and in Docker `--cap-add SYS_PTRACE`";

/// Returns the seeds in the variable `WARREN_SEEDS`, or else the usual ones.
pub fn seeds(usual: Range<u64>) -> Range<u64> {
    let Ok(text) = env::var("WARREN_SEEDS") else { return usual };
    parse_seeds(&text)
        .unwrap_or_else(|| panic!("WARREN_SEEDS is '{text}'; give a seed or a range, as 7 or 0..100"))
}

/// Parses one seed, or a range such as `0..100`.
pub fn parse_seeds(text: &str) -> Option<Range<u64>> {
    match text.split_once("..") {
        Some((first, end)) => Some(first.parse().ok()?..end.parse().ok()?),
        None => {
            let seed: u64 = text.parse().ok()?;
            Some(seed..seed.checked_add(1)?)
        }
    }
}

fn is_supported_target() -> bool {
    cfg!(all(target_env = "gnu", any(target_arch = "x86_64", target_arch = "aarch64")))
}

/// Returns the events that each file has now, without waiting.
fn poll_now(mut files: Vec<PollFd<'_>>) -> Vec<PollFlags> {
    while !files.is_empty() && poll(&mut files, Some(&Timespec::default())) == Err(Errno::INTR) {}
    files.iter().map(PollFd::revents).collect()
}
