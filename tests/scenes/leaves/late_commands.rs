//! A command that reaches the hub after later ones of its author must not undo them at the leaf. Nor may
//! a restored hub repeat one.

use warren_sim::{Errno, Follower, World};

use super::{
    restores::{back_up, restore},
    site::{REMEMBER, Site, read_until, retain, send},
};
use crate::{
    numbered::{link_down, meet, restart},
    room::{MEMORY, Member, private_room, seconds},
    simulate, variants,
};

#[test]
fn commands_that_a_restored_hub_fetches_again_become_a_gap() {
    for is_leaf_online in variants([true, false]) {
        simulate(|world| {
            let [hub, member] = private_room(world, [REMEMBER; 2]);
            let site = Site::with_hub(world, hub);
            let hub = &site.hub;
            let leaf = site.leaf(world, "valve", REMEMBER);
            let at_leaf = leaf.follow(world);
            let at_member = member.follow(world);
            assert_eq!(
                world.command(hub.machine, &["backup", "--state-dir", "state", "backup"]).code(),
                Some(0)
            );
            site.cut_off(world, &leaf);
            for text in ["open", "open more", "open fully"] {
                send(world, hub, "to/valve/do", text);
                send(world, hub, "log", "no command");
            }
            read_until(world, &at_member, "open fully");

            link_down(world, hub, &member);
            world.stop(hub.machine);
            let restore =
                world.command(hub.machine, &["restore", "--state-dir", "state", "--replace", "backup"]);
            assert_eq!(restore.code(), Some(0));
            hub.start(world);
            send(world, hub, "to/valve/do", "close");
            if is_leaf_online {
                world.reconnect(hub.machine, leaf.machine);
                read_until(world, &at_leaf, "close");
            }
            meet(world, hub, &member);
            world.run_for(seconds(30));
            retain(world, hub, "to/valve/interval", "60");
            send(world, hub, "to/valve/do", "end");
            restart(world, hub);
            world.reconnect(hub.machine, leaf.machine);
            let expected = ["GAP", "close", "60", "end"];
            assert_eq!(read_until(world, &at_leaf, "end"), expected, "the leaf is online: {is_leaf_online}");
        });
    }
}

#[test]
fn a_restored_hub_passes_on_only_the_commands_that_its_leaf_has_not_had() {
    simulate(|world| {
        let [hub, member] = private_room(world, [REMEMBER; 2]);
        let site = Site::with_hub(world, hub);
        let hub = &site.hub;
        let leaf = site.leaf(world, "valve", REMEMBER);
        site.cut_off(world, &leaf);
        send(world, &member, "to/valve/do", "in the backup");
        world.run_for(seconds(5));
        assert_eq!(world.command(hub.machine, &["backup", "--state-dir", "state", "backup"]).code(), Some(0));
        restart(world, hub);
        world.reconnect(hub.machine, leaf.machine);
        meet(world, hub, &member);
        send(world, &member, "all/do", "after the backup");
        let at_leaf = leaf.follow(world);
        read_until(world, &at_leaf, "after the backup");

        world.stop(hub.machine);
        send(world, &member, "to/valve/do", "while the hub is dead");
        restart(world, &leaf);
        let restore = world.command(hub.machine, &["restore", "--state-dir", "state", "--replace", "backup"]);
        assert_eq!(restore.code(), Some(0));
        hub.start(world);
        let at_leaf = leaf.follow(world);
        let mut read = read_until(world, &at_leaf, "while the hub is dead");
        read.retain(|text| text != "GAP");
        assert_eq!(read, ["in the backup", "after the backup", "while the hub is dead"]);
    });
}

#[test]
fn a_leaf_gets_one_gap_and_the_commands_that_a_member_returns_after_other_messages_of_the_hub() {
    for (starts, options) in variants([(34, REMEMBER), (0, MEMORY), (1, REMEMBER)]) {
        simulate(|world| {
            let [hub, member] = private_room(world, [REMEMBER; 2]);
            let site = Site::with_hub(world, hub);
            let hub = &site.hub;
            let leaf = site.leaf(world, "valve", options);
            let at_leaf = leaf.follow(world);
            let mut at_member = member.follow(world);
            send(world, hub, "to/valve/do", "first");
            read_until(world, &at_leaf, "first");
            back_up(world, hub);
            site.cut_off(world, &leaf);
            for _ in 0..starts {
                restart(world, hub);
                send(world, hub, "log", "no command");
            }
            send(world, &member, "to/valve/do", "of the member");
            send(world, hub, "to/valve/do", "of the hub");
            read_until(world, &at_member, "of the hub");

            world.stop(member.machine);
            restore(world, hub);
            world.reconnect(hub.machine, leaf.machine);
            send(world, &leaf, "valve/t", "reading");
            let at_hub = hub.follow(world);
            read_until(world, &at_hub, "reading");
            world.run_for(seconds(60));
            member.start(world);
            at_member.resume(world);
            read_until(world, &at_leaf, "of the member");
            read_until(world, &at_leaf, "of the hub");
            send(world, hub, "to/valve/do", "end");
            let mut read = read_until(world, &at_leaf, "end");
            read.sort();
            assert_eq!(read, ["GAP", "end", "first", "of the hub", "of the member", "reading"]);
            world.run_for(seconds(30));
            assert_eq!(at_leaf.gaps(world).len(), 1);
            let gap = at_leaf.events(world).find(|event| event.is("gap")).expect("a gap");
            assert_eq!(gap.text("peerId"), world.peer_id(hub.machine));
        });
    }
}

