//! Members whose clocks differ are live for each other, also without a connection between them.

use std::time::Duration;

use super::network::{Network, room};
use crate::{base::features, engine::rooms::envelope::Body};

const SECOND: Duration = Duration::from_secs(1);
const YEAR: u32 = 365 * 24;

fn set_clock(network: &mut Network, at: usize, hours: u32) {
    network.machines[at].skew = 3600 * hours * SECOND;
}

/// Four members in a row, which have started with their clocks so many hours ahead.
fn row(hours: [u32; 4], is_private: bool) -> Network {
    fastrand::seed(1);
    let mut network = Network::new(&[1 << 20; 4], &[[0, 1], [1, 2], [2, 3]], is_private);
    (0..4).for_each(|at| network.kill(at, false));
    network.run(2 * SECOND);
    for (at, hours) in hours.into_iter().enumerate() {
        set_clock(&mut network, at, hours);
        network.start(at);
    }
    network.run(70 * SECOND);
    network
}

fn members(network: &Network, at: usize) -> usize {
    network.machines[at].node.rooms.membership().members(&room()).expect("it is there").len()
}

/// Whether all others take an announcement of a member for new.
fn is_live(network: &mut Network, at: usize) -> bool {
    let here = Body::Here(Vec::new(), Vec::new());
    let (sealed, _) = network.machines[at]
        .node
        .in_rooms(|rooms, cx| rooms.sending.publish(&room(), &here, &mut rooms.shared, cx))
        .expect("sent");
    network.run(2 * SECOND);
    let author = network.machines[at].id;
    network
        .machines
        .iter()
        .all(|other| other.id == author || other.node.rooms.intake.has_seen(&author, sealed.time))
}

#[test]
fn members_with_wrong_clocks_are_listed_until_they_die_and_the_questions_end() {
    for hours in [[0, 1, 1, 1], [0, 0, 0, YEAR], [0, 8, YEAR, 2 * YEAR], [YEAR, 0, 8, 1]] {
        for is_private in [false, features::PRIVATE.is_built] {
            let mut network = row(hours, is_private);
            assert_eq!([0, 1, 2, 3].map(|at| members(&network, at)), [3; 4], "{hours:?} {is_private}");
            assert!((0..4).all(|at| is_live(&mut network, at)), "{hours:?}");
            for rooms in network.machines.iter().map(|machine| &machine.node.rooms) {
                assert!(rooms.membership().echoes().encode(&room(), network.now).is_empty());
                assert!(!rooms.membership().is_announcement_due(network.now + 60 * SECOND));
            }
            network.kill(3, false);
            network.run(30 * SECOND);
            assert_eq!([0, 1, 2].map(|at| members(&network, at)), [2; 3], "{hours:?}");
        }
    }
}

#[test]
fn two_members_whose_clocks_are_set_back_become_live_again() {
    let mut network = row([YEAR; 4], false);
    for at in [0, 3] {
        set_clock(&mut network, at, 100);
    }
    network.run(SECOND);
    assert!(!is_live(&mut network, 0) && !is_live(&mut network, 3), "each looks like a replay");
    network.run(60 * SECOND);
    assert!((0..4).all(|at| is_live(&mut network, at)));
}
