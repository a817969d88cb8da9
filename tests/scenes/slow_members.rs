//! Members that stand still or are behind a slow link.

use std::time::Duration;

use warren_sim::{Event, World, serde_json::json};

use crate::{
    numbered::{Author, assert_has_all, link_down, meet, numbers_read},
    room::{MEMORY, seconds},
    simulate,
    topology::{linked_room, start_linked},
    variants,
};

const LARGE: &[&str] = &["--no-remember", "--keep-bytes", "64M"];
const SMALL: &[&str] = &["--no-remember", "--keep-bytes", "64K"];

/// Sends messages while a member is paused for some time, and returns the answer to `confirm`.
fn confirm_with_paused_member(world: &mut World, options: &[&str], pause: Duration) -> Event {
    const MESSAGES: usize = 150;
    // The publisher goes on without the paused member, since a third one receives its messages.
    let members = linked_room(world, &[options; 3], &[[0, 1], [0, 2]], false);
    let publisher = members[0].machine;
    let paused = &members[1];
    let follower = paused.follow(world);
    world.pause(paused.machine);
    let end = world.now() + pause;
    Author::in_chat(&members[0], 8000).publish_burst(world, MESSAGES);
    let request = world.submit(publisher, json!({"cmd": "confirm", "lines": MESSAGES}));
    let asked = world.now();
    if !world.run_until(end.saturating_sub(asked), |world| !world.is_pending(request)) {
        world.resume(paused.machine);
    }
    let answer = world.wait_for_answer(request);
    assert!(world.has_logged(publisher, "accepts no data"), "the publisher has left the member behind");
    assert!(answer.time < asked + seconds(21), "the answer has taken {:?}", answer.time - asked);
    if answer.is("ok") {
        assert_has_all(world, &follower, MESSAGES);
    }
    answer
}

#[track_caller]
fn assert_undelivered(answer: &Event, reason: &str) {
    assert!(answer.text("error") == "undelivered" && answer.text("message").contains(reason), "{answer}");
}

#[test]
fn messages_are_confirmed_when_a_member_that_stood_still_has_fetched_them() {
    simulate(|world| {
        let answer = confirm_with_paused_member(world, LARGE, seconds(8));
        assert!(answer.is("ok"), "{answer}");
    });
}

#[test]
fn messages_are_not_confirmed_while_a_member_stands_still() {
    simulate(|world| {
        assert_undelivered(&confirm_with_paused_member(world, LARGE, seconds(60)), "stands still")
    });
}

#[test]
fn messages_are_not_confirmed_if_the_history_has_dropped_them_meanwhile() {
    simulate(|world| {
        assert_undelivered(&confirm_with_paused_member(world, SMALL, seconds(8)), "--keep-bytes")
    });
}

#[test]
fn members_catch_up_over_a_link_of_64_kilobits() {
    // The links that end at member 1 are slow: one such link with another member behind it, one without, and two of them.
    let topologies: [&[[usize; 2]]; 3] =
        [&[[0, 2], [0, 1], [1, 3]], &[[0, 2], [0, 1], [2, 3]], &[[0, 2], [0, 1], [2, 1], [2, 3]]];
    for links in variants(topologies) {
        simulate(|world| {
            let members = linked_room(world, &[LARGE; 4], links, false);
            let followers: Vec<_> = members[1..].iter().map(|member| member.follow(world)).collect();
            let slow = &members[1];
            let sources: Vec<_> =
                links.iter().filter(|link| link[1] == 1).map(|link| &members[link[0]]).collect();
            for source in &sources {
                world.change_link(source.machine, slow.machine, |link| link.bytes_per_second = 8000);
                link_down(world, source, slow);
            }
            Author::in_chat(&members[0], 2000).publish_burst(world, 300);
            // After this time, gossip no longer offers the messages to a peer that returns.
            world.run_for(seconds(30));
            for source in &sources {
                meet(world, source, slow);
            }
            // The messages alone take 80 s.
            world.run_until(seconds(180), |world| {
                followers.iter().all(|follower| follower.events(world).count() >= 300)
            });
            for follower in &followers {
                assert_has_all(world, follower, 300);
            }
        });
    }
}

/// A forwarder fetches messages from their author's history while their copies by gossip wait for a slow member behind it.
#[test]
fn a_slow_member_keeps_getting_messages_that_its_neighbour_has_fetched() {
    const MESSAGES: usize = 400;
    /// The slow link carries 40 messages in this time.
    const STEP: Duration = seconds(5);
    simulate(|world| {
        let with_debug_log = [LARGE, &["-v"]].concat();
        let members = start_linked(world, &[LARGE, &with_debug_log, LARGE, MEMORY], &[[0, 1], [1, 2]], false);
        let [author, forwarder, slow, visitor] = &members[..] else { panic!("there are four members") };
        visitor.publish(world, "news");
        slow.wait_for_members(world, 2);
        world.run_for(seconds(10));
        let follower = slow.follow(world);
        world.change_link(forwarder.machine, slow.machine, |link| link.bytes_per_second = 32_000);
        Author::in_chat(author, 4000).submit(world, MESSAGES);
        world.run_for(STEP);
        // A node that has fetched news from one neighbour compares its history with all the others.
        meet(world, visitor, forwarder);
        let mut counts = vec![0];
        while counts.last() < Some(&MESSAGES) {
            world.run_for(STEP);
            counts.push(numbers_read(world, &follower).len());
            assert!(counts.is_sorted_by(|one, next| one < next), "messages after each step: {counts:?}");
        }
        assert_has_all(world, &follower, MESSAGES);
        let log = &world.output(world.runs(forwarder.machine)[0]).stderr;
        let prefix = format!("{} sends ", world.peer_id(author.machine));
        let mut fetched = log.iter().filter_map(|line| Some(line.split_once(&prefix)?.1));
        assert!(
            fetched.any(|rest| !rest.starts_with("0 ")),
            "the forwarder has fetched messages from the author"
        );
    });
}
