//! Private rooms: who is invited reads and writes, and nobody else does.

use std::{fs, os::unix::fs::MetadataExt as _, path::Path, sync::Arc, thread::sleep, time::Duration};

use libp2p::identity::Keypair;
use rustix::process::Signal;
use warren::internal::{
    Invitation, Room, Timestamp,
    envelope::{Body, seal},
    limits,
    private::{Access, Identity, stored_rooms},
};
use warren_sim::in_virtual_time;

use crate::{
    home::{RUN, now_ms},
    hostile::Hostile,
    net::{Dir, Node, finish, until},
    reboot,
};

/// A node with a directory of its own, so that it knows its rooms after a restart. It is in the room `lobby`, too.
fn node(dir: &Arc<Dir>, name: &str, options: &[&str]) -> Node {
    let state = dir.path(name);
    Node::at_home(dir, name, &[&["--nick", name, "--state-dir", &state], options].concat())
}

/// A line that lets others into the room `den` of a node.
fn invitation(node: &mut Node, role: &str) -> String {
    node.done("invite", &[("room", "den"), ("role", role)]).text("invitation").to_owned()
}

/// Joins by an invitation, and waits until both see each other in the room.
fn accept(guest: &mut Node, host: &mut Node, invitation: &str) {
    guest.done("join", &[("room", invitation)]);
    guest.wait("that the room opens", |event| event.text("event") == "room_opened");
    meet(guest, host);
}

fn meet(one: &mut Node, other: &mut Node) {
    let (first, second) = (one.peer.clone(), other.peer.clone());
    for (node, peer) in [(one, second), (other, first)] {
        node.wait("a member of den", |event| {
            event.text("event") == "member_joined"
                && event.text("room") == "den"
                && event.text("peerId") == peer
        });
    }
}

fn say(node: &mut Node, text: &str) {
    node.done("send", &[("room", "den"), ("text", text)]);
}

#[test]
fn an_invitation_opens_a_room_and_a_removal_closes_it() {
    let dir = Arc::new(Dir::new());
    let mut ada = node(&dir, "ada", &[]);
    let line = invitation(&mut ada, "member");
    assert!(line.contains('#'), "{line}");
    let mut bob = node(&dir, "bob", &[]);
    accept(&mut bob, &mut ada, &line);
    say(&mut ada, "hello bob");
    assert_eq!(bob.hear("hello bob").text("room"), "den");
    say(&mut bob, "hello ada");
    ada.hear("hello ada");
    // A third one, which gets what was said before.
    let mut eve = node(&dir, "eve", &[]);
    accept(&mut eve, &mut ada, &line);
    for text in ["hello bob", "hello ada"] {
        assert!(eve.hear(text).has("history"));
    }
    let removed = ada.done("remove", &[("room", "den"), ("peerId", &eve.peer)]);
    assert_eq!(removed.texts("others"), [bob.peer.clone()]);
    let error = eve.wait("its removal", |event| event.text("error") == "trouble");
    assert!(error.text("message").contains("not a member"), "{error:?}");
    say(&mut ada, "without eve");
    bob.hear("without eve");
    say(&mut bob, "indeed");
    ada.hear("indeed");
    // What else she receives comes before the answer.
    eve.done("rooms", &[]);
    assert!(eve.other_messages().is_empty());
    // What she types there does not go to a public room of that name, and the old line opens nothing.
    let refusal = eve.ask("send", &[("room", "den"), ("text", "hello?")]);
    assert_eq!(refusal.text("error"), "closed");
    assert!(refusal.text("message").contains("ask for a new invitation"), "{refusal:?}");
    eve.done("join", &[("room", &line)]);
    let error = eve.wait("that it is refused", |event| event.text("error") == "trouble");
    assert!(error.text("message").contains("revoked"), "{error:?}");
    // A new one does.
    let line = invitation(&mut ada, "member");
    accept(&mut eve, &mut ada, &line);
    say(&mut eve, "thank you");
    ada.hear("thank you");
}

