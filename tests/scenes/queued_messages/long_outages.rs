//! Outages that last longer than `--keep`, and clocks that only pretend to such an outage.

mod absent_members;
mod by_time;
mod old_keys;

use std::time::Duration;

use warren_sim::{Follower, MqttMessage, World, serde_json::json};

use crate::{
    courier::restart,
    room::{DISK, Member, ROOM, private_room, public_room, seconds},
    simulate, variants,
};

const DAY: Duration = seconds(24 * 60 * 60);

/// A node expires messages every ten minutes.
const EXPIRY_ROUND: Duration = seconds(610);

const SHORT_ON_DISK: &[&str] = &["--history", "history", "--keep", "2m"];
const SHORT_IN_MEMORY: &[&str] = &["--keep", "2m"];

const READINGS: [&str; 3] = ["1", "2", "3"];

fn send(world: &mut World, member: &Member, subject: &str, text: &str) {
    world.ok(
        member.machine,
        json!({"cmd": "send", "room": ROOM, "subject": subject, "text": text, "queue": true}),
    );
}

/// Returns the messages with the subject `log` that `warren history` lists.
fn listed(world: &mut World, member: &Member) -> Vec<String> {
    let history = world.ok(member.machine, json!({"cmd": "history", "room": ROOM, "subject": "log"}));
    history
        .list("messages")
        .iter()
        .map(|message| message["text"].as_str().unwrap_or_default().into())
        .collect()
}

/// Returns a figure of a node's history, such as `messages` or `queued`.
fn figure(world: &mut World, member: &Member, field: &str) -> u64 {
    let status = world.ok(member.machine, json!({"cmd": "status"}));
    let history = status.list("histories").iter().find(|history| history["room"] != "lobby");
    history.and_then(|history| history[field].as_u64()).unwrap_or(0)
}

fn assert_reads(world: &mut World, follower: &Follower, expected: &[&str]) {
    world.wait_until("the messages arrive", |world| follower.texts(world).len() >= expected.len());
    assert_eq!(follower.texts(world), expected);
    assert!(follower.gaps(world).is_empty(), "{:?}", follower.gaps(world));
}

fn set_clocks_ahead(world: &mut World, members: &[&Member], ahead: Duration) {
    for member in members {
        world.set_wall_clock(member.machine, world.true_time() + ahead);
    }
}

fn connect(world: &mut World, from: &Member, to: &Member) {
    world.ok(from.machine, json!({"cmd": "connect", "addr": world.address(to.machine)}));
}

/// Starts a node that joins by an invitation with this role.
fn invite(world: &mut World, inviter: &Member, role: &str, name: &str, options: &[&str]) -> Member {
    let mut command = json!({"cmd": "invite", "room": ROOM, "role": role});
    if role == "leaf" {
        command["as"] = "sensor".into();
    }
    let answer = world.ok(inviter.machine, command);
    let options = [&["--tcp-only", "--dht", "off", "--room", answer.text("invitation")], options].concat();
    let member =
        Member { machine: world.add_machine(name), options: options.into_iter().map(String::from).collect() };
    member.start(world);
    member
}

#[test]
fn queued_messages_outlast_keep_with_and_without_disks_and_expire_after_their_delivery() {
    for (sensor_options, collector_options) in variants([
        (SHORT_ON_DISK, SHORT_ON_DISK),
        (SHORT_IN_MEMORY, SHORT_ON_DISK),
        (SHORT_ON_DISK, SHORT_IN_MEMORY),
    ]) {
        simulate(|world| {
            let [collector, sensor] = private_room(world, [collector_options, sensor_options]);
            world.stop(collector.machine);
            for text in READINGS {
                // `history` sorts by the shown time, which is rounded to seconds just after a start.
                world.run_for(seconds(2));
                sensor.publish(world, text);
                if sensor_options == SHORT_ON_DISK {
                    restart(world, &sensor);
                }
            }
            world.run_for(EXPIRY_ROUND);
            assert_eq!(listed(world, &sensor), READINGS);

            collector.start(world);
            let follower = collector.follow(world);
            assert_reads(world, &follower, &READINGS);
            world.poll_until("the queue is empty", |world| figure(world, &sensor, "queued") == 0);
            world.run_for(2 * EXPIRY_ROUND);
            for member in [&sensor, &collector] {
                assert_eq!((listed(world, member).len(), figure(world, member, "messages")), (0, 0));
            }
        });
    }
}

