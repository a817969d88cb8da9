//! A hub and its leaves, as an operator and programs use them.

use std::{fs, net::TcpStream, sync::Arc};

use rustix::process::Signal;
use warren_lab::mqtt::{Client, RETAIN};
use warren_sim::in_virtual_time;

use crate::{
    faults::{Machine, fault},
    metrics::{endpoint, get},
    net::{Dir, Ended, Json, LOOPBACK, Node, PATIENCE, Program, finish, free_port, until},
};

struct Hub {
    machine: Machine,
    invitation: String,
    listen: String,
}

impl Hub {
    fn start(options: &[&str]) -> Self {
        let listen = format!("/ip4/127.0.0.1/tcp/{}", free_port());
        let machine = start(&Arc::new(Dir::new()), "office", &[&["--listen", &listen], options].concat());
        let invitation = ok(&machine, "invite --leaf --as sensor plant").trim().into();
        Hub { machine, invitation, listen }
    }

    fn restart(&mut self) {
        self.machine = start(&self.machine.dir, "office", &["--listen", &self.listen]);
    }

    fn board(&self, name: &str, options: &[&str]) -> Machine {
        start(&Arc::new(Dir::new()), name, &[&["--room", &self.invitation], options].concat())
    }

    /// A board that has enrolled and sent its name.
    fn leaf(&self, name: &str, options: &[&str]) -> Machine {
        let leaf = self.board(name, options);
        ok(&leaf, &format!("pub plant/{name}/name {name}"));
        leaf
    }

    fn until(&self, line: &str, part: &str) {
        until(part, || run(&self.machine, line).stdout.contains(part).then_some(()));
    }
}

pub(crate) fn start(dir: &Arc<Dir>, name: &str, options: &[&str]) -> Machine {
    let (state, socket) = (dir.path("kept"), dir.path("control"));
    let listen: &[_] = if options.contains(&"--listen") { &[] } else { &["--listen", LOOPBACK] };
    let words = [
        "run",
        "--nick",
        name,
        "--no-discovery",
        "--remember",
        "--no-public-rooms",
        "--state-dir",
        &state,
        "--control",
        &socket,
    ];
    Machine { node: Node::start_in(dir.clone(), name, &[&words, listen, options].concat()), dir: dir.clone() }
}

pub(crate) fn run(machine: &Machine, line: &str) -> Ended {
    let words: Vec<_> = line.split(' ').collect();
    machine.run(words[0], &words[1..])
}

pub(crate) fn ok(machine: &Machine, line: &str) -> String {
    let ended = run(machine, line);
    assert_eq!(ended.code, Some(0), "{line}: {}", ended.stderr);
    ended.stdout
}

#[test]
fn a_leaf_writes_below_its_name_and_gets_retained_values_but_no_old_commands() {
    let mut hub = Hub::start(&[]);
    let _attic = hub.leaf("attic", &[]);
    for line in ["pub plant/all/do old", "pub --retain plant/all/mode eco"] {
        ok(&hub.machine, line);
    }
    let cellar = hub.leaf("cellar", &[]);
    for subject in ["plant", "plant/attic/t", "plant/all/mode", "plant/cellars/t"] {
        assert!(run(&cellar, &format!("pub {subject} 1")).stderr.contains("'plant/cellar/"), "{subject}");
    }
    for line in ["pub plant/to/attic/do theirs", "pub plant/to/cellar/do mine"] {
        ok(&hub.machine, line);
    }
    let read = ok(&cellar, "sub plant/# --since 1h -n 3");
    assert!(["cellar\n", "eco\n", "mine\n"].iter().all(|line| read.contains(line)), "{read}");
    let reading = hub.machine.node.wait("a reading", |event| event.text("device") == "cellar");
    assert!((0.0..60_000.0).contains(&(reading.number("timeMs") - reading.number("takenMs"))));
    for machine in [&cellar, &hub.machine] {
        assert!(ok(machine, "status").contains("nothing to do"));
    }
}

