//! A restored leaf gets back the retained messages that it has published since its backup.

use std::collections::BTreeMap;

use warren_sim::World;

use super::{
    restores::{back_up, restore, retained},
    site::{REMEMBER, Site, read_until, retain, send},
};
use crate::{
    numbered::restart,
    room::{Member, ROOM, private_room, seconds},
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

#[test]
fn a_restored_leaf_drops_the_retained_messages_that_a_member_has_replaced() {
    simulate(|world| {
        let [hub, member] = private_room(world, [REMEMBER; 2]);
        let site = Site::with_hub(world, hub);
        let leaf = site.leaf(world, "pump", REMEMBER);
        let at_member = member.follow(world);
        for subject in ["pump/state", "pump/alarm", "pump/mode", "pump/level", "pump/id"] {
            retain(world, &leaf, subject, subject);
        }
        read_until(world, &at_member, "pump/id");
        back_up(world, &leaf);
        retain(world, &leaf, "pump/state", "later");
        read_until(world, &at_member, "later");
        retain(world, &site.hub, "pump/level", "private");
        for (subject, text) in [("pump/state", "private"), ("pump/alarm", ""), ("pump/mode", "private")] {
            retain(world, &member, subject, text);
        }
        world.run_for(seconds(5));

        restore(world, &leaf);
        retain(world, &leaf, "pump/mode", "new");
        site.wait_until_online(world, &leaf);
        world.run_for(seconds(5));
        for node in [&leaf, &site.hub, &member] {
            expect(world, node, &[("pump/alarm", ""), ("pump/mode", "new"), ("pump/id", "pump/id")]);
        }
        expect(world, &leaf, &[("pump/state", ""), ("pump/level", "")]);
        expect(world, &member, &[("pump/state", "private"), ("pump/level", "private")]);
    });
}
