//! A hub cannot fetch what it has lost from its leaves, so it reports a gap.

use std::fs;

use warren_sim::{Follower, serde_json::json};

use super::site::{REMEMBER, Site, read_until, retain, send};
use crate::{
    numbered::has_fault,
    room::{ROOM, seconds},
    simulate, variants,
};

const PAGE_BYTES: usize = 4096;

#[test]
fn readings_that_only_a_leaf_still_has_are_a_gap() {
    for tenths in variants([6, 5, 7, 8, 9]) {
        simulate(|world| {
            let site = Site::new(world);
            let hub = &site.hub;
            let leaf = site.leaf(world, "buoy", REMEMBER);
            let mut ahead = hub.follow(world);
            let mut behind = hub.follow(world);
            behind.disconnect(world);
            let mut texts = Vec::from_iter((0..40).map(|number| format!("{number:02000}")));
            for (number, text) in texts.iter().enumerate() {
                let publish = if number % 2 == 0 { retain } else { send };
                publish(world, &leaf, &format!("buoy/{number}"), text);
                read_until(world, &ahead, text);
            }
            world.stop(hub.machine);
            let path = world.directory(hub.machine).join("state/conversation/history.db");
            let mut bytes = fs::read(&path).expect("there is a database");
            let page = bytes.len() / PAGE_BYTES * tenths / 10;
            bytes[page * PAGE_BYTES..][..3 * PAGE_BYTES].fill(0);
            fs::write(&path, bytes).expect("the file is written");

            hub.start(world);
            ahead.resume(world);
            behind.resume(world);
            world.run_for(seconds(45));
            assert!(has_fault(world, hub, "damaged"));
            send(world, &leaf, "buoy/t", "end");
            texts.push("end".into());
            read_until(world, &ahead, "end");
            assert!(ahead.texts(world) == texts);
            let mut filtered =
                Follower::new(hub.machine, json!({"room": ROOM, "since": 0, "filter": "buoy/#"}));
            filtered.resume(world);
            for follower in [behind, filtered, hub.follow(world)] {
                let read = read_until(world, &follower, "end");
                // Each reading directly follows the one before it, or a gap.
                let mut next = 0;
                let mut follows_gap = false;
                for text in &read {
                    let index = texts.iter().position(|other| other == text);
                    if let Some(index) = index {
                        assert!(index == next || (follows_gap && index > next), "{index} after {next}");
                        next = index + 1;
                    }
                    follows_gap = text == "GAP" || (follows_gap && index.is_none());
                }
                assert!(follower.texts(world).len() < texts.len(), "the damage has hit no reading");
            }
        });
    }
}
