//! Flows that share one bottleneck, in simulated time.
//!
//! ```text
//!   senders, paced as by quinn-proto ──▶ random loss ──▶ a queue of the lab ──▶ delay, jitter ──▶ acknowledgements
//! ```

// As a crate, the lab would bring serde_json, whose comparisons make `== []` ambiguous in all unit tests.
#[allow(unreachable_pub)]
#[path = "../../../../../../tests/system/lab/src/queue.rs"]
mod queue;

use std::{collections::VecDeque, time::Duration};

use self::queue::{
    Discipline::{self, Codel, Fifo, Pie, Policer},
    Queue,
};
use super::{super::config::LOSS_ROUND_TRIPS, *};
use crate::tests::effort;

const BYTES: f64 = 1450.0;
const TICK: f64 = 0.000_25;

/// Times are seconds.
#[derive(Clone, Copy, Debug)]
struct Line {
    mbit: f64,
    round_trip: f64,
    queue: Discipline,
    loss: f64,
    jitter: f64,
    /// Acknowledgements arrive only at multiples of this.
    bunch: f64,
}

fn line(mbit: f64, round_trip: f64) -> Line {
    let queue = Discipline::usual(mbit * 1e6, round_trip);
    Line { mbit, round_trip, queue, loss: 0.0, jitter: 0.0, bunch: TICK }
}

enum Sender {
    Ours(Box<Congestion>),
    /// RFC 9438, in packets: the window, its plateau, the time of the latest loss, what Reno would have, and `K`.
    Cubic([f64; 5]),
}

struct Flow {
    sender: Sender,
    /// When each packet is acknowledged or missed, when it was sent, and whether it arrives.
    flying: VecDeque<(f64, f64, bool)>,
    /// When the packets were sent that are missed, but do not count as lost yet.
    missed: VecDeque<f64>,
    smoothed: f64,
    tokens: f64,
    delivered: f64,
}

struct Network {
    line: Line,
    flows: Vec<Flow>,
    start: Instant,
    now: f64,
    queue: Queue,
    random: fastrand::Rng,
}

/// Of a stretch of time.
#[derive(Debug)]
struct Outcome {
    /// The part of the line that each flow had.
    shares: Vec<f64>,
    /// The median wait in the queue.
    queue: f64,
    /// The part of the packets that found the queue full.
    dropped: f64,
}

impl Network {
    fn new(line: Line) -> Self {
        let (queue, random) = (Queue::new(line.queue, line.mbit * 1e6), fastrand::Rng::with_seed(1));
        Network { line, flows: Vec::new(), start: Instant::now(), now: 0.0, queue, random }
    }

    fn add(&mut self, is_ours: bool) -> &mut Self {
        let sender = match is_ours {
            true => Sender::Ours(
                Congestion::new(self.start, self.start + Duration::from_secs_f64(self.now)).into(),
            ),
            false => Sender::Cubic([10.0, 0.0, 0.0, 0.0, 0.0]),
        };
        let smoothed = self.line.round_trip;
        self.flows.push(Flow {
            sender,
            flying: VecDeque::new(),
            missed: VecDeque::new(),
            smoothed,
            tokens: 10.0,
            delivered: 0.0,
        });
        self
    }

    fn run(&mut self, time: f64) -> Outcome {
        let (line, end) = (self.line, self.now + time);
        let each = BYTES * 8e-6 / line.mbit;
        let (mut queues, mut sent, mut dropped) = (Vec::new(), 0.0, 0.0);
        while self.now < end {
            self.now += TICK;
            let now = self.now;
            // A flow that always went first would get each free place in the queue.
            let first = self.random.usize(..self.flows.len());
            let (later, sooner) = self.flows.split_at_mut(first);
            for flow in sooner.iter_mut().chain(later) {
                let window = flow.receive(self.start, now);
                let pace = 1.25 * window / flow.smoothed;
                flow.tokens = (flow.tokens + pace * TICK).min((pace * 0.002).max(10.0));
                while flow.tokens >= 1.0 && (flow.flying.len() + flow.missed.len()) as f64 + 1.0 < window {
                    let is_lost = self.random.f64() < line.loss;
                    let arrives =
                        !is_lost && self.queue.enter(BYTES as usize, now, &mut self.random).is_some();
                    let due = now + self.queue.wait(now) + line.round_trip + line.jitter * self.random.f64();
                    flow.flying.push_back(((due / line.bunch).ceil() * line.bunch, now, arrives));
                    flow.tokens -= 1.0;
                    (sent, dropped) = (sent + 1.0, dropped + f64::from(!is_lost && !arrives));
                }
            }
            queues.push((self.queue.wait(now) * 1e6) as u32);
        }
        queues.sort_unstable();
        let shares = self.flows.iter_mut().map(|flow| std::mem::take(&mut flow.delivered) * each / time);
        Outcome {
            shares: shares.collect(),
            queue: f64::from(queues[queues.len() / 2]) / 1e6,
            dropped: dropped / sent,
        }
    }
}

