//! An author's messages arrive once and in order, however its clock is set between them.

mod paused_starts;
mod presence;

use std::fs;

use warren_sim::{Follower, World, serde_json::json};

use crate::{
    numbered::{
        Author, DIRECT,
        Read::{self, Gap, Line},
        follow_with, indices, kill, lines, meet, restart, separate, wait_until_stored,
    },
    room::{DISK, MEMORY, Member, public_room, seconds},
    simulate, variants,
};

// Errors of clocks, in seconds.
const MINUTE: i64 = 60;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;
const YEAR: i64 = 365 * DAY;

/// Sets a machine's clock so many seconds ahead of the true time.
fn set_clock(world: &mut World, member: &Member, error: i64) {
    let amount = seconds(error.unsigned_abs());
    let time = if error < 0 { world.true_time() - amount } else { world.true_time() + amount };
    world.set_wall_clock(member.machine, time);
}

fn restart_with_clock(world: &mut World, member: &Member, error: i64) {
    world.stop(member.machine);
    set_clock(world, member, error);
    member.start(world);
}

/// Removes the files from which a node knows its earlier timestamps and runs.
fn roll_back(world: &mut World, member: &Member) {
    let state = world.directory(member.machine).join("state");
    fs::remove_file(state.join("clock")).expect("the node has stored its clock");
    if state.join("runs").exists() {
        fs::remove_file(state.join("runs")).expect("the file is removed");
    }
}

#[track_caller]
fn run_command(world: &mut World, member: &Member, args: &[&str]) {
    let output = world.command(member.machine, &[args, &["--state-dir", "state"]].concat());
    assert_eq!(output.code(), Some(0), "{output:?}");
}

/// Asserts what a follower reads, and that a new follower at the same node gets those messages in their order.
#[track_caller]
fn assert_read(world: &mut World, author: &Author, follower: &Follower, expected: &[Read]) {
    author.wait_for_reader(world, follower);
    world.run_for(seconds(10));
    assert_eq!(author.read_by(world, follower), expected);
    let mut newcomer = Follower::new(follower.machine, json!({"room": crate::room::ROOM, "since": 0}));
    newcomer.resume(world);
    world.run_for(seconds(2));
    assert_eq!(indices(&author.read_by(world, &newcomer)), indices(expected), "a new follower");
}

#[test]
fn live_messages_are_in_order_after_a_power_cut_and_a_start_in_the_future() {
    simulate(|world| {
        let [ada, bob] = public_room(world, [MEMORY; 2]);
        let follower = bob.follow(world);
        let mut author = Author::new(&ada, 0);
        for (loses_power, error) in [(true, 0), (true, -3 * HOUR), (true, 400 * DAY), (false, 0), (false, 0)]
        {
            set_clock(world, &ada, error);
            if loses_power {
                world.cut_power(ada.machine);
                ada.start(world);
                meet(world, &ada, &bob);
            }
            world.run_for(seconds(40));
            author.publish(world, 1);
            author.wait_for_reader(world, &follower);
        }
        let mut read = author.read_by(world, &follower);
        // Nobody knows how a run has ended that a power cut has interrupted.
        read.retain(|read| *read != Read::UnknownGap);
        assert_eq!(read, lines(0..5));
    });
}

#[test]
fn the_runs_of_an_author_whose_state_and_clock_are_rolled_back_are_read_in_their_order() {
    simulate(|world| {
        let [ada, bob] = public_room(world, [MEMORY; 2]);
        let mut author = Author::new(&ada, 0);
        for hours in [3, 5, 1, 4, 2] {
            kill(world, &ada);
            roll_back(world, &ada);
            set_clock(world, &ada, -hours * HOUR);
            world.cut(ada.machine, bob.machine);
            ada.start(world);
            author.publish(world, 1);
            world.run_for(seconds(1));
            meet(world, &ada, &bob);
            wait_until_stored(world, &bob, author.count);
            world.run_for(seconds(30));
        }
        let follower = bob.follow(world);
        world.run_for(seconds(1));
        assert_eq!(indices(&author.read_by(world, &follower)), [0, 1, 2, 3, 4]);
    });
}

#[test]
fn a_message_from_before_its_authors_clock_was_set_is_live_if_the_author_reports_its_age() {
    simulate(|world| {
        let [ada, bob] = public_room(world, [MEMORY; 2]);
        let follower = bob.follow(world);
        kill(world, &ada);
        roll_back(world, &ada);
        set_clock(world, &ada, -HOUR);
        world.cut(ada.machine, bob.machine);
        ada.start(world);
        let mut author = Author::new(&ada, 0);
        author.publish(world, 1);
        world.run_for(seconds(10));
        set_clock(world, &ada, 0);
        meet(world, &ada, &bob);
        assert_read(world, &author, &follower, &[Line(0)]);
        assert!(!follower.events(world).any(|event| event.flag("history")));
    });
}

