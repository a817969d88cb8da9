//! Slow and stalled peers, over streams that have a rate and the window of yamux.

use warren_base::testing::effort;

use super::*;
use crate::limits::TRANSPORT_WINDOW;

const TICK: Duration = Duration::from_millis(50);
const WINDOW: usize = TRANSPORT_WINDOW;
const FAST: usize = 10_000_000;

/// Routers in one topic, and a stream for each direction of a connection.
struct Room {
    now: Instant,
    nodes: Vec<Node>,
    streams: Vec<Stream>,
    /// Who was left behind by whom.
    stalled: Vec<(usize, PeerId)>,
    /// The node whose program stands still.
    stopped: Option<usize>,
    published: usize,
}

#[derive(Default)]
struct Stream {
    from: usize,
    to: usize,
    /// Bytes a second.
    rate: usize,
    is_paused: bool,
    /// Bytes that are not read yet. The stream has taken the first `taken` of them.
    bytes: VecDeque<u8>,
    taken: usize,
    /// Bytes that were read, and that the sender does not know of.
    read: usize,
    splitter: wire::Splitter,
}

impl Room {
    /// `links`: both ends, and the rate from the first to the second.
    fn new(count: usize, links: &[(usize, usize, usize)]) -> Self {
        let Network { now, mut nodes, .. } = Network::new(count);
        let mut streams = Vec::new();
        for node in &mut nodes {
            node.router.subscribe("den", now);
        }
        for &(one, other, rate) in links {
            for (from, to, rate) in [(one, other, rate), (other, one, FAST)] {
                let peer = nodes[to].id;
                nodes[from].router.on_connected(peer, connection(0), from == one, now);
                streams.push(Stream { from, to, rate, ..Stream::default() });
            }
        }
        let mut room = Room { now, nodes, streams, stalled: Vec::new(), stopped: None, published: 0 };
        room.run(Duration::from_secs(5));
        room
    }

    fn tick(&mut self) {
        self.now += TICK;
        for at in (0..self.nodes.len()).filter(|at| self.stopped != Some(*at)).collect::<Vec<_>>() {
            self.poll(at);
        }
        for stream in &mut self.streams {
            let (from, to) = (self.nodes[stream.from].id, self.nodes[stream.to].id);
            let count = stream.bytes.len().min(WINDOW - stream.read) - stream.taken;
            if count > 0 {
                stream.taken += count;
                self.nodes[stream.from].router.on_sent(&to, connection(0), count, self.now);
            }
            if !stream.is_paused && self.stopped != Some(stream.to) {
                let count = stream.taken.min(stream.rate * TICK.as_millis() as usize / 1000);
                let (bytes, mut rpcs) = (stream.bytes.drain(..count).collect::<Vec<_>>(), Vec::new());
                stream.splitter.push(&bytes, &mut rpcs).expect("readable");
                self.nodes[stream.to].router.on_bytes(&from, &rpcs, self.now);
                stream.taken -= count;
                stream.read = Some(stream.read + count).filter(|read| *read < WINDOW / 2).unwrap_or(0);
            }
        }
    }

    fn poll(&mut self, at: usize) {
        let ids: Vec<PeerId> = self.nodes.iter().map(|node| node.id).collect();
        let node = &mut self.nodes[at];
        while let Some(action) = node.router.poll(self.now) {
            let mut streams = self.streams.iter_mut();
            match action {
                Action::Send { peer, bytes, .. } => {
                    let stream = streams.find(|stream| stream.from == at && ids[stream.to] == peer);
                    stream.expect("a link").bytes.extend(&bytes);
                }
                Action::Read { peer, is_on, .. } => {
                    let stream = streams.find(|stream| stream.to == at && ids[stream.from] == peer);
                    stream.expect("a link").is_paused = !is_on;
                }
                Action::Report(Event::Received) => {
                    while let Some(received) = node.router.next_received() {
                        let number = String::from_utf8_lossy(&received.message.data()[..8]).into_owned();
                        node.shown.push((String::new(), number));
                        // What `fill` writes is of node 0.
                        let author = received.message.data().ends_with(b"x").then(|| id_of(0));
                        node.router.accept(received, author.as_ref(), self.now);
                    }
                }
                Action::Report(Event::Stalled { peer, .. }) => self.stalled.push((at, peer)),
                Action::Report(_) => {}
            }
        }
    }

    fn run(&mut self, time: Duration) {
        (0..time.as_millis() / TICK.as_millis()).for_each(|_| self.tick());
    }

