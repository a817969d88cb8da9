//! A node that has many holes, or stops or leaves while it catches up: its follower gets all lines later.

mod beginnings;
mod damage;
mod floors;

use std::time::Duration;

use super::{
    clients::{Read, Reader},
    network::{FAST, Network, TICK, held, offer, room},
};
use crate::{
    base::files::TestDir,
    engine::{limits::GOODBYE, rooms::limits},
};

const SECOND: Duration = Duration::from_secs(1);
const MISSED: usize = 60;

/// Member 1 has read some lines of member 0, has missed the next ones, and holds the last while it fetches them.
fn catching_up(read: usize) -> Network {
    fastrand::seed(1);
    let mut network = Network::new(&[64 << 20; 3], &[[0, 1], [0, 2]], false);
    network.machines[0].speaker.padding = 2000;
    let say = |network: &mut Network, lines| {
        network.machines[0].speaker.backlog.extend(std::iter::repeat_n(1, lines));
        network.run(2 * SECOND);
    };
    network.kill(1, false);
    network.machines[1].disk = Some(TestDir::new());
    network.start(1);
    network.run(8 * SECOND);
    say(&mut network, read);
    network.kill(1, false);
    say(&mut network, MISSED);
    network.links[0].rate = 8000;
    network.start_unread(1);
    resume(&mut network);
    network.run(SECOND);
    say(&mut network, 1);
    assert_eq!(network.machines[1].follower.log.len(), read);
    network
}

fn resume(network: &mut Network) {
    let machine = &mut network.machines[1];
    machine.follower.follow(&mut machine.node);
}

#[track_caller]
fn assert_whole(mut network: Network, lines: usize) {
    (network.links[0].cuts, network.links[0].rate) = (0, FAST);
    network.run(30 * SECOND);
    let follower = &network.machines[1].follower;
    assert_eq!((follower.lines_of(0), follower.log.len()), (Vec::from_iter(0..lines), lines));
}

/// The node starts again out of reach, and its follower is back some time later.
fn restart_alone(network: &mut Network) {
    network.kill(1, false);
    network.links[0].cuts = 1;
    network.start_unread(1);
    network.run(10 * SECOND);
    resume(network);
}

#[test]
fn every_hole_is_filled_if_only_every_second_line_has_come() {
    fastrand::seed(1);
    let mut network = Network::new(&[64 << 20; 3], &[[0, 1], [0, 2]], false);
    network.links[0].cuts = 1;
    network.run(60 * SECOND);
    network.machines[0].speaker.backlog.extend([1; MISSED]);
    network.run(2 * SECOND);
    let some: Vec<_> = held(&network, 0).into_iter().step_by(2).collect();
    offer(&mut network, 1, &some);
    assert_whole(network, MISSED);
}

#[test]
fn only_a_reader_that_wants_late_lines_gets_those_of_a_gap_also_after_a_restart() {
    for wants_late in [false, true] {
        let mut network = catching_up(1);
        network.machines[1].follower.wants_late = wants_late;
        restart_alone(&mut network);
        network.run(limits::ORDER_PATIENCE_MOST);
        restart_alone(&mut network);
        (network.links[0].cuts, network.links[0].rate, network.machines[1].paces[0]) = (0, FAST, 1);
        for _ in 0..100 {
            network.run(SECOND / 5);
            resume(&mut network);
        }
        let late = (1..=MISSED).map(|index| Read::Unordered { author: 0, index });
        assert_eq!(
            network.machines[1].follower.log[3..],
            if wants_late { late.collect() } else { Vec::new() }
        );
    }
}

#[test]
fn a_new_reader_is_told_of_the_losses_of_an_author_that_was_out_of_reach_since_before_it_began() {
    for (has_crashed, is_away) in [(true, false), (true, true), (false, false), (false, true)] {
        fastrand::seed(1);
        let mut network = Network::new(&[64 << 20; 3], &[[0, 2], [1, 2]], false);
        network.machines[0].speaker.backlog.push_back(1);
        network.run(10 * SECOND);
        network.kill(1, false);
        (network.links[0].cuts, network.machines[1].follower) = (1, Reader::from_now());
        network.start(1);
        network.run(60 * SECOND);
        network.machines[1].follower.events.take_if(|_| is_away);
        network.machines[0].speaker.backlog.push_back(1);
        network.run(SECOND);
        if !has_crashed {
            network.say_goodbye(0);
        }
        network.kill(0, true);
        network.links[0].cuts = 0;
        network.start(0);
        network.run(60 * SECOND);
        resume(&mut network);
        network.run(SECOND);
        let gap = Read::Gap { peer: Some(network.machines[0].id), count: (!has_crashed).into() };
        assert_eq!(network.machines[1].follower.log, [gap], "{has_crashed} {is_away}");
    }
}