/// A wall clock that jumps ahead is all that a node sees of a sleep.
#[test]
#[ignore = "needs libfaketime"]
fn a_line_that_wakes_a_node_is_not_sent_before_a_peer_has_proven_the_key() {
    let (dir, moment) = (Arc::new(Dir::new()), Duration::from_millis(700));
    let mut ada = node(&dir, "ada", &["--tcp-only"]);
    let mut bob = reboot::start(&dir, reboot::library().to_str().expect("text"), "+0", &["--tcp-only"]);
    let line = invitation(&mut ada, "member");
    accept(&mut bob, &mut ada, &line);
    say(&mut bob, "good night");
    ada.hear("good night");

    // Only one of them runs at a time, so that Ada can prove nothing.
    ada.program.signal(Signal::STOP);
    sleep(moment);
    dir.file("clock-shown", "+20\n", 0o600);
    bob.program.write(concat!(r#"{"cmd":"send","room":"den","text":"good morning"}"#, "\n"));
    sleep(moment);
    bob.program.signal(Signal::STOP);
    ada.program.signal(Signal::CONT);
    sleep(moment);
    ada.done("rooms", &[]);
    assert!(ada.other_messages().is_empty());
}

/// A peer serves two questions at once, and ends a connection on which streams are opened too fast.
///
/// The keys and rosters of so many rooms take ten seconds of CPU time, which no real deadline allows for on a busy machine.
#[test]
fn a_node_joins_several_private_rooms_at_once_and_comes_back_into_all() {
    join_at_once_and_come_back(8);
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_a_node_joins_as_many_private_rooms_as_it_may_at_once_and_comes_back_into_all() {
    // One is the lobby.
    join_at_once_and_come_back(limits::ROOMS - 1);
}

fn join_at_once_and_come_back(room_count: usize) {
    in_virtual_time(|| {
        let dir = Arc::new(Dir::new());
        let mut ada = node(&dir, "ada", &[]);
        let names: Vec<String> = (1..=room_count).map(|number| format!("r{number}")).collect();
        let invite = |name: &String| ada.done("invite", &[("room", name), ("role", "member")]);
        let lines: Vec<String> =
            names.iter().map(invite).map(|answer| answer.text("invitation").into()).collect();
        for ways in [&lines, &names] {
            let mut options = vec!["--bootstrap", &ada.addr];
            options.extend(ways.iter().flat_map(|way| ["--room", way]));
            let mut bob = node(&dir, "bob", &options);
            for node in [&mut bob, &mut ada] {
                for name in &names {
                    node.wait(name, |event| {
                        event.text("event") == "member_joined" && event.text("room") == name
                    });
                }
                until("a member in each room", || {
                    let rooms = node.done("rooms", &[]).list("rooms");
                    (rooms.iter().filter(|room| !room.list("members").is_empty()).count() == names.len())
                        .then_some(())
                });
            }
            for name in &names {
                bob.done("send", &[("room", name), ("text", name)]);
                assert_eq!(ada.hear(name).text("room"), name);
            }
            bob.done("quit", &[]);
            let events = std::iter::from_fn(|| bob.next_event());
            let connections = events.filter(|event| event.text("event") == "peer_connected").count();
            assert_eq!(connections, 1, "one of them has opened streams too fast");
        }
    });
}

#[test]
fn who_was_away_comes_back_into_the_room_by_itself() {
    in_virtual_time(|| {
        let dir = Arc::new(Dir::new());
        let mut ada = node(&dir, "ada", &[]);
        let mut bob = node(&dir, "bob", &[]);
        let mut eve = node(&dir, "eve", &[]);
        let line = invitation(&mut ada, "member");
        accept(&mut bob, &mut ada, &line);
        let other = invitation(&mut ada, "member");
        accept(&mut eve, &mut ada, &other);
        say(&mut bob, "good night");
        ada.hear("good night");
        bob.done("quit", &[]);
        drop(bob);
        // A new key, and something that was said with it.
        ada.done("remove", &[("room", "den"), ("peerId", &eve.peer)]);
        ada.event_of("member_left", &eve.peer);
        let addr = ada.addr.clone();
        let mut bob = node(&dir, "bob", &["--room", "den", "--bootstrap", &addr]);
        meet(&mut bob, &mut ada);
        say(&mut bob, "good morning");
        ada.hear("good morning");
        say(&mut ada, "you are back");
        bob.hear("you are back");
        ada.done("quit", &[]);
        drop(ada);
        let mut ada = node(&dir, "ada", &["--room", "den", "--bootstrap", &bob.addr]);
        meet(&mut bob, &mut ada);
        say(&mut ada, "so am I");
        bob.hear("so am I");
        assert!(ada.done("invite", &[]).text("invitation").contains('#'), "it is an owner still");
    });
}

#[test]
fn a_keeper_has_what_was_said_for_those_that_come_later_and_never_reads_it() {
    in_virtual_time(|| {
        let dir = Arc::new(Dir::new());
        let mut ada = node(&dir, "ada", &[]);
        let line = invitation(&mut ada, "member");
        let kept = invitation(&mut ada, "keeper");
        assert!(!kept.contains("den"), "it does not learn the name: {kept}");
        let mut keeper = node(&dir, "keeper", &["--room", &kept]);
        keeper.event("room_opened");
        let mut bob = node(&dir, "bob", &["--bootstrap", &keeper.addr]);
        accept(&mut bob, &mut ada, &line);
        say(&mut bob, "for later");
        ada.hear("for later");
        keeper.until_mesh(2);
        say(&mut ada, "and this");
        bob.hear("and this");
        let refused = keeper.ask("send", &[("text", "hello")]);
        assert!(refused.text("message").contains("keeps the room"), "{refused:?}");
        ada.done("quit", &[]);
        bob.done("quit", &[]);
        drop((ada, bob));
        assert!(keeper.other_messages().is_empty());
        let mut bob = node(&dir, "bob", &["--room", "den", "--bootstrap", &keeper.addr]);
        for text in ["for later", "and this"] {
            assert!(bob.hear(text).has("history"));
        }
    });
}

#[test]
fn secrets_are_neither_in_process_lists_nor_in_logs_nor_for_other_users() {
    let dir = Arc::new(Dir::new());
    let mut ada = node(&dir, "ada", &[]);
    let line = invitation(&mut ada, "member");
    let (_, secret) = line.split_once('#').expect("a secret");
    // A terminal does not send such lines to a room, nor the second half of one.
    assert!(Invitation::has_secret(&format!("join '{line}'")) && Invitation::has_secret(&line[60..]));
    assert!(!Invitation::has_secret("we are #1"));
    let mut bob = node(&dir, "bob", &["--room", &line, "--no-ipv6"]);
    bob.event("room_opened");
    let shown = fs::read_to_string(format!("/proc/{}/cmdline", bob.program.pid())).expect("it runs");
    assert!(
        shown.contains("warren:den") && shown.ends_with("--no-ipv6\0") && !shown.contains(secret),
        "{shown}"
    );
    let rooms = dir.file("rooms", format!("# ours\n\n{line}\nattic\n"), 0o600);
    let mut eve = node(&dir, "eve", &["--room-file", &rooms, "-vv"]);
    eve.event("room_opened");
    assert_eq!(eve.done("whoami", &[]).texts("rooms"), ["den", "attic"]);
    let wrong = eve.ask("join", &[("room", &line[..line.len() - 2])]);
    assert!(wrong.text("message").contains("damaged"), "{wrong:?}");
    for node in [ada, bob, eve] {
        assert!(!node.program.log().contains(&secret[..20]), "{}", node.program.log());
    }
    for name in ["ada", "bob", "eve"] {
        for file in fs::read_dir(Path::new(&dir.path(name))).expect("a directory") {
            let file = file.expect("a file");
            let mode = file.metadata().expect("there").mode() & 0o777;
            assert_eq!(mode & 0o077, 0, "{:?} has mode {mode:o}", file.path());
        }
    }
}

/// What one knows that has read a member's files: its key, and the room's.
fn steal(dir: &Dir, name: &str) -> (Keypair, Access) {
    let key = warren::internal::identity::load(Path::new(&dir.path(&format!("{name}/identity.key"))))
        .expect("a key");
    let own = Identity { peer: key.public().to_peer_id(), key: key.clone() };
    let file = dir.path(&format!("{name}/private-rooms"));
    let access = until("a room in the file", || stored_rooms(Path::new(&file), &own).into_iter().next());
    (key, access)
}

fn envelope(key: &Keypair, topic: &Room, text: &str) -> (Timestamp, Vec<u8>) {
    let time = Timestamp::from_ms(now_ms());
    let nick = "mallory".parse().expect("a nickname");
    (time, seal(key, topic, &nick, time, &Body::text(text)).expect("signs"))
}

#[test]
fn the_key_alone_admits_nobody_and_no_member_speaks_in_another_epoch_or_room() {
    let dir = Arc::new(Dir::new());
    let mut ada = node(&dir, "ada", &[]);
    let mut bob = node(&dir, "bob", &[]);
    let line = invitation(&mut ada, "member");
    accept(&mut bob, &mut ada, &line);
    say(&mut bob, "an honest word");
    ada.hear("an honest word");
    let (key, access) = steal(&dir, "bob");
    let topic = access.topic().clone();
    let hostile = Hostile::meet_in(&ada.addr, topic.as_str());
    // Bob has given the key away, but only an owner's invitation admits.
    let mallory = Keypair::generate_secp256k1();
    let (time, letter) = envelope(&mallory, &topic, "let me in");
    let own = Identity { peer: mallory.public().to_peer_id(), key: mallory.clone() };
    assert!(Access::open(access.notice(), &own, None).is_err());
    hostile.say(&access.seal_plainly(time, letter).expect("seals"));
    ada.until_stat("unknown", 1);
    // A word of bob's for another room.
    let (time, letter) = envelope(&key, &"lobby".parse().expect("a room"), "a word for the lobby");
    hostile.say(&access.seal(time, true, letter).expect("seals"));
    ada.until_stat("unknown", 2);
    // Without the key.
    let (_, letter) = envelope(&mallory, &topic, "in the clear");
    hostile.say(&letter);
    ada.until_stat("malformed", 1);
    // Bob is removed, and says something with what he has.
    let removed = ada.done("remove", &[("room", "den"), ("peerId", &bob.peer)]);
    assert!(removed.texts("others").is_empty());
    let (_, new) = steal_when_changed(&dir, "ada", &topic);
    let (time, letter) = envelope(&key, &topic, "I am still here");
    let late = Hostile::meet_in(&ada.addr, new.topic().as_str());
    late.say(&access.seal(time, true, letter).expect("seals"));
    ada.until_stat("unknown", 3);
    assert!(ada.other_messages().is_empty());
}

/// The same once the room has another topic.
fn steal_when_changed(dir: &Dir, name: &str, topic: &Room) -> (Keypair, Access) {
    until("the new key in the file", || Some(steal(dir, name)).filter(|(_, access)| access.topic() != topic))
}

#[test]
fn a_stranger_cannot_make_a_keeper_store_a_byte() {
    let dir = Arc::new(Dir::new());
    let mut ada = node(&dir, "ada", &[]);
    let kept = invitation(&mut ada, "keeper");
    let history = dir.path("kept");
    let mut keeper = node(&dir, "keeper", &["--room", &kept, "--history", &history]);
    keeper.event("room_opened");
    let (_, access) = steal(&dir, "keeper");
    let hostile = Hostile::meet_in(&keeper.addr, access.topic().as_str());
    let other =
        Access::found(&"den".parse().expect("a room"), &identity(), Timestamp::default()).expect("founds");
    let (time, letter) = envelope(&Keypair::generate_ed25519(), other.topic(), "store this");
    hostile.say(&other.seal(time, true, letter.clone()).expect("seals"));
    hostile.say(&letter);
    hostile.say(&vec![7; 16_000]);
    // It counts what it refuses as any room does.
    until("that all three are refused", || {
        let bad = ["forged", "malformed", "unknown"].map(|name| keeper.stat(name));
        (bad.iter().sum::<f64>() >= 3.0).then_some(())
    });
    keeper.done("quit", &[]);
    drop(keeper);
    let mut keeper = node(&dir, "keeper", &["--room", &kept, "--history", &history]);
    let histories = keeper.done("status", &[]).list("histories");
    assert!(
        !histories.is_empty() && histories.iter().all(|room| room.has("onDisk") && !room.has("oldestMs")),
        "{histories:?}"
    );
}

fn identity() -> Identity {
    let key = Keypair::generate_ed25519();
    Identity { peer: key.public().to_peer_id(), key }
}

#[cfg(feature = "control")]
#[test]
fn another_identity_of_the_user_does_not_take_a_private_room_for_a_public_one() {
    let dir = Arc::new(Dir::new());
    let mut ada = Node::start_in(dir.clone(), "ada", &RUN);
    invitation(&mut ada, "member");
    ada.done("quit", &[]);
    drop(ada);
    let mut stranger = Node::start("stranger", &["--room", "den"]);
    let words = ["pub", "--bootstrap", &stranger.addr, "--wait", "2", "den", "the secret"];
    let refused = finish(&dir, &words);
    assert_ne!(refused.code, Some(0));
    assert!(refused.stderr.contains("den"), "{}", refused.stderr);
    stranger.done("rooms", &[]);
    assert!(stranger.other_messages().is_empty());
}
