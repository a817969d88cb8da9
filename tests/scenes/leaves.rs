//! A hub and its leaves: what arrives through power cuts and outages, and who may read and write what.

mod cursors;
mod damaged_hub;
mod diskless;
mod large_settings;
mod late_commands;
mod life;
mod many_starts;
mod names;
mod restored_leaf;
mod restores;
mod site;

use std::{
    collections::BTreeSet,
    fs,
    time::{Duration, SystemTime},
};

use warren_base::testing::effort;
use warren_sim::{CrashPoint, Follower, MachineId, MqttId, MqttMessage, Request, World, serde_json::json};

use crate::{
    courier::{restart, wait_until_alone},
    room::{DISK, Member, ROOM, private_room, seconds},
    simulate,
};

/// The age at which a command with QoS 0 is dropped.
const COMMAND_LIFETIME: Duration = seconds(15);

/// The indices in [`Fleet::nodes`].
const OWNER: usize = 0;
const HUB: usize = 1;
const ATTIC: usize = 2;
const CELLAR: usize = 3;

/// Who publishes under which subject, and which leaves get those messages.
const SOURCES: [(usize, &str, &[usize]); 7] = [
    (ATTIC, "attic/t", &[ATTIC]),
    (CELLAR, "cellar/t", &[CELLAR]),
    (OWNER, "to/attic/c", &[ATTIC]),
    (HUB, "to/cellar/c", &[CELLAR]),
    (OWNER, "all/c", &[ATTIC, CELLAR]),
    (HUB, "all/c", &[ATTIC, CELLAR]),
    (OWNER, "office/t", &[]),
];

/// An owner, a hub and its leaves. Each has a disk, a broker and a follower.
struct Fleet {
    nodes: Vec<Member>,
    followers: Vec<Follower>,
    invitation: String,
}

/// With so little memory, the messages of an outage have to come from the disk.
const OPTIONS: &[&str] =
    &["--history", "history", "--keep-bytes", "64K", "--mqtt", "127.0.0.1:1883", "--mqtt-room", ROOM];

impl Fleet {
    fn new(world: &mut World, leaves: &[&str]) -> Self {
        let members = private_room(world, [OPTIONS; 2]);
        Fleet::of_members(world, members, leaves)
    }

    /// Makes the second of two members a hub.
    fn of_members(world: &mut World, members: [Member; 2], leaves: &[&str]) -> Self {
        let nodes = Vec::from(members);
        let invite = json!({"cmd": "invite", "room": ROOM, "role": "leaf", "as": "sensor"});
        let invitation = world.ok(nodes[HUB].machine, invite).text("invitation").into();
        let mut fleet = Fleet { nodes, followers: Vec::new(), invitation };
        for name in leaves {
            let leaf = fleet.board(world.add_machine(name), OPTIONS);
            leaf.start(world);
            fleet.nodes.push(leaf);
            world.poll_until("the leaf is enrolled", |world| fleet.is_enrolled(world, name));
        }
        for node in &fleet.nodes {
            let mut follower = Follower::new(node.machine, json!({"room": ROOM, "since": 0, "late": true}));
            follower.resume(world);
            fleet.followers.push(follower);
        }
        fleet
    }

    fn board(&self, machine: MachineId, options: &[&str]) -> Member {
        let options = [&["--tcp-only", "--dht", "off", "--room", &self.invitation], options].concat();
        Member { machine, options: options.into_iter().map(String::from).collect() }
    }

    fn machine(&self, at: usize) -> MachineId {
        self.nodes[at].machine
    }

    fn leaves(&self) -> std::ops::Range<usize> {
        ATTIC..self.nodes.len()
    }

    fn is_enrolled(&self, world: &mut World, name: &str) -> bool {
        let roster = world.ok(self.machine(HUB), json!({"cmd": "members", "room": ROOM}));
        roster.list("devices").iter().any(|device| device["name"] == format!("sensor/{name}"))
    }

    fn start(&mut self, world: &mut World, at: usize) {
        self.nodes[at].start(world);
        self.followers[at].resume(world);
    }

    /// Returns the numbers that a node's follower has read from a source. Each text begins with its source and its number.
    fn read(&self, world: &World, at: usize, source: usize) -> Vec<usize> {
        let prefix = format!("{source} ");
        let texts = self.followers[at].texts(world);
        let numbers = texts.iter().filter_map(|text| text.strip_prefix(&prefix)?.split(' ').next());
        numbers.map(|number| number.parse().expect("a number")).collect()
    }

