//! Two homes, of which one stops or is killed: sessions, wills, and the state of the other one.

use std::{fs, net::TcpStream, os::unix::fs::PermissionsExt as _, sync::Arc, thread, time::Duration};

use rustix::process::Signal;
use warren_lab::mqtt::{Client, QOS_1, RETAIN, packet, publish, text};
use warren_sim::in_virtual_time;

use crate::net::{Dir, Node, free_port, until};

/// Connect flags.
const LASTING: u8 = 0;
const CLEAN: u8 = 2;
const RETAINED_WILL: u8 = 0x2c;

const FILE: &str = "state/warren/mqtt-sessions";
const JOURNAL: &str = "history/mqtt-journal";

/// A node that comes back with the same files and ports.
struct Home {
    node: Node,
    dir: Arc<Dir>,
    words: Vec<String>,
    mqtt: String,
}

impl Home {
    fn start(nick: &str, has_history: bool, options: &[&str]) -> Self {
        let (dir, mqtt) = (Arc::new(Dir::new()), format!("127.0.0.1:{}", free_port()));
        let (listen, history) = (format!("/ip4/127.0.0.1/tcp/{}", free_port()), dir.path("history"));
        let usual = [
            "run",
            "--no-discovery",
            "--listen",
            &listen,
            "--nick",
            nick,
            "--mqtt",
            &mqtt,
            "--mqtt-room",
            "den",
        ];
        let storage: &[&str] = if has_history { &["--history", &history] } else { &["--no-remember"] };
        let words = [&usual[..], options, storage].concat();
        let node = Node::start_in(dir.clone(), nick, &words);
        Home { node, dir, words: words.iter().map(|word| word.to_string()).collect(), mqtt }
    }

    fn stop(&mut self, signal: Signal) {
        self.node.program.signal(signal);
        let code = self.node.program.ends_within(Duration::from_secs(30));
        assert_eq!(code, (signal != Signal::KILL).then_some(0));
    }

    fn resume(&mut self) {
        let words: Vec<&str> = self.words.iter().map(String::as_str).collect();
        self.node = Node::start_in(self.dir.clone(), "again", &words);
    }

    /// A client, and whether its session was present. `will`: its topic and payload, as they are sent.
    fn connect(&self, name: &str, flags: u8, will: &[u8]) -> (Client, bool) {
        let hello = packet(0x10, &[&text("MQTT"), &[4, flags, 0, 0], &text(name), will]);
        until("a session", || {
            let mut client = Client::new(TcpStream::connect(&self.mqtt).ok()?).ok()?;
            let answer = client.send(&hello).and_then(|()| client.take(0x20)).ok()?;
            (answer[1] == 0).then_some((client, answer[0] == 1))
        })
    }

    fn client(&self) -> Client {
        self.connect("", CLEAN, &[]).0
    }

    fn subscriber(&self, filter: &str) -> Client {
        self.client().subscribe(filter).expect("a subscription")
    }

    /// Leaves the session `away` with a subscription.
    fn leave_session(&self, filter: &str) {
        let mut away = self.connect("away", LASTING, &[]).0.subscribe(filter).expect("a subscription");
        away.send(&[0xe0, 0]).expect("a connection");
        assert!(away.take(0).is_err(), "the broker closes the connection");
    }

    fn crash(&mut self) {
        self.stop(Signal::KILL);
        self.resume();
    }

    /// A subscriber of the states of all other homes, when that of this one is 1.
    fn watch(&self, nick: &str) -> Client {
        let up = format!("$SYS/broker/connection/{nick}/state 1");
        until("the other home", || {
            let mut client = self.subscriber("$SYS/broker/connection/#");
            // Its answer comes behind the retained value, or in place of it.
            client.send(&[0xc0, 0]).expect("a connection");
            if client.message(RETAIN).is_ok_and(|state| state == up) && client.take(0xd0).is_ok() {
                return Some(client);
            }
            // The state can take ten seconds, and each attempt costs a connection.
            thread::sleep(Duration::from_millis(200));
            None
        })
    }
}

