//! Missing messages that no neighbour has at first, or that the reader's own node has dropped.

use warren_sim::{World, serde_json::json};

use super::GAP_TIME;
use crate::{
    numbered::{
        Author, DIRECT,
        Read::{self, Gap, Line, Unordered},
        follow_with, indices, kill, lines, meet, restart, separate, wait_until_stored,
    },
    room::{MEMORY, Member, private_room, public_room, seconds},
    simulate,
};

const SMALL_HISTORY: &[&str] = &["--keep-bytes", "40K"];

/// Asserts that each of `count` messages was either read in its place, or counted by a gap in that place.
#[track_caller]
fn assert_gaps_are_exact(read: &[Read], count: usize) {
    let mut next = 0;
    for event in read {
        match *event {
            Line(index) if index == next => next += 1,
            Gap(missing) => next += missing,
            _ => panic!("{event:?} comes in the place of message {next}: {read:?}"),
        }
    }
    assert_eq!(next, count, "{read:?}");
}

#[test]
fn a_cursor_is_notified_of_evicted_messages_while_later_ones_of_their_run_wait() {
    simulate(|world| {
        let [ada, bob] = public_room(world, [SMALL_HISTORY; 2]);
        let mut follower = follow_with(world, &bob, json!({}));
        follower.disconnect(world);
        world.run_for(seconds(2));
        let mut author = Author::new(&ada, 2000);
        author.publish(world, 40);
        world.run_for(seconds(5));
        separate(world, &ada, &bob);
        world.run_for(seconds(30));
        author.publish(world, 40);
        meet(world, &ada, &bob);
        // Bob now holds Ada's latest messages, and waits for those that she has dropped.
        author.publish(world, 1);
        world.run_for(seconds(8));
        follower.resume(world);
        let read = author.wait_for_reader(world, &follower);
        assert!(matches!(read[0], Gap(_)), "{read:?}");
        assert_gaps_are_exact(&read, author.count);
    });
}

#[test]
fn a_cursor_is_owed_all_of_a_run_that_its_node_hears_only_from_the_middle() {
    simulate(|world| {
        let [ada, bob] = public_room(world, [SMALL_HISTORY, MEMORY]);
        let mut follower = follow_with(world, &bob, json!({}));
        world.stop(bob.machine);
        world.run_for(seconds(2));
        let mut author = Author::new(&ada, 2000);
        author.publish(world, 40);
        world.run_for(seconds(30));
        bob.start(world);
        ada.wait_for_members(world, 1);
        author.publish(world, 1);
        world.run_for(seconds(10));
        follower.resume(world);
        let read = author.wait_for_reader(world, &follower);
        assert!(matches!(read[0], Gap(_)), "{read:?}");
        assert_gaps_are_exact(&read, author.count);
    });
}

#[test]
fn a_cursor_from_before_a_restart_is_notified_of_a_run_that_its_node_has_dropped_entirely() {
    simulate(|world| {
        let options = [SMALL_HISTORY, MEMORY].concat();
        let [ada, bob] = public_room(world, [MEMORY, &options]);
        let mut follower = follow_with(world, &bob, json!({}));
        restart(world, &bob);
        ada.wait_for_members(world, 1);
        let mut author = Author::new(&ada, 2000);
        author.publish(world, 2);
        wait_until_stored(world, &bob, 2);
        restart(world, &ada);
        meet(world, &ada, &bob);
        world.run_for(seconds(10));
        author.publish(world, 40);
        world.run_for(seconds(10));
        follower.resume(world);
        assert_gaps_are_exact(&author.wait_for_reader(world, &follower), author.count);
    });
}

/// Three members of a private room in a row. Bob is in the middle.
fn private_row(world: &mut World) -> [Member; 3] {
    let [ada, bob, cy] = private_room(world, [DIRECT; 3]);
    separate(world, &ada, &cy);
    [ada, bob, cy]
}

