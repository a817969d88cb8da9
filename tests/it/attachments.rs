//! What a page needs of a node: attachments, typing marks, roles, QR codes, traffic, and received files.

use std::{fs, sync::Arc, time::SystemTime};

use crate::net::{Dir, Json, LOOPBACK, Node, Program, finish, pair, until};

/// For commands with numbers and flags.
fn ask(node: &mut Node, cmd: &str, fields: &str) -> Json {
    node.program.write(format!("{{\"cmd\":\"{cmd}\",{fields}}}\n"));
    node.wait(cmd, |event| event.text("cmd") == cmd)
}

#[test]
fn an_attachment_outlasts_its_sender_and_is_saved_under_a_safe_new_name() {
    let dir = Arc::new(Dir::new());
    let mut ada = Node::lasting(&dir, "ada", &[]);
    let mut bob = Node::lasting(&dir, "bob", &["--bootstrap", &ada.addr]);
    ada.meets(&bob);
    ada.say("before");
    let fields = r#""subject":"attachment","size":2,"name":"../.a\u001b[2J\n.txt""#;
    assert_eq!(ask(&mut ada, "send_large", fields).text("event"), "ok");
    ada.done("append", &[("text", "hi")]);
    let photo = [&b"\xff\xd8\xff\xda\0\x02"[..], &[7; 100_000], b"\xff\xd9"].concat();
    let (file, control) = (dir.file("cat.jpg", &photo, 0o600), dir.path("ada.socket"));
    let ended = finish(&dir, &["ctl", "--control", &control, "attach", &file]);
    assert_eq!(ended.code, Some(0), "{ended:?}");
    ada.say("after");
    ask(&mut ada, "confirm", r#""lines":4"#);
    bob.hear("after");
    // A node that stays in the room also confirms large payloads that a slow neighbour has yet to fetch.
    for _ in 0..2 {
        let large = bob.event("large");
        // With `stored`, the question does not make bob fetch the payload.
        let fields = format!(r#""room":"lobby","reference":"{}","stored":true"#, large.text("reference"));
        until("bob's copy", || (ask(&mut bob, "read", &fields).text("event") == "ok").then_some(()));
    }
    drop(ada);

    let history = ask(&mut bob, "history", r#""attachments":true,"limit":3"#);
    let large = history.list("large");
    assert_eq!((history.list("messages").len(), large.len()), (1, 2));
    assert_eq!((large[1].text("mediaType"), large[1].number("index")), ("image/jpeg", 1.0));
    assert!(!bob.done("history", &[]).has("large"));

    let mut eve = Program::start(
        "eve",
        &dir,
        &["run", "--piped-commands", "--listen", LOOPBACK, "--bootstrap", &bob.addr],
    );
    let line = eve.line_with("attached '_._.a_[2J_.txt', 2 bytes; /save ");
    assert!(line.contains("] * ada (…") && line.ends_with(&large[0].text("messageId")[..6]), "{line}");
    eve.write("/attach /no\\ where\n/save “dog.jpg”\n");
    eve.line_with("! cannot attach '/no where'");
    eve.line_with("no such attachment as 'dog.jpg'");

    let (mut late, place) = (Node::beside(&bob, "late", &[]), dir.path("saved"));
    fs::create_dir(&place).expect("a directory");
    late.wait("the photo", |event| event.text("name") == "cat.jpg");
    let handle = &large[0].text("messageId")[..6];
    for (name, wanted, bytes) in
        [("", "cat.jpg", &photo[..]), ("cat.jpg", "cat-2.jpg", &photo), (handle, "_._.a_[2J_.txt", b"hi")]
    {
        let path = format!("{place}/{wanted}");
        assert_eq!(late.done("save", &[("name", name), ("path", &place)]).text("path"), path);
        assert!(fs::read(path).expect("a file") == bytes);
    }
}

#[test]
fn members_see_who_types_and_owners_what_flows() {
    let (mut ada, mut bob) = pair();
    ada.done("typing", &[("room", "lobby")]);
    assert_eq!(bob.event_of("room_typing", &ada.peer).text("room"), "lobby");
    assert_eq!(ada.ask("typing", &[("room", "den")]).text("error"), "not_in_room");
    assert_eq!(bob.stat("unknown"), 0.0);

    let before = bob.stat("bytesIn");
    let text = "x".repeat(10_000);
    ada.say(&text);
    bob.hear(&text);
    let peers = ada.done("peers", &[]).list("peers");
    assert!(peers[0].number("bytesOut") > 10_000.0 && peers[0].number("bytesIn") > 0.0);
    drop(ada);
    until("no peer", || bob.peers().is_empty().then_some(()));
    assert!(bob.stat("bytesIn") > before + 10_000.0);
}

#[test]
fn an_invitation_has_an_end_and_a_code_and_a_member_a_role() {
    let dir = Arc::new(Dir::new());
    let (mut ada, mut bob) = (Node::lasting(&dir, "ada", &[]), Node::lasting(&dir, "bob", &[]));
    let invited = ada.done("invite", &[("room", "den"), ("role", "member")]);
    let now = SystemTime::UNIX_EPOCH.elapsed().expect("after 1970").as_secs_f64();
    assert_eq!(((invited.number("expiresMs") / 1000.0 - now) / 86_400.0).round(), 7.0);
    assert!(!ada.done("invite", &[("room", "lobby")]).has("expiresMs"));
    bob.done("join", &[("room", invited.text("invitation"))]);
    bob.event("room_opened");
    for (node, role) in [(&mut ada, "owner"), (&mut bob, "member")] {
        let rooms = node.done("rooms", &[]).list("rooms");
        assert!(rooms.iter().all(|room| room.has("role") == (room.text("room") == "den")));
        assert!(rooms.iter().any(|room| room.has("role") && room.text("role") == role));
    }
    let rows = ada.done("qr", &[("text", invited.text("invitation"))]).texts("rows");
    assert!(rows.iter().all(|row| row.len() == rows.len()) && rows[0].starts_with("11111110"));
    assert_eq!(ada.ask("qr", &[("text", &"x".repeat(3000))]).text("error"), "bad_value");
}

#[test]
fn only_a_file_that_was_received_is_downloaded() {
    let dir = Arc::new(Dir::new());
    let mut ada = Node::lasting(&dir, "ada", &[]);
    let mut bob = Node::lasting(&dir, "bob", &["--bootstrap", &ada.addr]);
    ada.meets(&bob);
    bob.meets(&ada);
    let file = dir.file("note", "a".repeat(65_536) + "abc", 0o600);
    bob.done("allow", &[("peer", &ada.peer), ("rights", "files")]);
    ada.done("send_file", &[("peerId", &bob.peer), ("path", &file)]);
    let done = bob.wait("the file", |event| event.text("state") == "done");
    let mut part = |offset: u64| ask(&mut bob, "download", &format!(r#""transfer":1,"offset":{offset}"#));
    assert_eq!(part(0).text("bytes").len(), 65_536_usize.div_ceil(3) * 4);
    assert_eq!((part(65_536).text("bytes"), part(70_000).text("bytes")), ("YWJj", ""));
    fs::remove_file(done.text("path")).expect("it is there");
    std::os::unix::fs::symlink(&file, done.text("path")).expect("a link");
    assert_eq!(part(0).text("error"), "file");
    assert_eq!(ask(&mut ada, "download", r#""transfer":1"#).text("error"), "file");
}
