//! Invitations, pairing and direct messages under wrong clocks.

use std::sync::Arc;

use crate::{
    home::now_ms,
    net::{Dir, Node},
    reboot,
};

const UNSET: &str = "@1970-01-02 00:00:20";

fn start(dir: &Arc<Dir>, clock: &str, words: &[&str]) -> Node {
    reboot::start(dir, reboot::library().to_str().expect("text"), clock, &[&["--tcp-only"], words].concat())
}

fn set_clock(dir: &Dir, clock: &str) {
    std::fs::rename(dir.file("clock-next", format!("{clock}\n"), 0o600), dir.path("clock-shown"))
        .expect("moved");
}

fn invitation(owner: &mut Node) -> String {
    owner.done("invite", &[("room", "den"), ("role", "member")]).text("invitation").into()
}

fn until_in_den(node: &mut Node, peer: &str) {
    node.wait("a member", |event| {
        ["event", "room", "peerId"].map(|key| event.text(key)) == ["member_joined", "den", peer]
    });
}

#[test]
#[ignore = "needs libfaketime"]
fn a_pairing_admits_to_a_room_whatever_the_clocks_say() {
    for (of_host, of_guest) in [(UNSET, "+0"), ("+0", "+400d"), ("+400d", "+0"), ("+0", UNSET)] {
        let mut host = start(&Arc::new(Dir::new()), of_host, &[]);
        let code = host.done("pair", &[("room", "den")]).text("code").to_owned();
        let mut guest = start(&Arc::new(Dir::new()), of_guest, &["--bootstrap", &host.addr]);
        // A host without a clock knows the time from now on.
        host.learn_nick_of(&guest.peer);
        guest.done("pair", &[("code", &code)]);
        let outcome = guest.event_of("paired", &host.peer);
        assert!(outcome.text("message").contains("you are admitted"), "{outcome:?}");
        until_in_den(&mut host, &guest.peer);
        guest.done("send", &[("room", "den"), ("text", "hello")]);
        host.hear("hello");
    }
}

#[test]
#[ignore = "needs libfaketime"]
fn a_configured_invitation_is_taken_when_a_fast_clock_is_set() {
    let (mut owner, dir) = (Node::start("owner", &["--tcp-only"]), Arc::new(Dir::new()));
    let mut guest = start(&dir, "+400d", &["--room", &invitation(&mut owner)]);
    assert!(!guest.done("status", &[]).list("faults").is_empty());
    set_clock(&dir, "+0");
    guest.done("status", &[]);
    until_in_den(&mut owner, &guest.peer);
}

#[test]
#[ignore = "needs libfaketime"]
fn a_clock_that_is_not_set_is_a_fault_until_it_is_and_a_pairing_names_the_step() {
    let dir = Arc::new(Dir::new());
    let mut node = start(&dir, UNSET, &[]);
    let has_fault = |node: &mut Node| {
        node.done("status", &[]).list("faults").iter().any(|fault| fault.text("kind") == "clock")
    };
    assert!(has_fault(&mut node));
    node.done("pair", &[]);
    set_clock(&dir, "+0");
    assert!(!has_fault(&mut node));
    node.wait("the end of the pairing", |event| event.text("message").contains("its clock was set"));
}

#[test]
#[ignore = "needs libfaketime"]
fn a_direct_message_shows_the_time_after_the_clock_was_set_back() {
    let (mut ada, dir) = (Node::start("ada", &["--tcp-only"]), Arc::new(Dir::new()));
    let mut bob = start(&dir, "+6h", &["--bootstrap", &ada.addr]);
    ada.learn_nick_of(&bob.peer);
    set_clock(&dir, "+0");
    let before = now_ms() as f64;
    bob.done("direct", &[("peerId", &ada.peer), ("text", "psst")]);
    let shown = ada.wait("the message", |event| event.text("text") == "psst").number("timeMs");
    assert!((before - 1000.0..=now_ms() as f64).contains(&shown), "{shown} at {before}");
}
