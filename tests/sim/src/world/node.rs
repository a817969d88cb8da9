//! The node of a machine: its starts and ends, and the events on its standard output.

use std::process::ExitStatus;

use serde_json::Value;

use super::{ClientId, CommandId, Event, MachineId, Request, World};

/// The node's control socket and state directory, on its machine's disk.
pub(super) const CONTROL_SOCKET: &str = "control";
const STATE_DIRECTORY: &str = "state";

/// The port at which every node listens.
const PORT: u16 = 4001;

/// The port for a node's `--metrics 127.0.0.1:9464`.
const METRICS_PORT: u16 = 9464;

pub(super) struct Node {
    pub(super) name: String,
    /// The process of each start.
    runs: Vec<CommandId>,
    /// The events of the latest run.
    events: Vec<Event>,
    /// The client for the test's commands. It exists from the event `started` until the node ends.
    client: Option<ClientId>,
    peer_id: Option<String>,
    /// Whether the test has caused or allowed the end of the latest run.
    may_end: bool,
}

impl Node {
    pub(super) fn new(name: &str) -> Self {
        Node {
            name: name.into(),
            runs: Vec::new(),
            events: Vec::new(),
            client: None,
            peer_id: None,
            may_end: false,
        }
    }
}

impl World {
    /// Starts a machine's node as a service with further options, and lets time pass until it takes commands.
    ///
    /// The node has the state directory `state`, listens at a fixed port unless it gets `--listen`, and uses neither mDNS nor port mapping.
    #[track_caller]
    pub fn start(&mut self, machine: MachineId, options: &[&str]) {
        self.launch(machine, options);
        self.wait_until("the node has started", |world| world.is_ready(machine));
    }

    /// Starts a machine's node like [`World::start`], but does not wait.
    pub fn launch(&mut self, machine: MachineId, options: &[&str]) {
        assert!(!self.is_running(machine), "the node of {} runs already", self.name(machine));
        let name = self.name(machine).to_owned();
        let tcp = format!("/ip4/0.0.0.0/tcp/{PORT}");
        let quic = format!("/ip4/0.0.0.0/udp/{PORT}/quic-v1");
        let mut args = vec!["run", "--json", "--no-stdin", "-v", "--no-mdns", "--no-portmap"];
        args.extend(["--state-dir", STATE_DIRECTORY, "--control", CONTROL_SOCKET]);
        if !options.contains(&"--nick") {
            args.extend(["--nick", &name]);
        }
        let has_own_addresses = options.contains(&"--listen");
        if !has_own_addresses && !options.contains(&"--quic-only") {
            args.extend(["--listen", &tcp]);
        }
        if !has_own_addresses && !options.contains(&"--tcp-only") {
            args.extend(["--listen", &quic]);
        }
        args.extend(options);
        let run = self.spawn_command(machine, &args);
        let node = &mut self.nodes[machine.0];
        node.runs.push(run);
        node.events.clear();
        node.may_end = false;
    }

    /// Stops a node with SIGTERM, and lets time pass until it has ended.
    #[track_caller]
    pub fn stop(&mut self, machine: MachineId) -> ExitStatus {
        self.signal(machine, libc::SIGTERM);
        let run = *self.nodes[machine.0].runs.last().expect("the node has been started");
        self.wait_for_command(run).status.expect("it has ended")
    }

    /// Ends a node with SIGKILL. Its machine closes the node's connections, and keeps all that the node has written.
    pub fn kill(&mut self, machine: MachineId) {
        self.signal(machine, libc::SIGKILL);
        self.set_crash_point(machine, None);
    }

    /// Stops a node with SIGSTOP. Its machine still acknowledges packets, and its clock runs on.
    pub fn pause(&mut self, machine: MachineId) {
        self.signal(machine, libc::SIGSTOP);
    }

    pub fn resume(&mut self, machine: MachineId) {
        self.signal(machine, libc::SIGCONT);
    }

    pub fn signal(&mut self, machine: MachineId, signal: i32) {
        self.record(machine, &format!("gets signal {signal}"));
        if [libc::SIGINT, libc::SIGTERM, libc::SIGKILL].contains(&signal) {
            self.expect_node_to_end(machine);
        }
        if let Some(&run) = self.nodes[machine.0].runs.last() {
            self.signal_command(run, signal);
        }
    }

