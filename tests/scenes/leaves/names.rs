//! A hub's restore undoes no `rename` and no replacement of which a leaf knows.

use std::fs;

use warren_sim::{World, serde_json::json};

use super::{
    restores::{back_up, restore},
    site::{REMEMBER, Site, read_until, send},
};
use crate::{
    numbered::{has_fault, restart},
    room::{Member, ROOM, seconds},
    simulate,
};

#[track_caller]
fn at_hub(world: &mut World, site: &Site, arguments: &[&str]) {
    let output = world.command(site.hub.machine, arguments);
    assert_eq!(output.code(), Some(0), "{output:?}");
}

/// Waits until a leaf publishes under a name, and the hub has that reading.
#[track_caller]
fn check_name(world: &mut World, site: &Site, leaf: &Member, name: &str) {
    site.wait_until_online(world, leaf);
    world.run_for(seconds(2));
    let subject = format!("{name}/t");
    let text = format!("{:?}", world.now());
    let follower = site.hub.follow(world);
    send(world, leaf, &subject, &text);
    read_until(world, &follower, &text);
    let reading = follower.events(world).find(|event| event["text"] == text).expect("read");
    assert_eq!(reading.text("subject"), subject);
}

fn is_listed(world: &mut World, site: &Site, list: &str, peer_id: &str) -> bool {
    let roster = world.ok(site.hub.machine, json!({"cmd": "members", "room": ROOM}));
    roster.list(list).iter().any(|device| device["peerId"] == peer_id)
}

#[test]
fn leaves_that_have_swapped_their_names_keep_them() {
    simulate(|world| {
        let site = Site::new(world);
        let [first, second] = ["north", "south"].map(|name| site.leaf(world, name, REMEMBER));
        at_hub(world, &site, &["allow", "north", "22"]);
        back_up(world, &site.hub);
        for [from, to] in [["north", "spare"], ["south", "north"], ["spare", "south"]] {
            at_hub(world, &site, &["rename", from, to]);
        }
        for round in 0..3 {
            if round > 0 {
                restart(world, &first);
                restore(world, &site.hub);
            }
            for (leaf, name) in [(&first, "south"), (&second, "north")] {
                check_name(world, &site, leaf, name);
            }
            assert!(world.ok(site.hub.machine, json!({"cmd": "allow"})).list("peers").is_empty());
        }
    });
}

#[test]
fn a_later_renaming_overrules_the_proof_of_a_leaf() {
    simulate(|world| {
        let site = Site::new(world);
        let leaf = site.leaf(world, "stock", REMEMBER);
        back_up(world, &site.hub);
        let path = world.directory(leaf.machine).join("state/hub");
        at_hub(world, &site, &["rename", "stock", "orchard"]);
        check_name(world, &site, &leaf, "orchard");
        world.stop(leaf.machine);
        let with_old_proof = fs::read(&path).expect("a file");
        restore(world, &site.hub);
        at_hub(world, &site, &["rename", "stock", "meadow"]);
        restart(world, &site.hub);
        for _ in 0..2 {
            fs::write(&path, &with_old_proof).expect("written");
            leaf.start(world);
            check_name(world, &site, &leaf, "meadow");
            world.stop(leaf.machine);
        }
    });
}

#[test]
fn the_latest_replacement_of_a_leaf_stays_in_its_place() {
    simulate(|world| {
        let mut site = Site::new(world);
        let options = [REMEMBER, &["--nick", "pump"]].concat();
        let mut boards = vec![site.leaf(world, "first", &options)];
        back_up(world, &site.hub);
        site = Site::with_hub(world, site.hub);
        let mut replaced = Vec::new();
        for machine in ["second", "third"] {
            let old = boards[boards.len() - 1].machine;
            replaced.push(world.peer_id(old).to_owned());
            world.stop(old);
            let board = site.board(world, machine, &options);
            site.wait_until_waiting(world, &board);
            at_hub(world, &site, &["approve", "--force", "pump"]);
            check_name(world, &site, &board, "pump");
            boards.push(board);
        }

        restore(world, &site.hub);
        check_name(world, &site, &boards[2], "pump");
        assert!(is_listed(world, &site, "removed", &replaced[0]));
        for old in &boards[..2] {
            old.start(world);
            world.poll_until("the board is refused", |world| has_fault(world, old, "unavailable"));
        }
        assert!(is_listed(world, &site, "waiting", &replaced[1]));
        check_name(world, &site, &boards[2], "pump");
    });
}

#[test]
fn a_renamed_leaf_whose_invitation_the_hub_has_forgotten_waits_for_approval() {
    simulate(|world| {
        let site = Site::new(world);
        back_up(world, &site.hub);
        let site = Site::with_hub(world, site.hub);
        let leaf = site.leaf(world, "stock", REMEMBER);
        at_hub(world, &site, &["rename", "stock", "stolen"]);
        check_name(world, &site, &leaf, "stolen");
        restore(world, &site.hub);
        site.wait_until_waiting(world, &leaf);
    });
}
