//! Retained messages do not wait behind a long past, and an answer that lacks some says so. A member fetches the
//! past over a slow link, and the settings and their earlier versions are scattered over that past.

use std::{collections::BTreeMap, time::Duration};

use warren_base::testing::effort;
use warren_sim::{Follower, MqttId, World, serde_json::json};

use super::{FETCH_SECONDS, PADDING, PROMPTLY};
use crate::{
    mqtt_leaves::{BROKER, connect, payloads, subscribe, wait_for},
    numbered::{Author, follow_with, meet, restart, separate},
    room::{DISK, MEMORY, Member, ROOM, private_room, public_room, seconds},
    simulate,
};

/// The payload of each subject.
type Settings = BTreeMap<String, String>;

/// The bytes that a setting takes on the link, with its share of the comparison.
const SETTING_BYTES: usize = 600;

/// The author of the past, with all that it has retained.
struct Writer {
    author: Author,
    settings: Settings,
    /// The payloads of all settings, in order.
    versions: Vec<String>,
}

impl Writer {
    fn set(&mut self, world: &mut World, index: usize) {
        let subject = format!("set/{index}");
        let text = format!("v{}", self.versions.len());
        let send = json!({"cmd": "send", "room": ROOM, "subject": subject, "text": text, "retain": true, "queue": true});
        world.ok(self.author.machine, send);
        self.versions.push(text.clone());
        self.settings.insert(subject, text);
    }
}

/// Returns the node's retained messages, and whether it says that they are incomplete.
fn list(world: &mut World, member: &Member) -> (Settings, bool) {
    let history =
        json!({"cmd": "history", "room": ROOM, "subject": "set/#", "retained": true, "limit": 10_000});
    let answer = world.ok(member.machine, history);
    let text = |value: &warren_sim::serde_json::Value| value.as_str().expect("a string").to_owned();
    let settings =
        answer.list("messages").iter().map(|message| (text(&message["subject"]), text(&message["text"])));
    (settings.collect(), answer.flag("gap"))
}

/// Returns what a follower of the settings has read before the first event of the kind `end`.
#[track_caller]
fn read_until(world: &World, follower: &Follower, end: &str) -> (Vec<(String, String)>, bool) {
    let events =
        world.events(follower.client().expect("it follows")).iter().take_while(|event| !event.is(end));
    let mut read = Vec::new();
    let mut has_gap = false;
    for event in events {
        has_gap |= event.is("gap");
        if event.is("data") {
            read.push((event.text("subject").to_owned(), event.text("text").to_owned()));
        }
    }
    (read, has_gap)
}

fn received(world: &World, client: MqttId) -> Settings {
    let messages = world.mqtt_messages(client).iter();
    messages.map(|(_, message)| (message.topic.clone(), message.payload.clone())).collect()
}

/// Lets the author write the past while the other member is away, and brings that member's node back.
fn write_past(
    world: &mut World,
    count: usize,
    rate: usize,
    rng: &mut fastrand::Rng,
) -> (Writer, [Member; 2]) {
    let space: &[&str] = &["--keep-bytes", "16M"];
    let is_private = rng.bool();
    let public: &[&str] = if is_private { &[] } else { &["--mqtt-public"] };
    let storage = if rng.bool() { DISK } else { MEMORY };
    let is_stopped = rng.bool() && storage == DISK;
    let options = [&[DISK, space].concat()[..], &[storage, space, BROKER, public].concat()];
    let [ada, bob] = if is_private { private_room(world, options) } else { public_room(world, options) };
    let mut writer =
        Writer { author: Author::new(&ada, PADDING), settings: Settings::new(), versions: Vec::new() };
    if rng.bool() {
        writer.set(world, 0);
    }
    world.run_for(seconds(10));
    separate(world, &ada, &bob);
    if is_stopped {
        world.stop(bob.machine);
    }
    let readings = FETCH_SECONDS * rate / PADDING * rng.usize(1..3) + 4 * count * SETTING_BYTES / PADDING;
    for part in 0..4 {
        writer.author.publish_burst(world, readings / 4);
        for index in 0..count {
            if index % 4 == 3 - part || (index < 8 && rng.bool()) {
                writer.set(world, index);
            }
        }
    }
    world.run_for(seconds(if rng.bool() { 200 } else { 5 }));
    world.change_link(ada.machine, bob.machine, |link| link.bytes_per_second = rate);
    if is_stopped {
        bob.start(world);
    }
    (writer, [ada, bob])
}

