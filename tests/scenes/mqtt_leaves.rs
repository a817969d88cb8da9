//! MQTT at a hub and its leaves: the states of their links, the times of readings, and `--mqtt-site`.

use std::time::UNIX_EPOCH;

use warren_sim::{MachineId, MqttId, MqttMessage, World, serde_json::json};

use crate::{
    room::{DISK, Member, ROOM, private_room, seconds},
    simulate,
};

pub(crate) const BROKER: &[&str] = &["--mqtt", "127.0.0.1:1883", "--mqtt-room", ROOM];

const STATES: &str = "$SYS/broker/connection/+/state";

/// A hub that is a broker, and its invitation for leaves.
pub(crate) struct Plant {
    pub(crate) hub: Member,
    invitation: String,
}

impl Plant {
    pub(crate) fn new(world: &mut World) -> Self {
        let [hub] = private_room(world, [&[DISK, BROKER].concat()]);
        let answer = world.ok(hub.machine, json!({"cmd": "invite", "room": ROOM, "role": "leaf"}));
        Plant { hub, invitation: answer.text("invitation").into() }
    }

    /// Starts a leaf, and waits until it is enrolled.
    pub(crate) fn add_leaf(&self, world: &mut World, name: &str, options: &[&str]) -> Member {
        let options = [&["--tcp-only", "--dht", "off", "--room", &self.invitation], DISK, options].concat();
        let leaf = Member {
            machine: world.add_machine(name),
            options: options.into_iter().map(String::from).collect(),
        };
        leaf.start(world);
        world.poll_until("the leaf is enrolled", |world| {
            let roster = world.ok(self.hub.machine, json!({"cmd": "members", "room": ROOM}));
            roster.list("devices").iter().any(|device| device["peerId"] == world.peer_id(leaf.machine))
        });
        leaf
    }
}

pub(crate) fn connect(world: &mut World, machine: MachineId, name: &str, is_persistent: bool) -> MqttId {
    let client = world.mqtt_connect(machine, name, is_persistent).expect("the broker listens");
    world.wait_until("the broker accepts the client", |world| world.mqtt_had_session(client).is_some());
    client
}

pub(crate) fn subscribe(world: &mut World, client: MqttId, filter: &str) {
    let id = world.mqtt_subscribe(client, filter);
    world.wait_until("the client has subscribed", |world| world.mqtt_is_acknowledged(client, id));
}

pub(crate) fn message(topic: &str, payload: &str) -> MqttMessage {
    MqttMessage { topic: topic.into(), payload: payload.into(), qos: 1, is_retained: false }
}

fn retained(topic: &str, payload: &str) -> MqttMessage {
    MqttMessage { is_retained: true, ..message(topic, payload) }
}

/// Returns the payloads that a client has received on a topic.
pub(crate) fn payloads<'a>(world: &'a World, client: MqttId, topic: &str) -> Vec<&'a str> {
    let messages = world.mqtt_messages(client).iter().filter(|(_, message)| message.topic == topic);
    messages.map(|(_, message)| message.payload.as_str()).collect()
}

/// Waits until a client's latest message on a topic has a payload.
#[track_caller]
pub(crate) fn wait_for(world: &mut World, client: MqttId, topic: &str, payload: &str) {
    world.wait_until(&format!("the client has '{payload}' on {topic}"), |world| {
        payloads(world, client, topic).last() == Some(&payload)
    });
}

/// Connects a client of MQTT 5 that has subscribed to a filter.
fn listener(world: &mut World, machine: MachineId, name: &str, filter: &str) -> MqttId {
    let client = world.mqtt5_connect(machine, name).expect("the broker listens");
    subscribe(world, client, filter);
    client
}

/// Returns the topics and payloads that a new subscription gets.
fn retained_at(world: &mut World, machine: MachineId, filter: &str) -> Vec<String> {
    let client = listener(world, machine, "newcomer", filter);
    world.run_for(seconds(1));
    world.mqtt_disconnect(client);
    let messages = world.mqtt_messages(client).iter().filter(|(_, message)| message.is_retained);
    messages.map(|(_, message)| format!("{} {}", message.topic, message.payload)).collect()
}

