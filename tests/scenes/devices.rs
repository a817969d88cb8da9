//! The fleet at a glance: `warren devices`, the leaves in a hub's `status`, and the warnings of `pub` at a hub.

use warren_sim::{
    MachineId, World,
    serde_json::{Value, json},
};

use crate::{
    room::{DISK, MEMORY, Member, ROOM, private_room, public_room, seconds},
    simulate,
};

/// A node that owns a private room and has invited leaves to it.
struct Hub {
    machine: MachineId,
    invitation: String,
}

impl Hub {
    fn new(world: &mut World, member: &Member) -> Self {
        let invite = json!({"cmd": "invite", "room": ROOM, "role": "leaf", "as": "sensor"});
        Hub {
            machine: member.machine,
            invitation: world.ok(member.machine, invite).text("invitation").into(),
        }
    }

    fn alone(world: &mut World) -> Self {
        let [owner] = private_room(world, [DISK]);
        Hub::new(world, &owner)
    }

    /// Starts a device with the invitation, and waits until the hub lists it as online or as waiting.
    fn add_leaf(&self, world: &mut World, name: &str) -> Member {
        let options = [&["--tcp-only", "--dht", "off", "--room", &self.invitation], DISK].concat();
        let leaf = Member {
            machine: world.add_machine(name),
            options: options.into_iter().map(String::from).collect(),
        };
        leaf.start(world);
        world.poll_until("the hub knows the device", |world| {
            let listed = device(world, self.machine, name);
            listed["online"] == true || listed["waiting"] == true
        });
        leaf
    }

    fn close_invitation(&self, world: &mut World) {
        world.ok(self.machine, json!({"cmd": "revoke", "room": ROOM}));
    }

    /// Runs `warren pub`, and returns its exit code and its standard error.
    fn publish(&self, world: &mut World, options: &[&str], subject: &str) -> (Option<i32>, String) {
        let target = format!("{ROOM}/{subject}");
        let output =
            world.command(self.machine, &[&["pub", "--wait", "1"], options, &[&target, "on"]].concat());
        (output.code(), output.stderr.join("\n"))
    }
}

/// Returns what a node lists for the device with a name, or null.
fn device(world: &mut World, machine: MachineId, name: &str) -> Value {
    let answer = world.ok(machine, json!({"cmd": "devices", "room": ROOM}));
    answer.list("devices").iter().find(|device| device["name"] == name).cloned().unwrap_or_default()
}

/// Returns the lines of `warren devices` without their peer IDs and their alignment.
fn printed(world: &mut World, machine: MachineId, args: &[&str]) -> Vec<String> {
    let output = world.command(machine, &[&["devices"], args].concat());
    assert_eq!(output.code(), Some(0), "{:?}", output.stderr);
    let shorten = |line: &String| {
        line.split_whitespace().filter(|word| !word.starts_with('…')).collect::<Vec<_>>().join(" ")
    };
    output.stdout.iter().map(shorten).collect()
}

fn version(world: &mut World, machine: MachineId) -> String {
    let answer = world.ok(machine, json!({"cmd": "devices"}));
    answer["devices"][0]["version"].as_str().expect("a node knows its own version").into()
}

