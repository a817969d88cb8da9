//! What a peer may try against a node and its neighbours.

use super::*;
use crate::limits;

/// It would hold up everybody else, for as long as it likes.
#[test]
fn a_peer_that_takes_a_trickle_has_stalled() {
    let mut network = Network::full(3, &["den"]);
    let slow = network.links.iter().position(|link| link.ends == [1, 0]).expect("a link");
    network.links[slow].is_open = [false; 2];
    let (peer, text) = (network.nodes[1].id, "x".repeat(TEXT_BYTES));
    let mut sent = 0;
    for number in 0..100 {
        sent += usize::from(network.publish(0, "den", &format!("{number}{text}")).is_ok());
        network.run(Duration::from_secs(1));
        network.nodes[0].router.on_sent(&peer, connection(slow), 10, network.now);
    }
    assert!(sent >= 90, "{sent} of 100 messages were published");
    assert_eq!(network.texts(2).len(), sent);
}

/// An ID depends on the data only, so anybody can make such a copy.
#[test]
fn a_copy_with_other_fields_suppresses_nothing() {
    let mut network = Network::full(3, &["den"]);
    let (from, now) = (network.nodes[2].id, network.now);
    let copy = RawMessage { data: b"hello", topic: b"den", seqno: b"1", ..RawMessage::default() };
    network.nodes[1].router.on_bytes(&from, &copy.frame().0, now);
    assert!(network.nodes[1].router.next_received().is_none());
    network.publish(0, "den", "hello").expect("published");
    network.run(Duration::from_secs(1));
    assert_eq!(network.texts(1), ["hello"]);
}

/// Each of them may have some messages in a queue, but there is no end of keys.
#[test]
fn peers_that_come_and_go_fill_no_queue() {
    let mut network = Network::full(2, &["den"]);
    network.links[0].is_open = [false; 2];
    let (slow, now) = (network.nodes[1].id, network.now);
    let others: Vec<PeerId> = Network::new(62).nodes.iter().skip(2).map(|node| node.id).collect();
    let mut number = 0_u64;
    for (at, from) in others.iter().enumerate() {
        network.nodes[0].router.on_connected(*from, connection(1000 + at), false, now);
        for _ in 0..8 {
            number += 1;
            let data = format!("{number:09}").repeat(1500);
            let raw = RawMessage { data: data.as_bytes(), topic: b"den", ..RawMessage::default() };
            network.nodes[0].router.on_bytes(from, &raw.frame().0, now);
            let router = &mut network.nodes[0].router;
            while let Some(received) = router.next_received() {
                router.accept(received, Some(from), now);
            }
        }
        network.nodes[0].router.on_disconnected(from, connection(1000 + at), now);
        // What goes to the slow peer waits in its link.
        while let Some(action) = network.nodes[0].router.poll(now) {
            drop(action);
        }
    }
    let peer = network.nodes[0].router.peers.get_mut(&slow).expect("connected");
    let waiting = peer.queue.clear();
    assert!(waiting < 200, "{waiting} messages of 13 kB wait");
}

#[test]
fn empty_rpcs_are_not_read_for_ever() {
    let mut network = Network::full(2, &["den"]);
    let (from, now) = (network.nodes[0].id, network.now);
    let router = &mut network.nodes[1].router;
    router.on_bytes(&from, &[0; 64 * 1024], now);
    assert!(
        std::iter::from_fn(|| router.poll(now)).any(|it| matches!(it, Action::Read { is_on: false, .. }))
    );
}

#[test]
fn a_quick_peer_is_read_on() {
    let mut network = Network::full(2, &["den"]);
    let (from, now) = (network.nodes[0].id, network.now);
    let router = &mut network.nodes[1].router;
    for number in 0..20_000_u32 {
        let raw = RawMessage { data: &number.to_be_bytes(), topic: b"den", ..RawMessage::default() };
        router.on_bytes(&from, &raw.frame().0, now);
        while router.next_received().is_some() {}
    }
    assert!(!std::iter::from_fn(|| router.poll(now)).any(|it| matches!(it, Action::Read { .. })));
}

#[test]
fn a_message_is_sent_once_however_often_a_peer_asks() {
    let mut network = Network::full(2, &["den"]);
    let id = network.publish(0, "den", &"x".repeat(TEXT_BYTES)).expect("published");
    network.run(Duration::from_secs(1));
    let (from, now) = (network.nodes[1].id, network.now);
    let router = &mut network.nodes[0].router;
    let mut sent = 0;
    for _ in 0..100 {
        let (mut control, mut bytes) = (Vec::new(), Vec::new());
        wire::write_iwant(&mut control, [&id[..]; 2].into_iter());
        wire::write_rpc(&mut bytes, &[], &control);
        router.on_bytes(&from, &bytes, now);
        while let Some(action) = router.poll(now) {
            if let Action::Send { peer, connection, bytes } = action {
                sent += bytes.len();
                router.on_sent(&peer, connection, bytes.len(), now);
            }
        }
    }
    assert!(sent < TEXT_BYTES, "{sent} bytes more");
}

