//! New messages do not wait behind old ones. A member fetches a long past over a slow link, while its author
//! goes on writing. Each reader must get exactly the messages since it began, and promptly unless it wants
//! the past.

mod clocks;
mod settings;

use std::time::Duration;

use warren_base::testing::effort;
use warren_sim::{ClientId, Follower, MqttId, World, serde_json::json};

use crate::{
    mqtt_leaves::{BROKER, connect, subscribe},
    numbered::{Author, follow_with, meet, number_of, restart, separate},
    room::{DISK, MEMORY, Member, private_room, public_room, seconds},
};

/// The time that the link needs for the past.
const FETCH_SECONDS: usize = 40;

const PADDING: usize = 15_000;

/// The longest time that a new message may take. A missed one needs four round trips on a busy link.
const PROMPTLY: Duration = seconds(15);

/// What a seed draws.
#[derive(Debug)]
struct Plan {
    bytes_per_second: usize,
    /// The number of the author's runs over which the past is spread.
    runs: usize,
    /// Whether the new messages begin another run.
    has_new_run: bool,
    is_private: bool,
    has_disk: bool,
    absence: Absence,
    /// How the reader's node ends in the middle of the fetch.
    interruption: Option<fn(&mut World, &Member)>,
    /// The number of messages that are written after the first readers began, and before the nodes meet.
    missed: usize,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Absence {
    /// The member has none of the author's messages.
    New,
    Stopped,
    CutOff,
}

enum Client {
    Follower(Follower),
    Listener(ClientId),
    Mqtt(MqttId),
}

struct Reader {
    name: &'static str,
    client: Client,
    /// The index of the first message that the reader must get.
    first: usize,
    wants_past: bool,
}

struct Scene {
    author: Author,
    readers: Vec<Reader>,
    /// When each message was due at the reader's node.
    due: Vec<Duration>,
}

impl Plan {
    fn draw(seed: u64) -> Self {
        let mut rng = fastrand::Rng::with_seed(seed);
        let kill: fn(&mut World, &Member) = |world, member| {
            world.kill(member.machine);
            member.start(world);
        };
        let absence = [Absence::New, Absence::Stopped, Absence::CutOff][seed as usize % 3];
        Plan {
            bytes_per_second: if seed % 8 == 7 { 125_000 } else { 16_000 },
            runs: if seed % 32 == 12 { 300 } else { [1, 2, 33][rng.usize(..3)] },
            has_new_run: rng.bool(),
            is_private: rng.bool(),
            has_disk: absence == Absence::Stopped || rng.bool(),
            absence,
            interruption: [None, Some(restart as fn(&mut World, &Member)), Some(kill)][rng.usize(..3)],
            missed: rng.usize(..3),
        }
    }
}

impl Reader {
    /// Returns the index of each message that the reader has got, and when.
    #[track_caller]
    fn read(&self, world: &World) -> Vec<(usize, Duration)> {
        let events: Vec<_> = match &self.client {
            Client::Follower(follower) => follower.events(world).collect(),
            Client::Listener(client) => {
                world.events(*client).iter().filter(|event| event.is("data") || event.is("gap")).collect()
            }
            Client::Mqtt(client) => {
                let index = |payload: &str| payload.split(' ').next()?.parse().ok();
                let messages = world.mqtt_messages(*client).iter();
                return messages
                    .filter_map(|(time, message)| Some((index(&message.payload)?, *time)))
                    .collect();
            }
        };
        let mut read = Vec::new();
        for event in events {
            assert!(!event.is("gap") && !event.flag("unordered"), "{}: {event}", self.name);
            read.push((number_of(event).expect("a numbered message"), event.time));
        }
        read
    }
}

impl Scene {
    fn add(&mut self, name: &'static str, client: Client, wants_past: bool) {
        self.readers.push(Reader { name, client, first: self.author.count, wants_past });
    }