#[test]
fn a_hub_lists_each_member_and_leaf_on_one_line() {
    simulate(|world| {
        let [owner, member] = private_room(world, [DISK; 2]);
        let hub = Hub::new(world, &member);
        let attic = hub.add_leaf(world, "attic");
        let cellar = hub.add_leaf(world, "cellar");
        hub.add_leaf(world, "gone");
        world.ok(hub.machine, json!({"cmd": "remove", "room": ROOM, "nick": "gone"}));
        hub.add_leaf(world, "shed");
        world.stop(cellar.machine);
        world.poll_until("the leaf is offline", |world| {
            device(world, hub.machine, "cellar")["online"] == false
        });

        let version = version(world, hub.machine);
        let lines = printed(world, hub.machine, &[]);
        let starts = [
            format!("bob member this node - {version} backlog 0"),
            format!("ada owner online direct {version}"),
            format!("attic leaf online direct {version} backlog 0"),
            "cellar leaf last seen ".into(),
            "shed leaf waiting ".into(),
        ];
        assert_eq!(lines.len(), starts.len(), "{lines:#?}");
        assert!(lines.iter().zip(&starts).all(|(line, start)| line.starts_with(start)), "{lines:#?}");
        assert!(lines[4].ends_with("its invitation has expired or is closed"), "{lines:#?}");
        let typed = world.ok(hub.machine, json!({"slash": "/devices"}));
        assert_eq!(typed.text("shown").lines().count(), starts.len(), "{typed}");

        let listed = device(world, hub.machine, "attic");
        assert!(listed["lastSeenMs"].is_u64(), "{listed}");
        let expected = json!({
            "room": ROOM, "peerId": world.peer_id(attic.machine), "name": "attic", "group": "sensor", "role": "leaf",
            "online": true, "lastSeenMs": listed["lastSeenMs"], "path": "direct", "version": version, "backlog": 0,
            "faults": [],
        });
        assert_eq!(listed, expected);
        assert_eq!(device(world, hub.machine, "cellar").get("path"), None);

        world.stop(owner.machine);
        world
            .poll_until("the owner is offline", |world| device(world, hub.machine, "ada")["online"] == false);
        assert!(device(world, hub.machine, "ada")["lastSeenMs"].is_u64());
    });
}

#[test]
fn a_leaf_lists_itself_and_its_hub() {
    simulate(|world| {
        let hub = Hub::alone(world);
        let leaf = hub.add_leaf(world, "attic").machine;
        world.poll_until("the leaf has its link", |world| device(world, leaf, "hub")["online"] == true);
        let version = version(world, leaf);
        let expected = [
            format!("attic leaf this node - {version} backlog 0"),
            format!(
                "hub member online direct {version} - may use here: nothing; this node may use there: nothing"
            ),
        ];
        assert_eq!(printed(world, leaf, &[]), expected);

        world.stop(hub.machine);
        assert_eq!(world.ok(leaf, json!({"cmd": "rooms"}))["rooms"][0]["role"], "leaf");
        world
            .ok(leaf, json!({"cmd": "send", "room": ROOM, "subject": "attic/t", "text": "7", "queue": true}));
        world.poll_until("the leaf has a fault", |world| {
            device(world, leaf, "attic")["faults"][0]["kind"] == "host_down"
        });
        let lines = printed(world, leaf, &[]);
        assert!(lines[0].contains("backlog 1 fault host_down ("), "{lines:#?}");
        assert!(lines[1].starts_with("hub member last seen "), "{lines:#?}");
    });
}

#[test]
fn a_hub_lists_the_faults_of_a_leaf() {
    simulate(|world| {
        let hub = Hub::alone(world);
        let mut leaf = hub.add_leaf(world, "attic");
        world.stop(leaf.machine);
        // A leaf that starts under another nickname has a fault.
        leaf.options.extend(["--nick".into(), "loft".into()]);
        leaf.start(world);
        world.poll_until("the hub has the fault", |world| {
            device(world, hub.machine, "attic")["faults"][0]["kind"] == "configuration"
        });
        let lines = printed(world, hub.machine, &[ROOM]);
        assert!(lines[1].contains(" fault configuration ("), "{lines:#?}");
    });
}

#[test]
fn public_rooms_list_the_members_that_are_online() {
    simulate(|world| {
        let [ada, _bob] = public_room(world, [MEMORY; 2]);
        world.ok(ada.machine, json!({"cmd": "join", "room": "attic"}));
        world.poll_until("bob has a name", |world| device(world, ada.machine, "bob")["online"] == true);
        let lines = printed(world, ada.machine, &[]);
        let starts =
            ["ada den member this node", "bob den member online direct", "ada attic member this node"];
        assert_eq!(lines.len(), starts.len(), "{lines:#?}");
        assert!(lines.iter().zip(starts).all(|(line, start)| line.starts_with(start)), "{lines:#?}");
        assert_eq!(printed(world, ada.machine, &["attic"]).len(), 1);
        assert_eq!(
            world.ask(ada.machine, json!({"cmd": "devices", "room": "shed"})).text("error"),
            "not_in_room"
        );
    });
}

