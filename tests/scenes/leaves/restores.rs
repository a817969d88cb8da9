//! A message keeps one identity through a hub, and a restore undoes nothing that others still know.

use std::{collections::BTreeSet, fs};

use warren_base::testing::effort;
use warren_sim::{Follower, World, serde_json::json};

use super::site::{REMEMBER, Site, read_until, retain, send};
use crate::{
    numbered::{has_fault, meet, restart},
    room::{MEMORY, Member, ROOM, private_room, seconds},
    simulate, variants,
};

pub(super) fn back_up(world: &mut World, node: &Member) {
    let output = world.command(node.machine, &["backup", "--state-dir", "state", "backup"]);
    assert_eq!(output.code(), Some(0), "{output:?}");
}

/// Kills a node, restores its backup into an empty directory, and starts the node.
pub(super) fn restore(world: &mut World, node: &Member) {
    world.kill(node.machine);
    fs::remove_dir_all(world.directory(node.machine).join("state")).expect("a directory");
    let output = world.command(node.machine, &["restore", "--state-dir", "state", "backup"]);
    assert!(output.code() == Some(0) && !output.stderr.concat().contains("hub"), "{output:?}");
    node.start(world);
}

/// Returns the current retained message of a subject at a node.
pub(super) fn retained(world: &mut World, node: &Member, subject: &str) -> String {
    let target = format!("{ROOM}/{subject}");
    world.command(node.machine, &["sub", &target, "--last", "-n", "1", "--timeout", "1"]).stdout.concat()
}

/// Returns the texts that a follower has read, sorted.
fn sorted_texts(world: &World, follower: &Follower) -> Vec<String> {
    let mut texts = follower.texts(world);
    texts.sort();
    texts
}

/// A hub, two members and two leaves, which are stopped, started and restored at random.
struct Plant {
    /// The members, the hub, and the leaves.
    nodes: Vec<Member>,
    /// The followers of the members.
    followers: Vec<Follower>,
    /// All readings so far, sorted. This is the oracle.
    readings: Vec<String>,
    random: fastrand::Rng,
}

impl Plant {
    const HUB: usize = 2;
    const LEAVES: [(usize, &str); 2] = [(3, "attic"), (4, "cellar")];

    fn new(world: &mut World, seed: u64) -> Self {
        let [hub, first, second] = private_room(world, [REMEMBER; 3]);
        let site = Site::with_hub(world, hub);
        let leaves = Self::LEAVES.map(|(_, name)| site.leaf(world, name, REMEMBER));
        let followers = vec![first.follow(world), second.follow(world)];
        let nodes = [first, second, site.hub].into_iter().chain(leaves).collect();
        Plant {
            nodes,
            followers,
            readings: Vec::new(),
            random: fastrand::Rng::with_seed(seed ^ world.hash()),
        }
    }

    /// Lets the running leaves publish, and waits until the hub has the readings.
    fn measure(&mut self, world: &mut World) {
        let hub = self.nodes[Self::HUB].machine;
        for (at, name) in Self::LEAVES {
            let leaf = &self.nodes[at];
            if !world.is_running(leaf.machine) {
                continue;
            }
            meet(world, leaf, &self.nodes[Self::HUB]);
            // A command takes a number in the leaf's run, too.
            send(world, &self.nodes[Self::HUB], &format!("to/{name}/do"), "command");
            for _ in 0..self.random.u8(1..5) {
                let text = format!("{:03}", self.readings.len());
                let publish = if self.random.u8(..4) == 0 { retain } else { send };
                publish(world, leaf, &format!("{name}/t"), &text);
                self.readings.push(text);
            }
        }
        for (at, name) in Self::LEAVES {
            if world.is_running(self.nodes[at].machine) {
                let latest =
                    json!({"cmd": "history", "room": ROOM, "subject": format!("{name}/t"), "limit": 500});
                let own = world.ok(self.nodes[at].machine, latest.clone());
                let last = own.list("messages").last().expect("a reading")["text"].clone();
                world.poll_until("the hub has the readings", |world| {
                    world
                        .ok(hub, latest.clone())
                        .list("messages")
                        .iter()
                        .any(|message| message["text"] == last)
                });
            }
        }
    }

