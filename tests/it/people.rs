//! The roster of a private room: people with several devices, and their names in all commands.

mod invitations;
mod lost;
mod operators;
mod removal;
mod rights;
mod shut_out;

use std::{fs::File, sync::Arc};

use warren_sim::in_virtual_time;

use crate::{
    home::{echo, stop},
    net::{Dir, Ended, Json, Node, PATIENCE, Program, finish, finish_command, object, until, warren},
    pty::terminal,
};

const FAMILY: (&str, &str) = ("room", "family");

fn run(node: &Node, line: &str) -> Ended {
    finish(&node.dir, &line.split(' ').collect::<Vec<_>>())
}

/// The output of a command that must succeed.
fn output(node: &Node, line: &str) -> String {
    let ended = run(node, line);
    assert_eq!(ended.code, Some(0), "{line}: {ended:?}");
    ended.stdout.trim_end().into()
}

fn with_input(node: &Node, line: &str, input: &str) -> Ended {
    let mut command = warren(&node.dir);
    command.args(line.split(' ')).stdin(File::open(node.dir.file("input", input, 0o600)).expect("a file"));
    finish_command(&node.dir, command)
}

fn reaches(from: &Node, name: &str, port: u16) -> bool {
    with_input(from, &format!("forward --stdio {name}:{port}"), "knock\n").stdout == "knock\n"
}

/// Waits until a list of a node's roster has a peer.
fn listed(node: &mut Node, list: &str, peer: &str) -> Json {
    until(&format!("{peer} among the {list}"), || {
        let roster = Some(node.ask("members", &[FAMILY])).filter(|roster| roster.has(list))?;
        roster.list(list).into_iter().find(|device| device.text("peerId") == peer)
    })
}

/// A new node that has come by an invitation with these options.
fn admit(owner: &mut Node, nick: &str, options: &str) -> Node {
    let line = output(owner, &format!("invite {options} family"));
    let mut guest = Node::called(nick, &["--room", &line]);
    let peer = guest.peer.clone();
    for node in [&mut *owner, &mut guest] {
        until("its name", || {
            (listed(node, "devices", &peer).text("name").contains('/') == options.contains("--as"))
                .then_some(())
        });
    }
    tell(owner, &mut guest, &format!("welcome, {peer}"));
    guest
}

fn restart(dir: &Arc<Dir>, nick: &str, beside: Option<&Node>) -> Node {
    let mut node = Node::at_home(dir, nick, &["--nick", nick, "--room", "family"]);
    if let Some(other) = beside {
        node.done("connect", &[("addr", &other.addr)]);
    }
    node
}

fn tell(from: &mut Node, to: &mut Node, text: &str) -> Json {
    until(text, || (from.ask("send", &[FAMILY, ("text", text)]).text("event") == "ok").then_some(()));
    to.hear(text)
}

fn typed(node: &mut Node, line: &str) -> String {
    node.program.write(object(&[("slash", line), FAMILY, ("id", line)]));
    let answer = node.wait(line, |event| event.text("id") == line);
    [answer.text("shown"), answer.text("message")].concat()
}

#[test]
fn a_person_has_one_name_and_gets_a_direct_message_on_each_device() {
    in_virtual_time(|| {
        let mut bob = Node::called("bob", &[]);
        let mut eve = admit(&mut bob, "ada", "--private");
        let (mut pc, mut phone) =
            (admit(&mut bob, "pc", "--as ada"), admit(&mut bob, "ada", "--as ada/phone"));
        for (node, text, is_taken) in
            [(&mut pc, "one", false), (&mut phone, "two", false), (&mut eve, "three", true)]
        {
            let message = tell(node, &mut bob, text);
            assert_eq!((message.text("nick"), message.has("nickTaken")), ("ada", is_taken), "{text}");
        }
        let (peer, dir) = (phone.peer.clone(), stop(phone));
        for name in ["ada/phone", "phone", &peer[peer.len() - 6..]] {
            assert_eq!(output(&bob, &format!("ctl whois {name}")), format!("{peer} ada/phone"));
        }
        assert!(run(&bob, "ctl whois ada").stderr.contains("ada/DEVICE"));
        assert_eq!(output(&bob, "msg --wait 30 ada dinner"), "sent\ndelivered");
        assert_eq!(pc.event("direct").text("text"), "dinner");
        let mut phone = restart(&dir, "ada", Some(&bob));
        assert_eq!(phone.event("direct").text("text"), "dinner");
        assert!(eve.done("inbox", &[]).list("messages").is_empty());
        pc.done("direct", &[("nick", "bob"), ("text", "coming")]);
        let answer = bob.event("direct");
        assert_eq!((answer.text("nick"), answer.has("nickTaken")), ("ada", false));

        stop(phone);
        assert_eq!(bob.done("direct", &[("nick", "ada"), ("text", "door code")]).list("copies").len(), 1);
        output(&bob, &format!("allow {peer} 22"));
        let removal = output(&bob, "remove --room family ada");
        assert!(
            ["ada/pc", "ada/phone", "permissions of its own"].iter().all(|part| removal.contains(part)),
            "{removal}"
        );
        bob.wait("that the lost phone gets no message", |event| {
            event.text("state") == "expired" && event.text("peerId") == peer
        });
        listed(&mut bob, "devices", &eve.peer);
        output(&bob, "allow --undo ada/phone");
        assert!(!output(&bob, "allow").contains(&peer[peer.len() - 6..]));
    });
}

