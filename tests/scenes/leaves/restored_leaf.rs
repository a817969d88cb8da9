//! A restored leaf gets back the retained messages that it has published since its backup.

use std::collections::BTreeMap;

use warren_sim::World;

use super::{
    restores::{back_up, restore, retained},
    site::{REMEMBER, Site, read_until, retain, send},
};
use crate::{
    numbered::restart,
    room::{Member, ROOM, seconds},
    simulate, variants,
};

fn expect(world: &mut World, node: &Member, values: &[(&str, &str)]) {
    for (subject, text) in values {
        assert_eq!(retained(world, node, subject), *text, "{subject} at {}", world.name(node.machine));
    }
}

#[test]
fn a_restored_leaf_ends_on_its_own_latest_retained_messages() {
    for starts in variants([1, 0, 70]) {
        simulate(|world| {
            let site = Site::new(world);
            let hub = &site.hub;
            let mqtt = ["--mqtt", "127.0.0.1:1883", "--mqtt-room", ROOM];
            let leaf = site.leaf(world, "pump", &[REMEMBER, &mqtt].concat());
            let mut at_hub = hub.follow(world);
            for (subject, text) in
                [("pump/state", "v1"), ("pump/alarm", "on"), ("pump/mode", "a"), ("pump/id", "7")]
            {
                retain(world, &leaf, subject, text);
            }
            read_until(world, &at_hub, "7");
            world.stop(hub.machine);
            retain(world, &leaf, "pump/level", "unsent");
            back_up(world, &leaf);
            for _ in 0..starts {
                restart(world, &leaf);
            }
            hub.start(world);
            at_hub.resume(world);
            retain(world, hub, "pump/note", "of a member");
            let later = [
                ("pump/state", "v2"),
                ("pump/alarm", ""),
                ("pump/mode", "b"),
                ("pump/level", "3"),
                ("pump/new", "1"),
            ];
            for (subject, text) in later {
                retain(world, &leaf, subject, text);
            }
            read_until(world, &at_hub, "1");

            for round in ["c", "d"] {
                let mut expected = at_hub.texts(world);
                world.stop(hub.machine);
                restore(world, &leaf);
                let client = world.mqtt_connect(leaf.machine, "panel", true).expect("connected");
                world.mqtt_subscribe(client, "pump/#");
                retain(world, &leaf, "pump/mode", round);
                hub.start(world);
                at_hub.resume(world);
                site.wait_until_online(world, &leaf);
                world.run_for(seconds(5));

                let current = [&later[..2], &later[3..], &[("pump/mode", round), ("pump/id", "7")]].concat();
                expect(world, &leaf, &current);
                expect(world, hub, &current);
                expect(world, &leaf, &[("pump/note", "")]);
                let shown = world.mqtt_messages(client).iter();
                let shown =
                    BTreeMap::from_iter(shown.map(|(_, message)| (&*message.topic, &*message.payload)));
                assert_eq!(shown, BTreeMap::from_iter(current));

                let end = format!("end {round}");
                send(world, &leaf, "pump/t", &end);
                read_until(world, &at_hub, &end);
                expected.extend([round.into(), end]);
                assert_eq!(at_hub.texts(world), expected);
            }
        });
    }
}
