//! Tells a slow peer, which is waited for, from a stalled one, which is left behind.
//!
//! The writes to a stream show little: they move in steps of half a window of flow control, which takes 16 s at 64 kbit/s.
//! So a node that reads much from a peer says so at each heartbeat, in a *receipt*. A peer whose stream is full has stalled
//!
//! - if it takes nothing and sends nothing for [`Peer::patience`]: its program stands still, or its link is dead;
//! - if it takes less than [`limits::LEAST_RATE`] on average, whatever it says.
//!
//! A forwarder that waits for a slow peer reads nothing, and passes that peer's receipts on to the sources. Forwarders can
//! wait for each other in a circle. A receipt therefore counts down with each heartbeat and each hop, and only reading renews it.

use std::time::{Duration, Instant};

use libp2p::PeerId;

use super::{Action, Event, Router};
use crate::{
    limits::{self, TRANSPORT_WINDOW},
    peer::Peer,
    queue::Origin,
};

impl Router {
    /// An RPC was read, of which so many bytes served a topic of this node. `receipt`: the one in it.
    pub(super) fn on_read(&mut self, from: &PeerId, bytes: usize, receipt: Option<u8>, now: Instant) {
        let Some(peer) = self.peers.get_mut(from) else { return };
        peer.is_heard = true;
        // The receipts of a peer that sends much wait behind its messages.
        if receipt.is_some() || peer.is_blocked() {
            peer.progress = now;
        }
        let budget = peer.budget(now);
        budget.read += bytes;
        if budget.read >= limits::RECEIPT_BYTES {
            if std::mem::replace(&mut peer.receipts, limits::RECEIPTS) == 0 {
                peer.outbox.receipt(limits::RECEIPTS);
                self.is_dirty = true;
            }
            self.expect_heartbeat(now);
        }
        if let Some(count) = receipt {
            self.pass_receipt(from, count, now);
        }
    }

    /// A peer takes data. The sources that are not read because of it get `count` receipts.
    pub(super) fn pass_receipt(&mut self, taker: &PeerId, count: u8, now: Instant) {
        let Some(taker) = self.peers.get(taker) else { return };
        let waiting = taker.queue.full_sources();
        if waiting.is_empty() {
            return;
        }
        for source in self.peers.values_mut().filter(|peer| waiting.contains(&peer.number)) {
            source.receipts = source.receipts.max(count.min(limits::FORWARDED_RECEIPTS));
        }
        self.expect_heartbeat(now);
    }

    /// A stalled peer leaves all meshes until its stream has room again. Then it is offered what it lacks.
    pub(super) fn find_stalled(&mut self, now: Instant) {
        let mut next = None;
        for (id, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.is_blocked() && !peer.is_stalled) {
            let due = peer.progress + peer.patience();
            if due <= now || peer.credit == 0 || peer.queue.total_bytes() >= self.bounds.queue_bytes {
                peer.is_stalled = true;
                let event = Event::Stalled { peer: *id, messages: peer.queue.clear() };
                self.actions.push_back(Action::Report(event));
                self.heartbeat.get_or_insert(now);
            } else {
                next = Some(next.map_or(due, |next: Instant| next.min(due)));
            }
        }
        if let Some(next) = next {
            self.wake_at(next);
        }
    }
}

impl Peer {
    /// At a heartbeat: sends a receipt, and charges the peer for the time that it was waited for. Returns whether there will be
    /// something to do at the next one.
    pub(super) fn keep_pace(&mut self, now: Instant) -> bool {
        if self.receipts > 0 {
            if self.is_congesting {
                self.receipts = self.receipts.min(limits::FORWARDED_RECEIPTS);
                // This node does not read the peer, and so cannot hear it.
                self.progress = now;
            }
            self.receipts -= 1;
            self.outbox.receipt(self.receipts);
        }
        let is_waited_for = self.is_blocked() && !self.is_stalled;
        if is_waited_for {
            self.waited = self.waited.saturating_add(1);
            self.credit = self.credit.saturating_sub(limits::STALLED_BYTES);
        }
        if std::mem::take(&mut self.moved) >= TRANSPORT_WINDOW || !self.is_blocked() {
            self.slow = 0;
            self.lags_since = None;
        } else {
            self.lags_since.get_or_insert(now);
            if now < self.progress + limits::GOSSIP_HEARTBEAT {
                self.slow = self.slow.saturating_add(1);
            }
        }
        is_waited_for || self.receipts > 0
    }

    /// How long the peer may take nothing and be silent.
    pub(super) fn patience(&self) -> Duration {
        let lags_alive = self.lags_since.is_some_and(|since| self.progress > since + limits::LAST_SIGNS);
        if lags_alive { limits::STALLED_IF_SLOW } else { limits::STALLED }
    }

    pub(super) fn is_slow(&self) -> bool {
        self.slow >= limits::SLOW_HEARTBEATS
    }

    /// Whether a publisher has to wait for the peer.
    pub(super) fn is_full(&self) -> bool {
        self.queue.bytes(Origin::Own) >= limits::PUBLISH_BYTES && self.waited < limits::PUBLISH_HEARTBEATS
    }
}
