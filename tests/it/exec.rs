//! `warren exec`, `warren runner` and `warren ask --any`, in a private room on loopback.

mod absence;
mod any;
mod choice;
mod confinement;
mod disks;
mod endings;
mod files;
mod held_processes;
mod holders;
mod holds;
mod permissions;
mod ports;
mod projects;
mod secrets;
mod streams;
mod uploads;
mod views;
mod workers;

use std::{
    fs,
    io::Read,
    os::unix::process::ExitStatusExt,
    path::Path,
    process::{Command, Stdio},
};

use rustix::process::{Pid, Signal, kill_process};
use warren_base::testing::effort;
use warren_sim::in_virtual_time;

use crate::net::{Dir, Ended, Json, Node, PATIENCE, Program, finish_command, until, warren};

/// A node that remembers its state, with its commands.
struct Machine {
    node: Node,
}

impl Machine {
    /// Starts a node whose jobs are not confined. They then run on any machine, and can see the test's files.
    fn start(name: &str, options: &[&str]) -> Self {
        Self::start_confined(name, &[&["--unconfined-jobs"], options].concat())
    }

    fn start_confined(name: &str, options: &[&str]) -> Self {
        Machine { node: Node::lasting(&Dir::new().into(), name, options) }
    }

    /// Starts the owner of the room `lab`.
    fn developer(options: &[&str]) -> Self {
        let mut machine = Self::start("dev", options);
        machine.node.invitation("lab");
        machine
    }

    /// Starts another member of `lab`, and waits until it is listed and has announced itself.
    fn member(&mut self, name: &str, options: &[&str]) -> Machine {
        self.confined_member(name, &[&["--unconfined-jobs"], options].concat())
    }

    fn confined_member(&mut self, name: &str, options: &[&str]) -> Machine {
        let invitation = self.node.invitation("lab");
        let member = Self::start_confined(name, &[&["--room", &invitation], options].concat());
        self.until_device(&member, |device| device.has("backlog"));
        member
    }

    /// Starts a member that runs the jobs of all members.
    fn board(&mut self, name: &str, options: &[&str]) -> Machine {
        let board = self.member(name, &[&["--allow-exec", "room lab"], options].concat());
        self.until_device(&board, |device| device.has("board"));
        board
    }

    /// Starts a board with the default settings.
    fn confined_board(&mut self, name: &str) -> Machine {
        let board = self.confined_member(name, &["--allow-exec", "room lab"]);
        self.until_device(&board, |device| device.has("board"));
        board
    }

    fn until_device(&mut self, other: &Machine, fits: impl Fn(&Json) -> bool) -> Json {
        until("the state of a device", || {
            let devices = self.node.done("devices", &[]).list("devices");
            devices.into_iter().find(|device| device.text("peerId") == other.node.peer && fits(device))
        })
    }

    fn path(&self, name: &str) -> String {
        self.node.dir.path(name)
    }

    fn name(&self) -> String {
        let is_socket = |name: String| name.strip_suffix(".socket").map(String::from);
        entries(self.path("")).into_iter().find_map(is_socket).expect("a control socket")
    }

    fn control(&self) -> String {
        self.path(&format!("{}.socket", self.name()))
    }

    /// Returns the directory of the node's own runner.
    fn jobs_dir(&self) -> String {
        self.path(&format!("{}/jobs", self.name()))
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = warren(&self.node.dir);
        command.args(words).env("WARREN_CONTROL", self.control()).current_dir(self.path(""));
        // What cargo has told this test is not meant for its jobs.
        for name in [
            "CARGO_BIN_EXE_warren",
            "NEXTEST_BIN_EXE_warren",
            "CARGO_MANIFEST_DIR",
            "LD_LIBRARY_PATH",
            "XDG_CACHE_HOME",
        ] {
            command.env_remove(name);
        }
        command
    }

    fn run(&self, words: &[&str]) -> Ended {
        finish_command(&self.node.dir, self.command(words))
    }

    /// Returns the command that runs a shell script on a board.
    fn job_command(&self, options: &[&str], script: &str) -> Command {
        let name = format!("job-{}.sh", fastrand::u32(..));
        let program = self.node.dir.file(&name, format!("#!/bin/sh\n{script}\n"), 0o600);
        self.command(&[&["exec"], options, &[&program]].concat())
    }

    fn job(&self, options: &[&str], script: &str) -> Ended {
        finish_command(&self.node.dir, self.job_command(options, script))
    }

    fn start_job(&self, options: &[&str], script: &str) -> Program {
        let mut command = self.job_command(options, script);
        command.stdin(Stdio::piped());
        Program::spawn("exec", command, &self.node.dir)
    }

