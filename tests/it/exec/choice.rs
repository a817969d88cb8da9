//! Which board gets a job: none that is excluded, drained or ephemeral, and rarely one that fails at once.

use std::{
    process::Command,
    sync::{Arc, Mutex},
    thread,
};

use super::{Machine, assert_fails, assert_prints, holds::BOARD};
use crate::{
    home::RUN,
    net::{Dir, Ended, Json, Node, PATIENCE, Program, finish_command},
};

/// Runs the commands as separate processes, a few at a time, as nextest does.
fn run_suite(dev: &Machine, threads: usize, commands: Vec<Command>) -> Vec<Ended> {
    let commands = Mutex::new(commands);
    let results = Mutex::new(Vec::new());
    let dir = &dev.node.dir;
    let next = || commands.lock().expect("no panic").pop();
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some(command) = next() {
                    let ended = finish_command(dir, command);
                    results.lock().expect("no panic").push(ended);
                }
            });
        }
    });
    results.into_inner().expect("no panic")
}

/// Starts a board whose jobs have `TZ` set to its name.
fn named_board(dev: &mut Machine, name: &str) -> Machine {
    let invitation = dev.node.invitation("lab");
    let dir = Arc::new(Dir::new());
    let state = dir.path(name);
    let options = ["--nick", name, "--state-dir", &state, "--room", &invitation, "--unconfined-jobs"];
    let words = [&RUN[..], &options, &BOARD].concat();
    let board = Machine { node: Node::start_with(dir, name, &words, &[("TZ", name)]) };
    dev.until_device(&board, |device| device.has("board"));
    board
}

#[test]
fn a_board_that_fails_at_once_is_named_and_gets_few_jobs() {
    let mut dev = Machine::developer(&[]);
    let _boards = ["alder", "birch", "cedar"].map(|name| named_board(&mut dev, name));
    let suite = (0..24).map(|_| dev.job_command(&[], "[ $TZ = birch ] && exit 101; sleep 1")).collect();
    let mut results = run_suite(&dev, 4, suite);
    results.retain(|ended| ended.code != Some(0));
    assert!((1..=8).contains(&results.len()), "{results:?}");
    for ended in &results {
        assert_fails(ended, 101, &["the program on birch has exited with 101"]);
    }
}

#[test]
fn a_suite_that_fails_everywhere_keeps_all_boards_busy() {
    let mut dev = Machine::developer(&[]);
    let names = ["alder", "birch", "cedar"];
    let _boards = names.map(|name| dev.board(name, &[]));
    let results = run_suite(&dev, 3, (0..30).map(|_| dev.job_command(&[], "sleep 0.2; exit 1")).collect());
    for name in names {
        let count =
            results.iter().filter(|ended| ended.stderr.contains(&format!("on {name} has exited"))).count();
        assert!(count >= 4, "{name} got {count} jobs");
    }
}

#[test]
fn a_worker_that_fails_at_once_gets_few_requests() {
    let mut dev = Machine::developer(&[]);
    let members = [dev.member("good", &[]), dev.member("bad", &[])];
    let _servers = [(&members[0], "sleep 0.5"), (&members[1], "exit 1")].map(|(member, script)| {
        let command =
            member.command(&["serve", "work", "--jobs", "1", "--from", "room lab", "--", "sh", "-c", script]);
        let mut server = Program::spawn("serve", command, &member.node.dir);
        server.line_with("serving");
        server
    });
    let mut results = run_suite(&dev, 2, (0..16).map(|_| dev.command(&["ask", "--any", "work"])).collect());
    results.retain(|ended| ended.code != Some(0));
    assert!((1..=5).contains(&results.len()), "{results:?}");
}

