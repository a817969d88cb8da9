//! A reader that begins now gets each message that is sent after it began, whatever the clocks show. Its node
//! is cut off at first, so it has to fetch the first of those messages.

use std::time::Duration;

use warren_base::testing::effort;
use warren_sim::{World, serde_json::json};

use super::{Client, PADDING, Scene};
use crate::{
    courier::{members_apart, stored_envelopes},
    mqtt_leaves::{BROKER, connect, subscribe},
    numbered::{Author, DIRECT, follow_with, meet, numbers_read, restart, separate},
    room::{DISK, MEMORY, Member, private_room, public_room, seconds},
    simulate, variants,
};

const BYTES_PER_SECOND: usize = 16_000;

/// Errors of clocks, in seconds. Two clocks within a minute confirm each other.
const ERRORS: [i64; 9] = [0, 1, 3, 10, 45, 900, 3 * 3600, 3 * 86_400, 2 * 365 * 86_400];

/// Sets a machine's clock so many seconds ahead of the true time.
fn set_clock(world: &mut World, member: &Member, error: i64) {
    let amount = seconds(error.unsigned_abs());
    let time = if error < 0 { world.true_time() - amount } else { world.true_time() + amount };
    world.set_wall_clock(member.machine, time);
}

fn draw_error(rng: &mut fastrand::Rng) -> i64 {
    // Small errors are the hardest to tell from delays.
    let count = if rng.bool() { 5 } else { ERRORS.len() };
    ERRORS[rng.usize(..count)] * if rng.bool() { 1 } else { -1 }
}

/// Now and then corrects clocks, or sets them wrong.
fn disturb_clocks(world: &mut World, members: &[Member], rng: &mut fastrand::Rng) {
    let error = if rng.bool() { 0 } else { draw_error(rng) };
    match rng.usize(..12) {
        index @ 0..3 => set_clock(world, &members[index], error),
        3 => {
            for member in members {
                set_clock(world, member, error);
            }
        }
        _ => {}
    }
}

/// Starts an author, a reader's node and a third member under wrong clocks, and lets the author write a past
/// while the reader's node is cut off.
fn write_past(world: &mut World, has_long_past: bool, rng: &mut fastrand::Rng) -> (Author, [Member; 3]) {
    let is_private = rng.bool();
    let public: &[&str] = if is_private { &[] } else { &["--mqtt-public"] };
    let storage = if rng.bool() { DISK } else { MEMORY };
    let options =
        [&[DIRECT, DISK].concat()[..], &[DIRECT, storage, BROKER, public].concat(), &[DIRECT, DISK].concat()];
    let members = if is_private { private_room(world, options) } else { public_room(world, options) };
    let [ada, bob, cy] = &members;
    for member in &members {
        set_clock(world, member, draw_error(rng));
    }
    let mut author = Author::new(ada, 0);
    author.publish(world, rng.usize(..2));
    world.run_for(seconds(3));
    separate(world, ada, bob);
    separate(world, cy, bob);
    author.padding = if has_long_past { PADDING } else { 0 };
    author.publish_burst(world, if has_long_past { 20 } else { rng.usize(..3) });
    author.padding = 0;
    // What gossip still spreads has no age, and so counts as new.
    world.run_for(seconds(200));
    for member in [ada, bob] {
        if rng.bool() {
            restart(world, member);
        }
    }
    (author, members)
}

fn play(world: &mut World, seed: u64) {
    let rng = &mut fastrand::Rng::with_seed(seed);
    let (author, members) = write_past(world, seed % 4 == 1, rng);
    let [ada, bob, cy] = &members;
    let supplier = if rng.usize(..3) == 0 { cy } else { ada };
    let does_author_restart = rng.usize(..3) == 0;
    let mut scene = Scene { author, readers: Vec::new(), due: Vec::new() };
    // Readers that skip missed messages need an exact age from the author, or right clocks.
    if supplier.machine == ada.machine && !does_author_restart {
        let client = connect(world, bob.machine, "clean", false);
        subscribe(world, client, "log");
        scene.add("clean", Client::Mqtt(client), false);
        scene.add_readers(world, bob, ["follower", "listener"]);
    } else {
        scene.add("follower", Client::Follower(follow_with(world, bob, json!({}))), false);
    }
    for _ in 0..3 {
        scene.author.publish(world, 1);
        disturb_clocks(world, &members, rng);
        world.run_for(Duration::from_millis(rng.u64(..1500)));
    }
    if does_author_restart {
        restart(world, ada);
    }
    world.change_link(supplier.machine, bob.machine, |link| link.bytes_per_second = BYTES_PER_SECOND);
    meet(world, supplier, bob);
    for _ in 0..2 {
        disturb_clocks(world, &members, rng);
        scene.author.publish(world, 1);
        world.run_for(seconds(1));
    }
    world.run_for(seconds(40));
    for reader in &scene.readers {
        let indices = Vec::from_iter(reader.read(world).into_iter().map(|(index, _)| index));
        assert_eq!(indices, Vec::from_iter(reader.first..scene.author.count), "{}", reader.name);
    }
}

#[test]
fn a_reader_that_begins_now_misses_nothing_under_any_clocks() {
    for seed in warren_sim::seeds(0..effort(3, 96)) {
        warren_sim::simulate(env!("CARGO_BIN_EXE_warren"), seed, |world| play(world, seed));
    }
}

#[test]
fn a_keeper_brings_a_new_reader_the_rest_of_a_run_under_a_slow_clock() {
    for error in variants([-10, -900, -3 * 3600]) {
        simulate(|world| {
            let is_private = true;
            let ([ada, bob], keeper) = members_apart(world, [DISK, MEMORY], is_private);
            set_clock(world, &ada, error);
            let mut author = Author::new(&ada, 0);
            author.publish(world, 1);
            meet(world, &ada, &bob);
            world.run_for(seconds(3));
            separate(world, &ada, &bob);
            let follower = follow_with(world, &bob, json!({}));
            author.publish(world, 2);
            keeper.deliver(world, &bob, &stored_envelopes(world, ada.machine));
            world.run_for(seconds(10));
            assert_eq!(numbers_read(world, &follower), [1, 2]);
        });
    }
}
