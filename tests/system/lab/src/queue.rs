//! The bottleneck of a line, and the ways in which routers choose the packets to drop. Pure. Times are seconds.

use fastrand::Rng;

/// The longest wait behind PIE and CoDel, whose buffers are finite too.
const BUFFER: f64 = 0.25;

/// `T_UPDATE` of RFC 8033.
const PIE_INTERVAL: f64 = 0.015;

/// `INTERVAL` of RFC 8289.
const CODEL_INTERVAL: f64 = 0.1;

/// Neither PIE nor CoDel drops from a queue of two packets. Unit: bytes.
const SPARED: f64 = 3000.0;

/// More than the error of a sum of times.
const ROUNDING: f64 = 1e-9;

/// Which packets are dropped. None is marked with ECN.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Discipline {
    /// Those that would wait longer than this.
    Fifo(f64),
    /// Random ones, so many that the wait approaches this target (RFC 8033, without its allowance for bursts).
    Pie(f64),
    /// Single ones, ever more often while the wait stays above this target (RFC 8289).
    Codel(f64),
    /// Those that exceed a token bucket, which fills in this time. No packet waits.
    Policer(f64),
}

impl Discipline {
    /// The usual buffer of a router: one round trip, and at least 64 KiB.
    pub const fn usual(bits_per_second: f64, round_trip: f64) -> Self {
        Discipline::Fifo(round_trip.max(8.0 * 65_536.0 / bits_per_second))
    }
}

/// One direction of a bottleneck.
pub struct Queue {
    discipline: Discipline,
    bytes_per_second: f64,
    /// When the queue will be empty, or the policer's bucket full.
    idle_at: f64,
    pie: Pie,
    codel: Codel,
}

impl Queue {
    pub fn new(discipline: Discipline, bits_per_second: f64) -> Self {
        let bytes_per_second = bits_per_second / 8.0;
        Queue { discipline, bytes_per_second, idle_at: 0.0, pie: Pie::default(), codel: Codel::default() }
    }

    /// Returns when the packet has passed, or `None` if it is dropped.
    pub fn enter(&mut self, bytes: usize, now: f64, lot: &mut Rng) -> Option<f64> {
        let (wait, length) = (self.wait(now), bytes as f64 / self.bytes_per_second);
        let (idle_at, spared) = (self.idle_at.max(now) + length, SPARED / self.bytes_per_second);
        let is_dropped = match self.discipline {
            Discipline::Fifo(longest) => wait > longest + ROUNDING,
            Discipline::Pie(target) => {
                lot.f64() < self.pie.probability(wait, target, now) && wait > spared || wait > BUFFER
            }
            Discipline::Codel(target) => {
                wait > BUFFER || self.codel.drops(wait > target.max(spared), now + wait)
            }
            Discipline::Policer(burst) => idle_at > now + burst,
        };
        (!is_dropped).then(|| {
            self.idle_at = idle_at;
            now + self.wait(now)
        })
    }

    /// How long a packet would wait.
    pub fn wait(&self, now: f64) -> f64 {
        if matches!(self.discipline, Discipline::Policer(_)) { 0.0 } else { (self.idle_at - now).max(0.0) }
    }
}

#[derive(Default)]
struct Pie {
    probability: f64,
    /// The time of the latest update, and the wait then.
    updated: f64,
    wait: f64,
}

impl Pie {
    /// RFC 8033, sections 4.1 and 4.2.
    fn probability(&mut self, wait: f64, target: f64, now: f64) -> f64 {
        while self.updated + PIE_INTERVAL <= now {
            let decades = [0.1, 0.01, 1e-3, 1e-4, 1e-5, 1e-6].iter().filter(|step| self.probability < **step);
            let scale = (2.0 / 4_f64.powi(decades.count() as i32)).min(1.0);
            let change = scale * (0.125 * (wait - target) + 1.25 * (wait - self.wait));
            let decay = if wait + self.wait == 0.0 { 0.98 } else { 1.0 };
            self.probability = ((self.probability + change) * decay).clamp(0.0, 1.0);
            (self.updated, self.wait) = (self.updated + PIE_INTERVAL, wait);
        }
        if self.wait < target / 2.0 && self.probability < 0.2 { 0.0 } else { self.probability }
    }
}

#[derive(Default)]
struct Codel {
    /// When the wait was last below the target.
    short_at: f64,
    is_dropping: bool,
    next_drop: f64,
    /// Sets the frequency of drops. `first_count` is its value when the dropping began.
    count: u32,
    first_count: u32,
}

impl Codel {
    /// RFC 8289, section 5, for a packet that reaches the head of the queue at `now`.
    fn drops(&mut self, is_long: bool, now: f64) -> bool {
        if !is_long {
            (self.short_at, self.is_dropping) = (now, false);
        }
        if now < if self.is_dropping { self.next_drop } else { self.short_at + CODEL_INTERVAL } {
            return false;
        }
        if std::mem::replace(&mut self.is_dropping, true) {
            self.count += 1;
        } else {
            let is_recent = now < self.next_drop + 16.0 * CODEL_INTERVAL;
            self.count = if is_recent { (self.count - self.first_count).max(1) } else { 1 };
            (self.first_count, self.next_drop) = (self.count, now);
        }
        self.next_drop += CODEL_INTERVAL / f64::from(self.count).sqrt();
        true
    }
}

#[cfg(test)]
mod tests {
    use super::{Discipline::*, *};

    /// Offers packets for a minute to a line that carries 1,000 a second. Returns the rate and the mean wait of the last 10 s.
    fn offer(discipline: Discipline, rate: u32) -> (f64, f64) {
        let (mut queue, mut lot) = (Queue::new(discipline, 10e6), Rng::with_seed(1));
        let waits: Vec<f64> = (0..60 * rate)
            .map(|number| f64::from(number) / f64::from(rate))
            .filter_map(|now| queue.enter(1250, now, &mut lot).filter(|_| now >= 50.0).map(|at| at - now))
            .collect();
        (waits.len() as f64 / 10.0, waits.iter().sum::<f64>() / waits.len() as f64)
    }

    #[test]
    fn each_discipline_drops_only_the_excess_and_keeps_its_wait() {
        for (discipline, waits) in [
            (Fifo(0.01), 0.009..0.012),
            (Pie(0.015), 0.012..0.02),
            (Codel(0.005), 0.004..0.02),
            (Policer(0.01), 0.0..1e-9),
        ] {
            assert_eq!(offer(discipline, 900).0, 900.0, "{discipline:?}");
            let (rate, wait) = offer(discipline, 1030);
            assert!(
                (990.0..1005.0).contains(&rate) && waits.contains(&wait),
                "{discipline:?}: {rate} {wait}"
            );
        }
    }
}