#[test]
fn readings_wait_for_the_first_contact_and_a_large_value_for_a_leaf_that_is_away() {
    let mut hub = Hub::start(&[]);
    hub.machine.stop();
    let mut cellar = hub.board("cellar", &[]);
    ok(&cellar, "pub --queue plant/cellar/t early");
    cellar.stop();
    hub.restart();
    cellar = start(&cellar.dir, "cellar", &[]);
    assert_eq!(ok(&hub.machine, "sub plant/cellar/t --since 1h -n 1"), "early\n");
    cellar.stop();
    let image = "firmware".repeat(50_000);
    let file = hub.machine.dir.file("image", &image, 0o600);
    ok(&hub.machine, &format!("pub --retain --file {file} plant/all/image"));
    hub.until("rollout plant/all/image", "leaves that lack it: 1");
    let late = run(&hub.machine, "rollout --wait 1 plant/all/image");
    assert!(late.code == Some(1) && late.stderr.contains("still lack the value: sensor/cellar"), "{late:?}");
    hub.machine.stop();
    hub.restart();
    cellar = start(&cellar.dir, "cellar", &[]);
    assert!(ok(&hub.machine, "rollout --wait 30 plant/all/image").contains("leaves that have it: 1"));
    assert!(ok(&cellar, "sub plant/all/image --last -n 1").trim_end() == image);
}

#[test]
fn a_removal_lasts_and_a_later_board_needs_approval() {
    let mut hub = Hub::start(&[]);
    let mut stolen = hub.leaf("cellar", &[]);
    ok(&hub.machine, "remove cellar");
    hub.machine.stop();
    hub.restart();
    ok(&stolen, "pub --queue plant/cellar/t forged");
    assert!(fault(&mut stolen.node, "unavailable", "hub").contains("was removed"));
    let mut spare = hub.board("cellar", &[]);
    ok(&spare, "pub --queue plant/cellar/t true");
    assert!(fault(&mut spare.node, "unavailable", "hub").contains("warren approve cellar"));
    ok(&hub.machine, "approve cellar");
    assert_eq!(ok(&hub.machine, "sub plant/cellar/t --since 1h -n 1"), "true\n");
}

#[test]
fn the_hub_asks_all_leaves_and_names_the_absent_but_no_leaf_has_a_right_of_the_room() {
    let hub = Hub::start(&["--fleet", "room plant", "--operator", "room plant", "--metrics", "127.0.0.1:0"]);
    let [cellar, mut attic] = ["cellar", "attic"].map(|name| hub.leaf(name, &["--operator", "hub"]));
    let serve =
        ["serve", "--control", &cellar.dir.path("control"), "state", "--from", "hub", "--", "echo", "dry"];
    let _server = Program::start("server", &cellar.dir, &serve);
    assert_eq!(ok(&hub.machine, "ctl --all status").matches("this node is a leaf").count(), 2);
    attic.stop();
    hub.until("ask --all state", "cellar\n    dry");
    let asked = run(&hub.machine, "ask --all state");
    assert!(asked.code == Some(1) && asked.stderr.contains("attic"), "{asked:?}");
    assert_eq!(run(&cellar, "ctl --peer hub status").code, Some(1));
    let page = |path| get(&endpoint(&hub.machine.node), path).1;
    let invitation = ok(&hub.machine, "invite plant");
    let mut member = start(&Arc::new(Dir::new()), "desk", &["--room", invitation.trim()]);
    for (name, peer) in [("attic", &attic.node.peer), ("desk", &member.node.peer)] {
        let sample =
            format!("warren_device_backlog_messages{{room=\"plant\",device=\"{name}\",peer=\"{peer}\"}} 0\n");
        until(&sample, || page("/metrics").contains(&sample).then_some(()));
    }
    member.stop();
    assert!(
        ok(&hub.machine, "members").lines().any(|line| line.contains("desk") && line.contains(", warren 0."))
    );
    assert!(page("/fleet").contains("cellar"));
    let rules = crate::tidy::read("bench/cluster/leaf-alerts.yml");
    assert!(
        rules
            .split(' ')
            .filter(|word| word.starts_with("warren_"))
            .all(|name| page("/metrics").contains(name))
    );
}

#[test]
fn a_move_outlasts_the_old_configuration_and_ends_the_rights_of_the_old_hub() {
    let [old, new] = [(); 2].map(|()| Hub::start(&[]));
    let mut cellar = old.leaf("cellar", &["--operator", "hub"]);
    ok(&old.machine, "ctl --peer cellar status");
    assert_eq!(run(&old.machine, &format!("ctl --peer cellar join {}", new.invitation)).code, Some(1));
    ok(&cellar, &format!("ctl join {}", new.invitation));
    assert_eq!(cellar.node.event("gap").text("nick"), "hub");
    for _ in 0..2 {
        ok(&cellar, "pub plant/cellar/t moved");
        ok(&new.machine, "ctl --peer cellar status");
        old.machine.run("ctl", &["connect", &cellar.node.addr]);
        assert_eq!(run(&old.machine, "ctl --peer cellar status").code, Some(1));
        cellar.stop();
        cellar = start(&cellar.dir, "cellar", &["--room", &old.invitation, "--operator", "hub"]);
    }
    assert_eq!(ok(&new.machine, "sub plant/cellar/t --since 1h -n 2"), "moved\nmoved\n");
}