fn play(world: &mut World, seed: u64) {
    let rng = &mut fastrand::Rng::with_seed(seed);
    let count = if seed % 16 == 7 { 1100 } else { [2, 33, 1, 300][seed as usize % 4] };
    let rate = [8_000, 16_000, 16_000, 48_000][rng.usize(..4)];
    world.note(&format!("{count} settings at {rate} bytes a second"));
    let (Writer { author, settings, versions }, [ada, bob]) = write_past(world, count, rate, rng);
    let began = world.now();
    let (known, has_gap) = list(world, &bob);
    assert!(!has_gap && world.now() < began + seconds(1), "a node without a neighbour answers at once");

    let all = follow_with(world, &bob, json!({"since": 0}));
    let last = json!({"last": true, "filter": "set/#"});
    let early = follow_with(world, &bob, last.clone());
    let clients = [false, true]
        .map(|is_persistent| connect(world, bob.machine, &is_persistent.to_string(), is_persistent));
    for client in clients {
        subscribe(world, client, "set/#");
    }
    meet(world, &ada, &bob);
    let deadline = world.now() + PROMPTLY + seconds((2 * count * SETTING_BYTES / rate) as u64);
    bob.wait_for_members(world, 1);
    world.run_for(Duration::from_millis(rng.u64(..3000)));
    let late = follow_with(world, &bob, last);
    loop {
        let (listed, has_gap) = list(world, &bob);
        assert!(world.now() < deadline, "only {} settings have arrived", listed.len());
        if !has_gap {
            assert_eq!(listed, settings);
            break;
        }
        world.run_for(seconds(1));
    }
    world.run_for(seconds(1));
    let (first_pass, has_gap) = read_until(world, &late, "retained_end");
    assert!(has_gap || Settings::from_iter(first_pass) == settings);
    let check = |world: &World| {
        for client in clients {
            assert_eq!(received(world, client), settings);
        }
        for follower in [&early, &late] {
            let (read, _) = read_until(world, follower, "stopped");
            assert_eq!(Settings::from_iter(read.iter().cloned()), settings);
            let current = read.iter().filter(|(subject, text)| settings[subject] == *text);
            assert_eq!(current.count(), count, "each setting is read once");
        }
    };
    check(world);
    assert!(
        all.events(world).count() < author.count + versions.len() - known.len(),
        "the past is being fetched"
    );

    let total = author.count + versions.len();
    let has_all = |world: &World| all.events(world).count() >= total;
    world.run_until(seconds(1200), has_all);
    world.run_for(PROMPTLY);
    check(world);
    assert_eq!(list(world, &bob), (settings, false));
    assert!(all.events(world).all(|event| event.is("data") && !event.flag("unordered")));
    assert_eq!(Vec::from_iter(all.texts(world).into_iter().filter(|text| text.starts_with('v'))), versions);
}

#[test]
fn retained_messages_arrive_ahead_of_the_past_or_are_a_gap() {
    for seed in warren_sim::seeds(0..effort(2, 48)) {
        warren_sim::simulate(env!("CARGO_BIN_EXE_warren"), seed, |world| play(world, seed));
    }
}

#[test]
fn a_member_that_has_reached_no_other_waits_for_one_and_then_reports_a_gap() {
    const LAST: &[&str] = &["sub", "den/set/#", "--last", "--timeout", "1"];
    simulate(|world| {
        let [ada, bob] = private_room(world, [DISK, MEMORY]);
        world.stop(bob.machine);
        let mut writer =
            Writer { author: Author::new(&ada, 0), settings: Settings::new(), versions: Vec::new() };
        writer.set(world, 0);
        world.cut(ada.machine, bob.machine);
        bob.start(world);
        let output = world.command(bob.machine, LAST);
        assert!(output.stderr.iter().any(|line| line.contains("may be missing")), "{output:?}");
        assert_eq!(list(world, &bob), (Settings::new(), true));

        world.stop(bob.machine);
        bob.start(world);
        let command = world.spawn_command(bob.machine, LAST);
        world.run_for(seconds(3));
        meet(world, &ada, &bob);
        let output = world.wait_for_command(command);
        assert!(output.stdout == ["v0"] && output.stderr.is_empty(), "{output:?}");
        separate(world, &ada, &bob);
        assert_eq!(list(world, &bob), (writer.settings, false));
    });
}

#[test]
fn a_persistent_session_gets_each_setting_once_although_its_broker_restarts_during_the_fetch() {
    simulate(|world| {
        let [ada, bob] = private_room(world, [DISK, &[DISK, BROKER].concat()]);
        let mut writer =
            Writer { author: Author::new(&ada, PADDING), settings: Settings::new(), versions: Vec::new() };
        separate(world, &ada, &bob);
        writer.author.publish_burst(world, 80);
        writer.set(world, 0);
        writer.set(world, 0);
        world.run_for(seconds(10));
        world.change_link(ada.machine, bob.machine, |link| link.bytes_per_second = 16_000);
        let before = connect(world, bob.machine, "display", true);
        subscribe(world, before, "set/#");
        meet(world, &ada, &bob);
        wait_for(world, before, "set/0", "v1");
        world.run_for(seconds(1));
        restart(world, &bob);
        restart(world, &bob);
        writer.set(world, 1);
        let after = connect(world, bob.machine, "display", true);
        world.run_for(seconds(200));
        assert_eq!(payloads(world, after, "set/0"), [""; 0]);
        assert_eq!(payloads(world, after, "set/1"), ["v2"]);
    });
}