    /// Returns the number of a leaf's messages that its hub has not acknowledged.
    fn queued(&self, world: &mut World, at: usize) -> u64 {
        world.ok(self.machine(at), json!({"cmd": "status"}))["histories"][0]["queued"].as_u64().unwrap_or(0)
    }

    fn connect_mqtt(&self, world: &mut World, at: usize) -> MqttId {
        let client = world.mqtt_connect(self.machine(at), "test", false).expect("the broker listens");
        world.wait_until("the broker accepts the client", |world| world.mqtt_had_session(client).is_some());
        client
    }
}

/// Messages from all [`SOURCES`], and random faults of the hub and its leaves.
struct Traffic {
    random: fastrand::Rng,
    /// The commands of each source so far.
    requests: [Vec<Request>; SOURCES.len()],
}

impl Traffic {
    fn new(world: &World) -> Self {
        Traffic { random: fastrand::Rng::with_seed(world.hash()), requests: Default::default() }
    }

    /// Lets each source whose node runs publish one message.
    fn publish(&mut self, world: &mut World, fleet: &Fleet) {
        for (source, (at, subject, _)) in SOURCES.into_iter().enumerate() {
            if world.is_ready(fleet.machine(at)) {
                let padding = "x".repeat(if self.random.u8(..4) == 0 { 3000 } else { 0 });
                let text = format!("{source} {} {padding}", self.requests[source].len());
                let command =
                    json!({"cmd": "send", "room": ROOM, "subject": subject, "text": text, "queue": true});
                self.requests[source].push(world.submit(fleet.machine(at), command));
            }
        }
    }

    /// Publishes, and begins or ends a fault. Most power cuts come in the middle of a commit, or just after it.
    fn disturb(&mut self, world: &mut World, fleet: &mut Fleet) {
        self.publish(world, fleet);
        world.run_for(Duration::from_millis(self.random.u64(20..6000)));
        let at = if self.random.bool() { HUB } else { self.random.usize(fleet.leaves()) };
        let machine = fleet.machine(at);
        if !world.is_running(machine) {
            return fleet.start(world, at);
        }
        if at != HUB && self.random.u8(..3) == 0 {
            return world.change_link(machine, fleet.machine(HUB), |link| link.is_cut ^= true);
        }
        world.set_crash_point(machine, Some(CrashPoint::AfterDiskCalls(self.random.u32(1..80))));
        self.publish(world, fleet);
        world.run_until(seconds(1), |world| world.has_halted(machine));
        world.cut_power(machine);
        if self.random.bool() {
            fleet.start(world, at);
        }
    }

    /// Ends all faults, and lets each source publish once more.
    fn end_faults(&mut self, world: &mut World, fleet: &mut Fleet) {
        for at in HUB..fleet.nodes.len() {
            world.set_isolated(fleet.machine(at), false);
            if !world.is_running(fleet.machine(at)) {
                fleet.start(world, at);
            }
        }
        self.publish(world, fleet);
        world.wait_until("all commands have their answers", |world| {
            self.requests.iter().flatten().all(|request| !world.is_pending(*request))
        });
    }

    /// Returns the numbers of a source's messages that its node has acknowledged.
    fn accepted(&self, world: &World, source: usize) -> Vec<usize> {
        let is_accepted = |request: Request| world.answer(request).is_some_and(|answer| answer.is("ok"));
        (0..self.requests[source].len())
            .filter(|number| is_accepted(self.requests[source][*number]))
            .collect()
    }

    /// Waits until each accepted message has reached all nodes that it is for.
    fn wait_for_delivery(&self, world: &mut World, fleet: &Fleet) {
        for (source, (_, subject, leaves)) in SOURCES.into_iter().enumerate() {
            let accepted = self.accepted(world, source);
            assert!(!accepted.is_empty(), "nothing was published under {subject}");
            for at in [OWNER, HUB].iter().chain(leaves) {
                world.poll_until(&format!("node {at} has {accepted:?} of source {source}"), |world| {
                    let read = fleet.read(world, *at, source);
                    accepted.iter().all(|number| read.contains(number))
                });
            }
        }
    }
}

