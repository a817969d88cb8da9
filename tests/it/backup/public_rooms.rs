//! Neither a restore nor a blank file of options leads a node into a public room that its user has not chosen.

use std::{collections::BTreeSet, fs, sync::Arc};

use fastrand::Rng;
use warren_base::testing::effort;

use super::done;
use crate::{
    home::{RUN, stop},
    net::{Dir, Ended, Node, Program, finish, free_port, quiet, until, warren},
    pty::terminal,
};

const ROOMS: [&str; 4] = ["family", "den", "square", "lobby"];

/// What a power cut or an editor leaves of a file.
const BLANKS: [&[u8]; 6] = [b"", &[0; 4096], b" \r\n\t\n", b"\xef\xbb\xbf", b"\xff\xfe", &[0xff; 512]];

type Rooms = BTreeSet<&'static str>;

/// The oracle: what the user has done, as far as the node's state can know it.
#[derive(Clone, Default, Debug)]
struct Choices {
    public: Rooms,
    private: Rooms,
}

/// One user's node over a life of joins, backups, restores and blank files, and a stranger in all public rooms.
struct Story {
    rng: Rng,
    dir: Arc<Dir>,
    /// The state directory: the default one, or one that only the node's option names.
    state: String,
    stranger: Node,
    choices: Choices,
    backups: Vec<Choices>,
    is_restored: bool,
    /// What has happened, for the report of a failure.
    steps: Vec<String>,
}

impl Story {
    fn new(seed: u64) -> Self {
        let dir = Arc::new(Dir::new());
        Story {
            rng: Rng::with_seed(seed),
            state: dir.path(if seed.is_multiple_of(2) { "state/warren" } else { "service" }),
            dir,
            stranger: Node::start("stranger", ROOMS.map(|room| ["--room", room]).as_flattened()),
            choices: Choices::default(),
            backups: Vec::new(),
            is_restored: false,
            steps: vec![format!("seed {seed}")],
        }
    }

    fn start(&self, options: &[&str]) -> Node {
        let common = ["--state-dir", &self.state, "--bootstrap", &self.stranger.addr];
        Node::at_home(&self.dir, "ada", &[&common, options].concat())
    }

    /// The user joins a public room or creates a private one.
    fn choose(&mut self, is_private: bool) {
        let Choices { public, private } = &self.choices;
        let mut free = ROOMS[..3].to_vec();
        free.retain(|room| !public.contains(room) && !private.contains(room));
        let Some(room) = self.rng.choice(free) else { return };
        self.steps.push(format!("choose {room}, private: {is_private}"));
        // The room keeps the node out of the lobby.
        let mut node = self.start(&["--room", "hall"]);
        if is_private {
            node.invitation(room);
            self.choices.private.insert(room);
        } else {
            node.done("join", &[("room", room)]);
            self.choices.public.insert(room);
        }
        stop(node);
    }

    fn back_up(&mut self) {
        self.steps.push(format!("backup {}", self.backups.len()));
        done(&self.dir, &format!("backup --state-dir {} backup-{}", self.state, self.backups.len()));
        self.backups.push(self.choices.clone());
    }

    /// The disk dies, and the user restores one of the backups on a new one.
    fn restore(&mut self) {
        let number = self.rng.usize(..self.backups.len());
        self.steps.push(format!("restore {number}"));
        for folder in [&self.state, &self.dir.path(".local")] {
            if fs::exists(folder).expect("a home") {
                fs::remove_dir_all(folder).expect("removed");
            }
        }
        done(&self.dir, &format!("restore --state-dir {} backup-{number}", self.state));
        self.choices = self.backups[number].clone();
        self.is_restored = true;
    }

    /// A start script names some rooms, or none. With `is_blank`, one of the files that it reads is blank.
    fn run_script(&mut self, is_blank: bool) {
        let named: Vec<_> = ROOMS.into_iter().filter(|_| self.rng.u8(..3) > 0).collect();
        let mut named = if self.rng.u8(..4) == 0 { Vec::new() } else { named };
        // Until the first restore, an option is the user's choice.
        if !self.is_restored {
            named.retain(|room| *room != "lobby");
            self.choices.public.extend(named.iter().filter(|room| !self.choices.private.contains(*room)));
        }
        let config = self.dir.path("warren.conf");
        let room_file = self.dir.path("rooms");
        let mut options = vec!["--config", &config];
        let mut files =
            [("warren.conf", b"# none\n".to_vec()), ("warren.env", b"# none\n".to_vec())].to_vec();
        for room in &named {
            // The rooms of a blank file are lost, so only a sound one gets some.
            if is_blank || self.rng.bool() {
                options.extend(["--room", room]);
            } else {
                files[0].1.extend(format!("room {room}\n").bytes());
            }
        }
        if is_blank {
            let name = ["warren.conf", "warren.env", "rooms"][self.rng.usize(..3)];
            files.push((name, BLANKS[self.rng.usize(..BLANKS.len())].into()));
            if name == "rooms" {
                options.extend(["--room-file", &room_file]);
            }
        }
        for (name, bytes) in &files {
            self.dir.file(name, bytes, 0o600);
        }
        self.steps.push(format!("start in {named:?}, blank: {:?}", files.get(2).map(|(name, _)| name)));
        let mut node = self.start(&options);
        if !is_blank {
            node.done("reload", &[]);
        }
        self.check_node(&mut node, &named, is_blank);
        let is_running = self.rng.bool();
        if is_running {
            self.check_pub();
        }
        stop(node);
        if !is_running {
            self.check_pub();
        }
    }

