//! A device while its scenario runs: its node, the client that publishes there, and the clients that read.

use std::{collections::BTreeMap, fs, time::Duration};

use fastrand::Rng;
use serde_json::{Value, json};
use warren_sim::{ClientId, CrashPoint, Event, Follower, MachineId, MqttId, MqttMessage, Request, World};

use crate::{
    damage,
    plan::{self, Ending, Flood, Plan, Role, Start, Storage, Topic},
    record::{DeviceRecord, Message, Outcome, Run, RunEnd, Visit},
};

pub(crate) const ROOM: &str = "den";

/// The directory of a history on disk.
const HISTORY: &str = "state/room-history";

/// The messages that may wait for their answers. A real publisher would wait, too.
const MOST_UNANSWERED: usize = 40;

/// The subjects of retained messages that several members write.
const SHARED_SUBJECTS: [&str; 2] = ["state/door", "all/mode"];

/// The memory of a router, which gives a node the lowest budget.
const SMALL_MEMORY_BYTES: u64 = 64 << 20;

/// A part of the warning with which a node reports that it has dropped messages at a bound of its disk.
const EVICTION_WARNING: &str = "is full, and drops";

pub(crate) struct Device {
    pub(crate) machine: MachineId,
    pub(crate) plan: plan::Device,
    /// The options of its node. They are empty until it has an invitation.
    pub(crate) options: Vec<String>,
    /// How the node is about to end.
    ending: Option<Ending>,
    follower: Follower,
    /// The visitors that are reading, with their `follow` commands.
    visitors: Vec<(Start, ClientId, Request)>,
    /// The rate of its readers in bytes a second, if that is limited.
    read_rate: Option<usize>,
    mqtt_publisher: Option<MqttId>,
    /// Each connection of the persistent MQTT session, with the packet identifier of its subscription if it has made one.
    mqtt_subscribers: Vec<(MqttId, Option<u16>)>,
    /// Messages without an answer, by their numbers.
    unanswered: Vec<(usize, Receipt)>,
    record: DeviceRecord,
    pub(crate) rng: Rng,
}

enum Receipt {
    Json(Request),
    Mqtt(MqttId, u16),
}

impl Device {
    pub(crate) fn new(world: &mut World, plan: &plan::Device, rng: Rng) -> Self {
        let machine = world.add_machine(plan.name);
        if plan.has_small_memory {
            world.set_memory(machine, SMALL_MEMORY_BYTES);
        }
        Device {
            machine,
            plan: plan.clone(),
            options: Vec::new(),
            ending: None,
            follower: Follower::new(machine, json!({"room": ROOM, "since": 0, "late": plan.reads_late})),
            visitors: Vec::new(),
            read_rate: None,
            mqtt_publisher: None,
            mqtt_subscribers: Vec::new(),
            unanswered: Vec::new(),
            record: DeviceRecord::default(),
            rng,
        }
    }

    /// Returns the options that do not depend on other devices.
    pub(crate) fn own_options(&self, plan: &Plan) -> Vec<String> {
        let mut options = match self.plan.storage {
            Storage::Synced => vec!["--history", HISTORY, "--sync", "always"],
            Storage::Lazy => vec!["--history", HISTORY, "--sync", "lazy"],
            Storage::Memory => vec!["--no-remember"],
        };
        let keep = self.plan.keep.map(|keep| format!("{}s", keep.as_secs()));
        if let Some(keep) = &keep {
            options.extend(["--keep", keep]);
        }
        if self.plan.has_small_memory {
            options.extend(["--keep-bytes", "96K"]);
        }
        if self.plan.has_small_disk {
            options.extend(["--keep-disk", "1M"]);
        }
        if self.plan.is_broker {
            options.extend(["--mqtt", "127.0.0.1:1883", "--mqtt-room", ROOM]);
            options.extend((!plan.is_private).then_some("--mqtt-public"));
        }
        if !plan.has_quic {
            options.push("--tcp-only");
        }
        if !plan.has_dht {
            options.extend(["--dht", "off"]);
        }
        options.into_iter().map(String::from).collect()
    }

    pub(crate) fn start(&mut self, world: &mut World) {
        if self.plan.role == Role::Ephemeral {
            self.lose_state(world);
        }
        if self.plan.reads_anew {
            self.follower = Follower::new(self.machine, json!({"room": ROOM, "late": self.plan.reads_late}));
        }
        world.launch(self.machine, &self.options.iter().map(String::as_str).collect::<Vec<_>>());
        self.record.runs.push(Run { started: world.now(), ..Run::default() });
    }