#[test]
fn a_room_of_its_own_does_not_become_that_of_a_leaf_but_a_lost_file_costs_no_line() {
    let hub = Hub::start(&[]);
    let mut own = start(&Arc::new(Dir::new()), "attic", &[]);
    own.node.invitation("plant");
    for line in ["invite --revoke plant", "pub --queue plant/attic/t secret"] {
        ok(&own, line);
    }
    assert_eq!(run(&own, &format!("ctl join {}", hub.invitation)).code, Some(1));
    let mut cellar = hub.leaf("cellar", &[]);
    cellar.stop();
    fs::remove_file(cellar.dir.path("kept/hub")).expect("a file");
    ok(&start(&cellar.dir, "cellar", &["--room", &hub.invitation]), "pub plant/cellar/name again");
    assert_eq!(ok(&hub.machine, "sub plant/cellar/name --since 1h -n 2"), "cellar\nagain\n");
}

#[test]
fn the_broker_has_no_fault_once_an_invitation_for_leaves_has_created_its_room() {
    let addr = format!("127.0.0.1:{}", free_port());
    let hub = start(&Arc::new(Dir::new()), "office", &["--mqtt", &addr, "--mqtt-room", "plant"]);
    let is_refusing = || run(&hub, "status").stdout.contains("clients are refused");
    until("the fault", || is_refusing().then_some(()));
    ok(&hub, "invite --leaf plant");
    until("the end of the fault", || (!is_refusing()).then_some(()));
}

#[test]
fn mqtt_clients_talk_through_a_link() {
    let addrs = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
    let hub = Hub::start(&["--mqtt", &addrs[0], "--mqtt-room", "plant"]);
    let _cellar = hub.leaf("cellar", &["--mqtt", &addrs[1], "--mqtt-room", "plant"]);
    let client =
        |at: usize| until("the server", || Client::connect(TcpStream::connect(&addrs[at]).ok()?, None).ok());
    for (from, topic) in [(1, "cellar/t"), (0, "to/cellar/do")] {
        let mut subscriber = client(1 - from).subscribe(topic).expect("a subscription");
        for (flags, value) in [(0, "first"), (RETAIN, "last")] {
            client(from).publish(flags, topic, value.as_bytes()).expect("a receipt");
            assert_eq!(subscriber.message(0).expect("a message"), format!("{topic} {value}"));
        }
        let mut later = client(1 - from).subscribe(topic).expect("a subscription");
        assert_eq!(later.message(RETAIN).expect("a message"), format!("{topic} last"));
    }
}

#[test]
fn a_restored_hub_gets_the_readings_again_and_one_without_its_file_says_so() {
    in_virtual_time(|| {
        let mut hub = Hub::start(&[]);
        let (state, backup) = (hub.machine.dir.path("kept"), hub.machine.dir.path("backup"));
        hub.machine.stop();
        assert_eq!(finish(&hub.machine.dir, &["backup", "--state-dir", &state, &backup]).code, Some(0));
        hub.restart();
        let cellar = hub.leaf("cellar", &[]);
        hub.machine.stop();
        assert_eq!(
            finish(&hub.machine.dir, &["restore", "--replace", "--state-dir", &state, &backup]).code,
            Some(0)
        );
        hub.restart();
        assert_eq!(ok(&hub.machine, "sub plant/cellar/name --since 1h -n 1"), "cellar\n");
        hub.machine.stop();
        fs::remove_file(format!("{state}/leaves")).expect("a file");
        hub.restart();
        fault(&mut hub.machine.node, "damaged", "leaves");
        until("a waiting board", || (run(&hub.machine, "approve cellar").code == Some(0)).then_some(()));
        ok(&cellar, "pub --queue plant/cellar/name again");
        assert_eq!(ok(&hub.machine, "sub plant/cellar/name --since 1h -n 2"), "cellar\nagain\n");
    });
}

#[test]
fn lines_that_a_crash_or_a_leave_has_cost_are_a_gap_and_the_leaf_goes_on() {
    let mut hub = Hub::start(&[]);
    let mut cellar = hub.leaf("cellar", &["--sync", "lazy"]);
    cellar.node.program.signal(Signal::KILL);
    cellar.node.program.ends_within(PATIENCE);
    cellar = start(&cellar.dir, "cellar", &[]);
    assert_eq!(hub.machine.node.event("gap").text("nick"), "cellar");
    for line in
        ["ctl leave --delete plant", &format!("ctl join {}", hub.invitation), "pub plant/cellar/t back"]
    {
        ok(&cellar, line);
    }
    assert_eq!(hub.machine.node.event("gap").text("nick"), "cellar");
}