    fn check_node(&mut self, node: &mut Node, named: &[&'static str], is_blank: bool) {
        let Choices { public, private } = &self.choices;
        let expected: Vec<_> = named.iter().copied().filter(|room| public.contains(room)).collect();
        let mut entered = public_rooms(node);
        entered.sort_by_key(|room| named.iter().position(|other| other == room));
        assert_eq!(entered, expected, "{:#?}", self.steps);
        let faults = faults(node);
        for room in named.iter().filter(|room| !public.contains(*room) && !private.contains(*room)) {
            assert!(faults.contains(&format!("'warren join {room}'")), "{faults} {:#?}", self.steps);
            assert_eq!(node.ask("send", &[("room", room), ("text", "a secret")]).text("error"), "closed");
        }
        assert_eq!(faults.contains("is empty"), is_blank, "{faults} {:#?}", self.steps);
        if is_blank {
            let joined = node.done("whoami", &[]).texts("privateRooms");
            assert!(private.iter().all(|room| joined.iter().any(|other| other == room)), "{:#?}", self.steps);
        }
        for room in expected {
            until("the stranger", || (members(node, room) > 0).then_some(()));
            node.done("send", &[("room", room), ("text", "for all")]);
            assert_eq!(self.stranger.event("message").text("text"), "for all");
        }
    }

    /// A script publishes to a name that a restore has taken away.
    fn check_pub(&mut self) {
        let Choices { public, private } = &self.choices;
        let unknown = ROOMS.into_iter().find(|room| !public.contains(room) && !private.contains(room));
        let Some(room) = unknown else { return };
        if self.is_restored {
            let ended = finish(&self.dir, &["pub", "--bootstrap", &self.stranger.addr, room, "a secret"]);
            assert!(names_the_remedy(&ended, room), "{ended:?} {:#?}", self.steps);
        }
    }
}

fn public_rooms(node: &mut Node) -> Vec<String> {
    let me = node.done("whoami", &[]);
    let private = me.texts("privateRooms");
    me.texts("rooms").into_iter().filter(|room| !private.contains(room)).collect()
}

fn members(node: &mut Node, room: &str) -> usize {
    let rooms = node.done("rooms", &[]).list("rooms");
    rooms.iter().filter(|one| one.text("room") == room).map(|one| one.list("members").len()).sum()
}

/// The messages of all faults.
fn faults(node: &mut Node) -> String {
    node.done("status", &[])
        .list("faults")
        .iter()
        .map(|fault| format!("{}\n", fault.text("message")))
        .collect()
}

fn names_the_remedy(ended: &Ended, room: &str) -> bool {
    ended.code == Some(1) && ended.stderr.contains(&format!("'warren join {room}'"))
}

/// Plays one life for each seed. It begins with a backup that is older than a private room.
fn play(first_seed: u64, mishap: fn(&mut Story)) {
    for seed in first_seed..first_seed + effort(2, 40) {
        let mut story = Story::new(seed);
        story.choose(false);
        story.back_up();
        story.choose(true);
        mishap(&mut story);
        for _ in 0..effort(6, 20) {
            match story.rng.u8(..8) {
                0 => story.choose(false),
                1 => story.choose(true),
                2 => story.back_up(),
                3 => story.restore(),
                4 => story.run_script(true),
                _ => story.run_script(!story.is_restored),
            }
        }
        story.stranger.done("whoami", &[]);
        assert!(story.stranger.other_messages().is_empty(), "{:#?}", story.steps);
    }
}

#[test]
fn a_restored_node_is_only_in_the_public_rooms_that_its_user_has_chosen() {
    play(0, |story| {
        story.restore();
        story.run_script(false);
        story.back_up();
    });
}

#[test]
fn a_node_with_a_blank_file_is_only_in_the_public_rooms_that_its_user_has_chosen() {
    play(100, |story| story.run_script(true));
}

/// Backs up the node of a home, and restores it in a new one.
fn restored(dir: &Dir) -> Arc<Dir> {
    done(dir, "backup saved");
    let new = Arc::new(Dir::new());
    done(&new, &format!("restore {}", dir.path("saved")));
    new
}

#[test]
fn an_invitation_or_a_join_opens_a_room_that_the_backup_does_not_know() {
    let dir = restored(&stop(Node::called("ada", &["--room", "square"])));
    let mut ada = Node::at_home(&dir, "ada", &[]);
    assert!(public_rooms(&mut ada).is_empty() && faults(&mut ada).contains("'warren join lobby'"));
    let options = ["--room", "family", "--room", "den", "--room", "square"];
    let mut ada = Node::at_home(&stop(ada), "ada", &options);
    let ended = finish(&dir, &["pub", "--queue", "family", "a secret"]);
    assert!(names_the_remedy(&ended, "family") && ended.stderr.contains("restored"), "{ended:?}");
    terminal(&dir, &[&RUN[..], &["--room", "family"]].concat()).shows("may have been a private room");

    let mut bob = Node::beside(&ada, "bob", &[]);
    ada.done("join", &[("room", &bob.invitation("family"))]);
    ada.event("room_opened");
    ada.done("join", &[("room", "den")]);
    for _ in 0..2 {
        assert_eq!(ada.done("whoami", &[]).texts("rooms"), ["family", "den", "square"]);
        assert_eq!(public_rooms(&mut ada), ["den", "square"]);
        assert!(!faults(&mut ada).contains("stays closed"));
        ada = Node::at_home(&stop(ada), "ada", &options);
    }
}

#[test]
fn a_restored_node_starts_although_its_options_demand_a_private_room() {
    let mut dir = restored(&stop(Node::called("ada", &[])));
    let broker = format!("127.0.0.1:{}", free_port());
    let mqtt = ["--mqtt", &broker, "--mqtt-room", "family"];
    for options in [
        vec!["--no-public-rooms", "--room", "family"],
        [&mqtt[..], &["--room", "family"]].concat(),
        [&mqtt[..], &["--mqtt-public"]].concat(),
    ] {
        let mut ada = Node::at_home(&dir, "ada", &options);
        until("the fault", || faults(&mut ada).contains("restored from a backup").then_some(()));
        assert!(public_rooms(&mut ada).is_empty(), "{options:?}");
        dir = stop(ada);
    }
}

#[test]
fn a_backup_without_a_list_of_names_knows_its_remembered_and_configured_rooms() {
    let dir = Arc::new(Dir::new());
    dir.configure("room square");
    let mut ada = Node::at_home(&dir, "ada", &["--remember"]);
    ada.done("join", &[("room", "den")]);
    stop(ada);
    dir.configure("room attic");
    // Up to version 0.7, a node without a private room had no such file.
    fs::remove_file(dir.path("state/warren/private-rooms.names")).expect("removed");
    let mut new = restored(&dir);
    for _ in 0..2 {
        new.configure("room attic\nroom den\nroom family\nroom square");
        let mut ada = Node::at_home(&new, "ada", &[]);
        assert_eq!(public_rooms(&mut ada), ["attic", "den", "square"]);
        new = restored(&stop(ada));
    }
}

#[test]
fn a_node_without_its_options_is_in_the_private_rooms_that_they_named_last() {
    let mut ada = Node::called("ada", &["--remember"]);
    let [family, former] = ["family", "former"].map(|room| ada.invitation(room));
    let dir = Arc::new(Dir::new());
    stop(Node::at_home(&dir, "pi", &["--remember"]));
    for text in [format!("room {family}\nroom {former}"), "room family".into()] {
        dir.configure(text);
        stop(Node::at_home(&dir, "pi", &["--remember"]));
    }
    dir.configure([0; 512]);
    let mut pi = Node::at_home(&dir, "pi", &["--remember"]);
    assert_eq!(pi.done("whoami", &[]).texts("rooms"), ["family"]);
    dir.configure("room den");
    pi.done("reload", &[]);
    assert_eq!(pi.done("whoami", &[]).texts("rooms"), ["den"]);
    assert!(!faults(&mut pi).contains("is empty"));
}

#[test]
fn a_private_name_stays_private_if_the_blank_file_has_named_the_state_directory() {
    let dir = Arc::new(Dir::new());
    dir.configure(format!("state-dir {}", dir.path("service")));
    let mut ada = Node::at_home(&dir, "ada", &[]);
    ada.invitation("family");
    stop(ada).configure("");
    let mut ada = Node::at_home(&dir, "ada", &["--room", "family", "--room", "square"]);
    assert_eq!(public_rooms(&mut ada), ["square"]);
}

#[test]
fn a_service_that_has_lost_no_stdin_runs_on() {
    let dir = Dir::new();
    dir.configure("");
    assert!(names_the_remedy(&finish(&dir, &["pub", "family", "a secret"]), "family"));
    // The command's standard input is /dev/null.
    let mut command = warren(&dir);
    command.args(quiet(&RUN));
    let service = Program::spawn("service", command, &dir);
    service.until_logged("is empty");
    until("the node", || (finish(&dir, &["ctl", "rooms"]).stdout == "in no room\n").then_some(()));
}
