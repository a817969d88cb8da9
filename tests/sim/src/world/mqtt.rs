//! MQTT clients on the machine of a broker, with QoS 0 and 1. They speak MQTT 3.1.1, or MQTT 5 for properties.

use std::time::Duration;

use super::{MachineId, World};
use crate::machine::ChannelId;

/// The port for a node's `--mqtt 127.0.0.1:1883`.
const PORT: u16 = 1883;

/// The types of packets, from section 2.2.1 of the standard.
const CONNECT: u8 = 1;
const CONNACK: u8 = 2;
const PUBLISH: u8 = 3;
const PUBACK: u8 = 4;
const SUBSCRIBE: u8 = 8;
const SUBACK: u8 = 9;

/// The identifiers of properties in MQTT 5, from section 2.2.2.2.
const MESSAGE_EXPIRY: u8 = 2;
const RESPONSE_TOPIC: u8 = 8;
const USER_PROPERTY: u8 = 0x26;

/// One connection of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MqttId(usize);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MqttMessage {
    pub topic: String,
    pub payload: String,
    /// 0 or 1.
    pub qos: u8,
    pub is_retained: bool,
}

/// The properties of a received message. MQTT 3.1.1 has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MqttProperties {
    /// The seconds until the message expires.
    pub expiry: Option<u32>,
    pub response_topic: Option<String>,
    /// The names and values of the user properties.
    pub user: Vec<(String, String)>,
}

pub(super) struct MqttClient {
    machine: MachineId,
    is_version_5: bool,
    /// `None` once the connection has ended.
    channel: Option<ChannelId>,
    /// Whether the broker had a session for the client. `None` until it has accepted the connection.
    had_session: Option<bool>,
    /// The received messages, with the times at which they were read.
    messages: Vec<(Duration, MqttMessage)>,
    /// The properties of each of those messages.
    properties: Vec<MqttProperties>,
    /// The packet identifiers that the broker has acknowledged.
    acknowledged: Vec<u16>,
    last_packet_id: u16,
}

impl World {
    /// Connects a client to the broker of a machine, unless that does not listen. The client acknowledges what it reads.
    pub fn mqtt_connect(
        &mut self,
        machine: MachineId,
        client_id: &str,
        is_persistent: bool,
    ) -> Option<MqttId> {
        self.mqtt_open(machine, client_id, is_persistent, false, None)
    }

    /// Connects a client of MQTT 5 without a persistent session, like [`World::mqtt_connect`].
    pub fn mqtt5_connect(&mut self, machine: MachineId, client_id: &str) -> Option<MqttId> {
        self.mqtt_open(machine, client_id, false, true, None)
    }

    /// Connects a client with a will and without a persistent session, like [`World::mqtt_connect`].
    pub fn mqtt_connect_with_will(
        &mut self,
        machine: MachineId,
        client_id: &str,
        will: &MqttMessage,
    ) -> Option<MqttId> {
        self.mqtt_open(machine, client_id, false, false, Some(will))
    }

    fn mqtt_open(
        &mut self,
        machine: MachineId,
        client_id: &str,
        is_persistent: bool,
        is_version_5: bool,
        will: Option<&MqttMessage>,
    ) -> Option<MqttId> {
        let channel = Some(self.connect_to_port(machine, PORT)?.channel);
        self.mqtt_clients.push(MqttClient {
            machine,
            is_version_5,
            channel,
            had_session: None,
            messages: Vec::new(),
            properties: Vec::new(),
            acknowledged: Vec::new(),
            last_packet_id: 0,
        });
        let id = MqttId(self.mqtt_clients.len() - 1);
        self.record(machine, &format!("mqtt {} > CONNECT {client_id}", id.0));
        let mut flags = if is_persistent { 0 } else { 2 };
        let mut payload = string(client_id);
        if let Some(will) = will {
            flags |= 4 | will.qos << 3 | u8::from(will.is_retained) << 5;
            payload.extend([string(&will.topic), string(&will.payload)].concat());
        }
        // Version 4 is 3.1.1, and the last two bytes turn the keep-alive off.
        let header = vec![if is_version_5 { 5 } else { 4 }, flags, 0, 0];
        let body = [string("MQTT"), header, self.mqtt_properties(id, &[]), payload];
        self.mqtt_send(id, CONNECT << 4, &body.concat());
        Some(id)
    }

