//! A newcomer reads an author that wrote its first lines with 0.2, which does not number them.

use std::{sync::Arc, time::Duration};

use super::{
    clients::Read,
    network::{EPOCH_MS, Network, offer, room},
};
use crate::{
    base::model::{Content, Timestamp},
    engine::rooms::{
        envelope::{Body, seal},
        limits::HISTORY_SYNC_BYTES,
    },
};

const SECOND: Duration = Duration::from_secs(1);
const UNNUMBERED: usize = 20;
const LINE_BYTES: usize = 8000;

/// The numbered lines take three exchanges.
const NUMBERED: usize = 5 * HISTORY_SYNC_BYTES / 2 / LINE_BYTES;

/// Gives a member the lines that it has written before its upgrade.
fn remember_unnumbered(network: &mut Network, author: usize) {
    let (machine, nick) = (&mut network.machines[author], "nas".parse().expect("a nickname"));
    let line = |index: usize| {
        let body = Body::Said(Content::Text(format!("{author} {index} ")));
        let time = Timestamp::from_ms(EPOCH_MS - 500 + index as u64);
        Arc::from(seal(&machine.key, &room(), &nick, time, &body).expect("an envelope"))
    };
    let envelopes: Vec<_> = (0..UNNUMBERED).map(line).collect();
    machine.speaker.runs.extend([0; UNNUMBERED]);
    machine.speaker.times.extend([network.now; UNNUMBERED]);
    offer(network, author, &envelopes);
}

#[test]
fn unnumbered_lines_come_before_a_long_history_whichever_side_begins_the_comparison() {
    for (author, newcomer) in [(0, 1), (1, 0)] {
        fastrand::seed(1);
        let mut network = Network::new(&[16 << 20; 3], &[[0, 1], [author, 2]], false);
        network.kill(newcomer, false);
        remember_unnumbered(&mut network, author);
        network.machines[author].speaker.padding = LINE_BYTES;
        network.machines[author].speaker.backlog.extend([1; NUMBERED]);
        network.run(120 * SECOND);
        network.machines[newcomer].follower = Default::default();
        network.start(newcomer);
        network.run(30 * SECOND);
        let follower = &network.machines[newcomer].follower;
        assert_eq!(follower.lines_of(author), Vec::from_iter(0..UNNUMBERED + NUMBERED), "of {author}");
        assert!(follower.log.iter().all(|read| matches!(read, Read::Line { .. })), "of {author}");
    }
}
