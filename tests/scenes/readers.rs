//! Readers of a room: slow ones, cursors, and pages of the history.

use std::{
    collections::BTreeSet,
    time::{Duration, SystemTime},
};

use warren_base::testing::effort;
use warren_sim::{
    Event, Follower, World,
    serde_json::{Value, json},
};

use crate::{
    numbered::{Author, lines, meet, number_of, numbers_read},
    room::{DISK, MEMORY, Member, ROOM, public_room, seconds},
    simulate,
};

/// With their padding, these messages are more than a client's queue of 1 MiB and its socket can hold.
const MESSAGES: usize = 150;
const PADDING: usize = 12_000;

/// Returns the messages and `lagged` events of a client without a cursor, which begins to read when its node has all messages.
fn read_late(world: &mut World, keep_bytes: &str) -> Vec<Event> {
    let [ada, bob] = public_room(world, [&["--no-remember", "--keep-bytes", keep_bytes]; 2]);
    let client = world.connect(bob.machine);
    let request = world.send(client, json!({"cmd": "listen"}));
    world.wait_for_answer(request);
    world.set_read_rate(client, Some(0));
    Author::in_chat(&ada, PADDING).publish_burst(world, MESSAGES);
    let has_last = |events: &[Event]| events.iter().rev().find_map(number_of) == Some(MESSAGES - 1);
    world.wait_until("the node has all messages", |world| has_last(world.node_events(bob.machine)));
    world.set_read_rate(client, Some(600_000));
    world.wait_until("the client has the last message", |world| has_last(world.events(client)));
    world.run_for(seconds(5));
    let is_relevant = |event: &&Event| event.is("message") || event.is("lagged") || event.is("gap");
    world.events(client).iter().filter(is_relevant).cloned().collect()
}

#[test]
fn a_slow_reader_gets_all_messages_from_the_history() {
    simulate(|world| {
        let numbers: Vec<_> = read_late(world, "64M").iter().map(number_of).collect();
        assert_eq!(numbers, Vec::from_iter((0..MESSAGES).map(Some)));
    });
}

#[test]
fn a_slow_reader_is_notified_where_and_how_many_messages_the_history_has_dropped() {
    simulate(|world| {
        let mut next = 0;
        let mut missed = 0;
        for event in read_late(world, "64K") {
            if event.is("lagged") {
                let count = event["missed"].as_u64().expect("a count") as usize;
                next += count;
                missed += count;
            } else {
                assert_eq!(number_of(&event), Some(next));
                next += 1;
            }
        }
        assert!(next == MESSAGES && missed > 20, "{missed} of {next}");
    });
}

#[test]
fn a_cursor_in_the_middle_of_a_batch_resumes_with_its_next_message() {
    for restarts_node in [false, true] {
        simulate(|world| {
            let [ada, bob] = public_room(world, [MEMORY; 2]);
            let mut first = bob.follow(world);
            let mut cursor = first.cursor(world).expect("the answer has a cursor");
            for text in ["0", "1\n2\n3\n4\n5\n6\n7", "8"] {
                world.ok(ada.machine, json!({"cmd": "send_lines", "subject": "sensor", "text": text}));
            }
            world.wait_until("all messages are there", |world| first.events(world).count() == 9);
            let times: BTreeSet<_> = first.events(world).skip(1).take(7).map(time_ms).collect();
            assert_eq!(times.len(), 1, "the seven messages are one batch");
            for event in first.events(world).take(4) {
                cursor = format!("{cursor} {}", event.text("position"));
            }
            first.disconnect(world);
            if restarts_node {
                world.kill(bob.machine);
                bob.start(world);
            }
            let mut second = Follower::new(bob.machine, json!({"room": ROOM, "cursor": cursor}));
            second.resume(world);
            world.run_for(seconds(15));
            assert_eq!(numbers_read(world, &second), [4, 5, 6, 7, 8]);
            assert_eq!(second.events(world).count(), 5);
        });
    }
}

fn time_ms(message: &Event) -> Option<u64> {
    message["timeMs"].as_u64()
}

fn page(world: &mut World, member: &Member, before: &Value, limit: usize) -> Vec<Value> {
    let mut command = json!({"cmd": "history", "limit": limit});
    if !before.is_null() {
        command["before"] = before.clone();
    }
    world.ok(member.machine, command).list("messages").to_vec()
}

