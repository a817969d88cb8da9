//! Spare parents: what they gain on a lossy network, and where they must cost nothing.

use fastrand::Rng;

use super::*;
use crate::router::spares::{BUSY_AUTHOR_PAUSE, MAX_SPARE_BYTES, MAX_SPARE_MISSES, SPARES_PER_LATE_MESSAGE};

/// How long TCP takes to repeat a lone packet on a line of 45 ms.
const REPEATED: Duration = Duration::from_millis(300);

const PAUSE: Duration = Duration::from_millis(500);

impl Network {
    /// Links take 45 ms with a deviation of 10 ms, and lose this share of the writes.
    fn impair(&mut self, loss: f64, seed: u64) {
        let mut rng = Rng::with_seed(seed);
        self.latency = Duration::from_millis(15);
        self.delay = Box::new(move |_, _| {
            let jitter = Duration::from_millis((0..3).map(|_| rng.u64(..=20)).sum());
            jitter + REPEATED * u32::from(rng.f64() < loss)
        });
    }

    /// All nodes take turns. Returns the 99th percentile of the latency, and the copies for each delivery.
    fn measure(&mut self, rounds: usize) -> (Duration, f64) {
        let (start, before, pause) = (self.now, self.said, Duration::from_millis(60));
        let copies = self.talk(&Vec::from_iter(0..self.nodes.len()), rounds, pause);
        let mut latencies = Vec::new();
        for ((_, text), at) in self.nodes.iter().flat_map(|node| node.shown.iter().zip(&node.times)) {
            let number: usize = text.split(' ').nth(1).and_then(|word| word.parse().ok()).expect("a number");
            latencies.extend(number.checked_sub(before + 1).map(|turn| *at - (start + pause * turn as u32)));
        }
        assert_eq!(latencies.len(), (self.said - before) * (self.nodes.len() - 1));
        latencies.sort_unstable();
        (latencies[latencies.len() * 99 / 100], copies)
    }

    /// In a diamond, a message of node 0 takes so much longer from the parent to node 3. The other peer writes meanwhile, and its
    /// announcement rides along. Returns whether node 3 had the message in time.
    fn lose(&mut self, parent: usize, delay: Duration) -> bool {
        self.delay = Box::new(move |from, to| delay * u32::from((from, to) == (parent, 3)));
        // With this seed, no probe takes the place of the lost message.
        self.nodes.iter_mut().for_each(|node| node.router.rng.seed(1));
        self.say(0);
        self.run(2 * self.latency + Duration::from_millis(5));
        let is_in_time = self.has_all(3);
        // The parent stays the faster one.
        self.delay = Box::new(move |from, _| Duration::from_millis((from != parent).into()));
        self.talk(&[3 - parent], 1, PAUSE);
        is_in_time
    }

    /// A diamond in which node 3 has a spare, and its parent.
    fn with_spare() -> (Self, usize) {
        let (mut network, parent) = Self::diamond();
        assert!(!network.lose(parent, REPEATED));
        assert!(network.doubled(10, 0, PAUSE) >= 7);
        (network, parent)
    }

    /// Node 0 says so many messages with so many further bytes. Returns how many of them came twice to node 3.
    fn doubled(&mut self, count: u64, bytes: usize, pause: Duration) -> u64 {
        let copies = |network: &Self| network.nodes[3].router.received(TopicId::FIRST).0;
        let before = copies(self);
        for _ in 0..count {
            self.said += 1;
            self.publish(0, "den", &format!("@0 {} {}", self.said, "x".repeat(bytes))).expect("published");
            self.run(pause);
        }
        self.run(PAUSE);
        assert!(self.has_all(3));
        copies(self) - before - count
    }
}

#[test]
fn lost_packets_stay_out_of_the_99th_percentile_for_about_one_more_copy() {
    let measure = |loss, is_metered| {
        let mut network = Network::sparse(16);
        network.nodes.iter_mut().for_each(|node| node.router.set_metered(is_metered));
        network.impair(loss, 1);
        network.measure(12);
        network.measure(15)
    };
    let (lossless, spared, metered) = (measure(0.0, false), measure(0.01, false), measure(0.01, true));
    assert!(lossless.1 < 1.15, "{lossless:?}");
    assert!(spared.0 < lossless.0 + Duration::from_millis(10) && spared.1 < 2.1, "{spared:?} {lossless:?}");
    assert!(metered.0 > 2 * lossless.0 && metered.1 < 1.15, "{metered:?}");
}

#[test]
fn a_spare_hides_the_next_loss_and_ends_when_the_losses_do() {
    let (mut network, parent) = Network::with_spare();
    assert!(network.lose(parent, REPEATED));
    let earned = 2 * u64::from(SPARES_PER_LATE_MESSAGE);
    assert!(network.doubled(earned, 0, PAUSE) > earned - 20);
    assert!(network.doubled(50, 0, PAUSE) <= 3, "only probes");
}

#[test]
fn a_metered_peer_is_no_spare() {
    let (mut network, parent) = Network::diamond();
    network.nodes[3].router.set_peer_metered(&id_of(3 - parent), true);
    network.lose(parent, REPEATED);
    assert!(network.doubled(100, 0, PAUSE) <= 5);
}

#[test]
fn bulk_traffic_large_messages_and_rare_ones_come_once() {
    for (bytes, pause) in
        [(500, Duration::from_millis(5)), (MAX_SPARE_BYTES, PAUSE), (0, BUSY_AUTHOR_PAUSE + PAUSE)]
    {
        let (mut network, _) = Network::with_spare();
        network.doubled(130, bytes, pause);
        assert!(network.doubled(100, bytes, pause) <= 5, "{bytes} bytes every {pause:?}");
    }
}

#[test]
fn a_congested_line_gets_no_spare_copies() {
    let (mut network, parent) = Network::with_spare();
    network.lose(parent, limits::CONGESTED_DELAY + PAUSE);
    assert!(network.doubled(50, 0, PAUSE) <= 8);
}

#[test]
fn a_spare_whose_copies_queue_up_is_choked() {
    let (mut network, parent) = Network::with_spare();
    network.delay = Box::new(move |from, _| limits::CONGESTED_DELAY * u32::from(from == 3 - parent));
    assert!(network.doubled(100, 0, PAUSE) < 40);
}

#[test]
fn a_spare_that_leaves_or_withholds_is_replaced() {
    for leaves in [false, true] {
        let mut network = Network::of(5, &[(1, 3), (2, 3), (4, 3), (0, 1), (0, 2), (0, 4)]);
        network.talk(&[0], 3, Duration::from_secs(3));
        network.lose(1, REPEATED);
        network.doubled(10, 0, PAUSE);
        let doubled = network.doubled(20, 0, PAUSE);
        assert!((20..=22).contains(&doubled), "one spare, not two: {doubled}");
        match leaves {
            true => network.disconnect(1, 1),
            false => network.nodes[2].withholds = true,
        }
        network.doubled(2 * u64::from(MAX_SPARE_MISSES), 0, PAUSE);
        assert_eq!(network.doubled(20, 0, PAUSE), 20);
    }
}
