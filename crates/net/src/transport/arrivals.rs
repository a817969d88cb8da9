//! Records when bytes last arrived on each connection that runs over a byte stream, such as TCP or a circuit.
//!
//! A ping waits behind the data that fills a slow link, so a connection is alive for as long as bytes keep
//! arriving. That must also hold at the end that sends the data. So an end that receives much and has nothing to
//! say sends a *receipt* each second, which is a ping of yamux. QUIC has its acknowledgements for that.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use libp2p::{Multiaddr, PeerId};
use warren_base::mutex::Mutex;

use crate::scope;

/// The time between two receipts. It is half the time for which a check of a connection waits.
const RECEIPT_INTERVAL: Duration = Duration::from_secs(1);

/// The lowest rate that gets receipts: 24 kbit/s. Less fills no link, and the receipts would cost too much.
const RECEIPT_BYTES_PER_MS: usize = 3;

/// A shared list of a node's connections, each with its peer and its remote address.
#[derive(Clone, Default)]
pub struct Arrivals(Arc<Mutex<Vec<(PeerId, Multiaddr, Inflow)>>>);

/// A shared record of what one connection has received. The bytes are counted before Noise decrypts them, since
/// one of its messages can take seconds.
#[derive(Clone, Default)]
pub(super) struct Inflow(Arc<Mutex<InflowState>>);

#[derive(Default)]
struct InflowState {
    heard_at: Option<Instant>,
    /// When the present period began, and the bytes that have arrived since. Sending ends a period.
    period: Option<(Instant, usize)>,
    is_receipt_due: bool,
}

impl Arrivals {
    /// Adds a connection, and forgets those that have been dropped.
    pub(super) fn add(&self, peer: PeerId, addr: Multiaddr, inflow: Inflow) {
        let mut connections = self.0.lock();
        connections.retain(|(.., inflow)| inflow.is_open());
        connections.push((peer, addr, inflow));
    }

    /// Whether bytes have arrived on the connection to `peer` at `addr` within `time` before `now`. If that may
    /// mean several connections, it has to hold for each.
    pub fn hears(&self, peer: &PeerId, addr: &Multiaddr, time: Duration, now: Instant) -> bool {
        let connections = self.0.lock();
        let candidates = connections.iter().filter(|(other, other_addr, inflow)| {
            other == peer && scope::is_circuit(other_addr) == scope::is_circuit(addr) && inflow.is_open()
        });
        // No host and port match if a proxy or a relay was given a name.
        let is_match = |other: &Multiaddr| other.iter().take(2).eq(addr.iter().take(2));
        let has_match = candidates.clone().any(|(_, other, _)| is_match(other));
        let meant = candidates.filter(|(_, other, _)| !has_match || is_match(other));
        let oldest = meant.map(|(.., inflow)| inflow.0.lock().heard_at).min().flatten();
        oldest.is_some_and(|heard_at| now < heard_at + time)
    }
}

impl Inflow {
    pub(super) fn on_received(&self, count: usize, now: Instant) {
        let state = &mut *self.0.lock();
        state.heard_at = Some(now);
        let (began, bytes) = state.period.get_or_insert((now, 0));
        *bytes = bytes.saturating_add(count);
        let elapsed = now.saturating_duration_since(*began);
        if elapsed >= RECEIPT_INTERVAL {
            state.is_receipt_due |= (*bytes / RECEIPT_BYTES_PER_MS) as u128 >= elapsed.as_millis();
            state.period = Some((now, 0));
        }
    }

    pub(super) fn on_sent(&self) {
        let mut state = self.0.lock();
        state.period = None;
        state.is_receipt_due = false;
    }

    /// Whether a receipt is to be sent, which is reported once.
    pub(super) fn take_is_receipt_due(&self) -> bool {
        std::mem::take(&mut self.0.lock().is_receipt_due)
    }

    /// Whether the connection still holds this record.
    fn is_open(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connections::limits::CHECK_TIMEOUT;

    /// Returns the longest time without a receipt, while segments arrive at a rate for a minute.
    fn longest_silence(bytes_per_second: u32, segment_bytes: u32) -> Duration {
        let inflow = Inflow::default();
        let step = Duration::from_secs(1) * segment_bytes / bytes_per_second;
        let mut now = Instant::now();
        let end = now + Duration::from_secs(60);
        let mut sent_at = now;
        let mut longest = Duration::ZERO;
        while now < end {
            now += step;
            longest = longest.max(now - sent_at);
            inflow.on_received(segment_bytes as usize, now);
            if inflow.take_is_receipt_due() {
                inflow.on_sent();
                sent_at = now;
            }
        }
        longest
    }

    #[test]
    fn the_sender_on_a_full_link_gets_a_receipt_during_each_check_and_a_trickle_gets_none() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..50 {
            let rate = rng.u32(4_000..200_000);
            assert!(longest_silence(rate, rng.u32(500..1500)) < CHECK_TIMEOUT, "{rate} bytes a second");
            let rate = rng.u32(10..1_000);
            assert!(longest_silence(rate, rng.u32(50..1500)).as_secs() >= 60, "{rate} bytes a second");
        }
    }

    #[test]
    fn a_busy_connection_does_not_vouch_for_a_silent_one() {
        let peer = PeerId::random();
        let addr = |text: &str| text.parse::<Multiaddr>().expect("an address");
        let home = addr("/ip4/192.0.2.1/tcp/4001");
        let office = addr("/ip4/192.0.2.2/tcp/4001");
        let arrivals = Arrivals::default();
        let now = Instant::now();
        let connect = |addr: &Multiaddr| {
            let inflow = Inflow::default();
            arrivals.add(peer, addr.clone(), inflow.clone());
            inflow
        };
        let hears = |addr| arrivals.hears(&peer, addr, CHECK_TIMEOUT, now);
        let busy = connect(&home);
        busy.on_received(1, now);
        let _silent = connect(&office);
        assert!(hears(&home) && !hears(&office));
        assert!(!arrivals.hears(&peer, &home, CHECK_TIMEOUT, now + CHECK_TIMEOUT));
        let silent_twin = connect(&home);
        assert!(!hears(&home));
        drop(silent_twin);
        assert!(hears(&home));
    }
}
