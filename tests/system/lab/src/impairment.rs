//! Delay, jitter and loss on the lab's Internet: its router sends every packet around through a TUN device, behind which
//! packets wait or are lost.
//!
//! ```text
//!   p0 ──▶ router ──table 7──▶ slow ──▶ this process, for the delay ──▶ slow ──▶ router ──main table──▶ p1
//! ```
//! The kernel's own netem would do, but few kernels have it. What the bench needs is there whenever it has root.
//!
//! One thread does it all, by the tick: it reads what has come, writes what is due, and sleeps until the next tick. So
//! its price is two system calls a packet and no more than 5,000 wake-ups a second, and a packet is late by a tick at
//! most, unless the machine has no time for the thread.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Result;
use fastrand::Rng;
use rustix::time::{ClockId, clock_gettime};

use crate::observer::lock;
use crate::{Host, Lab, tun};

/// Packets on their way at once, as in a router's buffer; more are lost. 64 nodes that send 500 packets a second each
/// have 1,500 under way in 45 ms. Unit: packets.
const PACKETS: usize = 32 * 1024;

/// Between two looks at the device and the clock while packets are under way. At the same time what a packet can be
/// late by, twice: when it comes and when it goes.
const TICK: Duration = Duration::from_micros(200);

/// Lateness is counted in steps of this. Unit: time.
const STEP: Duration = Duration::from_micros(100);

/// What the router does to each packet.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Impairment {
    /// One way.
    pub delay: Duration,
    /// Standard deviation of the delay, which is normally distributed and never negative. Each packet has a delay of
    /// its own, as with netem, so packets overtake each other.
    pub jitter: Duration,
    /// Share of packets, 0 to 1.
    pub loss: f64,
    /// The n-th packet from one address to another has the same fate whenever the seed is the same.
    pub seed: u64,
}

/// What the thread has done so far.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// Packets that came, those lost by lot, and those lost because the buffer was full.
    pub packets: u64,
    pub lost: u64,
    pub overflowed: u64,
    /// CPU time of the thread, the kernel's work on what it writes included.
    pub cpu: Duration,
    /// How many packets were written so many [`STEP`]s after they were due.
    late: Vec<u64>,
}

/// A handle to the thread. It ends with the lab.
#[derive(Clone)]
pub struct LinkEmulator {
    fates: Arc<Mutex<Fates>>,
    stats: Arc<Mutex<Stats>>,
}

impl LinkEmulator {
    /// Starts a thread through which everything goes that passes the router `hub` once [`detour`] says so.
    pub(crate) fn new(lab: &Lab, hub: &Host, impairment: Impairment) -> Result<Self> {
        // The source of a packet is not behind the interface that it comes from.
        lab.shell(hub, "for kind in default all; do echo 0 >/proc/sys/net/ipv4/conf/$kind/rp_filter; done")?;
        let device = tun::open(lab, hub, "slow")?;
        for family in ["-4", "-6"] {
            // What comes back, and what the router itself has to say, goes where it is for.
            lab.ip(
                hub,
                &[
                    &format!("{family} rule add pref 100 iif slow lookup main"),
                    &format!("{family} rule add pref 101 iif lo lookup main"),
                    &format!("{family} route add default dev slow table 7"),
                ],
            )?;
        }
        let fates = Arc::new(Mutex::new(Fates::new(impairment)));
        let emulator = LinkEmulator { fates, stats: Arc::default() };
        tun::carry([device], Detour { emulator: emulator.clone(), waiting: BinaryHeap::new() });
        Ok(emulator)
    }

    /// From here on it does this, and begins anew: the next packet of each flow is its first.
    pub fn set(&self, impairment: Impairment) {
        *lock(&self.fates) = Fates::new(impairment);
    }

    pub fn stats(&self) -> Stats {
        lock(&self.stats).clone()
    }
}

/// Everything that the router forwards goes around through the thread from here on, or nothing does.
pub(crate) fn detour(lab: &Lab, hub: &Host, on: bool) -> Result<()> {
    let what = if on { "add" } else { "del" };
    ["-4", "-6"]
        .iter()
        .try_for_each(|family| lab.ip(hub, &[&format!("{family} rule {what} pref 102 lookup 7")]))
}