    /// Publishes messages of `size` bytes until the router is busy. Returns whether there was one.
    fn fill(&mut self, node: usize, size: usize) -> bool {
        let (router, before) = (&mut self.nodes[node].router, self.published);
        let topic = router.find("den").expect("joined");
        loop {
            let text = format!("{:08}{}", self.published, "x".repeat(size - 8));
            let raw = RawMessage { data: text.as_bytes(), topic: b"den", ..RawMessage::default() };
            match router.publish(topic, &raw, self.now) {
                Ok(_) => self.published += 1,
                Err(error) => {
                    assert_eq!(error, PublishError::Busy);
                    return self.published > before;
                }
            }
        }
    }

    /// Node 0 publishes as fast as it may. Returns its longest wait.
    fn flood(&mut self, size: usize, seconds: u64) -> Duration {
        let (end, mut latest, mut longest) =
            (self.now + Duration::from_secs(seconds), self.now, Duration::ZERO);
        while self.now < end {
            if self.fill(0, size) {
                latest = self.now;
            }
            self.tick();
            longest = longest.max(self.now - latest);
        }
        longest
    }
}

#[test]
fn a_slow_peer_slows_the_publisher_down_and_loses_nothing() {
    for (index, (rate, size)) in [(5_000, TEXT_BYTES), (8_000, 200), (32_000, 2_000)].into_iter().enumerate()
    {
        // A quick run has each rate and each number of forwarders once.
        for forwarders in effort(index..index + 1, 0..3) {
            let link = |node| (node, node + 1, if node == forwarders { rate } else { FAST });
            let mut room = Room::new(forwarders + 2, &(0..=forwarders).map(link).collect::<Vec<_>>());
            let case = format!("{size} bytes at {rate} a second behind {forwarders} forwarders");
            let longest = room.flood(size, 150);
            assert!(longest < limits::PUBLISH_PATIENCE / 2, "{case}: waited {longest:?}");
            assert!(room.nodes[0].router.has_own_unsent(), "{case}");
            let [sender, slow] = &room.nodes[forwarders..] else { unreachable!() };
            assert!(sender.router.is_taking(&slow.id, connection(0), room.now), "{case}");
            assert!(slow.router.is_taking(&sender.id, connection(0), room.now), "{case}");
            room.streams.iter_mut().for_each(|stream| stream.rate = FAST);
            room.run(Duration::from_secs(5));
            assert_eq!(room.stalled, [], "{case}");
            let shown = room.nodes[forwarders + 1].shown.iter().map(|(_, number)| number.parse());
            assert!(shown.eq((0..room.published).map(Ok)), "{case}");
            assert!(!room.nodes[0].router.has_own_unsent(), "{case}");
        }
    }
}

#[test]
fn a_slow_peer_with_two_forwarders_holds_the_publisher_back_too() {
    let mut room = Room::new(4, &[(0, 1, FAST), (0, 2, FAST), (1, 3, 16_000), (2, 3, 16_000)]);
    room.flood(2_000, 60);
    assert!(room.published * 2_000 < 60 * 32_000 + 2 * limits::STORE_BYTES, "{}", room.published);
    room.streams.iter_mut().for_each(|stream| stream.rate = FAST);
    room.run(Duration::from_secs(5));
    assert_eq!((room.stalled.len(), room.nodes[3].shown.len()), (0, room.published));
}

#[test]
fn an_author_with_a_narrow_uplink_pushes_to_its_mesh_only() {
    let links: Vec<_> = (1..=limits::served(limits::MESH[0])).map(|node| (0, node, 16_000)).collect();
    let mut room = Room::new(limits::served(limits::MESH[0]) + 1, &links);
    let targets = |room: &mut Room| room.nodes[0].router.targets(TopicId::FIRST, room.now).len();
    assert_eq!(targets(&mut room), limits::served(limits::MESH[0]));
    room.flood(2_000, 30);
    assert!(targets(&mut room) <= limits::MESH[2]);
}

#[test]
fn a_peer_that_stands_still_is_left_behind_and_its_forwarder_is_not() {
    let mut room = Room::new(3, &[(0, 1, 200_000), (1, 2, 32_000)]);
    room.flood(2_000, 20);
    // On a slow link, receipts can be late.
    room.stopped = Some(2);
    room.flood(2_000, limits::STALLED_IF_SLOW.as_secs() - 3);
    assert_eq!(room.stalled, []);
    room.flood(2_000, 4);
    let stopped = room.nodes[2].id;
    assert!(room.nodes[1].router.is_peer_stalled(&stopped));
    room.flood(2_000, 15);
    assert_eq!(room.stalled, [(1, stopped)]);
    assert!(!room.nodes[1].router.is_taking(&stopped, connection(0), room.now));
    room.stopped = None;
    room.run(Duration::from_secs(10));
    assert!(!room.nodes[1].router.is_peer_stalled(&stopped));
}