#[test]
fn each_reading_and_each_command_arrives_once_through_power_cuts_at_either_end() {
    simulate(|world| {
        let mut fleet = Fleet::new(world, &["attic", "cellar"]);
        let mut traffic = Traffic::new(world);
        for _ in 0..effort(6, 24) {
            traffic.disturb(world, &mut fleet);
        }
        traffic.end_faults(world, &mut fleet);
        traffic.wait_for_delivery(world, &fleet);
        for at in fleet.leaves() {
            world.poll_until("the hub has acknowledged all", |world| fleet.queued(world, at) == 0);
            assert!(fleet.followers[at].gaps(world).is_empty());
        }
        for (source, (author, ..)) in SOURCES.into_iter().enumerate() {
            let accepted = traffic.accepted(world, source);
            for at in 0..fleet.nodes.len() {
                let read = fleet.read(world, at, source);
                let is_once = BTreeSet::from_iter(&read).len() == read.len();
                // Between members, the tail of a run that a crash has ended can come late. That includes the hub's own
                // messages that it had neither stored nor acknowledged, and fetches from the owner.
                let may_be_late = author == HUB && at == HUB;
                let ordered = read.iter().filter(|number| !may_be_late || accepted.contains(number));
                assert!(
                    is_once && (at == OWNER || ordered.is_sorted()),
                    "source {source} at node {at}: {read:?}"
                );
            }
        }
    });
}

/// Removes the hub or a leaf, and checks for each source which nodes have got its messages before and after that.
fn check_removal(world: &mut World, removed: usize) {
    let mut fleet = Fleet::new(world, &["attic", "cellar"]);
    for subject in ["cellar/t", "all/c", "to/cellar/c", "attic2/t"] {
        let command =
            json!({"cmd": "send", "room": ROOM, "subject": subject, "text": "forged", "queue": true});
        assert!(world.ask(fleet.machine(ATTIC), command).is("error"), "{subject}");
    }
    let mut traffic = Traffic::new(world);
    for _ in 0..3 {
        traffic.disturb(world, &mut fleet);
    }
    traffic.end_faults(world, &mut fleet);
    traffic.wait_for_delivery(world, &fleet);

    let remove = json!({"cmd": "remove", "room": ROOM, "peerId": world.peer_id(fleet.machine(removed))});
    world.ok(fleet.machine(if removed == HUB { OWNER } else { HUB }), remove);
    // A hub has to learn of its removal.
    world.run_for(seconds(10));
    let before = traffic.requests.each_ref().map(Vec::len);
    for _ in 0..5 {
        traffic.disturb(world, &mut fleet);
    }
    traffic.end_faults(world, &mut fleet);
    // This is longer than a dead connection, the longest pause between two calls and an acknowledgement take.
    world.run_for(seconds(150));

    for (source, (author, subject, leaves)) in SOURCES.into_iter().enumerate() {
        for at in (0..fleet.nodes.len()).filter(|at| *at != author) {
            let latest = fleet.read(world, at, source).into_iter().max();
            let was_open = at <= HUB || leaves.contains(&at);
            let is_open = was_open && ![HUB, at, author].contains(&removed);
            let found = [latest.is_some(), latest >= Some(before[source])];
            assert_eq!(found, [was_open, is_open], "{subject} of node {author} at node {at}");
        }
    }
    assert!(fleet.followers.iter().all(|follower| !follower.texts(world).contains(&"forged".into())));
    let roster = world.ok(fleet.machine(OWNER), json!({"cmd": "members", "room": ROOM}));
    for at in fleet.leaves() {
        assert!(!roster.to_string().contains(world.peer_id(fleet.machine(at))), "{roster}");
        assert_eq!(fleet.queued(world, at) > 0, [HUB, at].contains(&removed));
    }
}

#[test]
fn a_leaf_has_only_its_own_subjects_and_nothing_passes_a_removed_leaf() {
    simulate(|world| check_removal(world, CELLAR));
}

#[test]
fn nothing_passes_a_removed_hub() {
    simulate(|world| check_removal(world, HUB));
}

/// How messages are kept from passing between the hub and its leaves.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Outage {
    /// The links are cut, and their connections have ended.
    Cut,
    /// The leaves' nodes are paused, so messages wait in the buffers of open connections.
    LeavesPaused,
    LeavesOff,
    /// The links are cut, and the hub crashes before they are back.
    HubRestart,
    HubPaused,
}