fn homes(has_history: bool) -> [Home; 2] {
    let mut ada = Home::start("ada", has_history, &[]);
    let invitation = ada.node.done("invite", &[("room", "den"), ("role", "member")]);
    let bob = Home::start("bob", has_history, &["--room", invitation.text("invitation")]);
    ada.watch("bob");
    bob.watch("ada");
    [ada, bob]
}

fn next(client: &mut Client) -> String {
    client.message(0).expect("a message")
}

/// A command that had waited for earlier numbers would come behind a gap.
fn commands_arrive_after_each_restart(has_history: bool, signal: Signal) {
    let mut homes = homes(has_history);
    for restarted in [1, 0] {
        homes[restarted].stop(signal);
        homes[restarted].resume();
        homes[0].watch("bob");
        homes[1].watch("ada");
        for (from, to) in [(0, 1), (1, 0)] {
            let mut light = homes[to].subscriber("light");
            let command = format!("{restarted}{from}");
            homes[from].client().publish(0, "light", command.as_bytes()).expect("a receipt");
            assert_eq!(next(&mut light), format!("light {command}"));
            assert!(!homes[to].node.program.log().contains("did not arrive"));
        }
    }
}

#[test]
fn commands_arrive_after_a_clean_restart_with_history() {
    in_virtual_time(|| commands_arrive_after_each_restart(true, Signal::TERM));
}

#[test]
fn commands_arrive_after_a_kill_without_history() {
    in_virtual_time(|| commands_arrive_after_each_restart(false, Signal::KILL));
}

fn a_session_gets_all_once_and_in_order(has_history: bool) {
    let [mut ada, bob] = homes(has_history);
    let mut recorder = ada.connect("recorder", LASTING, &[]).0.subscribe("event").expect("a subscription");
    recorder.send(&[0xe0, 0]).expect("a connection");
    assert!(recorder.read(&mut [0]).is_err(), "it is away");
    let (mut witness, mut sensor) = (ada.subscriber("event"), bob.client());
    ada.client().publish(0, "event", b"local secret").expect("a receipt");
    sensor.publish(0, "event", b"before").expect("a receipt");
    assert_eq!([next(&mut witness), next(&mut witness)], ["event local secret", "event before"]);
    ada.stop(Signal::TERM);
    let file = ada.dir.path(FILE);
    assert_eq!(fs::metadata(&file).expect("a file").permissions().mode() & 0o777, 0o600);
    assert!(!String::from_utf8_lossy(&fs::read(&file).expect("a file")).contains("secret"));
    for flags in [0, RETAIN, RETAIN] {
        sensor.publish(flags, "event", &[b'0' + flags]).expect("a receipt");
    }
    ada.resume();
    let (mut recorder, is_present) = ada.connect("recorder", LASTING, &[]);
    assert!(is_present);
    sensor.publish(0, "event", b"after").expect("a receipt");
    for payload in ["local secret", "before", "0", "1", "1", "after"] {
        assert_eq!(next(&mut recorder), format!("event {payload}"));
    }
    ada.stop(Signal::KILL);
    ada.resume();
    assert_eq!(
        ada.connect("recorder", LASTING, &[]).1,
        has_history,
        "only the journal is read after a crash"
    );
}

#[test]
fn a_session_outlasts_a_restart_with_history() {
    a_session_gets_all_once_and_in_order(true);
}

#[test]
fn a_session_outlasts_a_restart_without_history() {
    a_session_gets_all_once_and_in_order(false);
}

#[test]
fn a_session_outlasts_kills_with_all_that_was_acknowledged() {
    in_virtual_time(|| {
        let [mut ada, bob] = homes(true);
        ada.leave_session("event");
        ada.crash();
        let (mut sensor, payload) = (ada.client(), |n: usize| format!("secret {n} {}", "x".repeat(7000)));
        // More than the journal takes before it is written anew, and more than the file of a clean stop does.
        let burst = (0..200).map(|n| publish(QOS_1, n, "event", payload(n).as_bytes()));
        sensor.send(&Vec::from_iter(burst).concat()).expect("a connection");
        (0..200).for_each(|_| drop(sensor.take(0x40).expect("a receipt")));
        ada.stop(Signal::KILL);
        assert!(
            !String::from_utf8_lossy(&fs::read(ada.dir.path(JOURNAL)).expect("a file")).contains("secret")
        );
        bob.client().publish(0, "event", payload(200).as_bytes()).expect("a receipt");
        ada.resume();
        ada.stop(Signal::TERM);
        ada.resume();
        let mut recorder = ada.connect("away", LASTING, &[]).0;
        (0..=200).for_each(|n| assert!(next(&mut recorder) == format!("event {}", payload(n)), "{n}"));
        // Its commit has the acknowledgements, too.
        let _recorder = recorder.subscribe("other").expect("a subscription");
        ada.crash();
        let mut recorder = ada.connect("away", LASTING, &[]).0;
        bob.client().publish(0, "other", b"last").expect("a receipt");
        assert_eq!(next(&mut recorder), "other last");
    });
}

