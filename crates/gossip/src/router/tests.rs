//! Routers that are connected by simulated links. Time is virtual.

mod audience;
mod config;
mod hostile;
mod pace;
mod returning;
mod spares;
mod tree;

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use proptest::prelude::*;

use super::*;
use crate::message::message_id;

/// The longest text that warren publishes.
const TEXT_BYTES: usize = 16 * 1024;

/// A network in which bytes take a while, and may get lost with their connection.
struct Network {
    now: Instant,
    nodes: Vec<Node>,
    /// Connections: both ends, and whether bytes still pass.
    links: Vec<Link>,
    latency: Duration,
    /// How much longer than that the next bytes take from one node to another.
    delay: Box<dyn FnMut(usize, usize) -> Duration>,
    said: usize,
}

struct Node {
    id: PeerId,
    router: Router,
    /// It changes when the node is restarted.
    program: String,
    /// Messages shown, by topic and text.
    shown: Vec<(String, String)>,
    /// When each of them was shown.
    times: Vec<Instant>,
    subscribed: Vec<(PeerId, String)>,
    /// It forwards nothing.
    withholds: bool,
    /// It stands for another program: the word that notes are known passes its links in neither direction.
    is_plain: bool,
}

struct Link {
    ends: [usize; 2],
    is_alive: bool,
    /// Whether the ends take what is sent: a slow peer does not.
    is_open: [bool; 2],
    /// On their way to either end, with the time of arrival.
    bytes: [VecDeque<(Instant, Vec<u8>)>; 2],
}

impl Network {
    fn new(count: usize) -> Self {
        let now = Instant::now();
        let node = |number: usize| {
            let id = id_of(number);
            let router = Router::new(number as u64, now);
            let program = format!("warren {number}");
            Node {
                id,
                router,
                program,
                shown: Vec::new(),
                times: Vec::new(),
                subscribed: Vec::new(),
                withholds: false,
                is_plain: false,
            }
        };
        let nodes = (0..count).map(node).collect();
        Network {
            now,
            nodes,
            links: Vec::new(),
            latency: Duration::from_millis(20),
            delay: Box::new(|_, _| Duration::ZERO),
            said: 0,
        }
    }

    /// Every node is in these topics, and connected to every other.
    fn full(count: usize, topics: &[&str]) -> Self {
        let mut network = Self::new(count);
        for one in 0..count {
            for topic in topics {
                network.join(one, topic);
            }
            for other in 0..one {
                network.connect(one, other);
            }
        }
        network.run(Duration::from_secs(5));
        network
    }

    fn join(&mut self, node: usize, topic: &str) -> TopicId {
        self.nodes[node].router.subscribe(topic, self.now).expect("room for a topic")
    }

    fn connect(&mut self, one: usize, other: usize) -> usize {
        let (link, ends) = (self.links.len(), [one, other]);
        self.links.push(Link { ends, is_alive: true, is_open: [true; 2], bytes: Default::default() });
        for (end, peer) in [(0, 1), (1, 0)] {
            let (peer, program) = (self.nodes[ends[peer]].id, self.nodes[ends[peer]].program.clone());
            let router = &mut self.nodes[ends[end]].router;
            router.on_connected(peer, connection(link), end == 0, self.now);
            router.on_program(&peer, connection(link), &program);
        }
        link
    }

    /// An end notices that a connection has ended.
    fn disconnect(&mut self, link: usize, end: usize) {
        self.links[link].is_alive = false;
        let ends = self.links[link].ends;
        let peer = self.nodes[ends[1 - end]].id;
        self.nodes[ends[end]].router.on_disconnected(&peer, connection(link), self.now);
    }