    fn start(&mut self, world: &mut World, at: usize) {
        self.nodes[at].start(world);
        if let Some(follower) = self.followers.get_mut(at) {
            follower.resume(world);
        }
    }

    /// Stops some of the members and leaves, and starts the others.
    fn shuffle(&mut self, world: &mut World) {
        for at in (0..self.nodes.len()).filter(|at| *at != Self::HUB) {
            match (world.is_running(self.nodes[at].machine), self.random.bool()) {
                (true, false) => _ = world.stop(self.nodes[at].machine),
                (false, true) => self.start(world, at),
                _ => {}
            }
        }
    }

    fn start_all(&mut self, world: &mut World) {
        for at in 0..self.nodes.len() {
            if !world.is_running(self.nodes[at].machine) {
                self.start(world, at);
            }
        }
    }

    /// Checks that a follower gets each reading once. Returns the readings with their IDs.
    fn check(&self, world: &mut World, follower: &Follower) -> BTreeSet<[String; 2]> {
        let read = |world: &World| {
            let mut texts = sorted_texts(world, follower);
            texts.retain(|text| text != "command");
            texts
        };
        world.run_until(seconds(120), |world| read(world).len() >= self.readings.len());
        world.run_for(seconds(20));
        assert_eq!(read(world), self.readings, "at {}", world.name(follower.machine));
        let readings = follower.events(world).filter(|event| !event.is("gap") && event["device"].is_string());
        readings.map(|event| ["text", "messageId"].map(|field| event.text(field).into())).collect()
    }
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_each_reader_gets_each_reading_once_whoever_is_away_at_the_restores_of_a_hub() {
    for seed in 0..effort(1, 12) {
        simulate(|world| {
            let mut plant = Plant::new(world, seed);
            plant.measure(world);
            back_up(world, &plant.nodes[Plant::HUB]);
            plant.measure(world);
            for round in 0..2 + seed % 2 {
                // At first only one leaf returns, so that envelopes mix repeats and other readings.
                if round == 0 {
                    world.run_for(seconds(2));
                    for at in [0, 1, 4] {
                        world.stop(plant.nodes[at].machine);
                    }
                } else {
                    plant.shuffle(world);
                }
                restore(world, &plant.nodes[Plant::HUB]);
                plant.measure(world);
                plant.shuffle(world);
                plant.measure(world);
            }
            plant.start_all(world);
            plant.measure(world);
            let mut ids = Vec::new();
            for follower in &plant.followers {
                ids.push(plant.check(world, follower));
            }
            for at in [0, Plant::HUB] {
                restart(world, &plant.nodes[at]);
                let follower = plant.nodes[at].follow(world);
                ids.push(plant.check(world, &follower));
            }
            assert!(
                ids[0].len() == plant.readings.len() && ids.iter().all(|other| *other == ids[0]),
                "{ids:?}"
            );
        });
    }
}

#[test]
fn a_reading_that_a_restored_hub_repeats_leaves_the_latest_retained_one_in_place() {
    simulate(|world| {
        let [hub, member] = private_room(world, [REMEMBER; 2]);
        let site = Site::with_hub(world, hub);
        let leaf = site.leaf(world, "pump", REMEMBER);
        let mut follower = member.follow(world);
        back_up(world, &site.hub);
        for text in ["idle", "running"] {
            retain(world, &leaf, "pump/state", text);
        }
        read_until(world, &follower, "running");
        world.stop(member.machine);
        restore(world, &site.hub);
        send(world, &leaf, "pump/t", "end");
        let at_hub = site.hub.follow(world);
        read_until(world, &at_hub, "end");

        member.start(world);
        follower.resume(world);
        read_until(world, &follower, "end");
        world.run_for(seconds(20));
        for (node, follower) in [(&member, &follower), (&site.hub, &at_hub)] {
            assert_eq!(follower.texts(world), ["idle", "running", "end"]);
            assert_eq!(retained(world, node, "pump/state"), "running");
        }
    });
}

#[test]
fn a_restored_leaf_repeats_no_reading() {
    simulate(|world| {
        let site = Site::new(world);
        let leaf = site.leaf(world, "buoy", REMEMBER);
        let mut follower = site.hub.follow(world);
        world.stop(site.hub.machine);
        send(world, &leaf, "buoy/rain", "in the backup");
        back_up(world, &leaf);
        restart(world, &leaf);
        site.hub.start(world);
        follower.resume(world);
        let mut expected = vec!["in the backup".to_owned()];
        for round in 0..2 {
            read_until(world, &follower, &expected[round]);
            restore(world, &leaf);
            expected.push(format!("restore {round}"));
            send(world, &leaf, "buoy/rain", &expected[round + 1]);
        }
        read_until(world, &follower, "restore 1");
        assert_eq!(follower.texts(world), expected);
    });
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_a_leaf_gets_each_command_once_after_any_number_of_starts_of_its_sender() {
    for starts in variants([34, 1, 300]) {
        simulate(|world| {
            let [hub, member] = private_room(world, [REMEMBER; 2]);
            let site = Site::with_hub(world, hub);
            let leaf = site.leaf(world, "valve", REMEMBER);
            let mut follower = leaf.follow(world);
            back_up(world, &site.hub);
            let mut expected = Vec::from_iter((0..starts).map(|number| format!("start {number}")));
            for text in &expected {
                restart(world, &member);
                send(world, &member, "to/valve/do", text);
                read_until(world, &follower, text);
            }
            for round in 0..2 {
                restart(world, &leaf);
                follower.resume(world);
                restore(world, &site.hub);
                let text = format!("restore {round}");
                send(world, &member, "to/valve/do", &text);
                read_until(world, &follower, &text);
                expected.push(text);
            }
            assert_eq!(follower.texts(world), expected, "{starts} starts");
        });
    }
}

#[test]
fn a_restored_hub_learns_its_later_settings_from_a_leaf() {
    // With little memory, a leaf has most of its settings only on the disk.
    let little_memory = &["--remember", "--keep-bytes", "64K"][..];
    for options in variants([little_memory, REMEMBER]) {
        simulate(|world| {
            let site = Site::new(world);
            let hub = &site.hub;
            let valve = site.leaf(world, "valve", options);
            let absent = site.leaf(world, "absent", REMEMBER);
            let mut follower = valve.follow(world);
            for subject in ["to/valve/mode", "all/deleted", "all/interval"] {
                retain(world, hub, subject, "old");
            }
            world.run_for(seconds(2));
            back_up(world, hub);
            world.stop(absent.machine);
            let settings =
                [("to/valve/mode", "closed"), ("all/deleted", ""), ("all/interval", "5"), ("all/new", "1")];
            for (subject, text) in settings {
                retain(world, hub, subject, text);
            }
            for number in 0..12 {
                retain(world, hub, &format!("all/table/{number}"), &"x".repeat(8000));
            }
            send(world, hub, "all/do", "end");
            read_until(world, &follower, "end");
            let expected = follower.texts(world);

            for _ in 0..2 {
                restart(world, &valve);
                follower.resume(world);
                restore(world, hub);
                site.wait_until_online(world, &valve);
                world.run_for(seconds(10));
                assert!(
                    follower.texts(world) == expected,
                    "{:?}",
                    follower.texts(world).get(expected.len()..)
                );
                for (subject, text) in settings {
                    assert_eq!(
                        [&valve, hub].map(|node| retained(world, node, subject)),
                        [text; 2],
                        "{subject}"
                    );
                }
            }
            absent.start(world);
            world.poll_until("the other leaf has it", |world| retained(world, &absent, "all/new") == "1");
            retain(world, hub, "to/valve/mode", "open");
            read_until(world, &follower, "open");
        });
    }
}

#[test]
fn a_setting_that_a_leaf_returns_takes_no_reader_back_from_a_later_one() {
    simulate(|world| {
        let [hub, member] = private_room(world, [REMEMBER; 2]);
        let site = Site::with_hub(world, hub);
        let hub = &site.hub;
        let valve = site.leaf(world, "valve", REMEMBER);
        let mut follower = member.follow(world);
        retain(world, hub, "all/mode", "1");
        world.run_for(seconds(2));
        back_up(world, hub);
        retain(world, hub, "all/mode", "2");
        world.poll_until("the leaf has it", |world| retained(world, &valve, "all/mode") == "2");
        world.stop(valve.machine);
        retain(world, hub, "all/mode", "3");
        read_until(world, &follower, "3");
        world.stop(member.machine);

        restore(world, hub);
        valve.start(world);
        world.poll_until("the leaf has returned it", |world| retained(world, hub, "all/mode") == "2");
        member.start(world);
        follower.resume(world);
        world.poll_until("the hub has the latest", |world| retained(world, hub, "all/mode") == "3");
        send(world, hub, "all/do", "end");
        read_until(world, &follower, "end");
        assert_eq!(follower.texts(world), ["1", "2", "3", "end"]);
    });
}

#[test]
fn a_removed_leaf_reminds_its_restored_hub() {
    simulate(|world| {
        let site = Site::new(world);
        let hub = &site.hub;
        let leaf = site.leaf(world, "sold", REMEMBER);
        assert_eq!(world.command(hub.machine, &["allow", "sold", "22"]).code(), Some(0));
        back_up(world, hub);
        assert_eq!(world.command(hub.machine, &["remove", "sold"]).code(), Some(0));
        world.poll_until("the leaf is refused", |world| has_fault(world, &leaf, "unavailable"));
        send(world, &leaf, "sold/state", "back");

        for _ in 0..2 {
            world.stop(leaf.machine);
            restore(world, hub);
            let permissions =
                |world: &mut World| world.ok(hub.machine, json!({"cmd": "allow"})).list("peers").len();
            assert_eq!(permissions(world), 1);
            let follower = hub.follow(world);
            leaf.start(world);
            world.poll_until("the leaf is removed", |world| {
                world.ok(hub.machine, json!({"cmd": "members", "room": ROOM})).list("removed").len() == 1
            });
            world.run_for(seconds(10));
            assert!(follower.texts(world).is_empty() && permissions(world) == 0);
        }
        // The thief's invitation is closed again.
        let board = site.board(world, "other", REMEMBER);
        site.wait_until_waiting(world, &board);
    });
}

#[test]
fn a_made_up_removal_changes_nothing_at_the_hub() {
    simulate(|world| {
        let site = Site::new(world);
        let leaf = site.leaf(world, "liar", REMEMBER);
        world.stop(leaf.machine);
        let path = world.directory(leaf.machine).join("state/hub");
        let honest = fs::read_to_string(&path).expect("a file");
        fs::write(&path, format!("{honest}removal {}\n", "A".repeat(22))).expect("written");
        leaf.start(world);
        world.poll_until("the leaf has called", |world| has_fault(world, &leaf, "unavailable"));
        assert!(
            world.ok(site.hub.machine, json!({"cmd": "members", "room": ROOM})).list("removed").is_empty()
        );
        site.leaf(world, "other", REMEMBER);
    });
}

#[test]
fn a_leaf_from_after_the_backup_gets_no_commands_from_before_its_time() {
    for options in variants([REMEMBER, MEMORY]) {
        simulate(|world| {
            let [hub, member] = private_room(world, [REMEMBER; 2]);
            let site = Site::with_hub(world, hub);
            site.leaf(world, "first", REMEMBER);
            back_up(world, &site.hub);
            send(world, &member, "all/do", "too early");
            restart(world, &member);
            let leaf = site.leaf(world, "second", options);
            let follower = leaf.follow(world);
            send(world, &member, "all/do", "before");
            read_until(world, &follower, "before");

            world.kill(site.hub.machine);
            send(world, &member, "all/do", "missed");
            world.stop(member.machine);
            restore(world, &site.hub);
            site.wait_until_online(world, &leaf);
            member.start(world);
            read_until(world, &follower, "missed");
            assert_eq!(follower.texts(world), ["before", "missed"]);
        });
    }
}