impl Outage {
    fn begin(self, world: &mut World, fleet: &Fleet) {
        let hub = fleet.machine(HUB);
        if self == Outage::HubPaused {
            return world.pause(hub);
        }
        for leaf in &fleet.nodes[ATTIC..] {
            match self {
                Outage::LeavesPaused => world.pause(leaf.machine),
                Outage::LeavesOff => world.cut_power(leaf.machine),
                _ => world.set_isolated(leaf.machine, true),
            }
        }
        if matches!(self, Outage::Cut | Outage::HubRestart) {
            for leaf in &fleet.nodes[ATTIC..] {
                wait_until_alone(world, leaf);
            }
        }
    }

    fn end(self, world: &mut World, fleet: &mut Fleet) {
        let hub = fleet.machine(HUB);
        match self {
            Outage::HubPaused => return world.resume(hub),
            Outage::HubRestart => {
                world.cut_power(hub);
                fleet.start(world, HUB);
            }
            _ => {}
        }
        for at in fleet.leaves() {
            match self {
                Outage::LeavesPaused => world.resume(fleet.machine(at)),
                Outage::LeavesOff => fleet.start(world, at),
                _ => world.set_isolated(fleet.machine(at), false),
            }
            // Without this, the leaf might call again only when every command is old anyway.
            world.ok(fleet.machine(at), json!({"cmd": "connect", "addr": world.address(hub)}));
        }
    }
}

#[test]
fn a_leaf_gets_no_old_command_with_qos_0_whatever_its_clock_shows() {
    simulate(|world| {
        let mut fleet = Fleet::new(world, &["attic", "cellar", "garage"]);
        for (at, time) in
            [(CELLAR, SystemTime::UNIX_EPOCH), (CELLAR + 1, world.true_time() + seconds(86_400))]
        {
            world.kill(fleet.machine(at));
            world.set_wall_clock(fleet.machine(at), time);
            fleet.start(world, at);
        }
        let client = fleet.connect_mqtt(world, OWNER);
        let outages =
            [Outage::Cut, Outage::LeavesPaused, Outage::LeavesOff, Outage::HubRestart, Outage::HubPaused];
        for (round, outage) in outages.into_iter().take(effort(2, outages.len())).enumerate() {
            let command = |world: &mut World, number: usize, qos: u8, is_retained: bool| {
                let payload = format!("{round} {number}");
                world.mqtt_publish(
                    client,
                    &MqttMessage { topic: "all/door".into(), payload, qos, is_retained },
                );
                world.run_for(seconds(1));
            };
            let wait_for = |world: &mut World, fleet: &Fleet, number: usize| {
                world.poll_until(&format!("the leaves have command {number} of {outage:?}"), |world| {
                    fleet.leaves().all(|at| fleet.read(world, at, round).contains(&number))
                });
            };
            world.run_for(seconds(5));
            command(world, 0, 0, false);
            wait_for(world, &fleet, 0);
            outage.begin(world, &fleet);
            command(world, 1, 0, false);
            command(world, 2, 1, false);
            command(world, 3, 0, true);
            if outage != Outage::HubRestart {
                world.run_for(COMMAND_LIFETIME);
            }
            outage.end(world, &mut fleet);
            wait_for(world, &fleet, 3);
            world.run_for(seconds(10));
            command(world, 4, 0, false);
            wait_for(world, &fleet, 4);
            for at in fleet.leaves() {
                assert_eq!(fleet.read(world, at, round), [0, 2, 3, 4], "{outage:?} at node {at}");
            }
        }
    });
}

/// After its start, the hub compares its retained messages with the owner's, and must recognise those that it has.
#[test]
fn a_leaf_gets_a_retained_command_once_wherever_the_hub_crashes() {
    simulate(|world| {
        let mut fleet = Fleet::new(world, &["attic"]);
        let hub = fleet.machine(HUB);
        let client = fleet.connect_mqtt(world, OWNER);
        let mut calls = 1;
        for round in 0.. {
            world.set_crash_point(hub, Some(CrashPoint::AfterDiskCalls(calls)));
            let payload = format!("{round} 0");
            world.mqtt_publish(
                client,
                &MqttMessage { topic: "all/door".into(), payload, qos: 0, is_retained: true },
            );
            let has_halted = world.run_until(seconds(3), |world| world.has_halted(hub));
            world.cut_power(hub);
            fleet.start(world, HUB);
            world.poll_until("the leaf has the command", |world| !fleet.read(world, ATTIC, round).is_empty());
            world.run_for(seconds(20));
            assert_eq!(fleet.read(world, ATTIC, round), [0], "a crash after {calls} calls");
            if !has_halted {
                break;
            }
            calls *= 2;
        }
    });
}