impl Flow {
    /// Returns the window, in packets.
    fn receive(&mut self, start: Instant, now: f64) -> f64 {
        let at = |time| start + Duration::from_secs_f64(time);
        while let Some((_, sent, arrives)) = self.flying.pop_front_if(|(due, ..)| *due <= now) {
            self.delivered += f64::from(arrives);
            self.smoothed += (now - sent - self.smoothed) / 8.0;
            match (&mut self.sender, arrives) {
                (Sender::Ours(ours), true) => ours.on_acknowledged(at(now), at(sent), BYTES as f32),
                (Sender::Ours(_), false) => self.missed.push_back(sent),
                (Sender::Cubic([window, 0.0, ..]), true) => *window += 1.0,
                (Sender::Cubic([window, most, lost, reno, k]), true) => {
                    *reno += 0.53 / *window;
                    let cubic = 0.4 * (now - *lost - *k).powi(3) + *most;
                    *window += (cubic.max(*reno) - *window).clamp(0.0, *window / 2.0) / *window;
                }
                (Sender::Cubic(state), false) if sent > state[2] => {
                    let window = (state[0] * 0.7).max(2.0);
                    let most = state[0] * if state[0] < state[1] { 0.85 } else { 1.0 };
                    *state = [window, most, now, window, ((most - window) / 0.4).cbrt()];
                }
                (Sender::Cubic(_), false) => {}
            }
        }
        let overdue = now - self.smoothed * f64::from(LOSS_ROUND_TRIPS);
        match &mut self.sender {
            Sender::Ours(ours) => {
                while let Some(sent) = self.missed.pop_front_if(|sent| *sent <= overdue) {
                    ours.on_congestion_event(at(now), at(sent), false, BYTES as u64);
                }
                ours.window() as f64 / BYTES
            }
            Sender::Cubic([window, ..]) => *window,
        }
    }
}

/// One flow of ours, after its first seconds.
fn alone(line: Line) -> Outcome {
    let mut network = Network::new(line);
    network.add(true).run(3.0);
    network.run(15.0)
}

#[test]
fn a_line_is_filled_and_its_queue_stays_short() {
    let usual = line(10.0, 0.04);
    for line in [
        usual,
        line(100.0, 0.1),
        line(100.0, 0.0005),
        Line { queue: Fifo(0.5), ..usual },
        Line { loss: 0.01, ..line(100.0, 0.044) },
        Line { jitter: 0.02, ..usual },
        Line { bunch: 0.03, ..usual },
    ] {
        let outcome = alone(line);
        assert!(outcome.shares[0] > 0.9 && outcome.queue < 0.006 + line.round_trip / 3.0, "{outcome:?}");
    }
}

#[test]
fn a_shallow_buffer_is_not_flooded() {
    let outcome = alone(Line { queue: Fifo(0.003), ..line(100.0, 0.04) });
    assert!(outcome.shares[0] > 0.85 && outcome.dropped < 0.02, "{outcome:?}");
}

#[test]
fn beside_cubic_each_keeps_a_third_and_the_queue_ends_with_it() {
    for (round_trip, is_ours_first) in [(0.01, true), (0.01, false), (0.04, true), (0.04, false)] {
        let mut network = Network::new(line(10.0, round_trip));
        network.add(is_ours_first).run(5.0);
        let outcome = network.add(!is_ours_first).run(30.0);
        assert!(outcome.shares.iter().all(|share| *share > 0.333), "{outcome:?}");
        network.flows.remove(usize::from(is_ours_first));
        network.run(10.0);
        assert!(network.run(5.0).queue < 0.02);
    }
}

/// Lines on which only losses show another flow.
fn short_queues() -> impl Iterator<Item = Line> {
    [Pie(0.01), Codel(0.005), Policer(0.01), Fifo(0.01)].into_iter().flat_map(|queue| {
        [0.015, 0.04, 0.1].map(|round_trip| Line { queue, jitter: 0.001, ..line(20.0, round_trip) })
    })
}

