//! The bodies of large values: who holds them, and how they get to those that want them.

use std::{fs, os::unix::fs::FileExt as _, path::PathBuf, sync::Arc};

use crate::{
    metrics::{endpoint, get},
    net::{Dir, Ended, LOOPBACK, Node, PATIENCE, finish, free_port, until},
};

/// A node whose clients find its control socket, and which has the same key and history after a restart.
struct Home {
    dir: Arc<Dir>,
    node: Node,
}

impl Home {
    fn new(name: &str, options: &[&str]) -> Self {
        Self::start(Arc::new(Dir::new()), name, options)
    }

    fn start(dir: Arc<Dir>, name: &str, options: &[&str]) -> Self {
        let history = dir.path("history");
        let words = ["run", "--listen", LOOPBACK, "--no-discovery", "--metrics", "127.0.0.1:0"];
        let words = [&words[..], &["--history", &history], options].concat();
        Home { node: Node::start_in(dir.clone(), name, &words), dir }
    }

    fn beside(other: &mut Home, name: &str, options: &[&str]) -> Self {
        let mut home = Self::new(name, &[&["--bootstrap", &other.node.addr], options].concat());
        home.node.meets(&other.node);
        other.node.meets(&home.node);
        home
    }

    fn stop(mut self) -> Arc<Dir> {
        self.node.done("quit", &[]);
        assert_eq!(self.node.program.ends_within(PATIENCE), Some(0));
        self.dir
    }

    fn publish(&self, words: &[&str], text: &str) {
        let file = self.dir.file("value", text, 0o600);
        let ended = finish(&self.dir, &[&["pub", "--file", &file], words].concat());
        assert_eq!(ended.code, Some(0), "{ended:?}");
    }

    fn has(&self, subject: &str, text: &str) {
        let ended = finish(&self.dir, &["sub", subject, "--last", "--raw", "-n", "1"]);
        assert!(
            ended.stdout.trim_end() == text,
            "{} bytes: {}{}",
            ended.stdout.len(),
            ended.stderr,
            self.node.program.log()
        );
    }

    fn lost(&self, reason: &str) -> u32 {
        let series = format!("warren_lost_large_values_total{{reason=\"{reason}\"}} ");
        let (_, page) = get(&endpoint(&self.node), "/metrics");
        page.lines().find_map(|line| line.strip_prefix(&series)?.parse().ok()).expect("the series")
    }
}

/// A text in which no piece is like another.
fn text(word: &str, bytes: usize) -> String {
    let mut text: String = (0..bytes / word.len()).map(|number| format!("{word}{number}")).collect();
    text.truncate(bytes);
    text
}

fn files(dir: &Dir) -> Vec<PathBuf> {
    fs::read_dir(dir.path("history/bodies")).into_iter().flatten().flatten().map(|file| file.path()).collect()
}

/// Publishes in the room `attic` of a holder, through a node that is there only for that.
fn visit(holder: &mut Home, text: &str) -> Ended {
    let visitor = Home::beside(holder, "visitor", &[]);
    holder.node.done("join", &[("room", "attic")]);
    finish(
        &visitor.dir,
        &["pub", "attic/photo", "--retain", "--file", &visitor.dir.file("value", text, 0o600)],
    )
}

#[test]
fn a_value_outlasts_a_publisher_that_ends_at_once() {
    let (mut ada, value) = (Home::new("ada", &[]), text("photo", 700_000));
    let ended = visit(&mut ada, &value);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    Home::new("late", &["--room", "attic", "--bootstrap", &ada.node.addr]).has("attic/photo", &value);
}

#[test]
fn a_publisher_learns_that_no_neighbour_has_taken_its_value() {
    let ended = visit(&mut Home::new("ada", &["--keep-bytes", "0M"]), &text("photo", 20_000));
    assert!(ended.code == Some(4) && ended.stderr.contains("no neighbour has taken"), "{ended:?}");
}

#[test]
fn a_body_crosses_a_relay_that_holds_none() {
    let addr = format!("/ip4/127.0.0.1/tcp/{}", free_port());
    let words = ["run", "--no-discovery", "--listen", &addr, "--external", &addr, "--keep-bytes", "64K"];
    let mut relay = Node::start_in(Arc::new(Dir::new()), "relay", &words);
    let invitation =
        relay.done("invite", &[("room", "den"), ("role", "member")]).text("invitation").to_owned();
    let [mut ada, mut bob] = ["ada", "bob"].map(|name| Home::new(name, &["--room", &invitation]));
    for member in [&mut ada, &mut bob] {
        until("a reservation", || member.node.done("nat", &[]).texts("relays").pop());
    }
    bob.node.done("connect", &[("addr", &format!("{}/p2p-circuit/p2p/{}", relay.addr, ada.node.peer))]);
    assert_eq!(bob.node.event_of("peer_connected", &ada.node.peer).text("path"), "relayed");
    let value = text("photo", 500_000);
    ada.publish(&["den/photo", "--retain"], &value);
    bob.has("den/photo", &value);
}

