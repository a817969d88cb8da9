//! Ordinary bad luck with stored files: nothing of the user's is lost, and nothing private is said in public.

mod disks;
mod names;
mod returning;
mod syncs;

use std::{collections::BTreeMap, fs, path::Path, sync::Arc};

use libp2p::identity::Keypair;
use warren_sim::in_virtual_time;

use crate::{
    home::stop,
    net::{Dir, Json, LOOPBACK, Node, finish, until},
};

/// The files of a state directory that has been used for everything.
const FILES: [&str; 10] = [
    "private-rooms",
    "private-rooms.names",
    "peers",
    "clock",
    "runs",
    "web-token",
    "muted",
    "mail",
    "transfers/0",
    "rooms/history.db",
];

/// A user's machine, and a stranger in the public rooms `family` and `den`.
struct Home {
    dir: Arc<Dir>,
    stranger: Node,
}

impl Home {
    fn new() -> Self {
        let stranger = Node::start("stranger", &["--room", "family", "--room", "den"]);
        Home { dir: Arc::new(Dir::new()), stranger }
    }

    fn path(&self, name: &str) -> String {
        self.dir.path(&format!("kept/{name}"))
    }

    fn start(&self, options: &[&str]) -> Node {
        let (state, history) = (self.path(""), self.path("rooms"));
        let words = ["run", "--listen", LOOPBACK, "--bootstrap", &self.stranger.addr, "--dht", "off"];
        let files = ["--state-dir", &state, "--history", &history, "--web", "127.0.0.1:0"];
        Node::start_in(self.dir.clone(), "ada", &[&words[..], &files, options].concat())
    }

    /// Makes every file, with the private room `family` and the public room `den`.
    fn furnish(&mut self) {
        let mut ada = self.start(&["--room", "den"]);
        ada.done("invite", &[("room", "family"), ("role", "member")]);
        ada.meets(&self.stranger);
        assert!(self.change_all(&mut ada).iter().all(|answer| answer.text("event") == "ok"));
        stop(ada);
    }

    /// Gives a command for each file that commands change, and returns the answers: `invite`, `mute`, `direct`, `send_file`.
    fn change_all(&mut self, ada: &mut Node) -> [Json; 4] {
        let (absent, file) = (somebody(), self.dir.file("map", "a map", 0o600));
        let text = format!("hello {absent}");
        ada.ask("send", &[("room", "den"), ("text", &text)]);
        [
            ada.ask("invite", &[("room", &absent), ("role", "member")]),
            ada.ask("mute", &[("peerId", &somebody())]),
            ada.ask("direct", &[("peerId", &absent), ("text", "for later")]),
            ada.ask("send_file", &[("peerId", &absent), ("path", &file)]),
        ]
    }

    /// Speaks in the first room and in `family`, and checks that the stranger has heard none of it.
    fn keeps_its_secret(&mut self, ada: &mut Node) {
        ada.event_of("peer_connected", &self.stranger.peer);
        for room in [&[][..], &[("room", "family")]] {
            ada.ask("send", &[room, &[("text", "a secret")]].concat());
        }
        let rooms = ada.done("rooms", &[]).list("rooms");
        assert!(rooms[0].text("room") == "family" && rooms[0].has("private"), "{rooms:?}");
        // What was sent would be there before the connection's end.
        ada.done("disconnect", &[("peerId", &self.stranger.peer)]);
        self.stranger.event_of("peer_disconnected", &ada.peer);
        let heard = self.stranger.other_messages();
        assert!(heard.iter().all(|message| message.text("text") != "a secret"), "{heard:?}");
    }

    /// All files by their paths.
    fn files(&self) -> BTreeMap<String, Vec<u8>> {
        let entries = ["", "transfers", "rooms"].into_iter().flat_map(|dir| fs::read_dir(self.path(dir)));
        let read = |entry: fs::DirEntry| Some((entry.path().to_str()?.into(), fs::read(entry.path()).ok()?));
        entries.flatten().flatten().filter_map(read).collect()
    }
}

fn somebody() -> String {
    Keypair::generate_ed25519().public().to_peer_id().to_string()
}

/// Harms one file after the other, and runs a node that changes everything. `check` gets the file and its harmed bytes.
fn with_each_file(harm: fn(&str, &[u8]) -> Vec<u8>, check: fn(&Home, &str, &[u8], &[Json; 4])) {
    let mut home = Home::new();
    home.furnish();
    let whole = home.files();
    for name in FILES {
        fs::remove_dir_all(home.path("")).expect("removed");
        for (path, bytes) in &whole {
            fs::create_dir_all(Path::new(path).parent().expect("a directory")).expect("made");
            home.dir.file(path, bytes, 0o600);
        }
        let harmed = harm(name, &whole[&home.path(name)]);
        fs::write(home.path(name), &harmed).expect("written");
        let mut ada = home.start(&["--room", "family", "--room", "den"]);
        ada.meets(&home.stranger);
        let answers = home.change_all(&mut ada);
        home.keeps_its_secret(&mut ada);
        if name.ends_with(".db") && harmed.starts_with(b"warren") {
            assert_eq!(ada.ask("quit", &[]).text("error"), "not_stored");
            drop(ada);
        } else {
            stop(ada);
        }
        check(&home, name, &harmed, &answers);
    }
}

