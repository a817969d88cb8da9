//! A board whose jobs share a nearly full disk with its history.

use std::{fs, process::Command};

use super::{Machine, assert_prints, entries};
use crate::net::{Dir, Node, until};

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

/// Starts a board whose card has 20 MB free, of which a history leaves 10.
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
    let options =
        ["--room", &invitation, "--allow-exec", "room lab", "--history", &history, "--keep-disk", "1G"];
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
