//! What outlasts a restart: the ends of runs, and with a disk all that was acknowledged.

use std::time::Duration;

use super::{
    clients::Read,
    network::{Network, TICK, room},
};
use crate::{base::files::TestDir, net::gossip::limits::DEAD_LINK};

const SECOND: Duration = Duration::from_secs(1);

/// A sensor, member 0, has said two lines to a collector, and then its line is cut. Memory holds some 30 lines.
pub(super) fn apart(has_disks: bool) -> Network {
    fastrand::seed(1);
    let mut network = Network::new(&[64 << 10; 2], &[[0, 1]], false);
    network.machines[0].speaker.padding = 2000;
    for at in [0, 1] {
        network.machines[at].disk = has_disks.then(TestDir::new);
        restart(&mut network, at, true);
    }
    network.run(10 * SECOND);
    say(&mut network, 2);
    network.links[0].cuts = 1;
    network.run(2 * DEAD_LINK);
    network
}

pub(super) fn say(network: &mut Network, lines: usize) {
    network.machines[0].speaker.backlog.extend(std::iter::repeat_n(1, lines));
    while network.machines[0].speaker.is_busy() {
        network.tick();
    }
    network.run(SECOND / 2);
}

pub(super) fn restart(network: &mut Network, at: usize, is_clean: bool) {
    if is_clean {
        network.say_goodbye(at);
        network.run(10 * TICK);
    }
    network.kill(at, !is_clean);
    network.start(at);
}

/// What the collector's follower has when the line is back: the indices of the lines, and the sizes of the gaps.
pub(super) fn reunite(network: &mut Network) -> (Vec<usize>, Vec<usize>) {
    network.links[0].cuts = 0;
    network.run(40 * SECOND);
    let follower = &network.machines[1].follower;
    let gaps = follower
        .log
        .iter()
        .filter_map(|read| if let Read::Gap { count, .. } = read { Some(*count) } else { None });
    (follower.lines_of(0), gaps.collect())
}

#[test]
fn lines_that_a_stop_takes_along_are_told_exactly_and_those_of_a_crash_as_unknown() {
    let mut network = apart(false);
    for (lines, is_clean) in [(20, true), (5, true), (3, false)] {
        say(&mut network, lines);
        restart(&mut network, 0, is_clean);
    }
    say(&mut network, 1);
    assert_eq!(reunite(&mut network), (vec![0, 1, 30], vec![20, 5, 0]));
    restart(&mut network, 1, true);
    assert_eq!(reunite(&mut network), (vec![0, 1, 30], vec![20, 5, 0]), "no gap is told twice");
}

#[test]
fn lines_count_as_queued_until_a_member_has_fetched_them() {
    let mut network = apart(false);
    let queued = |network: &Network| network.machines[0].node.rooms.log().reach(&room()).queued;
    say(&mut network, 7);
    assert_eq!(queued(&network), 7);
    assert_eq!((reunite(&mut network), queued(&network)), ((Vec::from_iter(0..9), vec![]), 0));
}

#[cfg(feature = "history")]
#[test]
fn a_disk_holds_more_than_the_memory_through_power_cuts_at_both_ends() {
    let mut network = apart(true);
    for _ in 0..2 {
        say(&mut network, 300);
        (0..2).for_each(|at| restart(&mut network, at, false));
    }
    assert_eq!(network.machines[0].node.rooms.log().reach(&room()).queued, 600);
    network.machines[1].paces[0] = 1;
    assert_eq!(reunite(&mut network), (Vec::from_iter(0..602), vec![]));
}

#[cfg(feature = "history")]
#[test]
fn a_member_that_returns_after_more_than_its_keep_gets_what_another_has_kept() {
    let mut network = apart(true);
    say(&mut network, 3);
    for at in [0, 1] {
        network.machines[at].error = 5 * 24 * 3600;
        restart(&mut network, at, true);
    }
    assert_eq!(reunite(&mut network), (Vec::from_iter(0..5), vec![]));
}

#[cfg(feature = "history")]
#[test]
fn the_time_between_two_starts_expires_messages_only_if_another_clock_confirms_it() {
    use crate::engine::rooms::history::limits::HISTORY_INTERVAL;
    for (jumping, kept) in [(1, 2), (2, 0)] {
        let mut network = apart(true);
        for at in 0..jumping {
            network.machines[at].error = 5 * 24 * 3600;
            restart(&mut network, at, true);
        }
        reunite(&mut network);
        network.run(HISTORY_INTERVAL);
        assert_eq!(network.machines[0].node.rooms.log().reach(&room()).messages, kept, "{jumping}");
    }
}

#[test]
fn runs_that_a_cursor_has_forgotten_are_no_gaps() {
    let mut network = apart(false);
    reunite(&mut network);
    for _ in 0..12 {
        restart(&mut network, 0, true);
        network.run(3 * SECOND);
        say(&mut network, 1);
    }
    let collector = &mut network.machines[1];
    collector.follower = Default::default();
    collector.follower.follow(&mut collector.node);
    assert_eq!(reunite(&mut network), (Vec::from_iter(0..14), vec![]));
}

#[test]
fn a_client_that_keeps_only_an_authors_last_position_gets_no_line_twice_and_no_gap() {
    let follow = |network: &mut Network| {
        let collector = &mut network.machines[1];
        collector.follower.follow(&mut collector.node);
    };
    for resumes_before_restart in [false, true] {
        let mut network = apart(false);
        reunite(&mut network);
        follow(&mut network);
        for _ in 0..3 {
            say(&mut network, 2);
            restart(&mut network, 0, true);
            network.run(10 * SECOND);
        }
        network.machines[1].follower.keep_last_position();
        if resumes_before_restart {
            follow(&mut network);
            network.run(SECOND);
        }
        restart(&mut network, 1, true);
        say(&mut network, 1);
        assert_eq!(reunite(&mut network), (Vec::from_iter(0..9), vec![]), "{resumes_before_restart}");
    }
}

#[test]
fn lines_of_a_clock_that_was_years_ahead_come_before_the_later_ones() {
    let mut network = apart(false);
    network.machines[0].error = 3 * 365 * 24 * 3600;
    restart(&mut network, 0, true);
    say(&mut network, 3);
    network.machines[0].error = 0;
    say(&mut network, 3);
    assert_eq!(reunite(&mut network), (Vec::from_iter(0..8), vec![]));
}

#[test]
fn a_crash_is_told_once_however_often_the_reader_loses_power() {
    let mut network = apart(false);
    restart(&mut network, 0, false);
    for _ in 0..3 {
        assert_eq!(reunite(&mut network), (vec![0, 1], vec![0]));
        restart(&mut network, 1, false);
    }
}