    fn publish(&mut self, node: usize, topic: &str, text: &str) -> Result<MessageId, PublishError> {
        let router = &mut self.nodes[node].router;
        let id = router.find(topic).expect("joined");
        let raw = RawMessage { data: text.as_bytes(), topic: topic.as_bytes(), ..RawMessage::default() };
        router.publish(id, &raw, self.now)
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            (0..self.nodes.len()).for_each(|node| self.poll(node));
            let arrivals = self.links.iter().flat_map(|link| &link.bytes).filter_map(|bytes| bytes.front());
            let timeouts = self.nodes.iter().filter_map(|node| node.router.next_timeout());
            let next =
                arrivals.map(|(at, _)| *at).chain(timeouts).min().map_or(end, |next| next.max(self.now));
            if next >= end {
                self.now = end;
                return;
            }
            self.now = next;
            self.deliver();
        }
    }

    /// Hands over what has arrived.
    fn deliver(&mut self) {
        for link in &mut self.links {
            for end in [0, 1] {
                while link.bytes[end].front().is_some_and(|(at, _)| *at <= self.now) {
                    let Some((_, mut bytes)) = link.bytes[end].pop_front() else { break };
                    if link.ends.iter().any(|node| self.nodes[*node].is_plain) {
                        let mut word = Vec::new();
                        wire::write_knows_notes(&mut word);
                        while let Some(at) = bytes.windows(word.len()).position(|other| other == word) {
                            // An unknown tag.
                            bytes[at + 1] ^= 1;
                        }
                    }
                    if link.is_alive {
                        let from = self.nodes[link.ends[1 - end]].id;
                        self.nodes[link.ends[end]].router.on_bytes(&from, &bytes, self.now);
                    }
                }
            }
        }
    }

    fn poll(&mut self, at: usize) {
        let (node, now) = (&mut self.nodes[at], self.now);
        while let Some(action) = node.router.poll(now) {
            match action {
                Action::Send { peer, connection: id, bytes } => {
                    let Some(number) = (0..self.links.len()).find(|link| connection(*link) == id) else {
                        panic!("an unknown connection")
                    };
                    let link = &mut self.links[number];
                    let to = usize::from(link.ends[0] == at);
                    if link.is_open[to] {
                        node.router.on_sent(&peer, id, bytes.len(), now);
                    }
                    link.bytes[to].push_back((now + self.latency + (self.delay)(at, link.ends[to]), bytes));
                }
                Action::Read { .. } => {}
                Action::Report(Event::Received) => {
                    while let Some(received) = node.router.next_received() {
                        let topic = node.router.name(received.topic).expect("joined").to_owned();
                        let text = String::from_utf8_lossy(received.message.data()).into_owned();
                        match text.starts_with("forged") {
                            true => node.router.reject(&received, now),
                            false => {
                                // A text that begins with "@3 " is of node 3.
                                let author = text
                                    .strip_prefix('@')
                                    .and_then(|text| text.split(' ').next()?.parse().ok());
                                node.shown.push((topic, text));
                                node.times.push(now);
                                if !node.withholds {
                                    node.router.accept(received, author.map(id_of).as_ref(), now);
                                }
                            }
                        }
                    }
                }
                Action::Report(Event::Subscribed { peer, topic }) => {
                    let topic = node.router.name(topic).expect("joined").to_owned();
                    node.subscribed.push((peer, topic));
                }
                Action::Report(_) => {}
            }
        }
    }

    fn texts(&self, node: usize) -> Vec<&str> {
        self.nodes[node].shown.iter().map(|(_, text)| &**text).collect()
    }

    fn mesh(&self, node: usize, topic: &str) -> usize {
        let router = &self.nodes[node].router;
        router.find(topic).map_or(0, |topic| router.mesh(topic).count())
    }
}

fn id_of(node: usize) -> PeerId {
    PeerId::from_bytes(&[&[0, 8][..], &(node as u64).to_be_bytes()].concat()).expect("an ID")
}

fn connection(link: usize) -> ConnectionId {
    ConnectionId::new_unchecked(link)
}

#[test]
fn messages_wait_for_the_trial_of_a_further_connection_and_stay_in_order() {
    for has_gossipsub in [false, true] {
        let mut network = Network::full(2, &["den"]);
        let (link, peer) = (network.connect(0, 1), id_of(1));
        network.links[link].is_alive = has_gossipsub;
        network.nodes[0].router.set_on_trial(&peer, connection(link), true);
        network.publish(0, "den", "first").expect("published");
        network.run(Duration::from_millis(100));
        assert!(network.texts(1).is_empty());
        match has_gossipsub {
            true => network.nodes[0].router.set_on_trial(&peer, connection(link), false),
            false => network.nodes[0].router.on_stream_lost(&peer, connection(link), true),
        }
        network.publish(0, "den", "second").expect("published");
        network.run(Duration::from_millis(30));
        assert_eq!(network.texts(1), ["first", "second"]);
    }
}

#[test]
fn a_peer_that_replaces_its_stream_is_told_the_subscriptions_again() {
    let mut network = Network::full(2, &["den"]);
    let (router, now) = (&mut network.nodes[0].router, network.now);
    let is_told = [(); 2].map(|()| {
        router.on_accepted(&id_of(1));
        matches!(router.poll(now), Some(Action::Send { bytes, .. }) if bytes.windows(3).any(|part| part == b"den"))
    });
    assert_eq!(is_told, [false, true]);
}

