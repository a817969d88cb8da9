//! Full and read-only disks, and a limit on memory.

use std::{fs, process::Command};

use rustix::process::{Pid, Resource, Rlimit, prlimit};

use super::Home;
use crate::{
    home::RUN,
    net::{LOOPBACK, Node, PATIENCE, finish},
};

/// A small file system, which is gone when the test is over.
struct Disk(String);

impl Disk {
    fn new(dir: String) -> Self {
        fs::create_dir_all(&dir).expect("made");
        let disk = Disk(dir);
        disk.mount("size=512k");
        disk
    }

    fn mount(&self, options: &str) {
        let status = Command::new("mount").args(["-t", "tmpfs", "-o", options, "tmpfs", &self.0]).status();
        assert!(status.expect("mount").success());
    }

    /// Returns the file that takes the room.
    fn fill(&self) -> String {
        let filler = format!("{}/filler", self.0);
        fs::write(&filler, vec![0; 1 << 20]).expect_err("it does not fit");
        filler
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // If it stays, so does the directory, which is temporary.
        let _ = Command::new("umount").args(["--lazy", &self.0]).status();
    }
}

#[test]
#[ignore = "needs root"]
fn on_a_full_or_read_only_disk_commands_fail_and_no_stored_byte_changes() {
    let mut home = Home::new();
    let disk = Disk::new(home.path(""));
    home.furnish();
    // Nothing can be added to a damaged journal, and a damaged file must stay in its place while it has no successor.
    let mail = fs::read(home.path("mail")).expect("a file");
    fs::write(home.path("mail"), [&mail[..], b"torn"].concat()).expect("written");
    disk.fill();
    let before = home.files();
    for (options, why) in [("remount,rw", "No space left"), ("remount,ro", "Read-only")] {
        disk.mount(options);
        let mut ada = home.start(&["--room", "family", "--room", "den"]);
        assert_eq!(ada.done("inbox", &[]).list("messages").len(), 1);
        ada.meets(&home.stranger);
        let [invited, muted, written, sent] = home.change_all(&mut ada);
        for answer in [invited, muted, written] {
            assert!(
                answer.text("error") == "not_stored" && answer.text("message").contains(why),
                "{answer:?}"
            );
        }
        assert!(sent.list("files")[0].text("cause").contains(why), "{sent:?}");
        ada.done("direct", &[("peerId", &home.stranger.peer), ("text", "you are here")]);
        home.keeps_its_secret(&mut ada);
        assert_eq!(ada.ask("quit", &[]).text("error"), "not_stored");
        assert_eq!(ada.program.ends_within(PATIENCE), Some(1));
        assert!(home.files() == before, "a file has changed with {options}");
    }
}

#[test]
#[ignore = "needs root"]
fn invite_succeeds_only_when_the_room_is_stored() {
    let mut home = Home::new();
    let disk = Disk::new(home.path(""));
    let socket = home.dir.path("control");
    let ada = home.start(&["--control", &socket]);
    let invite = || finish(&home.dir, &["invite", "--control", &socket, "--private", "family"]);
    let filler = disk.fill();
    let failed = invite();
    assert!(
        failed.code == Some(1) && failed.stdout.is_empty() && failed.stderr.contains("No space"),
        "{failed:?}"
    );
    fs::remove_file(filler).expect("removed");
    assert_eq!(invite().code, Some(0));
    // A kill.
    drop(ada);
    let mut ada = home.start(&["--room", "family"]);
    assert!(ada.done("invite", &[]).text("invitation").contains('#'));
    home.keeps_its_secret(&mut ada);
}

#[test]
#[ignore = "needs root"]
fn a_full_disk_is_a_fault_until_it_has_room() {
    let home = Home::new();
    let disk = Disk::new(home.path(""));
    let mut ada = home.start(&["--room", "den"]);
    let filler = disk.fill();
    ada.program.write(concat!(r#"{"cmd":"send","subject":"alarm","text":"armed","retain":true}"#, "\n"));
    assert!(crate::faults::fault(&mut ada, "not_stored", &home.path("rooms")).contains("No space"));
    fs::remove_file(filler).expect("removed");
    crate::faults::until_sound(&mut ada);
    assert!(home.files().values().any(|bytes| String::from_utf8_lossy(bytes).contains("armed")));
}

#[test]
fn an_invitation_in_the_options_works_without_the_disk_and_is_warned_of() {
    let (home, mut bob) = (Home::new(), Node::start("bob", &[]));
    let line = bob.invitation("family");
    fs::create_dir_all(home.path("private-rooms")).expect("in the way");
    let mut ada = home.start(&["--room", &line]);
    ada.event("room_opened");
    ada.program.until_logged("the key of 'family' is not stored");
}

#[test]
fn a_node_that_could_not_store_its_key_founds_no_room() {
    let home = Home::new();
    home.dir.file("state", "in the way", 0o600);
    let mut ada = Node::start_in(home.dir.clone(), "ada", &RUN);
    assert_eq!(ada.ask("invite", &[("room", "family"), ("role", "member")]).text("error"), "not_stored");
    ada.done("join", &[("room", "den")]);
}

/// Stacks count against a limit on data, which OpenWrt's service has. Eight of 2 MiB would not fit.
#[test]
fn eight_transfers_take_less_than_12_mib_of_data() {
    let (home, bobs) = (Home::new(), Home::new());
    let peers = [&home, &bobs].map(|home| home.start(&[]).peer);
    let start = |home: &Home, peer: &str| {
        let (state, rule) = (home.path(""), format!("from {peer}"));
        let words =
            ["run", "--listen", LOOPBACK, "--no-discovery", "--state-dir", &state, "--accept-files", &rule];
        // As musl does, glibc then keeps no heap for each thread.
        Node::start_with(home.dir.clone(), "node", &words, &[("MALLOC_ARENA_MAX", "1")])
    };
    let mut nodes = [start(&home, &peers[1]), start(&bobs, &peers[0])];
    let status = fs::read_to_string(format!("/proc/{}/status", nodes[0].program.pid())).expect("a process");
    let idle_kib =
        status.split("VmData:").nth(1).and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
    let most = Some((idle_kib.expect("a size") + 12 * 1024) * 1024);
    let pid = Pid::from_raw(nodes[0].program.pid() as i32);
    prlimit(pid, Resource::Data, Rlimit { current: most, maximum: most }).expect("a limit");
    let file = home.dir.file("film", vec![7; 2 << 20], 0o600);
    for (node, peer) in nodes.iter_mut().zip(peers.iter().rev()) {
        (0..4).for_each(|_| drop(node.done("send_file", &[("peerId", peer), ("path", &file)])));
    }
    let addr = nodes[1].addr.clone();
    nodes[0].done("connect", &[("addr", &addr)]);
    for _ in 0..8 {
        let has_ended = |event: &crate::net::Json| ["done", "failed"].contains(&event.text("state"));
        let ended = nodes[0].wait("the end of a transfer", has_ended);
        assert_eq!(ended.text("state"), "done", "{ended:?}");
    }
}