    /// Waits until no job has left a folder on this board.
    fn until_clean(&self) {
        until("the removal of the job's folder", || {
            entries(self.jobs_dir()).iter().all(|name| !name.starts_with("job-")).then_some(())
        });
    }
}

fn entries(dir: impl AsRef<Path>) -> Vec<String> {
    let entries = fs::read_dir(dir).expect("a directory");
    entries.map(|entry| entry.expect("an entry").file_name().to_string_lossy().into()).collect()
}

#[track_caller]
fn assert_prints(ended: &Ended, output: &str) {
    assert!(ended.code == Some(0) && ended.stdout == output, "{ended:?}");
}

#[track_caller]
fn assert_fails(ended: &Ended, code: i32, parts: &[&str]) {
    assert!(ended.code == Some(code) && parts.iter().all(|part| ended.stderr.contains(part)), "{ended:?}");
}

#[test]
fn arguments_streams_and_the_exit_code_pass_unchanged() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.board("pi", &[]);
    let mut command = dev.job_command(&[], "printf '<%s>' \"$@\"; echo; echo oops >&2; exit 101");
    command.args(["--help", "--on=x", "-vv", "--", "", "-", "~", "a b"]);
    let ended = finish_command(&dev.node.dir, command);
    assert_eq!(
        (ended.code, &*ended.stderr),
        (Some(101), "oops\nwarren: the program on pi has exited with 101\n")
    );
    assert_eq!(ended.stdout, "<--help><--on=x><-vv><--><><-><~><a b>\n");
    pi.node.program.until_logged(&format!("a job of {} has started: job-", dev.node.peer));
    pi.node.program.until_logged("has ended with status 101");

    let mut sent = vec![0; 5_000_000];
    fastrand::fill(&mut sent);
    let input = fs::File::open(dev.node.dir.file("input", &sent, 0o600)).expect("opens");
    let output = dev.job_command(&[], "cat").stdin(input).output().expect("runs");
    assert!(output.status.success() && output.stdout == sent, "{} bytes", output.stdout.len());
}

#[test]
fn a_second_request_to_stop_ends_a_program_that_ignores_the_first() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    let command = dev.job_command(&[], "trap 'echo caught' TERM; echo ready; while :; do sleep 1; done");
    let mut job = Program::spawn("exec", command, &dev.node.dir);
    job.line_with("ready");
    job.signal(Signal::TERM);
    job.line_with("caught");
    job.signal(Signal::TERM);
    assert_eq!(job.ends_within(PATIENCE), Some(143));
    assert_prints(&dev.job(&[], "echo free"), "free\n");
}

#[test]
fn the_caller_dies_of_an_interrupt_that_has_ended_its_program() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    let mut job =
        dev.job_command(&[], "echo ready; exec sleep 60").stdout(Stdio::piped()).spawn().expect("runs");
    job.stdout.as_mut().expect("a pipe").read_exact(&mut [0; 6]).expect("a line");
    kill_process(Pid::from_child(&job), Signal::INT).expect("runs still");
    assert_eq!(job.wait().expect("ends").signal(), Some(Signal::INT.as_raw()));
}

#[test]
fn a_job_whose_folder_is_deleted_still_reports_its_exit_code() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    assert_eq!(dev.job(&[], r#"rm -r "${TMPDIR%/*/tmp}"; exit 3"#).code, Some(3));
}

#[test]
fn a_signal_reaches_a_program_that_does_not_read_its_input() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    let mut command =
        dev.job_command(&[], "trap 'echo caught; exit 7' TERM; echo ready; while :; do sleep 1; done");
    command.stdin(fs::File::open("/dev/zero").expect("opens"));
    let mut job = Program::spawn("exec", command, &dev.node.dir);
    job.line_with("ready");
    job.signal(Signal::TERM);
    job.line_with("caught");
    assert_eq!(job.ends_within(PATIENCE), Some(7));
    assert_fails(&dev.job(&[], "kill -KILL $$"), 137, &["on pi was ended by signal 9"]);
}

#[test]
fn devices_shows_tags_and_for_whom_a_board_is_busy() {
    in_virtual_time(|| {
        let mut dev = Machine::developer(&[]);
        let pi = dev.board("pi", &["--tag", "Camera"]);
        let mut job = dev.start_job(&[], "echo ready; cat");
        job.line_with("ready");
        let device = dev.until_device(&pi, |device| device.has("busy"));
        assert_eq!((device.text("caller"), device.text("callerId")), ("dev", &*dev.node.peer));
        assert!(device.texts("tags").len() > 1 && device.texts("tags")[0] == "camera", "{device:?}");
        assert!(dev.run(&["devices"]).stdout.contains("busy for dev, tags camera "));

        assert_fails(&dev.job(&["--wait", "1"], "echo ran"), 125, &["waiting for a free board; busy: pi"]);
        let mut next = dev.start_job(&[], "echo ran");
        next.until_logged("waiting for a free board; busy: pi");
        job.close_input();
        next.line_with("ran");
        dev.until_device(&pi, |device| !device.has("busy"));
    });
}

