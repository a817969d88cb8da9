//! However a job ends, it leaves no process and no file, and is not repeated.

use std::fs;

use rustix::process::{Pid, Signal, kill_process};
use warren_base::testing::effort;
use warren_sim::in_virtual_time;

use super::{Machine, assert_fails, assert_prints};
use crate::net::{PATIENCE, Program, until};

/// Starts processes that try to get away, and prints their IDs and that of the runner, which is the parent of
/// the job's init. One has its own session, no parent and no environment. The script also leaves a
/// folder that it cannot write to.
const ESCAPES: &str = "mkdir -p a/b; chmod 500 a
    sleep 600 & echo $!
    (setsid env -i sh -c 'echo $$; exec sleep 600' &) | head -1
    echo $$; cut -d' ' -f4 /proc/$PPID/stat";

/// The processes of a job with [`ESCAPES`].
struct Processes {
    of_job: Vec<Pid>,
    runner: Pid,
}

impl Processes {
    fn of(job: &mut Program) -> Self {
        let mut next =
            || Pid::from_raw(job.next_line().expect("a line").parse().expect("a number")).expect("an ID");
        Processes { of_job: vec![next(), next(), next()], runner: next() }
    }

    fn are_gone(&self) -> bool {
        !self.of_job.iter().any(|pid| is_alive(*pid))
    }
}

fn is_alive(pid: Pid) -> bool {
    fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

fn start_escaping_job(dev: &Machine, options: &[&str]) -> (Program, Processes) {
    let mut job = dev.start_job(options, &format!("{ESCAPES}; cat"));
    let processes = Processes::of(&mut job);
    assert!(processes.of_job.iter().all(|pid| is_alive(*pid)));
    (job, processes)
}

#[test]
fn a_program_that_exits_leaves_no_detached_process() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.board("pi", &[]);
    let (mut job, processes) = start_escaping_job(&dev, &[]);
    job.close_input();
    assert_eq!(job.ends_within(PATIENCE), Some(0));
    assert!(processes.are_gone());
    pi.until_clean();
}

#[test]
fn a_killed_caller_frees_the_board() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.board("pi", &[]);
    let (job, processes) = start_escaping_job(&dev, &[]);
    job.signal(Signal::KILL);
    assert_prints(&dev.job(&[], "echo free"), "free\n");
    assert!(processes.are_gone());
    pi.until_clean();
}

#[test]
fn a_program_never_takes_the_loss_of_its_caller_for_the_end_of_its_input() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    let marker = dev.path("complete");
    for _ in 0..effort(3, 10) {
        let mut job = dev.start_job(&[], &format!("echo ready; read line; : >{marker}"));
        job.line_with("ready");
        job.signal(Signal::KILL);
        assert_prints(&dev.job(&[], "echo free"), "free\n");
        assert!(fs::metadata(&marker).is_err());
    }
}

#[test]
fn a_caller_whose_machine_is_silent_frees_the_board() {
    in_virtual_time(|| {
        let mut dev = Machine::developer(&[]);
        let pi = dev.board("pi", &[]);
        let (mut job, processes) = start_escaping_job(&dev, &[]);
        job.signal(Signal::STOP);
        pi.node.program.until_logged("was killed, because its caller is gone");
        assert!(processes.are_gone());
        pi.until_clean();
        job.signal(Signal::CONT);
        assert_eq!(job.ends_within(PATIENCE), Some(125));
    });
}

#[test]
fn the_time_limit_frees_the_board_while_the_caller_reads_nothing() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.board("pi", &[]);
    let mut job = dev.start_job(&["--timeout", "3"], &format!("{ESCAPES}; yes $(seq 1000)"));
    let processes = Processes::of(&mut job);
    job.pause(true);
    assert_prints(&dev.job(&[], "echo free"), "free\n");
    assert!(processes.are_gone());
    job.pause(false);
    assert_eq!(job.ends_within(PATIENCE), Some(124));
    assert!(job.log().contains("on pi was killed, because it took longer than --timeout"), "{}", job.log());
    pi.until_clean();
}

#[test]
fn a_job_on_a_board_that_dies_fails_and_is_not_repeated_elsewhere() {
    in_virtual_time(|| {
        let mut dev = Machine::developer(&[]);
        let boards = [dev.board("one", &[]), dev.board("two", &[])];
        let runs = dev.path("runs");
        let mut job = dev.start_job(&[], &format!("pwd >>{runs}; {ESCAPES}; cat"));
        let processes = Processes::of(&mut job);
        let place = fs::read_to_string(&runs).expect("a run");
        let board = boards.iter().find(|board| place.starts_with(&board.jobs_dir())).expect("a board");
        board.node.program.signal(Signal::KILL);
        assert_eq!(job.ends_within(PATIENCE), Some(125));
        assert!(job.log().contains(&format!("the job on {} has failed", board.name())), "{}", job.log());
        assert_eq!(fs::read_to_string(&runs).expect("a run"), place);
        until("the end of the runner", || (!is_alive(processes.runner)).then_some(()));
        assert!(processes.are_gone());
        board.until_clean();
    });
}

#[test]
fn a_stopped_runner_ends_its_job_and_the_node_starts_another_runner() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.board("pi", &[]);
    let (mut job, processes) = start_escaping_job(&dev, &[]);
    kill_process(processes.runner, Signal::TERM).expect("it runs");
    assert_eq!(job.ends_within(PATIENCE), Some(125));
    assert!(processes.are_gone());
    pi.until_clean();
    assert_prints(&dev.job(&[], "echo free"), "free\n");
}

#[test]
fn the_next_runner_cleans_up_after_one_that_was_killed() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.board("pi", &[]);
    let mut job = dev.start_job(&[], &format!("{ESCAPES}; wait"));
    let processes = Processes::of(&mut job);
    kill_process(processes.runner, Signal::KILL).expect("it runs");
    assert_eq!(job.ends_within(PATIENCE), Some(125));
    until("the end of the job's processes, before any further caller", || processes.are_gone().then_some(()));
    assert_prints(&dev.job(&[], "echo free"), "free\n");
    until("the end of the job's processes", || processes.are_gone().then_some(()));
    pi.until_clean();
}

#[test]
fn revoking_the_permission_ends_a_running_job() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.member("pi", &[]);
    assert_eq!(pi.run(&["allow", "room lab", "exec"]).code, Some(0));
    let (mut job, processes) = start_escaping_job(&dev, &[]);
    assert_eq!(pi.run(&["allow", "--undo", "room lab"]).code, Some(0));
    assert_eq!(job.ends_within(PATIENCE), Some(125));
    until("the end of the job's processes", || processes.are_gone().then_some(()));
    assert_fails(&dev.job(&[], "echo ran"), 125, &["pi runs no jobs for this node"]);
}

#[test]
fn removing_the_caller_ends_a_running_job() {
    let mut dev = Machine::developer(&[]);
    let pi = dev.member("pi", &[]);
    assert_eq!(pi.run(&["allow", &dev.node.peer, "exec"]).code, Some(0));
    let (mut job, processes) = start_escaping_job(&dev, &[]);
    assert_fails(
        &pi.run(&["remove", &dev.node.peer]),
        1,
        &["have ended: exec", "open connection", "still reads 'lab'"],
    );
    assert_eq!(job.ends_within(PATIENCE), Some(125));
    until("the end of the job's processes", || processes.are_gone().then_some(()));
}