#[test]
fn a_member_dials_the_author_if_its_only_neighbour_is_too_small() {
    let mut router = Home::new("router", &["--keep-bytes", "64K"]);
    let (ada, bob) = (Home::beside(&mut router, "ada", &[]), Home::beside(&mut router, "bob", &[]));
    router.node.until_mesh(2);
    let value = text("photo", 400_000);
    ada.publish(&["lobby/photo", "--retain"], &value);
    bob.has("lobby/photo", &value);
    router.node.program.until_logged("1 large values were not fetched, for want of room");
    assert_eq!((router.lost("skipped"), bob.lost("missing")), (1, 0));
}

#[test]
fn a_keeper_holds_a_body_that_it_cannot_read_over_a_restart() {
    let (mut ada, value) = (Home::new("ada", &[]), text("secret", 100_000));
    let mut invite =
        |role| ada.node.done("invite", &[("room", "den"), ("role", role)]).text("invitation").to_owned();
    let (member, kept) = (invite("member"), invite("keeper"));
    let mut bob = Home::new("bob", &["--room", &member]);
    bob.node.event("room_opened");
    let bob = bob.stop();
    let mut keeper = Home::new("keeper", &["--room", &kept]);
    keeper.node.event("room_opened");
    keeper.node.until_mesh(1);
    ada.publish(&["den/plan", "--retain"], &value);
    // It waits until a neighbour has the body.
    ada.stop();
    let keeper = keeper.stop();
    let [file] = &files(&keeper)[..] else { panic!("one body: {:?}", files(&keeper)) };
    let stored = fs::read(file).expect("it reads");
    assert!(stored.len() > value.len() && !stored.windows(6).any(|window| window == b"secret"));

    let keeper = Home::start(keeper, "keeper", &["--room", &kept]);
    Home::start(bob, "bob", &["--room", "den", "--bootstrap", &keeper.node.addr]).has("den/plan", &value);
}

#[test]
fn a_damaged_file_is_fetched_again_and_files_of_others_stay() {
    let (mut ada, value) = (Home::new("ada", &[]), text("devices", 200_000));
    let bob = Home::beside(&mut ada, "bob", &[]);
    ada.publish(&["lobby/devices", "--retain"], &value);
    bob.has("lobby/devices", &value);
    let bob = bob.stop();
    let file = files(&bob).pop().expect("a body");
    let foreign =
        [bob.file("history/bodies/notes.body", "mine", 0o600), bob.path("history/bodies/copy.body")];
    fs::copy(&file, &foreign[1]).expect("it copies");

    let alone = Home::start(bob, "bob", &[]);
    alone.has("lobby/devices", &value);
    let bob = alone.stop();
    fs::OpenOptions::new()
        .write(true)
        .open(&file)
        .and_then(|file| file.write_at(b"!", 150_000))
        .expect("it writes");
    let mut bob = Home::start(bob, "bob", &["--bootstrap", &ada.node.addr]);
    bob.has("lobby/devices", &value);
    assert_eq!(bob.lost("damaged"), 1);
    bob.node.done("leave", &[("room", "lobby")]);
    until("that the body goes with its room", || (files(&bob.dir).len() == 2).then_some(()));
    assert!(foreign.iter().all(|path| fs::exists(path).expect("it looks")));
}

#[test]
fn snapshots_go_round_a_small_budget_beside_a_retained_value() {
    // With its disk, it holds 2 MB.
    let mut router = Home::new("router", &["--keep-bytes", "256K"]);
    let (camera, devices) = (Home::beside(&mut router, "camera", &[]), text("devices", 831_000));
    camera.publish(&["lobby/devices", "--retain"], &devices);
    for word in ["one", "two", "three", "four", "five"] {
        let snapshot = text(word, 400_000);
        camera.publish(&["lobby/snapshot", "--retain"], &snapshot);
        until("the snapshot", || {
            let last = finish(&router.dir, &["sub", "lobby/snapshot", "--last", "--raw", "-n", "1"]);
            (last.stdout.trim_end() == snapshot).then_some(())
        });
    }
    camera.stop();
    router.has("lobby/devices", &devices);
    assert_eq!((router.lost("evicted"), router.lost("skipped")), (0, 0));
    assert!(files(&router.dir).len() <= 4);
}
