//! Readers of one subject get the same messages and gaps with the index of subjects as without it. The
//! history of a private room does not reveal its subjects.

use std::time::Duration;

use rusqlite::Connection;
use warren_sim::{CrashPoint, Follower, World, serde_json::json};

use crate::{
    mqtt_leaves::{BROKER, Plant, connect, payloads, subscribe, wait_for},
    room::{DISK, Member, ROOM, private_room, seconds},
    simulate,
};

/// Two blocks of the index, and a part of the third.
const MESSAGES: usize = 560;
const SUBJECT: &str = "cellar/temp";

fn send(world: &mut World, author: &Member, subject: &str, text: &str) {
    world.ok(
        author.machine,
        json!({"cmd": "send", "room": ROOM, "subject": subject, "text": text, "queue": true}),
    );
    // Messages of a burst would share an envelope.
    world.run_for(Duration::from_millis(50));
}

fn open_database(world: &World, member: &Member) -> Connection {
    Connection::open(world.directory(member.machine).join("history/history.db")).expect("a database")
}

fn indexed_blocks(database: &Connection) -> i64 {
    database.query_row("SELECT count(*) FROM subjects", [], |row| row.get(0)).expect("an index")
}

/// Gives a history the format of warren 0.6.
fn remove_index(database: &Connection) {
    let text = "SELECT room, record FROM books WHERE room = (SELECT room FROM messages)";
    let (room, record): (i64, Vec<u8>) = database.query_row(text, [], |row| row.try_into()).expect("a room");
    // The record begins with a checksum, and ends with its field 21, which counts the indexed blocks, and
    // field 22, which says that all rows are masked.
    let fields = [&[0xa8, 1, 2, 0xb0, 1][..], &[0xff; 8], &[0x7f]].concat();
    let record = record[4..].strip_suffix(&fields[..]).expect("two blocks");
    let checksum = ring::digest::digest(&ring::digest::SHA256, record);
    database
        .execute("REPLACE INTO books VALUES(?, ?)", (room, [&checksum.as_ref()[..4], record].concat()))
        .expect("it writes");
    database.execute_batch("DROP TABLE subjects; PRAGMA user_version=1").expect("it writes");
}

