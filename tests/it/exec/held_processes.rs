//! However a hold ends, no process of its command is left when the next holder gets the board. Each seed draws a tree
//! of processes.

use std::{fs, os::unix::process::CommandExt, process::Stdio, thread};

use fastrand::Rng;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use warren_base::testing::effort;

use super::Machine;
use crate::net::{Dir, PATIENCE, Program, until};

/// The ways in which a shell starts the script `@`: as a child, as an orphan, and both in a session of their own.
const STARTS: [&str; 4] = ["sh @ &", "(sh @ &)", "setsid sh @ &", "(setsid sh @ &)"];

/// What a process does about SIGTERM: it dies, ignores the signal, or leaves a successor behind.
const TRAPS: [&str; 3] = [":", "trap '' TERM", "trap '(setsid sh successor &); exit' TERM"];

/// What a process does once it has started its children: it waits, keeps starting others, or exits.
const LIVES: [&str; 3] = ["exec sleep 600", "while [ -e pids ]; do sleep 1; done", "exit"];

/// The next holder's command, which prints the processes that are left.
const CHECK: &str =
    "for pid in $(cat \"$0\"); do kill -0 $pid 2>/dev/null && echo left $pid; done; echo checked";

#[derive(Clone, Copy, Debug)]
enum Ending {
    CommandExits,
    HoldIsKilled,
    GroupIsKilled,
    GuardIsKilled,
    OwnerReleases,
    OwnerReleasesStoppedHolder,
    LimitIsLowered,
    NodeRestarts,
}

const ENDINGS: [Ending; 8] = [
    Ending::CommandExits,
    Ending::HoldIsKilled,
    Ending::GroupIsKilled,
    Ending::GuardIsKilled,
    Ending::OwnerReleases,
    Ending::OwnerReleasesStoppedHolder,
    Ending::LimitIsLowered,
    Ending::NodeRestarts,
];

/// The scripts of a tree of processes. Each process adds its ID to the file `pids`.
struct Tree<'a> {
    dir: &'a Dir,
    rng: Rng,
    processes: usize,
}

impl Tree<'_> {
    /// Writes the scripts of some children with their descendants, and returns the lines that start them.
    fn draw_children(&mut self, depth: u32) -> String {
        let mut lines = String::new();
        for _ in 0..self.rng.u32(depth.min(1)..=depth) {
            self.processes += 1;
            let name = format!("process-{}", self.processes);
            let children = self.draw_children(depth - 1);
            let trap = self.choose(&TRAPS);
            let life = self.choose(&LIVES);
            self.dir.file(&name, format!("{children}{trap}\necho $$ >>pids\n{life}\n"), 0o600);
            lines += &self.choose(&STARTS).replace('@', &name);
            lines.push('\n');
        }
        lines
    }

    fn choose(&mut self, choices: &[&'static str]) -> &'static str {
        choices[self.rng.usize(..choices.len())]
    }
}

/// Holds the board for a tree of processes, waits until all have started, and stops some of them. The command's
/// next line is its parent's ID, and it exits at the end of its input.
fn hold_for_tree(holder: &Machine, seed: u64) -> Program {
    let dir = &holder.node.dir;
    let pids = dir.file("pids", "", 0o600);
    dir.file("successor", "echo $$ >>pids; exec sleep 600\n", 0o600);
    let mut tree = Tree { dir, rng: Rng::with_seed(seed), processes: 1 };
    let children = tree.draw_children(3);
    let trap = tree.choose(&TRAPS);
    let script = format!("{children}{trap}\necho $$ >>pids; echo command $$; echo $PPID; read line; exit 0");
    let mut command = holder.command(&["hold", "--wait", "30", "--", "sh", "-c", &script]);
    command.stdin(Stdio::piped()).process_group(0);
    let mut hold = Program::spawn("hold", command, dir);
    let started = until("the start of all processes", || {
        fs::read_to_string(&pids).ok().filter(|lines| lines.lines().count() == tree.processes)
    });
    let command = hold.line_with("command").replace("command ", "");
    for line in started.lines() {
        if line != command && tree.rng.u8(..4) == 0 {
            // The process may have exited.
            let _ = kill_process(pid(line.parse().expect("a process ID")), Signal::STOP);
        }
    }
    hold
}

fn pid(number: u32) -> Pid {
    Pid::from_raw(number as i32).expect("a process ID")
}

/// The endings run side by side, since most wait for SIGKILL. The simulation cannot run shells whose children exit at
/// any time.
#[test]
fn no_process_of_a_hold_meets_the_next_holder() {
    thread::scope(|scope| {
        for (first_seed, ending) in (0..).step_by(100).zip(ENDINGS) {
            scope.spawn(move || end_holds(ending, first_seed));
        }
    });
}

fn end_holds(ending: Ending, first_seed: u64) {
    let dir = Dir::new();
    let config = dir.file("config", "max-hold-time off", 0o600);
    let mut bob = Machine::developer(&[]);
    let mut pi = bob.board("pi", &["--config", &config]);
    let mut ada = bob.member("ada", &["--bootstrap", &pi.node.addr]);
    for seed in first_seed..first_seed + effort(1, 10) {
        let mut hold = hold_for_tree(&ada, seed);
        let guard = hold.next_line().and_then(|line| line.parse().ok()).expect("a process ID");
        let check = bob.command(&["hold", "--wait", "10min", "sh", "-c", CHECK, &ada.path("pids")]);
        let mut next = Program::spawn("next", check, &bob.node.dir);
        next.until_logged("waiting for a free board");
        let mut code = Some(125);
        match ending {
            Ending::CommandExits => {
                hold.close_input();
                code = Some(0);
            }
            Ending::HoldIsKilled => {
                hold.signal(Signal::KILL);
                code = None;
            }
            Ending::GroupIsKilled => {
                kill_process_group(pid(hold.pid()), Signal::KILL).expect("the group exists");
                code = None;
            }
            Ending::GuardIsKilled => kill_process(pid(guard), Signal::KILL).expect("the guard runs"),
            Ending::OwnerReleases => _ = pi.node.done("release", &[]),
            Ending::OwnerReleasesStoppedHolder => {
                hold.signal(Signal::STOP);
                pi.node.done("release", &[]);
            }
            Ending::LimitIsLowered => {
                dir.file("config", "max-hold-time 1s", 0o600);
                pi.node.done("reload", &[]);
                hold.until_logged("--max-hold-time of 1 s");
                dir.file("config", "max-hold-time off", 0o600);
                pi.node.done("reload", &[]);
                code = Some(124);
            }
            Ending::NodeRestarts => {
                ada.switch_off(false);
                ada.boot("ada", &[], &[&bob, &pi]);
            }
        }
        assert_eq!(next.next_line().as_deref(), Some("checked"), "seed {seed}, {ending:?}");
        if matches!(ending, Ending::OwnerReleasesStoppedHolder) {
            hold.signal(Signal::CONT);
        }
        assert_eq!(hold.ends_within(PATIENCE), code, "seed {seed}, {ending:?}");
        assert_eq!(next.ends_within(PATIENCE), Some(0));
    }
    assert!(!pi.node.program.log().contains("its holder is silent"), "a holder has not released the board");
}