#[test]
fn a_slow_peer_is_waited_for_when_its_first_receipts_are_held_up() {
    let mut room = Room::new(2, &[(0, 1, 27_000)]);
    room.flood(2_000, 5);
    for stream in &mut room.streams {
        stream.rate = 0;
    }
    room.flood(2_000, limits::STALLED.as_secs() + 3);
    assert_eq!(room.stalled, []);
    room.flood(2_000, limits::STALLED_IF_SLOW.as_secs());
    assert_eq!(room.stalled, [(0, room.nodes[1].id)]);
}

#[test]
fn a_fast_peer_that_stands_still_is_left_behind_soon() {
    let mut room = Room::new(2, &[(0, 1, 200_000)]);
    room.flood(2_000, 10);
    room.stopped = Some(1);
    room.flood(2_000, limits::STALLED.as_secs() + 1);
    assert_eq!(room.stalled, [(0, room.nodes[1].id)]);
}

#[test]
fn receipts_without_the_least_rate_hold_nobody_up_for_ever() {
    let mut room = Room::new(2, &[(0, 1, limits::MIN_RATE / 4)]);
    let (peer, mut fields, mut receipt) = (room.nodes[1].id, Vec::new(), Vec::new());
    wire::write_receipt(&mut fields, u8::MAX);
    wire::write_rpc(&mut receipt, &fields, &[]);
    let patience = limits::CREDIT_BYTES / limits::MIN_RATE;
    for second in 0..patience + 3 {
        assert!(room.stalled.is_empty() || second >= patience - 2, "after {second} s");
        room.nodes[0].router.on_bytes(&peer, &receipt, room.now);
        room.flood(2_000, 1);
    }
    assert_eq!(room.stalled, [(0, peer)]);
}

/// Each of them does not read the one before it, because the next one does not read.
#[test]
fn forwarders_that_wait_for_each_other_give_up() {
    let mut room = Room::new(3, &[(0, 1, FAST), (1, 2, FAST), (2, 0, FAST)]);
    // The test hands over what arrives: messages from the one before, and receipts from the next one.
    room.streams.iter_mut().for_each(|stream| stream.rate = 0);
    let mut waiting = Duration::ZERO;
    while room.stalled.is_empty() {
        for node in 0..3 {
            let (from, next) = (room.nodes[(node + 2) % 3].id, room.nodes[(node + 1) % 3].id);
            let mut receipts = Vec::new();
            let back = &mut room.streams[2 * node + 1];
            back.splitter.push(back.bytes.make_contiguous(), &mut receipts).expect("readable");
            (back.bytes, back.taken) = Default::default();
            room.nodes[node].router.on_bytes(&next, &receipts, room.now);
            while room.nodes[node].router.peers.get(&from).is_some_and(|peer| !peer.is_congesting) {
                room.published += 1;
                let text = format!("{:08}", room.published).repeat(100);
                let raw = RawMessage { data: text.as_bytes(), topic: b"den", ..RawMessage::default() };
                room.nodes[node].router.on_bytes(&from, &raw.frame().0, room.now);
                room.poll(node);
            }
        }
        room.tick();
        waiting += TICK;
        let receipts = limits::GOSSIP_HEARTBEAT * u32::from(limits::FORWARDED_RECEIPTS + 1);
        assert!(waiting < receipts + limits::STALLED_IF_SLOW);
    }
}

#[test]
fn a_chat_causes_no_receipts() {
    let mut network = Network::full(2, &["den"]);
    for number in 0..100 {
        network.publish(0, "den", &format!("{number:0300}")).expect("published");
        network.run(Duration::from_millis(500));
        assert!(network.nodes[1].router.next_heartbeat.is_none());
    }
}

#[test]
fn a_peer_is_not_blamed_for_an_answer_that_a_busy_node_does_not_read() {
    for is_busy in [false, true] {
        let mut network = Network::full(2, &["den"]);
        let peer = id_of(1);
        // More requests than the violations that are free. No answer to any of them is read.
        for _ in 0..30 {
            let router = &mut network.nodes[0].router;
            router.peers.get_mut(&peer).expect("connected").unanswered_since = Some(network.now);
            router.schedule_heartbeat(network.now);
            router.set_busy(is_busy);
            network.run(limits::PROMISE + limits::GOSSIP_HEARTBEAT / 4);
            let router = &mut network.nodes[0].router;
            router.set_busy(false);
            network.run(limits::GOSSIP_HEARTBEAT);
        }
        let score = network.nodes[0].router.peers.get_mut(&peer).expect("connected").score.value(network.now);
        assert_eq!(score == 0.0, is_busy, "score {score}");
    }
}
