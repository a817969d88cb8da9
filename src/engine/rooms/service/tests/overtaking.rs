//! A forwarder compares histories with the author while gossip waits for a slow member behind the forwarder.

use std::time::Duration;

use super::network::{Network, room};

const LINES: usize = 400;

/// The slow link carries 40 lines in this time.
const STEP: Duration = Duration::from_secs(5);

#[test]
fn a_slow_member_keeps_getting_lines_that_a_history_brought_to_its_neighbour() {
    fastrand::seed(1);
    let mut network = Network::new(&[64 << 20; 3], &[[0, 1], [1, 2]], false);
    network.links[1].rate = 32_000;
    network.machines[0].speaker.padding = 4000;
    network.machines[0].speaker.backlog.extend([1; LINES]);
    network.run(STEP);
    let (author, now) = (network.machines[0].id, network.now);
    network.machines[1].node.in_rooms(|rooms, _| rooms.shared.exchanges.request(&room(), author, now));
    let mut counts = vec![0];
    while counts.last() < Some(&LINES) {
        network.run(STEP);
        counts.push(network.machines[2].follower.log.len());
        assert!(counts.is_sorted_by(|one, next| one < next), "lines after each step: {counts:?}");
    }
    assert_eq!(network.machines[2].follower.lines_of(0), Vec::from_iter(0..LINES));
}
