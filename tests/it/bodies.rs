//! The bodies of large values: who holds them, and how they get to those that want them.

mod photos;

use std::{fs, os::unix::fs::FileExt as _, path::PathBuf, sync::Arc};

use warren_sim::in_virtual_time;

use crate::{
    home::stop,
    metrics::{endpoint, get},
    net::{Dir, Ended, Node, finish, free_port, until},
};

fn start(name: &str, options: &[&str]) -> Node {
    start_in(Arc::new(Dir::new()), name, options)
}

/// A node with metrics, which has the same key and history after a restart.
fn start_in(dir: Arc<Dir>, name: &str, options: &[&str]) -> Node {
    let words = ["--metrics", "127.0.0.1:0", "--history", &dir.path("history")];
    Node::at_home(&dir, name, &[&words, options].concat())
}

fn publish(node: &Node, words: &[&str], text: &str) {
    let file = node.dir.file("value", text, 0o600);
    let ended = finish(&node.dir, &[&["pub", "--file", &file], words].concat());
    assert_eq!(ended.code, Some(0), "{ended:?}");
}

fn has(node: &Node, subject: &str, text: &str) {
    let ended = finish(&node.dir, &["sub", subject, "--last", "--raw", "-n", "1"]);
    assert!(
        ended.stdout.trim_end() == text,
        "{} bytes: {}{}",
        ended.stdout.len(),
        ended.stderr,
        node.program.log()
    );
}

fn lost(node: &Node, reason: &str) -> u32 {
    let series = format!("warren_lost_large_values_total{{reason=\"{reason}\"}} ");
    let (_, page) = get(&endpoint(node), "/metrics");
    page.lines().find_map(|line| line.strip_prefix(&series)?.parse().ok()).expect("the series")
}

/// A text in which no piece is like another.
fn text(word: &str, bytes: usize) -> String {
    let mut text = String::new();
    let mut number = 0;
    while text.len() < bytes {
        text += word;
        text += &number.to_string();
        number += 1;
    }
    text.truncate(bytes);
    text
}

fn files(dir: &Dir) -> Vec<PathBuf> {
    fs::read_dir(dir.path("history/bodies")).into_iter().flatten().flatten().map(|file| file.path()).collect()
}

/// Publishes in the room `attic` of a holder, through a node that is there only for that.
fn visit(holder: &mut Node, text: &str) -> Ended {
    let visitor = holder.joined_by(start, "visitor", &[]);
    holder.done("join", &[("room", "attic")]);
    finish(
        &visitor.dir,
        &["pub", "attic/photo", "--retain", "--file", &visitor.dir.file("value", text, 0o600)],
    )
}

#[test]
fn a_value_outlasts_a_publisher_that_ends_at_once() {
    let (mut ada, value) = (start("ada", &[]), text("photo", 700_000));
    let ended = visit(&mut ada, &value);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    has(&start("late", &["--room", "attic", "--bootstrap", &ada.addr]), "attic/photo", &value);
}

#[test]
fn a_publisher_learns_that_no_neighbour_has_taken_its_value() {
    let ended = visit(
        &mut Node::at_home(&Arc::new(Dir::new()), "ada", &["--keep-bytes", "0M"]),
        &text("photo", 20_000),
    );
    assert!(ended.code == Some(4) && ended.stderr.contains("no neighbour has taken"), "{ended:?}");
}

#[test]
fn a_body_crosses_a_relay_that_holds_none() {
    let addr = format!("/ip4/127.0.0.1/tcp/{}", free_port());
    let words = ["run", "--no-discovery", "--listen", &addr, "--external", &addr, "--keep-bytes", "64K"];
    let mut relay = Node::with_words("relay", &words);
    let invitation = relay.invitation("den");
    let [mut ada, mut bob] = ["ada", "bob"].map(|name| start(name, &["--room", &invitation]));
    for member in [&mut ada, &mut bob] {
        until("a reservation", || member.done("nat", &[]).texts("relays").pop());
    }
    bob.done("connect", &[("addr", &format!("{}/p2p-circuit/p2p/{}", relay.addr, ada.peer))]);
    assert_eq!(bob.event_of("peer_connected", &ada.peer).text("path"), "relayed");
    let value = text("photo", 500_000);
    publish(&ada, &["den/photo", "--retain"], &value);
    has(&bob, "den/photo", &value);
}

#[test]
fn a_member_dials_the_author_if_its_only_neighbour_is_too_small() {
    in_virtual_time(|| {
        let mut router = start("router", &["--keep-bytes", "64K", "--keep-disk", "1M"]);
        let (ada, bob) = (router.joined_by(start, "ada", &[]), router.joined_by(start, "bob", &[]));
        router.until_mesh(2);
        let value = text("photo", 600_000);
        publish(&ada, &["lobby/photo", "--retain"], &value);
        has(&bob, "lobby/photo", &value);
        router.program.until_logged("1 large values were not fetched, for want of room");
        assert_eq!((lost(&router, "skipped"), lost(&bob, "missing")), (1, 0));
    });
}