    /// Subscribes with QoS 1, and returns the packet identifier for [`World::mqtt_is_acknowledged`].
    pub fn mqtt_subscribe(&mut self, id: MqttId, filter: &str) -> u16 {
        let packet_id = self.next_packet_id(id);
        self.mqtt_send(
            id,
            SUBSCRIBE << 4 | 2,
            &[&packet_id.to_be_bytes()[..], &self.mqtt_properties(id, &[]), &string(filter), &[1]].concat(),
        );
        packet_id
    }

    /// Publishes a message, and returns the packet identifier for [`World::mqtt_is_acknowledged`].
    pub fn mqtt_publish(&mut self, id: MqttId, message: &MqttMessage) -> u16 {
        self.mqtt_publish_with(id, message, &[])
    }

    /// Lets a client of MQTT 5 publish a message that expires after so many seconds.
    pub fn mqtt_publish_expiring(&mut self, id: MqttId, message: &MqttMessage, seconds: u32) -> u16 {
        assert!(self.mqtt_clients[id.0].is_version_5, "only MQTT 5 has an expiry");
        self.mqtt_publish_with(id, message, &[&[MESSAGE_EXPIRY][..], &seconds.to_be_bytes()].concat())
    }

    /// Lets a client of MQTT 5 publish a message with a response topic.
    pub fn mqtt_publish_request(&mut self, id: MqttId, message: &MqttMessage, response_topic: &str) -> u16 {
        assert!(self.mqtt_clients[id.0].is_version_5, "only MQTT 5 has a response topic");
        self.mqtt_publish_with(id, message, &[vec![RESPONSE_TOPIC], string(response_topic)].concat())
    }

    fn mqtt_publish_with(&mut self, id: MqttId, message: &MqttMessage, properties: &[u8]) -> u16 {
        self.record(self.mqtt_clients[id.0].machine, &format!("mqtt {} > {message:?}", id.0));
        let packet_id = self.next_packet_id(id);
        let mut body = string(&message.topic);
        if message.qos > 0 {
            body.extend(packet_id.to_be_bytes());
        }
        body.extend(self.mqtt_properties(id, properties));
        body.extend(message.payload.bytes());
        self.mqtt_send(id, PUBLISH << 4 | message.qos << 1 | u8::from(message.is_retained), &body);
        packet_id
    }

    pub fn mqtt_is_acknowledged(&self, id: MqttId, packet_id: u16) -> bool {
        self.mqtt_clients[id.0].acknowledged.contains(&packet_id)
    }

    /// Returns whether the broker had a session for the client, once it has accepted the connection.
    pub fn mqtt_had_session(&self, id: MqttId) -> Option<bool> {
        self.mqtt_clients[id.0].had_session
    }

    pub fn mqtt_is_connected(&self, id: MqttId) -> bool {
        self.mqtt_clients[id.0].channel.is_some()
    }

    /// Returns the messages that a connection has received, with the times at which they were read.
    pub fn mqtt_messages(&self, id: MqttId) -> &[(Duration, MqttMessage)] {
        &self.mqtt_clients[id.0].messages
    }

    /// Returns the properties of each of the received messages.
    pub fn mqtt_received_properties(&self, id: MqttId) -> &[MqttProperties] {
        &self.mqtt_clients[id.0].properties
    }

    /// Limits how fast a client reads. `Some(0)` stops reading.
    pub fn mqtt_set_read_rate(&mut self, id: MqttId, bytes_per_second: Option<usize>) {
        let client = &self.mqtt_clients[id.0];
        if let Some(channel) = client.channel {
            self.kernel.machines[client.machine.0].channel(channel).set_rate(bytes_per_second);
        }
    }

    /// Closes the connection without a DISCONNECT.
    pub fn mqtt_disconnect(&mut self, id: MqttId) {
        let client = &mut self.mqtt_clients[id.0];
        if let Some(channel) = client.channel.take() {
            self.kernel.machines[client.machine.0].remove_channel(channel);
        }
    }

    pub(super) fn collect_mqtt(&mut self, at: MachineId) {
        for id in (0..self.mqtt_clients.len()).map(MqttId) {
            let client = &self.mqtt_clients[id.0];
            let Some(channel) = client.channel.filter(|_| client.machine == at) else { continue };
            while let Some((first, body)) =
                take_packet(&mut self.kernel.machines[at.0].input(channel).received)
            {
                self.on_mqtt_packet(id, first, &body);
            }
            if !self.kernel.machines[at.0].input(channel).is_open() {
                self.mqtt_disconnect(id);
            }
        }
    }

