//! A reader with a cursor, as docs/reference/json.md describes it.

use std::time::Duration;

use serde_json::{Value, json};

use super::{ClientId, Event, MachineId, Request, World};

/// Follows a room at one machine, across any number of connections and restarts of the node.
pub struct Follower {
    pub machine: MachineId,
    /// The first `follow` command. Later ones have a cursor in place of its `since`.
    command: Value,
    /// Each connection so far, with its `follow` command.
    connections: Vec<(ClientId, Request)>,
}

impl Follower {
    /// Creates a follower that is not connected yet. `fields` are those of `follow`, such as `{"room":"den","since":0}`.
    pub fn new(machine: MachineId, mut fields: Value) -> Self {
        fields["cmd"] = json!("follow");
        Follower { machine, command: fields, connections: Vec::new() }
    }

    /// Connects anew, follows from the cursor, and lets time pass until the node has agreed.
    #[track_caller]
    pub fn resume(&mut self, world: &mut World) {
        let request = self.reconnect(world);
        let answer = world.wait_for_answer(request);
        assert!(answer.is("ok"), "{} cannot be followed: {answer}", world.name(self.machine));
    }

    /// Connects anew and follows from the cursor, without waiting for the answer.
    #[track_caller]
    pub fn reconnect(&mut self, world: &mut World) -> Request {
        self.disconnect(world);
        let mut command = self.command.clone();
        if let Some(cursor) = self.cursor(world) {
            command["cursor"] = cursor.into();
            command.as_object_mut().expect("a command is an object").remove("since");
        }
        let client = world.connect(self.machine);
        let request = world.send(client, command);
        self.connections.push((client, request));
        request
    }

    pub fn disconnect(&mut self, world: &mut World) {
        if let Some(client) = self.client() {
            world.disconnect(client);
        }
    }

    /// Returns the latest connection, for example to limit its rate.
    pub fn client(&self) -> Option<ClientId> {
        self.connections.last().map(|(client, _)| *client)
    }

    /// Returns whether the follower is connected, and the node has not refused it.
    pub fn is_following(&self, world: &World) -> bool {
        self.connections.last().is_some_and(|(client, request)| {
            world.is_connected(*client) && world.answer(*request).is_none_or(|answer| answer.is("ok"))
        })
    }

    /// Returns when the node has first accepted the follower.
    pub fn began(&self, world: &World) -> Option<Duration> {
        let mut answers = self.connections.iter().filter_map(|(_, request)| world.answer(*request));
        answers.find(|answer| answer.is("ok")).map(|answer| answer.time)
    }

    /// Returns the messages and gaps of all connections, in the order in which they were read.
    pub fn events<'a>(&'a self, world: &'a World) -> impl Iterator<Item = &'a Event> {
        let all = self.connections.iter().flat_map(|(client, _)| world.events(*client));
        all.filter(|event| event["position"].is_string() || event.flag("unordered"))
    }

    /// Returns the texts of the messages that were read.
    pub fn texts(&self, world: &World) -> Vec<String> {
        self.events(world)
            .filter(|event| !event.is("gap"))
            .map(|event| event.text("text").to_owned())
            .collect()
    }

    /// Returns the gaps that were read.
    pub fn gaps<'a>(&'a self, world: &'a World) -> Vec<&'a Event> {
        self.events(world).filter(|event| event.is("gap")).collect()
    }

    /// Joins the cursor of the latest answer with all positions since then.
    pub fn cursor(&self, world: &World) -> Option<String> {
        self.connections.iter().rev().find_map(|(client, request)| {
            let mut cursor = world.answer(*request)?["cursor"].as_str()?.to_owned();
            for position in world.events(*client).iter().filter_map(|event| event["position"].as_str()) {
                cursor.push(' ');
                cursor.push_str(position);
            }
            Some(cursor)
        })
    }
}
