//! A queue that reaches the end of its disk, or `--keep-disk`.

use warren_sim::{Event, World, serde_json::json};

use crate::{
    courier::restart,
    mqtt_leaves::{BROKER, Plant, connect, message},
    room::{DISK, Member, ROOM, private_room, seconds},
    simulate,
};

const NO_SPACE: &str = "no space for another queued message";
const LOSS: &str = "were dropped before";

fn text(number: usize) -> String {
    format!("{number:03000}")
}

fn queue(world: &mut World, member: &Member, subject: &str, text: &str) -> Event {
    world.ask(
        member.machine,
        json!({"cmd": "send", "room": ROOM, "subject": subject, "text": text, "queue": true}),
    )
}

/// Queues messages after the `accepted` ones until one is refused.
fn fill(world: &mut World, member: &Member, subject: &str, accepted: &mut Vec<String>) {
    loop {
        let text = text(accepted.len());
        let answer = queue(world, member, subject, &text);
        if !answer.is("ok") {
            return assert!(answer.text("message").contains(NO_SPACE), "{answer:?}");
        }
        accepted.push(text);
        assert!(accepted.len() < 1000, "the disk is never full");
    }
}

fn queued(world: &mut World, member: &Member) -> usize {
    let status = world.ok(member.machine, json!({"cmd": "status"}));
    status["histories"][0]["queued"].as_u64().unwrap_or(0) as usize
}

#[track_caller]
fn assert_gets(world: &mut World, member: &Member, expected: &[String]) {
    let follower = member.follow(world);
    world.wait_until("the last message arrives", |world| follower.texts(world).last() == expected.last());
    let texts = follower.texts(world);
    assert!(texts == expected, "{} of {}", texts.len(), expected.len());
    assert!(follower.gaps(world).is_empty(), "{:?}", follower.gaps(world));
}

#[test]
fn a_disk_that_another_program_has_filled_refuses_new_messages_and_keeps_the_queue() {
    simulate(|world| {
        let [collector, sensor] = private_room(world, [DISK, &[DISK, BROKER].concat()]);
        world.stop(collector.machine);
        world.run_for(seconds(30));
        let mut accepted = Vec::from_iter((0..100).map(text));
        for text in &accepted {
            sensor.publish(world, text);
        }
        world.run_for(seconds(5));
        world.fill_disk(sensor.machine, 0);

        for words in [&["pub", "--queue", "den/log", "refused"], &["pub", "--queue", "den", "refused"]] {
            let output = world.command(sensor.machine, words);
            assert!(
                output.code() == Some(1) && output.stderr.concat().contains(NO_SPACE),
                "{:?}",
                output.stderr
            );
        }
        let client = connect(world, sensor.machine, "door", false);
        let refused = world.mqtt_publish(client, &message("log", "refused"));
        world.wait_until("the client is disconnected", |world| !world.mqtt_is_connected(client));
        assert!(!world.mqtt_is_acknowledged(client, refused));
        assert_eq!(queued(world, &sensor), 100);
        assert!(world.has_logged(sensor.machine, "no space for further queued messages"));

        world.disk_faults(sensor.machine).capacity = None;
        world.run_for(seconds(60));
        let client = connect(world, sensor.machine, "door", false);
        let stored = world.mqtt_publish(client, &message("log", "stored"));
        world.wait_until("a receipt", |world| world.mqtt_is_acknowledged(client, stored));
        accepted.push("stored".into());
        assert!(!world.has_logged(sensor.machine, LOSS));
        collector.start(world);
        assert_gets(world, &collector, &accepted);
    });
}

