//! Routers with other settings than the defaults.

use super::*;

const MIB: usize = 1024 * 1024;

impl Network {
    fn configured(count: usize, config: &Config) -> Self {
        let mut network = Network::new(count);
        for (seed, node) in (0..).zip(&mut network.nodes) {
            node.router = config.build_router(seed, network.now).expect("valid settings");
        }
        network
    }

    /// The nodes are in one topic, and each is connected to the one before it.
    fn chain(count: usize, config: &Config) -> Self {
        let mut network = Network::configured(count, config);
        for node in 0..count {
            network.join(node, "den");
            if node > 0 {
                network.connect(node - 1, node);
            }
        }
        network.run(Duration::from_secs(5));
        network
    }

    fn join_all(&mut self, node: usize, names: &[String]) {
        for name in names {
            self.join(node, name);
        }
    }

    /// Counts the GRAFTs that are on their way.
    fn grafts(&self) -> usize {
        let mut count = 0;
        for (_, bytes) in self.links.iter().flat_map(|link| &link.bytes).flatten() {
            let mut bytes = &bytes[..];
            while let Ok(Some(rpc)) = wire::next_rpc(&mut bytes, usize::MAX) {
                let controls = wire::controls(Fields(rpc));
                count += controls.filter(|control| matches!(control, wire::ControlMessage::Graft(_))).count();
            }
        }
        count
    }
}

fn topic_names(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{number:0100}")).collect()
}

fn large_messages() -> Config {
    Config::default().max_rpc_bytes(MIB).cache_bytes(8 * MIB)
}

/// A text that just fits into an RPC of 1 MiB.
fn large_text(number: usize) -> String {
    number.to_string().repeat(MIB - 13)
}

#[test]
fn messages_are_forwarded_in_each_of_many_topics() {
    for count in [1, 200, limits::MAX_TOPICS] {
        let names = topic_names(count);
        let mut network = Network::configured(3, &Config::default().max_topics(count));
        for node in 0..3 {
            network.join_all(node, &names);
        }
        assert_eq!(network.nodes[0].router.subscribe("one more", network.now), None);
        network.connect(0, 1);
        network.connect(1, 2);
        network.run(Duration::from_secs(1));
        for name in &names {
            network.publish(0, name, "hello").expect("published");
            network.run(Duration::from_millis(1));
        }
        network.run(Duration::from_millis(50));
        assert!(network.nodes[2].shown.iter().map(|(topic, _)| topic).eq(&names), "{count} topics");
    }
}

#[test]
fn a_node_that_joins_many_topics_late_grafts_its_peer_in_all_of_them() {
    let names = topic_names(limits::MAX_TOPICS);
    let mut network = Network::configured(2, &Config::default().max_topics(names.len()));
    network.join_all(0, &names);
    network.connect(0, 1);
    network.run(Duration::from_secs(5));
    network.join_all(1, &names);
    network.poll(1);
    assert_eq!(network.grafts(), names.len());
}

#[test]
fn a_peer_can_leave_many_topics_and_join_them_again_at_once() {
    let names = topic_names(200);
    let mut network = Network::configured(2, &Config::default().max_topics(200));
    network.join_all(0, &names);
    network.join_all(1, &names);
    network.connect(0, 1);
    network.run(Duration::from_secs(5));
    for name in &names {
        let router = &mut network.nodes[1].router;
        router.unsubscribe(router.find(name).expect("joined"), network.now);
    }
    network.run(Duration::from_millis(100));
    assert!(names.iter().all(|name| network.publish(0, name, "hello") == Err(PublishError::NoPeers)));
    network.join_all(1, &names);
    network.run(Duration::from_millis(100));
    assert!(names.iter().all(|name| network.publish(0, name, "hello").is_ok()));
    network.run(Duration::from_millis(100));
    assert_eq!(network.texts(1).len(), names.len());
}

