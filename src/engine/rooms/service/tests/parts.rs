//! Each part of the rooms by itself: the test calls the part and takes its events, as `Rooms` would.

use std::{iter, time::Duration};

use libp2p::{PeerId, identity::Keypair};

use super::{
    clients::{Read, Reader, SPEAKER},
    network::{Network, room},
    node::Node,
};
use crate::{
    base::model::{
        Content, MessageId, Timestamp,
        cursor::Place,
        post::{Appended, Origin, Post},
    },
    engine::{
        api::{Answer, Refusal, SendMode},
        rooms::{
            envelope::{self, Body, Envelope},
            service::{Rooms, membership::MemberEvent, room_log::LogEvent, shared::Shared},
        },
    },
    net::gossip::RawMessage,
};

/// Two members that have met.
fn pair() -> Network {
    fastrand::seed(1);
    Network::new(&[1 << 20; 2], &[[0, 1]], false)
}

/// A line of a run that has just begun.
fn line(author: PeerId, number: u32, shared: &Shared) -> Post {
    let place = Place { run: shared.clocks.time().bits(), number };
    let (time, body) =
        (Timestamp::from_bits(place.run + u64::from(number)), Body::text(format!("7 {number} ")));
    let envelope = Envelope { author, room: room(), nick: "bob".parse().expect("a nick"), time, body };
    shared.clocks.live_post(envelope, &place.into(), MessageId::default(), Origin::Gossip)
}

/// The number and the offset of each post that the log has appended.
fn appended(shared: &mut Shared) -> Vec<(u32, u64)> {
    let describe = |event| match event {
        LogEvent::Appended { appended, .. } => {
            (appended.post.place.number, appended.offset.expect("an offset"))
        }
        _ => panic!("no line was replaced"),
    };
    iter::from_fn(|| shared.log.next_log_event()).map(describe).collect()
}

#[test]
fn the_log_holds_a_line_until_the_one_before_it_has_come() {
    let (mut network, author) = (pair(), PeerId::random());
    let shared = &mut network.machines[0].node.rooms.shared;
    for (number, wanted) in [(0, vec![(0, 0)]), (2, vec![]), (1, vec![(1, 1), (2, 2)])] {
        let post = line(author, number, shared);
        shared.log.push(&room(), post, true, &shared.clocks);
        assert_eq!(appended(shared), wanted, "after line {number}");
    }
}

#[test]
fn the_readers_get_a_gap_before_the_line_behind_it() {
    let (mut network, author, mut reader) = (pair(), PeerId::random(), Reader::from_now());
    network.machines[0].follower.events = None;
    let node = &mut network.machines[0].node;
    reader.follow(node);
    node.in_rooms(|Rooms { readers, shared, .. }, cx| {
        let appended = Appended { gap: 3, offset: Some(3), ..line(author, 3, shared).into() };
        readers.deliver(&room(), appended, 4, shared, cx);
    });
    reader.read(usize::MAX);
    let wanted =
        [Read::Gap { peer: Some(author), count: 3 }, Read::Line { author: 7, index: 3, is_earlier: false }];
    assert_eq!(reader.log, wanted);
}

#[test]
fn the_membership_reports_a_neighbour_and_is_alone_only_without_the_last_one() {
    let (mut network, second) = (pair(), PeerId::random());
    let first = network.machines[1].id;
    network.machines[0].node.in_rooms(|rooms, cx| {
        let Shared { membership, clocks, .. } = &mut rooms.shared;
        membership.on_subscribed(second, membership.subscription(&room()).expect("a topic"), clocks, cx);
        assert!(matches!(membership.next_member_event(), Some(MemberEvent::Neighbour { peer, .. }) if peer == second));
        assert_eq!(membership.on_lost(&first, true, clocks), []);
        assert!(membership.has_member(&first), "the other neighbour may still reach it");
        assert_eq!(membership.on_lost(&second, true, clocks), [room()]);
        assert!(!membership.has_member(&second));
    });
}

/// Gives texts to the sending part, and returns how many it has sent, and why no more.
fn send(node: &mut Node, texts: &[&str], is_chained: bool) -> (usize, Option<Refusal>) {
    let lines = texts.iter().map(|text| (Content::Text((*text).into()), None)).collect();
    let ((asker, answer), mode) = (async_channel::bounded(1), SendMode { is_chained, ..SendMode::default() });
    node.in_rooms(|Rooms { sending, shared, .. }, cx| {
        sending.send_lines(None, lines, mode, (SPEAKER, Some(asker)), shared, cx)
    });
    let Ok(Ok(Answer::SentLines { ids, refusal, .. })) = answer.try_recv() else { panic!("no answer") };
    (ids.len(), refusal.map(|refusal| *refusal))
}

#[test]
fn sending_stops_a_chain_at_a_refused_line_and_leaves_no_number_out() {
    let mut network = pair();
    let node = &mut network.machines[0].node;
    assert!(matches!(send(node, &["a", "", "b"], false), (1, Some(Refusal::EmptyText))));
    assert!(matches!(send(node, &["c"], true), (0, None)));
    assert!(matches!(send(node, &["d"], false), (1, None)));
    assert_eq!(appended(&mut node.rooms.shared), [(0, 0), (1, 1)]);
}

#[test]
fn intake_gives_the_log_a_line_but_not_its_forged_copy() {
    let (mut network, key) = (pair(), Keypair::generate_ed25519());
    network.pause(1);
    network.machines[0].node.in_rooms(|Rooms { shared, .. }, cx| {
        let (time, topic) = (shared.clocks.time(), shared.membership.subscription(&room()).expect("a topic"));
        let (header, name) = (Place { run: time.bits(), number: 0 }.into(), room());
        let valid =
            envelope::seal_at(&key, &name, shared.membership.nick(), (time, &header), &Body::text("hi"))
                .expect("sealed");
        let mut forged = valid.clone();
        forged[valid.len() - 10] ^= 1;
        for data in [&forged, &valid] {
            let raw = RawMessage { data, topic: name.as_str().as_bytes(), ..RawMessage::default() };
            cx.mesh.publish(topic, &raw, shared.clocks.now()).expect("published");
        }
    });
    network.run(Duration::from_secs(1));
    let node = &mut network.machines[1].node;
    while let Some(bytes) = node.sockets[0].input.borrow_mut().read() {
        node.router.on_bytes(&node.sockets[0].peer, &bytes, node.now);
    }
    node.in_rooms(|Rooms { intake, shared, .. }, cx| {
        while intake.take_gossip(shared, cx) {}
        assert_eq!((cx.stats.forged, appended(shared)), (1, vec![(0, 0)]));
    });
}