#[test]
fn a_clock_that_goes_back_by_years_and_forwards_again_changes_no_order() {
    for is_apart in [false, true] {
        simulate(|world| {
            let [ada, bob] = public_room(world, [MEMORY; 2]);
            let follower = follow_with(world, &bob, json!({}));
            if is_apart {
                separate(world, &ada, &bob);
            }
            let mut author = Author::new(&ada, 0);
            for error in [3 * YEAR, 0, 3 * YEAR, -3 * YEAR, 5 * DAY, 0] {
                set_clock(world, &ada, error);
                world.run_for(seconds(5));
                author.publish(world, 2);
            }
            meet(world, &ada, &bob);
            assert_read(world, &author, &follower, &lines(0..12));
        });
    }
}

#[test]
fn a_cursor_gets_a_run_with_earlier_timestamps_that_began_while_its_node_was_off() {
    for history in [MEMORY, DISK] {
        simulate(|world| {
            let [ada, bob, cy] = public_room(world, [MEMORY, history, MEMORY]);
            let mut follower = follow_with(world, &bob, json!({}));
            let mut author = Author::new(&ada, 0);
            set_clock(world, &ada, 5 * DAY);
            author.publish(world, 1);
            author.wait_for_reader(world, &follower);
            world.stop(bob.machine);
            // Cy confirms the corrected clock, so Ada's timestamps go back.
            restart_with_clock(world, &ada, 0);
            meet(world, &ada, &cy);
            world.run_for(seconds(15));
            author.publish(world, 1);
            world.run_for(seconds(5));
            bob.start(world);
            follower.resume(world);
            assert_read(world, &author, &follower, &lines(0..2));
        });
    }
}

#[test]
fn a_cursor_gets_a_run_that_began_just_after_it_by_a_clock_that_is_a_little_behind() {
    simulate(|world| {
        let [ada, bob] = public_room(world, [MEMORY; 2]);
        let mut follower = follow_with(world, &bob, json!({}));
        world.stop(bob.machine);
        restart_with_clock(world, &ada, -5 * MINUTE);
        let mut author = Author::new(&ada, 0);
        author.publish(world, 1);
        world.run_for(seconds(10));
        bob.start(world);
        follower.resume(world);
        assert_read(world, &author, &follower, &[Line(0)]);
    });
}

#[test]
fn a_lost_run_is_a_gap_although_the_clock_has_jumped_ahead_before_its_end() {
    simulate(|world| {
        let [ada, bob] = public_room(world, [MEMORY; 2]);
        let follower = follow_with(world, &bob, json!({}));
        separate(world, &ada, &bob);
        let mut author = Author::new(&ada, 0);
        author.publish(world, 2);
        set_clock(world, &ada, 3 * YEAR);
        world.run_for(seconds(5));
        restart(world, &ada);
        author.publish(world, 1);
        meet(world, &ada, &bob);
        assert_read(world, &author, &follower, &[Gap(2), Line(2)]);
    });
}

#[test]
fn two_runs_whose_confirmed_clocks_are_years_apart_are_in_order_around_a_lost_and_an_empty_run() {
    for lost in variants([Some(1), Some(0), None]) {
        simulate(|world| {
            let [ada, bob, cy] = public_room(world, [DIRECT; 3]);
            let follower = follow_with(world, &bob, json!({}));
            separate(world, &ada, &bob);
            separate(world, &bob, &cy);
            let mut author = Author::new(&ada, 0);
            let publish_with_clock = |world: &mut World, author: &mut Author, error, total| {
                set_clock(world, &cy, error);
                restart_with_clock(world, &ada, error);
                meet(world, &ada, &cy);
                world.run_for(seconds(15));
                author.publish(world, 1);
                wait_until_stored(world, &cy, total);
            };
            publish_with_clock(world, &mut author, 3 * YEAR, 1);
            if let Some(count) = lost {
                separate(world, &ada, &cy);
                restart_with_clock(world, &ada, 0);
                author.publish(world, count);
                world.run_for(seconds(5));
            }
            publish_with_clock(world, &mut author, 0, 2);
            meet(world, &bob, &cy);
            let expected = if lost == Some(1) { vec![Line(0), Gap(1), Line(2)] } else { lines(0..2) };
            assert_read(world, &author, &follower, &expected);
        });
    }
}

#[test]
fn two_runs_of_a_restored_author_that_arrive_at_once_are_in_order_although_their_timestamps_are_not() {
    simulate(|world| {
        let [ada, bob] = public_room(world, [DISK, MEMORY]);
        let follower = follow_with(world, &bob, json!({"late": true}));
        separate(world, &ada, &bob);
        let mut author = Author::new(&ada, 0);
        set_clock(world, &ada, 5 * DAY);
        author.publish(world, 1);
        world.run_for(seconds(20));
        world.stop(ada.machine);
        run_command(world, &ada, &["backup", "backup"]);
        set_clock(world, &ada, 0);
        run_command(world, &ada, &["restore", "backup", "--replace", "--history", "history"]);
        roll_back(world, &ada);
        ada.start(world);
        world.run_for(seconds(20));
        author.publish(world, 1);
        meet(world, &ada, &bob);
        world.run_for(seconds(40));
        let mut read = author.read_by(world, &follower);
        // A restore erases the record of how the runs have ended.
        read.retain(|read| *read != Read::UnknownGap);
        assert_eq!(read, lines(0..2));
    });
}