#[test]
fn pages_have_all_messages_of_authors_that_share_milliseconds() {
    simulate(|world| {
        let members = public_room(world, [MEMORY; 2]);
        let mut sent = Vec::new();
        for round in 0..3 {
            // Both authors begin at the start of the same millisecond.
            world.run_for(seconds(world.now().as_secs() + 2) - world.now());
            for member in &members {
                let name = world.name(member.machine);
                let texts = [0, 1, 2].map(|index| format!("{name} {round} {index}"));
                world.submit(member.machine, json!({"cmd": "send_lines", "text": texts.join("\n")}));
                sent.extend(texts);
            }
        }
        world.run_for(seconds(1));
        sent.sort();
        let ada = &members[0];
        assert_eq!(page(world, ada, &Value::Null, 1).len(), 6, "a millisecond has the messages of both");
        for limit in 1..20 {
            let mut read = Vec::new();
            let mut before = Value::Null;
            while let messages @ [oldest, ..] = &page(world, ada, &before, limit)[..] {
                before = oldest["timeMs"].clone();
                read.extend(
                    messages.iter().filter_map(|message| message["text"].as_str().map(str::to_owned)),
                );
            }
            read.sort();
            assert_eq!(read, sent, "with pages of {limit}");
        }
    });
}

#[test]
fn a_node_that_starts_without_the_time_shows_no_message_as_new_again() {
    simulate(|world| {
        let [ada, bob] = public_room(world, [MEMORY; 2]);
        let mut writer = Author::in_chat(&ada, 0);
        let shown = |world: &World| -> Vec<_> {
            let events = world.node_events(bob.machine).iter();
            events.filter_map(|event| Some((number_of(event)?, event.flag("history")))).collect()
        };
        writer.publish_burst(world, 1);
        world.wait_until("bob has the message", |world| !shown(world).is_empty());
        world.kill(bob.machine);
        world.set_wall_clock(bob.machine, SystemTime::UNIX_EPOCH + world.now());
        // The message from which bob learns the time takes longer than the last one before the kill.
        world.change_link(ada.machine, bob.machine, |link| link.delay = seconds(1) / 2);
        bob.start(world);
        writer.publish_burst(world, 1);
        world.run_for(seconds(30));
        assert!(matches!(shown(world)[..], [(0, true), (1, _)]), "{:?}", shown(world));
    });
}

#[test]
fn messages_without_a_position_come_before_the_answer_to_follow() {
    /// The client's socket holds fewer of the padded messages, and its queue more.
    const WAITING: usize = 60;
    simulate(|world| {
        let [ada, bob] = public_room(world, [MEMORY; 2]);
        let client = world.connect(bob.machine);
        let listen = world.send(client, json!({"cmd": "listen"}));
        world.wait_for_answer(listen);
        world.set_read_rate(client, Some(0));
        Author::in_chat(&ada, PADDING).publish_burst(world, WAITING);
        world.run_for(seconds(10));
        let follow = world.send(client, json!({"cmd": "follow", "room": ROOM, "since": 0}));
        world.run_for(seconds(1));
        world.set_read_rate(client, None);
        let answer = world.wait_for_answer(follow);
        world.run_for(seconds(5));
        let events = world.events(client);
        let (before, after) = events.split_at(events.iter().position(|event| *event == answer).expect("it"));
        for events in [before, after] {
            assert_eq!(Vec::from_iter(events.iter().filter_map(number_of)), Vec::from_iter(0..WAITING));
        }
    });
}

#[test]
fn a_pause_while_a_node_opens_its_history_is_no_gap() {
    for ms in (25..400).step_by(effort(100, 10)) {
        simulate(|world| {
            let [ada, bob] = public_room(world, [DISK; 2]);
            let reader = bob.follow(world);
            let mut writer = Author::new(&ada, 0);
            writer.publish(world, 1);
            writer.wait_for_reader(world, &reader);
            world.cut_power(ada.machine);
            world.disk_faults(ada.machine).sync_time = Duration::from_millis(50);
            world.launch(ada.machine, &Vec::from_iter(ada.options.iter().map(String::as_str)));
            world.run_for(Duration::from_millis(ms));
            world.pause(ada.machine);
            world.run_for(seconds(27));
            world.resume(ada.machine);
            world.wait_until("ada has started", |world| world.is_ready(ada.machine));
            meet(world, &ada, &bob);
            writer.publish(world, 1);
            assert_eq!(writer.wait_for_reader(world, &reader), lines(0..2), "after {ms} ms");
        });
    }
}
