//! A small history forgets runs, and their messages still do not come twice.

use std::time::Duration;

use warren_sim::{World, serde_json::json};

use crate::{
    numbered::{Author, DIRECT, Read::Line, lines, meet, separate, wait_until_stored},
    room::{DISK, ROOM, public_room, seconds},
    simulate,
};

/// More runs than a disk of 1 MiB remembers after it has dropped their messages.
const RUNS: usize = 230;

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
