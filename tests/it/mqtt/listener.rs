//! What users bring from mosquitto: older protocols, bridges, WebSocket, password files and ACL files.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
};

use rustix::process::Signal;
use warren_lab::mqtt::{QOS_1, RETAIN, packet, publish, subscribe, text};

use super::{ADA, Site};
use crate::net::{Dir, Node, PATIENCE, finish, free_port, until};

/// From `mosquitto_passwd -H sha512`, for the password `secret`.
const BOB: &str = "bob:$6$2QaR7FcmQvjlZIBF$fmSplY0qN/iCJB0evVEHb17OX2PEsVVNaMiVDQXMv5o6Yw16E2GQ5Ln0FDkcyopHC/mbdJAv/SoJj8pli3kCVQ==";

/// Another hash of Ada's password.
const ADA_AGAIN: &str = "ada:$7$101$Ii0Gnj0tdf9gyzx3$3Yt5efc+IYi2ER0ScfkCMsxGXZx2PeoVdHNxvZzcqPUfpeMSj8IoHKQdTdVb51aYhiIkRo3XPbefkGwWzyH+qw==";

const ACCEPTED: [u8; 4] = [0x20, 2, 0, 0];
const GRANTED: [u8; 5] = [0x90, 3, 0, 1, 1];
const RECEIPT: [u8; 4] = [0x40, 2, 0, 1];
const PING: [u8; 2] = [0xc0, 0];
const PONG: [u8; 2] = [0xd0, 0];

/// A connection on which a test names each byte.
struct Wire(TcpStream);

impl Wire {
    fn open(site: &Site) -> Self {
        let socket = until("the server", || TcpStream::connect(&site.addr).ok());
        socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        Wire(socket)
    }

    /// A lasting session of MQTT 3.1.1. The password is `secret`.
    fn session(site: &Site, client: &str, user: &str, is_present: bool) -> Self {
        let mut wire = Wire::open(site);
        let hello =
            packet(0x10, &[&text("MQTT"), &[4, 0xc0, 0, 0], &text(client), &text(user), &text("secret")]);
        wire.talk(&hello, &[0x20, 2, is_present.into(), 0]);
        wire
    }

    #[track_caller]
    fn talk(&mut self, sent: &[u8], expected: &[u8]) {
        self.0.write_all(sent).expect("a connection");
        let mut got = vec![0; expected.len()];
        self.0.read_exact(&mut got).expect("an answer");
        assert_eq!(got.escape_ascii().to_string(), expected.escape_ascii().to_string());
    }

    /// All that arrives before the end.
    fn rest(mut self) -> Vec<u8> {
        let mut rest = Vec::new();
        self.0.read_to_end(&mut rest).expect("an end");
        rest
    }

    /// Asks for a WebSocket with these further lines, and returns the answer.
    fn upgrade(&mut self, lines: &str) -> String {
        let request = "GET /mqtt HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\
                       Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n";
        write!(self.0, "{request}{lines}\r\n").expect("a connection");
        let (mut head, mut byte) = (String::new(), [0]);
        while !head.ends_with("\r\n\r\n") {
            self.0.read_exact(&mut byte).expect("an answer");
            head.push(byte[0].into());
        }
        head
    }

    /// These bytes come next, in binary frames of any size.
    #[track_caller]
    fn expect_frames(&mut self, expected: &[u8]) {
        let mut got = Vec::new();
        while got.len() < expected.len() {
            let mut header = [0; 2];
            self.0.read_exact(&mut header).expect("a frame");
            assert_eq!(header[0], 0x82);
            let mut length = u64::from(header[1]);
            if length == 126 {
                self.0.read_exact(&mut header).expect("a length");
                length = u16::from_be_bytes(header).into();
            }
            (&self.0).take(length).read_to_end(&mut got).expect("a payload");
        }
        assert!(got == expected, "{got:?}");
    }
}

