//! Who is gone, and who is typing.

use std::time::Duration;

use super::network::{Network, room};
use crate::{
    base::features,
    engine::{
        api::{Event, event_bus::EventReader, queue::Item},
        rooms::{envelope::marks, limits},
    },
};

const SECOND: Duration = Duration::from_secs(1);

/// Four members in a row, which know each other.
fn row(is_private: bool) -> Network {
    fastrand::seed(1);
    let mut network = Network::new(&[1 << 20; 4], &[[0, 1], [1, 2], [2, 3]], is_private);
    network.run(25 * SECOND);
    assert!((0..4).all(|at| members(&network, at).len() == 3));
    network
}

fn members(network: &Network, at: usize) -> Vec<usize> {
    let members = network.machines[at].node.rooms.membership().members(&room()).expect("it is there");
    (0..4).filter(|other| members.member(&network.machines[*other].id).is_some()).collect()
}

fn reader(network: &Network, at: usize) -> EventReader {
    network.machines[at].node.event_bus.subscribe(1 << 20, 9)
}

fn count(reader: &EventReader, fits: impl Fn(&Event) -> bool) -> usize {
    std::iter::from_fn(|| reader.try_recv())
        .filter(|item| matches!(item, Item::Event(event) if fits(event)))
        .count()
}

fn is_left(event: &Event) -> bool {
    matches!(event, Event::MemberLeft { .. })
}

#[test]
fn a_dead_member_is_gone_within_a_minute_also_for_those_that_were_not_connected_to_it() {
    for is_private in [false, features::PRIVATE.is_built] {
        let mut network = row(is_private);
        let first = reader(&network, 0);
        network.kill(3, true);
        network.run(50 * SECOND);
        assert_eq!([0, 1, 2].map(|at| members(&network, at)), [[1, 2], [0, 2], [0, 1]]);
        assert_eq!(count(&first, is_left), 1);
    }
}

#[test]
fn members_behind_a_dead_one_are_gone_until_it_is_back() {
    let mut network = row(false);
    network.kill(2, false);
    network.run(20 * SECOND);
    assert_eq!([0, 1, 3].map(|at| members(&network, at)), [vec![1], vec![0], vec![]]);
    network.start(2);
    network.run(25 * SECOND);
    assert!((0..4).all(|at| members(&network, at).len() == 3));
}

#[test]
fn a_member_that_asks_for_a_live_one_again_and_again_removes_nobody() {
    let mut network = row(false);
    let (readers, victim) = ([0, 1, 2].map(|at| reader(&network, at)), network.machines[3].id);
    for _ in 0..30 {
        let asker = &mut network.machines[1].node;
        assert!(asker.in_rooms(|rooms, cx| rooms.sending.publish_mark(
            &room(),
            marks::MISSING,
            &[victim],
            &mut rooms.shared,
            cx
        )));
        network.run(SECOND);
    }
    network.run(2 * limits::MISSING_WAIT);
    assert_eq!(readers.map(|reader| count(&reader, is_left)), [0; 3]);
}

#[test]
fn a_short_outage_removes_no_distant_member() {
    let mut network = row(false);
    let (last, distant) = (reader(&network, 3), network.machines[0].id);
    network.kill(2, false);
    network.run(5 * SECOND);
    network.start(2);
    network.run(40 * SECOND);
    let neighbour = network.machines[2].id;
    let is_other = |event: &Event| matches!(event, Event::MemberLeft { peer, .. } if *peer != neighbour);
    assert_eq!(count(&last, is_other), 0);
    assert!(network.machines[3].node.rooms.membership().nick_of(&distant).is_some());
}

#[test]
#[cfg(feature = "mail")]
fn typing_marks_have_a_rate_and_leave_no_trace() {
    let mut network = row(true);
    let last = reader(&network, 3);
    let is_typing = |event: &Event| matches!(event, Event::RoomTyping { nick: Some(_), .. });
    for _ in 0..10 {
        network.machines[0].node.in_rooms(|rooms, cx| rooms.send_typing(room(), cx)).expect("it is there");
        network.run(SECOND);
    }
    assert_eq!(count(&last, is_typing), 4);
    // A member that does not hold back.
    network.run(2 * SECOND);
    for _ in 0..10 {
        network.machines[0].node.in_rooms(|rooms, cx| {
            rooms.sending.publish_mark(&room(), marks::TYPING, &[], &mut rooms.shared, cx)
        });
    }
    network.run(SECOND);
    assert_eq!(count(&last, is_typing), 1);
    assert_eq!(network.machines[0].node.rooms.lines_sent(&room()), 0);
    assert!(network.machines.iter().all(|machine| machine.node.rooms.reaches()[0].1.messages == 0));
}

/// Member 0 is connected to 17 others, which are in a row. Returns one of them that is outside of its mesh.
fn wheel() -> (Network, usize) {
    fastrand::seed(1);
    let links: Vec<_> = (1..18).map(|at| [0, at]).chain((2..18).map(|at| [at - 1, at])).collect();
    let mut network = Network::new(&[1 << 20; 18], &links, false);
    network.run(25 * SECOND);
    let is_in_mesh =
        |at: &usize| network.machines[0].node.router.all_mesh().any(|id| *id == network.machines[*at].id);
    let outside = (2..17).find(|at| !is_in_mesh(at)).expect("a mesh is smaller");
    (network, outside)
}

#[test]
fn a_large_room_is_asked_for_a_dead_member_but_not_for_a_lost_connection_outside_of_the_mesh() {
    let (mut network, outside) = wheel();
    let first = &network.machines[1].node.router;
    let topic = first.find("den").expect("joined");
    let before = first.received(topic);
    network.links[outside - 1].cuts = 1;
    network.run(50 * SECOND);
    assert_eq!(network.machines[1].node.router.received(topic), before);
    let readers = [0, 1, 17].map(|at| reader(&network, at));
    network.kill(outside, true);
    network.run(50 * SECOND);
    assert_eq!(readers.map(|reader| count(&reader, is_left)), [1; 3]);
}

#[test]
fn a_member_that_is_back_at_a_crowded_neighbour_gets_what_it_has_missed() {
    let (mut network, outside) = wheel();
    network.links.iter_mut().filter(|link| link.ends.contains(&outside)).for_each(|link| link.cuts = 1);
    network.run(31 * SECOND);
    network.machines[1].speaker.backlog.extend([1; 3]);
    network.run(SECOND);
    network.links[outside - 1].cuts = 0;
    network.run(11 * SECOND);
    assert_eq!(network.machines[outside].follower.lines_of(1), [0, 1, 2]);
}
