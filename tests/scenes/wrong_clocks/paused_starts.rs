//! Two homes start after a power cut. One has a wrong clock and no uplink yet, and either node may stand still
//! at any moment, as on an overloaded machine.

use std::time::Duration;

use fastrand::Rng;
use warren_base::testing::effort;
use warren_sim::{MqttMessage, World};

use super::{HOUR, set_clock};
use crate::{
    room::{DISK, MEMORY, Member, ROOM, private_room, seconds},
    simulate,
};

const BROKER: &[&str] = &["--mqtt", "127.0.0.1:1883", "--mqtt-room", ROOM];

const LAZY: &[&str] = &["--history", "history", "--sync", "lazy"];

/// How the messages can travel from the cabin to the town.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Route {
    Direct,
    /// A third member may empty the cabin's queue before the town asks for it.
    Either,
    ThroughMember,
}

/// Lets the nodes run for up to `max_ms`, and then pauses one of them.
fn draw_pause(world: &mut World, homes: [&Member; 2], max_ms: u64, rng: &mut Rng) {
    world.run_for(Duration::from_millis(rng.u64(..max_ms)));
    let machine = homes[rng.usize(..2)].machine;
    world.pause(machine);
    world.run_for(Duration::from_millis(rng.u64(..3000)));
    world.resume(machine);
}

fn start_after_power_cut(world: &mut World, history: &[&str], route: Route, seed: u64) {
    let mut rng = Rng::with_seed(seed);
    let [town, third, cabin] =
        private_room(world, [&[history, BROKER].concat(), DISK, &[DISK, BROKER].concat()]);
    let homes = [&town, &cabin];
    world.run_for(seconds(5));
    for member in [&cabin, &third, &town] {
        world.stop(member.machine);
    }
    world.set_isolated(cabin.machine, true);
    world.rest(seconds(3600));
    set_clock(world, &cabin, -HOUR);

    town.start(world);
    if route != Route::Direct {
        third.start(world);
    }
    let reader = world.mqtt_connect(town.machine, "reader", false).expect("the broker listens");
    let subscription = world.mqtt_subscribe(reader, "alarm");
    world.wait_until("it has subscribed", |world| world.mqtt_is_acknowledged(reader, subscription));
    cabin.start(world);
    if rng.u8(..3) == 0 {
        draw_pause(world, homes, 50, &mut rng);
    }
    let sensor = world.mqtt_connect(cabin.machine, "sensor", false).expect("the broker listens");
    let texts = ["0", "1", "2", "3", "4", "later"];
    for text in texts {
        if text == "later" {
            draw_pause(world, homes, 3000, &mut rng);
            set_clock(world, &cabin, 0);
            world.set_isolated(cabin.machine, false);
            if route == Route::ThroughMember {
                world.cut(cabin.machine, town.machine);
            }
            for _ in 0..40 {
                draw_pause(world, homes, 200, &mut rng);
            }
            town.wait_for_members(world, if route == Route::Direct { 1 } else { 2 });
        }
        let alarm = MqttMessage { topic: "alarm".into(), payload: text.into(), qos: 1, is_retained: false };
        let id = world.mqtt_publish(sensor, &alarm);
        world.wait_until("the broker has it", |world| world.mqtt_is_acknowledged(sensor, id));
    }
    world.wait_until("the last message arrives", |world| {
        world.mqtt_messages(reader).iter().any(|(_, message)| message.payload == "later")
    });
    let payloads = Vec::from_iter(world.mqtt_messages(reader).iter().map(|(_, it)| &it.payload));
    assert_eq!(payloads, texts, "seed {seed}, {history:?}, {route:?}");
}

#[test]
fn a_waiting_subscriber_gets_what_was_acknowledged_before_the_clock_was_set() {
    for seed in 18..effort(20, 45) {
        let history = [MEMORY, LAZY, DISK][seed as usize % 3];
        let route = [Route::Either, Route::ThroughMember, Route::Direct][(seed + seed / 3) as usize % 3];
        simulate(|world| start_after_power_cut(world, history, route, seed));
    }
}