#[test]
fn meshes_settle_at_the_configured_sizes() {
    for (low, target, high) in [(1, 2, 5), (5, 5, 5), (10, 12, 16)] {
        let mut network = Network::configured(24, &Config::default().mesh_sizes(low, target, high));
        for node in 0..24 {
            network.join(node, "den");
            for other in 0..node {
                network.connect(node, other);
            }
        }
        network.run(Duration::from_secs(70));
        let meshes: Vec<usize> = (0..24).map(|node| network.mesh(node, "den")).collect();
        assert!(meshes.iter().all(|mesh| *mesh <= high), "{meshes:?}");
        // The last nodes may find the meshes of all others full.
        assert!(meshes.iter().filter(|mesh| **mesh >= low).count() >= 18, "{meshes:?}");
        network.talk(&[0], 3, Duration::from_secs(1));
        assert!((1..24).all(|node| network.has_all(node)), "{meshes:?}");
    }
}

#[test]
fn only_a_router_for_signed_messages_accepts_a_signature() {
    for is_signed in [false, true] {
        let mut network = Network::chain(3, &Config::default().signed(is_signed));
        let raw = RawMessage { data: b"hello", topic: b"den", signature: b"mine", ..RawMessage::default() };
        network.nodes[0].router.publish(TopicId::FIRST, &raw, network.now).expect("published");
        network.run(Duration::from_secs(1));
        assert_eq!(network.texts(2).len(), usize::from(is_signed));
    }
}

#[test]
fn a_message_arrives_only_if_it_fits_into_the_largest_rpc() {
    let mut network = Network::chain(3, &large_messages());
    network.publish(0, "den", &(large_text(1) + "x")).expect("published");
    network.run(Duration::from_secs(1));
    network.publish(0, "den", &large_text(2)).expect("published");
    network.run(Duration::from_secs(1));
    assert!(network.texts(2) == [large_text(2)]);
}

#[test]
fn a_few_large_messages_do_not_overflow_a_queue() {
    let mut network = Network::chain(3, &large_messages());
    network.links[1].is_open = [false; 2];
    for number in 0..5 {
        network.publish(0, "den", &large_text(number)).expect("published");
        network.run(Duration::from_millis(100));
    }
    assert!(!network.nodes[1].router.is_peer_stalled(&id_of(2)));
}

#[test]
fn large_messages_that_were_lost_with_a_connection_are_sent_again() {
    let mut network = Network::chain(2, &large_messages());
    network.links[0].is_alive = false;
    for number in 0..3 {
        network.publish(0, "den", &large_text(number)).expect("published");
        network.run(Duration::from_millis(100));
    }
    network.disconnect(0, 0);
    network.connect(0, 1);
    network.run(Duration::from_secs(1));
    assert_eq!(network.texts(1).len(), 3);
}

#[test]
fn the_cache_fills_up_to_its_configured_size() {
    for size in [MIB / 4, 2 * MIB] {
        let mut network = Network::chain(2, &Config::default().cache_bytes(size));
        for number in 0..150 {
            network.publish(0, "den", &format!("{number:0TEXT_BYTES$}")).expect("published");
            network.run(Duration::from_millis(10));
        }
        let cached: usize = network.nodes[0].router.store.iter().map(|entry| entry.message.size()).sum();
        assert!((size - 2 * TEXT_BYTES..=size).contains(&cached), "{cached} of {size} bytes");
    }
}

#[test]
fn a_queue_has_room_for_each_peer_of_a_mesh_that_is_enlarged_later() {
    let now = Instant::now();
    for config in [Config::default(), large_messages()] {
        for degree in [2, 5, 9] {
            let [target, low, high] = limits::mesh_sizes(degree);
            let router = Router::from_config(&config, 0, now).with_mesh_sizes([target, low, high]);
            let expected = config.clone().mesh_sizes(low, target, high).bounds().queue_bytes;
            assert_eq!(router.bounds.queue_bytes, expected, "degree {degree}");
        }
    }
}
