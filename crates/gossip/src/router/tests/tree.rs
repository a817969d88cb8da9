//! Trees and their repair, and peers that take a place in a mesh for nothing.

use fastrand::Rng;

use super::*;
use crate::{
    router::tree::{MAX_AWAITED, NOTE_DELAY, NOTE_INTERVAL, SECOND_REQUEST_DELAY},
    score::IDLE_MESSAGES,
};

/// The time that warren allows a message to reach all members.
const SPREADING: Duration = Duration::from_secs(3);

/// How long a parent can delay a message, with three trips over a link.
const REPAIRED: Duration = Duration::from_millis(
    (NOTE_INTERVAL.as_millis() + NOTE_DELAY.as_millis() + limits::REQUEST_DELAY.as_millis()) as u64 + 200,
);

impl Network {
    /// All are in one topic.
    pub(super) fn of(count: usize, links: &[(usize, usize)]) -> Self {
        let mut network = Self::new(count);
        (0..count).for_each(|node| _ = network.join(node, "den"));
        links.iter().for_each(|(one, other)| _ = network.connect(*one, *other));
        network.run(Duration::from_secs(5));
        network
    }

    /// Each node has dialled five others.
    pub(super) fn sparse(count: usize) -> Self {
        let mut rng = Rng::with_seed(7);
        let mut links = Vec::new();
        for node in 0..count {
            let free = |other: &usize| *other != node && !links.contains(&(*other, node));
            let others = rng.choose_multiple((0..count).filter(free), 5);
            links.extend(others.into_iter().map(|other| (node, other)));
        }
        Self::of(count, &links)
    }

    /// 0 reaches 3 through 1 or 2. Returns the network, and the one of them that is the parent of 3.
    pub(super) fn diamond() -> (Self, usize) {
        let mut network = Self::of(4, &[(0, 1), (0, 2), (1, 3), (2, 3)]);
        network.talk(&[0], 3, Duration::from_secs(3));
        let is_choked = |node: usize| {
            let router = &network.nodes[node].router;
            let key = router.find("den").expect("joined").key(author_tag(&network.nodes[0].id));
            router.peers.get(&network.nodes[3].id).expect("connected").branch.choked.contains(key)
        };
        assert_ne!(is_choked(1), is_choked(2));
        let parent = if is_choked(1) { 2 } else { 1 };
        (network, parent)
    }

    pub(super) fn say(&mut self, author: usize) -> String {
        self.said += 1;
        let text = format!("@{author} {}", self.said);
        self.publish(author, "den", &text).expect("published");
        text
    }

    /// The authors take turns. Returns the copies that arrived for each message that was shown.
    pub(super) fn talk(&mut self, authors: &[usize], rounds: usize, pause: Duration) -> f64 {
        let count = |network: &Self| {
            let copies = |node: &Node| node.router.received(node.router.find("den").expect("joined")).0;
            let shown: usize = network.nodes.iter().map(|node| node.shown.len()).sum();
            (network.nodes.iter().map(copies).sum::<u64>() as f64, shown as f64)
        };
        let before = count(self);
        for author in authors.iter().cycle().take(rounds * authors.len()) {
            self.say(*author);
            self.run(pause);
        }
        self.run(Duration::from_secs(3));
        let after = count(self);
        (after.0 - before.0) / (after.1 - before.1)
    }

    pub(super) fn has_all(&self, node: usize) -> bool {
        self.nodes[node].shown.len() == self.said
    }

    fn is_in_mesh(&self, node: usize, peer: usize) -> bool {
        self.nodes[node].router.all_mesh().any(|other| *other == self.nodes[peer].id)
    }

    /// Node 0, whose mesh the first `early` of the others have filled, and one more that has dialled it later.
    fn crowd(early: usize, network_of: fn(usize) -> u8) -> Self {
        let mut network = Self::of(early + 2, &[]);
        for node in 1..=early + 1 {
            network.connect(node, 0);
            let id = network.nodes[node].id;
            network.nodes[0].router.on_address(&id, [198, 18, network_of(node), 1].into());
            network.run(Duration::from_secs(3));
        }
        network
    }
}

#[test]
fn a_message_arrives_about_once_and_as_early_as_over_the_whole_mesh() {
    let (mut network, authors) = (Network::sparse(30), [0, 7, 19]);
    assert!(network.talk(&authors, 1, Duration::from_millis(300)) > 3.0, "the first ones find the paths");
    let copies = network.talk(&authors, 10, Duration::from_millis(100));
    assert!((1.0..1.2).contains(&copies), "{copies}");
    let text = network.say(7);
    network.run(3 * network.latency + Duration::from_millis(1));
    assert!((0..30).all(|node| node == 7 || network.texts(node).contains(&&*text)));
}

