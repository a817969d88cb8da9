//! Confirms the messages of a node that is in a room only to send. Nobody can fetch messages from such a node
//! after it has left, so its client waits until a receiver has them: a member that stays or reads. That wait
//! is a handover.
//!
//! A receiver acknowledges messages as they arrive (`crates/gossip/src/router/senders.rs`). The member page
//! and keepers do not, so the sender compares histories with them, in an exchange. A comparison also resends
//! the messages that were lost with a connection.

use std::{
    io::ErrorKind,
    time::{Duration, Instant},
};

use libp2p::PeerId;

use super::{Confirmation, Confirmations};
use crate::{
    base::model::{Timestamp, spans::Span},
    engine::{
        api::{Refusal, reply},
        limits::DELIVERY,
        rooms::{
            history::{exchange::Ended, sweep::Sweep},
            limits,
            service::{Context, shared::Shared},
        },
    },
};

/// How often a waiting publisher compares histories with the members that have not acknowledged its messages.
const CONFIRM_RETRY_INTERVAL: Duration = limits::HISTORY_PACE;

/// How long a neighbour that sends no acknowledgements has to stay connected to count as a receiver. A peer
/// that is there only to send leaves within half a second.
const CONFIRM_MIN_CONNECTED: Duration = Duration::from_secs(1);

/// The wait until receivers have all messages of a client.
pub(super) struct Handover {
    confirmation: Confirmation,
    /// The numbers of the client's messages.
    span: Span,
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

impl Confirmations {
    /// After an exchange, repeats this node's acknowledgement, which may have been lost. If the peer sends no
    /// acknowledgements, the result of the exchange stands in for them.
    pub(crate) fn acknowledge_by_exchange(
        &mut self,
        ended: &Ended,
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) {
        shared.acknowledge(&ended.room, &ended.peer, cx.mesh);
        let Some(state) = shared.membership.joined().get(&ended.room) else { return };
        let peer = ended.peer;
        let is_keeper = ended.window.terms.is_some_and(|terms| terms.is_keeper);
        // Only an exchange that this node has begun belongs to a sweep.
        let is_own_exchange = ended.sweep.is_some();
        let sends_acknowledgements = cx.mesh.acknowledges(&peer) && !is_keeper;
        if !is_own_exchange || sends_acknowledgements {
            return;
        }
        let is_match = |handover: &&mut Handover| {
            handover.confirmation.room == ended.room && handover.began <= ended.began
        };
        for handover in self.handovers.iter_mut().filter(is_match) {
            match ended.result.as_ref().map_err(std::io::Error::kind) {
                Ok(()) if !has_span(ended, handover.span) => {}
                // A peer that wants retained values is more than a passing visitor.
                Ok(()) if ended.wants_retained || is_keeper => {
                    state.record_acknowledged(handover.span, cx.mesh)
                }
                // The member page sends no terms. Any other peer is a visitor that may be there only to send.
                Ok(()) if ended.window.terms.is_none() => handover.add_candidate(peer, shared.clocks.now()),
                Ok(()) => {}
                // The peer has no history, or is too busy to compare. But it has read the request, which was
                // sent after the messages.
                Err(ErrorKind::Unsupported | ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset)
                    if state.members().is_neighbour(&peer) && !cx.mesh.has_own_unsent() =>
                {
                    handover.add_candidate(peer, shared.clocks.now());
                }
                Err(_) => {}
            }
        }
    }