impl Stats {
    pub fn since(&self, before: &Stats) -> Stats {
        let earlier = |step: usize| before.late.get(step).copied().unwrap_or_default();
        Stats {
            packets: self.packets - before.packets,
            lost: self.lost - before.lost,
            overflowed: self.overflowed - before.overflowed,
            cpu: self.cpu.saturating_sub(before.cpu),
            late: self.late.iter().enumerate().map(|(step, count)| count - earlier(step)).collect(),
        }
    }

    /// What this share of the packets was late by at most, not counting the tick before it was read.
    pub fn late(&self, share: f64) -> Duration {
        let all: u64 = self.late.iter().sum();
        let mut left = (all as f64 * share).ceil() as u64;
        for (step, count) in (1..).zip(&self.late) {
            if left <= *count {
                return STEP * step;
            }
            left -= count;
        }
        Duration::ZERO
    }
}

/// What happens to the packets of each flow, one after the other. It knows no clock.
struct Fates {
    impairment: Impairment,
    flows: HashMap<[u8; 32], Rng>,
}

impl Fates {
    fn new(impairment: Impairment) -> Self {
        Fates { impairment, flows: HashMap::new() }
    }

    /// How long this IP packet is on its way; `None` if it is lost.
    fn next(&mut self, packet: &[u8]) -> Option<Duration> {
        let Impairment { delay, jitter, loss, seed } = self.impairment;
        if jitter.is_zero() && loss == 0.0 {
            return Some(delay);
        }
        let flow = flow(packet);
        let lots = self.flows.entry(flow).or_insert_with(|| Rng::with_seed(seed ^ fnv(&flow)));
        // Each packet draws all of its lots, so that those of the next one do not depend on its fate.
        let (lot, normal) = (lots.f64(), normal(lots));
        let delay = delay.as_secs_f64() + jitter.as_secs_f64() * normal;
        (lot >= loss).then(|| Duration::from_secs_f64(delay.max(0.0)))
    }
}

/// Source and destination of an IP packet.
fn flow(packet: &[u8]) -> [u8; 32] {
    let (ends, length) = match packet.first().map(|byte| byte >> 4) {
        Some(4) => (12..20, 8),
        _ => (8..40, 32),
    };
    let mut flow = [0; 32];
    if let Some(found) = packet.get(ends) {
        flow[..length].copy_from_slice(found);
    }
    flow
}