#[test]
fn a_message_that_went_into_a_dead_link_outlasts_keep() {
    simulate(|world| {
        let [collector, sensor] = private_room(world, [SHORT_ON_DISK; 2]);
        let mut follower = collector.follow(world);
        world.run_for(seconds(10));
        world.cut_power(collector.machine);
        world.ok(sensor.machine, json!({"cmd": "send", "room": ROOM, "subject": "log", "text": "1"}));
        world.run_for(EXPIRY_ROUND);
        collector.start(world);
        follower.resume(world);
        assert_reads(world, &follower, &["1"]);
    });
}

#[test]
fn a_queue_reaches_a_persistent_session_after_days_off_and_a_new_key_but_expiring_messages_do_not() {
    simulate(|world| {
        let broker = [DISK, &["--mqtt", "127.0.0.1:1883", "--mqtt-room", ROOM]].concat();
        let [collector, sensor, removed] = private_room(world, [&broker, &broker, DISK]);
        let client = world.mqtt_connect(collector.machine, "recorder", true).expect("the broker listens");
        let subscription = world.mqtt_subscribe(client, "log");
        world.wait_until("it has subscribed", |world| world.mqtt_is_acknowledged(client, subscription));
        world.stop(removed.machine);
        world.stop(collector.machine);

        let client = world.mqtt5_connect(sensor.machine, "door").expect("the broker listens");
        let message =
            MqttMessage { topic: "log".into(), payload: "stale".into(), qos: 1, is_retained: false };
        let id = world.mqtt_publish_expiring(client, &message, 3600);
        world.wait_until("the broker has it", |world| world.mqtt_is_acknowledged(client, id));
        for text in READINGS {
            sensor.publish(world, text);
        }
        world.stop(sensor.machine);

        set_clocks_ahead(world, &[&collector, &sensor], 4 * DAY);
        collector.start(world);
        world.ok(
            collector.machine,
            json!({"cmd": "remove", "room": ROOM, "peerId": world.peer_id(removed.machine)}),
        );
        let client = world.mqtt_connect(collector.machine, "recorder", true).expect("the broker listens");
        sensor.start(world);
        world.wait_until("the readings arrive", |world| world.mqtt_messages(client).len() >= READINGS.len());
        let payloads: Vec<_> =
            world.mqtt_messages(client).iter().map(|(_, message)| &message.payload).collect();
        assert_eq!(payloads, READINGS);
    });
}

#[test]
fn a_keeper_does_not_end_the_wait_for_a_member() {
    simulate(|world| {
        let [collector, sensor] = private_room(world, [SHORT_ON_DISK; 2]);
        let address = world.address(sensor.machine);
        invite(world, &collector, "keeper", "keeper", &[SHORT_ON_DISK, &["--bootstrap", &address]].concat());
        world.run_for(seconds(30));
        world.stop(collector.machine);
        for text in READINGS {
            sensor.publish(world, text);
        }
        world.run_for(2 * EXPIRY_ROUND);
        collector.start(world);
        let follower = collector.follow(world);
        assert_reads(world, &follower, &READINGS);
    });
}

#[test]
fn a_third_member_that_was_away_beyond_keep_gets_a_gap_of_the_right_size() {
    simulate(|world| {
        let [_collector, sensor, absent] = private_room(world, [SHORT_ON_DISK; 3]);
        let mut follower = absent.follow(world);
        world.run_for(seconds(10));
        world.stop(absent.machine);
        for text in READINGS {
            sensor.publish(world, text);
        }
        world.run_for(3 * EXPIRY_ROUND);
        assert_eq!(figure(world, &sensor, "messages"), 0);
        absent.start(world);
        follower.resume(world);
        world.wait_until("the loss is reported", |world| !follower.gaps(world).is_empty());
        sensor.publish(world, "4");
        world.wait_until("the next reading arrives", |world| !follower.texts(world).is_empty());
        assert_eq!(follower.texts(world), ["4"]);
        let sizes = Vec::from_iter(follower.gaps(world).iter().map(|gap| gap["count"].as_u64()));
        assert_eq!(sizes, [Some(3)]);
    });
}

