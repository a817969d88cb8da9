//! A restored hub gets its later settings back from its leaves, also those with large payloads.

use std::fs;

use warren_sim::World;

use super::{
    restores::{back_up, restore, retained},
    site::{REMEMBER, Site},
};
use crate::{
    numbered::restart,
    room::{MEMORY, Member, ROOM, seconds},
    simulate, variants,
};

const PAYLOAD_BYTES: usize = 100_000;

/// More than a leaf remembers as missed.
const SUBJECTS: [&str; 5] = ["all/firmware", "all/a", "all/b", "all/c", "all/d"];

fn payload(subject: &str, version: &str) -> String {
    format!("{version} {subject} ").chars().cycle().take(PAYLOAD_BYTES).collect()
}

fn retain_large(world: &mut World, node: &Member, subject: &str, version: &str) {
    let path = world.directory(node.machine).join("payload");
    fs::write(&path, payload(subject, version)).expect("written");
    let target = format!("{ROOM}/{subject}");
    let output = world
        .command(node.machine, &["pub", "--queue", "--retain", &target, "--file", &path.to_string_lossy()]);
    assert_eq!(output.code(), Some(0), "{output:?}");
}

#[track_caller]
fn wait_for(world: &mut World, node: &Member, subjects: &[&str], version: &str) {
    for subject in subjects {
        world.poll_until(&format!("{} has the {version} {subject}", world.name(node.machine)), |world| {
            retained(world, node, subject) == payload(subject, version)
        });
    }
}

#[test]
fn a_fleet_returns_each_large_setting_once() {
    for subjects in variants([&SUBJECTS[..2], &SUBJECTS]) {
        simulate(|world| {
            let site = Site::new(world);
            let hub = &site.hub;
            let leaves = [("attic", REMEMBER), ("cellar", MEMORY)]
                .map(|(name, options)| site.leaf(world, name, options));
            let absent = site.leaf(world, "absent", REMEMBER);
            world.stop(absent.machine);
            retain_large(world, hub, subjects[0], "old");
            back_up(world, hub);
            for subject in subjects {
                retain_large(world, hub, subject, "new");
            }
            for leaf in &leaves {
                wait_for(world, leaf, subjects, "new");
            }
            restart(world, &leaves[0]);

            for _ in 0..2 {
                let uploaded = |world: &mut World| -> usize {
                    leaves.iter().map(|leaf| world.sent_bytes(leaf.machine, hub.machine)).sum()
                };
                let before = uploaded(world);
                restore(world, hub);
                wait_for(world, hub, subjects, "new");
                world.run_for(seconds(60));
                assert_eq!((uploaded(world) - before) / PAYLOAD_BYTES, subjects.len());
                for leaf in &leaves {
                    wait_for(world, leaf, subjects, "new");
                }
            }
            restart(world, hub);
            absent.start(world);
            wait_for(world, &absent, subjects, "new");
        });
    }
}

#[test]
fn an_interrupted_return_is_repeated() {
    simulate(|world| {
        let site = Site::new(world);
        let hub = &site.hub;
        let leaf = site.leaf(world, "attic", REMEMBER);
        back_up(world, hub);
        retain_large(world, hub, "to/attic/model", "new");
        wait_for(world, &leaf, &["to/attic/model"], "new");

        world.link(leaf.machine, hub.machine).bytes_per_second = PAYLOAD_BYTES / 10;
        let before = world.sent_bytes(leaf.machine, hub.machine);
        restore(world, hub);
        world.poll_until("the upload has begun", |world| {
            world.sent_bytes(leaf.machine, hub.machine) > before + PAYLOAD_BYTES / 4
        });
        site.cut_off(world, &leaf);
        assert_eq!(retained(world, hub, "to/attic/model"), "");
        restart(world, &leaf);
        world.set_isolated(leaf.machine, false);
        wait_for(world, hub, &["to/attic/model"], "new");
    });
}
