//! One direction of the path between two machines.

use std::time::Duration;

use fastrand::Rng;

/// The least delay between two machines. A machine's clock may be ahead of the simulation by less than that.
const LEAST_DELAY: Duration = Duration::from_millis(1);

/// The time for which the bytes in a link's buffer keep it busy, as in a home router.
const BUFFER_TIME: Duration = Duration::from_millis(200);

/// The largest datagram that passes between two machines, as on Ethernet.
const ETHERNET_DATAGRAM_BYTES: usize = 1472;

/// The burst that a throttle lets pass, as the time for which its rate has to be saved up. That of nftables is the same.
const THROTTLE_BURST: Duration = Duration::from_secs(1);

/// The properties of one direction of the path between two machines. A test may change them at any time.
#[derive(Clone, Copy, Debug)]
pub struct Link {
    pub delay: Duration,
    /// The most by which a packet takes longer than `delay`.
    pub jitter: Duration,
    pub bytes_per_second: usize,
    /// Whether all packets are lost, without a notice to either end.
    pub is_cut: bool,
    /// UDP beyond this rate is lost, as at a provider that throttles it.
    pub udp_bytes_per_second: Option<usize>,
    /// Datagrams with a larger payload are lost, without a notice to either end.
    pub largest_datagram: usize,
}

impl Default for Link {
    fn default() -> Self {
        Link {
            delay: Duration::from_millis(10),
            jitter: Duration::from_millis(2),
            bytes_per_second: 10_000_000,
            is_cut: false,
            udp_bytes_per_second: None,
            largest_datagram: ETHERNET_DATAGRAM_BYTES,
        }
    }
}

/// A link with the packets that it is sending.
pub(super) struct Wire {
    pub(super) link: Link,
    pub(super) sent_bytes: usize,
    is_loopback: bool,
    /// When the last packet has been put on the wire.
    busy_until: Duration,
    last_arrival: Duration,
    /// When the token bucket of the UDP throttle is full again.
    throttle_full_at: Duration,
    rng: Rng,
}

impl Wire {
    pub(super) fn new(is_loopback: bool, rng: Rng) -> Self {
        let mut link = Link::default();
        if is_loopback {
            link.delay = Duration::from_micros(50);
            link.jitter = Duration::ZERO;
            link.bytes_per_second = 1_000_000_000;
            link.largest_datagram = usize::MAX;
        }
        Wire {
            link,
            sent_bytes: 0,
            is_loopback,
            busy_until: Duration::ZERO,
            last_arrival: Duration::ZERO,
            throttle_full_at: Duration::ZERO,
            rng,
        }
    }

    /// Sends a packet after all earlier ones, and returns when it arrives.
    pub(super) fn send(&mut self, bytes: usize, now: Duration) -> Duration {
        self.sent_bytes += bytes;
        let sending_time = Duration::from_secs_f64(bytes as f64 / self.link.bytes_per_second as f64);
        self.busy_until = self.busy_until.max(now) + sending_time;
        let delay = if self.is_loopback { self.link.delay } else { self.link.delay.max(LEAST_DELAY) };
        let arrival = self.busy_until + delay + self.link.jitter.mul_f64(self.rng.f64());
        self.last_arrival = self.last_arrival.max(arrival);
        self.last_arrival
    }

    /// Returns whether a datagram passes, and counts it against the throttle if so.
    pub(super) fn admits_datagram(&mut self, bytes: usize, now: Duration) -> bool {
        if bytes > self.link.largest_datagram || self.is_congested(now) {
            return false;
        }
        let Some(rate) = self.link.udp_bytes_per_second else { return true };
        let full_at = self.throttle_full_at.max(now) + Duration::from_secs_f64(bytes as f64 / rate as f64);
        let is_admitted = full_at <= now + THROTTLE_BURST;
        if is_admitted {
            self.throttle_full_at = full_at;
        }
        is_admitted
    }

    /// Returns whether the buffer is full, so that a datagram is lost. TCP keeps itself within `window` instead.
    fn is_congested(&self, now: Duration) -> bool {
        self.busy_until > now + 2 * BUFFER_TIME
    }

    /// Returns how many bytes in flight fill the link and its buffer.
    pub(super) fn window(&self) -> usize {
        ((2 * self.link.delay + BUFFER_TIME).as_secs_f64() * self.link.bytes_per_second as f64) as usize
    }
}
