//! MQTT clients talk through a room, with each other and with other faces.

mod listener;
mod memory;
mod restarts;
#[cfg(feature = "quic")]
mod tls;
mod values;

use std::{io::Write as _, net::TcpStream};

use warren_lab::mqtt::{Client, QOS_1, RETAIN, packet, publish, text};

use crate::net::{Dir, Node, finish, free_port, until};

/// From `mosquitto_passwd`, for the password `secret`.
const ADA: &str = "ada:$7$101$xkTPX05GSVu+KN1F$kpGxWz06TiLda18g/z0I4FNlmKO2nhxlbg+XcUu9GiXc4N5U89z0f5Ft9q4c+F6+raZEJjodR6AuEtrjQLBiPA==\n";

struct Site {
    node: Node,
    addr: String,
}

impl Site {
    fn start(name: &str, options: &[&str]) -> Self {
        let addr = format!("127.0.0.1:{}", free_port());
        Site { node: Node::start(name, &[&["--mqtt", &addr, "--mqtt-room", "den"], options].concat()), addr }
    }

    fn login(&self, login: Option<[&str; 2]>) -> Result<Client, String> {
        Client::connect(until("the server", || TcpStream::connect(&self.addr).ok()), login)
            .map_err(|e| e.to_string())
    }

    fn client(&self) -> Client {
        self.login(None).expect("a session")
    }

    fn subscriber(&self, filter: &str) -> Client {
        self.client().subscribe(filter).expect("a subscription")
    }

    fn invitation(&mut self) -> String {
        self.node.invitation("den")
    }
}

#[test]
fn clients_of_two_nodes_and_other_faces_share_subjects() {
    let mut ada = Site::start("ada", &[]);
    let invitation = ada.invitation();
    let mut sensor = ada.client();
    sensor.publish(RETAIN, "door", b"shut").expect("a receipt without a peer");
    let mut bob = Site::start("bob", &["--room", &invitation]);
    bob.node.wait("the retained value", |event| event.text("subject") == "door");
    // The broker may get the message after standard output. An earlier subscriber then receives it as a live one.
    let retained = until("the broker has the retained value", || bob.subscriber("#").message(RETAIN).ok());
    assert_eq!(retained, "door shut");

    let mut subscribers = [ada.subscriber("n/+"), bob.subscriber("n/+")];
    let burst: Vec<u8> = (0..300).flat_map(|n| publish(QOS_1, n, &format!("n/{n}"), b"x")).collect();
    sensor.send(&burst).expect("a connection");
    for n in 0..300 {
        for subscriber in &mut subscribers {
            assert_eq!(subscriber.message(0).expect("a message"), format!("n/{n} x"));
        }
        assert_eq!(bob.node.event("data").text("subject"), format!("n/{n}"));
    }
    assert!(ada.node.stat("sent") < 10.0, "they share envelopes");
    assert_eq!(bob.node.done("history", &[("room", "den"), ("subject", "n/7")]).list("messages").len(), 1);

    for site in [&mut ada, &mut bob] {
        site.node.done("join", &[("room", "other")]);
    }
    bob.node
        .wait("a member", |event| event.text("event") == "member_joined" && event.text("room") == "other");
    for room in ["other", "den"] {
        bob.node.done("send", &[("room", room), ("subject", "n/json"), ("text", room)]);
    }
    for subscriber in &mut subscribers {
        assert_eq!(subscriber.message(0).expect("a message"), "n/json den");
    }
}

#[test]
fn the_room_is_never_a_public_one_by_accident() {
    let mut ada = Site::start("ada", &[]);
    assert_eq!(ada.login(None).err().as_deref(), Some("refused with code 3"));
    assert_eq!(ada.node.ask("join", &[("room", "den")]).text("event"), "error");
    ada.invitation();
    ada.node.program.until_logged("clients are accepted now");
    ada.client();
}

#[test]
fn only_users_with_their_passwords_connect() {
    let dir = Dir::new();
    let ada = Site::start("ada", &["--mqtt-public", "--mqtt-users", &dir.file("users", ADA, 0o600)]);
    for wrong in [None, Some(["ada", "guess"]), Some(["eve", "secret"])] {
        assert_eq!(ada.login(wrong).err().as_deref(), Some("refused with code 4"));
    }
    // Guesses whose connections have ended take no second each.
    let guess = packet(0x10, &[&text("MQTT"), &[4, 2, 0, 0], &text("")]);
    for _ in 0..60 {
        TcpStream::connect(&ada.addr).and_then(|mut socket| socket.write_all(&guess)).expect("a connection");
    }
    assert!(ada.login(Some(["ada", "secret"])).is_ok());

    let open = ["run", "--check", "--mqtt", "192.0.2.1:1883", "--mqtt-room", "den"];
    assert!(finish(&dir, &open).stderr.contains("give --mqtt-users"));
    for (content, why) in [("ada:secret\n", "line 1 is not"), ("# nobody\n", "it has no user")] {
        let ended = finish(&dir, &[&open[..], &["--mqtt-users", &dir.file("bad", content, 0o600)]].concat());
        assert!(
            ended.code == Some(2) && ended.stderr.contains(why) && !ended.stderr.contains("secret"),
            "{ended:?}"
        );
    }
}

#[test]
fn the_options_may_be_lines_of_a_file() {
    let dir = Dir::new();
    let (config, users) = (dir.path("config"), dir.path("users"));
    std::fs::write(&users, ADA).expect("a file");
    let all = format!("mqtt 0.0.0.0:1883\nmqtt-room den\nmqtt-users {users}\n");
    for (text, code) in [(all.as_str(), 0), ("mqtt 0.0.0.0:1883\nmqtt-room den\n", 2)] {
        std::fs::write(&config, text).expect("a file");
        let checked = finish(&dir, &["run", "--check", "--config", &config]);
        assert_eq!(checked.code, Some(code), "{text}: {checked:?}");
    }
}
