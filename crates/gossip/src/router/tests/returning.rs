//! What another implementation gets when it is back after the loss of a connection.

use super::*;

impl Network {
    /// Node 1 is the other implementation, and link 0 connects it to node 0.
    fn with_other_program(links: &[(usize, usize)]) -> Self {
        let mut network = Network::new(3);
        network.nodes[1].is_plain = true;
        (0..3).for_each(|node| _ = network.join(node, "den"));
        network.connect(0, 1);
        links.iter().for_each(|(one, other)| _ = network.connect(*one, *other));
        network.run(Duration::from_secs(5));
        network
    }

    /// Replaces link 0 with one on which no request of node 1 arrives in time.
    fn reconnect(&mut self) {
        self.delay = Box::new(|from, _| if from == 1 { limits::OFFER_AGAIN } else { Duration::ZERO });
        self.disconnect(0, 0);
        self.connect(0, 1);
        self.run(Duration::from_secs(1));
    }
}

#[test]
fn it_gets_the_latest_messages_in_order_without_asking() {
    let fitting = limits::ANSWER_BYTES / TEXT_BYTES - 1;
    for count in [3, fitting + 5] {
        let mut network = Network::with_other_program(&[]);
        network.links[0].is_alive = false;
        for number in 0..count {
            network.publish(0, "den", &format!("{number:0TEXT_BYTES$}")).expect("published");
            network.run(Duration::from_millis(100));
        }
        network.reconnect();
        let numbers: Vec<usize> =
            network.texts(1).iter().map(|text| text.parse().expect("a number")).collect();
        assert_eq!(numbers, Vec::from_iter(count.saturating_sub(fitting)..count));
    }
}

#[test]
fn it_gets_none_of_its_own_messages_back() {
    let mut network = Network::with_other_program(&[(0, 2), (1, 2)]);
    network.publish(1, "den", "directly").expect("published");
    network.run(Duration::from_secs(1));
    network.links[0].is_alive = false;
    network.publish(1, "den", "@1 by way of another node").expect("published");
    network.run(Duration::from_secs(1));
    assert_eq!(network.texts(0).len(), 2);
    network.reconnect();
    let router = &network.nodes[1].router;
    assert_eq!(router.received(router.find("den").expect("joined")).0, 0);
}

#[test]
fn a_peer_that_is_shut_out_exchanges_messages_only_over_a_new_connection() {
    let mut network = Network::full(2, &["den"]);
    let peer = network.nodes[1].id;
    let now = network.now;
    network.nodes[0].router.shut_out(&peer, connection(0), now);
    // A router without receivers may refuse the message.
    let _ = network.publish(0, "den", "withheld");
    network.publish(1, "den", "ignored").expect("published");
    network.run(Duration::from_secs(5));
    assert!(network.texts(0).is_empty() && network.texts(1).is_empty());
    network.disconnect(0, 0);
    network.disconnect(0, 1);
    network.connect(0, 1);
    network.run(Duration::from_secs(5));
    network.publish(0, "den", "back").expect("published");
    network.run(Duration::from_secs(1));
    assert!(network.texts(1).contains(&"back"));
}
