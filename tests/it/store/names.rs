//! A name that was private is never silently public.

use std::{fs, path::Path};

use futures::{AsyncReadExt, AsyncWriteExt};
use libp2p::identity::Keypair;
use prost::Message as _;
use warren::internal::{
    Timestamp,
    history::{Hello, Pass},
};
use warren_net::internal::discovery::dht_query::{DhtQuery, RoomKey};
use warren_sim::in_virtual_time;

use super::{Home, stop};
use crate::{
    net::{LOOPBACK, Node, Program, finish, until},
    streams::Silent,
};

fn trouble(node: &mut Node, part: &str) {
    node.wait(part, |event| event.text("error") == "trouble" && event.text("message").contains(part));
}

fn is_public(node: &mut Node, room: &str) -> bool {
    let answer = node.ask("join", &[("room", room)]);
    answer.text("event") == "ok" && !answer.has("private")
}

#[test]
fn while_a_damaged_file_is_there_only_known_public_rooms_are_joined() {
    let mut home = Home::new();
    home.furnish();
    let (path, aside) = (home.path("private-rooms"), home.path("private-rooms.damaged"));
    let whole = fs::read(&path).expect("a file");
    fs::write(&path, &whole[..40]).expect("written");
    for _ in 0..2 {
        let mut ada = home.start(&["--room", "family", "--room", "den"]);
        trouble(&mut ada, &aside);
        assert!(is_public(&mut ada, "den") && !is_public(&mut ada, "attic"));
        assert_eq!(ada.ask("visit", &[("room", "attic")]).text("error"), "closed");
        for role in [&[][..], &[("role", "member")]] {
            assert_eq!(ada.ask("invite", &[&[("room", "family")], role].concat()).text("error"), "closed");
        }
        home.keeps_its_secret(&mut ada);
        stop(ada);
        assert_eq!(fs::read(&aside).expect("it is kept"), whole[..40]);
    }
    fs::write(&path, whole).expect("a backup");
    fs::remove_file(aside).expect("removed");
    let mut ada = home.start(&["--room", "family"]);
    assert!(is_public(&mut ada, "attic") && ada.done("invite", &[]).text("invitation").contains('#'));
}

/// As after an upgrade from 0.2, which had no list of names.
#[test]
fn without_the_list_of_names_every_room_stays_closed() {
    let mut home = Home::new();
    home.furnish();
    fs::remove_file(home.path("private-rooms.names")).expect("removed");
    fs::remove_dir_all(home.dir.path(".local/state/warren/other-nodes")).expect("removed");
    for bytes in ["warren private rooms 2\n", ""] {
        fs::write(home.path("private-rooms"), bytes).expect("written");
        let mut ada = home.start(&["--room", "family", "--room", "den"]);
        trouble(&mut ada, "'family' may be a private room");
        assert!(!is_public(&mut ada, "den"));
        home.keeps_its_secret(&mut ada);
        stop(ada);
    }
}

#[test]
fn the_room_within_which_a_file_of_0_2_is_cut_stays_private() {
    let mut home = Home::new();
    home.furnish();
    fs::remove_file(home.path("private-rooms.names")).expect("removed");
    fs::remove_dir_all(home.dir.path(".local/state/warren/other-nodes")).expect("removed");
    let bytes = fs::read(home.path("private-rooms")).expect("a file");
    // Rooms are sorted, so `family` is the last one.
    fs::write(home.path("private-rooms"), &bytes[..bytes.len() - 3]).expect("written");
    stop(home.start(&[]));
    fs::remove_file(home.path("private-rooms.damaged")).expect("removed");
    let mut ada = home.start(&["--room", "family"]);
    home.keeps_its_secret(&mut ada);
}