#[test]
fn a_large_value_that_did_not_fit_comes_once_when_the_leaf_has_room() {
    let hub = Hub::start(&[]);
    let mut cellar = hub.leaf("cellar", &["--keep-bytes", "256K"]);
    let image = "firmware".repeat(50_000);
    ok(
        &hub.machine,
        &format!("pub --retain --file {} plant/all/image", hub.machine.dir.file("image", &image, 0o600)),
    );
    cellar.node.event("gap");
    for _ in 0..2 {
        cellar.stop();
        cellar = start(&cellar.dir, "cellar", &[]);
        ok(&cellar, "pub plant/cellar/t back");
        hub.until("rollout plant/all/image", "leaves that have it: 1");
    }
    ok(&hub.machine, "pub plant/all/image end");
    assert!(run(&cellar, "sub plant/all/image --since 1h -n 2").stdout == format!("{image}\nend\n"));
}

#[test]
fn a_restored_hub_gives_its_leaves_a_gap_and_takes_their_settings_and_can_repeat_a_removal() {
    let mut hub = Hub::start(&[]);
    let (state, backup) = (hub.machine.dir.path("kept"), hub.machine.dir.path("backup"));
    let mut cellar = hub.leaf("cellar", &[]);
    ok(&hub.machine, "pub --retain plant/all/mode old");
    ok(&hub.machine, "invite --leaf plant");
    assert_eq!(finish(&hub.machine.dir, &["backup", "--state-dir", &state, &backup]).code, Some(0));
    ok(&hub.machine, "pub --retain plant/all/mode new");
    cellar.node.wait("the new value", |event| event.text("text") == "new");
    hub.invitation = ok(&hub.machine, "invite --leaf plant").trim().into();
    let _stolen = hub.leaf("attic", &[]);
    hub.machine.stop();
    assert_eq!(
        finish(&hub.machine.dir, &["restore", "--replace", "--state-dir", &state, &backup]).code,
        Some(0)
    );
    hub.restart();
    assert_eq!(cellar.node.event("gap").text("nick"), "hub");
    hub.until("sub plant/all/mode --last -n 1", "new");
    assert_eq!(ok(&cellar, "sub plant/all/mode --last -n 1"), "new\n");
    until("a removal", || (run(&hub.machine, "remove attic").code == Some(0)).then_some(()));
    let roster = hub.machine.node.done("members", &[]);
    assert_eq!(["waiting", "removed"].map(|list| roster.list(list).len()), [0, 1]);
}

/// The end of a peer ID, as `members` prints it.
fn short_id(machine: &Machine) -> String {
    format!("…{}", &machine.node.peer[machine.node.peer.len() - 6..])
}

#[test]
fn a_removed_or_replaced_leaf_loses_its_permissions() {
    let mut hub = Hub::start(&[]);
    let cellar = hub.leaf("cellar", &[]);
    let attic = hub.leaf("attic", &[]);
    hub.machine.stop();
    let configured = format!("7023 from {}", attic.node.peer);
    hub.machine =
        start(&hub.machine.dir, "office", &["--listen", &hub.listen, "--allow-forward", &configured]);
    for leaf in [&cellar, &attic] {
        ok(&hub.machine, &format!("allow {} 7022 operator files", leaf.node.peer));
    }
    ok(&cellar, "pub plant/cellar/t back");
    ok(&cellar, "ctl --peer hub status");
    let mut spare = hub.board("cellar", &[]);
    fault(&mut spare.node, "unavailable", "hub");
    let approved = Json::parse(&ok(&hub.machine, &format!("approve --force --json {}", short_id(&spare))));
    assert_eq!(approved.texts("endedRights"), ["7022", "operator", "files"]);
    assert!(!approved.has("hasRights"));
    let Ended { code, stderr: notes, .. } = run(&hub.machine, &format!("remove {}", short_id(&attic)));
    assert_eq!(code, Some(0), "{notes}");
    assert!(notes.contains("have ended: 7022, operator, files, 7023"), "{notes}");
    hub.machine.node.program.signal(Signal::KILL);
    hub.machine.node.program.ends_within(PATIENCE);
    hub.restart();
    assert!(!ok(&hub.machine, "allow").contains("7022"));
}

