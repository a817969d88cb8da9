//! A persistent MQTT session gets a burst that is larger than its queue, from the history.

use std::ops::Range;

use warren_sim::{MachineId, MqttId, MqttMessage, World, serde_json::json};

use crate::{
    mqtt_leaves::{BROKER, Plant, connect, message, payloads, subscribe, wait_for},
    numbered::meet,
    repairs::{Harm, REPAIR_TIME, damage},
    room::{DISK, Member, ROOM, private_room, public_room, seconds},
    simulate,
};

/// So many messages with [`PADDING`] bytes are half as much again as a queue holds.
const BURST: usize = 600;
const PADDING: usize = 5000;

/// Bytes a second at which a client needs half a minute for a burst.
const SLOW: Option<usize> = Some(100_000);

fn text(number: usize) -> String {
    format!("{number} {}", "x".repeat(PADDING))
}

/// Publishes numbered messages as `warren pub --queue` does.
fn publish(world: &mut World, machine: MachineId, subject: &str, mut numbers: Range<usize>) {
    while !numbers.is_empty() {
        let text = Vec::from_iter(numbers.clone().take(10).map(text)).join("\n");
        let answer = world.ok(
            machine,
            json!({"cmd": "send_lines", "room": ROOM, "subject": subject, "text": text, "queue": true}),
        );
        // The command stops early if a neighbour takes no data.
        numbers.start += answer.text("messageIds").split_whitespace().count();
    }
}

/// Lets a client publish numbered messages, and waits for their acknowledgements.
fn publish_by_mqtt(world: &mut World, client: MqttId, topic: &str, numbers: Range<usize>) {
    let ids: Vec<u16> =
        numbers.map(|number| world.mqtt_publish(client, &message(topic, &text(number)))).collect();
    let last = *ids.last().expect("a message");
    world.wait_until("the broker has acknowledged all", |world| world.mqtt_is_acknowledged(client, last));
}

/// Returns the numbers that some connections have received on a topic, in their order.
fn numbers(world: &World, clients: &[MqttId], topic: &str) -> Vec<usize> {
    let all = clients.iter().flat_map(|client| payloads(world, *client, topic));
    all.map(|payload| payload.split(' ').next().and_then(|word| word.parse().ok()).expect("a number"))
        .collect()
}

/// Leaves out the messages that are sent again after a connection has ended.
fn without_repeats(mut numbers: Vec<usize>) -> Vec<usize> {
    let mut seen = std::collections::BTreeSet::new();
    numbers.retain(|number| seen.insert(*number));
    numbers
}

fn wait_for_number(world: &mut World, client: MqttId, number: usize) {
    let text = text(number);
    world.wait_until(&format!("the client has message {number}"), |world| {
        world.mqtt_messages(client).iter().any(|(_, message)| message.payload == text)
    });
}

/// Creates the persistent session `recorder`, whose client then goes away.
fn leave_session(world: &mut World, machine: MachineId, filter: &str) {
    let client = connect(world, machine, "recorder", true);
    subscribe(world, client, filter);
    world.mqtt_disconnect(client);
}

#[test]
fn a_slow_client_gets_the_whole_backlog_of_a_leaf_and_holds_up_no_other() {
    simulate(|world| {
        let plant = Plant::new(world);
        let hub = plant.hub.machine;
        let leaf = plant.add_leaf(world, "cellar", &[]).machine;
        let recorder = connect(world, hub, "recorder", true);
        let display = connect(world, hub, "display", false);
        for client in [recorder, display] {
            subscribe(world, client, "+/air");
        }
        world.set_isolated(leaf, true);
        publish(world, leaf, "cellar/air", 0..BURST);
        world.mqtt_set_read_rate(recorder, Some(0));
        world.set_isolated(leaf, false);
        wait_for_number(world, display, BURST - 1);

        world.mqtt_set_read_rate(recorder, SLOW);
        publish(world, leaf, "cellar/air", BURST..BURST + 10);
        wait_for_number(world, recorder, BURST + 9);
        publish(world, leaf, "cellar/air", BURST + 10..BURST + 11);
        wait_for_number(world, recorder, BURST + 10);
        for client in [recorder, display] {
            assert_eq!(numbers(world, &[client], "cellar/air"), Vec::from_iter(0..=BURST + 10));
        }
        assert!(!world.has_logged(hub, "were dropped"));
    });
}

/// Lets a member and a client of the broker publish a burst each while the session's client is away. The client then reads
/// both, and `restart` ends the broker's node three times on the way.
fn check_restarts(world: &mut World, options: &[&str], restart: fn(&mut World, &Member)) {
    let [ada, bob] = private_room(world, [DISK, &[DISK, BROKER, options].concat()]);
    leave_session(world, bob.machine, "+/air");
    publish(world, ada.machine, "far/air", 0..BURST);
    world.run_for(seconds(5));
    let sensor = connect(world, bob.machine, "sensor", false);
    publish_by_mqtt(world, sensor, "near/air", 0..50);
    let mut clients = Vec::new();
    for count in [0, 450, 50] {
        let client = connect(world, bob.machine, "recorder", true);
        clients.push(client);
        world.mqtt_set_read_rate(client, SLOW);
        world.wait_until("the client has read a part", |world| world.mqtt_messages(client).len() >= count);
        world.mqtt_disconnect(client);
        restart(world, &bob);
        bob.start(world);
    }
    let sensor = connect(world, bob.machine, "sensor", false);
    publish_by_mqtt(world, sensor, "near/air", 50..60);
    let client = connect(world, bob.machine, "recorder", true);
    clients.push(client);
    world.poll_until("the client has all", |world| numbers(world, &[client], "near/air").contains(&59));
    publish_by_mqtt(world, sensor, "near/air", 60..61);
    publish_by_mqtt(world, sensor, "near/air", 61..62);
    world.run_for(seconds(5));
    assert_eq!(without_repeats(numbers(world, &clients, "far/air")), Vec::from_iter(0..BURST));
    assert_eq!(numbers(world, &clients, "near/air"), Vec::from_iter(0..62));
}

