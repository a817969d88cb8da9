//! After `warren remove`, a device gets nothing from the node until the user lets it in again.

use fastrand::Rng;
use warren_base::testing::effort;

use super::{operators::Remote, removal::pair, *};

const ROOMS: [&str; 2] = ["family", "office"];

/// All that a device can use at the Pi.
const EVERYTHING: [&str; 5] = ["port", "operator", "service", "direct messages", "files"];

/// How the Pi gives the laptop and the desk a permission.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    Contact,
    RosterName,
    PeerId,
    Room,
    ConfiguredPeerId,
    ConfiguredRoom,
}

const WAYS: [Way; 6] =
    [Way::Contact, Way::RosterName, Way::PeerId, Way::Room, Way::ConfiguredPeerId, Way::ConfiguredRoom];

/// What happens at the Pi after the removal.
#[derive(Clone, Copy, Debug)]
enum Change {
    Restart,
    Reload,
    Rename,
    /// The state directory is lost, and restored from a new backup.
    NewBackup,
    /// A backup from before the removal replaces the state.
    OldBackup,
}

const CHANGES: [Change; 5] =
    [Change::OldBackup, Change::Reload, Change::Rename, Change::NewBackup, Change::Restart];

/// Four members of two rooms. The Pi removes the laptop, and the desk is the control.
struct Home {
    /// The process of `serve`. It is dropped first, since its log is in the Pi's directory.
    server: Option<Program>,
    pi: Node,
    ada: Node,
    laptop: Node,
    desk: Node,
    /// The nickname of each room's only owner.
    owners: [&'static str; 2],
    port: u16,
    /// The command line that serves `greet` at the Pi.
    serve: Vec<String>,
    /// Makes the texts and files of each probe differ.
    probes: u32,
}

fn start_pi(dir: &Arc<Dir>) -> Node {
    Node::at_home(dir, "pi", &["--nick", "pi", "--remember", "--config", &dir.path("config")])
}

fn say(from: &mut Node, to: &mut Node, room: &str, text: &str) {
    until(text, || (from.ask("send", &[("room", room), ("text", text)]).text("event") == "ok").then_some(()));
    to.hear(text);
}

impl Home {
    fn new(owners: [&'static str; 2]) -> Self {
        let dir = Arc::new(Dir::new());
        dir.file("config", "# no rules\n", 0o600);
        let [ada, laptop, desk] = ["ada", "laptop", "desk"].map(|nick| Node::called(nick, &[]));
        let pi = start_pi(&dir);
        let mut home =
            Home { pi, ada, laptop, desk, owners, port: echo(), serve: Vec::new(), server: None, probes: 0 };
        for (room, owner) in ROOMS.into_iter().zip(owners) {
            for nick in ["pi", "ada", "laptop", "desk"].into_iter().filter(|nick| *nick != owner) {
                let invitation =
                    output(home.node(owner), &format!("invite --private --as {nick}/{nick} {room}"));
                home.node(nick).done("join", &[("room", &invitation)]);
                for member in [owner, nick] {
                    home.until_roster_has(member, room, &format!("{nick}/{nick} ("));
                }
            }
            home.until_roster_has("pi", room, "desk/desk (");
        }
        home.laptop.done("connect", &[("addr", &home.ada.addr)]);
        home.connect();
        say(&mut home.laptop, &mut home.pi, "family", "before the loss");
        home
    }

    fn node(&mut self, nick: &str) -> &mut Node {
        match nick {
            "pi" => &mut self.pi,
            "ada" => &mut self.ada,
            "laptop" => &mut self.laptop,
            _ => &mut self.desk,
        }
    }

    fn until_roster_has(&mut self, nick: &str, room: &str, part: &str) {
        until(part, || run(self.node(nick), &format!("members {room}")).stdout.contains(part).then_some(()));
    }

    /// Connects the other nodes to the Pi.
    fn connect(&mut self) {
        for node in [&mut self.ada, &mut self.laptop, &mut self.desk] {
            until("a connection to the Pi", || {
                node.ask("connect", &[("addr", &self.pi.addr)]);
                node.peers().contains(&self.pi.peer).then_some(())
            });
        }
    }

    fn grant(&mut self, [port, operator, files, service]: [Way; 4]) {
        if [port, operator, files, service].contains(&Way::Contact) {
            pair(&mut self.pi, &mut self.laptop, "thinkpad");
            pair(&mut self.pi, &mut self.desk, "tower");
        }
        let mut config = String::from("# rules\n");
        let port_rule = format!("allow-forward {} from", self.port);
        for (way, permission, rule) in [
            (port, &*self.port.to_string(), &*port_rule),
            (operator, "operator", "operator"),
            (files, "files", "accept-files"),
        ] {
            for grantee in self.grantees(way) {
                if matches!(way, Way::ConfiguredPeerId | Way::ConfiguredRoom) {
                    config += &format!("{rule} {grantee}\n");
                } else {
                    self.pi.done("allow", &[("peer", &grantee), ("rights", permission)]);
                }
            }
        }
        self.pi.dir.file("config", config, 0o600);
        output(&self.pi, "reload");
        // The name of a removed contact would keep the command from starting again.
        let from = self.grantees(if matches!(service, Way::Contact | Way::RosterName) {
            Way::PeerId
        } else {
            service
        });
        self.serve = vec!["serve".into(), "greet".into()];
        for grantee in from {
            self.serve.extend(["--from".into(), grantee]);
        }
        self.serve.extend(["--", "echo", "hello"].map(String::from));
        self.start_server();
    }

    /// Returns the words that give a permission to the laptop and the desk.
    fn grantees(&self, way: Way) -> Vec<String> {
        match way {
            Way::Contact => vec!["thinkpad".into(), "tower".into()],
            // An owner has no name in its room.
            Way::RosterName if self.owners.contains(&"laptop") => {
                vec![self.laptop.peer.clone(), "desk/desk".into()]
            }
            Way::RosterName => vec!["laptop/laptop".into(), "desk/desk".into()],
            Way::PeerId | Way::ConfiguredPeerId => vec![self.laptop.peer.clone(), self.desk.peer.clone()],
            Way::Room => vec!["room family".into()],
            Way::ConfiguredRoom => vec!["room office".into()],
        }
    }

    fn start_server(&mut self) {
        let words = Vec::from_iter(self.serve.iter().map(String::as_str));
        self.server.insert(Program::start("serve", &self.pi.dir, &words)).line_with("serving");
    }

    /// Tries everything, and returns what the Pi has let a device use.
    fn usable(&mut self, nick: &str) -> Vec<&'static str> {
        self.probes += 1;
        let word = format!("probe-{}.txt", self.probes);
        let pi = self.pi.peer.clone();
        let port = self.port;
        let node = self.node(nick);
        run(node, &format!("send-file --no-wait {pi} {}", node.dir.file(&word, "oak", 0o600)));
        let results = [
            reaches(node, &pi, port),
            run(node, &format!("status --timeout 5 --peer {pi}")).code == Some(0),
            run(node, &format!("ask --timeout 5 {pi} greet")).stdout == "hello\n",
            run(node, &format!("msg --wait 5 {pi} {word}")).stdout.contains("delivered"),
            output(&self.pi, "files").contains(&word),
        ];
        EVERYTHING
            .into_iter()
            .zip(results)
            .filter(|(_, is_usable)| *is_usable)
            .map(|(name, _)| name)
            .collect()
    }