#[test]
fn old_readings_with_qos_0_reach_the_hub() {
    simulate(|world| {
        let mut fleet = Fleet::new(world, &["attic"]);
        let client = fleet.connect_mqtt(world, ATTIC);
        for (round, outage) in [Outage::HubPaused, Outage::Cut].into_iter().enumerate() {
            outage.begin(world, &fleet);
            let payload = format!("{round} 0");
            world.mqtt_publish(
                client,
                &MqttMessage { topic: "attic/t".into(), payload, ..MqttMessage::default() },
            );
            world.run_for(2 * COMMAND_LIFETIME);
            outage.end(world, &mut fleet);
            world.wait_until("the hub has the reading", |world| !fleet.read(world, HUB, round).is_empty());
            world.run_for(seconds(5));
            assert_eq!(fleet.read(world, HUB, round), [0], "{outage:?}");
        }
    });
}

/// Starts a new board under a name. Returns why it has to wait for approval, or `None` if the hub enrols it.
fn try_enrolment(world: &mut World, fleet: &Fleet, machine: MachineId, name: &str) -> Option<String> {
    fleet.board(machine, &[DISK, &["--nick", name]].concat()).start(world);
    let peer_id = world.peer_id(machine).to_owned();
    let mut entry = None;
    world.poll_until("the hub has decided", |world| {
        let roster = world.ok(fleet.machine(HUB), json!({"cmd": "members", "room": ROOM}));
        let mut all = roster.list("devices").iter().chain(roster.list("waiting"));
        entry = all.find(|device| device["peerId"] == peer_id).cloned();
        entry.is_some()
    });
    if entry.as_ref()?["reason"].is_null() {
        world.ok(
            machine,
            json!({"cmd": "send", "room": ROOM, "subject": format!("{name}/t"), "text": "1", "queue": true}),
        );
        world.poll_until("the hub has the reading", |world| {
            let command = json!({"cmd": "history", "room": ROOM, "subject": format!("{name}/t")});
            !world.ok(fleet.machine(HUB), command).list("messages").is_empty()
        });
    }
    world.kill(machine);
    for name in ["state", "history"] {
        fs::remove_dir_all(world.directory(machine).join(name)).expect("a directory");
    }
    entry?["reason"].as_str().map(String::from)
}

/// A hub begins to track the prefixes with its first invitation. If it crashes before it has stored them, its history is like
/// one of 0.5, and it searches again when a board calls.
#[test]
fn a_hub_finds_the_prefixes_of_members_on_its_disk_and_then_remembers_them() {
    const SEARCHING: &str = "is searched for its name";
    simulate(|world| {
        let members = private_room(world, [OPTIONS; 2]);
        let owner = members[OWNER].machine;
        let publish = |world: &mut World, subject: &str| {
            let command =
                json!({"cmd": "send", "room": ROOM, "subject": subject, "text": "x".repeat(12_000)});
            world.ok(owner, command);
        };
        // The search takes several pages.
        for subject in [&["first/a"][..], &["filler"; 25], &["last/a", "to/shed/do"]].concat() {
            publish(world, subject);
        }
        world.run_for(seconds(5));
        let fleet = Fleet::of_members(world, members, &[]);
        let hub = &fleet.nodes[HUB];
        restart(world, hub);
        let board = world.add_machine("board");
        let is_prefix = |world: &mut World, name: &str| {
            try_enrolment(world, &fleet, board, name).is_some_and(|reason| reason.contains("subject prefix"))
        };
        assert!(is_prefix(world, "first"));
        assert!(world.has_logged(hub.machine, SEARCHING));

        publish(world, "new");
        world.run_for(seconds(70));
        restart(world, hub);
        assert_eq!(["first", "LAST", "new"].map(|name| is_prefix(world, name)), [true; 3]);
        assert_eq!(["shed", "firs"].map(|name| try_enrolment(world, &fleet, board, name)), [None, None]);
        // The messages of the leaf `shed` do not count as those of a member.
        assert!(!is_prefix(world, "shed"));
        assert!(!world.has_logged(hub.machine, SEARCHING));
    });
}