#[test]
fn a_burst_cuts_nobody_off() {
    let mut network = Network::sparse(30);
    network.talk(&[0], 60, Duration::from_millis(3));
    network.say(0);
    network.run(5 * network.latency);
    assert!((1..30).all(|node| network.has_all(node)));
}

#[test]
fn other_programs_get_each_message_whole_and_no_notes() {
    let mut network = Network::new(4);
    network.nodes[3].is_plain = true;
    (0..4).for_each(|node| _ = network.join(node, "den"));
    [(0, 1), (0, 2), (1, 3), (2, 3)].iter().for_each(|(one, other)| _ = network.connect(*one, *other));
    network.run(Duration::from_secs(5));
    network.talk(&[0], 20, Duration::from_secs(1));
    let router = &network.nodes[3].router;
    assert_eq!(router.received(router.find("den").expect("joined")).0, 40);
    assert!(router.peers.values().all(|peer| !peer.branch.supports_notes), "a note would have shown it");
}

#[test]
fn a_parent_that_disconnects_is_replaced_at_once() {
    let (mut network, parent) = Network::diamond();
    network.disconnect(parent + 1, 1);
    network.say(0);
    network.run(2 * network.latency + Duration::from_millis(1));
    assert!(network.has_all(3));
}

#[test]
fn a_parent_that_withholds_delays_one_message_and_is_replaced() {
    let (mut network, parent) = Network::diamond();
    network.nodes[parent].withholds = true;
    network.say(0);
    network.run(REPAIRED);
    assert!(network.has_all(3));
    for _ in 0..3 {
        network.say(0);
        network.run(2 * network.latency + Duration::from_millis(1));
        assert!(network.has_all(3));
    }
}

/// With the 3 s that [`Network::talk`] adds, the period is 10 s.
fn send_readings(network: &mut Network, author: usize, count: usize) {
    (0..count).for_each(|_| _ = network.talk(&[author], 1, Duration::from_secs(7)));
}

#[test]
fn a_periodic_message_is_announced_late_or_with_the_next_other_message() {
    for has_command in [false, true] {
        let (mut network, parent) = Network::diamond();
        send_readings(&mut network, 0, 2);
        network.nodes[parent].withholds = true;
        network.say(0);
        network.run(REPAIRED);
        assert!(!network.has_all(3));
        if has_command {
            network.say(0);
        }
        network.run(if has_command { REPAIRED } else { limits::MAX_NOTE_DEFERRAL - NOTE_INTERVAL });
        assert!(network.has_all(3), "{has_command}");
    }
}

#[test]
fn members_that_depend_on_announcements_get_periodic_messages_as_soon_as_others() {
    let mut network = Network::of(25, &Vec::from_iter((1..25).map(|leaf| (leaf, 0))));
    for _ in 0..6 {
        network.talk(&[1], 1, Duration::ZERO);
        assert!((2..25).all(|node| network.has_all(node)));
        network.run(Duration::from_secs(7));
    }
}

#[test]
fn a_peer_that_announces_and_does_not_answer_delays_little() {
    let (mut network, parent) = Network::diamond();
    network.nodes[parent].withholds = true;
    let text = network.say(0);
    let (mut control, mut rpc) = (Vec::new(), Vec::new());
    wire::write_notes(&mut control, Note::Have, "den", [short_id(&message_id(text.as_bytes()))].into_iter());
    wire::write_rpc(&mut rpc, &[], &control);
    let liar = network.nodes[parent].id;
    network.nodes[3].router.on_bytes(&liar, &rpc, network.now);
    network.run(REPAIRED + SECOND_REQUEST_DELAY - limits::REQUEST_DELAY);
    assert!(network.has_all(3));
}

#[test]
fn a_flood_loses_nothing_when_a_parent_begins_to_withhold() {
    let (mut network, parent) = Network::diamond();
    network.talk(&[0], 100, Duration::from_millis(1));
    network.nodes[parent].withholds = true;
    network.talk(&[0], 4 * MAX_AWAITED, Duration::from_micros(200));
    assert!(network.has_all(3));
}