#[test]
fn a_restarted_node_waits_for_a_neighbour_that_has_the_same_hole() {
    simulate(|world| {
        let [ada, bob, cy] = private_row(world);
        let mut follower = cy.follow(world);
        let mut author = Author::new(&ada, 2000);
        author.publish(world, 1);
        author.wait_for_reader(world, &follower);
        kill(world, &cy);
        separate(world, &ada, &bob);
        author.publish(world, 100);
        // Bob takes longer to fetch these messages than Cy would wait for a neighbour that has nothing to fetch.
        world.link(ada.machine, bob.machine).bytes_per_second = 8000;
        meet(world, &ada, &bob);
        ada.wait_for_members(world, 1);
        author.publish(world, 1);
        cy.start(world);
        follower.resume(world);
        assert_eq!(author.wait_for_reader(world, &follower), lines(0..author.count));
    });
}

#[test]
fn messages_that_stay_out_of_reach_for_too_long_are_a_gap_and_then_late() {
    simulate(|world| {
        let [ada, bob, cy] = private_row(world);
        let ordinary = cy.follow(world);
        let late = follow_with(world, &cy, json!({"since": 0, "late": true}));
        let mut author = Author::new(&ada, 0);
        author.publish(world, 1);
        author.wait_for_reader(world, &ordinary);
        separate(world, &bob, &cy);
        author.publish(world, 2);
        wait_until_stored(world, &bob, 3);
        world.stop(ada.machine);
        world.cut(ada.machine, bob.machine);
        ada.start(world);
        meet(world, &ada, &cy);
        author.publish(world, 1);
        let start = world.now();
        let expected = [Line(0), Gap(2), Line(3)];
        assert_eq!(author.wait_for_reader(world, &ordinary), expected);
        assert!(world.now() >= start + seconds(15), "Cy has not waited for Bob");

        meet(world, &bob, &cy);
        world.run_for(GAP_TIME);
        assert_eq!(author.read_by(world, &ordinary), expected);
        assert_eq!(author.read_by(world, &late), [&expected[..], &[Unordered(1), Unordered(2)]].concat());
    });
}

#[test]
fn a_node_that_publishes_while_its_earlier_run_is_out_of_reach_gets_that_run_as_late_messages() {
    simulate(|world| {
        let [ada, bob] = public_room(world, [MEMORY; 2]);
        let mut follower = follow_with(world, &ada, json!({"since": 0, "late": true}));
        follower.disconnect(world);
        let mut author = Author::new(&ada, 2000);
        author.publish(world, 30);
        wait_until_stored(world, &bob, 30);
        kill(world, &ada);
        world.cut(ada.machine, bob.machine);
        ada.start(world);
        follower.resume(world);
        author.publish(world, 1);
        author.wait_for_reader(world, &follower);
        // The earlier messages travel for so long that they seem younger than the new one.
        world.link(bob.machine, ada.machine).bytes_per_second = 8000;
        meet(world, &ada, &bob);
        wait_until_stored(world, &ada, 31);
        world.run_for(GAP_TIME);
        author.publish(world, 1);
        let read = author.wait_for_reader(world, &follower);
        assert_eq!(indices(&read), [vec![30], Vec::from_iter(0..30), vec![31]].concat());
        assert!((0..30).all(|index| read.contains(&Unordered(index))), "{read:?}");
        assert_eq!(read.last(), Some(&Line(31)));
    });
}

#[test]
fn a_goodbye_that_gossip_brings_after_the_next_run_has_begun_changes_nothing() {
    simulate(|world| {
        let [ada, bob, cy] = public_room(world, [DIRECT; 3]);
        separate(world, &ada, &bob);
        let follower = bob.follow(world);
        let mut author = Author::new(&ada, 0);
        author.publish(world, 1);
        author.wait_for_reader(world, &follower);
        world.pause(cy.machine);
        restart(world, &ada);
        meet(world, &ada, &bob);
        author.publish(world, 1);
        author.wait_for_reader(world, &follower);
        world.resume(cy.machine);
        world.run_for(seconds(5));
        author.publish(world, 1);
        assert_eq!(author.wait_for_reader(world, &follower), lines(0..3));
        let newcomer = bob.follow(world);
        assert_eq!(author.wait_for_reader(world, &newcomer), lines(0..3));
    });
}
