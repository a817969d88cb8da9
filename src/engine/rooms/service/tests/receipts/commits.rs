//! When the readings of other members reach the disk.

use std::time::Duration;

use super::super::{
    clients::SPEAKER,
    lasting::restart,
    network::{Network, room},
};
use crate::{
    base::{
        files::TestDir,
        model::{Content, Data},
    },
    engine::rooms::history::limits::{COMMIT_DEFERRED, COMMIT_DELAY},
};

const TRIANGLE: &[[usize; 2]] = &[[0, 1], [0, 2], [1, 2]];

type Step = fn(&mut Network);

/// Member 0 sends a reading between two steps, and then member 1 loses power. Returns whether its disk has the reading.
fn is_stored(links: &[[usize; 2]], before: Step, after: Step) -> bool {
    fastrand::seed(1);
    let mut network = Network::new(&[64 << 10; 3], links, false);
    network.machines[1].disk = Some(TestDir::new());
    network.kill(1, false);
    network.start_unread(1);
    network.run(Duration::from_secs(60));
    before(&mut network);
    let reading = Content::Data(Data::new("temp".parse().expect("a subject"), b"0 0 ".to_vec(), false));
    let (asker, _answer) = async_channel::bounded(1);
    network.machines[0].node.in_rooms(|rooms, cx| rooms.send_message(None, reading, (SPEAKER, asker), cx));
    network.run(2 * COMMIT_DELAY);
    after(&mut network);
    network.run(COMMIT_DELAY / 2);
    restart(&mut network, 1, false);
    let stored = network.machines[1].node.rooms.log().reach(&room()).messages;
    network.run(Duration::from_secs(40));
    assert_eq!(network.machines[1].follower.lines_of(0), [0]);
    stored == 1
}

fn follow(network: &mut Network) {
    let machine = &mut network.machines[1];
    machine.follower.follow(&mut machine.node);
}

fn ask_for_receipt(network: &mut Network) {
    let (peer, now) = (network.machines[1].id, network.now);
    network.machines[0].node.in_rooms(|rooms, _| rooms.shared.exchanges.request(&room(), peer, now));
    while network.machines[0].node.rooms.shared.exchanges.schedule.has_work(&room()) {
        network.tick();
    }
}

#[test]
fn a_reading_waits_for_a_later_commit_and_is_fetched_again_after_a_crash() {
    assert!(!is_stored(TRIANGLE, |_| (), |_| ()));
    assert!(is_stored(TRIANGLE, |_| (), |network| network.run(COMMIT_DEFERRED)));
}

#[test]
fn a_reading_that_a_cursor_or_a_receipt_counts_does_not_wait() {
    assert!(is_stored(TRIANGLE, follow, |_| ()));
    assert!(is_stored(TRIANGLE, |_| (), follow));
    assert!(is_stored(TRIANGLE, |_| (), ask_for_receipt));
}

#[test]
fn a_reading_that_few_members_have_does_not_wait() {
    assert!(is_stored(&TRIANGLE[..1], |_| (), |_| ()));
    assert!(is_stored(TRIANGLE, |_| (), |network| network.kill(0, false)));
}