#[test]
fn a_room_whose_key_is_gone_stays_closed_until_it_is_deleted_or_an_invitation_opens_it() {
    let mut home = Home::new();
    let mut bob = Node::start("bob", &[]);
    let line = bob.invitation("family");
    let mut ada = home.start(&["--room", &line]);
    ada.event("room_opened");
    stop(ada);
    // This is a valid file without rooms.
    fs::write(home.path("private-rooms"), "warren private rooms 1\n").expect("written");
    let mut ada = home.start(&["--room", "family", "--room", "den"]);
    trouble(&mut ada, "no key for the private room 'family'");
    home.keeps_its_secret(&mut ada);
    ada.done("join", &[("room", &line)]);
    ada.done("connect", &[("addr", &bob.addr)]);
    ada.event("room_opened");
    ada.meets(&bob);
    ada.say("back again");
    assert_eq!(bob.hear("back again").text("room"), "family");
    stop(ada);

    fs::remove_file(home.path("private-rooms")).expect("removed");
    let options =
        ["--plain", "--room", "family", "--state-dir", &home.path(""), "--bootstrap", &home.stranger.addr];
    let mut plain = Node::at_home(&home.dir, "ada", &options);
    home.keeps_its_secret(&mut plain);
    stop(plain);
    let mut ada = home.start(&["--room", "family"]);
    home.keeps_its_secret(&mut ada);
    // The history has a message, which the key from a backup would open.
    ada.done("leave", &[("room", "family")]);
    assert!(!is_public(&mut ada, "family"));
    ada.program.write("{\"cmd\":\"leave\",\"room\":\"family\",\"delete\":true}\n");
    assert!(is_public(&mut ada, "family"));
}

#[test]
fn another_identity_does_not_destroy_the_keys_of_the_first() {
    let mut home = Home::new();
    home.furnish();
    let (key, backup) = (home.path("identity.key"), home.dir.path("backup"));
    fs::rename(&key, &backup).expect("moved");
    let mut other = home.start(&["--room", "family"]);
    other.done("invite", &[("room", "attic"), ("role", "member")]);
    home.keeps_its_secret(&mut other);
    other.done("leave", &[("room", "family")]);
    stop(other);
    fs::rename(&backup, &key).expect("restored");
    assert!(home.start(&["--room", "family"]).done("invite", &[]).text("invitation").contains('#'));
}

#[test]
fn a_public_room_that_looks_like_a_private_one_is_warned_of() {
    in_virtual_time(|| {
        let mut home = Home::new();
        home.furnish();
        let socket = home.dir.path("control");
        let mut ada = home.start(&["--room", "Family", "--control", &socket]);
        trouble(&mut ada, "'Family' is a public room that anybody can read; your private room is 'family'");
        assert!(ada.program.log().contains("'Family' is a public room"));
        ada.done("join", &[("room", "fami1y")]);
        trouble(&mut ada, "'fami1y' is a public room");
        ada.done("join", &[("room", "attic")]);
        ada.done("invite", &[("room", "Attic"), ("role", "member")]);
        trouble(&mut ada, "'attic' is a public room");
        for (command, room, rest) in
            [("ctl", "join", "FAMILY"), ("sub", "FamilY", "--timeout"), ("pub", "FAMily", "--wait")]
        {
            let options: &[&str] = if command == "ctl" { &[] } else { &["1", "--public"] };
            let text: &[&str] = if command == "pub" { &["hello"] } else { &[] };
            let ended =
                finish(&home.dir, &[&[command, "--control", &socket, room, rest], options, text].concat());
            assert_eq!(ended.stderr.matches("your private room is 'family'").count(), 1, "{ended:?}");
        }
    });
}

