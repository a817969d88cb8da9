//! A router without a clock that pairs with a laptop, as in the scene `pair` of tests/system/router.

use std::time::SystemTime;

use warren_sim::{MachineId, World, serde_json::json};

use crate::{
    room::{ROOM, seconds},
    simulate,
};

/// Pairs the router with the laptop, and returns as soon as both have reported success.
fn pair(world: &mut World, router: MachineId, laptop: MachineId) {
    let host = world.spawn_command(router, &["pair", "--name", "laptop", "--room", ROOM]);
    let is_code = |line: &&String| line.len() == 19 && line.split('-').count() == 4;
    let code = |world: &World| world.output(host).stdout.iter().find(is_code).cloned();
    world.wait_until("the router prints a code", |world| code(world).is_some());
    let code = code(world).expect("the router has printed a code");
    assert_eq!(world.command(laptop, &["pair", &code, "--name", "router"]).code(), Some(0));
    assert_eq!(world.wait_for_command(host).code(), Some(0));
}

/// Pairs in 1970, and cuts the router's power before it has listed the laptop in the room. Both have to write there after
/// the next boot.
fn pairing_outlasts_a_power_cut(world: &mut World, seconds_off: u64, is_clock_set: bool) {
    let [router, laptop] = ["router", "laptop"].map(|name| world.add_machine(name));
    world.start(laptop, &["--tcp-only"]);
    let options = ["--tcp-only", "--bootstrap", &world.address(laptop)];
    world.set_wall_clock(router, SystemTime::UNIX_EPOCH + seconds(30));
    world.start(router, &options);
    pair(world, router, laptop);
    let greeting = json!({"cmd": "send", "room": ROOM, "text": "hello"});
    world.poll_until("the laptop may write", |world| world.ask(laptop, greeting.clone()).is("ok"));

    world.cut_power(router);
    world.run_for(seconds(seconds_off));
    let time = if is_clock_set { world.true_time() } else { SystemTime::UNIX_EPOCH + seconds(30) };
    world.set_wall_clock(router, time);
    world.start(router, &options);
    let booted = world.now();
    for (speaker, listener, text) in [(laptop, router, "question"), (router, laptop, "answer")] {
        let command = json!({"cmd": "send", "room": ROOM, "text": text});
        world.poll_until("the node may write", |world| world.ask(speaker, command.clone()).is("ok"));
        world.wait_until("the message arrives", |world| {
            world.node_events(listener).iter().any(|event| event.is("message") && event.text("text") == text)
        });
    }
    assert!(world.now() < booted + seconds(30), "the room was empty for {:?}", world.now() - booted);
}

#[test]
fn a_pairing_in_1970_outlasts_a_power_cut() {
    simulate(|world| pairing_outlasts_a_power_cut(world, 20, false));
}

#[test]
fn a_pairing_in_1970_outlasts_a_long_outage_after_which_the_clock_is_set() {
    simulate(|world| pairing_outlasts_a_power_cut(world, 150, true));
}
