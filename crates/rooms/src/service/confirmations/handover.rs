//! Confirms the messages of a node that is in a room only to send. Nobody can fetch messages from such a node
//! after it has left, so its client waits until a receiver has them: a member that stays or reads. That wait
//! is a handover.
//!
//! A receiver acknowledges messages as they arrive (`crates/gossip/src/router/senders.rs`). The member page
//! and keepers do not, so the sender compares histories with them, in an exchange. A comparison also resends
//! the messages that were lost with a connection.

use std::{
    task::Poll,
    time::{Duration, Instant},
};

use libp2p::PeerId;
use warren_gossip::internal::{Router, spans::Span};
use warren_history::{Ended, Receipt, Sweep, limits::HISTORY_PACE};
use warren_model::{Room, Timestamp};

use crate::{
    error::RoomError,
    limits::{self, DELIVERY},
    service::shared::Shared,
};

/// How often a waiting publisher compares histories with the members that have not acknowledged its messages.
const CONFIRM_RETRY_INTERVAL: Duration = HISTORY_PACE;

/// How long a neighbour that sends no acknowledgements has to stay connected to count as a receiver. A peer
/// that is there only to send leaves within half a second.
const CONFIRM_MIN_CONNECTED: Duration = Duration::from_secs(1);

/// The wait until receivers have all messages of a client.
pub(super) struct Handover {
    /// How many of the messages no receiver is known to have.
    unacknowledged_messages: u32,
    began: Instant,
    /// When messages were last acknowledged, or this node's messages were last seen queued for a slow link.
    last_progress_at: Instant,
    /// When receivers were last asked to compare.
    last_asked_at: Option<Instant>,
    /// Peers that have the messages, but have not shown that they stay in the room.
    candidates: Vec<Candidate>,
}

/// A peer that has the messages, and counts as a receiver if it stays for a while.
struct Candidate {
    peer: PeerId,
    /// When the peer counts as a receiver, if it is still in the room.
    counts_from: Instant,
}

impl Handover {
    pub(super) fn new(span: Span, now: Instant) -> Self {
        Handover {
            unacknowledged_messages: span.messages,
            began: now,
            last_progress_at: now,
            last_asked_at: None,
            candidates: Vec::new(),
        }
    }

    /// Lets the receipt of a peer that sends no acknowledgements stand in for them.
    pub(super) fn apply_receipt(&mut self, ended: &Ended, span: Span, shared: &Shared, mesh: &mut Router) {
        let Some(state) = shared.membership.joined().get(&ended.room) else { return };
        let peer = ended.peer;
        match ended.receipt() {
            _ if ended.began < self.began => {}
            Some(Receipt::Keeper) => state.record_acknowledged(span, mesh),
            _ if mesh.acknowledges(&peer) => {}
            Some(Receipt::Page) => self.add_candidate(peer, shared.clocks.now()),
            Some(Receipt::NoHistory | Receipt::Busy)
                if state.members().is_neighbour(&peer) && !mesh.has_own_unsent() =>
            {
                self.add_candidate(peer, shared.clocks.now());
            }
            _ => {}
        }
    }

    /// Succeeds once receivers have the messages in `span`, and fails when they make no progress.
    pub(super) fn poll(
        &mut self,
        room: &Room,
        span: Span,
        shared: &mut Shared,
        mesh: &mut Router,
    ) -> Poll<Result<(), RoomError>> {
        let should_wait = self.count_and_ask(room, span, shared, mesh);
        let missing = self.unacknowledged_messages;
        // A node that stays in the room by now needs no handover, since members can fetch the messages later.
        let is_staying = shared.membership.joined().contains_key(room) && !shared.membership.is_visited(room);
        if missing == 0 || is_staying {
            return Poll::Ready(Ok(()));
        }
        if should_wait {
            return Poll::Pending;
        }
        Poll::Ready(Err(RoomError::Undelivered(format!(
            "{missing} of {} messages may be lost: no member that stays in '{room}' or reads it has confirmed \
             them; sending them again can create duplicates",
            span.messages
        ))))
    }

    /// Counts the unacknowledged messages, and asks the receivers if that is due. Returns whether to wait longer.
    fn count_and_ask(&mut self, room: &Room, span: Span, shared: &mut Shared, mesh: &mut Router) -> bool {
        let now = shared.clocks.now();
        let Some(state) = shared.membership.joined().get(room) else { return false };
        let Some(topic) = state.topic() else { return false };
        let receivers: Vec<PeerId> = mesh.receivers(topic).copied().collect();
        self.candidates.retain(|candidate| receivers.contains(&candidate.peer));
        if self.candidates.iter().any(|candidate| candidate.counts_from <= now) {
            state.record_acknowledged(span, mesh);
        }
        let before = self.unacknowledged_messages;
        if let Some(acknowledged) = mesh.acknowledged(topic) {
            self.unacknowledged_messages = acknowledged.missing(span);
        }
        let has_progressed = self.unacknowledged_messages < before;
        if has_progressed || mesh.has_own_unsent() {
            self.last_progress_at = now;
        } else if self.last_asked_at.is_none_or(|asked_at| now >= asked_at + CONFIRM_RETRY_INTERVAL) {
            self.last_asked_at = Some(now);
            for peer in &receivers {
                let is_silent = !mesh.acknowledges(peer);
                if is_silent && !shared.log.history().is_on() {
                    // Without a history this node has no question that the peer understands.
                    self.add_candidate(*peer, now);
                } else if is_silent || now >= self.last_progress_at + CONFIRM_RETRY_INTERVAL {
                    let sweep = Sweep::awaited(Timestamp::default(), Timestamp::END);
                    shared.exchanges.sweep(room, *peer, now, sweep);
                }
            }
        }
        // Without acknowledgements, no progress shows while a receiver reads what a slow link has buffered.
        let has_silent_receiver = receivers.iter().any(|peer| !mesh.acknowledges(peer));
        let patience = if has_silent_receiver { DELIVERY } else { limits::CONFIRM_PATIENCE };
        now < (self.last_progress_at + patience).min(self.began + limits::CONFIRM_PATIENCE_MOST)
    }

    fn add_candidate(&mut self, peer: PeerId, now: Instant) {
        if self.candidates.iter().all(|candidate| candidate.peer != peer) {
            self.candidates.push(Candidate { peer, counts_from: now + CONFIRM_MIN_CONNECTED });
        }
    }
}
