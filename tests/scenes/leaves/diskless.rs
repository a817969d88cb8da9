//! A leaf without a history on disk forgets which commands it has had, and still gets none twice.

use std::time::Duration;

use warren_sim::World;

use super::{
    restores::{back_up, restore},
    site::{REMEMBER, Site, read_until, retain, send},
};
use crate::{
    numbered::restart,
    room::{MEMORY, Member, private_room, seconds},
    simulate, variants,
};

/// Starts a leaf again, and returns what it reads up to one further command.
fn read_after_start(world: &mut World, site: &Site, leaf: &Member) -> Vec<String> {
    leaf.start(world);
    let follower = leaf.follow(world);
    send(world, &site.hub, "to/buoy/do", "end");
    world.set_isolated(leaf.machine, false);
    read_until(world, &follower, "end")
}

#[test]
fn a_command_whose_acknowledgement_was_lost_becomes_a_gap() {
    for hub_crashes in [false, true] {
        simulate(|world| {
            let site = Site::new(world);
            let leaf = site.leaf(world, "buoy", MEMORY);
            let follower = leaf.follow(world);
            world.change_link(leaf.machine, site.hub.machine, |link| link.delay = Duration::from_millis(200));
            retain(world, &site.hub, "all/interval", "60");
            send(world, &site.hub, "to/buoy/do", "open");
            read_until(world, &follower, "open");

            world.set_isolated(leaf.machine, true);
            world.cut_power(leaf.machine);
            // The acknowledgement may be on the wire, and is lost only if the link is down when it arrives.
            world.run_for(seconds(1));
            if hub_crashes {
                world.cut_power(site.hub.machine);
                site.hub.start(world);
            }
            let read = read_after_start(world, &site, &leaf);
            assert_eq!(read, ["GAP", "60", "end"], "the hub crashes: {hub_crashes}");
        });
    }
}

#[test]
fn commands_wait_while_the_hub_has_not_noticed_a_power_cut() {
    simulate(|world| {
        let site = Site::new(world);
        let leaf = site.leaf(world, "buoy", MEMORY);
        let follower = leaf.follow(world);
        send(world, &site.hub, "to/buoy/do", "acknowledged");
        read_until(world, &follower, "acknowledged");
        world.run_for(seconds(1));

        world.set_isolated(leaf.machine, true);
        world.cut_power(leaf.machine);
        send(world, &site.hub, "to/buoy/do", "open");
        world.run_for(seconds(1));
        assert_eq!(read_after_start(world, &site, &leaf), ["open", "end"]);
    });
}

#[test]
fn a_cursor_from_before_a_restart_gets_one_gap_and_new_commands_at_once() {
    simulate(|world| {
        let site = Site::new(world);
        let leaf = site.leaf(world, "buoy", MEMORY);
        let mut follower = leaf.follow(world);
        send(world, &site.hub, "to/buoy/do", "read");
        read_until(world, &follower, "read");
        follower.disconnect(world);
        send(world, &site.hub, "to/buoy/do", "unread");
        world.run_for(seconds(1));

        restart(world, &leaf);
        follower.resume(world);
        site.wait_until_online(world, &leaf);
        send(world, &site.hub, "to/buoy/do", "new");
        world.run_for(seconds(1));
        assert_eq!(follower.texts(world), ["read", "new"]);

        follower.resume(world);
        send(world, &site.hub, "to/buoy/do", "end");
        assert_eq!(read_until(world, &follower, "end"), ["read", "GAP", "new", "end"]);
    });
}

#[test]
fn a_backlog_does_not_take_a_round_trip_for_each_command() {
    const COMMANDS: u32 = 300;
    const DELAY: Duration = Duration::from_millis(100);
    simulate(|world| {
        let site = Site::new(world);
        let leaf = site.leaf(world, "buoy", MEMORY);
        let follower = leaf.follow(world);
        site.cut_off(world, &leaf);
        world.change_link(leaf.machine, site.hub.machine, |link| link.delay = DELAY);
        let texts: Vec<String> = (0..COMMANDS).map(|number| number.to_string()).collect();
        for text in &texts {
            send(world, &site.hub, "to/buoy/do", text);
        }

        world.set_isolated(leaf.machine, false);
        read_until(world, &follower, "0");
        let began = world.now();
        assert_eq!(read_until(world, &follower, &(COMMANDS - 1).to_string()), texts);
        assert!(world.now() - began < DELAY * COMMANDS / 5, "it took {:?}", world.now() - began);
    });
}

#[test]
fn a_restored_hub_repeats_no_command_from_any_start_of_the_leaf() {
    for (starts, is_member_late) in variants([(1, true), (0, false), (1, false), (33, true)]) {
        simulate(|world| {
            let [hub, member] = private_room(world, [REMEMBER; 2]);
            let site = Site::with_hub(world, hub);
            let leaf = site.leaf(world, "buoy", MEMORY);
            let mut expected = Vec::new();
            let mut command = |world: &mut World, node: &Member| {
                let text = expected.len().to_string();
                send(world, node, "to/buoy/do", &text);
                expected.push(text.clone());
                text
            };
            // Each start has a reader of its own, so that no cursor hides a repeat.
            let mut followers = vec![leaf.follow(world)];
            site.cut_off(world, &leaf);
            command(world, &site.hub);
            back_up(world, &site.hub);
            world.set_isolated(leaf.machine, false);
            for start in 0..=starts {
                if start > 0 {
                    restart(world, &leaf);
                    followers.push(leaf.follow(world));
                }
                // The leaf's latest start knows nothing of the earlier senders.
                if start < starts.max(1) {
                    for sender in [&site.hub, &member] {
                        let text = command(world, sender);
                        read_until(world, &followers[start], &text);
                    }
                }
                world.run_for(seconds(2));
            }

            for _ in 0..2 {
                world.kill(site.hub.machine);
                let missed = command(world, &member);
                if is_member_late {
                    world.stop(member.machine);
                    restore(world, &site.hub);
                    world.idle(seconds(3600));
                    member.start(world);
                } else {
                    restore(world, &site.hub);
                }
                read_until(world, &followers[starts], &missed);
            }
            // A command from after the restore waits for the leaf's next start.
            world.run_for(seconds(2));
            world.stop(leaf.machine);
            let last = command(world, &site.hub);
            world.run_for(seconds(2));
            leaf.start(world);
            followers.push(leaf.follow(world));
            read_until(world, &followers[starts + 1], &last);
            let read = Vec::from_iter(followers.iter().flat_map(|follower| follower.texts(world)));
            assert_eq!(read, expected, "{starts} starts");
        });
    }
}