/// The oracle is the order in which the commands were written.
#[test]
fn no_command_from_before_a_restore_follows_one_from_after_it() {
    const HUB: usize = 0;
    const PRESENT: usize = 1;
    const ABSENT: usize = 2;
    // The authors of the old and the new command, and whether the absent member is off.
    for (old, new, is_off) in variants([
        (ABSENT, HUB, true),
        (HUB, PRESENT, true),
        (ABSENT, HUB, false),
        (ABSENT, PRESENT, false),
        (HUB, HUB, true),
    ]) {
        simulate(|world| {
            let nodes = private_room(world, [REMEMBER; 3]);
            let [hub, present, absent] = &nodes;
            let site = Site::with_hub(world, Member { machine: hub.machine, options: hub.options.clone() });
            let leaves = ["valve", "pump"].map(|name| site.leaf(world, name, REMEMBER));
            let [at_valve, at_pump] = leaves.each_ref().map(|leaf| leaf.follow(world));
            // The hub lists its members in the roster.
            world.run_for(seconds(10));
            back_up(world, hub);
            world.stop(present.machine);
            for leaf in &leaves {
                site.cut_off(world, leaf);
            }
            send(world, &nodes[old], "to/valve/do", "open");
            send(world, absent, "to/pump/do", "start");
            world.run_for(seconds(10));
            world.set_isolated(absent.machine, true);
            if is_off {
                world.stop(absent.machine);
            }

            restore(world, hub);
            present.start(world);
            for leaf in &leaves {
                world.reconnect(hub.machine, leaf.machine);
            }
            world.run_for(seconds(30));
            send(world, &nodes[new], "to/valve/do", "close");
            read_until(world, &at_valve, "close");
            world.run_for(seconds(30));
            world.set_isolated(absent.machine, false);
            if is_off {
                absent.start(world);
            }
            meet(world, hub, absent);
            world.run_for(seconds(30));
            send(world, absent, "all/do", "end");
            assert_eq!(read_until(world, &at_valve, "end")[0], "GAP");
            assert_eq!(at_valve.texts(world), ["close", "end"], "{old}, {new}, {is_off}");
            assert_eq!(read_until(world, &at_pump, "end"), ["GAP", "start", "end"]);
        });
    }
}

#[test]
fn a_command_that_was_written_while_a_restored_hub_was_off_arrives() {
    simulate(|world| {
        let [hub, member] = private_room(world, [REMEMBER; 2]);
        let site = Site::with_hub(world, hub);
        let hub = &site.hub;
        let leaf = site.leaf(world, "valve", REMEMBER);
        let at_leaf = leaf.follow(world);
        back_up(world, hub);
        restore(world, hub);
        send(world, hub, "to/valve/do", "close");
        read_until(world, &at_leaf, "close");
        world.stop(hub.machine);
        world.run_for(seconds(10));
        send(world, &member, "to/valve/do", "open");
        world.run_for(seconds(120));
        hub.start(world);
        assert_eq!(read_until(world, &at_leaf, "open"), ["GAP", "close", "open"]);
    });
}

/// Has the hub give up two commands of a member whose disk fails. Returns the leaf's reader too.
fn with_missed_commands(world: &mut World) -> (Site, Member, Follower) {
    let [hub, member] = private_room(world, [REMEMBER; 2]);
    let site = Site::with_hub(world, hub);
    let leaf = site.leaf(world, "valve", REMEMBER);
    let at_leaf = leaf.follow(world);
    send(world, &member, "to/valve/do", "first");
    read_until(world, &at_leaf, "first");
    link_down(world, &site.hub, &member);
    for text in ["open", "open fully"] {
        send(world, &member, "to/valve/do", text);
    }
    world.stop(member.machine);

    world.disk_faults(member.machine).error = Some(Errno::IO);
    member.start(world);
    meet(world, &site.hub, &member);
    world.wait_until("the hub has given up", |world| !at_leaf.gaps(world).is_empty());
    (site, member, at_leaf)
}

#[test]
fn commands_that_a_member_supplies_after_their_gap_stay_at_the_hub() {
    simulate(|world| {
        let (_, member, at_leaf) = with_missed_commands(world);
        world.disk_faults(member.machine).error = None;
        world.run_for(seconds(60));
        send(world, &member, "to/valve/do", "end");
        assert_eq!(read_until(world, &at_leaf, "end"), ["first", "GAP", "GAP", "end"]);
    });
}

#[test]
fn late_commands_that_arrive_while_the_disk_of_the_hub_is_away_stay_at_the_hub() {
    simulate(|world| {
        let (site, member, at_leaf) = with_missed_commands(world);
        world.stop(site.hub.machine);
        world.disk_faults(member.machine).error = None;
        world.run_for(seconds(60));
        world.disk_faults(site.hub.machine).error = Some(Errno::IO);
        site.hub.start(world);
        let at_hub = site.hub.follow(world);
        read_until(world, &at_hub, "open fully");
        world.disk_faults(site.hub.machine).error = None;
        world.run_for(seconds(60));
        send(world, &member, "to/valve/do", "end");
        let mut read = read_until(world, &at_leaf, "end");
        read.dedup();
        assert_eq!(read, ["first", "GAP", "end"]);
    });
}
