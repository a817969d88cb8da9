//! Age deletes no reading that a permanent member lacks, although other members have fetched it.

use std::fs;

use fastrand::Rng;
use warren_base::testing::effort;
use warren_sim::{Follower, MqttMessage, World, serde_json::json};

use super::{DAY, EXPIRY_ROUND, READINGS, assert_reads, connect, figure, invite, listed, send};
use crate::{
    courier::restart,
    room::{DISK, Member, ROOM, private_room, seconds},
    simulate, variants,
};

const NO_DISK: &[&str] = &[];

/// Lets more than the default of `--keep` pass at the running nodes, and waits until they have expired messages.
fn pass_days(world: &mut World) {
    world.run_for(seconds(20));
    world.rest(4 * DAY);
    world.run_for(EXPIRY_ROUND);
}

/// Like [`pass_days`], but cheaper for a node with a disk, which also expires messages soon after a start.
fn pass_days_at(world: &mut World, member: &Member) {
    if !member.options.iter().any(|option| option == "--history") {
        return pass_days(world);
    }
    world.run_for(seconds(20));
    world.rest(4 * DAY);
    world.run_for(seconds(20));
    world.stop(member.machine);
    member.start(world);
    world.run_for(seconds(20));
}

/// Returns the members that `status` names.
fn awaited(world: &mut World, member: &Member) -> Vec<String> {
    let status = world.ok(member.machine, json!({"cmd": "status"}));
    let names = status["histories"][0]["waitsFor"].as_array().into_iter().flatten();
    names.filter_map(|name| name.as_str()).map(String::from).collect()
}

fn publish_readings(world: &mut World, sensor: &Member) {
    for text in READINGS {
        // `history` sorts by the shown time, which is rounded to seconds just after a start.
        world.run_for(seconds(2));
        sensor.publish(world, text);
    }
}

fn run_command(world: &mut World, member: &Member, args: &[&str]) {
    let output = world.command(member.machine, &[args, &["--state-dir", "state"]].concat());
    assert_eq!(output.code(), Some(0), "{output:?}");
}

/// The oracle is the list of acknowledged readings: each absent member reads all of them, in order.
#[test]
fn every_absent_member_gets_every_reading_whatever_happens_during_its_outage() {
    for seed in 0..effort(1, 8) {
        simulate(|world| {
            let mut rng = Rng::with_seed(seed);
            let restarts = [2, 0, 33, 1][seed as usize % 4];
            let sensor_options = if restarts == 0 { NO_DISK } else { DISK };
            let [_twin, sensor, first, second] = private_room(world, [DISK, sensor_options, DISK, DISK]);
            let mut absent = [first, second].map(|member| (member.follow(world), member));
            world.run_for(seconds(10));
            world.stop(absent[0].1.machine);

            let mut texts = Vec::new();
            let count = restarts + 3;
            let second_leaves_at = rng.usize(..count);
            for number in 0..count {
                if number == second_leaves_at {
                    world.cut_power(absent[1].1.machine);
                }
                texts.push(number.to_string());
                sensor.publish(world, &number.to_string());
                world.run_for(seconds(rng.u64(1..5)));
                if number < restarts {
                    restart(world, &sensor);
                }
            }
            if rng.bool() {
                absent.swap(0, 1);
            }
            for (follower, member) in &mut absent {
                pass_days_at(world, &sensor);
                assert!(awaited(world, &sensor).iter().any(|name| name == world.name(member.machine)));
                // Other members have this reading too, which must not overtake the older ones.
                texts.push(format!("before {}", world.name(member.machine)));
                sensor.publish(world, &texts[texts.len() - 1]);
                member.start(world);
                follower.resume(world);
                assert_reads(world, follower, &Vec::from_iter(texts.iter().map(String::as_str)));
            }
            pass_days_at(world, &sensor);
            assert_eq!(figure(world, &sensor, "messages"), 0, "seed {seed}");
        });
    }
}

/// How an author loses its readings.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Loss {
    Restore,
    WholeHistory,
    RestartWithoutDisk,
}

/// Lets a running sensor lose its readings, and starts it again.
fn lose_readings(world: &mut World, sensor: &Member, loss: Loss) {
    world.stop(sensor.machine);
    let history = world.directory(sensor.machine).join("history");
    if loss != Loss::RestartWithoutDisk {
        fs::remove_dir_all(&history).expect("it is removed");
    }
    match loss {
        Loss::Restore => {
            run_command(world, sensor, &["restore", "backup", "--replace", "--history", "history"])
        }
        Loss::WholeHistory => {
            fs::create_dir(&history).expect("it is created");
            fs::write(history.join("history.db"), "").expect("it is written");
        }
        Loss::RestartWithoutDisk => {}
    }
    sensor.start(world);
}

fn wait_until_it_has(world: &mut World, member: &Member, count: usize) {
    world.poll_until("it has all readings", |world| figure(world, member, "messages") >= count as u64);
}