#[test]
fn a_message_arrives_once_at_every_member_and_nowhere_else() {
    let mut network = Network::full(12, &["den"]);
    let stranger = network.nodes.len();
    network.nodes.extend(Network::new(stranger + 1).nodes.pop());
    network.join(stranger, "elsewhere");
    for node in 0..3 {
        network.connect(stranger, node);
    }
    network.run(Duration::from_secs(3));
    for number in 0..20 {
        network.publish(number % 12, "den", &format!("{number}")).expect("published");
        network.run(Duration::from_millis(50));
    }
    network.run(Duration::from_secs(10));
    for node in 0..12 {
        let expected: Vec<String> =
            (0..20).filter(|number| number % 12 != node).map(|n| n.to_string()).collect();
        assert_eq!(network.texts(node), expected, "node {node}");
    }
    assert!(network.nodes[stranger].shown.is_empty());
    assert_eq!(network.publish(stranger, "elsewhere", "alone"), Err(PublishError::NoPeers));
}

#[test]
fn meshes_reach_their_size_and_then_sleep() {
    let mut network = Network::full(30, &["den"]);
    network.run(Duration::from_secs(70));
    let [_, low, high] = limits::MESH;
    for node in 0..30 {
        let mesh = network.mesh(node, "den");
        assert!((low..=high).contains(&mesh), "node {node} has {mesh}");
        let router = &network.nodes[node].router;
        let next = router.next_timeout().expect("a time for the next greeting");
        assert!(
            next > network.now + Duration::from_secs(60),
            "an idle node sleeps: {:?}",
            next - network.now
        );
    }
}

#[test]
fn a_message_in_a_small_room_wakes_nobody_later() {
    let mut network = Network::full(3, &["den"]);
    network.run(Duration::from_secs(10));
    network.publish(0, "den", "hello").expect("published");
    network.run(Duration::from_secs(1));
    for node in &network.nodes {
        let next = node.router.next_timeout().expect("the end of the message");
        assert!(next - network.now > Duration::from_secs(100), "{:?}", next - network.now);
    }
}

#[test]
fn a_peer_that_is_back_gets_what_is_forwarded_before_the_next_heartbeat() {
    let mut network = Network::full(2, &["den"]);
    network.nodes.extend(Network::new(3).nodes.pop());
    network.join(2, "den");
    let link = network.connect(1, 2);
    network.run(Duration::from_secs(5));
    network.disconnect(link, 0);
    network.disconnect(link, 1);
    network.run(Duration::from_secs(30));
    network.connect(1, 2);
    network.run(Duration::from_millis(100));
    network.publish(0, "den", "at once").expect("published");
    network.run(Duration::from_millis(100));
    assert_eq!(network.texts(2), ["at once"]);
}

/// Its own end of the old connection is gone, the far end still has it.
#[test]
fn both_ends_speak_again_after_an_address_change() {
    let mut network = Network::full(2, &["den"]);
    network.publish(1, "den", "before").expect("published");
    network.run(Duration::from_secs(1));
    network.disconnect(0, 1);
    network.publish(1, "den", "into the dead connection").expect("published");
    network.run(Duration::from_secs(1));
    network.connect(0, 1);
    network.run(Duration::from_millis(100));
    network.publish(0, "den", "from home").expect("published");
    network.publish(1, "den", "to home").expect("published");
    network.run(Duration::from_secs(1));
    assert_eq!(network.texts(1), ["from home"]);
    assert_eq!(network.texts(0), ["before", "into the dead connection", "to home"], "it is offered again");
    network.disconnect(0, 0);
    network.publish(1, "den", "later").expect("published");
    network.run(Duration::from_secs(4));
    assert_eq!(network.texts(0).last(), Some(&"later"));
    let greeted = network.nodes[0].subscribed.len();
    assert!(greeted >= 2, "the other end is in the room again");
}

/// A peer that comes back is offered what it may lack, and has most of it.
#[test]
fn a_message_that_is_offered_again_is_received_once() {
    let mut network = Network::full(2, &["den"]);
    let count = limits::OFFER_AGAIN.as_secs() as usize;
    for number in 0..count {
        network.publish(0, "den", &number.to_string()).expect("published");
        network.run(Duration::from_secs(1));
    }
    (0..2).for_each(|end| network.disconnect(0, end));
    network.connect(0, 1);
    network.run(Duration::from_secs(1));
    assert_eq!(network.texts(1).len(), count);
}