#[test]
fn a_file_that_is_cut_short_is_kept_and_the_node_goes_on() {
    // Of a clock, any number is a time.
    let cut = |name: &str, bytes: &[u8]| bytes[..if name == "clock" { 40 } else { bytes.len() - 3 }].to_vec();
    with_each_file(cut, |home, name, harmed, answers| {
        let is_kept =
            |(path, bytes): (&String, &Vec<u8>)| path.starts_with(&home.path(name)) && bytes == harmed;
        assert!(home.files().iter().any(is_kept), "{name} is lost");
        assert!(answers.iter().all(|answer| answer.text("event") == "ok"), "{name}: {answers:?}");
    });
}

#[test]
fn an_empty_file_does_not_keep_the_node_from_working() {
    with_each_file(
        |_, _| Vec::new(),
        |_, name, _, answers| {
            assert!(answers.iter().all(|answer| answer.text("event") == "ok"), "{name}: {answers:?}");
        },
    );
}

#[test]
fn a_file_of_a_later_version_is_left_alone_and_what_needs_it_is_refused() {
    let later = |_: &str, bytes: &[u8]| [b"warren anything 2\n", bytes].concat();
    with_each_file(later, |home, name, harmed, answers| {
        assert_eq!(fs::read(home.path(name)).expect("it is there"), harmed, "{name}");
        for (answer, file) in answers.iter().zip(["private-rooms", "muted", "mail", ""]) {
            let is_refused =
                answer.text("error") == "not_stored" && answer.text("message").contains("later warren");
            assert!(
                if file == name { is_refused } else { answer.text("event") == "ok" },
                "{name}: {answer:?}"
            );
        }
    });
}

#[test]
fn a_key_that_cannot_be_used_stops_the_node_and_stays() {
    let dir = Dir::new();
    let key = Keypair::generate_ed25519().to_protobuf_encoding().expect("encoded");
    let later = [b"warren identity 2\n", &key[..]].concat();
    for (bytes, why) in [(&key[..20], "backup"), (&[], "empty"), (&later, "later warren")] {
        let path = dir.file("identity.key", bytes, 0o600);
        let ended = finish(&dir, &["run", "--listen", LOOPBACK, "--state-dir", &dir.path("")]);
        assert!(ended.code == Some(1) && ended.stderr.contains(why), "{ended:?}");
        assert_eq!(fs::read(path).expect("it is there"), bytes);
    }
}

#[test]
fn the_history_removes_no_file_of_the_user() {
    let mut home = Home::new();
    fs::create_dir_all(home.path("rooms")).expect("made");
    let names =
        (1..=32).map(|day| format!("202612{day:02}.log")).chain(["thesis.tmp".into(), "00000000.log".into()]);
    names.for_each(|name| fs::write(home.path(&format!("rooms/{name}")), "the user's own").expect("written"));
    let before = home.files();
    home.furnish();
    let after = home.files();
    assert!(before.len() == 34 && before.iter().all(|(path, bytes)| after.get(path) == Some(bytes)));
    assert_eq!(home.start(&["--room", "den"]).done("history", &[]).list("messages").len(), 1);
}

#[test]
fn a_retained_value_outlasts_a_kill_within_seconds() {
    in_virtual_time(|| {
        let Home { dir, stranger } = Home::new();
        let history = dir.path("rooms");
        let words = ["run", "--listen", LOOPBACK, "--no-discovery", "--room", "den", "--history", &history];
        let mut ada = Node::start_in(
            dir.clone(),
            "ada",
            &[&words[..], &["--sync", "lazy", "--bootstrap", &stranger.addr]].concat(),
        );
        ada.meets(&stranger);

        for value in ["armed", "disarmed"] {
            ada.program.write(
                format!(r#"{{"cmd":"send","subject":"alarm","text":"{value}","retain":true}}"#) + "\n",
            );
            until("the value on the disk", || {
                let bytes = fs::read(format!("{history}/history.db-wal")).ok()?;
                // It counts once a frame with a commit mark has followed.
                let page = u32::from_be_bytes(*bytes.get(8..)?.first_chunk()?) as usize;
                let frames = bytes.get(32..)?.chunks_exact(24 + page);
                frames
                    .skip_while(|frame| !String::from_utf8_lossy(frame).contains(value))
                    .any(|frame| frame[4..8] != [0; 4])
                    .then_some(())
            });
        }
        drop((ada, stranger));
        let mut ada = Node::start_in(dir, "ada", &words);
        ada.program.write(concat!(r##"{"cmd":"history","subject":"#","retained":true}"##, "\n"));
        assert_eq!(ada.event("ok").list("messages")[0].text("text"), "disarmed");
    });
}
