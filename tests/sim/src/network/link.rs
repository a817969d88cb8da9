//! One direction of the path between two machines.

use std::time::Duration;

use fastrand::Rng;

/// The least delay between two machines. A machine's clock may be ahead of the simulation by less than that.
const LEAST_DELAY: Duration = Duration::from_millis(1);

/// The time for which the bytes in a link's buffer keep it busy, as in a home router.
const BUFFER_TIME: Duration = Duration::from_millis(200);

/// The properties of one direction of the path between two machines. A test may change them at any time.
#[derive(Clone, Copy, Debug)]
pub struct Link {
    pub delay: Duration,
    /// The most by which a packet takes longer than `delay`.
    pub jitter: Duration,
    pub bytes_per_second: usize,
    /// Whether all packets are lost, without a notice to either end.
    pub is_cut: bool,
    /// Whether UDP packets are lost, as behind some firewalls.
    pub blocks_udp: bool,
}

impl Default for Link {
    fn default() -> Self {
        Link {
            delay: Duration::from_millis(10),
            jitter: Duration::from_millis(2),
            bytes_per_second: 10_000_000,
            is_cut: false,
            blocks_udp: false,
        }
    }
}

/// A link with the packets that it is sending.
pub(super) struct Wire {
    pub(super) link: Link,
    is_loopback: bool,
    /// When the last packet has been put on the wire.
    busy_until: Duration,
    last_arrival: Duration,
    rng: Rng,
}

impl Wire {
    pub(super) fn new(is_loopback: bool, rng: Rng) -> Self {
        let mut link = Link::default();
        if is_loopback {
            link.delay = Duration::from_micros(50);
            link.jitter = Duration::ZERO;
            link.bytes_per_second = 1_000_000_000;
        }
        Wire { link, is_loopback, busy_until: Duration::ZERO, last_arrival: Duration::ZERO, rng }
    }

    /// Sends a packet after all earlier ones, and returns when it arrives.
    pub(super) fn send(&mut self, bytes: usize, now: Duration) -> Duration {
        let sending_time = Duration::from_secs_f64(bytes as f64 / self.link.bytes_per_second as f64);
        self.busy_until = self.busy_until.max(now) + sending_time;
        let delay = if self.is_loopback { self.link.delay } else { self.link.delay.max(LEAST_DELAY) };
        let arrival = self.busy_until + delay + self.link.jitter.mul_f64(self.rng.f64());
        self.last_arrival = self.last_arrival.max(arrival);
        self.last_arrival
    }

    /// Returns whether the buffer is full, so that a datagram is lost. TCP keeps itself within `window` instead.
    pub(super) fn is_congested(&self, now: Duration) -> bool {
        self.busy_until > now + 2 * BUFFER_TIME
    }

    /// Returns how many bytes in flight fill the link and its buffer.
    pub(super) fn window(&self) -> usize {
        ((2 * self.link.delay + BUFFER_TIME).as_secs_f64() * self.link.bytes_per_second as f64) as usize
    }
}
