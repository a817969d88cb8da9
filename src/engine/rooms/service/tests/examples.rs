//! Single cases: slow readers, confirmations, and cursors.

use std::time::Duration;

use super::{
    clients::{self, Read, Reader, lines_in},
    network::{Link, Machine, Network, room},
};
use crate::{
    engine::{
        api::{Answer, Earlier, Paging, Refusal},
        limits,
    },
    net::gossip::limits::DEAD_LINK,
};

const SECOND: Duration = Duration::from_secs(1);
const LARGE: usize = 64 << 20;
const SMALL: usize = 64 << 10;

/// Two members, of which the first says lines of 2 kB.
fn pair(keep_bytes: usize) -> Network {
    fastrand::seed(1);
    let mut network = Network::new(&[keep_bytes; 2], &[[0, 1]], false);
    network.machines[0].speaker.padding = 2000;
    network
}

fn say(network: &mut Network, lines: usize) {
    network.machines[0].speaker.backlog.extend(std::iter::repeat_n(1, lines));
    while network.machines[0].speaker.is_busy() {
        network.tick();
    }
}

/// What a plain reader with a short queue gets of 200 lines, if it begins to read when all are there.
fn read_late(keep_bytes: usize) -> Reader {
    let mut network = pair(keep_bytes);
    let machine = &mut network.machines[1];
    (machine.listener, machine.paces[1]) = (Reader::listen(&machine.node, 32 << 10), 0);
    say(&mut network, 200);
    network.run(SECOND);
    network.machines[1].paces[1] = 1;
    network.run(10 * SECOND);
    network.machines.remove(1).listener
}

/// Says 200 lines, of which the other member reads none for a time, and asks whether they have arrived.
fn confirm(keep_bytes: usize, pause: Duration) -> Result<Answer, Refusal> {
    fastrand::seed(1);
    // The publisher goes on without the paused member, since a third one takes its lines.
    let mut network = Network::new(&[keep_bytes; 3], &[[0, 1], [0, 2]], false);
    network.machines[0].speaker.padding = 2000;
    network.window = 32 << 10;
    network.pause(1);
    let end = network.now + pause;
    say(&mut network, 200);
    let (asker, answer) = async_channel::bounded(1);
    network.machines[0].node.in_rooms(|rooms, _| rooms.confirm(None, 200, asker));
    let give_up = network.now + limits::DELIVERY + SECOND;
    while answer.is_empty() && network.now < give_up {
        if network.now >= end {
            network.resume(1, false);
        }
        network.tick();
    }
    let answer = answer.try_recv().expect("an answer in time");
    if answer.is_ok() {
        assert_eq!(network.machines[1].follower.lines_of(0), Vec::from_iter(0..200));
    }
    answer
}

#[test]
fn a_slow_reader_gets_all_from_the_history() {
    let reader = read_late(LARGE);
    assert_eq!((reader.lines_of(0), reader.log.len()), (Vec::from_iter(0..200), 200));
}

#[test]
fn a_slow_reader_is_told_how_many_lines_the_history_has_lost_and_where() {
    let (mut next, mut missed) = (0, 0);
    for read in read_late(SMALL).log {
        match read {
            Read::Line { index, .. } if index == next => next += 1,
            Read::Missed(count) => (next, missed) = (next + count, missed + count),
            other => panic!("{other:?} where line {next} is due"),
        }
    }
    assert!(next == 200 && missed > 100, "{missed} of {next}");
}

#[test]
fn lines_are_confirmed_when_a_member_that_stood_still_has_fetched_them() {
    assert!(matches!(confirm(LARGE, 8 * SECOND), Ok(Answer::Done)));
}

#[test]
fn lines_are_not_confirmed_while_a_member_stands_still() {
    let answer = confirm(LARGE, 60 * SECOND);
    assert!(matches!(&answer, Err(Refusal::Undelivered(why)) if why.contains("stands still")), "{answer:?}");
}

#[test]
fn lines_are_not_confirmed_if_the_history_has_lost_them_meanwhile() {
    let answer = confirm(SMALL, 8 * SECOND);
    assert!(matches!(&answer, Err(Refusal::Undelivered(why)) if why.contains("--keep-bytes")), "{answer:?}");
}