#[test]
fn a_first_member_gets_the_queue_of_a_node_that_has_always_been_alone() {
    simulate(|world| {
        let [sensor] = public_room(world, [SHORT_ON_DISK]);
        let unqueued = json!({"cmd": "send", "room": ROOM, "subject": "state", "text": "on", "retain": true});
        world.ok(sensor.machine, unqueued);
        world.run_for(seconds(1));
        for text in READINGS {
            sensor.publish(world, text);
        }
        world.run_for(EXPIRY_ROUND);
        assert_eq!(figure(world, &sensor, "messages"), 3);
        let mut options = sensor.options.clone();
        options.extend(["--bootstrap".into(), world.address(sensor.machine)]);
        let collector = Member { machine: world.add_machine("collector"), options };
        collector.start(world);
        let follower = collector.follow(world);
        world.wait_until("the queue arrives", |world| {
            follower.texts(world).iter().filter(|text| *text != "on").eq(READINGS)
        });
    });
}

#[test]
fn readings_and_commands_wait_at_a_leaf_and_its_hub_while_the_rest_expires() {
    simulate(|world| {
        let [hub] = private_room(world, [SHORT_ON_DISK]);
        let [attic, cellar] =
            ["attic", "cellar"].map(|name| invite(world, &hub, "leaf", name, SHORT_ON_DISK));
        world.poll_until("the leaves are enrolled", |world| {
            let roster = world.ok(hub.machine, json!({"cmd": "members", "room": ROOM}));
            let names = roster.list("devices").iter().filter_map(|device| device["name"].as_str());
            names.filter(|name| name.starts_with("sensor/")).count() == 2
        });
        world.run_for(seconds(5));
        world.set_isolated(attic.machine, true);
        for text in READINGS {
            send(world, &hub, "to/attic/set", text);
            send(world, &attic, "attic/t", text);
            send(world, &cellar, "cellar/t", text);
            world.run_for(seconds(3));
        }
        for member in [&hub, &attic] {
            restart(world, member);
        }
        world.run_for(2 * EXPIRY_ROUND);
        assert_eq!([&hub, &attic, &cellar].map(|member| figure(world, member, "messages")), [3, 3, 0]);

        let followers = [(&hub, "attic/#"), (&attic, "to/#")].map(|(member, subject)| {
            let mut follower = Follower::new(member.machine, json!({"room": ROOM, "filter": subject}));
            follower.resume(world);
            follower
        });
        world.run_for(seconds(1));
        world.set_isolated(attic.machine, false);
        world.run_for(2 * EXPIRY_ROUND);
        for follower in &followers {
            assert_reads(world, follower, &READINGS);
        }
        world.run_for(EXPIRY_ROUND);
        assert_eq!([&hub, &attic].map(|member| figure(world, member, "messages")), [0, 0]);
    });
}

#[test]
fn a_hub_keeps_the_readings_of_its_leaves_for_an_absent_member() {
    simulate(|world| {
        let [collector, hub] = private_room(world, [SHORT_ON_DISK; 2]);
        let attic = invite(world, &hub, "leaf", "attic", SHORT_ON_DISK);
        world.run_for(seconds(10));
        world.stop(collector.machine);
        for text in READINGS {
            send(world, &attic, "attic/t", text);
        }
        world.run_for(EXPIRY_ROUND);
        collector.start(world);
        let follower = collector.follow(world);
        assert_reads(world, &follower, &READINGS);
    });
}

