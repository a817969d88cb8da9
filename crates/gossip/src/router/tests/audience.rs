//! Topics whose messages only certain peers may get.

use super::*;
use crate::message::short_id;

fn set_audience(network: &mut Network, node: usize, audience: Option<&[usize]>) {
    let topic = network.join(node, "den");
    let audience = audience.map(|nodes| nodes.iter().copied().map(id_of).collect());
    crate::router::audience::set_audience(&mut network.nodes[node].router, topic, audience, network.now);
}

#[test]
fn a_barred_peer_is_heard_and_gets_nothing_until_it_is_let_in() {
    let mut network = Network::full(3, &["den"]);
    for node in [0, 1] {
        set_audience(&mut network, node, Some(&[0, 1]));
    }
    // A new connection repeats the subscription and the GRAFT.
    network.connect(2, 0);
    network.run(Duration::from_secs(1));
    network.publish(0, "den", "secret").expect("published");
    network.publish(2, "den", "knock").expect("published");
    network.run(Duration::from_secs(60));
    assert_eq!(network.texts(1), ["secret", "knock"]);
    assert!(network.texts(2).is_empty());

    set_audience(&mut network, 0, None);
    network.publish(0, "den", "welcome").expect("published");
    network.run(Duration::from_secs(1));
    assert_eq!(network.texts(2), ["welcome"]);
}

#[test]
fn a_barred_peer_cannot_request_a_message() {
    let mut network = Network::full(3, &["den"]);
    for node in [0, 1] {
        set_audience(&mut network, node, Some(&[0, 1]));
    }
    let id = network.publish(0, "den", "secret").expect("published");
    let mut control = Vec::new();
    wire::write_iwant(&mut control, [&id[..]].into_iter());
    wire::write_notes(&mut control, Note::Want, "den", [short_id(&id)].into_iter());
    let mut rpc = Vec::new();
    wire::write_rpc(&mut rpc, &[], &control);
    network.nodes[0].router.on_bytes(&id_of(2), &rpc, network.now);
    network.run(Duration::from_secs(5));
    assert!(network.texts(2).is_empty());
}