#[test]
fn a_message_with_qos_2_that_is_repeated_after_a_kill_is_published_once() {
    let mut ada = Home::start("ada", true, &["--mqtt-public"]);
    ada.leave_session("coin");
    for flags in [4, 4 | 8] {
        let mut meter = ada.connect("meter", LASTING, &[]).0;
        meter.send(&publish(flags, 0, "coin", b"1")).and_then(|()| meter.take(0x50)).expect("a receipt");
        ada.crash();
    }
    ada.client().publish(0, "coin", b"2").expect("a receipt");
    let mut recorder = ada.connect("away", LASTING, &[]).0;
    assert_eq!([next(&mut recorder), next(&mut recorder)], ["coin 1", "coin 2"]);
}

#[test]
fn a_journal_is_written_anew_after_a_failure_and_set_aside_if_it_is_damaged() {
    let mut ada = Home::start("ada", true, &["--mqtt-public"]);
    let file = ada.dir.path(JOURNAL);
    ada.client().publish(0, "note", b"for nobody").expect("a receipt");
    assert!(fs::metadata(&file).is_err(), "clean sessions write nothing");
    ada.leave_session("note");
    fs::remove_file(&file).expect("a file");
    ada.client().publish(0, "note", b"kept").expect("a receipt");
    ada.node.program.until_logged("cannot be written");
    let _late = ada.connect("late", LASTING, &[]);
    ada.stop(Signal::KILL);
    let mut bytes = fs::read(&file).expect("a file");
    *bytes.last_mut().expect("a commit") ^= 1;
    fs::write(&file, &bytes).expect("a file");
    ada.resume();
    assert_eq!(next(&mut ada.connect("away", LASTING, &[]).0), "note kept");
    assert_eq!(fs::read(format!("{file}.damaged")).expect("a copy"), bytes);
}

#[test]
fn messages_behind_damage_in_the_journal_come_from_the_history() {
    let mut ada = Home::start("ada", true, &["--mqtt-public"]);
    let file = ada.dir.path(JOURNAL);
    ada.leave_session("note");
    let sound = fs::read(&file).expect("a file").len();
    for note in ["1", "2", "3"] {
        ada.client().publish(0, "note", note.as_bytes()).expect("a receipt");
    }
    ada.stop(Signal::KILL);
    let mut bytes = fs::read(&file).expect("a file");
    bytes[sound + 10] ^= 1;
    fs::write(&file, &bytes).expect("a file");
    ada.resume();
    let mut away = ada.connect("away", LASTING, &[]).0;
    assert_eq!([(); 3].map(|()| next(&mut away)), ["note 1", "note 2", "note 3"]);
}

#[test]
fn a_device_that_has_moved_stays_online_when_its_former_home_stops() {
    let [ada, mut bob] = homes(false);
    let mut heirs = [&ada, &bob].map(|home| home.subscriber("plug"));
    let [_former, present] = [&bob, &ada].map(|home| {
        let mut plug =
            home.connect("plug", CLEAN | RETAINED_WILL, &[text("plug"), text("offline")].concat()).0;
        plug.publish(RETAIN, "plug", b"online").expect("a receipt");
        heirs.iter_mut().for_each(|heir| assert_eq!(next(heir), "plug online"));
        plug
    });
    let mut state = ada.watch("bob");
    bob.stop(Signal::TERM);
    next(&mut state);
    let mut heir = ada.subscriber("plug");
    assert_eq!(heir.message(RETAIN).expect("a value"), "plug online");
    drop(present);
    assert_eq!(next(&mut heir), "plug offline");
}