    /// Deletes the state directory of a node that does not run.
    pub(crate) fn lose_state(&self, world: &World) {
        // It fails before the first start.
        let _ = fs::remove_dir_all(world.directory(self.machine).join("state"));
    }

    /// Damages the database of a node that does not run.
    pub(crate) fn damage(&mut self, world: &mut World, pages: u32, hits_only_rows: bool) {
        let path = world.directory(self.machine).join(HISTORY).join("history.db");
        let numbers = damage::damage_pages(&path, pages, hits_only_rows, &mut self.rng);
        world.note(&format!("{} has damage in the pages {numbers:?}", self.plan.name));
        world.sync_disk(self.machine);
        self.record.damages.push(world.now());
    }

    /// Begins to end the node. A crash happens at its crash point, which [`Device::attend`] notices.
    pub(crate) fn begin_to_end(&mut self, world: &mut World, ending: Ending) {
        if !world.is_running(self.machine) || self.ending.is_some() {
            return;
        }
        self.ending = Some(ending);
        match ending {
            Ending::Stop => world.signal(self.machine, libc::SIGTERM),
            Ending::Kill(point) | Ending::PowerCut(point) => world.set_crash_point(self.machine, Some(point)),
        }
    }

    /// Lets a node crash now that has not reached its crash point.
    pub(crate) fn finish_crash(&mut self, world: &mut World) {
        let end = match self.ending {
            Some(Ending::Kill(_)) => RunEnd::Killed,
            Some(Ending::PowerCut(_)) => RunEnd::LostPower,
            Some(Ending::Stop) | None => return,
        };
        if end == RunEnd::Killed {
            world.kill(self.machine);
        } else {
            world.cut_power(self.machine);
        }
        self.on_end(world, end);
    }

    pub(crate) fn is_ending(&self) -> bool {
        self.ending.is_some()
    }

    /// Returns whether the node has started, halted or ended since [`Device::attend`].
    pub(crate) fn needs_attention(&self, world: &World) -> bool {
        let has_ended = self.ending.is_some() && !world.is_running(self.machine);
        has_ended || world.has_halted(self.machine) || self.has_just_started(world)
    }

    /// Handles a start, halt or end of the node. Returns whether it has just started.
    pub(crate) fn attend(&mut self, world: &mut World) -> bool {
        let has_started = self.has_just_started(world);
        if has_started && let Some(run) = self.record.runs.last_mut() {
            run.peer_id = Some(world.peer_id(self.machine).into());
        }
        if world.has_halted(self.machine) {
            self.finish_crash(world);
        } else if self.ending.is_some() && !world.is_running(self.machine) {
            let process = *world.runs(self.machine).last().expect("the node has run");
            let is_clean = world.output(process).code() == Some(0);
            self.on_end(world, if is_clean { RunEnd::Stopped } else { RunEnd::Killed });
        }
        has_started
    }

    /// Connects the clients that have lost their connections, or were refused.
    pub(crate) fn connect_clients(&mut self, world: &mut World) {
        if !world.is_ready(self.machine) || self.ending.is_some() {
            return;
        }
        if !self.follower.is_following(world) {
            self.follower.reconnect(world);
        }
        if self.plan.is_broker {
            self.connect_mqtt_clients(world);
        }
        if self.read_rate.is_some() {
            self.set_read_rate(world, self.read_rate);
        }
    }

    pub(crate) fn begin_visit(&mut self, world: &mut World, start: Start) {
        if !world.is_ready(self.machine) || self.ending.is_some() {
            return;
        }
        let mut command = json!({"cmd": "follow", "room": ROOM, "filter": "#"});
        match start {
            Start::Now => {}
            Start::Retained => command["last"] = true.into(),
            Start::Beginning => {
                command["since"] = 0.into();
                command["late"] = true.into();
            }
        }
        let client = world.connect(self.machine);
        self.visitors.push((start, client, world.send(client, command)));
    }

    pub(crate) fn end_visit(&mut self, world: &mut World, start: Start) {
        let Some(index) = self.visitors.iter().position(|visitor| visitor.0 == start) else { return };
        let (_, client, request) = self.visitors.remove(index);
        if let Some(answer) = world.answer(request)
            && answer.is("ok")
            && world.is_connected(client)
        {
            let events = world.events(client).iter().skip_while(|event| *event != answer).cloned().collect();
            self.record.visits.push(Visit { start, time: answer.time..world.now(), events });
        }
        world.disconnect(client);
    }

