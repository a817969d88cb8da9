//! A board whose jobs share a nearly full disk with its history.

use std::{fs, os::unix::fs::PermissionsExt, path::Path, process::Command};

use rustix::process::{Pid, Signal, kill_process};

use super::{Machine, assert_fails, assert_prints, confinement::processes_with, entries};
use crate::net::{Dir, Node, PATIENCE, until};

const MB: usize = 1 << 20;

/// A disk of 100 MB as a board's state directory, until the test is over.
struct Card(String);

impl Card {
    fn free_bytes(&self) -> usize {
        let disk = rustix::fs::statvfs(self.0.as_str()).expect("a disk");
        (disk.f_bavail * disk.f_frsize) as usize
    }

    /// Lets another program take all but so many bytes.
    fn fill(&self, name: &str, free_bytes: usize) {
        fs::write(format!("{}/{name}", self.0), vec![0; self.free_bytes() - free_bytes]).expect("it fits");
    }
}

impl Drop for Card {
    fn drop(&mut self) {
        // If it stays, so does the directory, which is temporary.
        let _ = Command::new("umount").args(["--lazy", &self.0]).status();
    }
}

/// A process that stands still until this is dropped.
struct Paused(Pid);

impl Paused {
    fn new(process: Pid) -> Self {
        kill_process(process, Signal::STOP).expect("it runs");
        Paused(process)
    }
}

impl Drop for Paused {
    fn drop(&mut self) {
        // The process may have been killed.
        let _ = kill_process(self.0, Signal::CONT);
    }
}

/// Starts a board whose card has 20 MB free, of which a history leaves 10. Jobs share the card's folder `scratch`.
fn board_on_card(dev: &mut Machine) -> (Card, Machine) {
    let dir = Dir::new();
    let card = Card(dir.path("pi"));
    fs::create_dir(&card.0).expect("a mount point");
    let mount =
        Command::new("mount").args(["-t", "tmpfs", "-o", "size=100m,mode=700", "none", &card.0]).status();
    assert!(mount.expect("mount").success());
    card.fill("system", 20 * MB);
    let invitation = dev.node.invitation("lab");
    let history = format!("{}/history", card.0);
    let scratch = format!("{}/scratch", card.0);
    fs::create_dir(&scratch).expect("a folder");
    fs::set_permissions(&scratch, fs::Permissions::from_mode(0o777)).expect("a mode");
    let mut options =
        vec!["--room", &invitation, "--allow-exec", "room lab", "--history", &history, "--keep-disk", "1G"];
    options.extend(["--share-with-jobs", &scratch]);
    let pi = Machine { node: Node::lasting(&dir.into(), "pi", &options) };
    dev.until_device(&pi, |device| device.has("board"));
    (card, pi)
}

/// Sends 100 messages from the board, and asserts that its history then has `count` of them.
#[track_caller]
fn chat(pi: &Machine, count: usize) {
    let input = pi.node.dir.file("input", format!("{}\n", "x".repeat(9000)).repeat(100), 0o600);
    let sent = pi.command(&["pub", "lab/log"]).stdin(fs::File::open(input).expect("it opens")).status();
    assert!(sent.expect("it runs").success());
    let words = ["sub", "lab/log", "--since", "1h", "-n", &count.to_string(), "--timeout", "30"];
    let listed = pi.command(&words).output().expect("it runs");
    assert_eq!(String::from_utf8_lossy(&listed.stdout).lines().count(), count);
}

#[test]
#[ignore = "needs root"]
fn the_cache_gives_way_to_the_history_after_jobs_and_between_them() {
    let mut dev = Machine::developer(&[]);
    let (card, pi) = board_on_card(&mut dev);
    chat(&pi, 100);
    for build in 0..8 {
        assert_prints(&dev.job(&[], &format!("echo ran\n# {build} {}", "x".repeat(3 * MB))), "ran\n");
    }
    pi.until_clean();
    let cached_count = || entries(format!("{}/cache", pi.jobs_dir())).len();
    // A build and its copy in the job's folder leave no space for an earlier build.
    assert_eq!(cached_count(), 1);

    card.fill("download", 7 * MB);
    until("an empty cache", || (cached_count() == 0).then_some(()));
    chat(&pi, 200);
}

