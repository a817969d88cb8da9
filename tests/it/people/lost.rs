//! An owner's machine is stolen or dead.

use std::{fs, path::Path, sync::Arc};

use warren_sim::in_virtual_time;

use super::{FAMILY, admit, listed, output, reaches, restart, run, tell, with_input};
use crate::{
    home::{RUN, echo, stop},
    net::{Dir, Json, Node, quiet, until},
    pty::{Pty, terminal},
};

/// The founder's laptop, another owner and a member, with a port that the member opens to the room.
fn family() -> ([Node; 3], u16) {
    let (mut laptop, port) = (Node::called("laptop", &[]), echo());
    let mut pi = admit(&mut laptop, "pi", "--owner --as ada");
    let mut bob = admit(&mut laptop, "pc", "--as bob");
    output(&laptop, &format!("ctl rename {} ada/laptop", laptop.peer));
    bob.done("connect", &[("addr", &pi.addr)]);
    bob.done("allow", &[("peer", "room family"), ("rights", &port.to_string())]);
    tell(&mut laptop, &mut bob, "before");
    until("the name", || listed(&mut pi, "devices", &laptop.peer).has("name").then_some(()));
    assert!(reaches(&laptop, "bob", port));
    ([laptop, pi, bob], port)
}

fn make_code(owner: &Node, members: &[&Node]) -> String {
    let code = output(owner, "recovery-code family");
    for member in members {
        until("the code's key", || {
            (!output(member, "members family").contains("no recovery code")).then_some(())
        });
    }
    code
}

fn check_shut_out(laptop: &mut Node, owner: &mut Node, bob: &mut Node, port: u16) {
    listed(bob, "removed", &laptop.peer);
    tell(bob, owner, "new door code");
    tell(owner, bob, "door noted");
    assert!(!reaches(laptop, &bob.peer, port));
    let knock = with_input(owner, &format!("forward --stdio bob:{port}"), "knock\n");
    assert_eq!(knock.stdout, "knock\n", "{knock:?}");
    assert!(!run(laptop, "ctl history family").stdout.contains("door"));
    laptop.done("rooms", &[]);
    assert!(laptop.other_messages().iter().all(|message| !message.text("text").contains("door")));
    for node in [owner, bob] {
        until("the history", || output(node, "ctl history family").contains("before").then_some(()));
    }
}

fn is_stored(path: &Path, text: &str) -> bool {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().any(|entry| is_stored(&entry.path(), text)),
        Err(_) => fs::read(path).is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(text)),
    }
}

fn shown_code(screen: &mut Pty) -> String {
    screen.shows("shown only now:");
    screen.shows("Write it down").split_whitespace().next().expect("a code").into()
}

#[test]
fn one_command_shuts_the_stolen_founder_out_of_messages_and_ports() {
    let ([laptop, mut pi, mut bob], port) = family();
    let stolen = stop(laptop);
    assert!(output(&pi, "remove ada/laptop").contains("the owners now: ada/pi ("));
    let mut laptop = restart(&stolen, "laptop", Some(&bob));
    laptop.event_of("peer_connected", &bob.peer);
    check_shut_out(&mut laptop, &mut pi, &mut bob, port);
}

#[test]
fn the_code_wins_where_the_thief_has_acted_first() {
    in_virtual_time(|| {
        let ([mut laptop, mut pi, mut bob], port) = family();
        let code = make_code(&laptop, &[&pi, &bob]);
        output(&laptop, "remove --room family ada/pi");
        listed(&mut bob, "removed", &pi.peer);
        let friend = admit(&mut laptop, "pc", "--owner --as eve");
        output(&laptop, "remove --room family bob");
        let line = "recover family --remove ada/laptop --keep bob";
        let plan =
            until("the plan", || Some(with_input(&pi, line, &code)).filter(|plan| !plan.stdout.is_empty()));
        assert!(plan.code == Some(1) && plan.stderr.contains("the owners will be: ada/pi ("), "{plan:?}");
        assert!(plan.stdout.contains("removed from family:\n  ada/laptop"), "{plan:?}");
        let done =
            with_input(&pi, &format!("{line} --yes"), &format!("family:\r\n{}\r\n", code.to_lowercase()));
        assert_eq!(done.code, Some(0), "{done:?}");
        check_shut_out(&mut laptop, &mut pi, &mut bob, port);
        assert!(!reaches(&friend, &bob.peer, port));
    });
}