/// A client's frame.
fn frame(first: u8, payload: &[u8]) -> Vec<u8> {
    let mask = [1, 2, 3, 4];
    let length = match payload.len() {
        short @ ..126 => vec![0x80 | short as u8],
        long @ ..0x1_0000 => [&[0xfe][..], &(long as u16).to_be_bytes()].concat(),
        longer => [&[0xff][..], &(longer as u64).to_be_bytes()].concat(),
    };
    let masked: Vec<u8> = payload.iter().zip(mask.iter().cycle()).map(|(byte, mask)| byte ^ mask).collect();
    [&[first][..], &length, &mask, &masked].concat()
}

/// The CONNECT of a clean session without a user.
fn hello(level: u8, client: &str) -> Vec<u8> {
    let protocol = if level & 0x7f == 3 { "MQIsdp" } else { "MQTT" };
    packet(0x10, &[&text(protocol), &[level, 2, 0, 0], if level == 5 { &[0] } else { &[] }, &text(client)])
}

/// Reads the CONNACK of MQTT 5, whatever its properties are.
fn connect_v5(site: &Site, hello: &[u8]) -> Wire {
    let (mut wire, mut length) = (Wire::open(site), [0]);
    wire.talk(hello, &[0x20]);
    wire.0.read_exact(&mut length).expect("a length");
    let mut body = vec![0; length[0].into()];
    wire.0.read_exact(&mut body).expect("a CONNACK");
    assert_eq!(body[1], 0);
    wire
}

#[test]
fn a_client_of_mqtt_3_1_is_served() {
    let ada = Site::start("ada", &["--mqtt-public"]);
    let lasting = packet(0x10, &[&text("MQIsdp"), &[3, 0, 0, 0], &text("old")]);
    let mut old = Wire::open(&ada);
    old.talk(&lasting, &ACCEPTED);
    // A SUBSCRIBE that is marked as repeated.
    old.talk(&packet(0x8a, &[&[0, 1], &text("t"), &[1]]), &GRANTED);
    let mut again = Wire::open(&ada);
    again.talk(&lasting, &ACCEPTED);
    ada.client().publish(0, "t", b"x").expect("a receipt");
    again.talk(&[], &publish(QOS_1, 0, "t", b"x"));

    Wire::open(&ada).talk(&hello(3, ""), &[0x20, 2, 0, 2]);
    Wire::open(&ada).talk(&hello(6, "new"), &[0x20, 2, 0, 1]);
}

#[test]
fn a_bridge_gets_no_echo_and_the_retain_flag_as_published() {
    let ada = Site::start("ada", &["--mqtt-public"]);
    for (level, filter) in [(0x83, "a"), (0x84, "b")] {
        let mut bridge = Wire::open(&ada);
        bridge.talk(&hello(level, filter), &ACCEPTED);
        bridge.talk(&subscribe(filter), &GRANTED);
        bridge.talk(&publish(QOS_1, 0, filter, b"own"), &RECEIPT);
        ada.client().publish(RETAIN, filter, b"other").expect("a receipt");
        bridge.talk(&[], &publish(QOS_1 | RETAIN, 0, filter, b"other"));
    }
}

#[test]
fn an_expiry_of_zero_and_a_long_response_topic_reach_another_node() {
    let mut ada = Site::start("ada", &[]);
    let invitation = ada.invitation();
    let mut bob = Site::start("bob", &["--room", &invitation]);
    ada.client().publish(RETAIN, "first", b"x").expect("a receipt");
    bob.node.wait("the retained value", |event| event.text("subject") == "first");
    let (mut sender, mut receiver) = (connect_v5(&ada, &hello(5, "s")), connect_v5(&bob, &hello(5, "r")));
    receiver.talk(&packet(0x82, &[&[0, 1, 0], &text("t"), &[0]]), &[0x90, 4, 0, 1, 0, 0]);
    let long = packet(0x30, &[&text("t"), &[0xaf, 2, 8], &text(&"r".repeat(300)), b"two"]);
    sender.talk(&[packet(0x30, &[&text("t"), &[5, 2, 0, 0, 0, 0], b"one"]), long.clone()].concat(), &[]);
    receiver.talk(&[], &[packet(0x30, &[&text("t"), &[0], b"one"]), long].concat());
}