#[test]
fn announcements_and_chokes_without_end_take_bounded_memory() {
    let mut network = Network::of(2, &[(0, 1)]);
    let peer = network.nodes[1].id;
    for (note, start) in [Note::Have, Note::Choke].into_iter().cycle().zip(0..40) {
        let (mut control, mut rpc) = (Vec::new(), Vec::new());
        wire::write_notes(&mut control, note, "den", start * 1000..start * 1000 + 1000);
        wire::write_rpc(&mut rpc, &[], &control);
        let router = &mut network.nodes[0].router;
        router.on_bytes(&peer, &rpc, network.now);
        let branch = &router.peers.get(&peer).expect("connected").branch;
        assert!(branch.awaited.len() <= MAX_AWAITED && router.requested_keys.len() <= limits::WANTED_OF_PEER);
    }
    network.run(Duration::from_secs(60));
    let router = &network.nodes[0].router;
    assert!(router.peers.get(&peer).expect("connected").branch.awaited.is_empty());
    assert!(router.next_timeout().is_none_or(|next| next > network.now + Duration::from_secs(60)));
}

#[test]
fn neighbours_confirm_a_message_that_a_history_has_brought_if_gossip_brings_it_to_them() {
    let mut network = Network::full(12, &["den"]);
    let text = network.say(0);
    let ids = [message_id(text.as_bytes()), message_id(b"only in a history")];
    for (id, is_lacking) in ids.iter().zip([false, true]) {
        network.nodes[1].router.on_recovered(&id_of(0), TopicId::FIRST, id);
        // As one that is known, it is not accepted again.
        network.nodes[1].withholds = true;
        network.run(SPREADING);
        let router = &mut network.nodes[1].router;
        assert!((2..12).all(|peer| router.take_unconfirmed(&id_of(peer), TopicId::FIRST) == is_lacking));
    }
}

#[test]
fn nothing_is_lost_while_a_fifth_of_the_nodes_die_without_a_word() {
    let mut network = Network::sparse(30);
    network.talk(&[0], 3, Duration::from_secs(1));
    for dead in 24..30 {
        network.links.iter_mut().for_each(|link| link.is_alive &= !link.ends.contains(&dead));
        network.talk(&[0], 5, Duration::from_millis(50));
    }
    assert!((1..24).all(|node| network.has_all(node)));
}

#[test]
fn members_outside_of_all_meshes_learn_of_each_message() {
    let links: Vec<(usize, usize)> = (1..25).map(|leaf| (leaf, 0)).collect();
    let mut network = Network::of(25, &links);
    network.talk(&[1], 20, Duration::from_millis(700));
    assert!((2..25).all(|node| network.has_all(node)));
}

#[test]
fn peers_that_forward_nothing_keep_nobody_out_of_a_mesh() {
    let high = limits::MESH[2];
    let mut network = Network::crowd(high, |node| node as u8);
    // In a quiet room they have done nothing wrong.
    network.run(Duration::from_secs(600));
    assert!((1..=high).all(|node| network.is_in_mesh(0, node)) && !network.is_in_mesh(0, high + 1));
    // It has to wait until it may graft again.
    network.talk(&[high + 1], 3 * usize::from(IDLE_MESSAGES), limits::PRUNE_BACKOFF / 50);
    assert!(network.is_in_mesh(0, high + 1));
    assert!((1..=high).all(|node| network.has_all(node)), "they may have no other neighbour");
}

#[test]
fn peers_at_one_address_keep_nobody_out_of_a_mesh_and_lose_nothing_among_themselves() {
    let high = limits::MESH[2];
    let network = Network::crowd(high, |node| u8::from(node > limits::MESH[2]));
    assert!(network.is_in_mesh(0, high + 1));

    let mut homes = Network::crowd(high - 1, |_| 0);
    homes.talk(&[1, 2], 2 * usize::from(IDLE_MESSAGES), Duration::from_millis(200));
    assert!((1..=high).all(|node| homes.is_in_mesh(0, node)) && homes.has_all(high));
    let now = homes.now;
    assert!(homes.nodes[0].router.peers.values_mut().all(|peer| peer.score.value(now) == 0.0));
}

#[test]
fn meshes_follow_the_degree_and_still_reach_everybody() {
    for degree in limits::MESH_DEGREES {
        let (mut network, sizes) = (Network::new(20), limits::mesh_sizes(degree));
        for node in 0..20 {
            network.nodes[node].router = Router::new(node as u64, network.now).with_mesh_sizes(sizes);
            network.join(node, "den");
            (0..node).for_each(|other| _ = network.connect(node, other));
        }
        network.run(Duration::from_secs(70));
        let meshes: Vec<usize> = (0..20).map(|node| network.mesh(node, "den")).collect();
        // The last ones may find the meshes of all others full.
        assert!(meshes.iter().all(|mesh| *mesh <= degree + 3), "{meshes:?}");
        assert!((degree - 1..=degree + 3).contains(&(meshes.iter().sum::<usize>() / 20)), "{meshes:?}");
        network.talk(&[0], 3, Duration::from_secs(1));
        assert!((1..20).all(|node| network.has_all(node)), "{degree}");
    }
}