#[test]
fn a_queued_large_payload_outlasts_keep() {
    simulate(|world| {
        let [collector, sensor] = private_room(world, [SHORT_ON_DISK; 2]);
        world.stop(collector.machine);
        let payload = "x".repeat(100_000);
        let path = world.directory(sensor.machine).join("photo");
        std::fs::write(&path, &payload).expect("it is written");
        let path = path.to_string_lossy();
        let output = world.command(sensor.machine, &["pub", "--queue", "den/photo", "--file", &path]);
        assert_eq!(output.code(), Some(0));
        restart(world, &sensor);
        world.run_for(EXPIRY_ROUND);
        collector.start(world);
        let output = world
            .command(collector.machine, &["sub", "den/photo", "--since", "1h", "-n", "1", "--timeout", "60"]);
        assert_eq!(output.stdout, [payload]);
    });
}

#[test]
fn a_full_memory_drops_a_queued_message_only_after_all_others_and_reports_it() {
    simulate(|world| {
        let [collector, sensor] = public_room(world, [DISK, &["--keep-bytes", "64K"]]);
        let padding = "x".repeat(2000);
        for _ in 0..15 {
            collector.publish(world, &padding);
        }
        world.poll_until("the sensor has them", |world| listed(world, &sensor).len() == 15);
        world.stop(collector.machine);
        world.run_for(seconds(30));
        sensor.publish(world, "first");
        let mut count = 1;
        while listed(world, &sensor).iter().any(|text| text == "first") {
            assert!(!world.has_logged(sensor.machine, "were dropped"));
            send(world, &sensor, "padding", &padding);
            count += 1;
        }
        assert!(count > 22, "{count}");
        world.wait_until("it reports the loss", |world| {
            world.has_logged(sensor.machine, "queued messages of 'den' were dropped")
        });
    });
}

#[test]
fn a_line_of_the_outbox_that_a_full_memory_has_dropped_arrives_under_its_first_id() {
    simulate(|world| {
        let [ada, bob] = public_room(world, [DISK, &["--keep-bytes", "64K"]]);
        world.run_for(seconds(10));
        world.cut_power(ada.machine);
        world.ok(bob.machine, json!({"cmd": "send", "room": ROOM, "text": "first", "outbox": true}));
        world.run_for(seconds(1));
        let id = world.ok(bob.machine, json!({"cmd": "outbox"})).list("lines")[0]["messageId"].clone();
        let chat = |world: &mut World, member: &Member| {
            let history = world.ok(member.machine, json!({"cmd": "history", "room": ROOM}));
            let first = history.list("messages").iter().filter(|message| message["text"] == "first");
            Vec::from_iter(first.map(|message| message["messageId"].clone()))
        };
        world.run_for(seconds(60));
        while !chat(world, &bob).is_empty() {
            world.ok(
                bob.machine,
                json!({"cmd": "send", "room": ROOM, "text": "x".repeat(2000), "queue": true}),
            );
        }
        ada.start(world);
        world.poll_until("the line is confirmed", |world| {
            world.ok(bob.machine, json!({"cmd": "outbox"})).list("lines").is_empty()
        });
        assert_eq!(chat(world, &ada), [id]);
    });
}

#[test]
fn a_jump_of_both_clocks_deletes_nothing_even_with_a_restart() {
    for restarts in [false, true] {
        simulate(|world| {
            let [ada, bob] = private_room(world, [DISK; 2]);
            for text in READINGS {
                ada.publish(world, text);
            }
            world.run_for(EXPIRY_ROUND);
            set_clocks_ahead(world, &[&ada, &bob], 30 * DAY);
            for member in [&ada, &bob] {
                if restarts {
                    restart(world, member);
                }
                send(world, member, "other", "x");
            }
            world.run_for(EXPIRY_ROUND);
            for member in [&ada, &bob] {
                assert_eq!(listed(world, member), READINGS);
            }
            set_clocks_ahead(world, &[&ada, &bob], Duration::ZERO);
            for member in [&ada, &bob] {
                assert_eq!(listed(world, member), READINGS);
                restart(world, member);
                assert_eq!(listed(world, member), READINGS);
            }
        });
    }
}
