//! A newcomer reads an author that wrote its first lines with 0.2, which does not number them.

use std::{sync::Arc, time::Duration};

use super::{
    clients::Read,
    network::{EPOCH_MS, Network, held, offer, room},
};
use crate::{
    base::{
        features,
        files::TestDir,
        model::{Content, Timestamp},
    },
    engine::rooms::{
        envelope::{Body, seal},
        limits::HISTORY_SYNC_BYTES,
    },
};

const SECOND: Duration = Duration::from_secs(1);
const UNNUMBERED: usize = 20;
const LINE_BYTES: usize = 8000;

/// Budgets of a history that holds all lines, and of one that does not.
const LARGE: usize = 16 << 20;
const SMALL: usize = 3 << 20;

/// The numbered lines take three exchanges.
const NUMBERED: usize = 5 * HISTORY_SYNC_BYTES / 2 / LINE_BYTES;

/// The lines that a member has written before its upgrade.
fn write_unnumbered(network: &mut Network, author: usize) -> Vec<Arc<[u8]>> {
    let (machine, nick) = (&mut network.machines[author], "nas".parse().expect("a nickname"));
    let line = |index: usize| {
        let body = Body::Said(Content::Text(format!("{author} {index} ")));
        let time = Timestamp::from_ms(EPOCH_MS - 500 + index as u64);
        Arc::from(seal(&machine.key, &room(), &nick, time, &body).expect("an envelope"))
    };
    let envelopes: Vec<_> = (0..UNNUMBERED).map(line).collect();
    machine.speaker.runs.extend([0; UNNUMBERED]);
    machine.speaker.times.extend([network.now; UNNUMBERED]);
    envelopes
}

/// The author has written all its lines, and the newcomer has yet to start with so many bytes of history.
fn upgraded(author: usize, newcomer: usize, budget: usize) -> Network {
    fastrand::seed(1);
    let budgets = [0, 1, 2].map(|at| if at == newcomer { budget } else { LARGE });
    let mut network = Network::new(&budgets, &[[0, 1], [author, 2]], false);
    network.kill(newcomer, false);
    network.machines[newcomer].follower = Default::default();
    let envelopes = write_unnumbered(&mut network, author);
    offer(&mut network, author, &envelopes);
    speak(&mut network, author);
    network
}

/// Member 1 has dropped the first lines of member 0.
fn flooded(has_disk: bool) -> Network {
    let mut network = upgraded(0, 1, SMALL);
    (network.machines[1].disk, network.machines[1].disk_bytes) =
        (has_disk.then(TestDir::new), Some(SMALL as u64));
    network.start(1);
    network.run(30 * SECOND);
    speak(&mut network, 0);
    network
}

fn speak(network: &mut Network, author: usize) {
    network.machines[author].speaker.padding = LINE_BYTES;
    network.machines[author].speaker.backlog.extend([1; NUMBERED]);
    network.run(60 * SECOND);
}

#[test]
fn unnumbered_lines_come_before_a_long_history_whichever_side_begins_the_comparison() {
    for (author, newcomer) in [(0, 1), (1, 0)] {
        let mut network = upgraded(author, newcomer, LARGE);
        network.start(newcomer);
        network.run(30 * SECOND);
        let follower = &network.machines[newcomer].follower;
        assert_eq!(follower.lines_of(author), Vec::from_iter(0..UNNUMBERED + NUMBERED), "of {author}");
        assert!(follower.log.iter().all(|read| matches!(read, Read::Line { .. })), "of {author}");
    }
}

#[test]
fn unnumbered_lines_that_a_full_history_has_dropped_do_not_come_again() {
    let counts = [false, features::HISTORY.is_built].map(|has_disk| {
        let mut network = flooded(has_disk);
        let envelopes = held(&network, 0);
        offer(&mut network, 1, &envelopes[..UNNUMBERED]);
        network.run(10 * SECOND);
        network.machines[1].follower.lines_of(0).iter().filter(|index| **index < UNNUMBERED).count()
    });
    assert_eq!(counts, [UNNUMBERED; 2]);
}

#[test]
fn unnumbered_lines_of_a_quiet_author_are_taken_after_the_flood_of_another() {
    for has_disk in [false, features::HISTORY.is_built] {
        let mut network = flooded(has_disk);
        let envelopes = write_unnumbered(&mut network, 2);
        offer(&mut network, 1, &envelopes);
        network.run(30 * SECOND);
        assert_eq!(network.machines[1].follower.lines_of(2), Vec::from_iter(0..UNNUMBERED), "{has_disk}");
    }
}
