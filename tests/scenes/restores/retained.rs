//! A persistent MQTT session ends on the retained messages of its restored node.

use std::collections::BTreeMap;

use fastrand::Rng;
use warren_base::testing::effort;
use warren_sim::{
    MachineId, MqttId, MqttMessage, World,
    serde_json::{Value, json},
};

use super::{back_up, restore};
use crate::{
    courier::{reunite, wait_until_alone},
    mqtt_leaves::{BROKER, connect, message, subscribe},
    room::{DISK, MEMORY, Member, ROOM, private_room, seconds},
    simulate,
};

const TOPICS: usize = 8;

/// A member, a broker, and all connections of the broker's persistent client.
struct Story {
    random: Rng,
    far: Member,
    broker: Member,
    connections: Vec<MqttId>,
    writes: usize,
}

impl Story {
    /// Retains a new payload, or deletes the topic's, in one of three ways.
    fn write(&mut self, world: &mut World, topic: usize) {
        self.writes += 1;
        let topic = format!("state/{topic}");
        let text = if self.random.u8(..4) == 0 { String::new() } else { self.writes.to_string() };
        let send = json!({"cmd": "send", "room": ROOM, "subject": topic, "text": text, "retain": true, "queue": true});
        match self.random.u8(..3) {
            0 => _ = world.ok(self.far.machine, send),
            1 => _ = world.ok(self.broker.machine, send),
            _ => {
                let device = connect(world, self.broker.machine, "device", false);
                let id =
                    world.mqtt_publish(device, &MqttMessage { is_retained: true, ..message(&topic, &text) });
                world.wait_until("the broker acknowledges", |world| world.mqtt_is_acknowledged(device, id));
                world.mqtt_disconnect(device);
            }
        }
        world.run_for(seconds(1) / 2);
    }

    fn write_some(&mut self, world: &mut World) {
        for _ in 0..TOPICS {
            let topic = self.random.usize(..TOPICS);
            self.write(world, topic);
        }
    }

    /// Starts the broker, and connects the client. Returns whether the broker says that it has the session.
    fn start_broker(&mut self, world: &mut World) -> bool {
        self.broker.start(world);
        let client = connect(world, self.broker.machine, "reader", true);
        self.connections.push(client);
        world.mqtt_had_session(client) == Some(true)
    }

    /// Returns the client's last payload on each topic, without the deleted topics.
    fn view(&self, world: &World) -> BTreeMap<String, String> {
        let mut view = BTreeMap::new();
        for (_, message) in self.connections.iter().flat_map(|client| world.mqtt_messages(*client)) {
            view.insert(message.topic.clone(), message.payload.clone());
        }
        view.retain(|_, payload| !payload.is_empty());
        view
    }
}

fn retained(world: &mut World, machine: MachineId) -> BTreeMap<String, String> {
    let answer = world.ok(machine, json!({"cmd": "history", "room": ROOM, "subject": "#", "retained": true}));
    let text = |value: &Value| value.as_str().expect("a text").to_owned();
    answer
        .list("messages")
        .iter()
        .map(|message| (text(&message["subject"]), text(&message["text"])))
        .collect()
}

fn play(world: &mut World, seed: u64) {
    let has_disk = seed.is_multiple_of(2);
    let [far, broker] = private_room(world, [DISK, &[BROKER, if has_disk { &[] } else { MEMORY }].concat()]);
    let client = connect(world, broker.machine, "reader", true);
    subscribe(world, client, "state/#");
    let mut story = Story { random: Rng::with_seed(seed), far, broker, connections: vec![client], writes: 0 };
    for topic in 0..TOPICS {
        let send = json!({"cmd": "send", "room": ROOM, "subject": format!("state/{topic}"), "text": "first", "retain": true});
        world.ok(story.far.machine, send);
    }
    story.write_some(world);
    // Without a disk, the sessions are in a file only while the node is stopped.
    world.stop(story.broker.machine);
    back_up(world, &story.broker);
    assert!(story.start_broker(world));
    story.broker.wait_for_members(world, 1);
    // A client may ignore that its session is reported as new.
    let begins_anew = seed % 4 >= 2;
    for _ in 0..effort(1, 2) {
        story.write_some(world);
        world.cut(story.far.machine, story.broker.machine);
        wait_until_alone(world, &story.broker);
        story.write_some(world);
        if begins_anew {
            let send = json!({"cmd": "send", "room": ROOM, "subject": "state/new", "text": "lost", "retain": true, "queue": true});
            world.ok(story.broker.machine, send);
            world.run_for(seconds(1));
        }
        world.kill(story.broker.machine);
        restore(world, &story.broker, story.random.bool());
        // The client is told, even if it is away during the first start.
        if begins_anew {
            story.broker.start(world);
            world.run_for(seconds(1));
            world.stop(story.broker.machine);
            story.connections.clear();
        }
        let before = story.view(world);
        assert!(!story.start_broker(world), "seed {seed}");
        world.run_for(seconds(30));
        assert_eq!(story.view(world), before, "seed {seed}: the node has heard from nobody");
        if begins_anew {
            subscribe(world, story.connections[0], "state/#");
        }
        reunite(world, &story.broker, &story.far);
        world.run_for(seconds(20));
        let of_room = retained(world, story.far.machine);
        assert_eq!(retained(world, story.broker.machine), of_room, "seed {seed}");
        assert_eq!(story.view(world), of_room, "seed {seed}");
    }
    world.stop(story.broker.machine);
    assert!(story.start_broker(world), "seed {seed}: the client is told only once");
}

#[test]
fn a_client_ends_on_the_retained_messages_of_the_room_whatever_it_got_after_the_backup() {
    for seed in (0..effort(3, 24)).step_by(effort(2, 1)) {
        simulate(|world| play(world, seed));
    }
}