#[test]
fn absent_members_are_listed_named_and_removed_after_a_restart() {
    in_virtual_time(|| {
        let mut ada = Node::called("ada", &[]);
        let [tablet, tv] = ["tablet", "tv"].map(|nick| admit(&mut ada, nick, "--private").peer);
        assert!(typed(&mut ada, "/invite --as cy/pc").contains("warren:family"));
        let mut ada = restart(&stop(ada), "ada", None);
        let list = output(&ada, "members");
        let end = &tablet[tablet.len() - 6..];
        for part in [
            &format!("\"tablet\" (…{end})"),
            "last seen",
            "owner   this node",
            "for cy/pc",
            "the recovery code can also read",
        ] {
            assert!(list.contains(part), "{part}: {list}");
        }
        assert!(typed(&mut ada, "/rename tv bob/tv").contains("bob/tv"));
        assert!(output(&ada, "ctl whois bob").starts_with(&tv));
        assert_eq!(output(&ada, "remove tablet"), format!("removed {tablet}; the room has a new key"));
        assert!(typed(&mut ada, "/remove bob --force").starts_with("removed bob/tv"));
        assert!(typed(&mut ada, "/members").contains("removed from family:\n  bob/tv"));
        ada.done("join", &[("room", "lobby")]);
        for (line, code, part) in [
            ("invite --as me@pc family", 2, "'me@pc'"),
            ("invite --as bob lobby", 1, "not a private room"),
            ("members lobby", 1, "not a private room"),
            ("allow tablet 22", 1, "no contact"),
        ] {
            let ended = run(&ada, line);
            assert!(ended.code == Some(code) && ended.stderr.contains(part), "{line}: {ended:?}");
        }
    });
}

#[test]
fn a_pairing_names_its_guest_and_the_contact_does_not_hide_the_person() {
    let mut pi = Node::called("pi", &[]);
    let mut phone = pi.joined_by(Node::called, "ada", &[]);
    let opened = pi.done("pair", &[FAMILY, ("as", "ada/phone")]);
    assert!(opened.has("founded"));
    phone.done("pair", &[("code", opened.text("code"))]);
    assert_eq!(pi.event("paired").text("name"), "ada-phone");
    until("its name", || (listed(&mut pi, "devices", &phone.peer).text("name") == "ada/phone").then_some(()));
    admit(&mut pi, "pc", "--as eve/pi");
    until("the namesake", || output(&phone, "members family").contains("eve/pi").then_some(()));
    assert!(output(&phone, "ctl whois pi").starts_with(&pi.peer));

    admit(&mut pi, "pc", "--as ada");
    output(&pi, "contacts rename ada-phone ada");
    output(&pi, "remove --room family ada/phone");
    assert!(run(&pi, "msg ada secret").stderr.contains("may be lost"));
}

#[test]
fn five_machines_reach_each_other_by_name_after_two_commands_on_each() {
    in_virtual_time(|| {
        let (names, ports) = (["pc", "pi", "nas", "laptop", "router"], [(); 5].map(|()| echo()));
        let first = Node::called("pc", &["--allow-forward", &format!("{} from room family", ports[0])]);
        let line = output(&first, "invite --private --as ada family");
        let mut nodes = vec![first];
        for (name, port) in names.iter().zip(ports).skip(1) {
            let node = Node::called(name, &["--room", &line]);
            assert_eq!(finish(&node.dir, &["allow", "room family", &port.to_string()]).code, Some(0));
            nodes.push(node);
        }
        for (node, own) in nodes.iter().zip(names) {
            for (name, port) in names.iter().zip(ports).filter(|(name, _)| **name != own) {
                until(&format!("{name} from {own}"), || reaches(node, name, port).then_some(()));
            }
        }
        assert!(reaches(&nodes[1], "ada/nas", ports[2]));
    });
}