    /// Allows the present run of a node to end. Any other end of a node fails the test.
    pub fn expect_node_to_end(&mut self, machine: MachineId) {
        self.nodes[machine.0].may_end = true;
    }

    pub fn is_running(&self, machine: MachineId) -> bool {
        self.nodes[machine.0].runs.last().is_some_and(|run| self.output(*run).status.is_none())
    }

    /// Returns whether a node has started and takes commands.
    pub fn is_ready(&self, machine: MachineId) -> bool {
        self.nodes[machine.0].client.is_some()
    }

    /// Returns the processes of all starts of a machine's node, for their logs and exit codes.
    pub fn runs(&self, machine: MachineId) -> &[CommandId] {
        &self.nodes[machine.0].runs
    }

    /// Returns the events that the latest run of a node has written to its standard output.
    pub fn node_events(&self, machine: MachineId) -> &[Event] {
        &self.nodes[machine.0].events
    }

    /// Returns whether the latest run of a node has logged a line with this text.
    pub fn has_logged(&self, machine: MachineId, text: &str) -> bool {
        let log = self.runs(machine).last().map_or(&[][..], |run| &self.output(*run).stderr);
        log.iter().any(|line| line.contains(text))
    }

    #[track_caller]
    pub fn peer_id(&self, machine: MachineId) -> &str {
        self.nodes[machine.0].peer_id.as_deref().expect("the node has been started")
    }

    /// Returns the TCP address of a machine's node, for `--bootstrap`.
    #[track_caller]
    pub fn address(&self, machine: MachineId) -> String {
        format!("/ip4/{}/tcp/{PORT}/p2p/{}", self.kernel.machines[machine.0].host.ip(), self.peer_id(machine))
    }

    /// Returns the QUIC address of a machine's node.
    #[track_caller]
    pub fn quic_address(&self, machine: MachineId) -> String {
        let ip = self.kernel.machines[machine.0].host.ip();
        format!("/ip4/{ip}/udp/{PORT}/quic-v1/p2p/{}", self.peer_id(machine))
    }

    /// Gives a node a command in JSON without waiting for the answer.
    #[track_caller]
    pub fn submit(&mut self, machine: MachineId, command: Value) -> Request {
        let client = self.nodes[machine.0].client.expect("the node takes commands");
        self.send(client, command)
    }

    /// Gives a node a command in JSON, and lets time pass until its answer, which is `ok` or `error`.
    #[track_caller]
    pub fn ask(&mut self, machine: MachineId, command: Value) -> Event {
        let request = self.submit(machine, command);
        self.wait_for_answer(request)
    }

    /// Gives a node a command that has to succeed.
    #[track_caller]
    pub fn ok(&mut self, machine: MachineId, command: Value) -> Event {
        let answer = self.ask(machine, command);
        assert!(answer.is("ok"), "{} has answered {answer}", self.name(machine));
        answer
    }

    /// Returns the body of a node's `/metrics`. Time passes meanwhile.
    #[track_caller]
    pub fn metrics(&mut self, machine: MachineId) -> String {
        let stream = self.connect_to_port(machine, METRICS_PORT).expect("the node serves metrics");
        self.write(stream, b"GET /metrics HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n");
        self.poll_until("the metrics have come", |world| {
            !world.kernel.machines[machine.0].input(stream.channel).is_open()
        });
        let response = String::from_utf8_lossy(&self.read(stream)).into_owned();
        self.kernel.machines[machine.0].remove_channel(stream.channel);
        response.split_once("\r\n\r\n").expect("the response has a head").1.to_owned()
    }

    pub(super) fn collect_node(&mut self, machine: MachineId) {
        let Some(&run) = self.nodes[machine.0].runs.last() else { return };
        while let Some(line) = self.output(run).stdout.get(self.nodes[machine.0].events.len()) {
            let event = Event::parse(line, self.now());
            if event.is("started") {
                self.nodes[machine.0].peer_id = Some(event.text("peerId").into());
                self.trace.name_peer(event.text("peerId"), &self.nodes[machine.0].name);
            }
            self.nodes[machine.0].events.push(event);
        }
        let node = &self.nodes[machine.0];
        if let Some(status) = self.output(run).status {
            assert!(node.may_end, "the node of {} has ended by itself with {status}", node.name);
            self.nodes[machine.0].client = None;
        } else if node.client.is_none() && !node.events.is_empty() {
            self.nodes[machine.0].client = self.connect_for_answers(machine);
        }
    }
}