#[test]
fn a_hub_has_its_permissions_only_while_its_leaf_is_in_the_room() {
    let hub = Hub::start(&[]);
    let cellar = hub.leaf("cellar", &["--operator", "hub"]);
    let operates = || run(&hub.machine, "status --timeout 5 --peer cellar").code == Some(0);
    assert!(operates());
    assert!(run(&hub.machine, "leave --peer cellar plant").stderr.contains("on the node's machine"));
    ok(&cellar, "leave plant");
    assert!(!operates());
    ok(&cellar, "join plant");
    until("the permission", || operates().then_some(()));
}

#[test]
fn a_leaf_moves_to_a_room_of_another_name_by_one_command() {
    let [old, new] = [(); 2].map(|()| Hub::start(&[]));
    let mut cellar = old.leaf("cellar", &["--operator", "hub"]);
    ok(&cellar, &format!("join {}", ok(&new.machine, "invite --leaf barn").trim()));
    assert_eq!(cellar.node.done("whoami", &[]).texts("rooms"), ["barn"]);
    until("the new hub's permission", || {
        (run(&new.machine, "status --peer cellar").code == Some(0)).then_some(())
    });
    assert_ne!(run(&old.machine, "status --timeout 5 --peer cellar").code, Some(0));
}

#[test]
fn a_hub_that_cannot_write_its_file_confirms_nothing() {
    let hub = Hub::start(&[]);
    let cellar = hub.leaf("cellar", &[]);
    let path = hub.machine.block("leaves");
    let mut attic = hub.board("attic", &[]);
    assert!(fault(&mut attic.node, "unavailable", "hub").contains("cannot store"));
    ok(&cellar, "pub plant/cellar/t served");
    for line in ["invite --revoke plant", "remove cellar"] {
        for _ in 0..2 {
            let ended = run(&hub.machine, line);
            assert!(ended.code == Some(1) && ended.stderr.contains("not stored"), "{line}: {ended:?}");
        }
    }
    fs::remove_dir(path).expect("a directory");
    ok(&hub.machine, "remove cellar");
    ok(&attic, "pub plant/attic/t enrolled");
    ok(&hub.machine, &format!("allow {} 7022", attic.node.peer));
    hub.machine.block("contacts");
    assert!(run(&hub.machine, "remove attic").stderr.contains("not stored"));
}

#[test]
fn a_leaf_and_a_member_do_not_share_a_name_whichever_came_first() {
    let hub = Hub::start(&[]);
    let cellar = hub.leaf("cellar", &[]);
    ok(&hub.machine, "rename office Jos\u{e9}/K\u{fc}che");
    let mut twin = hub.board("K\u{dc}CHE", &[]);
    assert!(fault(&mut twin.node, "unavailable", "hub").contains("a member is called"));
    for line in ["rename office ada/\u{441}ellar", "invite --as CELLAR plant"] {
        assert!(run(&hub.machine, line).stderr.contains("looks like the leaf cellar"), "{line}");
    }
    let invitation = ok(&hub.machine, "invite plant");
    let member = start(&Arc::new(Dir::new()), "ce11ar", &["--room", invitation.trim()]);
    hub.until("members", "ce11ar");
    let refused = run(&hub.machine, "remove cellar");
    assert!(refused.code == Some(1) && refused.stderr.contains("and a member"), "{refused:?}");
    for device in [&cellar, &member] {
        assert!(ok(&hub.machine, &format!("ctl whois {}", short_id(device))).contains(&device.node.peer));
    }
}

#[test]
fn a_saved_forward_outlasts_the_renaming_of_its_leaf_and_ends_with_the_leaf() {
    let hub = Hub::start(&[]);
    let cellar = hub.leaf("cellar", &[]);
    ok(&cellar, "pub plant/cellar/t enrolled");
    ok(&hub.machine, &format!("forward --save {} cellar:22", free_port()));
    ok(&hub.machine, "rename cellar attic");
    assert!(ok(&hub.machine, "forward").contains("; saved"));
    ok(&hub.machine, "remove attic");
    assert!(ok(&hub.machine, "forward").starts_with("no lasting forwards"));
}

#[test]
fn a_name_under_which_members_publish_waits_for_approval() {
    let mut hub = Hub::start(&[]);
    for line in ["pub --queue plant/config/mode safe", "pub --queue plant/to/shed/do early"] {
        ok(&hub.machine, line);
    }
    hub.machine.stop();
    hub.restart();
    let _shed = hub.leaf("shed", &[]);
    let mut config = hub.board("config", &[]);
    let why = fault(&mut config.node, "unavailable", "hub");
    assert!(why.contains("prefix 'config'") && why.contains("warren approve config"), "{why}");
    assert!(ok(&hub.machine, "members").contains("prefix 'config'"));
    ok(&hub.machine, "approve config");
    ok(&config, "pub plant/config/mode open");
}
