//! A reader begins while its node is cut off, in the middle of a run of which the node has heard nothing.

use super::*;
use crate::engine::limits::HISTORY_YOUNG;

/// More lines than the author's history holds.
const MANY: usize = 40;

/// Member 0 says so many lines before and after the reader of member 1 begins. `is_newcomer`: that node begins with its reader.
fn cut_off(lines: [usize; 2], is_newcomer: bool) -> Network {
    cut_off_with(40_000, lines, is_newcomer)
}

/// The same with so many bytes of history at member 0.
fn cut_off_with(budget: usize, [before, after]: [usize; 2], is_newcomer: bool) -> Network {
    fastrand::seed(1);
    let mut network = Network::new(&[budget, 64 << 20], &[[0, 1]], false);
    let say = |network: &mut Network, lines| {
        network.machines[0].speaker.backlog.extend(std::iter::repeat_n(1, lines));
        network.run(20 * SECOND);
    };
    network.kill(0, false);
    (network.links[0].cuts, network.machines[0].speaker.padding) = (1, 2000);
    network.start(0);
    say(&mut network, before);
    network.run(HISTORY_YOUNG);
    if is_newcomer {
        network.kill(1, false);
        network.start_unread(1);
    }
    network.machines[1].follower = Reader::from_now();
    resume(&mut network);
    network.run(SECOND);
    say(&mut network, after);
    network
}

/// The gaps and the lines that the reader gets once the members meet.
fn meet(mut network: Network, is_away: bool) -> (Vec<usize>, Vec<usize>) {
    network.machines[1].follower.events.take_if(|_| is_away);
    network.links[0].cuts = 0;
    network.run(60 * SECOND);
    // The second time shows that nothing is told again.
    for _ in 0..2 {
        resume(&mut network);
        network.run(SECOND);
    }
    let follower = &network.machines[1].follower;
    let count = |read: &Read| if let Read::Gap { count, .. } = read { Some(*count) } else { None };
    (follower.log.iter().filter_map(count).collect(), follower.lines_of(0))
}

#[test]
fn evicted_lines_are_a_gap_that_only_a_newcomer_cannot_count() {
    for (is_newcomer, is_away) in [(false, false), (false, true), (true, false), (true, true)] {
        let (gaps, lines) = meet(cut_off([1, MANY], is_newcomer), is_away);
        assert!(lines[0] > 1 && lines == Vec::from_iter(lines[0]..=MANY), "{lines:?}");
        assert_eq!(gaps, [if is_newcomer { 0 } else { lines[0] }], "{is_newcomer} {is_away}");
    }
}

#[test]
fn evicted_lines_are_no_gap_if_a_later_one_is_older_than_the_reader() {
    for (is_newcomer, is_away) in [(false, false), (false, true), (true, false), (true, true)] {
        let read = meet(cut_off([MANY, 1], is_newcomer), is_away);
        assert_eq!(read, (vec![], vec![MANY]), "{is_newcomer} {is_away}");
    }
}

/// No line fits the history of member 0. It says a line, and `lines` more after the newcomer's reader has begun.
fn forgetful(lines: usize) -> Network {
    let mut network = cut_off_with(1000, [1, lines], true);
    network.run(60 * SECOND);
    network
}

#[test]
fn a_run_of_which_no_line_is_left_is_one_gap_if_its_author_spoke_after_the_reader_began() {
    for (lines, is_away) in [(0, false), (0, true), (1, false), (1, true)] {
        let wanted = (vec![0; lines], vec![]);
        assert_eq!(meet(forgetful(lines), is_away), wanted, "{lines} {is_away}");
    }
}

#[test]
fn a_live_line_that_overtakes_the_announcement_tells_of_the_same_gap() {
    for is_away in [false, true] {
        let mut network = forgetful(1);
        network.machines[1].follower.events.take_if(|_| is_away);
        network.links[0].cuts = 0;
        for _ in 0..50 {
            network.machines[0].speaker.backlog.push_back(1);
            network.run(SECOND / 10);
        }
        let (gaps, lines) = meet(network, is_away);
        assert_eq!((gaps, lines.last()), (vec![0], Some(&51)), "{is_away}");
    }
}

#[test]
fn a_run_that_its_author_has_lost_is_a_gap_unless_it_had_ended_before_the_reader_began() {
    for case in 0..12 {
        let [is_away, is_newcomer, has_ended, has_crashed] = [1, 2, 4, 8].map(|bit| case & bit != 0);
        let mut network = cut_off([1, 1], is_newcomer);
        if !has_crashed {
            network.say_goodbye(0);
        }
        network.kill(0, false);
        network.start(0);
        network.machines[0].speaker.backlog.push_back(1);
        network.run(2 * HISTORY_YOUNG);
        if has_ended {
            network.machines[1].follower = Reader::from_now();
            resume(&mut network);
        }
        let count = if is_newcomer || has_crashed { 0 } else { 2 };
        let wanted = if has_ended { (vec![], vec![]) } else { (vec![count], vec![2]) };
        assert_eq!(meet(network, is_away), wanted, "{case}");
    }
}