/// The oracle is the list of acknowledged readings. In the end only their author is there to pass them on.
#[test]
fn an_absent_member_gets_the_readings_that_their_author_has_lost_and_got_back() {
    for seed in 0..effort(2, 18) {
        simulate(|world| {
            let mut rng = Rng::with_seed(seed);
            let loss = [Loss::Restore, Loss::WholeHistory, Loss::RestartWithoutDisk][seed as usize % 3];
            let sensor_options = if loss == Loss::RestartWithoutDisk { NO_DISK } else { DISK };
            let [twin, sensor, collector] = private_room(world, [DISK, sensor_options, DISK]);
            let mut follower =
                Follower::new(collector.machine, json!({"room": ROOM, "since": 0, "late": true}));
            follower.resume(world);
            world.run_for(seconds(10));
            world.stop(collector.machine);

            let mut texts = Vec::new();
            for round in 0..rng.usize(1..=effort(1, 3)) {
                // More than one exchange carries.
                let count = if seed % 7 == 6 && round == 0 { 1100 } else { rng.usize(3..10) };
                let backup_at = rng.usize(..3);
                for number in 0..count {
                    if number == backup_at && loss == Loss::Restore && (round == 0 || rng.bool()) {
                        run_command(world, &sensor, &["backup", "--replace", "backup"]);
                    }
                    texts.push(format!("{:04}", texts.len()));
                    sensor.publish(world, &texts[texts.len() - 1]);
                    world.run_for(seconds(rng.u64(..100) / count as u64));
                }
                wait_until_it_has(world, &twin, texts.len());
                world.stop(twin.machine);
                lose_readings(world, &sensor, loss);
                if seed % 2 == 1 || rng.u8(..4) == 0 {
                    // The collector confirms all that the sensor has without its twin.
                    texts.push(format!("{:04}", texts.len()));
                    sensor.publish(world, &texts[texts.len() - 1]);
                    collector.start(world);
                    follower.resume(world);
                    world.run_for(seconds(60));
                    world.stop(collector.machine);
                }
                twin.start(world);
                connect(world, &twin, &sensor);
                wait_until_it_has(world, &sensor, texts.len());
            }
            world.stop(twin.machine);
            pass_days_at(world, &sensor);
            collector.start(world);
            follower.resume(world);
            world.run_until(seconds(120), |world| follower.texts(world).len() >= texts.len());
            let mut read = follower.texts(world);
            read.sort();
            assert_eq!(read, texts, "seed {seed}, {loss:?}");
        });
    }
}

