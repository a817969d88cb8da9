//! Retained messages that exceed a node's memory: each one that was acknowledged stays, or it is refused.

use warren_sim::{Errno, Event, MqttMessage, World, serde_json::json};

use crate::{
    courier::restart,
    mqtt_leaves::{BROKER, connect, message, payloads, subscribe, wait_for},
    room::{DISK, Member, ROOM, private_room, public_room, seconds},
    simulate,
};

const SMALL_DISK: &[&str] = &["--history", "history", "--keep-bytes", "96K"];
const SMALL_MEMORY: &[&str] = &["--no-remember", "--keep-bytes", "96K"];
const NO_SPACE: &str = "no space for the retained message";

/// Returns a payload of `bytes` bytes that begins with its subject.
fn payload(subject: &str, bytes: usize) -> String {
    format!("{subject:.<bytes$}")
}

fn write(world: &mut World, member: &Member, subject: &str, text: &str) -> Event {
    let command =
        json!({"cmd": "send", "room": ROOM, "subject": subject, "text": text, "retain": true, "queue": true});
    world.ask(member.machine, command)
}

/// Writes up to `count` messages under a prefix, and returns the payloads of those before the first refusal.
fn fill(world: &mut World, member: &Member, prefix: &str, count: usize, bytes: usize) -> Vec<String> {
    let mut accepted = Vec::new();
    for number in 0..count {
        let subject = format!("{prefix}/{number:03}");
        let text = payload(&subject, bytes);
        let answer = write(world, member, &subject, &text);
        if !answer.is("ok") {
            assert!(answer.text("message").contains(NO_SPACE), "{answer:?}");
            break;
        }
        accepted.push(text);
    }
    accepted
}

/// Returns the sorted payloads that `history` lists.
fn listed(world: &mut World, member: &Member, pattern: &str) -> Vec<String> {
    let command =
        json!({"cmd": "history", "room": ROOM, "subject": pattern, "retained": true, "limit": 1000});
    let answer = world.ok(member.machine, command);
    let mut texts: Vec<String> =
        answer.list("messages").iter().filter_map(|message| Some(message["text"].as_str()?.into())).collect();
    texts.sort();
    texts
}

/// Asserts that both `history` and `sub --last` show exactly these payloads.
#[track_caller]
fn assert_has(world: &mut World, member: &Member, pattern: &str, expected: &[String]) {
    let texts = listed(world, member, pattern);
    assert!(texts == expected, "{} of {} are listed", texts.len(), expected.len());
    let subject = format!("{ROOM}/{pattern}");
    let mut lines = world.command(member.machine, &["sub", &subject, "--last", "--timeout", "5"]).stdout;
    lines.sort();
    assert!(lines == expected, "{} of {} are printed", lines.len(), expected.len());
}

/// Whether `sub --last` reports that retained messages are missing.
fn reports_gap(world: &mut World, member: &Member) -> bool {
    let output = world.command(member.machine, &["sub", "den/#", "--last", "--timeout", "5"]);
    output.stderr.iter().any(|line| line.contains("may be missing"))
}

fn add_member(world: &mut World, name: &str, neighbour: &Member, options: &[&str]) -> Member {
    let address = world.address(neighbour.machine);
    let options = [&["--tcp-only", "--dht", "off", "--bootstrap", &address], options].concat();
    let member =
        Member { machine: world.add_machine(name), options: options.into_iter().map(String::from).collect() };
    member.start(world);
    member
}

#[test]
fn without_a_disk_a_full_room_refuses_further_values_at_each_member() {
    simulate(|world| {
        let [ada, bob] = private_room(world, [SMALL_MEMORY; 2]);
        let mut values = fill(world, &ada, "a", 100, 3000);
        assert!((12..20).contains(&values.len()), "{}", values.len());
        world.poll_until("bob has the values", |world| listed(world, &bob, "#") == values);
        assert!(fill(world, &bob, "b", 1, 3000).is_empty());
        for member in [&ada, &bob] {
            assert_has(world, member, "#", &values);
        }

        values[0] = payload("a/000 again", 3000);
        assert!(write(world, &ada, "a/000", &values[0]).is("ok"));
        assert!(write(world, &ada, "a/001", "").is("ok"));
        values.remove(1);
        values.extend(fill(world, &ada, "c", 1, 3000));
        assert!(values.last().is_some_and(|value| value.starts_with("c/")), "a deletion makes space");
        assert_has(world, &ada, "#", &values);
    });
}