#[test]
fn a_member_is_told_of_a_dispute_and_opens_its_port_to_neither_side() {
    let ([laptop, mut pi, mut bob], port) = family();
    let code = make_code(&laptop, &[&pi, &bob]);
    let (stolen, home) = (stop(laptop), stop(bob));
    output(&pi, "remove ada/laptop");
    let shelf = stop(pi);
    let mut laptop = restart(&stolen, "laptop", None);
    output(&laptop, "remove ada/pi");
    bob = restart(&home, "pc", Some(&laptop));
    pi = restart(&shelf, "pi", Some(&bob));
    bob.wait("the dispute", |event| event.text("message").contains("two owners claim the room"));
    assert!(!reaches(&laptop, &bob.peer, port) && !reaches(&pi, &bob.peer, port));
    assert_eq!(with_input(&pi, "recover family --remove ada/laptop --yes", &code).code, Some(0));
    until("the recovery", || (!bob.done("members", &[FAMILY]).has("trouble")).then_some(()));
    tell(&mut bob, &mut pi, "again");
    listed(&mut bob, "removed", &laptop.peer);
    assert!(laptop.other_messages().is_empty());
}

#[test]
fn a_member_sees_the_key_of_the_code_and_is_told_when_the_code_changes_the_owners() {
    let mut laptop = Node::called("laptop", &[]);
    let mut bob = admit(&mut laptop, "pc", "--private --as bob");
    let code = make_code(&laptop, &[&bob]);
    let key = laptop.done("members", &[FAMILY]).text("recoveryKey").to_owned();
    assert!(output(&bob, "members family").contains(&format!("code can also read family (key {key:.8})")));
    let new = Node::called("new", &["--bootstrap", &bob.addr]);
    let done = with_input(&new, &format!("recover family --remove {} --yes", laptop.peer), &code);
    assert!(done.code == Some(0) && !done.stderr.contains("0.4"), "{done:?}");
    let told = bob.event("owners_changed");
    assert_eq!([told.texts("added"), told.texts("removed")], [[&*new.peer], [&*laptop.peer]]);
    assert!(told.text("message").starts_with("'family' was recovered"));
}

#[test]
fn pub_refuses_a_code_that_is_wrapped_has_a_subject_or_is_in_a_long_input() {
    let mut laptop = Node::called("laptop", &[]);
    laptop.invitation("family");
    let _stranger = laptop.joined_by(Node::called, "eve", &[]);
    let code = make_code(&laptop, &[]).to_lowercase();
    let (wrapped, long) =
        (format!("{}\n{}\n", &code[..50], &code[50..]), "hello\n".repeat(50) + &code + "\n");
    for (line, input) in [("pub lobby", &wrapped), ("pub lobby/note", &code), ("pub lobby", &long)] {
        let ended = with_input(&laptop, line, input);
        assert!(ended.code == Some(1) && ended.stderr.contains("recovery code"), "{ended:?}");
    }
    assert!(!output(&laptop, "ctl history lobby").contains(&code[..20]));
}

/// An owner and a node without a private room, which are both in the lobby, and the owner's code.
fn lobby_and_code() -> (Node, Node, String) {
    let mut laptop = Node::called("laptop", &[]);
    laptop.invitation("family");
    let (other, code) = (laptop.joined_by(Node::called, "pc", &[]), make_code(&laptop, &[]));
    (laptop, other, code.trim().into())
}

fn refuses_code(node: &Node, line: &str, input: &str) {
    let ended = with_input(node, line, input);
    assert!(ended.code == Some(1) && ended.stderr.contains("recovery code"), "{line}: {ended:?}");
}