/// The new program has no memory, and would show everything again.
#[test]
fn a_restarted_peer_is_offered_nothing_from_before() {
    let mut network = Network::full(2, &["den", "attic"]);
    network.publish(0, "den", "before").expect("published");
    network.run(Duration::from_secs(1));
    let mut again = Network::new(2).nodes.pop().expect("a node");
    again.program = "warren again".into();
    network.nodes[1] = again;
    network.join(1, "den");
    network.connect(1, 0);
    network.run(Duration::from_secs(3));
    network.publish(0, "den", "after").expect("published");
    network.run(Duration::from_secs(3));
    assert_eq!(network.texts(1), ["after"]);
    assert_eq!(network.publish(0, "attic", "left"), Err(PublishError::Away), "it may be about to join again");
    network.run(limits::PUBLISH_PATIENCE);
    assert_eq!(network.publish(0, "attic", "left"), Err(PublishError::NoPeers));
}

#[test]
fn missed_messages_arrive_in_their_order() {
    let mut network = Network::full(3, &["den"]);
    let links: Vec<usize> = (0..3).filter(|link| network.links[*link].ends.contains(&0)).collect();
    for link in links {
        (0..2).for_each(|end| network.disconnect(link, end));
    }
    for text in ["one", "two", "three"] {
        network.publish(1, "den", text).expect("published");
        network.run(Duration::from_millis(100));
    }
    network.connect(0, 1);
    network.run(Duration::from_secs(4));
    assert_eq!(network.texts(0), ["one", "two", "three"]);
}

#[test]
fn a_message_that_is_too_old_wakes_a_node_once() {
    let mut network = Network::full(2, &["den"]);
    network.publish(0, "den", "hello").expect("published");
    network.run(limits::STORE_TIME);
    let (router, now) = (&mut network.nodes[0].router, network.now);
    while router.poll(now).is_some() {}
    assert!(router.next_timeout().is_some_and(|due| due > now));
}

#[test]
fn a_copy_under_another_topic_suppresses_nothing() {
    let mut network = Network::full(2, &["den", "trap"]);
    network.publish(0, "trap", "hello").expect("published");
    network.publish(0, "den", "hello").expect("published");
    network.run(Duration::from_secs(1));
    assert_eq!(network.nodes[1].shown.len(), 2);
}

#[test]
fn a_publisher_waits_for_a_slow_peer_until_it_has_stalled() {
    let mut network = Network::full(3, &["den"]);
    // Node 1 takes nothing of what node 0 sends.
    let slow = network.links.iter().position(|link| link.ends == [1, 0]).expect("a link");
    network.links[slow].is_open = [false; 2];
    let (text, mut sent) = ("x".repeat(TEXT_BYTES), 0);
    while network.publish(0, "den", &format!("{sent}{text}")).is_ok() {
        network.run(Duration::from_millis(1));
        sent += 1;
        assert!(sent < 100, "its queue has a limit");
    }
    assert_eq!(network.publish(0, "den", "one more"), Err(PublishError::Busy));
    network.run(limits::STALLED + Duration::from_millis(100));
    network.publish(0, "den", "one more").expect("the others go on");
    network.run(Duration::from_secs(1));
    assert_eq!(network.texts(2).len(), sent + 1);
    // It wakes up, and lacks nothing that is still there.
    network.links[slow].is_open = [true; 2];
    let peer = network.nodes[1].id;
    network.nodes[0].router.on_sent(&peer, connection(slow), 2 * limits::STREAM_WINDOW, network.now);
    network.run(Duration::from_secs(5));
    assert_eq!(network.texts(1).len(), sent + 1);
}

#[test]
fn who_forwards_forged_messages_is_ignored_after_some() {
    let mut network = Network::full(2, &["den"]);
    for number in 0..3 {
        network.publish(0, "den", &format!("forged {number}")).expect("published");
        network.run(Duration::from_secs(1));
    }
    network.publish(0, "den", "honest").expect("published");
    network.run(Duration::from_secs(1));
    assert!(network.texts(1).is_empty());
}