#[test]
fn a_closed_room_shares_no_history_and_keeps_its_own_on_the_disk() {
    let mut home = Home::new();
    home.furnish();
    let mut ada = home.start(&["--room", "family"]);
    let line = ada.done("invite", &[]).text("invitation").to_owned();
    let mut bob = Node::start("bob", &["--room", &line]);
    bob.meets(&ada);
    bob.say("among us");
    ada.hear("among us");
    stop(ada);
    drop(bob);
    // More files than their writers ever left.
    for number in 2..=34 {
        fs::write(home.path(&format!("rooms/{number:08}.log")), "warren history 1\n").expect("written");
    }
    let (keys, backup) = (home.path("private-rooms"), home.dir.path("backup"));
    fs::rename(&keys, &backup).expect("moved");

    let mut ada = home.start(&["--room", "family", "--room", "den"]);
    ada.meets(&home.stranger);
    ada.done("send", &[("room", "den"), ("text", "something to write")]);
    let dial = || smol::block_on(Silent::dial_as(&Keypair::generate_ed25519(), &ada.addr));
    let is_answered = |peer: &mut Silent, room: &str| {
        let hello = Hello::new(&room.parse().expect("a name"), Timestamp::default(), true, &Pass::default());
        let mut stream = smol::block_on(peer.open("/warren/history/1.0.0"));
        smol::block_on(peer.drive(async {
            // A node that refuses may reset the stream before the greeting is written.
            stream.write_all(&hello.encode_length_delimited_to_vec()).await.is_ok()
                && stream.flush().await.is_ok()
                && stream.read_exact(&mut [0]).await.is_ok()
        }))
    };
    // A node refuses exchanges in a room until its first one there, with the stranger, has ended.
    let mut peer = dial();
    until("the open room's history is shared", || is_answered(&mut peer, "den").then_some(()));
    // This is another peer, since the first may have used up its rate of exchanges.
    assert!(!is_answered(&mut dial(), "family"));
    stop(ada);
    assert!(!Path::new(&home.path("rooms/00000002.log")).exists(), "the files were replaced");

    fs::rename(&backup, &keys).expect("restored");
    assert_eq!(
        home.start(&["--room", "family"]).done("history", &[]).list("messages")[0].text("text"),
        "among us"
    );
}

#[test]
fn a_closed_room_is_not_looked_up_in_the_dht() {
    let mut home = Home::new();
    home.furnish();
    fs::remove_file(home.path("private-rooms")).expect("removed");
    let (relay, state) =
        (Node::start_in(home.dir.clone(), "relay", &["relay", "--listen", LOOPBACK]), home.path(""));
    let words = ["run", "-v", "--listen", LOOPBACK, "--state-dir", &state, "--bootstrap", &relay.addr];
    let ada = Node::start_in(
        home.dir.clone(),
        "ada",
        &[&words[..], &["--room", "family", "--room", "zoo"]].concat(),
    );
    let lookup = |room: &str| DhtQuery::Lookup(RoomKey::new(room)).to_string();
    ada.program.until_logged(&lookup("zoo"));
    assert!(!ada.program.log().contains(&lookup("family")));
}

#[test]
fn lines_for_a_room_that_could_not_be_joined_or_stored_do_not_go_to_another() {
    in_virtual_time(|| {
        let mut home = Home::new();
        home.furnish();
        let mut bob = Node::start("bob", &[]);
        let mut invite = |room| bob.invitation(room);
        let (other_family, club) = (invite("family"), invite("club"));
        drop(bob);
        let mut ada = home.start(&["--room", &other_family, "--room", "den"]);
        home.keeps_its_secret(&mut ada);
        stop(ada);

        fs::write(home.path("private-rooms"), "warren private rooms 2\n").expect("written");
        let (state, addr) = (home.path(""), home.stranger.addr.clone());
        let words = [
            "run",
            "--piped-commands",
            "--listen",
            LOOPBACK,
            "--state-dir",
            &state,
            "--bootstrap",
            &addr,
            "--room",
            "den",
        ];
        let mut ada = Program::start("ada", &home.dir, &words);
        ada.line_with("is in den");
        for command in [&club, "/join attic", "/private cellar"] {
            ada.write(format!("{command}\na secret\n/join den\n"));
        }
        ada.write("the end\n");
        home.stranger.hear("the end");
        assert!(home.stranger.other_messages().iter().all(|message| message.text("text") != "a secret"));
    });
}
