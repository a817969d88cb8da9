//! A line between two hosts with a rate, a queue, delay and loss, as a home's uplink has them.
//!
//! ```text
//!   host ── TUN ──▶ loss ──▶ queue ──▶ rate ──▶ delay ──▶ TUN ── host      and the same the other way
//! ```
//! The queue drops at its tail. It holds one round trip, the usual size of a router's buffer.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::net::Ipv4Addr;
use std::num::NonZeroU64;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use fastrand::Rng;
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::{Host, Lab, tun};

/// An IP packet, as long as they get on Ethernet. Unit: bytes.
const PACKET: usize = 1500;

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
            let device = host.on(|| tun::create("line").context("this machine has no TUN devices"))?;
            let up = format!("link set line mtu {PACKET} txqueuelen 10000 up");
            lab.ip(host, &[&format!("addr add {ip}/24 dev line"), &up])?;
            Ok(device)
        });
        let devices = [one?, other?];
        std::thread::spawn(move || self.carry(&devices, seed));
        Ok(())
    }

    fn carry(self, devices: &[File; 2], seed: u64) {
        // Both make delays exact; without them the bare line is measured with the same error.
        let _ = rustix::thread::set_current_timer_slack(NonZeroU64::new(1000));
        let _ = rustix::process::setpriority_process(None, -15);
        let mut directions = [0, 1].map(|number| Direction::new(self, 2 * seed + number, Instant::now()));
        let mut packet = [0; PACKET];
        loop {
            for (from, direction) in directions.iter_mut().enumerate() {
                loop {
                    match (&devices[from]).read(&mut packet) {
                        Ok(length) => direction.enter(&packet[..length], Instant::now()),
                        Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                        Err(_) => return,
                    }
                }
                while let Some(packet) = direction.leave(Instant::now()) {
                    // A device that is down loses the packet.
                    let _ = (&devices[1 - from]).write(&packet);
                }
            }
            let due = directions.iter().filter_map(|direction| Some(direction.packets.front()?.0)).min();
            let wait = due.and_then(|due| Timespec::try_from(due.duration_since(Instant::now())).ok());
            // After an interruption the loop looks again.
            let _ =
                poll(&mut devices.each_ref().map(|device| PollFd::new(device, PollFlags::IN)), wait.as_ref());
        }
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