#[test]
fn a_stop_that_cannot_save_the_sessions_fails() {
    let mut ada = Home::start("ada", false, &["--mqtt-public"]);
    ada.connect("recorder", LASTING, &[]);
    fs::create_dir(ada.dir.path(FILE)).expect("in the way");
    ada.node.program.signal(Signal::TERM);
    assert_eq!(ada.node.program.ends_within(crate::net::PATIENCE), Some(1));
}

#[test]
fn a_damaged_file_of_sessions_is_set_aside_and_a_later_one_is_left_alone() {
    let mut ada = Home::start("ada", false, &["--mqtt-public"]);
    let (file, later) = (ada.dir.path(FILE), b"warren mqtt sessions 2\n");
    ada.connect("recorder", LASTING, &[]);
    ada.stop(Signal::TERM);
    let mut bytes = fs::read(&file).expect("a file");
    bytes.pop();
    for (bytes, warning, kept) in
        [(&bytes[..], "is damaged", format!("{file}.damaged")), (later, "of a later warren", file.clone())]
    {
        fs::write(&file, bytes).expect("a file");
        ada.resume();
        assert!(!ada.connect("recorder", LASTING, &[]).1);
        ada.node.program.until_logged(warning);
        ada.stop(Signal::TERM);
        assert_eq!(fs::read(kept).expect("a file"), bytes);
    }
}

#[test]
fn a_home_that_ends_sends_its_wills_and_shows_as_gone_until_it_is_back() {
    in_virtual_time(|| {
        let [ada, mut bob] = homes(false);
        let mut state = ada.watch("bob");
        for way in ["signal", "quit", "kill"] {
            let mut heirs = [&ada, &bob].map(|home| home.subscriber(way));
            let _device =
                bob.connect("device", CLEAN | RETAINED_WILL, &[text(way), text("offline")].concat());
            match way {
                "quit" => bob.node.program.write("{\"cmd\":\"quit\"}\n"),
                _ => bob.node.program.signal(if way == "kill" { Signal::KILL } else { Signal::TERM }),
            }
            for heir in heirs.iter_mut().filter(|_| way != "kill") {
                assert_eq!(next(heir), format!("{way} offline"));
            }
            assert_eq!(next(&mut state), "$SYS/broker/connection/bob/state 0");
            bob.node.program.ends_within(Duration::from_secs(30));
            bob.resume();
            assert_eq!(next(&mut state), "$SYS/broker/connection/bob/state 1");
            bob.watch("ada");
        }
    });
}

#[test]
fn a_queued_large_payload_outlasts_a_restart_beside_a_history_and_is_a_warning_otherwise() {
    let payload = "x".repeat(20_000);
    for has_history in [true, false] {
        let mut home = Home::start("ada", has_history, &["--mqtt-public"]);
        home.leave_session("note");
        home.client().publish(0, "note", payload.as_bytes()).expect("a receipt");
        home.stop(Signal::TERM);
        if has_history {
            assert!(!home.node.program.log().contains("queued large"));
            home.resume();
            assert_eq!(next(&mut home.connect("away", LASTING, &[]).0), format!("note {payload}"));
        } else {
            home.node.program.until_logged("1 queued large payloads are lost");
        }
    }
}

#[test]
fn a_session_gets_what_was_published_while_its_file_could_not_be_read() {
    let mut home = Home::start("ada", true, &["--mqtt-public"]);
    home.leave_session("t");
    home.stop(Signal::TERM);
    let (file, away) = (home.dir.path(FILE), home.dir.path("away"));
    fs::rename(&file, &away).and_then(|()| fs::create_dir(&file)).expect("blocked");
    home.resume();
    home.client().publish(0, "t", b"earlier run").expect("a receipt");
    home.stop(Signal::TERM);
    home.resume();
    home.client().publish(0, "t", b"this run").expect("a receipt");
    fs::remove_dir(&file).and_then(|()| fs::rename(&away, &file)).expect("back");
    until("no fault stands", || home.node.done("status", &[]).list("faults").is_empty().then_some(()));
    let mut client = home.connect("away", LASTING, &[]).0;
    assert_eq!([next(&mut client), next(&mut client)], ["t earlier run", "t this run"]);
}