#[test]
fn a_password_file_is_read_as_mosquitto_reads_it() {
    let dir = Dir::new();
    let crowd: String = (0..3000).map(|n| ADA.replacen("ada", &format!("user{n}"), 1)).collect();
    let ada = ADA.trim().replace(':', " : ");
    let file = dir.file("users", format!("\u{feff}{BOB} \r\n\r\n \t\n # note: x\n{crowd}  {ada}\t"), 0o600);
    let site = Site::start("ada", &["--mqtt-public", "--mqtt-users", &file]);
    for user in ["bob", "user2999", "ada"] {
        assert_eq!(site.login(Some([user, "secret"])).err(), None, "{user}");
    }
    assert_eq!(site.login(Some(["bob", "guess"])).err().as_deref(), Some("refused with code 4"));
}

#[cfg(feature = "default")]
#[test]
fn passwords_and_rights_hold_however_their_files_are_saved() {
    let users = crate::saved::ways(&format!("{BOB} # the boiler\u{a0}\n  \n{ADA}"));
    let rules = crate::saved::ways("User bob # the boiler\nTopic READ open/# # all of it\n");
    for (users, rules) in users.iter().zip(&rules) {
        let dir = Dir::new();
        let (users, acl) = (dir.file("users", users, 0o600), dir.file("acl", rules, 0o600));
        let site = Site::start("ada", &["--mqtt-public", "--mqtt-users", &users, "--mqtt-acl", &acl]);
        assert_eq!(site.login(Some(["ada", "secret"])).err(), None);
        let mut bob = Wire::session(&site, "b", "bob", false);
        bob.talk(&subscribe("open/a"), &GRANTED);
    }
}