#[test]
fn a_long_pipe_sends_no_line_of_a_wrapped_code_even_without_a_private_room() {
    let (laptop, other, code) = lobby_and_code();
    let input = "hello\n".repeat(50) + &code.replace('-', "\n") + "\nthe end\n";
    for node in [&other, &laptop] {
        refuses_code(node, "pub --keep-going lobby", &input);
        let history = output(node, "ctl history lobby");
        assert!(
            history.lines().all(|line| line.ends_with("hello") || line.ends_with("the end")),
            "{history}"
        );
        assert!(history.contains("the end"));
        refuses_code(node, "pub lobby/note", &code.replace('-', ""));
    }
}

#[test]
fn a_code_that_is_sent_group_by_group_is_stopped_before_its_secret() {
    let (mut laptop, other, code) = lobby_and_code();
    let direct = |group: &&str| run(&laptop, &format!("ctl msg {} {group}", other.peer)).code == Some(0);
    assert_eq!(code.split('-').filter(direct).count(), 2);
    let mut is_sent = |text| !laptop.ask("send", &[("room", "lobby"), ("text", text)]).has("error");
    assert_eq!(code.split('-').filter(|group| is_sent(group)).count(), 2);
    assert!(is_sent("1234"));
}

#[test]
fn an_attachment_or_a_large_value_with_a_code_is_refused_in_a_public_room() {
    let (_laptop, mut other, code) = lobby_and_code();
    // The code begins in one piece of the body and ends in the next one.
    let long = format!("{}{code}\n", "log\n".repeat(4090));
    let answer = other.ask("send", &[("room", "lobby"), ("subject", "log"), ("text", &long)]);
    assert!(answer.has("error") && answer.text("message").contains("recovery code"));
    refuses_code(&other, &format!("pub lobby/{code}"), "hello");
    for (name, text) in [("code.txt", code.as_str()), (&format!("{code}.txt"), "hello")] {
        let ended = run(&other, &format!("ctl attach --room lobby {}", other.dir.file(name, text, 0o600)));
        assert!(ended.code == Some(2) && ended.stderr.contains("recovery code"), "{ended:?}");
    }
}

#[test]
fn no_command_of_the_chat_sends_a_code() {
    let (mut laptop, other, code) = lobby_and_code();
    let sent = laptop.done("send", &[("room", "lobby"), ("text", "hello")]);
    let (id, peer) = (sent.text("messageId"), &other.peer);
    let (direct, edit) = (format!("msg {peer}"), format!("edit --room lobby {id}"));
    for (words, exit) in [("send --room family", 1), (&direct, 1), (&edit, 2)] {
        let ended = run(&laptop, &format!("ctl {words} {code}"));
        assert!(ended.code == Some(exit) && ended.stderr.contains("recovery code"), "{words}: {ended:?}");
    }
}

#[test]
fn a_member_that_a_replaced_code_has_taken_over_is_told_and_returns_by_an_invitation() {
    let mut laptop = Node::called("laptop", &[]);
    let bob = admit(&mut laptop, "pc", "--private --as bob");
    let (code, home) = (make_code(&laptop, &[&bob]), stop(bob));
    let renew = |node: &Node| with_input(node, "recover family --new-code --yes", &code).code;
    assert_eq!(renew(&laptop), Some(0));
    let shelf = stop(laptop);
    let mut bob = restart(&home, "pc", None);
    let thief = Node::called("thief", &["--bootstrap", &bob.addr]);
    assert_eq!(renew(&thief), Some(0));
    bob.event("owners_changed");
    laptop = restart(&shelf, "laptop", Some(&bob));
    bob.wait("the dispute", |event| event.text("message").contains("replaced twice"));
    output(&bob, &format!("join {}", laptop.invitation("family")));
    bob.wait("its end", |event| event.text("message").contains("has ended"));
    tell(&mut bob, &mut laptop, "new door code");
    assert!(!output(&thief, "ctl history family").contains("door"));
}

