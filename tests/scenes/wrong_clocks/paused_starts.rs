//! Two homes start after a power cut. One has a wrong clock and no uplink yet, and either node may stand still
//! at any moment, as on an overloaded machine.

use std::time::Duration;

use fastrand::Rng;
use warren_base::testing::effort;
use warren_sim::{MqttMessage, World};

use super::{HOUR, set_clock};
use crate::{
    room::{DISK, Member, ROOM, private_room, seconds},
    simulate,
};

const BROKER: &[&str] = &["--mqtt", "127.0.0.1:1883", "--mqtt-room", ROOM];

/// Lets the nodes run for up to `max_ms`, and then pauses one of them.
fn draw_pause(world: &mut World, homes: [&Member; 2], max_ms: u64, rng: &mut Rng) {
    world.run_for(Duration::from_millis(rng.u64(..max_ms)));
    let machine = homes[rng.usize(..2)].machine;
    world.pause(machine);
    world.run_for(Duration::from_millis(rng.u64(..3000)));
    world.resume(machine);
}

#[test]
fn a_waiting_subscriber_gets_what_was_acknowledged_before_the_clock_was_set() {
    for seed in 0..effort(2, 30) {
        simulate(|world| {
            let mut rng = Rng::with_seed(seed);
            let on_disk = [DISK, BROKER].concat();
            let [town, cabin] =
                private_room(world, [if seed % 2 == 0 { &on_disk } else { BROKER }, &on_disk]);
            let homes = [&town, &cabin];
            world.run_for(seconds(5));
            world.stop(cabin.machine);
            world.stop(town.machine);
            world.set_isolated(cabin.machine, true);
            world.rest(seconds(3600));
            set_clock(world, &cabin, -HOUR);

            town.start(world);
            let reader = world.mqtt_connect(town.machine, "reader", false).expect("the broker listens");
            let subscription = world.mqtt_subscribe(reader, "alarm");
            world.wait_until("it has subscribed", |world| world.mqtt_is_acknowledged(reader, subscription));
            cabin.start(world);
            if seed % 3 == 2 {
                draw_pause(world, homes, 50, &mut rng);
            }
            let sensor = world.mqtt_connect(cabin.machine, "sensor", false).expect("the broker listens");
            let texts = ["0", "1", "2", "3", "4", "later"];
            for text in texts {
                if text == "later" {
                    draw_pause(world, homes, 3000, &mut rng);
                    set_clock(world, &cabin, 0);
                    world.set_isolated(cabin.machine, false);
                    for _ in 0..40 {
                        draw_pause(world, homes, 200, &mut rng);
                    }
                    town.wait_for_members(world, 1);
                }
                let alarm =
                    MqttMessage { topic: "alarm".into(), payload: text.into(), qos: 1, is_retained: false };
                let id = world.mqtt_publish(sensor, &alarm);
                world.wait_until("the broker has it", |world| world.mqtt_is_acknowledged(sensor, id));
            }
            world.wait_until("the last message arrives", |world| {
                world.mqtt_messages(reader).iter().any(|(_, message)| message.payload == "later")
            });
            let payloads = Vec::from_iter(world.mqtt_messages(reader).iter().map(|(_, it)| &it.payload));
            assert_eq!(payloads, texts, "seed {seed}");
        });
    }
}
