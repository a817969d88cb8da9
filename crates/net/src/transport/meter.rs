//! Counts the IP bytes that this process exchanges with public addresses, for each day.
//!
//! The sockets of QUIC also carry STUN and the mainline DHT. Of TCP, the kernel's own packets are not seen.

use std::{
    net::IpAddr,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::SystemTime,
};

use super::traffic::Bytes;
use crate::scope;

/// Bytes of the headers of UDP, and of TCP with timestamps.
pub(super) const UDP: usize = 8;
pub(super) const TCP: usize = 32;

const DAY_SECONDS: u64 = 24 * 60 * 60;

/// Bytes in and out. They wrap, but not between two turns of a node.
static TOTALS: [AtomicUsize; 2] = [const { AtomicUsize::new(0) }; 2];

#[derive(Clone, Copy)]
pub(super) enum Way {
    In,
    Out,
}

/// `bytes` have passed in packets that carry up to `each` of them, behind a header of IP and this `header`.
pub(super) fn count(way: Way, peer: IpAddr, header: usize, bytes: usize, each: usize) {
    if scope::is_public(peer) {
        let headers = header + if peer.is_ipv4() { 20 } else { 40 };
        TOTALS[way as usize].fetch_add(bytes + headers * bytes.div_ceil(each.max(1)), Relaxed);
    }
}

/// The bytes since midnight in UTC, or since the start of the process.
#[derive(Default)]
pub struct Today {
    pub bytes: Bytes,
    day: u64,
    totals: [usize; 2],
}

impl Today {
    pub fn update(&mut self, now: SystemTime) {
        let seconds = now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs();
        self.add([TOTALS[0].load(Relaxed), TOTALS[1].load(Relaxed)], seconds / DAY_SECONDS);
    }

    fn add(&mut self, totals: [usize; 2], day: u64) {
        if std::mem::replace(&mut self.day, day) != day {
            self.bytes = [0; 2];
        }
        for (way, total) in totals.into_iter().enumerate() {
            self.bytes[way] += total.wrapping_sub(self.totals[way]) as u64;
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