/// The IDs that node 0 offers in what it is about to send.
fn offered(network: &mut Network) -> usize {
    network.poll(0);
    let mut count = 0;
    for (_, bytes) in network.links.iter().flat_map(|link| &link.bytes).flatten() {
        let mut bytes = &bytes[..];
        while let Ok(Some(rpc)) = wire::next_rpc(&mut bytes, limits::GOSSIP_RPC_BYTES) {
            for control in wire::controls(Fields::read(rpc).expect("an RPC")) {
                if let wire::ControlMessage::IHave(_, ids) = control {
                    count += ids.count();
                }
            }
        }
    }
    count
}

#[test]
fn only_a_peer_of_the_mesh_is_offered_everything_when_it_is_back() {
    let mut network = Network::full(16, &["den"]);
    network.talk(&[1], 5, Duration::from_millis(100));
    for (is_in_mesh, count) in [(false, 0), (true, 5)] {
        let peer = (1..16).find(|peer| network.is_in_mesh(0, *peer) == is_in_mesh).expect("such a peer");
        let link = network.links.iter().position(|link| link.ends == [peer, 0]).expect("a link");
        (0..2).for_each(|end| network.disconnect(link, end));
        assert_eq!(network.nodes[0].router.was_in_mesh(&id_of(peer)), is_in_mesh);
        network.connect(peer, 0);
        assert_eq!(offered(&mut network), count);
    }
}

#[test]
fn another_program_is_offered_what_it_missed_between_subscribing_and_grafting() {
    let mut network = Network::full(6, &["den"]);
    network.publish(1, "den", "before the connection").expect("published");
    network.run(Duration::from_secs(1));
    let stranger = id_of(6);
    let link = network.links.len();
    network.links.push(Link { ends: [0, 6], is_alive: true, is_open: [true; 2], bytes: Default::default() });
    let send = |network: &mut Network, subscriptions: &[u8], control: &[u8]| {
        let mut bytes = Vec::new();
        wire::write_rpc(&mut bytes, subscriptions, control);
        network.nodes[0].router.on_bytes(&stranger, &bytes, network.now);
    };
    network.nodes[0].router.on_connected(stranger, connection(link), false, network.now);
    let mut subscription = Vec::new();
    wire::write_subscription(&mut subscription, true, "den");
    send(&mut network, &subscription, &[]);

    network.publish(1, "den", "early").expect("published");
    network.poll(1);
    let to_first_node = network.links.iter_mut().find(|link| link.ends == [1, 0]).expect("a link");
    for (_, bytes) in std::mem::take(&mut to_first_node.bytes[1]) {
        network.nodes[0].router.on_bytes(&id_of(1), &bytes, network.now);
    }
    assert_eq!((offered(&mut network), network.texts(0)), (0, vec!["before the connection", "early"]));

    let mut graft = Vec::new();
    wire::write_graft(&mut graft, "den");
    send(&mut network, &[], &graft);
    assert_eq!(offered(&mut network), 1);
}

#[test]
fn a_connection_without_gossip_costs_only_what_was_sent_into_it() {
    let (mut network, peer, moment) = (Network::of(2, &[(0, 1)]), id_of(1), Duration::from_millis(100));
    network.talk(&[0], 5, moment);
    network.links.push(Link { ends: [0, 1], is_alive: false, is_open: [true; 2], bytes: Default::default() });
    network.nodes[0].router.on_connected(peer, connection(1), false, network.now);
    network.say(0);
    network.run(moment);
    assert!(!network.has_all(1));
    network.nodes[0].router.on_stream_lost(&peer, connection(1), true);
    assert_eq!(offered(&mut network), 1);
    network.run(moment);
    assert!(network.has_all(1));
}

#[test]
fn a_peer_counts_as_heard_until_the_next_message_of_this_node() {
    let mut network = Network::of(2, &[(0, 1)]);
    for (author, is_heard) in [(0, false), (1, true), (0, false)] {
        network.talk(&[author], 1, Duration::ZERO);
        assert_eq!(network.nodes[0].router.is_heard(&id_of(1)), is_heard);
    }
}
