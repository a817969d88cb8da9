//! Messages under a key that the room's notice no longer lists.

use warren_sim::{World, serde_json::json};

use super::{READINGS, assert_reads, connect, figure, invite, listed};
use crate::{
    courier::restart,
    room::{DISK, Member, ROOM, private_room, seconds},
    simulate, variants,
};

/// One more than a notice has earlier keys.
const MANY_CHANGES: usize = 33;

fn change_key(world: &mut World, owner: &Member, count: usize) {
    for _ in 0..count {
        world.ok(owner.machine, json!({"cmd": "invite", "room": ROOM, "role": "member"}));
        world.ok(owner.machine, json!({"cmd": "revoke", "room": ROOM}));
    }
    world.run_for(seconds(10));
}

#[test]
fn a_queue_reaches_a_member_that_has_joined_later_or_has_missed_its_key() {
    for has_joined_later in variants([true, false]) {
        simulate(|world| {
            let [owner, sensor, mut collector] = private_room(world, [DISK; 3]);
            world.run_for(seconds(10));
            world.stop(collector.machine);
            change_key(world, &owner, 1);
            world.stop(owner.machine);
            for text in READINGS {
                world.run_for(seconds(2));
                sensor.publish(world, text);
            }
            world.stop(sensor.machine);

            owner.start(world);
            change_key(world, &owner, MANY_CHANGES);
            if has_joined_later {
                collector = invite(world, &owner, "member", "late", DISK);
            } else {
                collector.start(world);
            }
            world.run_for(seconds(30));
            world.stop(owner.machine);
            let follower = collector.follow(world);
            sensor.start(world);
            connect(world, &sensor, &collector);
            assert_reads(world, &follower, &READINGS);
            world.poll_until("the queue is empty", |world| figure(world, &sensor, "queued") == 0);

            world.stop(sensor.machine);
            world.run_for(seconds(5));
            restart(world, &collector);
            assert_eq!(listed(world, &collector), READINGS);
        });
    }
}

#[test]
fn an_owner_passes_on_a_retained_value_that_is_older_than_its_history_and_the_listed_keys() {
    simulate(|world| {
        let [owner, sensor] = private_room(world, [super::SHORT_ON_DISK; 2]);
        let value = json!({"cmd": "send", "room": ROOM, "subject": "state", "text": "on", "retain": true});
        world.ok(sensor.machine, value);
        world.run_for(seconds(10));
        world.stop(sensor.machine);
        world.run_for(super::EXPIRY_ROUND);
        change_key(world, &owner, MANY_CHANGES);
        let newcomer = invite(world, &owner, "member", "late", DISK);
        world.run_for(seconds(10));
        let output =
            world.command(newcomer.machine, &["sub", "den/state", "--last", "-n", "1", "--timeout", "60"]);
        assert_eq!(output.stdout, ["on"]);
    });
}
