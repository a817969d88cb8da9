//! `warren hold` keeps one board for a local command, also across that board's reboot.

use std::{
    os::unix::process::CommandExt,
    process::{Command, Stdio},
};

use rustix::process::Signal;
use warren_base::testing::effort;
use warren_sim::in_virtual_time;

use super::{Machine, assert_fails, assert_prints};
use crate::net::{Node, PATIENCE, Program, finish_command};

pub(super) const BOARD: [&str; 2] = ["--allow-exec", "room lab"];

impl Machine {
    /// Cuts the power, or with `is_orderly` stops the node. [`Self::boot`] starts it again.
    pub(super) fn switch_off(&mut self, is_orderly: bool) {
        self.node.program.signal(if is_orderly { Signal::TERM } else { Signal::KILL });
        self.node.program.ends_within(PATIENCE);
    }

    pub(super) fn boot(&mut self, name: &str, options: &[&str], others: &[&Machine]) {
        let mut options = [&["--room", "lab", "--unconfined-jobs"], options].concat();
        for other in others {
            options.extend(["--bootstrap", &other.node.addr]);
        }
        self.node = Node::lasting(&self.node.dir.clone(), name, &options);
    }

    /// Holds a board for a shell that runs each line of its input. There, `job TEXT` runs a script on the board.
    fn start_hold(&self, options: &[&str]) -> Program {
        let program = self.node.dir.file("eval.sh", "#!/bin/sh\neval \"$1\"\n", 0o600);
        let shell = format!(
            "job() {{ \"$0\" exec {program} \"$1\" </dev/null; echo \"code $?\"; }}
            echo \"holding $WARREN_BOARD\"; while read -r line; do eval \"$line\"; done"
        );
        let warren = env!("CARGO_BIN_EXE_warren");
        let mut command = self.command(&[&["hold"], options, &["--", "sh", "-c", &shell, warren]].concat());
        command.stdin(Stdio::piped());
        Program::spawn("hold", command, &self.node.dir)
    }

    pub(super) fn hold(&self, options: &[&str]) -> Program {
        let mut hold = self.start_hold(options);
        hold.line_with("holding");
        hold
    }
}

/// Returns the value of `WARREN_HOLD` inside a hold.
fn token_of(hold: &mut Program) -> String {
    hold.write("echo $WARREN_HOLD\n");
    hold.next_line().expect("a token")
}

#[track_caller]
fn assert_next_line(hold: &mut Program, expected: &str) {
    assert_eq!(hold.next_line().as_deref(), Some(expected), "{}", hold.log());
}

#[test]
fn a_held_board_runs_the_jobs_of_its_command_and_no_others() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.board("pi", &["--tag", "camera"]);
    let _other = dev.board("other", &[]);
    let mut hold = dev.start_hold(&["--tag", "camera"]);
    assert_next_line(&mut hold, "holding pi");
    assert_eq!(dev.until_device(&pi, |device| device.has("held")).text("caller"), "dev");
    assert!(dev.run(&["devices"]).stdout.contains("held by dev, tags camera"));
    let mut outsider = dev.start_job(&["--on", "pi"], "echo outside");
    outsider.until_logged(
        "waiting for a free board; held: pi by dev ('warren release' on a board ends its hold)",
    );
    let status = pi.run(&["status"]).stdout;
    assert!(
        status.contains("held        by dev, last heard") && status.contains("'warren release'"),
        "{status}"
    );
    for _ in 0..5 {
        hold.write("job 'exit 3'\n");
        assert_next_line(&mut hold, "code 3");
    }
    assert_eq!(hold.log().matches("the program on pi has exited with 3").count(), 5, "{}", hold.log());
    assert_eq!(pi.node.program.log().matches("has started").count(), 5);

    hold.write("\"$0\" exec --on other eval.sh true; echo $?; \"$0\" hold --on pi \"$0\" exec eval.sh 'echo nested' </dev/null\n");
    assert_next_line(&mut hold, "125");
    assert_next_line(&mut hold, "nested");
    assert!(hold.log().contains("other is not the board of this 'warren hold'"), "{}", hold.log());
    hold.write("exit 7\n");
    assert_eq!(hold.ends_within(PATIENCE), Some(7));
    outsider.line_with("outside");
    dev.until_device(&pi, |device| !device.has("held"));
}