    pub(crate) fn restart_reader(&mut self, world: &mut World) {
        self.follower.disconnect(world);
    }

    pub(crate) fn set_read_rate(&mut self, world: &mut World, bytes_per_second: Option<usize>) {
        self.read_rate = bytes_per_second;
        if let Some(client) = self.follower.client() {
            world.set_read_rate(client, bytes_per_second);
        }
        if let Some((client, _)) = self.mqtt_subscribers.last() {
            world.mqtt_set_read_rate(*client, bytes_per_second);
        }
    }

    /// Publishes a message under a random subject.
    pub(crate) fn publish_any(&mut self, world: &mut World, plan: &Plan) {
        let leaf = self.rng.choice(plan.leaves().collect::<Vec<_>>());
        let name = self.plan.name;
        let (subject, is_retained) = match (self.plan.role, self.rng.u8(..10), leaf) {
            (Role::Leaf, 0, _) => (format!("{name}/state"), true),
            (Role::Leaf, ..) => (format!("{name}/reading"), false),
            (_, 0, _) => (SHARED_SUBJECTS[self.rng.usize(..SHARED_SUBJECTS.len())].into(), true),
            (_, 1 | 2, Some(leaf)) => (format!("to/{}/command", plan.devices[leaf].name), false),
            (_, 3, _) => ("all/command".into(), false),
            _ => ("log".into(), false),
        };
        self.publish(world, subject, is_retained, plan.padding);
    }

    /// Publishes one message of a flood.
    pub(crate) fn publish_flood(&mut self, world: &mut World, plan: &Plan, flood: Flood) {
        let subject = match (flood.topic, self.rng.choice(plan.leaves().collect::<Vec<_>>())) {
            (Topic::Own, _) => format!("{}/flood/{}", self.plan.name, self.record.messages.len()),
            (Topic::Leaves(word), Some(leaf)) if self.rng.bool() => {
                format!("to/{}/{word}", plan.devices[leaf].name)
            }
            (Topic::Leaves(word), _) => format!("all/{word}"),
        };
        self.publish(world, subject, flood.is_retained, flood.bytes);
    }

    /// Publishes a message that every other device has to get, and returns its number if the node took the command.
    pub(crate) fn publish_probe(&mut self, world: &mut World) -> Option<usize> {
        let prefix = if self.plan.role == Role::Leaf { self.plan.name } else { "all" };
        self.publish(world, format!("{prefix}/probe"), false, 0)
    }

    /// Notes the answers that have come, and the messages that can no longer get one.
    pub(crate) fn collect_answers(&mut self, world: &World) {
        self.unanswered.retain(|(number, receipt)| {
            let outcome = match *receipt {
                Receipt::Json(request) => match world.answer(request) {
                    Some(answer) => outcome_of(answer),
                    None if world.is_pending(request) => Outcome::Pending,
                    None => Outcome::Unknown,
                },
                Receipt::Mqtt(client, packet) if world.mqtt_is_acknowledged(client, packet) => {
                    Outcome::Accepted
                }
                Receipt::Mqtt(client, _) if world.mqtt_is_connected(client) => Outcome::Pending,
                Receipt::Mqtt(..) => Outcome::Unknown,
            };
            self.record.messages[*number].outcome = outcome;
            outcome == Outcome::Pending
        });
    }

    pub(crate) fn on_restored(&mut self, time: Duration) {
        self.record.restores.push(time);
    }

    pub(crate) fn has_started(&self) -> bool {
        self.record.runs.iter().any(|run| run.peer_id.is_some())
    }

    /// Returns all that the device has published and read so far, and asks its node what it has stored.
    pub(crate) fn record(&mut self, world: &mut World) -> DeviceRecord {
        let retained = self.ask_for_retained(world);
        let history = self.ask_for_history(world);
        self.collect_answers(world);
        self.collect_output(world);
        let mqtt_messages = self.mqtt_subscribers.iter().flat_map(|(client, _)| world.mqtt_messages(*client));
        DeviceRecord {
            events: self.follower.events(world).cloned().collect(),
            reading_since: self.follower.began(world),
            mqtt_messages: mqtt_messages.map(|(_, message)| message.clone()).collect(),
            retained,
            history,
            ..self.record.clone()
        }
    }

