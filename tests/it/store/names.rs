//! A name that was private is never silently public.

use std::fs;

use super::{Home, stop};
use crate::net::Node;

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
fn a_room_whose_key_is_gone_stays_closed_until_it_is_left_or_an_invitation_opens_it() {
    let mut home = Home::new();
    let mut bob = Node::start("bob", &[]);
    let line = bob.done("invite", &[("room", "family"), ("role", "member")]).text("invitation").to_owned();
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
    let mut plain = home.start(&["--plain", "--room", "family"]);
    home.keeps_its_secret(&mut plain);
    stop(plain);
    let mut ada = home.start(&["--room", "family"]);
    home.keeps_its_secret(&mut ada);
    ada.done("leave", &[("room", "family")]);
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
    stop(other);
    fs::rename(&backup, &key).expect("restored");
    assert!(home.start(&["--room", "family"]).done("invite", &[]).text("invitation").contains('#'));
}

#[test]
fn a_public_room_that_looks_like_a_private_one_is_warned_of() {
    let mut home = Home::new();
    home.furnish();
    let mut ada = home.start(&["--room", "Family"]);
    trouble(&mut ada, "'Family' is a public room that anybody can read; your private room is 'family'");
    assert!(ada.program.log().contains("'Family' is a public room"));
    ada.done("visit", &[("room", "fami1y")]);
    trouble(&mut ada, "'fami1y' is a public room");
    ada.done("join", &[("room", "attic")]);
    ada.done("invite", &[("room", "Attic"), ("role", "member")]);
    trouble(&mut ada, "'attic' is a public room");
}