/// Returns the messages of [`SUBJECT`] and the gaps that a follower gets, which reconnects after each part.
fn read(world: &mut World, member: &Member, field: Option<&str>) -> Vec<String> {
    let mut fields = json!({"room": ROOM, "since": 0});
    if let Some(field) = field {
        fields[field] = json!(SUBJECT);
    }
    let mut follower = Follower::new(member.machine, fields);
    for _ in 0..2 {
        follower.resume(world);
        world.run_for(seconds(20));
    }
    follower.disconnect(world);
    let relevant = follower.events(world).filter(|event| event.is("gap") || event["subject"] == SUBJECT);
    relevant.map(|event| format!("{} {} {}", event["nick"], event["text"], event["count"])).collect()
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_an_old_history_with_holes_is_indexed_across_power_cuts_and_reads_as_before() {
    simulate(|world| {
        let [ada, bob] = private_room(world, [DISK; 2]);
        for number in 0..MESSAGES {
            let author = if number % 3 == 0 { &bob } else { &ada };
            send(world, author, if number % 50 == 7 { SUBJECT } else { "attic/temp" }, &number.to_string());
            if number == 200 {
                world.stop(bob.machine);
                bob.start(world);
                bob.wait_for_members(world, 1);
            }
        }
        world.run_for(seconds(5));
        world.stop(bob.machine);
        world.stop(ada.machine);
        remove_index(&open_database(world, &ada));
        world.sync_disk(ada.machine);

        for calls in 1..16 {
            ada.start(world);
            world.set_crash_point(ada.machine, Some(CrashPoint::AfterDiskCalls(calls)));
            world.submit(ada.machine, json!({"cmd": "send", "room": ROOM, "text": "chat", "queue": true}));
            world.run_until(seconds(2), |world| world.has_halted(ada.machine));
            world.cut_power(ada.machine);
        }
        ada.start(world);
        world.run_for(seconds(5));
        world.stop(ada.machine);
        let database = open_database(world, &ada);
        assert_eq!(indexed_blocks(&database), 2);
        // The index still lists these messages, but their loss has to be reported.
        database.execute_batch("DELETE FROM messages WHERE turn >= 120 AND turn < 130").expect("it writes");
        drop(database);

        ada.start(world);
        let expected = read(world, &ada, None);
        let messages = expected.iter().filter(|line| line.ends_with("null")).count();
        assert!(messages == MESSAGES.div_ceil(50) && expected.len() >= messages + 2, "{expected:?}");
        for field in ["filter", "hint"] {
            assert_eq!(read(world, &ada, Some(field)), expected, "{field}");
        }
    });
}

#[test]
fn a_session_gets_its_backlog_from_among_other_subjects() {
    // Together they are more than a session's queue holds.
    const PADDING: usize = 14_000;
    simulate(|world| {
        let [ada] = private_room(world, [&[DISK, BROKER].concat()]);
        let client = connect(world, ada.machine, "recorder", true);
        subscribe(world, client, "cellar/+");
        world.mqtt_disconnect(client);
        let mut sent = Vec::new();
        for number in 0..MESSAGES {
            if number % 3 == 0 {
                let text = format!("{number:PADDING$}");
                send(world, &ada, SUBJECT, &text);
                sent.push(text);
            } else {
                send(world, &ada, "attic/temp", "1");
            }
        }
        let client = connect(world, ada.machine, "recorder", true);
        world.wait_until("the client has all", |world| world.mqtt_messages(client).len() >= sent.len());
        assert!(payloads(world, client, SUBJECT) == sent && !world.has_logged(ada.machine, "were dropped"));
    });
}

/// Returns what a hub's history reveals of these hashes.
fn revealed(world: &World, hub: &Member, hashes: &[&[u8]]) -> Vec<usize> {
    let read = |name: &str| std::fs::read(world.directory(hub.machine).join("history").join(name));
    let bytes =
        [read("history.db").expect("a database"), read("history.db-wal").unwrap_or_default()].concat();
    let is_revealed = |at: &usize| bytes.windows(hashes[*at].len()).any(|part| part == hashes[*at]);
    (0..hashes.len()).filter(is_revealed).collect()
}

#[test]
fn a_hubs_history_confirms_no_guess_at_a_subject_and_keeps_its_meaning_over_a_restart() {
    simulate(|world| {
        let plant = Plant::new(world);
        let hub = &plant.hub;
        let gate = plant.add_leaf(world, "gate", BROKER);
        let client = connect(world, gate.machine, "motor", true);
        subscribe(world, client, "to/gate/#");
        world.run_for(seconds(5));
        world.set_isolated(gate.machine, true);
        send(world, hub, "to/gate/motor", "open");
        let retain = |world: &mut World, text: &str| {
            let command = json!({"cmd": "send", "room": ROOM, "subject": SUBJECT, "text": text, "retain": true, "queue": true});
            world.ok(hub.machine, command);
        };
        retain(world, "7");
        world.stop(hub.machine);

        let hash =
            |text: &str| ring::digest::digest(&ring::digest::SHA256, text.as_bytes()).as_ref().to_vec();
        // SQLite's numbers are big-endian, and those of protobuf little-endian.
        let scope = Vec::from_iter(hash("to/gate")[..4].iter().rev().copied());
        let prefix = Vec::from_iter(hash("cellar")[4..8].iter().rev().copied());
        assert_eq!(revealed(world, hub, &[&hash(SUBJECT)[..8], &scope, &prefix]), [0_usize; 0]);

        hub.start(world);
        world.set_isolated(gate.machine, false);
        wait_for(world, client, "to/gate/motor", "open");
        retain(world, "8");
        world.stop(hub.machine);
        let values =
            open_database(world, hub).query_row("SELECT count(*) FROM retained", [], |row| row.get(0));
        assert_eq!(values, Ok(1));
    });
}