#[test]
fn behind_a_short_queue_or_a_policer_each_keeps_a_third() {
    for line in short_queues() {
        for is_ours_first in [false, true].into_iter().take(effort(1, 2)) {
            let mut network = Network::new(line);
            network.add(is_ours_first).run(2.0);
            network.add(!is_ours_first).run(8.0);
            let shares = network.run(80.0).shares;
            let third = (shares[0] + shares[1]) / 3.0;
            assert!(shares.iter().all(|share| *share > third), "{line:?}: {shares:?}");
        }
    }
}

#[test]
fn a_short_queue_or_a_policer_is_used_and_not_flooded() {
    for line in short_queues() {
        let outcome = alone(line);
        assert!(outcome.shares[0] > 0.7 && outcome.dropped < 0.02, "{line:?}: {outcome:?}");
    }
}

#[test]
fn a_link_that_was_lossy_is_shared_once_it_is_sound() {
    for line in short_queues() {
        let mut network = Network::new(Line { loss: 0.01, ..line });
        network.add(true).run(5.0);
        network.line = line;
        network.add(false).run(15.0);
        let shares = network.run(40.0).shares;
        assert!(shares[1] > shares[0] / 2.0, "{line:?}: {shares:?}");
    }
}

#[test]
fn one_short_round_trip_or_one_gap_does_not_slow_a_lossy_link() {
    for (round_trip, loss) in [(0.04, 0.01), (0.044, 1.0)] {
        let lossy = Line { loss: 0.01, ..line(100.0, 0.044) };
        let mut network = Network::new(lossy);
        network.add(true).run(0.2);
        let (now, Sender::Ours(ours)) =
            (network.start + Duration::from_millis(200), &mut network.flows[0].sender)
        else {
            panic!("the flow is ours")
        };
        ours.on_acknowledged(now, now - Duration::from_secs_f64(round_trip), 0.0);
        network.line.loss = loss;
        network.run(0.025);
        network.line = lossy;
        network.run(3.0);
        let outcome = network.run(15.0);
        assert!(outcome.shares[0] > 0.8, "{outcome:?}");
    }
}

#[test]
fn a_late_start_beside_cubic_gets_its_part() {
    for delay in [0.8, 1.5, 2.2, 2.9] {
        let mut network = Network::new(line(10.0, 0.01));
        network.add(false).run(delay);
        let outcome = network.add(true).run(20.0);
        assert!(outcome.shares.iter().all(|share| *share > 0.333), "{outcome:?}");
    }
}

#[test]
fn two_flows_of_one_node_share_without_competing() {
    let mut network = Network::new(Line { queue: Fifo(0.3), ..line(10.0, 0.04) });
    network.add(true).run(5.0);
    network.add(true).run(15.0);
    let outcome = network.run(15.0);
    assert!(outcome.shares.iter().all(|share| *share > 0.4) && outcome.queue < 0.025, "{outcome:?}");
}

#[test]
fn a_change_of_the_path_is_followed() {
    for (mbit, round_trip) in [(20.0, 0.12), (20.0, 0.01), (4.0, 0.04), (100.0, 0.04)] {
        let mut network = Network::new(line(20.0, 0.04));
        network.add(true).run(5.0);
        (network.line, network.queue) = (line(mbit, round_trip), Queue::new(Fifo(0.2), mbit * 1e6));
        network.run(15.0);
        let outcome = network.run(5.0);
        assert!(outcome.shares[0] > 0.9 && outcome.queue < 0.04, "{outcome:?}");
    }
}

#[test]
fn a_window_that_is_not_used_stays_as_it_is() {
    let start = Instant::now();
    let mut congestion = Congestion::new(start, start);
    for second in 0..100 {
        let sent = start + Duration::from_secs(second);
        congestion.on_acknowledged(sent + Duration::from_millis(20 + second), sent, 300.0);
    }
    assert_eq!(congestion.window(), congestion.initial_window());
}

#[test]
fn a_slow_processor_sends_whole_bursts_on_a_short_path() {
    // The packets of a round leave together, and the processor takes a microsecond for each byte.
    let window = |min_target_rtt| {
        let mut now = Instant::now();
        let mut congestion = Congestion { min_target_rtt, ..Congestion::new(now, now) };
        let mut bytes = 100;
        for _ in 0..100 {
            let sent = now;
            now += Duration::from_micros(1000 + bytes);
            congestion.on_acknowledged(now, sent, bytes as f32);
            bytes = congestion.window();
        }
        bytes as f32 / PACKET
    };
    let (usual, slow) = (window(0.0), window(SLOW_ROUND_TRIP));
    assert!(usual < 10.0 && (10.0..20.0).contains(&slow), "{usual} and {slow} packets");
}
