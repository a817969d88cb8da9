//! Flows that share one bottleneck, in simulated time.
//!
//! ```text
//!   senders, paced as by quinn-proto ──▶ random loss ──▶ queue, dropping at its tail ──▶ delay, jitter ──▶ acknowledgements
//! ```

use std::{collections::VecDeque, time::Duration};

use super::*;

const BYTES: f64 = 1450.0;
const TICK: f64 = 0.000_25;

/// Times are seconds.
#[derive(Clone, Copy)]
struct Line {
    mbit: f64,
    round_trip: f64,
    /// The longest wait in the queue.
    buffer: f64,
    loss: f64,
    jitter: f64,
    /// Acknowledgements arrive only at multiples of this.
    bunch: f64,
}

fn line(mbit: f64, round_trip: f64) -> Line {
    let buffer = round_trip.max(0.524 / mbit);
    Line { mbit, round_trip, buffer, loss: 0.0, jitter: 0.0, bunch: TICK }
}

enum Sender {
    Ours(Congestion),
    /// RFC 9438, in packets: the window, that at the latest loss, the time of that loss, and what Reno would have.
    Cubic([f64; 4]),
}

struct Flow {
    sender: Sender,
    /// When each packet is acknowledged or missed, when it was sent, and whether it arrives.
    flying: VecDeque<(f64, f64, bool)>,
    smoothed: f64,
    tokens: f64,
    delivered: f64,
}

struct Network {
    line: Line,
    flows: Vec<Flow>,
    start: Instant,
    now: f64,
    /// When the queue is empty.
    free: f64,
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
        let random = fastrand::Rng::with_seed(1);
        Network { line, flows: Vec::new(), start: Instant::now(), now: 0.0, free: 0.0, random }
    }

    fn add(&mut self, is_ours: bool) -> &mut Self {
        let sender = match is_ours {
            true => Sender::Ours(Congestion::new(self.start, self.start + Duration::from_secs_f64(self.now))),
            false => Sender::Cubic([10.0, 0.0, 0.0, 0.0]),
        };
        let smoothed = self.line.round_trip;
        self.flows.push(Flow { sender, flying: VecDeque::new(), smoothed, tokens: 10.0, delivered: 0.0 });
        self
    }

    fn run(&mut self, time: f64) -> Outcome {
        let (line, end) = (self.line, self.now + time);
        let each = BYTES * 8e-6 / line.mbit;
        let (mut queues, mut sent, mut dropped) = (Vec::new(), 0.0, 0.0);
        while self.now < end {
            self.now += TICK;
            let now = self.now;
            for flow in &mut self.flows {
                let window = flow.receive(self.start, now);
                let pace = 1.25 * window / flow.smoothed;
                flow.tokens = (flow.tokens + pace * TICK).min((pace * 0.002).max(10.0));
                while flow.tokens >= 1.0 && flow.flying.len() as f64 + 1.0 < window {
                    let is_full = self.free - now > line.buffer * (1.0 - 0.03 * self.random.f64());
                    let arrives = !is_full && self.random.f64() >= line.loss;
                    self.free = self.free.max(now) + if arrives { each } else { 0.0 };
                    let due = self.free + line.round_trip + line.jitter * self.random.f64();
                    flow.flying.push_back(((due / line.bunch).ceil() * line.bunch, now, arrives));
                    flow.tokens -= 1.0;
                    (sent, dropped) = (sent + 1.0, dropped + f64::from(is_full));
                }
            }
            queues.push(((self.free - now) * 1e6) as u32);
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
                (Sender::Ours(ours), false) => {
                    ours.on_congestion_event(at(now), at(sent), false, BYTES as u64)
                }
                (Sender::Cubic([window, 0.0, ..]), true) => *window += 1.0,
                (Sender::Cubic([window, most, lost, reno]), true) => {
                    *reno += 0.53 / *window;
                    let cubic = 0.4 * (now - *lost - (*most * 0.75).cbrt()).powi(3) + *most;
                    *window += (cubic.max(*reno) - *window).clamp(0.0, *window / 2.0) / *window;
                }
                (Sender::Cubic(state), false) if sent > state[2] => {
                    let window = (state[0] * 0.7).max(2.0);
                    *state = [window, state[0], now, window];
                }
                (Sender::Cubic(_), false) => {}
            }
        }
        match &self.sender {
            Sender::Ours(ours) => ours.window() as f64 / BYTES,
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
        Line { buffer: 0.5, ..usual },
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
    let outcome = alone(Line { buffer: 0.003, ..line(100.0, 0.04) });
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
    let mut network = Network::new(Line { buffer: 0.3, ..line(10.0, 0.04) });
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
        network.line = Line { buffer: 0.2, ..line(mbit, round_trip) };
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