    /// Adds a follower and a client without a cursor, which both begin now.
    fn add_readers(&mut self, world: &mut World, member: &Member, names: [&'static str; 2]) {
        // A reader may get a message that has arrived in the millisecond in which it began.
        world.run_for(Duration::from_millis(10));
        self.add(names[0], Client::Follower(follow_with(world, member, json!({}))), false);
        let client = world.connect(member.machine);
        let request = world.send(client, json!({"cmd": "listen", "live": true}));
        world.wait_for_answer(request);
        self.add(names[1], Client::Listener(client), false);
    }

    /// Publishes a message each second, and waits until the readers that want no past have them.
    fn publish(&mut self, world: &mut World, count: usize) {
        for _ in 0..count {
            self.author.publish(world, 1);
            self.due.resize(self.author.count, world.now());
            world.run_for(seconds(1));
        }
        let has_all = |world: &World, reader: &Reader| {
            reader.read(world).last().is_some_and(|(index, _)| index + 1 == self.author.count)
        };
        world.run_until(PROMPTLY, |world| {
            self.readers.iter().all(|reader| reader.wants_past || has_all(world, reader))
        });
        self.check(world, false);
    }

    #[track_caller]
    fn check(&self, world: &World, is_past_fetched: bool) {
        for reader in self.readers.iter().filter(|reader| is_past_fetched || !reader.wants_past) {
            let read = reader.read(world);
            let indices = Vec::from_iter(read.iter().map(|(index, _)| *index));
            assert_eq!(indices, Vec::from_iter(reader.first..self.author.count), "{}", reader.name);
            for (index, time) in read {
                let delay = time.saturating_sub(self.due[index]);
                assert!(reader.wants_past || delay < PROMPTLY, "{}: {index} took {delay:?}", reader.name);
            }
        }
    }
}

/// Lets the author write the past while the other member is away, and brings that member's node back.
fn write_past(world: &mut World, plan: &Plan) -> (Author, Member, Member) {
    let space: &[&str] = &["--keep-bytes", "16M"];
    let storage = if plan.has_disk { DISK } else { MEMORY };
    let public: &[&str] = if plan.is_private { &[] } else { &["--mqtt-public"] };
    let options = [&[DISK, space].concat()[..], &[storage, space, BROKER, public].concat()];
    let [ada, bob] = if plan.is_private { private_room(world, options) } else { public_room(world, options) };
    let mut author = Author::new(&ada, PADDING);
    if plan.absence != Absence::New {
        author.publish(world, 1);
    }
    world.run_for(seconds(10));
    separate(world, &ada, &bob);
    if plan.absence != Absence::CutOff {
        world.stop(bob.machine);
    }
    for _ in 1..plan.runs {
        author.padding = 0;
        author.publish(world, 1);
        restart(world, &ada);
    }
    author.padding = PADDING;
    author.publish_burst(world, FETCH_SECONDS * plan.bytes_per_second / PADDING);
    author.padding = 0;
    if plan.has_new_run {
        restart(world, &ada);
    }
    world.run_for(seconds(200));
    world.change_link(ada.machine, bob.machine, |link| link.bytes_per_second = plan.bytes_per_second);
    if plan.absence != Absence::CutOff {
        bob.start(world);
    }
    (author, ada, bob)
}

fn play(world: &mut World, plan: &Plan) {
    world.note(&format!("{plan:?}"));
    let (author, ada, bob) = write_past(world, plan);
    let mut scene = Scene { author, readers: Vec::new(), due: Vec::new() };
    let client = Client::Follower(bob.follow(world));
    scene.readers.push(Reader { name: "since", client, first: 0, wants_past: true });
    scene.add_readers(world, &bob, ["early follower", "early listener"]);
    for (name, is_persistent) in [("clean", false), ("persistent", true)] {
        let client = connect(world, bob.machine, name, is_persistent);
        subscribe(world, client, "log");
        scene.add(name, Client::Mqtt(client), is_persistent);
    }
    world.run_for(seconds(1));
    scene.author.publish(world, plan.missed);
    meet(world, &ada, &bob);
    scene.publish(world, 2);
    scene.add_readers(world, &bob, ["late follower", "late listener"]);
    scene.publish(world, 2);
    let since = &scene.readers[0];
    assert!(since.read(world).len() < scene.author.count - 4, "the past is still being fetched");

    if let Some(interrupt) = plan.interruption {
        scene.readers.retain(|reader| matches!(reader.client, Client::Follower(_)));
        interrupt(world, &bob);
        for reader in &mut scene.readers {
            if let Client::Follower(follower) = &mut reader.client {
                follower.resume(world);
            }
        }
        scene.author.publish(world, 1);
        meet(world, &ada, &bob);
        scene.publish(world, 2);
    }
    let count = scene.author.count;
    world.poll_until("the past is fetched", |world| scene.readers[0].read(world).len() >= count);
    scene.publish(world, 1);
    world.run_for(PROMPTLY);
    scene.check(world, true);
}

#[test]
fn a_reader_that_begins_now_gets_new_messages_while_the_past_is_fetched() {
    for seed in warren_sim::seeds(0..effort(3, 48)) {
        let plan = Plan::draw(seed);
        warren_sim::simulate(env!("CARGO_BIN_EXE_warren"), seed, |world| play(world, &plan));
    }
}