#[test]
fn a_tag_selects_a_board_and_a_mismatch_lists_the_devices() {
    let mut dev = Machine::developer(&[]);
    let plain = dev.board("plain", &[]);
    let camera = dev.board("eye", &["--tag", "camera"]);
    let _laptop = dev.member("laptop", &[]);
    for _ in 0..5 {
        assert!(dev.job(&["--tag", "camera"], "pwd").stdout.starts_with(&camera.jobs_dir()));
    }
    assert!(dev.job(&["--on", "plain"], "pwd").stdout.starts_with(&plain.jobs_dir()));
    let expected =
        ["eye has no tag gpu, only: camera", "plain has no tag gpu", "laptop runs no jobs for this node"];
    assert_fails(&dev.job(&["--tag", "gpu"], "echo ran"), 125, &expected);
}

#[test]
fn all_runs_on_each_board_and_keeps_outputs_and_results_apart() {
    let mut dev = Machine::developer(&[]);
    let boards = [dev.board("one", &[]), dev.board("two", &[])];
    let _laptop = dev.member("laptop", &[]);
    let ended =
        dev.job(&["--all", "--fetch", "out"], "printf hi; pwd >out; case $PWD in */two/*) exit 3; esac");
    let mut lines: Vec<&str> = ended.stdout.lines().collect();
    lines.sort_unstable();
    assert_eq!((ended.code, lines), (Some(3), vec!["one: hi", "two: hi"]), "{ended:?}");
    for board in boards {
        let folder = format!("{}-{}", board.name(), &board.node.peer[board.node.peer.len() - 6..]);
        let result = fs::read_to_string(dev.path(&format!("{folder}/out"))).expect("a result");
        assert!(result.starts_with(&board.jobs_dir()));
    }
}

#[test]
fn many_callers_share_three_boards_and_each_job_runs_once() {
    let caller_count = effort(10, 50);
    let mut dev = Machine::developer(&[]);
    let boards = ["one", "two", "three"].map(|name| dev.board(name, &[]));
    let log = dev.path("runs");
    // `mkdir` fails if two jobs are on one board at a time. The first jobs wait until each board has one.
    let script = |number| {
        format!(
            "mkdir $TMPDIR/../../../lock || exit 9; echo {number} $PWD >>{log}; sleep 0.05
            until [ $(wc -l <{log}) -ge 3 ]; do sleep 0.05; done; rmdir $TMPDIR/../../../lock"
        )
    };
    let commands: Vec<Command> =
        (0..caller_count).map(|number| dev.job_command(&[], &script(number))).collect();
    let mut callers: Vec<Program> =
        commands.into_iter().map(|command| Program::spawn("exec", command, &dev.node.dir)).collect();
    // The last caller waits for all the others, so each job is a step with its own patience.
    for count in 1..=callers.len() {
        until(&format!("the start of {count} jobs"), || {
            let runs = fs::read_to_string(&log).ok()?;
            (runs.lines().count() >= count).then_some(())
        });
    }
    for caller in &mut callers {
        assert_eq!((caller.ends_within(PATIENCE), caller.next_line()), (Some(0), None));
    }
    let runs = fs::read_to_string(&log).expect("a log");
    let mut numbers: Vec<u32> =
        runs.lines().filter_map(|line| line.split(' ').next()?.parse().ok()).collect();
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(0..caller_count));
    assert!(boards.iter().all(|board| runs.contains(&board.jobs_dir())), "{runs}");
}

#[test]
fn a_hub_runs_jobs_on_its_leaf() {
    let mut hub = Machine::start("hub", &["--remember"]);
    let invitation = hub.run(&["invite", "--leaf", "plant"]).stdout;
    let options = ["--remember", "--room", invitation.trim(), "--tag", "camera", "--allow-exec", "hub"];
    let leaf = Machine::start("attic", &options);
    let device = hub.until_device(&leaf, |device| device.has("board"));
    assert_eq!(device.texts("tags")[0], "camera");
    assert_prints(&hub.job(&["--tag", "camera"], "echo ran"), "ran\n");
}

#[test]
fn a_ci_job_runs_its_tests_as_soon_as_its_node_has_started() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.board("pi", &[]);
    let invitation = dev.run(&["invite", "--ephemeral", "lab"]).stdout;
    let ci = Machine::start("ci", &["--room", invitation.trim(), "--bootstrap", &pi.node.addr]);
    assert_prints(&ci.job(&[], "echo $WARREN_PEER"), &format!("{}\n", ci.node.peer));
}