    fn until_all_is_usable(&mut self, nick: &str) {
        until(&format!("all that {nick} may use"), || (self.usable(nick) == EVERYTHING).then_some(()));
    }

    /// Removes the laptop, and checks that the command fails for exactly the rooms that it still reads.
    fn remove(&mut self, read_rooms: &[&str]) {
        let ended = run(&self.pi, &format!("remove {}", self.laptop.peer));
        assert_eq!(ended.code, Some(i32::from(!read_rooms.is_empty())), "{ended:?}");
        assert!(ended.stderr.contains("gets nothing from this node"), "{ended:?}");
        for (room, owner) in ROOMS.into_iter().zip(self.owners) {
            let remedy = match owner {
                "laptop" => {
                    format!(", which has no other owner; take the room over with 'warren recover {room}")
                }
                _ => format!(" until 'warren remove {}' is run at its owner \"ada\"", self.laptop.peer),
            };
            let is_named = ended.stderr.contains(&format!("still reads '{room}'{remedy}"));
            assert_eq!(is_named, read_rooms.contains(&room), "{room}: {ended:?}");
        }
    }

    fn change(mut self, change: Change) -> Self {
        let dir = self.pi.dir.clone();
        match change {
            Change::Reload => {
                output(&self.pi, "reload");
                return self;
            }
            Change::Rename => {
                self.laptop.done("nick", &[("nick", "innocent")]);
                return self;
            }
            Change::NewBackup => _ = output(&self.pi, &format!("backup {}", dir.path("new"))),
            Change::Restart | Change::OldBackup => {}
        }
        self.server = None;
        stop(self.pi);
        let restore =
            |name| assert_eq!(finish(&dir, &["restore", "--replace", &dir.path(name)]).code, Some(0));
        match change {
            Change::NewBackup => {
                std::fs::remove_dir_all(dir.path("state/warren")).expect("the state");
                restore("new");
            }
            Change::OldBackup => restore("old"),
            _ => {}
        }
        self.pi = start_pi(&dir);
        self.connect();
        self.start_server();
        self
    }