#[test]
fn an_operator_lists_members_but_gives_no_name_makes_no_code_and_removes_no_owner() {
    let mut pi = Node::called("pi", &[]);
    let (bob, _laptop) = (admit(&mut pi, "pc", "--private --as bob"), admit(&mut pi, "laptop", "--owner"));
    output(&pi, "allow bob operator");
    output(&pi, &format!("ctl rename {} home/server", pi.peer));
    until("the roster", || {
        run(&bob, "members --peer home/server family").stdout.contains("bob/pc").then_some(())
    });
    for line in ["recovery-code family", "rename bob ada/pc", "remove --room family laptop"] {
        let ended = run(&bob, &format!("ctl --peer home {line}"));
        assert!(ended.code == Some(1) && ended.stderr.contains("node's machine"), "{line}: {ended:?}");
    }
    assert!(run(&bob, "recover --peer home family").stderr.contains("another machine"));
}

#[test]
fn the_list_of_rights_names_a_device_that_is_no_contact() {
    let mut pi = Node::called("pi", &[]);
    let _phone = admit(&mut pi, "phone", "--private --as ada");
    output(&pi, "allow ada/phone 22");
    assert!(output(&pi, "allow").starts_with("ada/phone (…"));
    assert!(
        !pi.done("allow", &[]).list("peers")[0].has("name"),
        "to programs, that is the name of a contact"
    );
}

#[test]
fn pub_waits_until_a_room_that_was_just_joined_is_open() {
    let mut bob = Node::called("bob", &[]);
    let invitation = bob.invitation("family");
    let (home, ada) = (stop(bob), Node::called("ada", &["--room", &invitation]));
    let in_vain = run(&ada, "pub --wait 1 family early");
    assert!(in_vain.code == Some(1) && in_vain.stderr.contains("not open yet"), "{in_vain:?}");
    let mut lines = Program::start("pub", &ada.dir, &["pub", "family"]);
    lines.write("one\ntwo\n");
    lines.close_input();
    let mut word = terminal(&ada.dir, &["pub", "family", "three"]);
    word.shows("a member of 'family'");
    let mut bob = restart(&home, "bob", Some(&ada));
    assert_eq!(lines.ends_within(PATIENCE), Some(0));
    for text in ["one", "two", "three"] {
        bob.hear(text);
    }
}

#[test]
fn two_spellings_of_a_name_are_one_person() {
    in_virtual_time(|| {
        let mut pi = Node::called("pi", &[]);
        let _pc = admit(&mut pi, "pc", "--private --as Jos\u{e9}/pc");
        let mut liar = admit(&mut pi, "Jose\u{301}", "--private");
        assert!(tell(&mut liar, &mut pi, "it is me").has("nickTaken"));
        let _others =
            ["Jose\u{301}/phone", "Jose/tv"].map(|name| admit(&mut pi, "x", &format!("--as {name}")));
        assert!(run(&pi, "invite --as Jose\u{301}/pc family").stderr.contains("already"));
        let removal = output(&pi, "remove Jos\u{e9}");
        assert!(
            removal.contains("/pc") && removal.contains("/phone") && !removal.contains("/tv"),
            "{removal}"
        );
    });
}

#[test]
fn revoking_from_a_member_warns_while_its_room_has_the_permission() {
    let mut pi = Node::called("pi", &[]);
    let laptop = admit(&mut pi, "laptop", "--private --as ada");
    pi.done("allow", &[("peer", "room family"), ("rights", "22")]);
    for words in ["22", "22 80", ""] {
        output(&pi, &format!("allow {} 22 80", laptop.peer));
        let ended = run(&pi, format!("allow --undo {} {words}", laptop.peer).trim_end());
        let names_room = ended.stderr.contains("to use 22 as a member of room family");
        assert!(ended.code == Some(0) && names_room, "{ended:?}");
    }
    let in_vain = run(&pi, &format!("allow --undo {} 22", laptop.peer));
    assert!(in_vain.code == Some(1) && in_vain.stderr.contains("room family"), "{in_vain:?}");
    output(&pi, &format!("allow {} 80", laptop.peer));
    output(&pi, &format!("allow --undo {} 80", laptop.peer));
}
