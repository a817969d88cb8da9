//! A line between two hosts with a rate, a queue, delay and loss, as a home's uplink has them.
//!
//! ```text
//!   host ── TUN ──▶ loss ──▶ queue ──▶ rate ──▶ delay ──▶ TUN ── host      and the same the other way
//! ```
//! The queue drops at its tail. It holds one round trip, the usual size of a router's buffer.

use std::collections::VecDeque;
use std::fs::File;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::Result;
use fastrand::Rng;

use crate::{Host, Lab, tun};

/// What the queue holds at least, however short the line is. Unit: bytes.
const QUEUE_LEAST: usize = 64 * 1024;

/// What a line does in each direction.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Line {
    pub bits_per_second: f64,
    /// One way.
    pub delay: Duration,
    /// Share of packets, 0 to 1.
    pub loss: f64,
}

impl Line {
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

    fn time_to_send(&self, bytes: usize) -> Duration {
        Duration::from_secs_f64(8.0 * bytes as f64 / self.bits_per_second)
    }
}

/// The packets on their way in one direction. Pure.
struct Direction {
    line: Line,
    lot: Rng,
    /// When the last packet of the queue will have been sent.
    idle_at: Instant,
    /// With the time of their arrival.
    packets: VecDeque<(Instant, Vec<u8>)>,
}

impl Direction {
    fn new(line: Line, seed: u64, now: Instant) -> Self {
        Direction { line, lot: Rng::with_seed(seed), idle_at: now, packets: VecDeque::new() }
    }

    fn enter(&mut self, packet: &[u8], now: Instant) {
        let longest_wait = (2 * self.line.delay).max(self.line.time_to_send(QUEUE_LEAST));
        if self.lot.f64() >= self.line.loss && self.idle_at <= now + longest_wait {
            self.idle_at = self.idle_at.max(now) + self.line.time_to_send(packet.len());
            self.packets.push_back((self.idle_at + self.line.delay, packet.to_vec()));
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
        Line { bits_per_second: 10e6, delay: 50 * MS, loss }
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
    fn its_share_of_packets_is_lost() {
        let now = Instant::now();
        let mut direction = Direction::new(line(0.01), 1, now);
        (0..10_000).for_each(|number| direction.enter(&[0; 100], now + number * MS));
        let lost = 10_000 - arrived(&mut direction, now + 20_000 * MS);
        assert!((70..130).contains(&lost), "{lost}");
    }
}