#[test]
fn a_member_with_more_memory_does_not_push_out_the_values_of_a_small_one() {
    simulate(|world| {
        let [ada, bob] = private_room(world, [DISK, SMALL_MEMORY]);
        let own = fill(world, &bob, "b", 12, 3000);
        assert_eq!((own.len(), fill(world, &ada, "a", 40, 3000).len()), (12, 40));
        world.wait_until("a warning", |world| world.has_logged(bob.machine, "retained values were evicted"));
        assert_has(world, &bob, "b/#", &own);
    });
}

#[test]
fn a_member_that_has_started_on_a_full_disk_fetches_the_values_once_there_is_space() {
    simulate(|world| {
        let [ada, bob] = private_room(world, [DISK; 2]);
        world.stop(bob.machine);
        let values = fill(world, &ada, "a", 100, 15_000);
        assert_eq!(values.len(), 100);
        world.fill_disk(bob.machine, 2 << 20);
        bob.start(world);
        world.wait_until("a warning", |world| world.has_logged(bob.machine, "retained values were evicted"));
        world.run_for(seconds(120));
        assert!(reports_gap(world, &bob) && listed(world, &bob, "#").len() < 100);

        world.disk_faults(bob.machine).capacity = None;
        world.run_for(seconds(60));
        assert_has(world, &bob, "#", &values);
        assert!(!reports_gap(world, &bob));
    });
}

#[test]
fn readers_get_a_gap_at_a_member_that_had_no_space_for_values_also_after_a_restart() {
    simulate(|world| {
        let [ada, bob] = private_room(world, [DISK, &[DISK, &["--keep-disk", "1M"]].concat()]);
        assert_eq!(fill(world, &ada, "a", 10, 15_000).len(), 10);
        world.poll_until("bob has the values", |world| listed(world, &bob, "#").len() == 10);
        assert!(!reports_gap(world, &bob));
        assert_eq!(fill(world, &ada, "b", 30, 15_000).len(), 30);
        world.wait_until("a warning", |world| world.has_logged(bob.machine, "retained values were evicted"));
        assert!(reports_gap(world, &bob) && !reports_gap(world, &ada));
        world.stop(ada.machine);
        restart(world, &bob);
        assert!(reports_gap(world, &bob));
    });
}

#[test]
fn readers_get_a_gap_for_a_value_of_a_leaf_that_its_hub_cannot_retain() {
    simulate(|world| {
        let [hub, ada] = private_room(world, [&[DISK, &["--keep-disk", "1M"]].concat(), DISK]);
        let invite = json!({"cmd": "invite", "room": ROOM, "role": "leaf", "as": "sensor"});
        let invitation = world.ok(hub.machine, invite).text("invitation").to_owned();
        let leaf = add_member(world, "attic", &hub, &[DISK, &["--room", &invitation]].concat());
        world.run_for(seconds(10));
        assert!(fill(world, &hub, "a", 100, 15_000).len() < 100);
        assert!(!reports_gap(world, &hub));
        let follower = ada.follow(world);
        let state = fill(world, &leaf, "attic", 1, 15_000);
        world.wait_until("a gap", |world| !follower.gaps(world).is_empty());
        assert_eq!(follower.texts(world).last(), state.last());
        let gap = follower.gaps(world)[0];
        assert_eq!((gap.text("device"), gap["count"].as_u64()), ("attic", Some(1)));
        assert!(reports_gap(world, &hub));
    });
}

#[test]
fn a_disk_serves_what_exceeds_the_memory_to_readers_and_members_also_after_a_restart() {
    simulate(|world| {
        let [mut ada, bob] = public_room(world, [DISK, SMALL_DISK]);
        // This is more than a start reads into memory.
        let values = fill(world, &ada, "a", 220, 15_000);
        assert_eq!(values.len(), 220);
        world.poll_until("bob has the values", |world| listed(world, &bob, "#").len() == values.len());
        assert_has(world, &bob, "#", &values);
        world.stop(bob.machine);

        ada.options.extend(["--keep-bytes".into(), "96K".into()]);
        restart(world, &ada);
        assert_has(world, &ada, "#", &values);
        // With `--keep off`, a member fetches no earlier messages, but only the retained ones.
        let cy = add_member(world, "cy", &ada, &["--room", ROOM, "--keep", "off"]);
        world.run_for(seconds(120));
        assert_has(world, &cy, "#", &values);
    });
}