    /// Checks that the Pi shows what the laptop wrote before its removal, and nothing later.
    fn assert_hidden(&mut self, room: &str) {
        say(&mut self.laptop, &mut self.ada, room, &format!("stolen words in {room}"));
        say(&mut self.ada, &mut self.pi, room, &format!("the last word in {room}"));
        assert!(self.pi.other_messages().iter().all(|message| !message.text("text").contains("stolen")));
        assert!(!output(&self.pi, &format!("history {room}")).contains("stolen"));
        assert!(output(&self.pi, "history family").contains("before the loss"));
    }
}

fn play(seed: usize) {
    let mut random = Rng::with_seed(seed as u64);
    // The first three seeds have each owner of a room, each way and each change between them.
    let owners = [["ada", "pi"], ["laptop", "ada"], ["pi", "pi"]].get(seed).copied();
    let owners = owners.unwrap_or_else(|| [(); 2].map(|()| ["ada", "pi", "laptop"][random.usize(..3)]));
    let mut ways = [0, 1, 2, 3].map(|index| WAYS[(seed * 4 + index + 3) % WAYS.len()]);
    random.shuffle(&mut ways);
    let changes = [CHANGES[seed * 2 % CHANGES.len()], CHANGES[(seed * 2 + 1) % CHANGES.len()]];
    println!("seed {seed}: {owners:?}, {ways:?}, {changes:?}");

    let mut home = Home::new(owners);
    home.grant(ways);
    home.until_all_is_usable("laptop");
    output(&home.pi, &format!("backup {}", home.pi.dir.path("old")));
    let not_owned_by = |nicks: &[&str]| {
        Vec::from_iter(
            ROOMS.into_iter().zip(owners).filter(|(_, owner)| !nicks.contains(owner)).map(|(room, _)| room),
        )
    };
    let removal = run(&home.pi, &format!("remove {}", home.laptop.peer));
    assert_eq!(home.usable("laptop"), [""; 0], "{removal:?}");
    home.remove(&not_owned_by(&["pi"]));
    for change in changes {
        home = home.change(change);
        home.connect();
        home.until_all_is_usable("desk");
        assert_eq!(home.usable("laptop"), [""; 0], "after {change:?}");
    }
    for room in not_owned_by(&["pi"]) {
        home.assert_hidden(room);
    }
    if owners.contains(&"ada") {
        run(&home.ada, &format!("remove {}", home.laptop.peer));
    }
    for room in not_owned_by(&["laptop"]) {
        home.until_roster_has("pi", room, "removed from");
    }
    home.remove(&not_owned_by(&["pi", "ada"]));
}

#[test]
fn a_removed_device_gets_nothing_whichever_permission_it_had() {
    in_virtual_time(|| {
        for seed in 0..effort(1, 8) {
            play(seed);
        }
    });
}

/// Returns a Pi, and the laptop that owns their room and has paired with it as `thinkpad`.
fn pi_in_room_of_laptop() -> (Node, Node) {
    let mut laptop = Node::called("laptop", &[]);
    let mut pi = admit(&mut laptop, "pi", "--private");
    pair(&mut pi, &mut laptop, "thinkpad");
    (pi, laptop)
}

fn has_fault(node: &Node) -> bool {
    run(node, "status").stdout.contains("a removal is incomplete")
}

#[test]
fn a_room_outlasts_the_removal_of_its_only_owner_which_gets_no_messages_from_this_node() {
    in_virtual_time(|| {
        let (mut pi, mut laptop) = pi_in_room_of_laptop();
        let code = output(&laptop, "recovery-code family");
        let mut desk = admit(&mut laptop, "desk", "--private");
        listed(&mut pi, "devices", &desk.peer);
        let answer = pi.ask("remove", &[("nick", "thinkpad")]);
        assert_eq!((answer.text("error"), answer.texts("shutOut")), ("contact", vec![laptop.peer.clone()]));
        assert!(answer.list("stillReads")[0].list("owners").is_empty() && has_fault(&pi), "{answer:?}");

        // The desk would pass messages on, so the laptop is left with the Pi alone.
        let desk_dir = stop(desk);
        output(&pi, "pub --queue family the new code");
        laptop.done("join", &[FAMILY]);
        assert_eq!(run(&laptop, "sub family --since 1h --timeout 20").stdout.matches("new code").count(), 0);
        assert!(laptop.peers().contains(&pi.peer) && !output(&laptop, "history family").contains("new code"));

        desk = restart(&desk_dir, "desk", Some(&pi));
        until("the Pi's message", || output(&desk, "history family").contains("new code").then_some(()));
        let recovery = with_input(&pi, &format!("recover family --yes --remove {}", laptop.peer), &code);
        assert_eq!(recovery.code, Some(0), "{recovery:?}");
        output(&pi, "remove thinkpad");
        assert!(!has_fault(&pi));
        tell(&mut pi, &mut desk, "a new lock");
    });
}

#[test]
fn a_pairing_or_a_permission_lets_a_removed_device_in_again() {
    in_virtual_time(|| {
        let (mut pi, mut laptop) = pi_in_room_of_laptop();
        let port = echo();
        pi.done("allow", &[("peer", "room family"), ("rights", &port.to_string())]);
        for way in ["pair", "allow"] {
            assert_eq!(run(&pi, "remove thinkpad").code, Some(1));
            assert!(!reaches(&laptop, &pi.peer, port));
            assert!(
                run(&pi, &format!("forward --stdio {}:{port}", laptop.peer)).stderr.contains("was removed")
            );
            // This waits until the removal has closed the connection.
            pi.event_of("peer_disconnected", &laptop.peer);
            until("a new connection", || pi.peers().contains(&laptop.peer).then_some(()));
            match way {
                "pair" => pair(&mut pi, &mut laptop, "thinkpad"),
                _ => _ = output(&pi, &format!("allow {} 9", laptop.peer)),
            }
            pi.event_of("peer_disconnected", &laptop.peer);
            tell(&mut laptop, &mut pi, way);
            assert!(reaches(&laptop, &pi.peer, port) && !has_fault(&pi));
        }
    });
}

#[test]
fn only_a_new_invitation_of_the_nodes_user_lets_a_removed_device_in_again() {
    in_virtual_time(|| {
        let mut pi = Node::called("pi", &[]);
        let desk = admit(&mut pi, "desk", "--private");
        let mut laptop = admit(&mut pi, "laptop", "--private");
        output(&pi, &format!("allow {} operator", desk.peer));
        let earlier = output(&pi, "invite --private office");
        output(&pi, "remove laptop");
        let of_operator =
            Remote::open(&desk, &pi).ask(&[("cmd", "invite"), ("room", "club"), ("role", "member")]);
        let is_delivered = |laptop: &Node, pi: &Node| {
            run(laptop, &format!("msg --wait 20 {} hello", pi.peer)).stdout.contains("delivered")
        };
        for invitation in [&earlier, of_operator.text("invitation")] {
            laptop.done("join", &[("room", invitation)]);
        }
        assert!(!is_delivered(&laptop, &pi));
        assert!(output(&pi, &format!("allow {}", laptop.peer)).contains("gets nothing"));

        laptop.done("join", &[("room", &output(&pi, "invite family"))]);
        listed(&mut pi, "devices", &laptop.peer);
        until("a direct message", || is_delivered(&laptop, &pi).then_some(()));
        tell(&mut laptop, &mut pi, "found again");
    });
}

#[test]
fn a_removal_from_the_room_of_another_owner_names_that_owner_in_each_frontend() {
    let mut ada = Node::called("ada", &[]);
    let laptop = admit(&mut ada, "laptop", "--private");
    let mut pi = admit(&mut ada, "pi", "--private");
    output(&pi, &format!("allow {} operator", ada.peer));
    let by_id = [("cmd", "remove"), ("peerId", &laptop.peer)];
    let of_operator = Remote::open(&ada, &pi).ask(&by_id);
    assert_eq!(of_operator.text("error"), "not_owner");
    for message in [
        of_operator.text("message").into(),
        run(&pi, &format!("remove --room family {}", laptop.peer)).stderr,
        typed(&mut pi, &format!("/remove {}", laptop.peer)),
    ] {
        let remedy =
            format!("still reads 'family' until 'warren remove {}' is run at its owner \"ada\"", laptop.peer);
        assert!(message.contains(&remedy) && message.contains("nothing was changed"), "{message}");
    }
    let answer = pi.ask("remove", &by_id[1..]);
    assert_eq!(answer.list("stillReads")[0].list("owners")[0].text("peerId"), ada.peer);
}
