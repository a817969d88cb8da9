//! A member of a public room gets the new messages of an author that is restored again and again.

use std::{
    fs,
    time::{Duration, UNIX_EPOCH},
};

use fastrand::Rng;
use warren_base::testing::effort;
use warren_sim::{World, serde_json::json};

use super::{back_up, restore};
use crate::{
    room::{MEMORY, Member, ROOM, public_room, seconds},
    simulate,
};

/// Sends a message, and waits until the stranger has it.
fn send(world: &mut World, author: &Member, stranger: &Member, text: &str) {
    author.wait_for_members(world, 1);
    world.ok(author.machine, json!({"cmd": "send", "room": ROOM, "text": text}));
    let has_arrived = world.run_until(seconds(10), |world| {
        world.node_events(stranger.machine).iter().any(|event| event.is("message") && event["text"] == text)
    });
    assert!(has_arrived, "{text}");
}

fn play(world: &mut World, seed: u64) {
    let mut random = Rng::with_seed(seed);
    let [stranger, author] = public_room(world, [MEMORY; 2]);
    world.change_link(stranger.machine, author.machine, |link| link.delay = Duration::from_micros(100));
    back_up(world, &author);
    for step in 0..effort(3, 33) {
        world.run_for(Duration::from_millis(random.u64(..50).pow(2)));
        world.stop(author.machine);
        match random.u8(..4) {
            0 => back_up(world, &author),
            1 => {}
            _ => restore(world, &author, true),
        }
        author.start(world);
        send(world, &author, &stranger, &format!("seed {seed}, step {step}"));
    }
}

#[test]
fn a_new_message_arrives_within_seconds_however_quickly_its_author_comes_and_goes() {
    for seed in 0..effort(1, 5) {
        simulate(|world| play(world, seed));
    }
}

/// Each quick restart puts the bound in the file `clock` a second further ahead. A restore drops the file, and
/// further restarts can lead to a bound that the node has had before. This test writes such a bound itself.
#[test]
fn a_new_message_arrives_if_its_author_starts_twice_from_one_bound_of_its_clock() {
    simulate(|world| {
        let [stranger, author] = public_room(world, [MEMORY; 2]);
        back_up(world, &author);
        world.stop(author.machine);
        let clock = world.directory(author.machine).join("state/clock");
        let bound = world.true_time().duration_since(UNIX_EPOCH).expect("after 1970") + seconds(30);
        for text in ["one", "two"] {
            restore(world, &author, true);
            fs::write(&clock, format!("# warren clock 1\n{}\n", bound.as_millis()))
                .expect("a state directory");
            author.start(world);
            send(world, &author, &stranger, text);
            world.stop(author.machine);
        }
    });
}