#[test]
fn a_queue_displaces_delivered_messages_and_is_then_refused_until_it_is_fetched() {
    simulate(|world| {
        let [collector, sensor] = private_room(world, [DISK; 2]);
        let mut accepted = Vec::from_iter((0..50).map(text));
        for text in &accepted {
            collector.publish(world, text);
        }
        assert_gets(world, &sensor, &accepted);
        world.stop(collector.machine);
        world.run_for(seconds(60));
        world.fill_disk(sensor.machine, 4 << 20);
        restart(world, &sensor);
        fill(world, &sensor, "log", &mut accepted);
        assert_eq!(queued(world, &sensor), accepted.len() - 50);
        assert!(
            world.has_logged(sensor.machine, "drops old messages") && !world.has_logged(sensor.machine, LOSS)
        );

        collector.start(world);
        assert_gets(world, &collector, &accepted);
        world.poll_until("the queue is empty", |world| queued(world, &sensor) == 0);
        world.stop(collector.machine);
        world.run_for(seconds(30));
        assert!(queue(world, &sensor, "log", &text(0)).is("ok"));
    });
}

#[test]
fn a_leaf_and_a_hub_keep_what_they_have_accepted_for_each_other() {
    for is_from_leaf in [true, false] {
        simulate(|world| {
            let plant = Plant::new(world);
            let leaf = plant.add_leaf(world, "attic", &[]);
            let (sender, receiver, subject) = if is_from_leaf {
                (&leaf, &plant.hub, "attic/log")
            } else {
                (&plant.hub, &leaf, "to/attic/log")
            };
            world.run_for(seconds(10));
            world.stop(receiver.machine);
            let mut accepted = Vec::from_iter((0..60).map(text));
            for text in &accepted {
                assert!(queue(world, sender, subject, text).is("ok"));
            }
            world.run_for(seconds(5));
            world.fill_disk(sender.machine, 100_000);
            fill(world, sender, subject, &mut accepted);
            world.disk_faults(sender.machine).capacity = None;
            receiver.start(world);
            assert_gets(world, receiver, &accepted);
        });
    }
}

#[test]
fn a_full_disk_refuses_a_large_payload_and_keeps_the_queued_ones() {
    simulate(|world| {
        let [collector, sensor] = private_room(world, [DISK, &[DISK, &["--keep-bytes", "1M"]].concat()]);
        world.stop(collector.machine);
        // A tenth of the machine's 16 GiB stays free.
        world.fill_disk(sensor.machine, (16 << 30) / 10 + (4 << 20));
        restart(world, &sensor);
        let path = world.directory(sensor.machine).join("photo");
        let mut accepted = Vec::new();
        loop {
            let payload = accepted.len().to_string() + &"x".repeat(200_000);
            std::fs::write(&path, &payload).expect("it is written");
            let words = ["pub", "--queue", "den/photo", "--file", &path.to_string_lossy()];
            match world.command(sensor.machine, &words).code() {
                Some(0) => accepted.push(payload),
                code => break assert_eq!(code, Some(1)),
            }
            assert!(accepted.len() < 50, "the disk is never full");
        }
        assert!(accepted.len() > 1);
        collector.start(world);
        let count = accepted.len().to_string();
        let words = ["sub", "den/photo", "--since", "1h", "-n", &count, "--timeout", "60"];
        assert!(world.command(collector.machine, &words).stdout == accepted);
    });
}

#[test]
fn queued_counts_only_the_messages_that_remain_at_the_configured_limit() {
    for options in
        [&["--history", "history", "--keep-disk", "1M"][..], &["--no-remember", "--keep-bytes", "256K"]]
    {
        simulate(|world| {
            let [collector, sensor] = private_room(world, [DISK, options]);
            world.stop(collector.machine);
            world.run_for(seconds(30));
            for number in 0..250 {
                sensor.publish(world, &text(number));
            }
            if options[0] == "--history" {
                assert!(world.has_logged(sensor.machine, LOSS));
                restart(world, &sensor);
            }
            let command = json!({"cmd": "history", "room": ROOM, "subject": "log", "limit": 1000});
            let remaining_count = world.ok(sensor.machine, command).list("messages").len();
            assert!(remaining_count < 250);
            assert_eq!(queued(world, &sensor), remaining_count);

            collector.start(world);
            world.poll_until("the queue is empty", |world| queued(world, &sensor) == 0);
            world.stop(collector.machine);
            world.run_for(seconds(30));
            sensor.publish(world, "next");
            assert_eq!(queued(world, &sensor), 1);
        });
    }
}
