//! The simulation itself: runs repeat exactly, and its faults have their effects on a node.

use std::{
    collections::BTreeSet,
    thread,
    time::{Duration, Instant, SystemTime},
};

use warren_base::testing::effort;
use warren_sim::{CrashPoint, Errno, MqttMessage, World, in_virtual_time, serde_json::json};

use crate::{
    room::{DISK, MEMORY, ROOM, private_room, public_room, seconds},
    simulate,
};

/// Uses QUIC, TCP, SQLite, a command, a crash in the middle of a write, and a cut in one direction.
fn hash_of_run(seed: u64) -> u64 {
    warren_sim::simulate(env!("CARGO_BIN_EXE_warren"), seed, |world| {
        let [ada, bob] = ["ada", "bob"].map(|name| world.add_machine(name));
        world.start(ada, &["--room", ROOM]);
        let addresses = [world.quic_address(ada), world.address(ada)];
        let options = ["--room", ROOM, "--history", "history", "-b", &addresses[0], "-b", &addresses[1]];
        world.start(bob, &options);
        world.run_for(seconds(3));
        world.set_crash_point(bob, Some(CrashPoint::AfterDiskCalls(3)));
        world.command(ada, &["pub", ROOM, "hello"]);
        world.wait_until("bob has halted", |world| world.has_halted(bob));
        world.cut_power(bob);
        world.start(bob, &options);
        world.link(ada, bob).is_cut = true;
        world.run_for(seconds(15));
        world.hash()
    })
}

#[test]
fn a_seed_gives_the_same_run_each_time_also_under_load() {
    // The runs compete with each other for the processors.
    let hashes: BTreeSet<u64> = thread::scope(|scope| {
        let runs: Vec<_> = (0..effort(3, 10)).map(|_| scope.spawn(|| hash_of_run(1))).collect();
        runs.into_iter().map(|run| run.join().expect("the run passes")).collect()
    });
    assert_eq!(hashes.len(), 1, "{hashes:x?}");
    assert!(!hashes.contains(&hash_of_run(2)));
}

fn event_time(world: &World, machine: warren_sim::MachineId, name: &str) -> Option<Duration> {
    world.node_events(machine).iter().find(|event| event.is(name)).map(|event| event.time)
}

#[test]
fn a_peer_notices_a_kill_at_once_and_a_power_cut_only_by_its_timeout() {
    simulate(|world| {
        let [ada, bob, cy] = public_room(world, [MEMORY; 3]);
        world.cut(bob.machine, cy.machine);
        let start = world.now();
        world.kill(cy.machine);
        world.cut_power(bob.machine);
        world.run_for(seconds(60));
        let events = world.node_events(ada.machine).iter().filter(|event| event.is("peer_disconnected"));
        let lost: Vec<_> =
            events.map(|event| (event.text("peerId"), (event.time - start).as_secs())).collect();
        assert!(
            matches!(lost[..], [(first, 0), (second, 5..30)]
                if first == world.peer_id(cy.machine) && second == world.peer_id(bob.machine)),
            "{lost:?}"
        );
    });
}

/// libp2p has timers of its own, on another thread. If those never fired, runs would still repeat.
#[test]
fn a_handshake_with_a_paused_node_times_out() {
    simulate(|world| {
        let [ada, bob] = ["ada", "bob"].map(|name| world.add_machine(name));
        world.start(ada, &["--tcp-only"]);
        world.start(bob, &["--tcp-only"]);
        world.pause(ada);
        let start = world.now();
        world.ok(bob, json!({"cmd": "connect", "addr": world.address(ada)}));
        world.run_for(seconds(60));
        let failed = event_time(world, bob, "error").expect("the dial fails");
        assert!((seconds(5)..seconds(60)).contains(&(failed - start)), "{failed:?}");
    });
}

#[test]
fn a_power_cut_loses_what_was_not_synced_and_keeps_what_was() {
    simulate(|world| {
        for (name, sync, expected) in [("ada", "always", &["one"][..]), ("bob", "lazy", &[])] {
            let machine = world.add_machine(name);
            let options = ["--room", ROOM, "--history", "history", "--sync", sync];
            world.start(machine, &options);
            world.ok(machine, json!({"cmd": "send", "text": "one", "queue": true}));
            world.cut_power(machine);
            world.start(machine, &options);
            let history = world.ok(machine, json!({"cmd": "history"}));
            let texts: Vec<_> = history.list("messages").iter().map(|message| &message["text"]).collect();
            assert_eq!(texts, expected);
        }
    });
}

#[test]
fn a_slow_disk_delays_the_answer_and_a_full_one_refuses_the_message() {
    simulate(|world| {
        let [ada] = public_room(world, [DISK]);
        world.disk_faults(ada.machine).sync_time = seconds(3);
        let start = world.now();
        assert!(ada.publish(world, "slow").time >= start + seconds(3));
        world.disk_faults(ada.machine).error = Some(Errno::NOSPC);
        let answer = world.ask(ada.machine, json!({"cmd": "send", "text": "full", "queue": true}));
        assert_eq!(answer.text("error"), "not_stored");
    });
}

#[test]
fn each_machine_has_its_own_wall_clock() {
    simulate(|world| {
        let [ada, bob] = public_room(world, [MEMORY; 2]);
        let follower = bob.follow(world);
        world.set_wall_clock(ada.machine, world.true_time() + seconds(3600));
        ada.publish(world, "ahead");
        bob.publish(world, "right");
        world.run_for(seconds(30));
        let start = world.true_time() - seconds(30);
        let start = start.duration_since(SystemTime::UNIX_EPOCH).expect("after 1970").as_secs();
        let minutes =
            |event: &warren_sim::Event| (event["timeMs"].as_u64().expect("a time") / 1000 + 30 - start) / 60;
        let seen: BTreeSet<_> =
            follower.events(world).map(|event| (event.text("text"), minutes(event))).collect();
        assert_eq!(seen, [("ahead", 60), ("right", 0)].into());
    });
}

#[test]
fn an_mqtt_client_gets_a_message_of_another_member() {
    simulate(|world| {
        let broker = ["--mqtt", "127.0.0.1:1883", "--mqtt-room", ROOM];
        let [ada, bob] = private_room(world, [MEMORY, &broker]);
        let client = world.mqtt_connect(bob.machine, "lamp", false).expect("the broker listens");
        let subscription = world.mqtt_subscribe(client, "log");
        world.wait_until("it has subscribed", |world| world.mqtt_is_acknowledged(client, subscription));
        ada.publish(world, "on");
        world.wait_until("the message arrives", |world| !world.mqtt_messages(client).is_empty());
        let expected = MqttMessage { topic: "log".into(), payload: "on".into(), qos: 1, is_retained: false };
        assert_eq!(world.mqtt_messages(client)[0].1, expected);
    });
}

/// In real time, this test would take an hour.
#[test]
fn an_ordinary_test_sleeps_in_virtual_time() {
    in_virtual_time(|| {
        assert!(std::env::var_os("WARREN_SIM_CLOCK").is_some(), "the test is not simulated");
        let start = Instant::now();
        let output = std::process::Command::new(env!("CARGO_BIN_EXE_warren")).arg("--version").output();
        assert!(output.expect("it runs").stdout.starts_with(b"warren"));
        thread::spawn(|| thread::sleep(seconds(3600))).join().expect("it does not panic");
        assert_eq!(start.elapsed().as_secs(), 3600);
    });
}