#[test]
fn a_topic_can_be_left_and_joined_again() {
    let mut network = Network::full(3, &["den"]);
    let topic = network.nodes[0].router.find("den").expect("joined");
    network.nodes[0].router.unsubscribe(topic, network.now);
    network.run(Duration::from_secs(1));
    network.publish(1, "den", "while away").expect("published");
    network.run(Duration::from_secs(1));
    assert!(network.texts(0).is_empty());
    network.join(0, "den");
    network.run(Duration::from_secs(6));
    network.publish(1, "den", "back").expect("published");
    network.publish(0, "den", "hello").expect("published");
    network.run(Duration::from_secs(1));
    assert_eq!(network.texts(0).last(), Some(&"back"));
    assert_eq!(network.texts(2).iter().filter(|text| **text == "hello").count(), 1);
}

#[test]
fn garbage_of_a_stranger_takes_no_memory_and_is_not_read_for_ever() {
    let mut network = Network::full(2, &["den"]);
    let (from, now) = (network.nodes[0].id, network.now);
    let router = &mut network.nodes[1].router;
    let mut paused = false;
    for number in 0..2000_u64 {
        let data = number.to_be_bytes().repeat(100);
        let raw = RawMessage { data: &data, topic: b"not here", ..RawMessage::default() };
        router.on_bytes(&from, &raw.frame().0, now);
        let mut subscriptions = Vec::new();
        wire::write_subscription(&mut subscriptions, true, &format!("topic {number}"));
        let mut bytes = Vec::new();
        wire::write_rpc(&mut bytes, &subscriptions, &[]);
        router.on_bytes(&from, &bytes, now);
        while let Some(action) = router.poll(now) {
            paused |= matches!(action, Action::Read { is_on: false, .. });
        }
    }
    assert!(paused && router.next_received().is_none());
    assert_eq!(router.store.iter().count(), 0);
    let later = now + limits::GOSSIP_HEARTBEAT;
    let resumed = std::iter::from_fn(|| router.poll(later));
    assert!(resumed.into_iter().any(|action| matches!(action, Action::Read { is_on: true, .. })));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// In whatever network: every message once, in the order of its author, and never for another room.
    #[test]
    fn messages_arrive_once_and_in_their_authors_order(
        count in 3_usize..9,
        more in proptest::collection::vec((0_usize..9, 0_usize..9), 0..12),
        said in proptest::collection::vec((0_usize..9, any::<bool>(), 0_u64..30), 1..40),
    ) {
        let mut network = Network::new(count);
        for node in 0..count {
            network.join(node, "den");
            if node % 2 == 0 {
                network.join(node, "attic");
            }
            // A tree, so that everybody is reached; and some more.
            if node > 0 {
                network.connect(node, (node - 1) / 2);
            }
        }
        for (one, other) in more {
            if one < count && other < count && one != other {
                network.connect(one, other);
            }
        }
        network.run(Duration::from_secs(5));
        let mut expected = BTreeMap::<usize, Vec<String>>::new();
        for (number, (node, _, pause)) in said.into_iter().enumerate() {
            let node = node % count;
            let text = format!("{node} says {number:03}");
            prop_assert!(network.publish(node, "den", &text).is_ok());
            expected.entry(node).or_default().push(text);
            network.run(Duration::from_millis(pause));
        }
        network.run(Duration::from_secs(8));
        for node in 0..count {
            for (author, said) in expected.iter().filter(|(author, _)| **author != node) {
                let author = format!("{author} ");
                let texts: Vec<&str> = network.texts(node).into_iter().filter(|text| text.starts_with(&author)).collect();
                prop_assert_eq!(&texts, said, "node {}", node);
            }
            prop_assert!(network.nodes[node].shown.iter().all(|(topic, _)| topic == "den"));
        }
    }

    #[test]
    fn any_bytes_are_handled(bytes in proptest::collection::vec(any::<u8>(), 0..500)) {
        let mut network = Network::full(2, &["den"]);
        let (from, now) = (network.nodes[0].id, network.now);
        let framed = [&[(bytes.len() & 0x7f) as u8 | 0x80, (bytes.len() >> 7) as u8][..], &bytes].concat();
        network.nodes[1].router.on_bytes(&from, &framed, now);
        network.run(Duration::from_secs(10));
    }
}

#[test]
fn ids_do_not_depend_on_the_topic() {
    let mut network = Network::full(2, &["den"]);
    assert_eq!(network.publish(0, "den", "hello"), Ok(message_id(b"hello")));
    assert_eq!(network.publish(0, "den", "hello"), Err(PublishError::Duplicate));
}
