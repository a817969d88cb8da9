//! Counts the IP bytes that this process exchanges with public addresses, for each day.
//!
//! The TCP streams and UDP sockets add to process-wide totals, from which [`Today`] derives the daily figure.
//! UDP includes STUN and the mainline DHT, which share QUIC's sockets. For TCP, the packets that the kernel
//! sends by itself are not counted.

use std::{
    net::IpAddr,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::SystemTime,
};

use super::traffic::Bytes;
use crate::scope;

/// Size of a UDP header, in bytes.
pub(super) const UDP: usize = 8;
/// Size of a TCP header with timestamps, in bytes.
pub(super) const TCP: usize = 32;

const DAY_SECONDS: u64 = 24 * 60 * 60;

/// The bytes received and sent, indexed by [`Direction`]. The counters wrap around. That loses nothing, since
/// `Today` adds up differences, and a node updates it before a counter can go round once.
static TOTALS: [AtomicUsize; 2] = [const { AtomicUsize::new(0) }; 2];

#[derive(Clone, Copy)]
pub(super) enum Direction {
    In,
    Out,
}

/// Counts `bytes` of payload exchanged with `peer`, plus the headers of their packets. Each packet is assumed
/// to carry up to `packet_payload` bytes, behind an IP header and a transport header of `transport_header`
/// bytes.
pub(super) fn count(
    direction: Direction,
    peer: IpAddr,
    transport_header: usize,
    bytes: usize,
    packet_payload: usize,
) {
    if scope::is_public(peer) {
        // An IPv4 header has 20 bytes, and an IPv6 header 40.
        let headers = transport_header + if peer.is_ipv4() { 20 } else { 40 };
        let packets = bytes.div_ceil(packet_payload.max(1));
        TOTALS[direction as usize].fetch_add(bytes + headers * packets, Relaxed);
    }
}

/// The traffic since midnight UTC, or since the start of the process if that was later.
#[derive(Default)]
pub struct Today {
    /// The bytes received and the bytes sent.
    pub bytes: Bytes,
    /// The day that `bytes` belongs to, counted from 1970.
    day: u64,
    /// The values of [`TOTALS`] at the last update.
    totals: [usize; 2],
}

impl Today {
    /// Adds the traffic since the last call. Starts again from zero on a new day.
    pub fn update(&mut self, now: SystemTime) {
        let seconds = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
        self.add([TOTALS[0].load(Relaxed), TOTALS[1].load(Relaxed)], seconds / DAY_SECONDS);
    }

    fn add(&mut self, totals: [usize; 2], day: u64) {
        if self.day != day {
            self.day = day;
            self.bytes = [0; 2];
        }
        for (direction, total) in totals.into_iter().enumerate() {
            self.bytes[direction] += total.wrapping_sub(self.totals[direction]) as u64;
        }
        self.totals = totals;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_begins_at_zero_and_outlasts_a_wrap_of_the_totals() {
        let mut today = Today::default();
        today.add([usize::MAX - 9, 500], 1);
        today.add([usize::MAX - 4, 600], 2);
        today.add([10, 601], 2);
        assert_eq!(today.bytes, [20, 101]);
    }
}
