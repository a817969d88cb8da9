//! Distinguishes a slow peer, which the router waits for, from a stalled one, whose queue it drops.
//!
//! Writes to a stream reveal little: they advance in steps of half a flow control window, which takes 16 s at
//! 64 kbit/s. So a node that reads much from a peer confirms that at each heartbeat with a *receipt*, an
//! extension of gossipsub. A peer whose stream is full has stalled in any of these cases:
//!
//! - It neither reads nor sends for [`Peer::stall_timeout`]. Its process has stopped, or its link is dead.
//! - It reads less than [`limits::MIN_RATE`] on average, whatever its receipts claim.
//! - Its whole queue has reached the limit, which is `limits::QUEUE_BYTES` by default.
//!
//! A forwarder that waits for a slow peer stops reading from the peers that feed it, and passes the slow
//! peer's receipts on to them. Forwarders can wait for each other in a cycle. A receipt therefore has a
//! counter that decreases with each heartbeat and each hop, and only actual reading renews it.

use std::time::{Duration, Instant};

use libp2p::PeerId;

use super::{Action, Event, Router};
use crate::{
    limits::{self, TRANSPORT_WINDOW},
    peer::Peer,
    queue::Origin,
};

/// How long a fast peer can seem alive after it has stopped, because its last packets are still in flight.
const IN_FLIGHT_TIME: Duration = Duration::from_millis(250);

/// Number of heartbeats after which a peer counts as slow, if in each it was alive, had a full stream, and
/// read less than `TRANSPORT_WINDOW` bytes, which corresponds to 1 Mbit/s. A fast peer that stops has at most
/// two such heartbeats.
const SLOW_HEARTBEATS: u8 = 3;

/// Bytes from one peer within a heartbeat at which the peer is sent receipts. A chat stays below that, so it
/// causes no wake-ups for receipts.
const RECEIPT_BYTES: usize = limits::STALLED_BYTES / 2;

/// Number of heartbeats at which a peer gets a receipt after it has sent [`RECEIPT_BYTES`]. While TCP
/// retransmitted lost packets at 64 kbit/s, nothing could be read for 11 s.
const RECEIPTS: u8 = 8;

impl Router {
    /// Records that an RPC with this many useful bytes was read from a peer. `receipt` is the counter of the
    /// receipt in the RPC, if it has one.
    pub(super) fn on_read(&mut self, from: &PeerId, bytes: usize, receipt: Option<u8>, now: Instant) {
        let Some(peer) = self.peers.get_mut(from) else { return };
        peer.has_sent_since_publish = true;
        // While the peer's stream is full, any RPC counts as progress, because the receipts of a peer that
        // sends much wait behind its messages.
        if receipt.is_some() || peer.is_stream_full() {
            peer.last_progress = now;
        }
        let budget = peer.budget(now);
        budget.useful_bytes += bytes;
        if budget.useful_bytes >= RECEIPT_BYTES {
            // The first receipt is sent at once, and the following ones at heartbeats.
            if peer.receipts_owed == 0 {
                peer.outbox.add_receipt(RECEIPTS);
                self.needs_io_check = true;
            }
            peer.receipts_owed = RECEIPTS;
            self.schedule_heartbeat(now);
        }
        if let Some(count) = receipt {
            self.pass_receipt(from, count, now);
        }
    }

    /// Passes on that the peer `reader` is reading. The peers that this node has stopped reading from,
    /// because their messages fill the queue for `reader`, get up to `count` receipts.
    pub(super) fn pass_receipt(&mut self, reader: &PeerId, count: u8, now: Instant) {
        let Some(reader) = self.peers.get(reader) else { return };
        let paused_origins = reader.queue.paused_origins();
        if paused_origins.is_empty() {
            return;
        }
        for source in self.peers.values_mut().filter(|peer| paused_origins.contains(&peer.number)) {
            source.receipts_owed = source.receipts_owed.max(count.min(limits::FORWARDED_RECEIPTS));
        }
        self.schedule_heartbeat(now);
    }