#[test]
fn a_killed_holder_frees_the_board_and_its_later_jobs_do_not_run() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.board("pi", &[]);
    let mut hold = dev.hold(&[]);
    let token = token_of(&mut hold);
    hold.signal(Signal::KILL);
    assert_eq!(hold.next_line(), None);
    assert_prints(&dev.job(&["--wait", "10"], "echo free"), "free\n");
    let mut command = dev.job_command(&[], "echo ran");
    command.env("WARREN_HOLD", token);
    assert_fails(&finish_command(&dev.node.dir, command), 125, &["pi is not held for this command any more"]);
    assert_eq!(pi.node.program.log().matches("has started").count(), 1);
}

#[test]
fn a_holder_whose_node_has_died_stops_its_command_and_the_owner_frees_the_board() {
    in_virtual_time(|| {
        let mut dev = Machine::developer(&[]);
        let pi = dev.board("pi", &[]);
        let mut ci = dev.member("ci", &["--bootstrap", &pi.node.addr]);
        ci.until_device(&pi, |device| device.has("board"));
        let mut hold = ci.hold(&["--on", "pi", "--wait", "30"]);
        ci.switch_off(false);
        assert_eq!(hold.ends_within(PATIENCE), Some(125));
        assert!(
            hold.log().contains("the hold on pi has ended, because the local node has stopped"),
            "{}",
            hold.log()
        );
        let mut next = dev.start_job(&[], "echo free");
        next.until_logged("held: pi by ci");
        assert_fails(&dev.run(&["release"]), 1, &["nobody holds this node"]);
        assert_eq!(pi.run(&["release"]).code, Some(0));
        assert_eq!(next.ends_within(PATIENCE), Some(0));
    });
}

#[test]
fn another_node_cannot_use_the_token_of_a_hold() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.board("pi", &[]);
    let mut eve = dev.member("eve", &["--bootstrap", &pi.node.addr]);
    eve.until_device(&pi, |device| device.has("board"));
    let mut hold = dev.hold(&[]);
    let mut command = eve.job_command(&[], "echo ran");
    command.env("WARREN_HOLD", token_of(&mut hold));
    assert_fails(&finish_command(&eve.node.dir, command), 125, &["pi is not held for this command"]);
}

#[test]
fn a_signal_reaches_the_command_which_still_has_its_board() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    let mut hold = dev.hold(&[]);
    hold.write("trap 'job \"echo cleaned\"; exit 9' TERM; echo ready; while :; do sleep 0.1; done\n");
    hold.line_with("ready");
    hold.signal(Signal::TERM);
    assert_next_line(&mut hold, "cleaned");
    assert_eq!(hold.ends_within(PATIENCE), Some(9));
    assert_fails(&dev.run(&["hold", "no-such-command"]), 127, &["cannot run 'no-such-command'"]);
    assert_fails(&dev.run(&["hold"]), 2, &["the command is missing"]);
}

#[test]
fn a_hold_that_ends_during_a_reboot_frees_the_board_at_its_return() {
    let mut dev = Machine::developer(&[]);
    let mut pi = dev.board("pi", &[]);
    let mut hold = dev.hold(&[]);
    pi.switch_off(true);
    hold.close_input();
    assert_eq!(hold.ends_within(PATIENCE), Some(0));
    pi.boot("pi", &BOARD, &[&dev]);
    assert_prints(&dev.job(&["--wait", "25"], "echo free"), "free\n");
}

#[test]
fn a_board_limits_the_time_of_jobs_and_holds() {
    in_virtual_time(|| {
        let mut dev = Machine::developer(&[]);
        let _pi = dev.board("pi", &["--max-job-time", "3s", "--max-hold-time", "2s"]);
        assert_fails(
            &dev.job(&[], "exec sleep 600"),
            124,
            &["the job on pi was ended", "--max-job-time of 3 s"],
        );
        assert_fails(
            &dev.run(&["hold", "sleep", "600"]),
            124,
            &["the hold on pi has ended", "--max-hold-time of 2 s"],
        );
        assert_prints(&dev.job(&[], "echo free"), "free\n");
        assert_fails(&dev.run(&["run", "--check", "--max-job-time", "0"]), 2, &["max-job-time", "'0'"]);
    });
}

