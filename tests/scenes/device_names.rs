//! Members, contacts and leaves have their names resolved alike, by every command and in every frontend.

use std::fs;

use warren_base::testing::effort;
use warren_sim::{
    CommandId, MachineId, World,
    serde_json::{Value, json},
};

use crate::{
    room::{DISK, Member, ROOM, private_room, seconds},
    simulate,
};

const HUB_OPTIONS: &[&str] = &["--history", "history", "--mqtt", "127.0.0.1:1883", "--mqtt-room", ROOM];

/// A hub that owns its room, and has the member `bob/pc`.
struct Site {
    node: Member,
    hub: MachineId,
    member: MachineId,
    invitation: String,
}

impl Site {
    fn new(world: &mut World) -> Self {
        let [node, member] = private_room(world, [HUB_OPTIONS, &[]]);
        let hub = node.machine;
        let invite = json!({"cmd": "invite", "room": ROOM, "role": "leaf", "as": "sensor"});
        let invitation = world.ok(hub, invite).text("invitation").into();
        let site = Site { node, hub, member: member.machine, invitation };
        site.name_member(world, "bob/pc");
        site
    }

    fn name_member(&self, world: &mut World, name: &str) {
        let rename = json!({"cmd": "rename", "peerId": world.peer_id(self.member), "name": name});
        world.poll_until("the member has its name", |world| world.ask(self.hub, rename.clone()).is("ok"));
    }

    /// Starts a board, and waits until the hub has it in one list of its roster.
    fn board(&self, world: &mut World, name: &str, list: &str) -> MachineId {
        let board = world.add_machine(&format!("board-{name}-{list}"));
        let options = ["--tcp-only", "--dht", "off", "--nick", name, "--room", &self.invitation];
        world.start(board, &[&options, DISK].concat());
        world.poll_until("the hub lists the board", |world| {
            let roster = world.ok(self.hub, json!({"cmd": "members", "room": ROOM}));
            let mut listed = roster.list(list).iter().filter(|one| one["peerId"] == world.peer_id(board));
            listed.any(|one| one["online"] == true || one["waiting"] == true)
        });
        board
    }

    fn leaf(&self, world: &mut World, name: &str) -> MachineId {
        self.board(world, name, "devices")
    }

    fn contact(&self, world: &mut World, name: &str) -> MachineId {
        let contact = world.add_machine("contact");
        world.start(contact, &["--tcp-only", "--bootstrap", &world.address(self.hub)]);
        let host = world.spawn_command(contact, &["pair", "--name", "office"]);
        let is_code = |line: &&String| line.len() == 19 && line.split('-').count() == 4;
        let code = |world: &World| world.output(host).stdout.iter().find(is_code).cloned();
        world.wait_until("the contact prints a code", |world| code(world).is_some());
        let code = code(world).expect("a code");
        self.succeed(world, &["pair", &code, "--name", name]);
        contact
    }

    /// Runs a command line at the hub, and returns its output.
    #[track_caller]
    fn succeed(&self, world: &mut World, words: &[&str]) -> String {
        let output = world.command(self.hub, words);
        assert_eq!(output.code(), Some(0), "{words:?}: {output:?}");
        output.stdout.join("\n")
    }

    /// Starts a service at the hub for one peer.
    fn serve(&self, world: &mut World, service: &str, from: &str) -> CommandId {
        let server = world.spawn_command(self.hub, &["serve", service, "--from", from, "--", "/bin/true"]);
        wait_for_line(world, server, "serving");
        server
    }

    /// Returns whether the hub lets a leaf use a service.
    fn admits(&self, world: &mut World, leaf: MachineId, service: &str) -> bool {
        let output = world.command(leaf, &["ask", "hub", service]);
        let is_denied = output.stderr.concat().contains("allow");
        assert!(is_denied || output.code() == Some(0), "{output:?}");
        !is_denied
    }
}

