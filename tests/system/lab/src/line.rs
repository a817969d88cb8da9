//! A line between two hosts with a rate, a queue, delay, loss and reordering, as a home's uplink has them.
//!
//! ```text
//!   host ── TUN ──▶ loss ──▶ queue ──▶ rate ──▶ delay ──▶ TUN ── host      and the same the other way
//! ```

use std::collections::VecDeque;
use std::fs::File;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::Result;
use fastrand::Rng;

use crate::queue::{Discipline, Queue};
use crate::{Host, Lab, tun};

/// What a line does in each direction.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Line {
    pub bits_per_second: f64,
    /// One way.
    pub delay: Duration,
    /// Share of packets, 0 to 1.
    pub loss: f64,
    pub queue: Discipline,
    /// Share of packets that take longer by `lateness`, so that others overtake them.
    pub late: f64,
    pub lateness: Duration,
}

impl Line {
    /// A line without faults, with the usual buffer.
    pub const fn new(bits_per_second: f64, delay: Duration) -> Self {
        let queue = Discipline::usual(bits_per_second, 2.0 * delay.as_secs_f64());
        Line { bits_per_second, delay, loss: 0.0, queue, late: 0.0, lateness: Duration::ZERO }
    }

    /// Joins two hosts, which get these addresses in one /24. A thread carries the packets until a host is taken down.
    pub fn join(self, lab: &Lab, ends: [(&Host, Ipv4Addr); 2], seed: u64) -> Result<()> {
        let [one, other] = ends.map(|(host, ip)| -> Result<File> {
            let device = tun::open(lab, host, "line")?;
            host.add_address("line", ip.into(), 24)?;
            Ok(device)
        });
        let directions = [0, 1].map(|number| Direction::new(self, 2 * seed + number, Instant::now()));
        tun::carry([one?, other?], directions);
        Ok(())
    }
}

/// The packets on their way in one direction. Pure.
struct Direction {
    line: Line,
    lot: Rng,
    queue: Queue,
    /// The queue counts its time from here.
    start: Instant,
    /// With the time of their arrival, and in that order.
    packets: VecDeque<(Instant, Vec<u8>)>,
}

impl Direction {
    fn new(line: Line, seed: u64, now: Instant) -> Self {
        let queue = Queue::new(line.queue, line.bits_per_second);
        Direction { line, lot: Rng::with_seed(seed), queue, start: now, packets: VecDeque::new() }
    }

    fn enter(&mut self, packet: &[u8], now: Instant) {
        if self.lot.f64() >= self.line.loss
            && let Some(passed) =
                self.queue.enter(packet.len(), (now - self.start).as_secs_f64(), &mut self.lot)
        {
            let lateness = if self.lot.f64() < self.line.late { self.line.lateness } else { Duration::ZERO };
            let due = self.start + Duration::from_secs_f64(passed) + self.line.delay + lateness;
            let place = self.packets.partition_point(|(other, _)| *other <= due);
            self.packets.insert(place, (due, packet.to_vec()));
        }
    }

    fn leave(&mut self, now: Instant) -> Option<Vec<u8>> {
        self.packets.pop_front_if(|(due, _)| *due <= now).map(|(_, packet)| packet)
    }
}

impl tun::Medium for [Direction; 2] {
    fn take(&mut self, from: usize, packet: &[u8]) {
        self[from].enter(packet, Instant::now());
    }

    fn give(&mut self) -> Option<(usize, Vec<u8>)> {
        (0..2).find_map(|from| Some((1 - from, self[from].leave(Instant::now())?)))
    }

    fn rest(&mut self) -> Option<Duration> {
        let due = self.iter().filter_map(|direction| Some(direction.packets.front()?.0)).min()?;
        Some(due.duration_since(Instant::now()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// A packet of 1,250 bytes takes 1 ms.
    fn line(loss: f64) -> Line {
        Line { loss, ..Line::new(10e6, 50 * MS) }
    }

    fn arrived(direction: &mut Direction, now: Instant) -> usize {
        std::iter::from_fn(|| direction.leave(now)).count()
    }

    #[test]
    fn a_burst_arrives_at_the_rate_and_loses_what_exceeds_a_round_trip() {
        let now = Instant::now();
        let mut direction = Direction::new(line(0.0), 1, now);
        (0..500).for_each(|_| direction.enter(&[0; 1250], now));
        assert_eq!(arrived(&mut direction, now + 50 * MS), 0);
        assert_eq!(arrived(&mut direction, now + 60 * MS), 10);
        assert_eq!(arrived(&mut direction, now + 1000 * MS), 91);
    }

    #[test]
    fn late_packets_are_overtaken_and_none_is_lost() {
        let now = Instant::now();
        let mut direction = Direction::new(Line { late: 0.25, lateness: 10 * MS, ..line(0.0) }, 1, now);
        (0..400).for_each(|_| direction.enter(&[0; 10], now));
        let prompt = arrived(&mut direction, now + 59 * MS);
        assert!((270..330).contains(&prompt), "{prompt}");
        assert_eq!(prompt + arrived(&mut direction, now + 64 * MS), 400);
    }

    #[test]
    fn its_share_of_packets_is_lost() {
        let now = Instant::now();
        let mut direction = Direction::new(line(0.01), 1, now);
        (0..10_000).for_each(|number| direction.enter(&[0; 100], now + number * MS));
        let lost = 10_000 - arrived(&mut direction, now + 20_000 * MS);
        assert!((70..130).contains(&lost), "{lost}");
    }
}
