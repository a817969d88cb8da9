//! The age of a message between two brokers whose clocks differ. An MQTT 5 subscriber sees it in the remaining expiry interval.

use std::time::Duration;

use warren_sim::{MqttId, MqttMessage, World};

use crate::{
    numbered::{link_down, meet},
    room::{ROOM, public_room, seconds},
    simulate, variants,
};

const BROKER: &[&str] = &["--no-remember", "--mqtt", "127.0.0.1:1883", "--mqtt-room", ROOM, "--mqtt-public"];

const EXPIRY_SECONDS: u32 = 10_000;

/// Publishes a message that expires, and returns the time.
fn publish(world: &mut World, client: MqttId) -> Duration {
    let message = MqttMessage { topic: "door".into(), payload: "open".into(), qos: 1, is_retained: false };
    world.mqtt_publish_expiring(client, &message, EXPIRY_SECONDS);
    world.now()
}

/// Waits for a subscriber's message with this index. Returns when it has arrived, and its age according to the broker.
fn receive(world: &mut World, client: MqttId, index: usize) -> (Duration, Duration) {
    world.wait_until("the message arrives", |world| world.mqtt_messages(client).len() > index);
    let remaining = world.mqtt_received_properties(client)[index].expiry.expect("the message expires");
    (world.mqtt_messages(client)[index].0, seconds((EXPIRY_SECONDS - remaining).into()))
}

#[test]
fn an_outage_ages_a_message_and_a_wrong_clock_does_not() {
    for skews in variants([[0, 3600], [3600, 0], [0, 40], [40, 0], [0, 0]]) {
        simulate(|world| {
            let [ada, bob] = public_room(world, [BROKER; 2]);
            for (member, skew) in [&ada, &bob].into_iter().zip(skews) {
                world.set_wall_clock(member.machine, world.true_time() + seconds(skew));
            }
            let publisher = world.mqtt5_connect(ada.machine, "door").expect("the broker listens");
            let subscriber = world.mqtt5_connect(bob.machine, "alarm").expect("the broker listens");
            let subscription = world.mqtt_subscribe(subscriber, "door");
            world.wait_until("it has subscribed", |world| {
                world.mqtt_is_acknowledged(subscriber, subscription)
            });
            // The first message after a step of the clock begins a run, and may be held.
            publish(world, publisher);
            receive(world, subscriber, 0);
            publish(world, publisher);
            assert_eq!(receive(world, subscriber, 1).1, Duration::ZERO, "{skews:?}");

            link_down(world, &ada, &bob);
            let first = publish(world, publisher);
            world.run_for(seconds(90));
            let second = publish(world, publisher);
            world.run_for(seconds(1));
            meet(world, &ada, &bob);
            for (index, sent) in [(2, first), (3, second)] {
                let (arrived, age) = receive(world, subscriber, index);
                assert!(
                    age.abs_diff(arrived - sent) < seconds(2),
                    "{skews:?}: {age:?} for {:?}",
                    arrived - sent
                );
            }
        });
    }
}

#[test]
fn a_retained_message_ages_while_its_lone_broker_is_off() {
    for (seconds_off, expected_age) in [(4000, Some(4000)), (u64::from(EXPIRY_SECONDS), None)] {
        simulate(|world| {
            let [ada] =
                public_room(world, [&["--mqtt", "127.0.0.1:1883", "--mqtt-room", ROOM, "--mqtt-public"]]);
            let publisher = world.mqtt5_connect(ada.machine, "door").expect("the broker listens");
            let message =
                MqttMessage { topic: "door".into(), payload: "open".into(), qos: 1, is_retained: true };
            let packet = world.mqtt_publish_expiring(publisher, &message, EXPIRY_SECONDS);
            world.wait_until("it is stored", |world| world.mqtt_is_acknowledged(publisher, packet));
            world.cut_power(ada.machine);
            world.run_for(seconds(seconds_off));
            ada.start(world);
            let subscriber = world.mqtt5_connect(ada.machine, "alarm").expect("the broker listens");
            world.mqtt_subscribe(subscriber, "door");
            world.run_for(seconds(10));
            match expected_age {
                Some(expected) => {
                    let (_, age) = receive(world, subscriber, 0);
                    assert!(age.abs_diff(seconds(expected)) < seconds(5), "{age:?}");
                }
                None => assert!(world.mqtt_messages(subscriber).is_empty()),
            }
        });
    }
}