#[test]
fn a_backlog_outlasts_power_cuts() {
    simulate(|world| check_restarts(world, &[], |world, member| world.cut_power(member.machine)));
}

#[test]
fn a_backlog_outlasts_a_power_cut_in_the_middle_of_a_burst() {
    simulate(|world| {
        let [ada, bob] = private_room(world, [DISK, &[DISK, BROKER].concat()]);
        leave_session(world, bob.machine, "+/air");
        world.run_for(seconds(1));
        publish(world, ada.machine, "far/air", 0..BURST);
        world.cut_power(bob.machine);
        publish(world, ada.machine, "far/air", BURST..BURST + 20);
        bob.start(world);
        let client = connect(world, bob.machine, "recorder", true);
        publish(world, ada.machine, "far/air", BURST + 20..BURST + 30);
        wait_for_number(world, client, BURST + 29);
        assert_eq!(numbers(world, &[client], "far/air"), Vec::from_iter(0..BURST + 30));
    });
}

#[test]
fn a_backlog_outlasts_the_stops_of_a_node_without_a_journal() {
    let options = ["--sync", "lazy", "--keep-bytes", "1M"];
    simulate(|world| check_restarts(world, &options, |world, member| _ = world.stop(member.machine)));
}

#[test]
fn a_subscription_in_the_middle_of_a_backlog_gets_no_earlier_message_but_the_retained_one() {
    simulate(|world| {
        let broker = Plant::new(world).hub.machine;
        leave_session(world, broker, "air");
        let sensor = connect(world, broker, "sensor", false);
        publish_by_mqtt(world, sensor, "air", 0..BURST);
        world.mqtt_publish(sensor, &message("door", "open"));
        world.mqtt_publish(sensor, &MqttMessage { is_retained: true, ..message("door", "locked") });
        publish_by_mqtt(world, sensor, "air", BURST..BURST + 1);

        let client = connect(world, broker, "recorder", true);
        world.mqtt_set_read_rate(client, SLOW);
        subscribe(world, client, "door");
        world.mqtt_publish(sensor, &message("door", "knock"));
        wait_for(world, client, "door", "knock");
        assert_eq!(payloads(world, client, "door"), ["locked", "knock"]);
        assert_eq!(numbers(world, &[client], "air"), Vec::from_iter(0..=BURST));
    });
}

#[test]
fn the_part_of_a_backlog_that_the_history_has_dropped_is_reported() {
    simulate(|world| {
        let [ada] = private_room(world, [&[BROKER, &["--no-remember", "--keep-bytes", "512K"]].concat()]);
        leave_session(world, ada.machine, "air");
        let sensor = connect(world, ada.machine, "sensor", false);
        publish_by_mqtt(world, sensor, "air", 0..BURST);
        let client = connect(world, ada.machine, "recorder", true);
        wait_for_number(world, client, BURST - 1);
        world.run_for(seconds(1));
        let got = numbers(world, &[client], "air");
        assert!(got.is_sorted() && got.len() < BURST, "{got:?}");
        let warning = format!("{} messages, the first for \"recorder\", were dropped", BURST - got.len());
        assert!(world.has_logged(ada.machine, &warning), "{warning}");
    });
}

/// Damages a backlog that two authors have written by turns, with the messages before it. `before_return` runs before the
/// session's client is back.
fn check_damage(world: &mut World, before_return: fn(&mut World, &Member)) {
    const COUNT: usize = 100;
    let small_queues = ["--mqtt-public", "--sync", "lazy", "--keep-bytes", "1M"];
    let [broker, bob, cy] = public_room(world, [&[DISK, BROKER, &small_queues].concat(), DISK, DISK]);
    let authors = [(&bob, "bob/air"), (&cy, "cy/air")];
    leave_session(world, broker.machine, "+/air");
    for number in (0..COUNT).step_by(2) {
        for (author, topic) in authors {
            publish(world, author.machine, topic, number..number + 2);
            world.run_for(seconds(1) / 10);
        }
    }
    world.stop(broker.machine);
    damage(world, &broker, b" xxxx", Harm::OneByte, usize::MAX, &mut fastrand::Rng::with_seed(0));
    broker.start(world);
    meet(world, &broker, &bob);
    before_return(world, &broker);
    let client = connect(world, broker.machine, "recorder", true);
    world.run_for(REPAIR_TIME);
    for (_, topic) in authors {
        assert_eq!(numbers(world, &[client], topic), Vec::from_iter(0..COUNT), "{topic}");
    }
    assert!(!world.has_logged(broker.machine, "were dropped"));
}

#[test]
fn a_backlog_that_begins_among_repaired_messages_has_each_message_once() {
    simulate(|world| {
        check_damage(world, |world, broker| {
            // A reader of the whole history meets the damage.
            broker.follow(world);
            world.run_for(REPAIR_TIME);
        })
    });
}

#[test]
fn a_backlog_waits_for_the_repair_of_the_damage_that_it_meets() {
    simulate(|world| check_damage(world, |_, _| {}));
}
