//! A small history forgets runs, and their messages still do not come twice.

use std::time::Duration;

use warren_sim::{World, serde_json::json};

use crate::{
    numbered::{
        Author, DIRECT,
        Read::{Gap, Line},
        lines, meet, separate, wait_until_stored,
    },
    room::{DISK, MEMORY, Member, ROOM, private_room, public_room, seconds},
    simulate,
};

/// More runs than a disk of 1 MiB remembers after it has dropped their messages.
const RUNS: usize = 230;

/// More runs than a memory keeps and lists as forgotten together.
const UNLISTED_RUNS: usize = 2700;

/// More authors than have a floor of their own, even without those whose messages a memory of 64 KiB keeps.
const JOBS: usize = 75;

/// Publishes each message during a visit of its own, as a cron job with `warren pub` does. Each visit is a new run.
fn publish_in_runs(world: &mut World, author: &mut Author, runs: usize) {
    world.ok(author.machine, json!({"cmd": "leave", "room": ROOM}));
    for _ in 0..runs {
        let client = world.connect(author.machine);
        let mut message = author.next_command();
        message["queue"] = false.into();
        for command in [json!({"cmd": "visit", "room": ROOM, "sendOnly": true}), message] {
            let request = world.send(client, command);
            assert!(world.wait_for_answer(request).is("ok"));
        }
        world.run_for(Duration::from_millis(50));
        world.disconnect(client);
        world.run_for(Duration::from_millis(50));
    }
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_messages_of_runs_that_a_disk_has_forgotten_do_not_come_twice_and_those_of_an_absent_author_still_come()
 {
    simulate(|world| {
        let disk = [DIRECT, DISK, &["--sync", "lazy"]].concat();
        let small_disk = [&disk[..], &["--keep-disk", "1M"]].concat();
        let [ada, bob, cy, dee] = public_room(world, [DIRECT, &small_disk, &disk, DIRECT]);
        for (one, other) in [(&bob, &cy), (&ada, &dee), (&bob, &dee), (&cy, &dee)] {
            separate(world, one, other);
        }
        let mut follower = bob.follow(world);
        let mut absent = Author::new(&dee, 0);
        absent.publish(world, 1);
        let mut author = Author::new(&ada, 0);
        publish_in_runs(world, &mut author, RUNS);
        // These messages push all earlier ones out of Bob's disk. Cy keeps everything.
        world.ok(ada.machine, json!({"cmd": "visit", "room": ROOM, "sendOnly": true}));
        author.padding = 16_000;
        for _ in 0..70 {
            let mut message = author.next_command();
            message["queue"] = false.into();
            world.ok(ada.machine, message);
        }
        author.wait_for_reader(world, &follower);
        wait_until_stored(world, &cy, author.count);
        world.stop(ada.machine);
        world.stop(cy.machine);
        world.stop(bob.machine);
        bob.start(world);
        follower.resume(world);
        meet(world, &bob, &dee);

        // Bob asks only for messages that are younger than the forgotten runs. But Cy does not count the time for which it
        // was off, and so sends the old ones too. Bob dates them by his clock, which Dee has confirmed.
        world.run_for(seconds(60));
        cy.start(world);
        meet(world, &bob, &cy);
        world.poll_until("bob has left out old messages", |world| {
            let status = world.ok(bob.machine, json!({"cmd": "status"}));
            status
                .list("faults")
                .iter()
                .any(|fault| fault["kind"] == "over_budget" && fault["subject"] == ROOM)
        });
        world.run_for(seconds(15));
        assert_eq!(author.share_of(world, &follower), lines(0..author.count));
        assert_eq!(absent.share_of(world, &follower), [Line(0)]);
        assert_eq!(follower.events(world).count(), author.count + 1);
    });
}

/// Lets jobs publish one message each, under identities of their own.
fn publish_as_jobs(world: &mut World, owner: &Member) {
    let invite = json!({"cmd": "invite", "room": ROOM, "role": "ephemeral"});
    let invitation = world.ok(owner.machine, invite).text("invitation").to_owned();
    let address = world.address(owner.machine);
    let options = ["--tcp-only", "--dht", "off", "--room", &invitation, "--bootstrap", &address];
    let send = json!({"cmd": "send", "room": ROOM, "subject": "job", "text": "x".repeat(12_000)});
    for job in 0..JOBS {
        let machine = world.add_machine(&format!("job{job}"));
        world.start(machine, &[&options, DIRECT, MEMORY].concat());
        world.poll_until("the job has published", |world| world.ask(machine, send.clone()).is("ok"));
        world.run_for(seconds(1));
        world.stop(machine);
    }
}

/// Like [`publish_in_runs`], in a private room.
fn publish_between_joins(world: &mut World, author: &mut Author, runs: usize) {
    for _ in 0..runs {
        for command in ["leave", "join"] {
            world.ok(author.machine, json!({"cmd": command, "room": ROOM}));
            world.run_for(Duration::from_millis(200));
        }
        author.publish(world, 1);
        world.run_for(Duration::from_millis(200));
    }
}

fn waits_for(world: &mut World, author: &Member, name: &str) -> bool {
    let status = world.ok(author.machine, json!({"cmd": "status"}));
    status["histories"][0]["waitsFor"].as_array().is_some_and(|names| names.contains(&name.into()))
}

#[test]
#[ignore = "slow, so the gate runs it"]
fn thorough_beyond_the_list_of_forgotten_runs_a_reading_arrives_or_is_a_gap_and_stays_undelivered() {
    simulate(|world| {
        let small = [DIRECT, MEMORY, &["--keep-bytes", "64K"]].concat();
        let disk = [DIRECT, DISK].concat();
        let [collector, cron, alone, sensor, twin] =
            private_room(world, [&small, &small, &disk, &disk, &disk]);
        world.run_for(seconds(10));
        let follower = collector.follow(world);
        for member in [&collector, &cron] {
            for absent in [&alone, &sensor, &twin] {
                separate(world, member, absent);
            }
        }
        world.stop(alone.machine);
        // Its twin fetches the sensor's reading, which therefore leaves the queue.
        let mut fetched = Author::new(&sensor, 0);
        fetched.publish(world, 1);
        wait_until_stored(world, &twin, 1);
        world.run_for(seconds(30));
        // Both keep running, so that they report the reading's true age.
        world.set_isolated(sensor.machine, true);
        world.set_isolated(twin.machine, true);
        alone.start(world);
        let mut queued = Author::new(&alone, 0);
        queued.publish(world, 1);
        world.set_isolated(alone.machine, true);

        world.run_for(seconds(30));
        publish_as_jobs(world, &collector);
        let mut visitor = Author::new(&cron, 0);
        publish_between_joins(world, &mut visitor, UNLISTED_RUNS);
        assert_eq!(visitor.wait_for_reader(world, &follower), lines(0..UNLISTED_RUNS));
        world.stop(cron.machine);
        assert!(follower.gaps(world).is_empty());

        meet(world, &alone, &collector);
        assert_eq!(queued.wait_for_reader(world, &follower), [Line(0)]);
        world.run_for(seconds(60));
        world.stop(alone.machine);
        assert!(follower.gaps(world).is_empty());

        for holder in [&twin, &sensor] {
            let gaps_before = follower.gaps(world).len();
            meet(world, holder, &collector);
            world.wait_until("the reader gets a gap", |world| follower.gaps(world).len() > gaps_before);
            world.run_for(seconds(60));
            world.stop(holder.machine);
        }
        assert_eq!(fetched.share_of(world, &follower), [Gap(1)]);
        sensor.start(world);
        meet(world, &sensor, &collector);
        world.run_for(seconds(60));
        let name = world.name(collector.machine).to_owned();
        world.stop(collector.machine);
        alone.start(world);
        world.run_for(seconds(1));
        assert_eq!([&alone, &sensor].map(|author| waits_for(world, author, &name)), [false, true]);
    });
}