#[test]
fn two_callers_flash_reboot_and_test_one_board_without_meeting() {
    // In four rounds, each caller has an orderly reboot and a power cut.
    let rounds = effort(4, 40);
    let mut ada = Machine::developer(&[]);
    let mut pi = ada.board("pi", &[]);
    let mut bob = ada.member("bob", &["--bootstrap", &pi.node.addr]);
    bob.until_device(&pi, |device| device.has("board"));
    let callers = [&ada, &bob];
    // Each caller flashes as soon as it can.
    let firmware = ada.path("firmware");
    let start = |caller: &Machine| {
        let mut hold = caller.start_hold(&["--on", "pi", "--wait", "10min"]);
        hold.write(format!("job 'echo $WARREN_PEER >{firmware}'\n"));
        hold
    };
    let mut holding = start(callers[0]);
    for round in 0..rounds {
        holding.line_with("holding");
        assert_next_line(&mut holding, "code 0");
        let waiting = start(callers[(round + 1) % 2]);
        waiting.until_logged("waiting for a free board");
        pi.switch_off(round % 4 < 2);
        holding.write(format!("job 'cat {firmware}'; exit\n"));
        pi.boot("pi", &BOARD, &callers);
        assert_next_line(&mut holding, &callers[round % 2].node.peer);
        assert_eq!(holding.ends_within(PATIENCE), Some(0), "{}", holding.log());
        holding = waiting;
    }
}

#[test]
fn a_revoked_holder_runs_no_further_job_and_loses_the_board() {
    in_virtual_time(|| {
        let mut dev = Machine::developer(&[]);
        let pi = dev.member("pi", &[]);
        assert_eq!(pi.run(&["allow", "room lab", "exec"]).code, Some(0));
        let mut hold = dev.hold(&["--on", "pi"]);
        assert_eq!(pi.run(&["allow", "--undo", "room lab", "exec"]).code, Some(0));
        hold.write("job 'echo ran'\n");
        assert_next_line(&mut hold, "code 125");
        assert_eq!(hold.ends_within(2 * PATIENCE), Some(125));
        assert!(hold.log().contains("the board runs no jobs for this node any more"), "{}", hold.log());
        assert_eq!(pi.run(&["allow", "room lab", "exec"]).code, Some(0));
        assert_prints(&dev.job(&["--wait", "10"], "echo free"), "free\n");
    });
}

#[test]
fn a_hold_fails_if_its_command_ends_while_the_board_denies_it() {
    in_virtual_time(|| {
        let mut dev = Machine::developer(&[]);
        let pi = dev.member("pi", &[]);
        assert_eq!(pi.run(&["allow", "room lab", "exec"]).code, Some(0));
        let mut hold = dev.hold(&["--on", "pi"]);
        assert_eq!(pi.run(&["allow", "--undo", "room lab", "exec"]).code, Some(0));
        hold.write("sleep 20; exit 0\n");
        assert_eq!(hold.ends_within(PATIENCE), Some(125));
        assert!(hold.log().contains("the board runs no jobs for this node any more"), "{}", hold.log());
    });
}

#[test]
fn a_command_keeps_the_process_group_and_the_files_of_its_caller() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    let mut shell = Command::new("sh");
    let script = "echo $$; \"$0\" hold sh -c 'cut -d \" \" -f 5 /proc/$$/stat >&5' 5>&1";
    shell.args(["-c", script, env!("CARGO_BIN_EXE_warren")]).env("WARREN_CONTROL", dev.control());
    shell.process_group(0);
    let ended = finish_command(&dev.node.dir, shell);
    let leader = ended.stdout.lines().next().expect("the shell's ID");
    assert_prints(&ended, &format!("{leader}\n{leader}\n"));
}