    fn on_mqtt_packet(&mut self, id: MqttId, first: u8, body: &[u8]) {
        let now = self.now();
        let client = &mut self.mqtt_clients[id.0];
        let machine = client.machine;
        let first_number = u16::from_be_bytes([body[0], body[1]]);
        match first >> 4 {
            CONNACK if body[1] == 0 => client.had_session = Some(body[0] == 1),
            PUBACK | SUBACK => client.acknowledged.push(first_number),
            PUBLISH => {
                let qos = first >> 1 & 3;
                let (topic, rest) = body[2..].split_at(first_number.into());
                let (packet_id, rest) = rest.split_at(if qos > 0 { 2 } else { 0 });
                let mut payload = rest;
                let properties = if client.is_version_5 {
                    take_properties(&mut payload)
                } else {
                    MqttProperties::default()
                };
                client.properties.push(properties);
                let message = MqttMessage {
                    topic: String::from_utf8_lossy(topic).into(),
                    payload: String::from_utf8_lossy(payload).into(),
                    qos,
                    is_retained: first & 1 == 1,
                };
                let line = format!("mqtt {} < {message:?}", id.0);
                client.messages.push((now, message));
                self.record(machine, &line);
                if qos > 0 {
                    self.mqtt_send(id, PUBACK << 4, packet_id);
                }
                return;
            }
            _ => {}
        }
        self.record(machine, &format!("mqtt {} < packet of type {}: {body:?}", id.0, first >> 4));
    }

    /// Puts their length before a few properties. MQTT 3.1.1 has neither.
    fn mqtt_properties(&self, id: MqttId, properties: &[u8]) -> Vec<u8> {
        if !self.mqtt_clients[id.0].is_version_5 {
            return Vec::new();
        }
        [&[properties.len() as u8], properties].concat()
    }

    fn next_packet_id(&mut self, id: MqttId) -> u16 {
        let client = &mut self.mqtt_clients[id.0];
        client.last_packet_id += 1;
        client.last_packet_id
    }

    fn mqtt_send(&mut self, id: MqttId, first: u8, body: &[u8]) {
        let client = &self.mqtt_clients[id.0];
        let Some(channel) = client.channel else { return };
        let mut packet = vec![first];
        let mut length = body.len();
        while length >= 0x80 {
            packet.push(length as u8 | 0x80);
            length >>= 7;
        }
        packet.push(length as u8);
        packet.extend(body);
        self.kernel.machines[client.machine.0].channel(channel).send(&packet);
    }
}

fn string(text: &str) -> Vec<u8> {
    [&(text.len() as u16).to_be_bytes(), text.as_bytes()].concat()
}

/// Takes the properties before the payload of a PUBLISH of MQTT 5.
fn take_properties(bytes: &mut &[u8]) -> MqttProperties {
    let length = take(bytes, 1)[0];
    assert!(length < 0x80, "the simulated client reads only a few properties");
    let rest = &mut take(bytes, length.into());
    let mut properties = MqttProperties::default();
    while !rest.is_empty() {
        match take(rest, 1)[0] {
            MESSAGE_EXPIRY => properties.expiry = take(rest, 4).try_into().ok().map(u32::from_be_bytes),
            RESPONSE_TOPIC => properties.response_topic = Some(take_string(rest)),
            USER_PROPERTY => properties.user.push((take_string(rest), take_string(rest))),
            other => panic!("the simulated client does not read the property {other}"),
        }
    }
    properties
}

fn take_string(bytes: &mut &[u8]) -> String {
    let length = take(bytes, 2);
    String::from_utf8_lossy(take(bytes, u16::from_be_bytes([length[0], length[1]]).into())).into()
}

fn take<'a>(bytes: &mut &'a [u8], count: usize) -> &'a [u8] {
    bytes.split_off(..count).expect("a complete property")
}

/// Takes the first byte and the body of the next complete packet.
fn take_packet(received: &mut Vec<u8>) -> Option<(u8, Vec<u8>)> {
    let length_bytes = received.iter().skip(1).position(|byte| *byte < 0x80)? + 1;
    let digits = received[1..=length_bytes].iter().rev();
    let length = digits.fold(0, |length, digit| length << 7 | usize::from(digit & 0x7f));
    let body = received.get(1 + length_bytes..1 + length_bytes + length)?.to_vec();
    let first = received[0];
    received.drain(..1 + length_bytes + length);
    Some((first, body))
}