#[test]
fn the_ages_that_a_restored_member_reports_change_no_order() {
    simulate(|world| {
        let [ada, bob, cy] = public_room(world, [DIRECT, DIRECT, &[DIRECT, DISK].concat()]);
        let follower = follow_with(world, &bob, json!({}));
        separate(world, &ada, &bob);
        separate(world, &bob, &cy);
        let mut author = Author::new(&ada, 0);
        author.publish(world, 1);
        wait_until_stored(world, &cy, 1);
        world.stop(cy.machine);
        world.cut(ada.machine, cy.machine);
        run_command(world, &cy, &["backup", "backup"]);
        restart(world, &ada);
        world.run_for(seconds(10));
        author.publish(world, 1);
        world.run_for(seconds(60));
        // Cy cannot tell for how long it was off, so the first message seems younger than the second.
        set_clock(world, &cy, -DAY);
        run_command(world, &cy, &["restore", "backup", "--replace", "--history", "history"]);
        cy.start(world);
        meet(world, &bob, &cy);
        wait_until_stored(world, &bob, 1);
        meet(world, &ada, &bob);
        // The followers also get a gap for Cy, whose restore has erased the record of its runs.
        assert_eq!(author.wait_for_reader(world, &follower), lines(0..2));
        let newcomer = bob.follow(world);
        assert_eq!(author.wait_for_reader(world, &newcomer), lines(0..2));
    });
}

#[test]
fn messages_written_while_all_clocks_were_behind_stay_in_the_history_after_a_restart() {
    simulate(|world| {
        let members = public_room(world, [DISK; 2]);
        for member in &members {
            restart_with_clock(world, member, -30 * DAY);
        }
        world.run_for(seconds(60));
        members[0].publish(world, "reading");
        wait_until_stored(world, &members[1], 1);
        for member in &members {
            restart_with_clock(world, member, 0);
        }
        world.run_for(seconds(60));
        for member in &members {
            let history = world.ok(member.machine, json!({"cmd": "history", "subject": "log"}));
            let texts: Vec<_> = history.list("messages").iter().map(|message| &message["text"]).collect();
            assert_eq!(texts, ["reading"]);
            let follower = member.follow(world);
            world.run_for(seconds(1));
            assert_eq!(follower.texts(world), ["reading"]);
        }
    });
}

#[test]
fn only_the_time_off_and_the_running_time_count_towards_the_end_of_a_permission() {
    simulate(|world| {
        let [ada, bob] = public_room(world, [DISK; 2]);
        let peer = world.peer_id(bob.machine).to_owned();
        world.run_for(seconds(10));
        world.ok(ada.machine, json!({"cmd": "allow", "peer": peer, "rights": "22", "validFor": "1h"}));
        let minutes_left = |world: &mut World| {
            let answer = world.ok(ada.machine, json!({"cmd": "allow"}));
            let seconds = answer["peers"][0]["expiring"][0]["secondsLeft"].as_f64();
            seconds.map(|seconds| (seconds / 60.0).round() as u64)
        };
        for (error, expected) in [(30 * DAY, 59), (0, 58), (DAY, 57)] {
            set_clock(world, &ada, error);
            set_clock(world, &bob, error);
            world.run_for(seconds(60));
            assert_eq!(minutes_left(world), Some(expected));
        }
        world.suspend(ada.machine);
        world.run_for(seconds(600));
        world.wake(ada.machine);
        assert_eq!(minutes_left(world), Some(47));
        restart_with_clock(world, &ada, DAY + 7 * MINUTE);
        assert_eq!(minutes_left(world), Some(40));
        restart_with_clock(world, &ada, DAY + HOUR);
        assert_eq!(minutes_left(world), None);
    });
}

#[test]
fn a_live_reader_gets_a_gap_for_a_message_that_its_node_may_have_had_before_its_start() {
    simulate(|world| {
        let [ada, cy, bob] = public_room(world, [MEMORY, MEMORY, &[MEMORY, &["--live"]].concat()]);
        world.stop(bob.machine);
        let mut author = Author::new(&ada, 0);
        author.publish(world, 1);
        world.run_for(seconds(5));
        world.set_isolated(bob.machine, true);
        set_clock(world, &bob, HOUR);
        bob.start(world);
        for _ in 0..2 {
            author.publish(world, 1);
            wait_until_stored(world, &cy, author.count);
            world.run_for(seconds(5));
        }
        world.set_isolated(bob.machine, false);
        world.cut(cy.machine, bob.machine);
        meet(world, &ada, &bob);
        wait_until_stored(world, &bob, 3);
        world.run_for(seconds(5));
        let events =
            world.node_events(bob.machine).iter().filter(|event| event.is("gap") || event.is("data"));
        assert_eq!(Vec::from_iter(events.map(Read::of)), [Gap(1), Line(2)]);
    });
}