fn wait_for_line(world: &mut World, command: CommandId, part: &str) {
    world.wait_until(&format!("a command prints '{part}'"), |world| {
        let output = world.output(command);
        output.stdout.iter().chain(&output.stderr).any(|line| line.contains(part))
    });
}

/// The end of a peer ID, which every frontend shows.
fn short_id(world: &World, machine: MachineId) -> String {
    let id = world.peer_id(machine);
    id[id.len() - 6..].into()
}

#[derive(Clone, Copy, Debug)]
enum Frontend {
    Json,
    CommandLine,
    /// The commands behind a slash, which the terminal and the page share.
    Typed,
}

/// One command in each frontend, with `NAME` for the peer. An empty form means that the frontend lacks the command.
#[derive(Clone, Copy)]
struct Forms {
    json: &'static str,
    command_line: &'static str,
    typed: &'static str,
}

const fn forms(json: &'static str, command_line: &'static str, typed: &'static str) -> Forms {
    Forms { json, command_line, typed }
}

/// The commands that take a peer. The answer to each shows which peer was meant.
const COMMANDS: [Forms; 9] = [
    forms(r#"{"cmd":"whois","nick":"NAME"}"#, "whois NAME", "/whois NAME"),
    forms(r#"{"cmd":"direct","nick":"NAME","text":"hi"}"#, "msg --json NAME hi", "/msg NAME hi"),
    forms(r#"{"cmd":"inbox","nick":"NAME"}"#, "inbox NAME", "/inbox NAME"),
    forms(
        r#"{"cmd":"send_file","nick":"NAME","path":"note"}"#,
        "send-file --json --no-wait NAME note",
        "/send NAME note",
    ),
    forms(r#"{"cmd":"allow","peer":"NAME","rights":"22"}"#, "allow NAME 22", "/allow NAME 22"),
    forms(r#"{"cmd":"disallow","peer":"NAME"}"#, "allow --undo NAME", "/disallow NAME"),
    forms(r#"{"cmd":"mute","nick":"NAME"}"#, "mute NAME", "/mute NAME"),
    forms(r#"{"cmd":"unmute","nick":"NAME"}"#, "mute --undo NAME", "/unmute NAME"),
    // `ssh`, `ask` and `--peer` resolve a name as `forward` does.
    forms("", "forward 0 NAME:22", ""),
];

const DISCONNECT: Forms = forms(r#"{"cmd":"disconnect","nick":"NAME"}"#, "disconnect NAME", "");

impl Frontend {
    const ALL: [Self; 3] = [Frontend::Json, Frontend::CommandLine, Frontend::Typed];

    /// Gives a command to a node. Returns its answer or its refusal, or `None` if this frontend lacks the command.
    fn run(
        self,
        world: &mut World,
        node: MachineId,
        forms: &Forms,
        name: &str,
    ) -> Option<Result<String, String>> {
        let form = match self {
            Frontend::Json => forms.json,
            Frontend::CommandLine => forms.command_line,
            Frontend::Typed => forms.typed,
        };
        let line = form.replace("NAME", name);
        let command: Value = match self {
            _ if line.is_empty() => return None,
            Frontend::Json => line.parse().expect("JSON"),
            Frontend::Typed => json!({"slash": line}),
            Frontend::CommandLine => return Some(run_command_line(world, node, &line)),
        };
        let answer = world.ask(node, command);
        Some(if answer.is("ok") { Ok(answer.to_string()) } else { Err(answer.text("message").into()) })
    }
}

/// A forward does not end by itself, so it is stopped once it has reported its peer.
fn run_command_line(world: &mut World, node: MachineId, line: &str) -> Result<String, String> {
    let command = world.spawn_command(node, &Vec::from_iter(line.split(' ')));
    let printed = |world: &World| {
        [&world.output(command).stdout[..], &world.output(command).stderr].concat().join("\n")
    };
    world.wait_until("the command has a result", |world| {
        world.output(command).status.is_some() || printed(world).starts_with("forwarding")
    });
    let has_failed = world.output(command).code().is_some_and(|code| code != 0);
    let text = printed(world);
    world.signal_command(command, SIGKILL);
    if has_failed { Err(text) } else { Ok(text) }
}

const SIGKILL: i32 = 9;

/// What a name has to mean: a device, or a refusal with these words.
type Meaning = Result<MachineId, &'static str>;

#[track_caller]
fn check(world: &mut World, site: &Site, frontend: Frontend, forms: &Forms, name: &str, meaning: Meaning) {
    let Some(result) = frontend.run(world, site.hub, forms, name) else { return };
    let is_right = match (&result, meaning) {
        (Ok(answer), Ok(device)) => answer.contains(&short_id(world, device)),
        (Err(refusal), Err(words)) => refusal.contains(name) && refusal.contains(words),
        _ => false,
    };
    assert!(is_right, "'{}' for '{name}' in {frontend:?}: {result:?}", forms.command_line);
}

#[test]
fn each_kind_of_device_goes_through_each_frontend() {
    simulate(|world| {
        let site = Site::new(world);
        fs::write(world.directory(site.hub).join("note"), "text").expect("a file");
        let contact = site.contact(world, "nas");
        let [attic, impostor, _, _] = ["attic", "nas", "twin", "shed"].map(|name| site.leaf(world, name));
        site.succeed(world, &["remove", "shed"]);
        site.board(world, "porch", "waiting");
        // Only the hub knows its leaves, so a member can take the name of one.
        world.ok(site.member, json!({"cmd": "nick", "nick": "twin"}));
        world.poll_until("the hub has the nickname", |world| {
            world
                .ok(site.hub, json!({"cmd": "members"}))
                .list("devices")
                .iter()
                .filter(|one| one["nick"] == "twin")
                .count()
                == 2
        });
        let devices: [(&str, Meaning); 9] = [
            ("bob/pc", Ok(site.member)),
            ("nas", Ok(contact)),
            ("attic", Ok(attic)),
            ("Attic", Ok(attic)),
            ("sensor/nas", Ok(impostor)),
            (&format!("…{}", short_id(world, attic)), Ok(attic)),
            ("porch", Err("")),
            ("shed", Err("")),
            ("twin", Err("several peers")),
        ];
        for frontend in Frontend::ALL {
            // Each command line starts a process, so a quick run gives it only a member, a leaf and a refusal.
            let stride = if matches!(frontend, Frontend::CommandLine) { effort(4, 1) } else { 1 };
            for (name, meaning) in devices.into_iter().step_by(stride) {
                for forms in &COMMANDS {
                    // A name that `mute` has refused is not muted.
                    let is_unmute = forms.typed.starts_with("/unmute");
                    let meaning = if is_unmute { meaning.map_err(|_| "not muted") } else { meaning };
                    check(world, &site, frontend, forms, name, meaning);
                }
                let files = world.ok(site.hub, json!({"cmd": "files"}));
                for file in files.list("files") {
                    world.ask(site.hub, json!({"cmd": "cancel_file", "transfer": file["transfer"]}));
                }
            }
        }
        for frontend in Frontend::ALL {
            for (name, meaning) in devices {
                if let Ok(device) = meaning {
                    world.poll_until("the device is connected", |world| {
                        world
                            .ok(site.hub, json!({"cmd": "peers"}))
                            .to_string()
                            .contains(world.peer_id(device))
                    });
                }
                check(world, &site, frontend, &DISCONNECT, name, meaning);
                world.run_for(seconds(1));
            }
        }
    });
}

/// The commands that change a device.
const CHANGES: [Forms; 7] = [
    forms(r#"{"cmd":"rename","nick":"NAME","name":"porch"}"#, "rename NAME porch", "/rename NAME porch"),
    forms(r#"{"cmd":"approve","nick":"NAME","force":true}"#, "approve --force NAME", ""),
    forms(r#"{"cmd":"allow","peer":"NAME","rights":"80"}"#, "allow NAME 80", "/allow NAME 80"),
    forms(r#"{"cmd":"disallow","peer":"NAME"}"#, "allow --undo NAME", "/disallow NAME"),
    forms(r#"{"cmd":"unmute","nick":"NAME"}"#, "mute --undo NAME", "/unmute NAME"),
    forms("", "contacts rename NAME porch", "/contacts rename NAME porch"),
    forms("", "contacts remove NAME", "/contacts remove NAME"),
];

const MUTE: Forms = forms(r#"{"cmd":"mute","nick":"NAME"}"#, "mute NAME", "/mute NAME");

const REMOVALS: [Forms; 2] = [
    forms(r#"{"cmd":"remove","nick":"NAME"}"#, "remove NAME", "/remove NAME"),
    forms("", "remove --room den NAME", ""),
];

/// Asserts that every frontend refuses each of the commands for a name.
#[track_caller]
fn assert_refused(world: &mut World, site: &Site, commands: &[Forms], name: &str) {
    for frontend in Frontend::ALL {
        for forms in commands {
            let result = frontend.run(world, site.hub, forms, name);
            assert!(!matches!(result, Some(Ok(_))), "'{}' for '{name}' in {frontend:?}", forms.command_line);
        }
    }
}

#[test]
fn no_command_changes_a_device_whose_name_only_looks_like_the_given_one() {
    simulate(|world| {
        let site = Site::new(world);
        site.contact(world, "nas");
        let cellar = site.leaf(world, "cellar");
        let code = world.ok(site.hub, json!({"cmd": "recovery_code"})).text("code").to_owned();
        let look_alikes = ["na5", "ce11ar", "sensor/ce11ar", "sens0r/cellar", "b0b", "b0b/pc", "p.c"];
        let look_alikes = look_alikes.into_iter().step_by(effort(3, 1));
        for name in look_alikes.clone() {
            assert_refused(world, &site, &[MUTE], name);
        }
        for name in ["nas", "cellar", "bob/pc"] {
            site.succeed(world, &["allow", name, "22"]);
            site.succeed(world, &["mute", name]);
        }
        for name in look_alikes {
            assert_refused(world, &site, &CHANGES, name);
            assert_refused(world, &site, &REMOVALS, name);
        }
        let recover = json!({"cmd": "recover", "room": ROOM, "code": code, "remove": "b0b"});
        assert!(world.ask(site.hub, recover).text("message").contains("only looks like bob/pc"));

        // Upper and lower case matter once another device has that spelling.
        for name in ["ce11ar", "Cellar"] {
            let twin = site.board(world, name, "waiting");
            assert_refused(world, &site, &CHANGES, name);
            // A removal may be repeated.
            for _ in 0..2 {
                let removal = site.succeed(world, &["remove", "--keep-invitation", name]);
                assert!(removal.contains(&short_id(world, twin)), "{removal}");
            }
        }
        let holders = world.ok(site.hub, json!({"cmd": "allow"}));
        let rights = Vec::from_iter(holders.list("peers").iter().map(|holder| holder["rights"].clone()));
        assert_eq!(rights, vec![json!(["22"]); 3]);
        assert_eq!(world.ok(site.hub, json!({"cmd": "muted"})).list("muted").len(), 3);
        assert!(site.succeed(world, &["whois", "sensor/cellar"]).contains(world.peer_id(cellar)));
    });
}

#[test]
fn a_person_is_not_removed_together_with_one_whose_name_looks_alike() {
    simulate(|world| {
        let site = Site::new(world);
        site.name_member(world, "eli/pc");
        let invitation = site.succeed(world, &["invite", "--as", "ell/phone", ROOM]);
        let phone = world.add_machine("phone");
        world.start(phone, &["--tcp-only", "--dht", "off", "--room", &invitation]);
        world.poll_until("the phone is listed", |world| {
            world.ask(site.hub, json!({"cmd": "whois", "nick": "ell/phone"})).is("ok")
        });
        assert_refused(world, &site, &REMOVALS, "eli");
        let removal = site.succeed(world, &["remove", "eli/pc"]);
        assert!(removal.contains("eli/pc") && !removal.contains("phone"), "{removal}");
    });
}

#[test]
fn a_leaf_gets_no_permission_by_a_name_that_the_user_has_given_to_another() {
    simulate(|world| {
        let site = Site::new(world);
        site.contact(world, "nas");
        site.succeed(world, &["contacts", "remove", "nas"]);
        site.succeed(world, &["remove", "bob"]);
        site.succeed(world, &["invite", "--private", "--as", "eve", "club"]);
        site.succeed(world, &["allow", "room den", "operator"]);
        for name in ["nas", "bob", "pc", "eve"] {
            let leaf = site.leaf(world, name);
            for line in [format!("allow {name} 22"), format!("serve x --from {name} -- /bin/true")] {
                let refusal = run_command_line(world, site.hub, &line).expect_err(&line);
                assert!(refusal.contains(world.peer_id(leaf)), "{line}: {refusal}");
            }
            assert_eq!(world.command(leaf, &["status", "--peer", "hub"]).code(), Some(1));
            site.succeed(world, &["allow", &format!("sensor/{name}"), "operator"]);
            assert_eq!(world.command(leaf, &["status", "--peer", "hub"]).code(), Some(0));
        }
        run_command_line(world, site.hub, "msg bob hi").expect_err("the person was removed");
    });
}

#[test]
fn the_permissions_of_a_leaf_end_with_its_replacement_or_removal_also_after_a_restart() {
    simulate(|world| {
        let site = Site::new(world);
        let [attic, cellar, shed] = ["attic", "cellar", "shed"].map(|name| site.leaf(world, name));
        let id = world.peer_id(cellar).to_owned();
        let servers = [("a", "attic"), ("b", id.as_str()), ("c", "shed")].map(|(service, from)| {
            site.succeed(world, &["allow", from, "22"]);
            site.serve(world, service, from)
        });
        let admitted = |world: &mut World| {
            [(attic, "a"), (cellar, "b"), (shed, "c")]
                .map(|(leaf, service)| site.admits(world, leaf, service))
        };
        assert_eq!(admitted(world), [true; 3]);
        let spare = site.board(world, "attic", "waiting");
        world.ok(site.hub, json!({"cmd": "approve", "nick": "attic", "force": true}));
        site.succeed(world, &["remove", "cellar"]);
        world.run_for(seconds(5));
        assert_eq!(admitted(world), [false, false, true]);

        world.kill(site.hub);
        site.node.start(world);
        for server in servers {
            wait_for_line(world, server, "the node is back");
        }
        assert_eq!(admitted(world), [false, false, true]);
        assert!(!site.admits(world, spare, "a"));
        let holders = site.succeed(world, &["allow"]);
        assert!(holders.starts_with("sensor/shed") && holders.lines().count() == 1, "{holders}");
    });
}

#[test]
fn the_permissions_of_a_leaf_end_when_it_enrols_in_another_room_of_its_hub() {
    simulate(|world| {
        let site = Site::new(world);
        let attic = site.leaf(world, "attic");
        site.succeed(world, &["allow", "attic", "22"]);
        site.serve(world, "a", "attic");
        assert!(site.admits(world, attic, "a"));

        let invitation = site.succeed(world, &["invite", "--leaf", "barn"]);
        for command in [["leave", ROOM], ["join", &invitation]] {
            assert_eq!(world.command(attic, &command).code(), Some(0));
        }
        world.poll_until("the leaf has moved", |world| {
            let answer = world.ok(site.hub, json!({"cmd": "devices", "room": "barn"}));
            answer.list("devices").iter().any(|device| device["name"] == "attic" && device["online"] == true)
        });
        assert!(!site.admits(world, attic, "a"));
        assert!(!site.succeed(world, &["allow"]).contains("attic"));
        // Another board does not take over the subjects in the former room by itself.
        site.board(world, "attic", "waiting");
    });
}

fn publish(world: &mut World, node: MachineId, subject: &str, text: &str) {
    world.ok(node, json!({"cmd": "send", "room": ROOM, "subject": subject, "text": text, "queue": true}));
}

/// Waits until a node has a message under a subject, and returns the first one.
fn stored(world: &mut World, node: MachineId, subject: &str) -> Value {
    let history = json!({"cmd": "history", "room": ROOM, "subject": subject});
    world.poll_until("the message has come", |world| {
        !world.ok(node, history.clone()).list("messages").is_empty()
    });
    world.ok(node, history)["messages"][0].clone()
}

#[test]
fn a_leaf_is_shown_as_the_author_of_its_readings_with_their_time() {
    simulate(|world| {
        let site = Site::new(world);
        let attic = site.leaf(world, "attic");
        publish(world, site.hub, "to/attic/fan", "on");
        stored(world, attic, "to/attic/fan");
        world.set_isolated(attic, true);
        publish(world, attic, "attic/t", "21");
        world.run_for(seconds(100));
        world.set_isolated(attic, false);
        let reading = stored(world, site.member, "attic/t");
        assert_eq!(reading["peerId"], world.peer_id(site.hub));
        let [taken, published] = ["takenMs", "timeMs"].map(|field| {
            let minutes = reading[field].as_u64().expect("a time") / 60_000;
            format!("{:02}:{:02}", minutes / 60 % 24, minutes % 60)
        });
        assert_ne!(taken, published);

        let leaf = short_id(world, attic);
        let hub = short_id(world, site.hub);
        let author = format!("[den/attic/t] attic (via …{hub}): 21");
        let history = forms("", "history --subject attic/t den", "/history --subject attic/t den");
        let views = [
            (site.hub, forms(r#"{"cmd":"rooms"}"#, "", ""), r#""leaves":[{"nick":"attic""#.into()),
            (site.hub, forms("", "rooms", "/rooms"), format!("leaves: attic (…{leaf})")),
            (site.hub, forms("", "peers", "/peers"), format!("{leaf} attic")),
            (attic, forms("", "rooms", "/rooms"), format!("hub (…{hub})")),
            (site.hub, history, format!("{taken} {author}")),
            (site.member, history, format!("{taken} {author}")),
            (site.member, forms("", "sub den/attic/t --since 1h --names -n 1", ""), author),
            (attic, forms("", "sub den/to/# --since 1h --names -n 1", ""), "] hub (via".into()),
        ];
        for (node, forms, wanted) in views {
            for result in
                Frontend::ALL.map(|frontend| frontend.run(world, node, &forms, "")).into_iter().flatten()
            {
                assert!(result.as_ref().is_ok_and(|text| text.contains(&wanted)), "{wanted} in {result:?}");
            }
        }
    });
}

#[test]
fn the_readings_of_a_muted_leaf_are_hidden_at_the_hub_alone() {
    simulate(|world| {
        let site = Site::new(world);
        let leaves = ["attic", "cellar"].map(|name| (name, site.leaf(world, name)));
        site.succeed(world, &["mute", "attic"]);
        world.stop(site.hub);
        site.node.start(world);
        let follower = site.node.follow(world);
        let client = world.mqtt_connect(site.hub, "test", false).expect("the broker listens");
        world.mqtt_subscribe(client, "#");
        for round in 0..3 {
            for (name, leaf) in leaves {
                publish(world, leaf, &format!("{name}/{round}"), name);
            }
            // Readings that come together can share an envelope.
            for (name, _) in leaves {
                stored(world, site.member, &format!("{name}/{round}"));
            }
        }
        world.run_for(seconds(2));
        assert_eq!(follower.texts(world), ["cellar"; 3]);
        assert!(follower.gaps(world).is_empty());
        let messages = world.mqtt_messages(client).iter().map(|(_, message)| message);
        assert_eq!(Vec::from_iter(messages.map(|message| message.payload.as_str())), ["cellar"; 3]);
        assert!(!site.succeed(world, &["history", "--subject", "#", ROOM]).contains("attic"));
        site.succeed(world, &["mute", "--undo", "attic"]);
        stored(world, site.hub, "attic/0");
    });
}
