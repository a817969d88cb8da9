//! Compression, and uploads that are slow or fail.

use std::fs;

use rustix::process::Signal;

use super::{Machine, assert_prints};
use crate::{
    net::{PATIENCE, Program, until},
    pty::Pty,
};

/// Returns a board and its runner, and gives the caller a file `data` whose upload takes long.
fn board_and_large_file(dev: &mut Machine) -> (Machine, Program) {
    let pi = dev.member("pi", &["--allow-exec", "room lab", "--no-runner"]);
    let runner = Program::spawn("runner", pi.command(&["runner", "--dir", &pi.path("work")]), &pi.node.dir);
    runner.until_logged("running jobs in");
    fs::File::create(dev.path("data")).and_then(|file| file.set_len(400_000_000)).expect("a file");
    (pi, runner)
}

fn stop_during_upload(pi: &Machine, runner: &Program) {
    until("the upload", || fs::metadata(pi.path("work/cache/partial")).ok());
    runner.signal(Signal::STOP);
}

#[test]
fn files_arrive_whole_whether_they_shrink_or_not() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    let mut data = vec![b'a'; 6_000_000];
    fastrand::fill(&mut data[300_000..700_000]);
    dev.node.dir.file("data", &data, 0o600);
    assert_prints(&dev.job(&["--send", "data", "--fetch", "copy"], "cp data copy"), "");
    assert!(fs::read(dev.path("copy")).expect("a result") == data);
}

#[test]
fn an_upload_is_compressed() {
    let mut dev = Machine::developer(&[]);
    let _pi = dev.board("pi", &[]);
    let text: String = (0..200_000).map(|number| format!("test number {number} has passed\n")).collect();
    dev.node.dir.file("data", &text, 0o600);
    let before = dev.node.stat("bytesOut");
    assert_prints(&dev.job(&["--send", "data"], "wc -c <data"), &format!("{}\n", text.len()));
    let sent = dev.node.stat("bytesOut") - before;
    assert!(sent > 100_000.0 && sent < text.len() as f64 / 4.0, "{sent} bytes");
}

#[test]
fn a_slow_upload_shows_its_progress_and_ends_at_its_time_limit() {
    let mut dev = Machine::developer(&[]);
    let (pi, runner) = board_and_large_file(&mut dev);
    let mut screen =
        Pty::start(dev.job_command(&["--send", "data", "--wait", "5", "--timeout", "1"], "echo ran"));
    stop_during_upload(&pi, &runner);
    screen.shows(" of 400001 kB)");
    screen.shows("the upload took longer than 6 s; the program has not started");
    assert_eq!(screen.child.wait().expect("ends").code(), Some(125));
}

#[test]
fn a_board_that_is_lost_during_the_upload_has_not_run_the_program() {
    let mut dev = Machine::developer(&[]);
    let (pi, runner) = board_and_large_file(&mut dev);
    let mut job = dev.start_job(&["--send", "data"], "echo ran");
    stop_during_upload(&pi, &runner);
    runner.signal(Signal::KILL);
    assert_eq!(job.ends_within(PATIENCE), Some(125));
    assert!(
        job.log().contains("before the program could start") && !job.log().contains("may have run"),
        "{}",
        job.log()
    );
}