#[test]
fn an_excluded_board_gets_no_job() {
    let mut dev = Machine::developer(&[]);
    let _boards = [dev.board("one", &[]), dev.board("two", &[])];
    for _ in 0..5 {
        assert_fails(&dev.job(&["--except", "one"], "exit 1"), 1, &["the program on two"]);
    }
    assert_prints(&dev.job(&["--all", "--except", "two"], "echo ran"), "one: ran\n");
    assert_prints(&dev.run(&["hold", "--except", "one", "printenv", "WARREN_BOARD"]), "two\n");
    let both = ["--except", "one", "--except", "two"];
    assert_fails(&dev.job(&both, "echo ran"), 125, &["one is excluded", "two is excluded"]);
    assert_fails(&dev.job(&["--except", "three"], "echo ran"), 125, &["three"]);
}

#[test]
fn a_drained_board_finishes_its_job_and_takes_no_other_until_that_is_undone() {
    let mut dev = Machine::developer(&[]);
    let mut pi = dev.board("pi", &[]);
    let mut running = dev.start_job(&[], "echo ready; cat");
    running.line_with("ready");
    let mut queued = dev.start_job(&[], "echo ran");
    queued.until_logged("busy: pi");
    assert_eq!(pi.run(&["drain"]).code, Some(0));
    assert_eq!(queued.ends_within(PATIENCE), Some(125));
    assert!(queued.log().contains("pi is drained"), "{}", queued.log());
    running.close_input();
    assert_eq!(running.ends_within(PATIENCE), Some(0));
    dev.until_device(&pi, |device| device.has("drained") && !device.has("busy"));
    assert!(dev.run(&["devices"]).stdout.contains("  drained, tags"));
    assert_fails(&dev.job(&["--all"], "echo ran"), 125, &["pi is drained"]);
    assert_fails(&dev.run(&["hold", "true"]), 125, &["pi is drained"]);

    pi.switch_off(false);
    pi.boot("pi", &BOARD, &[&dev]);
    let mut patient = dev.start_job(&["--wait", "5min"], "echo ran");
    patient.until_logged("drained: pi");
    assert_prints(&pi.run(&["drain", "--undo"]), "the board is not drained\n");
    patient.line_with("ran");
}

#[test]
fn an_ephemeral_member_gets_a_job_only_by_its_name() {
    let mut dev = Machine::developer(&[]);
    let invitation = dev.run(&["invite", "--ephemeral", "lab"]).stdout;
    let ci = Machine::start("ci", &[&["--room", invitation.trim()], &BOARD[..]].concat());
    dev.until_device(&ci, |device| device.has("board"));
    assert_prints(&dev.job(&["--on", "ci", "--wait", "20"], "echo ran"), "ran\n");
    for options in [&[][..], &["--all"], &["--wait", "5min"]] {
        assert_fails(&dev.job(options, "echo ran"), 125, &["ci is an ephemeral member"]);
    }
    assert_fails(&dev.run(&["hold", "true"]), 125, &["ci is an ephemeral member"]);

    let serve = ci.command(&["serve", "work", "--from", "room lab", "--", "echo", "served"]);
    let mut server = Program::spawn("serve", serve, &ci.node.dir);
    server.line_with("serving");
    assert_prints(&dev.run(&["ask", "--any", "work"]), "served\n");
}

#[test]
fn a_report_tells_the_exit_code_of_the_program_from_that_of_warren() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    let events = |options: &[&str], script| {
        let ended = dev.job(&[&["--report", "report"], options].concat(), script);
        assert_eq!((ended.code, &*ended.stderr), (Some(125), ""));
        let report = std::fs::read_to_string(dev.path("report")).expect("a report");
        report.lines().map(Json::parse).collect::<Vec<_>>()
    };
    let exited = events(&[], "exit 125").pop().expect("a line");
    assert_eq!((exited.text("event"), exited.text("name"), exited.number("code")), ("exited", "pi", 125.0));
    let notices = events(&["--tag", "gpu"], "true");
    assert!(notices.len() == 2 && notices.iter().all(|line| line.text("event") == "notice"), "{notices:?}");
}
