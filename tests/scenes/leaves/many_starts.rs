//! A link keeps its promises however often one end starts while the other is away.

use std::time::Duration;

use warren_sim::{World, serde_json::json};

use super::site::{REMEMBER, Site, read_until, retain, send};
use crate::{
    numbered::restart,
    room::{Member, ROOM, seconds},
    simulate,
};

/// More starts than a history remembers for its readers.
const MANY_STARTS: usize = 66;

/// More runs than a node lists for the members of its room.
const MANY_RUNS: usize = 10;

/// Restarts a node, which publishes in each run. Returns the texts.
fn restart_often(world: &mut World, node: &Member, subject: &str, count: usize) -> Vec<String> {
    let texts: Vec<String> = (0..count).map(|number| format!("start {number}")).collect();
    for text in &texts {
        restart(world, node);
        send(world, node, subject, text);
    }
    texts
}

#[test]
fn unacknowledged_readings_come_once_after_many_starts_of_the_leaf() {
    simulate(|world| {
        let site = Site::new(world);
        let leaf = site.leaf(world, "buoy", &["--remember", "--sync", "lazy"]);
        let follower = site.hub.follow(world);
        world.run_for(seconds(1));
        send(world, &leaf, "buoy/rain", "before");
        read_until(world, &follower, "before");

        // The hub acknowledges only after a minute.
        site.cut_off(world, &leaf);
        let texts = restart_often(world, &leaf, "buoy/rain", MANY_STARTS);
        world.set_isolated(leaf.machine, false);
        let read = read_until(world, &follower, &texts[MANY_STARTS - 1]);
        assert_eq!(read, [vec!["before".into()], texts].concat());
    });
}

#[test]
fn commands_and_retained_messages_come_once_after_many_starts_of_the_hub() {
    simulate(|world| {
        let site = Site::new(world);
        let leaf = site.leaf(world, "buoy", REMEMBER);
        let follower = leaf.follow(world);
        retain(world, &site.hub, "all/interval", "60");
        read_until(world, &follower, "60");
        // The acknowledgement of this command is lost.
        world.link(leaf.machine, site.hub.machine).is_cut = true;
        send(world, &site.hub, "to/buoy/do", "before");
        read_until(world, &follower, "before");

        site.cut_off(world, &leaf);
        let texts = restart_often(world, &site.hub, "to/buoy/do", MANY_STARTS);
        world.set_isolated(leaf.machine, false);
        let read = read_until(world, &follower, &texts[MANY_STARTS - 1]);
        assert_eq!(read, [vec!["60".into(), "before".into()], texts].concat());
    });
}

#[test]
fn the_crash_of_a_lazy_leaf_is_reported_after_many_further_runs() {
    simulate(|world| {
        let site = Site::new(world);
        let leaf = site.leaf(world, "buoy", &["--remember", "--sync", "lazy"]);
        let follower = site.hub.follow(world);
        site.cut_off(world, &leaf);
        send(world, &leaf, "buoy/rain", "perhaps lost");
        world.run_for(seconds(1));
        world.kill(leaf.machine);
        leaf.start(world);

        let texts = restart_often(world, &leaf, "buoy/rain", MANY_RUNS);
        world.set_isolated(leaf.machine, false);
        let mut read = read_until(world, &follower, &texts[MANY_RUNS - 1]);
        read.retain(|text| text != "perhaps lost");
        assert_eq!(read, [vec!["GAP".into()], texts].concat());
    });
}

#[test]
fn a_crash_is_reported_once_although_the_acknowledgement_of_the_gap_is_lost() {
    simulate(|world| {
        let site = Site::new(world);
        let leaf = site.leaf(world, "buoy", &["--remember", "--sync", "lazy"]);
        let follower = site.hub.follow(world);
        send(world, &leaf, "buoy/rain", "before");
        read_until(world, &follower, "before");
        world.kill(leaf.machine);
        world.change_link(leaf.machine, site.hub.machine, |link| link.delay = Duration::from_millis(200));
        leaf.start(world);
        world.wait_until("the gap is read", |world| follower.events(world).any(|event| event.is("gap")));

        site.cut_off(world, &leaf);
        send(world, &leaf, "buoy/rain", "after");
        world.set_isolated(leaf.machine, false);
        assert_eq!(read_until(world, &follower, "after"), ["before", "GAP", "after"]);
    });
}

#[test]
fn a_leaf_learns_of_its_hubs_restore_after_many_further_runs() {
    simulate(|world| {
        let site = Site::new(world);
        let hub = &site.hub;
        let leaf = site.leaf(world, "buoy", REMEMBER);
        let follower = leaf.follow(world);
        retain(world, hub, "all/interval", "60");
        assert_eq!(world.command(hub.machine, &["backup", "--state-dir", "state", "backup"]).code(), Some(0));
        retain(world, hub, "all/interval", "5");
        read_until(world, &follower, "5");

        site.cut_off(world, &leaf);
        send(world, hub, "to/buoy/do", "lost");
        world.stop(hub.machine);
        let restore = world.command(hub.machine, &["restore", "--state-dir", "state", "--replace", "backup"]);
        assert_eq!(restore.code(), Some(0));
        hub.start(world);
        restart_often(world, hub, "log", MANY_RUNS);
        send(world, hub, "to/buoy/do", "end");
        world.set_isolated(leaf.machine, false);
        assert_eq!(read_until(world, &follower, "end"), ["60", "5", "GAP", "end"]);
    });
}

#[test]
fn an_approved_board_gets_the_commands_from_before_its_next_call() {
    for crashes in [false, true] {
        simulate(|world| {
            let site = Site::new(world);
            let hub = &site.hub;
            world.ok(hub.machine, json!({"cmd": "revoke", "room": ROOM}));
            let board = site.board(world, "buoy", REMEMBER);
            site.wait_until_waiting(world, &board);
            let follower = board.follow(world);
            send(world, hub, "to/buoy/do", "too early");

            site.cut_off(world, &board);
            world.ok(hub.machine, json!({"cmd": "approve", "nick": "buoy"}));
            if crashes {
                world.cut_power(hub.machine);
                hub.start(world);
            }
            send(world, hub, "to/buoy/do", "first");
            send(world, hub, "all/do", "second");
            world.set_isolated(board.machine, false);
            assert_eq!(read_until(world, &follower, "second"), ["first", "second"], "crashes: {crashes}");
        });
    }
}