/// Returns commands that take so many bytes of the disk, each in its own way.
fn writers(bytes: usize) -> [String; 5] {
    [
        format!("head -c {bytes} /dev/zero >log"),
        format!("exec 3>log; rm log; head -c {bytes} /dev/zero >&3"),
        format!("head -c {bytes} /dev/zero | split -b 100000 - /var/tmp/part"),
        format!("mkdir closed; head -c {bytes} /dev/zero >closed/log; chmod 0 closed"),
        format!("for part in $(seq {}); do fallocate -l {MB} /tmp/$part; done", bytes / MB),
    ]
}

#[test]
#[ignore = "needs root"]
fn the_files_of_a_running_job_cost_no_message() {
    let mut dev = Machine::developer(&[]);
    let (card, pi) = board_on_card(&mut dev);
    chat(&pi, 100);
    let mut job = dev.start_job(&[], "head -c 11000000 /dev/zero >output; echo ready; cat");
    job.line_with("ready");
    assert!(card.free_bytes() < 10 * MB);
    chat(&pi, 200);
}

#[test]
#[ignore = "needs root"]
fn a_job_that_fills_the_disk_is_stopped_and_costs_no_message() {
    let mut dev = Machine::developer(&[]);
    let (card, pi) = board_on_card(&mut dev);
    chat(&pi, 100);
    let mut random = fastrand::Rng::with_seed(1);
    for writer in writers(random.usize(20 * MB..200 * MB)) {
        // A job that has freed the space by its end may pass.
        let end = if writer.contains("rm log") || random.bool() { "cat" } else { "exit 0" };
        let mut job = dev.start_job(&[], &format!("{writer}; {end}"));
        assert_eq!(job.ends_within(PATIENCE), Some(125), "{writer}");
        job.until_logged("the board's disk was nearly full and its history needs the space");
        assert!(card.free_bytes() > 15 * MB, "{writer}");
    }

    // A writer is faster than the runner, which stands still while messages arrive.
    let writer = &writers(card.free_bytes() - 4 * MB)[1];
    let mut job =
        dev.start_job(&[], &format!("echo ready; until [ -e /go ]; do sleep 0.05; done; {writer}; cat"));
    job.line_with("ready");
    let [runner] = processes_with(&format!("--dir={}", pi.jobs_dir()))[..] else { panic!("not one runner") };
    let paused = Paused::new(runner);
    let folder = entries(pi.jobs_dir()).into_iter().find(|name| name.starts_with("job-")).expect("a job");
    fs::write(Path::new(&pi.jobs_dir()).join(folder).join("root").join("go"), "").expect("written");
    until("a full card", || (card.free_bytes() < 5 * MB).then_some(()));
    chat(&pi, 200);
    drop(paused);
    assert_eq!(job.ends_within(PATIENCE), Some(125));
}

#[test]
#[ignore = "needs root"]
fn repeated_jobs_do_not_fill_the_disk_through_a_shared_folder() {
    let mut dev = Machine::developer(&[]);
    let (card, _pi) = board_on_card(&mut dev);
    fs::remove_file(format!("{}/system", card.0)).expect("removed");
    card.fill("system", 40 * MB);
    let append = format!("head -c {} /dev/zero >>{}/scratch/log || exit 3", 6 * MB, card.0);
    for _ in 0..3 {
        assert_prints(&dev.job(&[], &append), "");
    }
    assert_fails(&dev.job(&[], &append), 3, &["Read-only file system"]);
    assert!(card.free_bytes() > 20 * MB);
}
