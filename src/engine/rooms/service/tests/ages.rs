//! The age of messages as the MQTT server is told it, between machines whose clocks differ.

use std::time::Duration;

use super::network::{Network, room};
use crate::engine::api::{Event, EventReader, Item, Start, limits};

const BROKER: u32 = 4;

/// Runs until the reader has got the next envelope, and returns its age.
fn next_age(network: &mut Network, reader: &EventReader) -> Duration {
    let end = network.now + Duration::from_secs(60);
    while network.now < end {
        match reader.try_recv() {
            Some(Item::Event(event)) => {
                if let Event::Envelope(envelope) = &*event {
                    assert!(!envelope.is_earlier);
                    return envelope.age;
                }
            }
            _ => network.tick(),
        }
    }
    panic!("no envelope arrives");
}

#[test]
fn an_outage_ages_a_message_and_a_wrong_clock_does_not() {
    let second = Duration::from_secs(1);
    for skews in [[0, 0], [40, 0], [0, 40], [3600, 0], [0, 3600]] {
        fastrand::seed(1);
        let network = &mut Network::new(&[4 << 20; 2], &[[0, 1]], false);
        for (machine, skew) in network.machines.iter_mut().zip(skews) {
            machine.skew = second * skew;
        }
        let node = &mut network.machines[1].node;
        let reader = node.event_bus.subscribe(limits::EVENT_BYTES, BROKER);
        reader.attend(room());
        node.in_rooms(|rooms, _| rooms.follow(None, Start::Now, false, BROKER)).expect("a room");
        let say = |network: &mut Network, then: Duration| {
            network.machines[0].speaker.backlog.push_back(2);
            network.run(then);
        };
        // The first line after a step of the clock begins a run, and may be held.
        say(network, second);
        next_age(network, &reader);
        say(network, Duration::ZERO);
        assert!(next_age(network, &reader) < second, "{skews:?}");

        network.links[0].cuts = 1;
        network.run(second * 40);
        let sent = network.now;
        say(network, second * 90);
        say(network, second);
        network.links[0].cuts = 0;
        for sent in [sent, sent + second * 90] {
            let age = next_age(network, &reader);
            assert!(
                age.abs_diff(network.now - sent) < 2 * second,
                "{skews:?}: {age:?} for {:?}",
                network.now - sent
            );
        }
    }
}