#[test]
fn a_keeper_holds_a_body_that_it_cannot_read_over_a_restart() {
    let (mut ada, value) = (start("ada", &[]), text("secret", 100_000));
    let mut invite =
        |role| ada.done("invite", &[("room", "den"), ("role", role)]).text("invitation").to_owned();
    let (member, kept) = (invite("member"), invite("keeper"));
    let mut bob = start("bob", &["--room", &member]);
    bob.event("room_opened");
    let bob = stop(bob);
    let mut keeper = start("keeper", &["--room", &kept]);
    keeper.event("room_opened");
    keeper.until_mesh(1);
    publish(&ada, &["den/plan", "--retain"], &value);
    // It waits until a neighbour has the body.
    stop(ada);
    let keeper = stop(keeper);
    let [file] = &files(&keeper)[..] else { panic!("one body: {:?}", files(&keeper)) };
    let stored = fs::read(file).expect("it reads");
    assert!(stored.len() > value.len() && !stored.windows(6).any(|window| window == b"secret"));

    let keeper = start_in(keeper, "keeper", &["--room", &kept]);
    has(&start_in(bob, "bob", &["--room", "den", "--bootstrap", &keeper.addr]), "den/plan", &value);
}

#[test]
fn a_damaged_file_is_fetched_again_and_files_of_others_stay() {
    let (mut ada, value) = (start("ada", &[]), text("devices", 200_000));
    let bob = ada.joined_by(start, "bob", &[]);
    publish(&ada, &["lobby/devices", "--retain"], &value);
    has(&bob, "lobby/devices", &value);
    let bob = stop(bob);
    let file = files(&bob).pop().expect("a body");
    let foreign =
        [bob.file("history/bodies/notes.body", "mine", 0o600), bob.path("history/bodies/copy.body")];
    fs::copy(&file, &foreign[1]).expect("it copies");

    let alone = start_in(bob, "bob", &[]);
    has(&alone, "lobby/devices", &value);
    let bob = stop(alone);
    fs::OpenOptions::new()
        .write(true)
        .open(&file)
        .and_then(|file| file.write_at(b"!", 150_000))
        .expect("it writes");
    let bob = start_in(bob, "bob", &["--bootstrap", &ada.addr]);
    has(&bob, "lobby/devices", &value);
    assert_eq!(lost(&bob, "damaged"), 1);
    assert_eq!(finish(&bob.dir, &["leave", "--delete", "lobby"]).code, Some(0));
    until("that the body goes with its room", || (files(&bob.dir).len() == 2).then_some(()));
    assert!(foreign.iter().all(|path| fs::exists(path).expect("it looks")));
}

#[test]
fn snapshots_go_round_a_small_budget_beside_a_retained_value() {
    let mut router = start("router", &["--keep-bytes", "256K", "--keep-disk", "2M"]);
    let (camera, devices) = (router.joined_by(start, "camera", &[]), text("devices", 831_000));
    publish(&camera, &["lobby/devices", "--retain"], &devices);
    for word in ["one", "two", "three", "four", "five"] {
        let snapshot = text(word, 400_000);
        publish(&camera, &["lobby/snapshot", "--retain"], &snapshot);
        until("the snapshot", || {
            let last = finish(&router.dir, &["sub", "lobby/snapshot", "--last", "--raw", "-n", "1"]);
            (last.stdout.trim_end() == snapshot).then_some(())
        });
    }
    stop(camera);
    has(&router, "lobby/devices", &devices);
    assert_eq!((lost(&router, "evicted"), lost(&router, "skipped")), (0, 0));
    assert!(files(&router.dir).len() <= 4);
}

#[test]
fn an_acknowledged_body_is_in_its_file_unless_the_node_is_lazy() {
    for (sync, expected) in [("always", 1), ("lazy", 0)] {
        let ada = start("ada", &["--sync", sync]);
        publish(&ada, &["lobby/photo", "--queue"], &text("photo", 900_000));
        let is_whole = |file: &&PathBuf| file.metadata().is_ok_and(|file| file.len() > 900_000);
        assert_eq!(files(&ada.dir).iter().filter(is_whole).count(), expected, "{sync}");
        assert_eq!(files(&stop(ada)).len(), 1, "{sync}");
    }
}

#[test]
fn a_body_that_cannot_be_written_goes_out_unacknowledged_and_takes_no_stored_one_along() {
    let mut ada = start("ada", &["--keep-bytes", "256K"]);
    for word in ["one", "two", "three", "four"] {
        publish(&ada, &[&format!("lobby/{word}"), "--retain"], &text(word, 100_000));
    }
    let (bodies, aside) = (ada.dir.path("history/bodies"), ada.dir.path("aside"));
    fs::rename(&bodies, &aside).and_then(|()| fs::write(&bodies, "in the way")).expect("it moves");
    let value = text("five", 100_000);
    let ended =
        finish(&ada.dir, &["pub", "lobby/five", "--retain", "--file", &ada.dir.file("value", &value, 0o600)]);
    assert!(ended.code == Some(4) && ended.stderr.contains("was sent, so do not send it again"), "{ended:?}");
    fs::remove_file(&bodies).and_then(|()| fs::rename(&aside, &bodies)).expect("it moves back");
    let bob = ada.joined_by(start, "bob", &[]);
    has(&bob, "lobby/five", &value);
    has(&bob, "lobby/one", &text("one", 100_000));
}
