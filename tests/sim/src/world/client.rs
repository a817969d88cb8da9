//! Clients that speak JSON on the control socket of a node.

use std::{collections::HashMap, fmt, ops::Deref, os::unix::net::UnixStream, time::Duration};

use serde_json::Value;

use super::{MachineId, World, node::CONTROL_SOCKET};
use crate::machine::ChannelId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientId(usize);

/// A command that a client has sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    client: ClientId,
    id: u64,
}

/// A line of JSON from a node. It dereferences to its value, so `event["count"]` is a field.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    /// When the client has read the line.
    pub time: Duration,
    pub json: Value,
}

impl Event {
    pub(super) fn parse(line: &str, time: Duration) -> Self {
        let json =
            serde_json::from_str(line).unwrap_or_else(|_| panic!("a node has written no JSON: {line}"));
        Event { time, json }
    }

    /// Returns whether the event has this name.
    pub fn is(&self, name: &str) -> bool {
        self.text("event") == name
    }

    /// Returns a field that is a string, or else an empty one.
    pub fn text(&self, field: &str) -> &str {
        self.json[field].as_str().unwrap_or_default()
    }

    /// Returns whether a field is `true`.
    pub fn flag(&self, field: &str) -> bool {
        self.json[field] == true
    }

    /// Returns a field that is a list, or else an empty one.
    pub fn list(&self, field: &str) -> &[Value] {
        self.json[field].as_array().map_or(&[], Vec::as_slice)
    }
}

impl Deref for Event {
    type Target = Value;

    fn deref(&self) -> &Value {
        &self.json
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.json.fmt(f)
    }
}

pub(super) struct Client {
    machine: MachineId,
    /// `None` once the connection has ended.
    channel: Option<ChannelId>,
    /// Whether it ignores all events but answers.
    wants_only_answers: bool,
    events: Vec<Event>,
    answers: HashMap<u64, Event>,
    next_id: u64,
}

impl World {
    /// Connects another client to a machine's node.
    #[track_caller]
    pub fn connect(&mut self, machine: MachineId) -> ClientId {
        self.try_connect(machine, false).expect("the node listens at its control socket")
    }

    pub(super) fn connect_for_answers(&mut self, machine: MachineId) -> Option<ClientId> {
        self.try_connect(machine, true)
    }

    /// Closes a client's connection. What the node has written and the client has not read is lost.
    pub fn disconnect(&mut self, client: ClientId) {
        let client = &mut self.clients[client.0];
        if let Some(channel) = client.channel.take() {
            self.kernel.machines[client.machine.0].remove_channel(channel);
        }
    }

    pub fn is_connected(&self, client: ClientId) -> bool {
        self.clients[client.0].channel.is_some()
    }

    /// Limits how fast a client reads. `Some(0)` stops reading. The socket buffers about 200 kB.
    pub fn set_read_rate(&mut self, client: ClientId, bytes_per_second: Option<usize>) {
        let client = &self.clients[client.0];
        if let Some(channel) = client.channel {
            self.kernel.machines[client.machine.0].channel(channel).set_rate(bytes_per_second);
        }
    }

    /// Sends a command without waiting for the answer. It gets an `id`.
    pub fn send(&mut self, client: ClientId, mut command: Value) -> Request {
        let Client { machine, channel, next_id, .. } = &mut self.clients[client.0];
        let machine = *machine;
        let request = Request { client, id: *next_id };
        *next_id += 1;
        command["id"] = request.id.into();
        if let Some(channel) = *channel {
            let line = command.to_string();
            self.record(machine, &format!("#{} > {line}", client.0));
            self.kernel.machines[machine.0].channel(channel).send((line + "\n").as_bytes());
        }
        request
    }

    /// Returns the answer to a command, if it has come.
    pub fn answer(&self, request: Request) -> Option<&Event> {
        self.clients[request.client.0].answers.get(&request.id)
    }

    /// Returns whether a command has no answer yet, and can still get one.
    pub fn is_pending(&self, request: Request) -> bool {
        self.answer(request).is_none() && self.is_connected(request.client)
    }

    /// Lets time pass until a command has its answer.
    #[track_caller]
    pub fn wait_for_answer(&mut self, request: Request) -> Event {
        self.wait_until("a command has its answer", |world| !world.is_pending(request));
        self.answer(request).expect("the node answers before it closes the connection").clone()
    }

    /// Returns all that a client has read, answers included.
    pub fn events(&self, client: ClientId) -> &[Event] {
        &self.clients[client.0].events
    }

    pub(super) fn collect_clients(&mut self, at: MachineId) {
        let now = self.now();
        let machine = &mut self.kernel.machines[at.0];
        for (index, client) in self.clients.iter_mut().enumerate().filter(|(_, client)| client.machine == at)
        {
            let Some(id) = client.channel else { continue };
            let channel = machine.input(id);
            while let Some(line) = channel.take_line() {
                let event = Event::parse(&line, now);
                let request = event["id"].as_u64();
                // All other events are in the trace already, from the node's standard output.
                if request.is_some()
                    || event["position"].is_string()
                    || event.flag("unordered")
                    || event.is("gap")
                {
                    self.trace.add(now, &self.nodes[at.0].name, &format!("#{index} < {line}"));
                }
                if let Some(request) = request {
                    client.answers.insert(request, event.clone());
                }
                if !client.wants_only_answers {
                    client.events.push(event);
                }
            }
            if !channel.is_open() {
                client.channel = None;
                machine.remove_channel(id);
            }
        }
    }

    fn try_connect(&mut self, machine: MachineId, wants_only_answers: bool) -> Option<ClientId> {
        let socket = UnixStream::connect(self.directory(machine).join(CONTROL_SOCKET)).ok()?;
        let channel = Some(self.kernel.machines[machine.0].add_channel(socket.into(), true));
        let answers = HashMap::new();
        self.clients.push(Client {
            machine,
            channel,
            wants_only_answers,
            events: Vec::new(),
            answers,
            next_id: 0,
        });
        Some(ClientId(self.clients.len() - 1))
    }
}