/// FNV-1a: the same in each run and on each machine.
fn fnv(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

/// A number of the standard normal distribution (Box and Muller).
fn normal(lots: &mut Rng) -> f64 {
    let (radius, angle) = (1.0 - lots.f64(), lots.f64());
    (-2.0 * radius.ln()).sqrt() * (std::f64::consts::TAU * angle).cos()
}

/// Packets under way.
struct Detour {
    emulator: LinkEmulator,
    /// When each is due, its number, which decides between those due at once, and its bytes.
    waiting: BinaryHeap<Reverse<(Instant, u64, Vec<u8>)>>,
}

impl tun::Medium for Detour {
    fn take(&mut self, _: usize, packet: &[u8]) {
        let mut stats = lock(&self.emulator.stats);
        stats.packets += 1;
        match lock(&self.emulator.fates).next(packet) {
            None => stats.lost += 1,
            Some(_) if self.waiting.len() == PACKETS => stats.overflowed += 1,
            Some(delay) => {
                self.waiting.push(Reverse((Instant::now() + delay, stats.packets, packet.to_vec())))
            }
        }
    }

    fn give(&mut self) -> Option<(usize, Vec<u8>)> {
        let Reverse((due, ..)) = self.waiting.peek()?;
        let late = Instant::now().checked_duration_since(*due)?;
        let step = (late.as_micros() / STEP.as_micros()).min(20_000) as usize;
        let mut stats = lock(&self.emulator.stats);
        if stats.late.len() <= step {
            stats.late.resize(step + 1, 0);
        }
        stats.late[step] += 1;
        self.waiting.pop().map(|Reverse((.., packet))| (0, packet))
    }

    fn rest(&mut self) -> Option<Duration> {
        let cpu = clock_gettime(ClockId::ThreadCPUTime);
        lock(&self.emulator.stats).cpu = Duration::new(cpu.tv_sec as u64, cpu.tv_nsec as u32);
        if self.waiting.is_empty() {
            return None;
        }
        // No packet wakes the thread within a tick.
        std::thread::sleep(TICK);
        Some(Duration::ZERO)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream, UdpSocket};

    use super::*;
    use crate::home::Home;
    use crate::kind::Kind;

    /// An IPv4 packet from one host to another.
    fn packet(from: u8, to: u8) -> Vec<u8> {
        let mut packet = vec![0; 20];
        packet[0] = 0x45;
        packet[15] = from;
        packet[19] = to;
        packet
    }

    fn impairment(seed: u64) -> Impairment {
        Impairment { delay: Duration::from_millis(45), jitter: Duration::from_millis(10), loss: 0.01, seed }
    }

    const DELAY: Duration = Duration::from_millis(20);

    fn far_apart() -> Result<(Lab, [Home; 2])> {
        let lab = Lab::new()?;
        lab.slow_down(DELAY)?;
        let homes = [Home::new(&lab, Kind::Public, "near", 1)?, Home::new(&lab, Kind::Public, "far", 2)?];
        Ok((lab, homes))
    }

    #[test]
    #[ignore = "needs root and iproute2"]
    fn a_datagram_and_its_answer_take_a_round_trip() -> Result<()> {
        let (_lab, homes) = far_apart()?;
        let [dialler, echo] = homes.map(|home| home.host.on(|| Ok(UdpSocket::bind((home.ip(), 0))?)));
        let (dialler, echo, start) = (dialler?, echo?, Instant::now());
        for (from, to) in [(&dialler, &echo), (&echo, &dialler)] {
            from.send_to(b"there", to.local_addr()?)?;
            to.set_read_timeout(Some(crate::node::PROMPTLY))?;
            to.recv(&mut [0; 5])?;
        }
        assert!(start.elapsed() >= 2 * DELAY, "{:?}", start.elapsed());
        Ok(())
    }

    #[test]
    #[ignore = "needs root and iproute2"]
    fn tcp_says_something_after_a_round_trip_and_hears_of_it_after_two() -> Result<()> {
        let (_lab, [near, far]) = far_apart()?;
        let (listener, start) = (far.host.on(|| Ok(TcpListener::bind((far.ip(), 0))?))?, Instant::now());
        let mut dialler = near.host.on(|| Ok(TcpStream::connect(listener.local_addr()?)?))?;
        dialler.write_all(b"there")?;
        let (mut inbound, _) = listener.accept()?;
        assert!(start.elapsed() >= DELAY);
        inbound.read_exact(&mut [0; 5])?;
        assert!(start.elapsed() >= 3 * DELAY);
        inbound.write_all(b"there")?;
        dialler.read_exact(&mut [0; 5])?;
        assert!(start.elapsed() >= 4 * DELAY);
        Ok(())
    }

    #[test]
    fn the_same_seed_has_the_same_fates_whatever_goes_between_others() {
        let alone = |seed| -> Vec<_> {
            let mut fates = Fates::new(impairment(seed));
            (0..500).map(|_| fates.next(&packet(1, 2))).collect()
        };
        let mut fates = Fates::new(impairment(7));
        let among: Vec<_> = (0..500_u32)
            .map(|n| {
                for _ in 0..n % 3 {
                    fates.next(&packet(2, 1));
                }
                fates.next(&packet(1, 2))
            })
            .collect();
        assert_eq!(alone(7), among);
        assert_ne!(alone(7), alone(8));
    }

    #[test]
    fn delay_jitter_and_loss_are_what_was_asked_for() {
        let mut fates = Fates::new(impairment(3));
        let all: Vec<_> = (0..200_000).map(|_| fates.next(&packet(1, 2))).collect();
        let ms: Vec<f64> = all.iter().flatten().map(|delay| delay.as_secs_f64() * 1000.0).collect();
        let lost = 1.0 - ms.len() as f64 / all.len() as f64;
        let mean = ms.iter().sum::<f64>() / ms.len() as f64;
        let sigma = (ms.iter().map(|ms| (ms - mean).powi(2)).sum::<f64>() / ms.len() as f64).sqrt();
        assert!((lost - 0.01).abs() < 0.002, "{lost}");
        assert!((mean - 45.0).abs() < 0.2 && (sigma - 10.0).abs() < 0.2, "{mean} {sigma}");
    }

    #[test]
    fn lateness_is_counted_by_shares_and_since() {
        let before = Stats { late: vec![5], ..Stats::default() };
        let after = Stats { late: vec![14, 0, 1], packets: 10, ..Stats::default() };
        let spent = after.since(&before);
        assert_eq!((spent.late(0.9), spent.late(1.0)), (STEP, STEP * 3));
        assert_eq!(Stats::default().late(0.5), Duration::ZERO);
    }
}