#[test]
fn a_restart_leaves_the_hole_at_the_end_of_a_run_open() {
    fastrand::seed(1);
    let mut network = Network::new(&[64 << 20; 3], &[[0, 1], [0, 2]], false);
    let say = |network: &mut Network| {
        network.machines[0].speaker.backlog.push_back(1);
        network.run(5 * SECOND);
    };
    network.kill(1, false);
    network.machines[1].disk = Some(TestDir::new());
    network.start(1);
    say(&mut network);
    network.kill(1, false);
    say(&mut network);
    network.say_goodbye(0);
    network.kill(0, false);
    network.links[1].cuts = 1;
    [0, 1].into_iter().for_each(|at| network.start(at));
    say(&mut network);
    restart_alone(&mut network);
    network.run(10 * SECOND);
    network.links[1].cuts = 0;
    assert_whole(network, 3);
}

#[test]
fn a_line_that_is_accepted_after_the_goodbye_counts_in_the_gap() {
    fastrand::seed(1);
    let mut network = Network::new(&[64 << 20; 2], &[[0, 1]], false);
    network.machines[0].speaker.backlog.push_back(1);
    network.run(SECOND);
    network.say_goodbye(0);
    network.run(SECOND);
    network.links[0].cuts = 1;
    network.machines[0].speaker.backlog.push_back(1);
    network.run(SECOND);
    network.kill(0, false);
    network.run(60 * SECOND);
    network.links[0].cuts = 0;
    network.start(0);
    network.run(60 * SECOND);
    assert_eq!(
        network.machines[1].follower.log[1..],
        [Read::Gap { peer: Some(network.machines[0].id), count: 1 }]
    );
}

#[test]
fn a_stop_leaves_the_hole_open() {
    let mut network = catching_up(1);
    network.say_goodbye(1);
    network.run(GOODBYE);
    network.kill(1, false);
    network.start(1);
    assert_whole(network, MISSED + 2);
}

#[test]
fn leaving_the_room_leaves_the_hole_open() {
    let mut network = catching_up(1);
    network.machines[1].node.in_rooms(|rooms, cx| rooms.part(&room(), cx)).expect("a member");
    network.run(SECOND);
    network.machines[1].node.in_rooms(|rooms, cx| rooms.join_room(room(), cx)).expect("a room");
    assert_whole(network, MISSED + 2);
}

#[test]
fn a_stored_hole_stays_open_for_a_reader_that_is_back_before_the_neighbours() {
    for read in [0, 1] {
        let mut network = catching_up(read);
        restart_alone(&mut network);
        network.run(60 * SECOND);
        assert_whole(network, read + MISSED + 1);
    }
}

#[test]
fn a_stored_hole_is_a_gap_if_no_neighbour_comes() {
    let mut network = catching_up(1);
    restart_alone(&mut network);
    network.run(limits::ORDER_PATIENCE_MOST);
    let log = &network.machines[1].follower.log;
    assert!(
        matches!(log[..], [Read::Line { .. }, Read::Gap { count: MISSED, .. }, Read::Line { .. }]),
        "{log:?}"
    );
}

#[test]
fn a_slow_reader_of_the_disk_does_not_stall_at_lines_that_came_late() {
    const LINES: usize = 300;
    fastrand::seed(1);
    let mut network = Network::new(&[64 << 20; 3], &[[0, 2]], false);
    network.kill(1, false);
    network.machines[1].disk = Some(TestDir::new());
    network.start(1);
    network.machines[0].speaker.padding = 2000;
    network.machines[0].speaker.backlog.extend([1; LINES]);
    network.run(5 * SECOND);
    let all = held(&network, 0);
    for is_late in [false, true] {
        let part = (0..LINES).filter(|index| (index % 20 == 10) == is_late).map(|index| all[index].clone());
        offer(&mut network, 1, &Vec::from_iter(part));
        network.run(2 * limits::ORDER_PATIENCE_MOST);
    }
    (network.machines[1].follower, network.machines[1].paces[0]) = (Reader::default(), 1);
    resume(&mut network);
    network.run(TICK * (LINES as u32 + 20));
    assert_eq!(network.machines[1].follower.lines_of(0), Vec::from_iter(0..LINES));
}