#[test]
fn a_bad_line_is_refused_with_its_place_and_a_remedy() {
    let dir = Dir::new();
    let check = |option, content: &str| {
        let file = dir.file("bad", content, 0o600);
        let ended = finish(
            &dir,
            &["run", "--check", "--mqtt", "127.0.0.1:1883", "--mqtt-room", "den", option, &file],
        );
        assert!(
            ended.code == Some(2) && ended.stderr.contains(&file) && ended.stderr.contains("line 2"),
            "{ended:?}"
        );
        ended.stderr
    };
    for hash in ["$argon2id$v=19$m=19456,t=2,p=1$c2FsdA$aGFzaA", "hunter2", "$6$c2FsdA==$aGFzaA=="] {
        let error = check("--mqtt-users", &format!("{ADA}eve:{hash}\n"));
        let remedy = format!("mosquitto_passwd -H sha512-pbkdf2 '{}' 'eve'", dir.path("bad"));
        assert!(error.contains(&remedy) && !error.contains(hash), "{error}");
    }
    for line in ["topic rw a", "topic read a/#/b", "topic", "user", "topics read a"] {
        assert!(check("--mqtt-acl", &format!("topic a\n{line}\n")).contains(&format!("'{line}'")));
    }
    for (line, cause) in [
        (r#"topic deny "home/safe""#, "quotes"),
        ("topic deny 'home/safe/#'", "quotes"),
        ("pattern deny home/“safe”", "quotes"),
        (r#"user "ada""#, "quotes"),
        ("topic deny", "missing"),
        ("topic deny home/*", "no wildcard"),
        ("topic deny home/safe/", "'/#'"),
        ("topic deny home/safe/ #", "'/#'"),
        ("topic deny home/%u/key", "'pattern' line"),
        ("pattern deny home/%U/key", "%u for the user"),
        ("topic deny write home/safe", "one of read"),
        ("topic read home/safe deny", "one of read"),
        ("topic deny home/safe home/door", "a line for each"),
        ("topic deny home/safe, shed/door", "a line for each"),
        ("topic deny home/safe;", "punctuation"),
        ("topic deny home/safe // the code", "comment"),
        ("topic deny home/sa\u{200b}fe", "invisible"),
        ("pattern deny a", "'topic' lines win"),
    ] {
        let error = check("--mqtt-acl", &format!("topic a\n{line}\n"));
        assert!(error.contains(cause), "{error}");
    }
    for (line, cause) in [
        ("eve hunter2".to_owned(), "no colon"),
        (ADA.replacen("ada", r#""eve""#, 1), "quotes"),
        (ADA.replacen("ada", "e\u{200b}ve", 1), "invisible"),
        (ADA.to_owned(), "earlier line"),
    ] {
        let error = check("--mqtt-users", &format!("{ADA}{line}"));
        assert!(error.contains(cause) && !error.contains("hunter2"), "{error}");
    }
}

#[test]
#[cfg(feature = "default")]
fn no_error_in_a_file_quotes_a_password() {
    let dir = Dir::new();
    let password = crate::secrets::Planted::password(&mut fastrand::Rng::with_seed(1));
    for form in
        ["@", "eve:@", "eve @", "eve @:x", "eve=@:", "'eve' '@:'", "eve\t@:", "user ada @", "password @"]
    {
        let file = dir.file("bad", form.replace('@', &password.input), 0o600);
        let users = dir.file("users", ADA, 0o600);
        for options in [&["--mqtt-users", &file][..], &["--mqtt-users", &users, "--mqtt-acl", &file]] {
            let broker = ["run", "--check", "--mqtt", "127.0.0.1:1883", "--mqtt-room", "den"];
            let ended = finish(&dir, &[&broker, options].concat());
            assert!(ended.code == Some(2) && ended.stderr.contains("line 1"), "{ended:?}");
            password.assert_absent(&ended.stderr);
        }
    }
}

#[test]
fn a_denial_has_to_apply_to_a_user_but_a_removed_user_may_keep_its_lines() {
    let dir = Dir::new();
    let users = dir.file("users", ADA, 0o600);
    for (rules, cause) in [
        (
            "topic deny home/safe\nuser ada\ntopic #\n",
            Some("line 1, 'topic deny home/safe': before the first"),
        ),
        ("user Ada\ntopic deny home/safe\n", Some("line 1, 'user Ada': --mqtt-users has no such user")),
        ("user ada, bob\ntopic deny home/safe\n", Some("it has 'ada'")),
        ("user ada\ntopic #\nuser aad\ntopic deny home/safe\n", Some("line 4")),
        ("pattern home/#\nuser guest\ntopic deny home/safe\n", Some("no user 'guest'")),
        ("user ada\ntopic #\nuser guest\ntopic home/#\ntopic deny home/safe\n", None),
        ("topic read $SYS/#\nuser ada\ntopic #\ntopic deny zigbee2mqtt/Ada's room/set\n", None),
    ] {
        let acl = dir.file("acl", rules, 0o600);
        let broker = ["run", "--check", "--mqtt", "127.0.0.1:1883", "--mqtt-room", "den"];
        let ended = finish(&dir, &[&broker[..], &["--mqtt-users", &users, "--mqtt-acl", &acl]].concat());
        assert_eq!(ended.code, Some(if cause.is_some() { 2 } else { 0 }), "{rules}: {ended:?}");
        assert!(ended.stderr.contains(cause.unwrap_or_default()), "{ended:?}");
    }
}

#[test]
fn a_reload_takes_a_good_password_file_and_disconnects_who_is_gone() {
    let dir = Dir::new();
    let file = dir.file("users", format!("{ADA}{BOB}\n"), 0o600);
    let mut site = Site::start("ada", &["--mqtt-public", "--mqtt-users", &file]);
    let [mut ada, mut bob] = ["ada", "bob"].map(|user| Wire::session(&site, user, user, false));

    fs::write(&file, format!("cy:plain\n{ADA}{BOB}\n")).expect("a file");
    assert_eq!(site.node.ask("reload", &[]).text("event"), "error");
    site.node.program.until_logged("line 1 is not a user");
    bob.talk(&PING, &PONG);

    fs::write(&file, format!("{}{ADA_AGAIN}\n", ADA.replacen("ada", "cy", 1))).expect("a file");
    site.node.program.signal(Signal::HUP);
    assert_eq!(bob.rest(), b"");
    site.node.program.until_logged("changed: mqtt-users");
    ada.talk(&PING, &PONG);
    Wire::session(&site, "ada", "cy", false);
    Wire::session(&site, "ada", "ada", true);
    assert_eq!(site.login(Some(["bob", "secret"])).err().as_deref(), Some("refused with code 4"));
}

#[test]
fn a_reload_for_another_address_leaves_the_passwords_in_force() {
    let dir = Dir::new();
    let (addr, users) = (format!("127.0.0.1:{}", free_port()), dir.file("users", ADA, 0o600));
    let config = dir.file("config", format!("mqtt {addr}\nmqtt-users {users}\n"), 0o600);
    let node = Node::start("ada", &["--config", &config, "--mqtt-room", "den", "--mqtt-public"]);
    let mut site = Site { node, addr };
    fs::write(&config, "mqtt 127.0.0.1:1\n").expect("a file");
    site.node.done("reload", &[]);
    assert_eq!(site.login(None).err().as_deref(), Some("refused with code 4"));
}

#[test]
fn a_deleted_user_is_disconnected_whatever_else_is_wrong() {
    // The file `users` without Bob, a further line of the configuration, and whether Ada stays.
    for (users, line, is_ada_listed) in [
        (Some(ADA.to_owned()), "dance", true),
        (Some(ADA.to_owned()), "room-file /nonexistent/rooms", true),
        (Some(ADA.to_owned()), "mqtt 127.0.0.1:1", true),
        (Some(format!("cy:plain\n{ADA}")), "", true),
        (Some(String::new()), "", false),
        (None, "", false),
    ] {
        let dir = Dir::new();
        let addr = format!("127.0.0.1:{}", free_port());
        let file = dir.file("users", format!("{ADA}{BOB}\n"), 0o600);
        let lines = format!("mqtt {addr}\nmqtt-users {file}\nmqtt-room den\nmqtt-public\n");
        let node = Node::start("ada", &["--config", &dir.file("config", &lines, 0o600)]);
        let mut site = Site { node, addr };
        let [mut ada, bob] = ["ada", "bob"].map(|user| Wire::session(&site, user, user, false));
        users.map_or_else(|| fs::remove_file(&file), |users| fs::write(&file, users)).expect("a file");
        dir.file("config", lines + line, 0o600);
        site.node.ask("reload", &[]);
        assert_eq!(bob.rest(), b"", "{line}");
        assert!(!site.node.done("status", &[]).list("faults").is_empty(), "{line}");
        if is_ada_listed {
            ada.talk(&PING, &PONG);
        } else {
            assert_eq!(ada.rest(), b"");
            assert_eq!(site.login(None).err().as_deref(), Some("refused with code 4"));
        }
    }
}

#[test]
fn a_broker_that_is_deleted_from_the_configuration_admits_nobody_until_it_is_back() {
    let dir = Dir::new();
    let addr = format!("127.0.0.1:{}", free_port());
    let lines = format!("mqtt {addr}\nmqtt-room den\nmqtt-public\n");
    let node = Node::start("ada", &["--config", &dir.file("config", &lines, 0o600)]);
    let mut site = Site { node, addr };
    let client = Wire::session(&site, "a", "ada", false);
    dir.file("config", "room den", 0o600);
    site.node.done("reload", &[]);
    assert_eq!(client.rest(), b"");
    assert_eq!(site.login(None).err().as_deref(), Some("refused with code 4"));
    dir.file("config", lines, 0o600);
    site.node.done("reload", &[]);
    site.client();
}

#[test]
fn an_acl_with_an_error_loses_its_deleted_topics_and_grants_no_new_ones() {
    let dir = Dir::new();
    let acl = dir.file("acl", "user bob\ntopic kept/#\ntopic deleted\ntopic deny kept/secret\n", 0o600);
    let users = dir.file("users", BOB, 0o600);
    let mut site = Site::start("ada", &["--mqtt-public", "--mqtt-users", &users, "--mqtt-acl", &acl]);
    let mut bob = Wire::session(&site, "b", "bob", false);
    dir.file("acl", "user bob\ntopic kept/#\ntopic new\ntopic deny kept/secret/*\n", 0o600);
    assert!(site.node.ask("reload", &[]).text("message").contains("line 4"));
    bob.talk(&subscribe("#"), &GRANTED);
    let sent = ["deleted", "new", "kept/secret", "kept/open"].map(|topic| publish(0, 0, topic, b"x"));
    bob.talk(&sent.concat(), &sent[3]);
}

#[test]
fn the_acl_holds_for_messages_retained_values_wills_and_queues() {
    let dir = Dir::new();
    let rules = "user ada\ntopic #\nuser bob\ntopic read open/#\ntopic deny open/not\n";
    let (acl, users) = (dir.file("acl", rules, 0o600), dir.file("users", format!("{ADA}{BOB}"), 0o600));
    let mut site = Site::start("ada", &["--mqtt-public", "--mqtt-users", &users, "--mqtt-acl", &acl]);
    let mut ada = site.login(Some(["ada", "secret"])).expect("a session");
    for topic in ["closed", "open/not", "open/old"] {
        ada.publish(RETAIN, topic, b"x").expect("a receipt");
    }
    let mut bob = Wire::session(&site, "b", "bob", false);
    bob.talk(&subscribe("open/not"), &[0x90, 3, 0, 1, 0x80]);
    bob.talk(&subscribe("#"), &[&GRANTED[..], &publish(QOS_1 | RETAIN, 0, "open/old", b"x")].concat());
    bob.talk(&RECEIPT, &[]);

    // Bob's messages and his will would reach Bob.
    bob.talk(&publish(QOS_1 | RETAIN, 0, "open/old", b""), &RECEIPT);
    let will = [&[0][..], &text("open/will"), &text("x"), &text("bob"), &text("secret")].concat();
    let mut dying =
        connect_v5(&site, &packet(0x10, &[&text("MQTT"), &[5, 0xc6, 0, 0, 0], &text("w"), &will]));
    dying.talk(&packet(0x34, &[&text("open/x"), &[0, 1, 0]]), &[0x50, 3, 0, 1, 0x87]);
    dying.talk(&[0xe0, 1, 4], &[]);
    assert_eq!(dying.rest(), b"");
    site.node.program.until_logged("may not publish to 'open/will'");
    bob.talk(&[0xe0, 0], &[]);
    assert_eq!(bob.rest(), b"");

    for topic in ["closed", "open/revoked", "open/kept"] {
        ada.publish(0, topic, b"x").expect("a receipt");
    }
    fs::write(&acl, format!("{rules}topic deny open/revoked\n")).expect("a file");
    site.node.done("reload", &[]);
    let mut bob = Wire::session(&site, "b", "bob", true);
    bob.talk(&[], &[&[0x32, 14][..], &text("open/kept")].concat());
}

#[test]
fn packets_cross_the_frames_of_a_websocket() {
    let ada = Site::start("ada", &["--mqtt-public"]);
    let mut page = Wire::open(&ada);
    let answer = page.upgrade("Sec-WebSocket-Protocol: chat, mqttv3.1, mqtt\r\n");
    assert!(answer.contains("Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\nSec-WebSocket-Protocol: mqttv3.1\r\n"));
    let bytes = [hello(4, "page"), subscribe("t")].concat();
    page.talk(&[frame(0x02, &bytes[..1]), frame(0x89, b"?")].concat(), &[0x8a, 1, b'?']);
    page.talk(&[frame(0x80, &bytes[1..20]), frame(0x82, &bytes[20..])].concat(), &[]);
    page.expect_frames(&[&ACCEPTED[..], &GRANTED].concat());

    let many = publish(0, 0, "t", &[7; 9000]).repeat(10);
    page.talk(&frame(0x82, &many), &[]);
    page.expect_frames(&many);
    page.talk(&frame(0x88, &[3, 0xe8]), &[0x88, 2, 3, 0xe8]);
}

#[test]
fn a_page_from_afar_needs_a_password_or_its_origin_named() {
    let dir = Dir::new();
    let open = Site::start("ada", &["--mqtt-public", "--allow-origin", "https://home.example"]);
    let guarded = Site::start("bob", &["--mqtt-public", "--mqtt-users", &dir.file("users", ADA, 0o600)]);
    for (site, origin, status) in [
        (&open, "https://far.example", "403"),
        (&open, "null", "403"),
        (&open, "https://home.example", "101"),
        (&open, "http://localhost:8123", "101"),
        (&guarded, "https://far.example", "101"),
    ] {
        let answer = Wire::open(site).upgrade(&format!("Origin: {origin}\r\n"));
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{origin}: {answer}");
    }
    open.node.program.until_logged("see --allow-origin");
}