fn state(name: &str) -> String {
    STATES.replace('+', name)
}

#[test]
fn both_ends_of_a_link_have_its_state_through_an_outage_a_restart_and_a_removal() {
    simulate(|world| {
        let plant = Plant::new(world);
        let hub = plant.hub.machine;
        let at_hub = listener(world, hub, "house", STATES);
        let gate = plant.add_leaf(world, "gate", BROKER).machine;
        let shed = plant.add_leaf(world, "shed", &[]).machine;
        let at_gate = listener(world, gate, "plug", STATES);
        wait_for(world, at_hub, &state("shed"), "1");
        for (is_isolated, payload) in [(false, "1"), (true, "0"), (false, "1")] {
            world.set_isolated(gate, is_isolated);
            wait_for(world, at_hub, &state("gate"), payload);
            wait_for(world, at_gate, &state("hub"), payload);
        }
        assert!(!payloads(world, at_hub, &state("shed")).ends_with(&["0"]));

        world.cut_power(shed);
        world.stop(hub);
        wait_for(world, at_gate, &state("hub"), "0");
        plant.hub.start(world);
        let at_hub = listener(world, hub, "house", STATES);
        wait_for(world, at_hub, &state("gate"), "1");
        world.mqtt_publish(at_hub, &retained(&state("shed"), "1"));
        assert_eq!(retained_at(world, hub, STATES), [state("gate") + " 1", state("shed") + " 0"]);

        for (leaf, name, expected) in [(shed, "shed", &["0", ""][..]), (gate, "gate", &["1", "0", ""])] {
            world.ok(hub, json!({"cmd": "remove", "room": ROOM, "peerId": world.peer_id(leaf)}));
            wait_for(world, at_hub, &state(name), "");
            assert!(payloads(world, at_hub, &state(name)).ends_with(expected), "{name}");
        }
        wait_for(world, at_gate, &state("hub"), "0");
        assert_eq!(retained_at(world, hub, STATES), [""; 0]);
    });
}

#[test]
fn a_reading_has_the_time_at_which_it_was_taken() {
    simulate(|world| {
        let plant = Plant::new(world);
        let leaf = plant.add_leaf(world, "gate", &[]).machine;
        let client = listener(world, plant.hub.machine, "house", "+/temp");
        world.set_isolated(leaf, true);
        let taken_ms = world.true_time().duration_since(UNIX_EPOCH).expect("a time").as_millis();
        let command = json!({"cmd": "send", "room": ROOM, "subject": "gate/temp", "text": "4", "retain": true, "queue": true});
        world.ok(leaf, command);
        world.run_for(seconds(60));
        world.set_isolated(leaf, false);
        wait_for(world, client, "gate/temp", "4");
        let later = listener(world, plant.hub.machine, "later", "+/temp");
        wait_for(world, later, "gate/temp", "4");
        for client in [client, later] {
            let [(name, value)] = &world.mqtt_received_properties(client)[0].user[..] else {
                panic!("one property")
            };
            assert_eq!(name, "takenMs");
            assert!(taken_ms.abs_diff(value.parse().expect("a number")) < 1000, "{value} for {taken_ms}");
        }

        world.ok(
            plant.hub.machine,
            json!({"cmd": "send", "room": ROOM, "subject": "office/temp", "text": "21"}),
        );
        wait_for(world, client, "office/temp", "21");
        assert_eq!(world.mqtt_received_properties(client)[1].user, []);
    });
}

/// Starts a hub with a client that has subscribed to all of the leaf `gate`, which has `--mqtt-site`.
fn site(world: &mut World) -> (Plant, MqttId, Member) {
    let plant = Plant::new(world);
    let gate = plant.add_leaf(world, "gate", &[BROKER, &["--mqtt-site"]].concat());
    let house = listener(world, plant.hub.machine, "house", "gate/#");
    (plant, house, gate)
}