#[test]
fn a_restored_author_keeps_the_readings_that_a_member_has_confirmed_and_then_lost() {
    simulate(|world| {
        let [sensor, collector] = private_room(world, [DISK; 2]);
        publish_readings(world, &sensor);
        restart(world, &sensor);
        world.run_for(seconds(60));
        world.stop(collector.machine);
        restart(world, &sensor);
        assert_eq!(awaited(world, &sensor), [""; 0]);
        run_command(world, &sensor, &["backup", "backup"]);

        lose_readings(world, &sensor, Loss::Restore);
        pass_days_at(world, &sensor);
        lose_readings(world, &collector, Loss::WholeHistory);
        let follower = collector.follow(world);
        world.run_until(seconds(120), |world| follower.texts(world).len() >= READINGS.len());
        assert_eq!(follower.texts(world), READINGS);
    });
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_status_names_the_absent_member_until_it_is_removed_and_ephemeral_members_do_not_count() {
    simulate(|world| {
        let [owner, sensor, gone] = private_room(world, [DISK; 3]);
        let pod = invite(world, &owner, "ephemeral", "pod", &["--no-remember"]);
        sensor.wait_for_members(world, 3);
        world.stop(pod.machine);
        world.stop(gone.machine);
        publish_readings(world, &sensor);
        pass_days(world);
        assert_eq!([listed(world, &sensor).len(), listed(world, &owner).len()], [READINGS.len(), 0]);
        let names = awaited(world, &sensor);
        assert!(matches!(&names[..], [name] if name.contains("cy")), "{names:?}");
        let output = world.command(sensor.machine, &["status"]);
        assert!(output.stdout.iter().any(|line| line.contains("den: messages wait for cy")), "{output:?}");

        world
            .ok(owner.machine, json!({"cmd": "remove", "room": ROOM, "peerId": world.peer_id(gone.machine)}));
        world.poll_until("nobody is awaited", |world| awaited(world, &sensor).is_empty());
        pass_days(world);
        assert_eq!(figure(world, &sensor, "messages"), 0);
    });
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_a_given_keep_deletes_what_a_permanent_member_has_even_if_it_equals_the_default() {
    for sensor_options in variants([&["--keep", "72h"][..], &["--keep", "72h", "--history", "history"]]) {
        simulate(|world| {
            let [owner, sensor] = private_room(world, [DISK, sensor_options]);
            let address = world.address(sensor.machine);
            let absent = invite(world, &owner, "member", "absent", &["--bootstrap", &address]);
            invite(world, &owner, "ephemeral", "pod", &["--no-remember", "--bootstrap", &address]);
            sensor.wait_for_members(world, 3);
            world.stop(absent.machine);
            world.stop(owner.machine);
            publish_readings(world, &sensor);
            world.run_for(EXPIRY_ROUND);
            pass_days(world);
            assert_eq!(figure(world, &sensor, "messages"), 3, "only an ephemeral member has them");
            owner.start(world);
            pass_days(world);
            assert_eq!((figure(world, &sensor, "messages"), awaited(world, &sensor)), (0, vec![]));
        });
    }
}

#[test]
fn a_full_history_drops_the_oldest_readings_with_a_fault_and_a_gap() {
    for options in variants([&["--keep-bytes", "64K"][..], &["--history", "history", "--keep-disk", "1M"]]) {
        simulate(|world| {
            let [_twin, sensor, collector] = private_room(world, [options, options, DISK]);
            let mut follower = collector.follow(world);
            world.run_for(seconds(10));
            world.stop(collector.machine);
            let count = if options.contains(&"--history") { 400 } else { 30 };
            let texts = Vec::from_iter((0..count).map(|number| format!("{number:03000}")));
            for text in &texts {
                sensor.publish(world, text);
            }
            world.poll_until("the sensor reports the loss", |world| {
                let status = world.ok(sensor.machine, json!({"cmd": "status"}));
                status.list("faults").iter().any(|fault| fault["kind"] == "over_budget")
            });
            collector.start(world);
            follower.resume(world);
            world
                .wait_until("the last reading arrives", |world| follower.texts(world).last() == texts.last());
            let lost: u64 = follower.gaps(world).iter().filter_map(|gap| gap["count"].as_u64()).sum();
            assert!(lost > 0 && follower.texts(world) == texts[lost as usize..], "{lost} are reported");
        });
    }
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_a_member_that_is_no_neighbour_is_dialled_for_the_readings_that_only_their_author_has() {
    simulate(|world| {
        // A node with six neighbours dials no further member for the sake of gossip.
        let [owner, sensor, ..] = private_room(world, [DISK; 7]);
        let mut others = Vec::new();
        for name in ["north", "south", "east", "west", "up", "down"] {
            others.push(invite(world, &owner, "member", name, DISK));
        }
        let collector = invite(world, &owner, "member", "collector", DISK);
        world.cut(collector.machine, sensor.machine);
        let mut follower = collector.follow(world);
        sensor.wait_for_members(world, 13);
        world.stop(collector.machine);
        publish_readings(world, &sensor);
        pass_days(world);
        collector.start(world);
        follower.resume(world);
        world.reconnect(collector.machine, sensor.machine);
        assert_reads(world, &follower, &READINGS);
        world.poll_until("all members have confirmed them", |world| awaited(world, &sensor).is_empty());
    });
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_readings_of_leaves_and_mqtt_clients_wait_for_a_newcomer_and_for_a_restored_member() {
    simulate(|world| {
        let broker = [DISK, &["--mqtt", "127.0.0.1:1883", "--mqtt-room", ROOM]].concat();
        let [owner, hub, restored] = private_room(world, [DISK, &broker, DISK]);
        let attic = invite(world, &hub, "leaf", "attic", DISK);
        world.run_for(seconds(10));
        world.stop(restored.machine);
        run_command(world, &restored, &["backup", "backup"]);
        restored.start(world);
        send(world, &attic, "attic/t", "of the leaf");
        world.run_for(seconds(5));
        let client = world.mqtt_connect(hub.machine, "door", false).expect("the broker listens");
        let message =
            MqttMessage { topic: "log".into(), payload: "of MQTT".into(), qos: 1, is_retained: false };
        let id = world.mqtt_publish(client, &message);
        world.wait_until("the broker has it", |world| world.mqtt_is_acknowledged(client, id));
        world.run_for(seconds(20));

        // The newcomer is listed, but its history stays empty.
        let newcomer = invite(world, &owner, "member", "newcomer", &["--keep-bytes", "0"]);
        world.run_for(seconds(20));
        world.stop(newcomer.machine);
        world.stop(restored.machine);
        pass_days(world);

        fs::remove_dir_all(world.directory(restored.machine).join("history")).expect("it is removed");
        run_command(world, &restored, &["restore", "backup", "--replace", "--history", "history"]);
        let options =
            newcomer.options.iter().take_while(|option| *option != "--keep-bytes").cloned().collect();
        for member in [restored, Member { options, ..newcomer }] {
            member.start(world);
            let follower = member.follow(world);
            connect(world, &member, &hub);
            world.wait_until("the readings arrive", |world| follower.texts(world).len() >= 2);
            assert_eq!(follower.texts(world), ["of the leaf", "of MQTT"]);
        }
    });
}
