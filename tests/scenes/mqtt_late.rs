//! A persistent MQTT session gets a late message, unless it has a later one of that author and topic.

use fastrand::Rng;
use warren_base::testing::effort;
use warren_sim::{MqttId, World, serde_json::json};

use crate::{
    courier::{members_apart, stored_envelopes},
    mqtt_leaves::{BROKER, connect, message, subscribe},
    room::{DISK, ROOM, seconds},
    simulate, variants,
};

const MESSAGES: usize = 12;

/// The author's messages come in three parts: the first, the last, and after a gap the middle one.
const LATE: std::ops::Range<usize> = 1..9;

#[derive(Clone, Copy, PartialEq)]
enum Variant {
    Default,
    /// With `--mqtt-late`.
    All,
    /// The client is away with a full queue, so that it gets the messages from the history.
    Backlog,
    /// The broker restarts between the gap and the late messages.
    Restart,
}

fn numbers(world: &World, client: MqttId) -> Vec<usize> {
    world.mqtt_messages(client).iter().filter_map(|(_, message)| message.payload.parse().ok()).collect()
}

fn play(world: &mut World, seed: u64, variant: Variant) {
    let mut random = Rng::with_seed(seed);
    let late: &[&str] = if variant == Variant::All { &["--mqtt-late"] } else { &[] };
    let ([author, broker], courier) =
        members_apart(world, [&[DISK, BROKER].concat(), &[DISK, BROKER, late].concat()], true);
    let [mut session, passing] = [("session", true), ("passing", false)].map(|(name, is_persistent)| {
        let client = connect(world, broker.machine, name, is_persistent);
        subscribe(world, client, "t/#");
        client
    });
    if variant == Variant::Backlog {
        world.mqtt_disconnect(session);
        for _ in 0..130 {
            let text = "x".repeat(15_000);
            world.ok(
                broker.machine,
                json!({"cmd": "send", "room": ROOM, "subject": "t/x", "text": text, "queue": true}),
            );
        }
    }

    // The messages of each part share envelopes.
    let topics = [(); MESSAGES].map(|()| format!("t/{}", random.u8(..5)));
    let device = connect(world, author.machine, "device", false);
    let mut ends = Vec::new();
    for part in [0..LATE.start, LATE, LATE.end..MESSAGES] {
        for number in part {
            world.mqtt_publish(device, &message(&topics[number], &number.to_string()));
        }
        world.run_for(seconds(3));
        ends.push(stored_envelopes(world, author.machine).len());
    }
    let envelopes = stored_envelopes(world, author.machine);
    assert!(ends[1] - ends[0] < LATE.len());
    world.kill(author.machine);
    let mut received = Vec::new();
    for offered in [[&envelopes[..ends[0]], &envelopes[ends[1]..]].concat(), envelopes] {
        courier.arrive(world, &broker, &offered);
        world.run_for(seconds(60));
        courier.leave(world);
        if variant == Variant::Restart && received.is_empty() {
            received = numbers(world, session);
            world.cut_power(broker.machine);
            broker.start(world);
            session = connect(world, broker.machine, "session", true);
        }
    }
    if variant == Variant::Backlog {
        session = connect(world, broker.machine, "session", true);
        world.run_for(seconds(10));
    }

    let mut expected = Vec::from_iter((0..LATE.start).chain(LATE.end..MESSAGES));
    let is_overtaken = |number: &usize| topics[LATE.end..].contains(&topics[*number]);
    assert!(LATE.into_iter().any(|number| is_overtaken(&number)), "seed {seed} tests nothing");
    expected.extend(LATE.filter(|number| variant == Variant::All || !is_overtaken(number)));
    received.extend(numbers(world, session));
    assert_eq!(received, expected, "seed {seed}: {topics:?}");
    assert!(numbers(world, passing).iter().all(|number| !LATE.contains(number)));
}

#[test]
fn a_session_gets_the_late_messages_that_keep_the_order_of_their_topics() {
    for seed in 0..effort(1, 4) {
        for variant in variants([Variant::Restart, Variant::Default, Variant::Backlog, Variant::All]) {
            simulate(|world| play(world, seed, variant));
        }
    }
}