#[test]
fn an_unmodified_device_at_a_site_sends_readings_and_its_will_and_gets_commands() {
    simulate(|world| {
        let (_, house, gate) = site(world);
        let display = listener(world, gate.machine, "display", "#");
        let will = retained("tele/plug/LWT", "Offline");
        let plug = world.mqtt_connect_with_will(gate.machine, "plug", &will).expect("the broker listens");
        subscribe(world, plug, "cmnd/+/#");
        world.mqtt_publish(plug, &message("tele/plug/SENSOR", "7"));
        wait_for(world, house, "gate/tele/plug/SENSOR", "7");
        for (topic, payload) in [
            ("to/shed/cmnd/plug/POWER", "other"),
            ("to/gate/cmnd/plug/POWER", "ON"),
            ("all/cmnd/plug/POWER", "OFF"),
        ] {
            world.mqtt_publish(house, &message(topic, payload));
        }
        wait_for(world, plug, "cmnd/plug/POWER", "OFF");

        // Neither of these fits with the leaf's name, and neither may block the messages that follow.
        world.mqtt_publish(plug, &message(&"t".repeat(256), "long"));
        world.mqtt_publish(plug, &message("big", &"x".repeat(16 * 1024 - 42)));
        world.run_for(seconds(1));
        world.mqtt_disconnect(plug);
        wait_for(world, house, "gate/tele/plug/LWT", "Offline");
        assert_eq!(world.mqtt_messages(house).len(), 2);
        let seen = world
            .mqtt_messages(display)
            .iter()
            .map(|(_, message)| format!("{} {}", message.topic, message.payload));
        assert_eq!(
            Vec::from_iter(seen),
            ["tele/plug/SENSOR 7", "cmnd/plug/POWER ON", "cmnd/plug/POWER OFF", "tele/plug/LWT Offline"]
        );
    });
}

#[test]
fn responses_find_their_way_into_a_site_and_out_of_it() {
    simulate(|world| {
        let (_, house, gate) = site(world);
        let device = listener(world, gate.machine, "device", "ask/#");
        for (asker, request, answerer, topic, response_topic) in [
            (house, "to/gate/ask/state", device, "ask/state", "gate/reply/1"),
            (device, "time", house, "gate/time", "ask/reply"),
        ] {
            world.mqtt_publish_request(asker, &message(request, "?"), response_topic);
            wait_for(world, answerer, topic, "?");
            let properties = world.mqtt_received_properties(answerer).last().expect("a message");
            let response = message(properties.response_topic.as_ref().expect("a response topic"), "!");
            world.mqtt_publish(answerer, &response);
            wait_for(world, asker, response_topic, "!");
        }
    });
}

#[test]
fn a_topic_at_a_site_retains_its_latest_message_from_either_side_also_after_a_restart() {
    simulate(|world| {
        let (plant, house, gate) = site(world);
        let device = listener(world, gate.machine, "device", "#");
        for (client, subject, topic, payload) in [
            (device, "mode", "mode", "local"),
            (house, "to/gate/mode", "mode", "remote"),
            (house, "all/limit", "limit", "remote"),
            (device, "limit", "limit", "local"),
            (house, "to/gate/once", "once", "remote"),
            (device, "once", "once", ""),
        ] {
            world.mqtt_publish(client, &retained(subject, payload));
            wait_for(world, device, topic, payload);
            world.run_for(seconds(2));
        }
        assert_eq!(retained_at(world, plant.hub.machine, "gate/#"), ["gate/limit local", "gate/mode local"]);
        assert_eq!(retained_at(world, gate.machine, "#"), ["limit local", "mode remote"]);
        world.stop(gate.machine);
        gate.start(world);
        assert_eq!(retained_at(world, gate.machine, "#"), ["limit local", "mode remote"]);
    });
}