    /// Some clients subscribe at each connection, and others only if the broker has no session for them.
    fn connect_mqtt_clients(&mut self, world: &mut World) {
        if self.mqtt_publisher.is_none_or(|client| !world.mqtt_is_connected(client)) {
            self.mqtt_publisher = world.mqtt_connect(self.machine, "sensor", false);
        }
        if self.mqtt_subscribers.last().is_none_or(|(client, _)| !world.mqtt_is_connected(*client))
            && let Some(client) = world.mqtt_connect(self.machine, "collector", true)
        {
            let subscribes = self.record.mqtt_subscribed.is_none() || self.rng.bool();
            self.mqtt_subscribers.push((client, subscribes.then(|| world.mqtt_subscribe(client, "#"))));
        }
        let Some((client, subscription)) = self.mqtt_subscribers.last_mut() else { return };
        if world.mqtt_had_session(*client) == Some(false) {
            subscription.get_or_insert_with(|| world.mqtt_subscribe(*client, "#"));
        }
        if subscription.is_some_and(|packet| world.mqtt_is_acknowledged(*client, packet)) {
            self.record.mqtt_subscribed.get_or_insert(world.now());
        }
    }

    fn ask_for_retained(&self, world: &mut World) -> BTreeMap<String, String> {
        let command =
            json!({"cmd": "history", "room": ROOM, "subject": "#", "retained": true, "limit": u32::MAX});
        let answer = world.ask(self.machine, command);
        let subject_of = |message: &Value| message["subject"].as_str().unwrap_or_default().to_owned();
        answer.list("messages").iter().map(|message| (subject_of(message), unpadded_text(message))).collect()
    }

    fn ask_for_history(&self, world: &mut World) -> BTreeMap<String, usize> {
        let mut texts = BTreeMap::new();
        let mut command = json!({"cmd": "history", "room": ROOM, "subject": "#", "limit": 1000});
        loop {
            let page = world.ask(self.machine, command.clone());
            let times = page.list("messages").iter().filter_map(|message| message["timeMs"].as_u64());
            let Some(oldest) = times.min() else { return texts };
            for message in page.list("messages") {
                *texts.entry(unpadded_text(message)).or_default() += 1;
            }
            command["before"] = oldest.into();
        }
    }

    fn publish(
        &mut self,
        world: &mut World,
        subject: String,
        is_retained: bool,
        padding: usize,
    ) -> Option<usize> {
        self.collect_answers(world);
        if !world.is_ready(self.machine) || self.unanswered.len() >= MOST_UNANSWERED {
            return None;
        }
        let number = self.record.messages.len();
        let text = format!("{} {number} {}", self.plan.name, "x".repeat(padding));
        let receipt = if self.plan.is_broker {
            let client = self.mqtt_publisher.filter(|client| world.mqtt_had_session(*client).is_some())?;
            let message = MqttMessage { topic: subject.clone(), payload: text, qos: 1, is_retained };
            Receipt::Mqtt(client, world.mqtt_publish(client, &message))
        } else {
            let command = json!({
                "cmd": "send", "room": ROOM, "subject": subject, "text": text,
                "retain": is_retained, "queue": self.plan.queues,
            });
            Receipt::Json(world.submit(self.machine, command))
        };
        self.unanswered.push((number, receipt));
        let run = self.record.runs.len() - 1;
        self.record.messages.push(Message {
            run,
            time: world.now(),
            subject,
            is_retained,
            outcome: Outcome::Pending,
        });
        Some(number)
    }

    fn has_just_started(&self, world: &World) -> bool {
        world.is_ready(self.machine) && self.record.runs.last().is_some_and(|run| run.peer_id.is_none())
    }

    fn collect_output(&mut self, world: &World) {
        if let Some(run) = self.record.runs.last_mut() {
            run.output = world.node_events(self.machine).to_vec();
            run.has_reported_eviction = world.has_logged(self.machine, EVICTION_WARNING);
        }
    }

    fn on_end(&mut self, world: &World, end: RunEnd) {
        self.ending = None;
        self.collect_answers(world);
        self.collect_output(world);
        if let Some(run) = self.record.runs.last_mut() {
            run.end = Some((world.now(), end));
        }
    }
}

fn outcome_of(answer: &Event) -> Outcome {
    match answer.text("error") {
        "" => Outcome::Accepted,
        "not_stored" => Outcome::Unstored,
        "ended" if answer.get("unsent").is_none() => Outcome::Unknown,
        _ => Outcome::Refused,
    }
}

fn unpadded_text(message: &Value) -> String {
    message["text"].as_str().unwrap_or_default().trim_end_matches(['x', ' ']).into()
}

/// A crash that happens at once.
pub(crate) const SUDDEN_POWER_CUT: Ending = Ending::PowerCut(CrashPoint::AfterCalls(0));