#[test]
fn the_status_of_a_hub_names_a_few_of_the_leaves_that_wait() {
    simulate(|world| {
        let hub = Hub::alone(world);
        hub.close_invitation(world);
        for name in ["a", "b", "c", "d", "e", "f"] {
            hub.add_leaf(world, name);
        }
        let status = world.ok(hub.machine, json!({"cmd": "status"}));
        assert_eq!(status["waitingLeaves"], json!({"count": 6, "names": ["a", "b", "c", "d", "e"]}));
        let advice = "the leaves a, b, c, d, e and 1 more wait for approval";
        assert!(status.text("advice").starts_with(advice), "{status}");
        let lines = world.command(hub.machine, &["status"]).stdout;
        assert!(lines.contains(&"waiting     a, b, c, d, e and 1 more".into()), "{lines:#?}");

        world.ok(hub.machine, json!({"cmd": "approve", "nick": "a"}));
        let status = world.ok(hub.machine, json!({"cmd": "status"}));
        assert_eq!(status["waitingLeaves"]["count"], 5);
        assert_eq!(status.get("overdueLeaves"), None, "the approved leaf has had no time to connect");
    });
}

#[test]
fn a_leaf_is_overdue_after_a_quarter_of_an_hour_offline() {
    simulate(|world| {
        let hub = Hub::alone(world);
        // This leaf publishes nothing, but stays online.
        hub.add_leaf(world, "attic");
        let cellar = hub.add_leaf(world, "cellar");
        world.stop(cellar.machine);
        world.run_for(seconds(14 * 60));
        let status = world.ok(hub.machine, json!({"cmd": "status"}));
        assert_eq!(status.get("overdueLeaves"), None);

        world.run_for(seconds(2 * 60));
        let status = world.ok(hub.machine, json!({"cmd": "status"}));
        assert_eq!(status["overdueLeaves"], json!({"count": 1, "names": ["cellar"]}));
        assert!(status.text("advice").starts_with("the leaf cellar has been offline"), "{status}");
        assert!(world.command(hub.machine, &["status"]).stdout.contains(&"overdue     cellar".into()));
        assert_eq!(device(world, hub.machine, "cellar")["overdue"], true);
        assert!(printed(world, hub.machine, &[ROOM])[2].ends_with(" overdue"));

        cellar.start(world);
        world.poll_until("no leaf is overdue", |world| {
            world.ok(hub.machine, json!({"cmd": "status"})).get("overdueLeaves").is_none()
        });
    });
}

#[test]
fn pub_at_a_hub_warns_of_a_leaf_that_does_not_exist() {
    simulate(|world| {
        let hub = Hub::alone(world);
        let (code, warning) = hub.publish(world, &["--retain"], "to/cellar/mode");
        assert!(code == Some(0) && warning.contains("no leaf 'cellar'"), "before any enrolment: {warning}");

        hub.add_leaf(world, "cellar");
        hub.add_leaf(world, "gone");
        world.ok(hub.machine, json!({"cmd": "remove", "room": ROOM, "nick": "gone"}));
        hub.add_leaf(world, "shed");
        for subject in ["to/cellar/mode", "to/cellar", "all/mode", "office/t"] {
            assert_eq!(hub.publish(world, &["--queue"], subject), (Some(0), String::new()), "{subject}");
        }
        for (subject, part) in [
            ("to/attic/mode", "no leaf 'attic'"),
            ("to/gone/mode", "no leaf 'gone'"),
            ("to/Cellar/mode", "spelled 'cellar'"),
            ("to/shed/mode", "'shed' still waits"),
        ] {
            let (code, warning) = hub.publish(world, &["--queue"], subject);
            assert!(code == Some(0) && warning.contains(part), "{subject}: {warning}");
        }

        // Without a receiver, `pub` waits for one and then fails, as at any node.
        for (subject, part) in
            [("to/attic/mode", "no leaf 'attic'"), ("office/t", "leaves get only subjects under")]
        {
            let (code, errors) = hub.publish(world, &[], subject);
            assert!(code == Some(1) && errors.matches(part).count() == 1, "{subject}: {errors}");
        }
    });
}

#[test]
fn pub_at_a_member_that_is_no_hub_does_not_warn() {
    simulate(|world| {
        let [owner, member] = private_room(world, [DISK; 2]);
        Hub::new(world, &member).add_leaf(world, "cellar");
        let output = world.command(owner.machine, &["pub", &format!("{ROOM}/to/cellar/mode"), "on"]);
        assert_eq!((output.code(), output.stderr), (Some(0), Vec::new()));
    });
}