    /// Detects stalled peers, and drops their queues. A stalled peer counts as outside all meshes until its
    /// stream has room again. Then it is offered the messages that it lacks.
    pub(super) fn detect_stalled(&mut self, now: Instant) {
        let mut next_check = None;
        for (id, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.is_stream_full() && !peer.is_stalled)
        {
            let due = peer.last_progress + peer.stall_timeout();
            let has_timed_out = due <= now;
            let is_below_min_rate = peer.credit_bytes == 0;
            let is_queue_at_limit = peer.queue.total_bytes() >= self.bounds.queue_bytes;
            if has_timed_out || is_below_min_rate || is_queue_at_limit {
                peer.is_stalled = true;
                let event = Event::Stalled { peer: *id, messages: peer.queue.clear() };
                self.actions.push_back(Action::Report(event));
                self.next_heartbeat.get_or_insert(now);
            } else {
                next_check = Some(next_check.map_or(due, |next_check: Instant| next_check.min(due)));
            }
        }
        if let Some(next_check) = next_check {
            self.wake_at(next_check);
        }
    }
}

impl Peer {
    /// Does the peer's part of a heartbeat: sends a receipt if one is due, and charges the peer's credit if
    /// its stream is full. The credit is the bytes by which the peer is ahead of the minimum rate. Returns
    /// whether another heartbeat is needed.
    pub(super) fn update_pace(&mut self, now: Instant) -> bool {
        if self.receipts_owed > 0 {
            if self.is_congesting {
                self.receipts_owed = self.receipts_owed.min(limits::FORWARDED_RECEIPTS);
                // This node is not reading from the peer, so it cannot see the peer's signs of life.
                self.last_progress = now;
            }
            self.receipts_owed -= 1;
            self.outbox.add_receipt(self.receipts_owed);
        }
        let is_waited_for = self.is_stream_full() && !self.is_stalled;
        if is_waited_for {
            self.full_stream_heartbeats = self.full_stream_heartbeats.saturating_add(1);
            // `STALLED_BYTES` is what `MIN_RATE` amounts to in one heartbeat.
            self.credit_bytes = self.credit_bytes.saturating_sub(limits::STALLED_BYTES);
        }
        let sent_bytes = std::mem::take(&mut self.sent_since_heartbeat);
        // A peer lags while its stream is full and accepts less than a window in each heartbeat.
        let is_keeping_up = sent_bytes >= TRANSPORT_WINDOW || !self.is_stream_full();
        if is_keeping_up {
            self.slow_heartbeats = 0;
            self.lags_since = None;
        } else {
            self.lags_since.get_or_insert(now);
            let has_recent_progress = now < self.last_progress + limits::GOSSIP_HEARTBEAT;
            if has_recent_progress {
                self.slow_heartbeats = self.slow_heartbeats.saturating_add(1);
            }
        }
        is_waited_for || self.receipts_owed > 0
    }

    /// Returns how long the peer may neither read nor send before it counts as stalled.
    pub(super) fn stall_timeout(&self) -> Duration {
        // A peer that has shown signs of life while it lagged is slow rather than dead, and gets more time.
        let was_alive_while_lagging =
            self.lags_since.is_some_and(|since| self.last_progress > since + IN_FLIGHT_TIME);
        if was_alive_while_lagging { limits::STALLED_IF_SLOW } else { limits::STALLED }
    }

    pub(super) fn is_slow(&self) -> bool {
        self.slow_heartbeats >= SLOW_HEARTBEATS
    }

    /// Whether a publisher has to wait, because this node's own messages fill their share of the peer's
    /// queue. After `PUBLISH_HEARTBEATS` with a full stream, one more message may be added anyway.
    pub(super) fn blocks_publishers(&self) -> bool {
        self.queue.bytes(Origin::Own) >= limits::PUBLISH_BYTES
            && self.full_stream_heartbeats < limits::PUBLISH_HEARTBEATS
    }
}
