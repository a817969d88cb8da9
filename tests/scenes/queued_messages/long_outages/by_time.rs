//! Messages that are older than `--keep` when their author meets a keeper, which compares by time.

use warren_sim::{World, serde_json::json};

use super::{DAY, EXPIRY_ROUND, SHORT_ON_DISK, assert_reads, connect, figure, invite, set_clocks_ahead};
use crate::{
    courier::restart,
    room::{DISK, Member, ROOM, private_room, seconds},
    simulate, variants,
};

/// Returns an owner, a member and a keeper.
fn room_with_keeper(world: &mut World, options: &[&str]) -> [Member; 3] {
    let [owner, member] = private_room(world, [options; 2]);
    let address = world.address(member.machine);
    let keeper = invite(world, &owner, "keeper", "keeper", &[options, &["--bootstrap", &address]].concat());
    world.run_for(seconds(30));
    [owner, member, keeper]
}

fn outbox_length(world: &mut World, member: &Member) -> usize {
    world.ok(member.machine, json!({"cmd": "outbox"})).list("lines").len()
}

/// The long queue takes several exchanges.
#[test]
fn an_old_queue_passes_through_a_keeper_that_has_forgotten_its_key() {
    for (count, padding) in variants([(3, 0), (100, 10_000)]) {
        simulate(|world| {
            let [collector, sensor, keeper] = room_with_keeper(world, DISK);
            world.stop(collector.machine);
            world.stop(keeper.machine);
            world.run_for(seconds(5));
            let texts = Vec::from_iter((0..count).map(|number| format!("{number}{}", "x".repeat(padding))));
            for text in &texts {
                sensor.publish(world, text);
            }
            world.stop(sensor.machine);

            set_clocks_ahead(world, &[&collector, &sensor, &keeper], 4 * DAY);
            collector.start(world);
            keeper.start(world);
            world.ok(collector.machine, json!({"cmd": "revoke", "room": ROOM}));
            world.run_for(seconds(30));
            world.stop(collector.machine);
            restart(world, &keeper);
            sensor.start(world);
            connect(world, &sensor, &keeper);
            world.run_for(seconds(60));
            assert_eq!([figure(world, &sensor, "queued"), figure(world, &keeper, "messages")], [0, count]);
            world.stop(sensor.machine);

            restart(world, &keeper);
            collector.start(world);
            let follower = collector.follow(world);
            connect(world, &collector, &keeper);
            assert_reads(world, &follower, &Vec::from_iter(texts.iter().map(String::as_str)));
        });
    }
}

#[test]
fn an_old_line_of_the_outbox_arrives_once_through_a_keeper_and_then_expires_there() {
    for has_arrived in variants([false, true]) {
        simulate(|world| {
            let [ada, bob, keeper] = room_with_keeper(world, SHORT_ON_DISK);
            world.stop(keeper.machine);
            let mut follower = ada.follow(world);
            world.run_for(seconds(5));
            world.link(ada.machine, bob.machine).is_cut = true;
            world.link(bob.machine, ada.machine).is_cut = !has_arrived;
            world.ok(bob.machine, json!({"cmd": "send", "room": ROOM, "text": "first", "outbox": true}));
            world.run_for(seconds(3));
            assert_eq!(follower.texts(world).len(), usize::from(has_arrived));
            world.stop(ada.machine);
            world.run_for(EXPIRY_ROUND);
            assert_eq!(outbox_length(world, &bob), 1);

            keeper.start(world);
            world.poll_until("the keeper has the line", |world| outbox_length(world, &bob) == 0);
            world.ok(bob.machine, json!({"cmd": "send", "room": ROOM, "text": "second", "outbox": true}));
            world.poll_until("the keeper has the next line", |world| outbox_length(world, &bob) == 0);
            world.stop(bob.machine);
            ada.start(world);
            follower.resume(world);
            connect(world, &ada, &keeper);
            assert_reads(world, &follower, &["first", "second"]);

            world.run_for(2 * EXPIRY_ROUND);
            assert_eq!([&ada, &keeper].map(|node| figure(world, node, "messages")), [0, 0]);
            assert_eq!(follower.texts(world), ["first", "second"]);
        });
    }
}
