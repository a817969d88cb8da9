//! What exit code 0 promises: docs/reference/exit-codes.md.

use std::{
    fs::{self, File},
    io,
    net::TcpStream,
    process::Command,
    sync::Arc,
};

use libp2p::PeerId;
use warren_sim::in_virtual_time;

use crate::{
    faults::Machine,
    leaves::{ok, run, start},
    net::{Dir, Json, Node, PATIENCE, finish_command, free_port, until, warren},
};

/// A client of a node, whose output has no reader.
fn unread(machine: &Machine, words: &[&str]) -> Command {
    let mut command = warren(&machine.dir);
    command.args(words).env("WARREN_CONTROL", machine.dir.path("control"));
    command.stdout(io::pipe().expect("a pipe").1);
    command
}

fn code(command: &mut Command) -> Option<i32> {
    command.output().expect("it starts").status.code()
}

#[test]
fn a_command_fails_unless_its_result_holds_and_may_then_be_repeated() {
    in_virtual_time(|| {
        let friend = PeerId::random();
        let mut owner =
            start(&Arc::new(Dir::new()), "office", &["--allow-forward", &format!("22 from {friend}")]);
        let guest = |name, command| {
            let invitation = ok(&owner, command);
            start(
                &Arc::new(Dir::new()),
                name,
                &["--room", invitation.trim(), "--bootstrap", &owner.node.addr],
            )
        };
        let _pod = guest("pod", "invite --ephemeral plant");
        let mut member = guest("member", "invite plant");
        let keeper = guest("keeper", "invite --keeper plant");
        until("both guests", || {
            let members = ok(&owner, "members");
            (members.contains("pod") && members.contains("\"member\"")).then_some(())
        });
        let kept = until("the kept room", || {
            let rooms = ok(&keeper, "rooms --json");
            Json::parse(&rooms)
                .list("rooms")
                .iter()
                .find(|room| room.text("role") == "keeper")
                .map(|room| room.text("room").to_owned())
        });
        let revoked = ok(&owner, "invite --owner plant");
        ok(&owner, &format!("revoke {}", revoked.trim()));
        ok(&owner, "rename member ada/pc");
        until("the latest notice", || ok(&member, "members").contains("ada/pc").then_some(()));
        until("the owner's nickname", || ok(&member, "members").contains("office").then_some(()));

        let cases = [
            (&owner, "rename pod bob/pc".into(), Some("is an ephemeral member")),
            (&owner, "rename member ada/pi".into(), None),
            (&owner, "rename office ada/pi".into(), Some("already")),
            (&member, "rename office eve/tv".into(), Some("only an owner")),
            (&member, format!("join {}", revoked.trim()), Some("was revoked")),
            (&member, "join plant".into(), None),
            (&owner, format!("join {}", revoked.trim()), None),
            (&owner, format!("allow {friend} 80"), None),
            (&owner, format!("allow --undo {friend}"), Some("the configuration still allows")),
            (&owner, "allow --undo ada/pi".into(), None),
            (&owner, "mute pod".into(), None),
            (&owner, "nick desk".into(), None),
            (&owner, "invite --revoke plant".into(), None),
        ];
        for (machine, line, error) in cases {
            for _ in 0..2 {
                let ended = run(machine, &line);
                assert_eq!(ended.code, Some(error.is_some().into()), "{line}: {ended:?}");
                assert!(ended.stderr.contains(error.unwrap_or_default()), "{line}: {ended:?}");
            }
        }
        let useless = keeper.run("allow", &[&format!("room {kept}"), "22"]);
        assert!(
            useless.code == Some(1) && useless.stderr.contains("does not know the members"),
            "{useless:?}"
        );
        assert_eq!(owner.node.ask("disallow", &[("peer", &friend.to_string())]).text("error"), "contact");

        // The command reports both that the recipient stays in the room, and that its message is dropped.
        let office = owner.node.peer.clone();
        drop(owner);
        member.node.done("direct", &[("peerId", &office), ("text", "waits")]);
        let removal = run(&member, &format!("remove {office}"));
        assert!(removal.code == Some(1) && removal.stderr.contains("still reads 'plant'"), "{removal:?}");
        assert!(removal.stderr.contains("dropped 1 undelivered direct message"), "{removal:?}");
    });
}

#[test]
fn a_stop_that_could_not_save_fails_and_names_the_file() {
    for is_asked in [false, true] {
        let mut ada = Machine::start(&[]);
        let path = ada.block("muted");
        ada.node.ask("mute", &[("peerId", &PeerId::random().to_string())]);
        if is_asked {
            let quit = ada.run("ctl", &["quit"]);
            assert!(quit.code == Some(1) && quit.stderr.contains(&path), "{quit:?}");
        }
        assert_eq!(if is_asked { ada.node.program.ends_within(PATIENCE) } else { ada.stop() }, Some(1));
        assert!(ada.node.program.log().contains(&format!("without saving all: '{path}'")));
    }
}

#[test]
fn a_stop_fails_if_only_its_own_write_of_the_history_does() {
    let (dir, bob) = (Arc::new(Dir::new()), Node::start("bob", &[]));
    let mut ada = Machine::start_in(
        &dir,
        &["--history", &dir.path("history"), "--sync", "lazy", "--bootstrap", &bob.addr],
    );
    ada.node.meets(&bob);
    fs::remove_dir_all(dir.path("history")).expect("removed");
    dir.file("history", "in the way", 0o600);
    ada.node.say("unsaved");
    assert_eq!(ada.stop(), Some(1));
}