#[test]
fn a_node_that_is_back_at_once_after_a_kill_knows_the_names() {
    for is_silent in [false, true] {
        let mut network = pair(LARGE);
        network.run(30 * SECOND);
        network.kill(1, is_silent);
        network.start(1);
        network.run(5 * SECOND);
        assert!(
            network.machines[1].node.rooms.membership().nick_of(&network.machines[0].id).is_some(),
            "{is_silent}"
        );
    }
}

#[test]
fn members_catch_up_over_a_link_of_64_kilobits() {
    // One slow link, two of them, and another member behind one.
    let all = [&[[0, 2], [0, 1], [2, 3]][..], &[[0, 2], [0, 1], [2, 1], [2, 3]], &[[0, 2], [0, 1], [1, 3]]];
    for links in all {
        fastrand::seed(1);
        let mut network = Network::new(&[LARGE; 4], links, false);
        network.machines[0].speaker.padding = 2000;
        let is_slow = |link: &&mut Link| link.ends[1] == 1;
        network.links.iter_mut().filter(is_slow).for_each(|link| (link.cuts, link.rate) = (1, 8000));
        network.run(DEAD_LINK + SECOND);
        say(&mut network, 300);
        network.run(30 * SECOND);
        network.links.iter_mut().for_each(|link| link.cuts = 0);
        // The lines alone take 80 s.
        network.run(180 * SECOND);
        for Machine { follower, .. } in &network.machines[1..] {
            assert_eq!(
                (follower.lines_of(0), follower.log.len()),
                (Vec::from_iter(0..300), 300),
                "{links:?}"
            );
        }
    }
}

#[cfg(feature = "mqtt")]
#[test]
fn a_cursor_in_the_middle_of_a_batch_goes_on_with_its_next_line() {
    for restarts_node in [false, true] {
        let mut network = pair(LARGE);
        network.machines[1].paces[0] = 0;
        network.machines[0].speaker.backlog.extend([1, 7, 1]);
        network.run(SECOND);
        let machine = &mut network.machines[1];
        machine.follower.read(4);
        assert_eq!(machine.follower.lines_of(0), [0, 1, 2, 3]);
        machine.paces[0] = usize::MAX;
        if restarts_node {
            network.kill(1, false);
            network.start(1);
        } else {
            machine.follower.follow(&mut machine.node);
        }
        network.run(15 * SECOND);
        let follower = &network.machines[1].follower;
        assert_eq!((follower.lines_of(0), follower.log.len()), (Vec::from_iter(0..9), 9));
    }
}

#[test]
fn pages_have_all_lines_of_authors_that_share_milliseconds() {
    let mut network = pair(LARGE);
    network.machines.iter_mut().for_each(|machine| machine.skew = SECOND);
    for _ in 0..3 {
        network.machines.iter_mut().for_each(|machine| machine.speaker.backlog.extend([1; 3]));
        network.run(SECOND);
    }
    let (rooms, wanted) = (&network.machines[0].node.rooms, (&Earlier::Conversation, Paging::default()));
    assert_eq!(clients::latest(rooms, &room(), None, 1, wanted).len(), 6, "a millisecond has lines of both");
    for limit in 1..20 {
        let (mut read, mut before) = (Vec::new(), None);
        while let page @ [oldest, ..] = &clients::latest(rooms, &room(), before, limit, wanted)[..] {
            before = Some(oldest.time_ms);
            read.extend(page.iter().flat_map(lines_in));
        }
        read.sort_unstable();
        assert_eq!(read, Vec::from_iter((0..18).map(|line| (line / 9, line % 9))), "{limit}");
    }
}

#[test]
fn a_node_that_starts_without_the_time_shows_no_line_as_new_again() {
    let mut network = pair(LARGE);
    say(&mut network, 1);
    while network.machines[1].listener.log.is_empty() {
        network.tick();
    }
    network.kill(1, false);
    // The message that tells it the time takes longer than the last one before the kill.
    (network.machines[1].has_lost_time, network.links[0].delay) = (true, SECOND / 2);
    network.start(1);
    say(&mut network, 1);
    network.run(30 * SECOND);
    let listener = &network.machines[1].listener;
    assert_eq!(listener.lines_of(0), [0, 1]);
    assert_eq!(listener.log[0], Read::Line { author: 0, index: 0, is_earlier: true });
}