#[test]
fn a_new_machine_takes_the_place_of_the_dead_only_owner() {
    let mut laptop = Node::called("laptop", &[]);
    let mut bob = admit(&mut laptop, "pc", "--private --as bob");
    let (code, dead) = (make_code(&laptop, &[&bob]), laptop.peer.clone());
    drop(laptop);
    let mut new = Node::called("new", &["-vv"]);
    assert_eq!(with_input(&new, "recover family", &code[1..]).code, Some(2));
    let mut screen =
        terminal(&new.dir, &["recover", "family", "--remove", &dead[dead.len() - 6..], "--new-code"]);
    screen.shows("The recovery code:");
    screen.press(&format!("{code}\n"));
    screen.shows("warren connect");
    new.done("connect", &[("addr", &bob.addr)]);
    assert!(screen.shows("yes or no").contains("bob/pc"));
    screen.press("yes\n");
    let next = shown_code(&mut screen);
    assert_eq!(listed(&mut bob, "devices", &new.peer).text("role"), "owner");
    listed(&mut bob, "removed", &dead);
    new.hear(&format!("welcome, {}", bob.peer));
    tell(&mut admit(&mut new, "tv", "--as cy"), &mut bob, "hello");
    assert_eq!(new.ask("send", &[FAMILY, ("text", &next)]).text("error"), "bad_value");
    assert!(![&code, &next].iter().any(|code| is_stored(new.dir.path("").as_ref(), code)));
    assert_eq!(with_input(&bob, "recover family --yes", &code).code, Some(1), "it is replaced");
}

#[test]
fn a_service_returns_to_a_room_that_it_has_recovered_after_a_kill() {
    let mut laptop = Node::called("laptop", &[]);
    let bob = admit(&mut laptop, "pc", "--private --as bob");
    let code = make_code(&laptop, &[&bob]);
    drop(laptop);
    let dir = Arc::new(Dir::new());
    let service =
        || Node::at_home(&dir, "router", &["--no-stdin", "--room", "den", "--bootstrap", &bob.addr]);
    let router = service();
    let ended = with_input(&router, "recover family --yes", &code);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    drop(router);
    assert_eq!(Json::parse(&output(&service(), "status --json")).texts("rooms"), ["den", "family"]);
}

#[test]
fn a_terminal_gets_the_code_of_a_new_room_once_and_no_chat_sends_or_keeps_it() {
    let node = Node::called("pi", &[]);
    output(&node, "ctl mainline off");
    for words in [&["invite", "--private", "family"][..], &["pair", "--room", "club", "--wait", "1"]] {
        assert_eq!(shown_code(&mut terminal(&node.dir, words)).len(), 69);
        assert_eq!(run(&node, &format!("recovery-code {}", words[2])).code, Some(1));
    }

    let dir = Dir::new();
    let mut chat = terminal(&dir, &quiet(&RUN));
    chat.shows("lobby");
    chat.press("/private family\r");
    let code = shown_code(&mut chat);
    chat.press("/join lobby\r");
    for line in [&code, &code[1..], &format!("/msg bob {code}")] {
        chat.press(&format!("{line}\r"));
        chat.shows("not sent: this has a recovery code");
    }
    chat.press("/nick last\r");
    let has = |text| is_stored(dir.path("").as_ref(), text);
    until("the typed lines", || has("/nick last").then_some(()));
    assert!(!has(&code[1..]));
}

#[test]
fn a_device_that_no_owner_has_listed_keeps_the_name_of_its_invitation_when_it_recovers() {
    in_virtual_time(|| {
        let mut laptop = Node::called("laptop", &[]);
        let mut bob = admit(&mut laptop, "pc", "--private --as bob");
        let invitation = output(&laptop, "invite --as ada family");
        let code = make_code(&laptop, &[&bob]);
        drop(laptop);
        let mut phone = Node::called("phone", &["--room", &invitation, "--bootstrap", &bob.addr]);
        tell(&mut phone, &mut bob, "hello");
        let done = with_input(&phone, "recover family --yes", &code);
        assert!(done.code == Some(0) && done.stdout.contains("ada/phone ("), "the preview: {done:?}");
        until("the name", || {
            (listed(&mut bob, "devices", &phone.peer).text("name") == "ada/phone").then_some(())
        });
    });
}