/// As with a key in a read-only directory of a container.
#[test]
fn a_stop_succeeds_without_the_files_that_the_next_start_does_not_need() {
    let (mut ada, bob) = (Machine::start(&[]), Node::start("bob", &[]));
    for file in ["peers", "clock"] {
        ada.block(file);
    }
    ada.node.done("connect", &[("addr", &bob.addr)]);
    ada.node.meets(&bob);
    assert_eq!(ada.stop(), Some(0));
    assert!(ada.node.program.log().contains("cannot be written"));
}

#[test]
fn a_closed_output_hides_no_failure() {
    let absent = PeerId::random().to_string();
    let ada = Machine::start(&["--fleet", &absent]);
    let failing: [&[&str]; 4] = [
        &["ctl", "--json", "leave", "nowhere"],
        &["ctl", "--json", "send", "--room", "nowhere", "hello"],
        &["ctl", "--all", "--timeout", "1", "status"],
        &["msg", "--wait", "1", &absent, "hello"],
    ];
    assert_eq!(failing.map(|words| code(&mut unread(&ada, words))), [1, 1, 1, 4].map(Some));
}

#[test]
fn a_closed_output_does_not_cut_the_work_short() {
    let mut bob = Node::start("bob", &[]);
    let mut ada = Machine::start(&["--bootstrap", &bob.addr]);
    ada.node.meets(&bob);
    let lines = File::open(ada.dir.file("lines", "one\ntwo\nthree\n", 0o600)).expect("a file");
    assert_eq!(code(unread(&ada, &["ctl", "--json", "send"]).stdin(lines)), Some(0));
    assert_eq!(ada.node.stat("sent"), 3.0);
    assert_eq!(code(&mut unread(&ada, &["msg", "--wait", "30", &bob.peer, "hello"])), Some(0));
    bob.event("direct");
}

#[test]
fn forward_and_serve_go_on_without_a_reader() {
    let bob = Machine::start(&[]);
    let (mut ada, port) = (Machine::start(&["--bootstrap", &bob.node.addr]), free_port());
    ada.node.meets(&bob.node);
    let forward = ["forward", &port.to_string(), &format!("{}:{}", bob.node.peer, free_port())];
    let serve = ["serve", "greeting", "--from", &bob.node.peer, "--", "echo", "hello"];
    let mut children = [&forward[..], &serve].map(|words| unread(&ada, words).spawn().expect("it starts"));
    let is_working = until("both work, or one ends", || {
        let is_working = TcpStream::connect(("127.0.0.1", port)).is_ok()
            && bob.run("ask", &[&ada.node.peer, "greeting"]).stdout == "hello\n";
        let has_ended = children.iter_mut().any(|child| child.try_wait().expect("a child").is_some());
        (is_working || has_ended).then_some(!has_ended)
    });
    for mut child in children {
        child.kill().and_then(|()| child.wait()).expect("it ends");
    }
    assert!(is_working);
}

#[test]
fn no_client_succeeds_with_its_output_on_a_full_disk() {
    let ada = Machine::start(&[]);
    let lists = "overview status peers rooms history inbox files contacts allow mute nat mainline";
    let lists = lists.split(' ').flat_map(|name| [vec!["ctl", name], vec!["ctl", "--json", name]]);
    for words in lists.chain([vec!["invite"], vec!["completions", "bash"], vec!["ctl", "--all", "status"]]) {
        let full = File::options().write(true).open("/dev/full").expect("it is there");
        assert_eq!(code(unread(&ada, &words).stdout(full)), Some(1), "{words:?}");
        assert_eq!(code(&mut unread(&ada, &words)), Some(0), "{words:?}");
    }
}

#[test]
fn pair_fails_unless_the_contact_and_the_room_are_stored() {
    for (blocked, room, why) in [
        ("contacts", "lobby", "not stored"),
        ("private-rooms", "lobby", "not stored"),
        ("muted", "den", "another room"),
    ] {
        let mut host = Node::start("host", &[]);
        let guest = Machine::start(&["--bootstrap", &host.addr, "--room", room]);
        host.event_of("peer_connected", &guest.node.peer);
        guest.block(blocked);
        let ended = guest.run("pair", &[host.done("pair", &[("room", "den")]).text("code")]);
        assert!(ended.code == Some(1) && ended.stderr.contains(why), "{blocked}: {ended:?}");
    }
}

#[test]
fn id_prints_no_peer_id_whose_key_is_thrown_away() {
    let dir = Dir::new();
    for (words, code) in [(&["id"][..], 1), (&["id", "--identity-out", &dir.path("key")], 0)] {
        let mut command = warren(&dir);
        command.args(words).env_remove("HOME").env_remove("XDG_STATE_HOME");
        assert_eq!(finish_command(&dir, command).code, Some(code), "{words:?}");
    }
}

#[test]
fn the_manual_has_a_row_for_each_command() {
    let page = crate::tidy::read("docs/reference/exit-codes.md");
    let cells: String = page.lines().filter_map(|line| line.split('|').nth(1)).collect();
    let named: Vec<&str> = cells.split(['`', ' ']).collect();
    for command in warren::entry::args_info().commands {
        let inner = command.command.commands.iter().map(|inner| inner.name);
        for name in inner.chain([command.name]) {
            assert!(named.contains(&name), "docs/reference/exit-codes.md has no row for '{name}'");
        }
    }
}