#[test]
fn values_are_refused_before_they_fill_the_disk() {
    simulate(|world| {
        let [ada] = private_room(world, [&[SMALL_DISK, &["--keep-disk", "1M"]].concat()]);
        let values = fill(world, &ada, "a", 300, 3000);
        assert!((60..120).contains(&values.len()), "{}", values.len());
        ada.publish(world, "other messages are still stored");
        restart(world, &ada);
        assert_has(world, &ada, "#", &values);
    });
}

#[test]
fn a_full_member_confirms_no_value_to_a_node_that_only_sends() {
    simulate(|world| {
        let [ada] = public_room(world, [SMALL_MEMORY]);
        let mut values = fill(world, &ada, "a", 100, 15_000);
        let cron = add_member(world, "cron", &ada, &["--room", "other"]);
        let large = world.command(cron.machine, &["pub", "den/b", "--retain", &payload("b", 15_000)]);
        assert!(large.code().is_some_and(|code| code != 0), "{:?}", large.stderr);
        assert_has(world, &ada, "#", &values);
        assert_eq!(world.command(cron.machine, &["pub", "den/c", "--retain", "c"]).code(), Some(0));
        values.push("c".into());
        assert_has(world, &ada, "#", &values);
    });
}

#[test]
fn a_new_leaf_gets_the_values_on_the_disk_of_its_hub_and_keeps_to_its_quota() {
    simulate(|world| {
        let [hub] = private_room(world, [SMALL_DISK]);
        let settings = fill(world, &hub, "all", 40, 3000);
        assert_eq!(settings.len(), 40);
        let invite = json!({"cmd": "invite", "room": ROOM, "role": "leaf", "as": "sensor"});
        let invitation = world.ok(hub.machine, invite).text("invitation").to_owned();
        restart(world, &hub);
        let leaf = add_member(world, "attic", &hub, &[DISK, &["--room", &invitation]].concat());
        world.poll_until("the leaf has the settings", |world| listed(world, &leaf, "all/#") == settings);

        let states = fill(world, &leaf, "attic", 40, 3000);
        assert_eq!(states.len(), 64 * 1024 / 3000);
        world.poll_until("the hub has the states", |world| listed(world, &hub, "attic/#") == states);
    });
}

#[test]
fn a_node_without_a_history_accepts_no_value_while_it_is_alone() {
    simulate(|world| {
        let [ada] = public_room(world, [&["--no-remember", "--keep-bytes", "0"]]);
        let command = json!({"cmd": "send", "subject": "door", "text": "shut", "retain": true});
        assert!(world.ask(ada.machine, command).is("error"));
    });
}

#[test]
fn while_its_disk_fails_a_broker_delivers_only_what_needs_no_acknowledgement() {
    simulate(|world| {
        let [ada] = private_room(world, [BROKER]);
        let reader = connect(world, ada.machine, "reader", false);
        subscribe(world, reader, "door");
        let writer = connect(world, ada.machine, "writer", false);
        let value = |payload| MqttMessage { is_retained: true, ..message("door", payload) };
        world.disk_faults(ada.machine).error = Some(Errno::NOSPC);
        let under_way = world.mqtt_publish(writer, &message("door", "under way"));
        world.wait_until("a warning", |world| world.has_logged(ada.machine, "not acknowledged"));
        let refused = world.mqtt_publish(writer, &value("refused"));
        world.mqtt_publish(writer, &MqttMessage { qos: 0, ..message("door", "QoS 0") });
        world.wait_until("the writer is disconnected", |world| !world.mqtt_is_connected(writer));
        assert!(
            !world.mqtt_is_acknowledged(writer, under_way) && !world.mqtt_is_acknowledged(writer, refused)
        );

        world.disk_faults(ada.machine).error = None;
        world.run_for(seconds(60));
        let writer = connect(world, ada.machine, "writer", false);
        let stored = world.mqtt_publish(writer, &value("stored"));
        world.wait_until("a receipt", |world| world.mqtt_is_acknowledged(writer, stored));
        wait_for(world, reader, "door", "stored");
        assert_eq!(payloads(world, reader, "door"), ["under way", "QoS 0", "stored"]);
        world.cut_power(ada.machine);
        ada.start(world);
        assert_eq!(listed(world, &ada, "#"), ["stored"]);
    });
}