    /// Tells the neighbours which rooms this node is in only to send, and completes the handovers that have
    /// succeeded or failed.
    pub(super) fn poll_acknowledgements(&mut self, shared: &mut Shared, cx: &mut Context<'_>) {
        for (room, state) in shared.membership.joined().iter() {
            if let Some(topic) = state.topic() {
                cx.mesh.set_sends_only(topic, shared.membership.visits().sends_only(room));
            }
        }
        for mut handover in std::mem::take(&mut self.handovers) {
            let should_wait = poll_handover(&mut handover, shared, cx);
            let Handover {
                confirmation: Confirmation { room, answer, .. },
                span,
                unacknowledged_messages,
                ..
            } = &handover;
            // A node that stays in the room by now needs no handover, since members can fetch the messages
            // later.
            let is_staying =
                shared.membership.joined().contains_key(room) && !shared.membership.is_visited(room);
            if *unacknowledged_messages == 0 || is_staying {
                self.confirmations.push(handover.confirmation);
            } else if should_wait {
                self.handovers.push(handover);
            } else {
                let why = format!(
                    "{unacknowledged_messages} of {} messages may be lost: no member that stays in '{room}' or reads it has confirmed \
                     them; send them again",
                    span.messages
                );
                reply(answer, Err(Refusal::Undelivered(why)));
            }
        }
    }
}

/// Counts the unacknowledged messages, and asks the receivers if that is due. Returns whether to wait longer.
fn poll_handover(handover: &mut Handover, shared: &mut Shared, cx: &mut Context<'_>) -> bool {
    let room = &handover.confirmation.room.clone();
    let now = shared.clocks.now();
    let Some(state) = shared.membership.joined().get(room) else { return false };
    let Some(topic) = state.topic() else { return false };
    let receivers: Vec<PeerId> = cx.mesh.receivers(topic).copied().collect();
    handover.candidates.retain(|candidate| receivers.contains(&candidate.peer));
    if handover.candidates.iter().any(|candidate| candidate.counts_from <= now) {
        state.record_acknowledged(handover.span, cx.mesh);
    }
    let before = handover.unacknowledged_messages;
    if let Some(acknowledged) = cx.mesh.acknowledged(topic) {
        handover.unacknowledged_messages = acknowledged.missing(handover.span);
    }
    let has_progressed = handover.unacknowledged_messages < before;
    if has_progressed || cx.mesh.has_own_unsent() {
        handover.last_progress_at = now;
    } else if handover.last_asked_at.is_none_or(|last_asked_at| now >= last_asked_at + CONFIRM_RETRY_INTERVAL)
    {
        handover.last_asked_at = Some(now);
        for peer in &receivers {
            let sends_no_acknowledgements = !cx.mesh.acknowledges(peer);
            if sends_no_acknowledgements && !shared.log.history().is_on() {
                // Without a history this node has no question that the peer understands.
                handover.add_candidate(*peer, now);
            } else if sends_no_acknowledgements || now >= handover.last_progress_at + CONFIRM_RETRY_INTERVAL {
                shared.exchanges.sweep(
                    room,
                    *peer,
                    now,
                    Sweep::awaited(Timestamp::default(), Timestamp::END),
                );
            }
        }
    }
    // Without acknowledgements, no progress shows while a receiver reads what a slow link has buffered.
    let has_silent_receiver = receivers.iter().any(|peer| !cx.mesh.acknowledges(peer));
    let patience = if has_silent_receiver { DELIVERY } else { limits::CONFIRM_PATIENCE };
    now < (handover.last_progress_at + patience).min(handover.began + limits::CONFIRM_PATIENCE_MOST)
}

impl Handover {
    pub(super) fn new(confirmation: Confirmation, span: Span, now: Instant) -> Self {
        Handover {
            confirmation,
            span,
            unacknowledged_messages: span.messages,
            began: now,
            last_progress_at: now,
            last_asked_at: None,
            candidates: Vec::new(),
        }
    }

    fn add_candidate(&mut self, peer: PeerId, now: Instant) {
        if self.candidates.iter().all(|candidate| candidate.peer != peer) {
            self.candidates.push(Candidate { peer, counts_from: now + CONFIRM_MIN_CONNECTED });
        }
    }
}

/// Whether the peer of a successful exchange has these messages: it reports so, or it was sent all that it
/// lacked.
fn has_span(ended: &Ended, span: Span) -> bool {
    // The peer reports the next message that it will deliver, and where its latest gap of lost messages ends.
    let progress = ended.window.progress;
    let is_same_run = progress.next.shares_run(span.first);
    let has_passed = is_same_run && progress.next.number >= span.first.after(span.messages).number;
    let has_gap = is_same_run && progress.gap_end > span.first.number;
    // If this node has stopped sending at a limit, the peer may still lack messages.
    let is_in_sync = ended.until == Timestamp::END
        && !ended.has_reached_send_limit
        && ended.sweep.is_some_and(|sweep| !sweep.only_fetches);
    !has_gap && (has_passed || is_in_sync)
}
