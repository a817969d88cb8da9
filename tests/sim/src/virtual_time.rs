//! Runs an ordinary test in virtual time.

use std::{env, path::Path, process::Command, thread, time::Duration};

use crate::{kernel::Kernel, machine::Spawned};

/// The virtual time after which a test counts as hanging.
const LONGEST_TEST: Duration = Duration::from_secs(6 * 3600);

/// Runs the body of a test on a simulated machine, together with all threads and processes that it starts.
///
/// The test needs no other change. Its sleeps and timeouts take no real time, and the load of the real machine has no
/// influence on it. The machine has IPv4 only. `WARREN_SEEDS` chooses other orders of the threads.
///
/// The body runs in real time instead if the real machine cannot simulate, or if `WARREN_REAL_TIME` is set.
pub fn in_virtual_time(body: impl FnOnce()) {
    if env::var_os("WARREN_REAL_TIME").is_some() || !has_passed_in_child(Addresses::Own) {
        body();
    }
}

/// Like [`in_virtual_time`], on a machine to which every IPv4 address belongs. The test can so play many networks.
///
/// Such a body cannot run in real time, so the test fails if the real machine cannot simulate.
pub fn in_virtual_time_with_all_addresses(body: impl FnOnce()) {
    if is_simulated() {
        body();
    } else {
        assert!(has_passed_in_child(Addresses::All), "{}", crate::REQUIREMENTS);
    }
}

fn is_simulated() -> bool {
    env::var_os("WARREN_SIM_CLOCK").is_some()
}

/// Runs the current test in a simulated process with each seed, and panics if it fails.
///
/// Returns `false` if this is that process already, or if the real machine cannot simulate.
fn has_passed_in_child(addresses: Addresses) -> bool {
    if is_simulated() || !crate::is_supported_target() {
        return false;
    }
    let current = thread::current();
    let test = current.name().expect("the harness names the thread of a test");
    let program = env::current_exe().expect("the test's program exists");
    for seed in crate::seeds(0..1) {
        match Kernel::with(seed, |kernel| run_test(kernel, &program, test, addresses)) {
            Outcome::Passed => {}
            Outcome::Failed(output) => {
                panic!("the test has failed in virtual time, with seed {seed}:\n{output}")
            }
            Outcome::CannotSimulate => return false,
        }
    }
    true
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Addresses {
    Own,
    All,
}

enum Outcome {
    Passed,
    Failed(String),
    CannotSimulate,
}

/// Starts the program of the tests again on a simulated machine, for one test only.
fn run_test(mut kernel: Kernel, program: &Path, test: &str, addresses: Addresses) -> Outcome {
    let index = kernel.add_machine("machine");
    if addresses == Addresses::All {
        kernel.network.default_host = Some(kernel.machines[index].host);
    }
    let mut command = Command::new(program);
    command.args(["--exact", test, "--include-ignored", "--test-threads=1"]);
    let Ok(Spawned { pid, output, errors, .. }) = kernel.spawn(index, &mut command) else {
        return Outcome::CannotSimulate;
    };
    let status = loop {
        kernel.run(LONGEST_TEST);
        match kernel.machines[index].take_exit(pid) {
            None if kernel.now() < LONGEST_TEST => {}
            status => break status,
        }
    };
    let mut text = String::new();
    for channel in [output, errors] {
        text += &String::from_utf8_lossy(&kernel.machines[index].channel(channel).received);
    }
    match status {
        Some(status) if status.success() && text.contains("1 passed") => Outcome::Passed,
        Some(status) => Outcome::Failed(format!("{text}\nIt ended with {status} after {:?}.", kernel.now())),
        None => Outcome::Failed(format!("{text}\nIt still ran after {LONGEST_TEST:?}.")),
    }
}