/// An ID of another length than ours is hashed, and so is a message's data.
#[test]
fn offering_the_data_of_a_message_as_an_id_suppresses_nothing() {
    use warren_base::protobuf::write_bytes;

    let mut network = Network::full(3, &["den"]);
    let mut entry = Vec::new();
    write_bytes(&mut entry, 1, b"den");
    write_bytes(&mut entry, 2, b"hello");
    let mut control = Vec::new();
    write_bytes(&mut control, 1, &entry);
    let mut offer = Vec::new();
    wire::write_rpc(&mut offer, &[], &control);
    let liar = network.nodes[2].id;
    network.nodes[1].router.on_bytes(&liar, &offer, network.now);

    network.publish(0, "den", "hello").expect("published");
    network.run(Duration::from_secs(1));
    assert_eq!(network.texts(1), ["hello"]);
}

#[test]
fn invented_offers_keep_no_message_away() {
    let mut network = Network::full(3, &["den"]);
    let now = network.now;
    let offer = |ids: &[MessageId]| {
        let (mut control, mut bytes) = (Vec::new(), Vec::new());
        wire::write_ihave(&mut control, "den", ids.iter());
        wire::write_rpc(&mut bytes, &[], &control);
        bytes
    };
    let [liar, honest] = [network.nodes[0].id, network.nodes[1].id];
    let router = &mut network.nodes[2].router;
    for number in 0..20_u32 {
        let ids: Vec<MessageId> =
            (0..100_u32).map(|n| message_id(&(100 * number + n).to_be_bytes())).collect();
        router.on_bytes(&liar, &offer(&ids), now);
    }
    while router.poll(now).is_some() {}
    router.on_bytes(&honest, &offer(&[message_id(b"true")]), now);
    let asked = std::iter::from_fn(|| router.poll(now))
        .any(|action| matches!(action, Action::Send { peer, .. } if peer == honest));
    assert!(asked);
}

#[test]
fn a_peer_that_comes_and_goes_is_reported_a_few_times() {
    let mut network = Network::full(2, &["den"]);
    let (from, now) = (network.nodes[0].id, network.now);
    let mut subscriptions = Vec::new();
    for number in 0..5000 {
        wire::write_subscription(&mut subscriptions, number % 2 == 1, "den");
    }
    let mut bytes = Vec::new();
    wire::write_rpc(&mut bytes, &subscriptions, &[]);
    let router = &mut network.nodes[1].router;
    router.on_bytes(&from, &bytes, now);
    let reports = std::iter::from_fn(|| router.poll(now)).filter(|it| matches!(it, Action::Report(_)));
    let count = reports.count();
    assert!((2..=2 * limits::TOPICS + 1).contains(&count), "{count} reports");
}

/// The number of a topic that was left is given to the next one.
#[test]
fn a_report_for_a_topic_that_was_left_is_dropped() {
    let mut network = Network::full(2, &["den"]);
    let (from, now) = (network.nodes[0].id, network.now);
    let (mut subscriptions, mut bytes) = (Vec::new(), Vec::new());
    wire::write_subscription(&mut subscriptions, false, "den");
    wire::write_subscription(&mut subscriptions, true, "den");
    wire::write_rpc(&mut bytes, &subscriptions, &[]);
    let router = &mut network.nodes[1].router;
    router.on_bytes(&from, &bytes, now);
    router.unsubscribe(router.find("den").expect("joined"), now);
    router.subscribe("attic", now);
    assert!(!std::iter::from_fn(|| router.poll(now)).any(|action| matches!(action, Action::Report(_))));
}

/// Nobody but this node chooses whom it dials.
#[test]
fn peers_that_dial_a_node_do_not_have_its_mesh_to_themselves() {
    let mut network = Network::new(15);
    for node in 0..15 {
        network.join(node, "den");
    }
    for other in 2..15 {
        network.connect(other, usize::from(other >= 10));
    }
    network.run(Duration::from_secs(10));
    network.connect(0, 1);
    network.run(Duration::from_secs(10));
    let router = &network.nodes[0].router;
    let topic = router.find("den").expect("joined");
    assert!(router.mesh(topic).any(|peer| *peer == network.nodes[1].id));
}
