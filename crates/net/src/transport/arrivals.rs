//! Records when bytes last arrived on each connection that runs over a byte stream, such as TCP or a circuit.
//!
//! A ping waits behind the data that fills a slow link, so a connection is alive for as long as bytes keep
//! arriving. That must also hold at the end that sends the data. So an end that receives much and has nothing to
//! say sends a ping of yamux each second, as a receipt. QUIC has its acknowledgements for that.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use libp2p::{PeerId, swarm::ConnectionId};
use warren_base::mutex::Mutex;

/// The time between two receipts. It is half the time for which a check of a connection waits.
const RECEIPT_INTERVAL: Duration = Duration::from_secs(1);

/// The lowest rate that gets receipts: 24 kbit/s. Less fills no link, and the receipts would cost too much.
const RECEIPT_BYTES_PER_MS: usize = 3;

/// A shared list of a node's connections.
#[derive(Clone, Default)]
pub struct Arrivals(Arc<Mutex<Vec<Connection>>>);

/// A connection's peer, its ID once the swarm has given it one, and what it has received.
type Connection = (PeerId, Option<ConnectionId>, Inflow);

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
    pub(super) fn add(&self, peer: PeerId, inflow: Inflow) {
        let mut connections = self.0.lock();
        connections.retain(|(.., inflow)| inflow.is_open());
        connections.push((peer, None, inflow));
    }

    /// Gives a new connection its ID. A transport never learns that, and a peer's connections may have the same
    /// address. But the swarm reports them in the order in which they were added.
    pub fn on_established(&self, peer: &PeerId, id: ConnectionId) {
        let mut connections = self.0.lock();
        let oldest = connections
            .iter_mut()
            .find(|(other, id, inflow)| other == peer && id.is_none() && inflow.is_open());
        if let Some((_, slot, _)) = oldest {
            *slot = Some(id);
        }
    }

    /// Whether bytes have arrived on a connection within `time` before `now`.
    pub fn hears(&self, id: ConnectionId, time: Duration, now: Instant) -> bool {
        let connections = self.0.lock();
        let connection = connections.iter().find(|(_, other, _)| *other == Some(id));
        connection
            .and_then(|(.., inflow)| inflow.0.lock().heard_at)
            .is_some_and(|heard_at| now < heard_at + time)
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
    fn each_connection_of_a_peer_is_judged_by_its_own_bytes() {
        let mut rng = fastrand::Rng::with_seed(1);
        let peers = [PeerId::random(), PeerId::random()];
        let arrivals = Arrivals::default();
        let now = Instant::now();
        let mut open = Vec::new();
        let mut established_count = 0;
        for number in 0..200 {
            let peer = peers[rng.usize(..2)];
            let inflow = Inflow::default();
            arrivals.add(peer, inflow.clone());
            let is_busy = rng.bool();
            if is_busy {
                inflow.on_received(1, now);
            }
            // The swarm refuses some connections, and reports the others a little later.
            if rng.usize(..4) > 0 {
                open.push((peer, ConnectionId::new_unchecked(number), is_busy, inflow));
            } else {
                drop(inflow);
            }
            if rng.bool() {
                for (peer, id, ..) in &open[established_count..] {
                    arrivals.on_established(peer, *id);
                }
                established_count = open.len();
            }
        }
        for (_, id, is_busy, _) in &open[..established_count] {
            assert_eq!(arrivals.hears(*id, CHECK_TIMEOUT, now), *is_busy, "{id}");
            assert!(!arrivals.hears(*id, CHECK_TIMEOUT, now + CHECK_TIMEOUT));
        }
    }
}
