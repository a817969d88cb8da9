//! Tracks a round: one request to a few neighbours for missing messages, and their answers.
//! [`Order`](super::Order) begins the rounds, and `waiting.rs` decides from their state when to stop waiting.
//!
//! Each neighbour is asked in a history exchange.

use std::time::{Duration, Instant};

use libp2p::PeerId;

use crate::limits;

/// Maximum number of neighbours that are asked for missing messages in one round.
const MAX_ASKED_NEIGHBOURS: usize = 4;

/// How long a round waits for a neighbour that does not answer. After an outage, the neighbour is busy with
/// its own recovery, and refuses exchanges.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

/// The peers that this node can ask for missing messages.
pub struct Neighbours {
    pub peers: Vec<PeerId>,
    /// Whether a history exchange that this node has begun is in progress.
    pub(crate) is_exchanging: bool,
    /// All other members that can have the room's messages. `None` if they are unknown, because the room is
    /// public or has keepers, which store its history without being members.
    pub holders: Option<Vec<PeerId>>,
}

/// A request for missing messages that is in progress.
pub(super) struct Round {
    pub(super) began: Instant,
    /// When an exchange last succeeded.
    pub(super) last_success: Instant,
    /// Whether an exchange has brought messages, or its neighbour was still fetching from others. Messages
    /// are then still spreading, so the next round may bring more.
    pub(super) is_spreading: bool,
    /// Whether a neighbour has finished its answer while it was still fetching messages itself, so that it
    /// may soon have what it lacked. Unlike `is_spreading`, this is not set just because messages arrived.
    pub(super) has_early_answer: bool,
    /// Whether a neighbour is waiting for messages of an author that it can ask directly.
    pub(super) neighbour_awaits_author: bool,
    /// Whether a neighbour has answered while its history on disk was unavailable.
    pub(super) has_partial_answer: bool,
    asked: Vec<PeerId>,
    /// The asked neighbours that have neither answered nor failed yet.
    pending: Vec<PeerId>,
    /// The asked neighbours that have given a complete answer.
    answered: Vec<PeerId>,
}

/// The progress of a round.
#[derive(Clone, Copy)]
pub(super) struct RoundState {
    /// Whether no connected neighbour's answer is pending, or the round has timed out.
    pub(super) has_ended: bool,
    /// Whether the round has lasted long enough to release the first batches of an author, which wait only in
    /// case earlier ones exist: `ORDER_SETTLE` with at least one answer, or that long without a success.
    pub(super) may_release_first_batches: bool,
    /// Whether all `Neighbours::holders` and all neighbours have answered, and none of them while its history
    /// on disk was unavailable.
    pub(super) has_all_answers: bool,
}

impl Neighbours {
    /// Chooses the neighbours to ask. The `authors` of the missing messages come first, since they know best.
    /// The others follow in the order of `peers`, beginning at a random place.
    pub(super) fn choose(&self, authors: &[PeerId]) -> Vec<PeerId> {
        let (before, behind) = self.peers.split_at(fastrand::usize(..=self.peers.len()));
        let mut chosen = Vec::new();
        for peer in authors.iter().chain(behind).chain(before) {
            if chosen.len() < MAX_ASKED_NEIGHBOURS && self.peers.contains(peer) && !chosen.contains(peer) {
                chosen.push(*peer);
            }
        }
        chosen
    }
}

impl Round {
    pub(super) fn new(pending: Vec<PeerId>, now: Instant) -> Self {
        Round {
            began: now,
            last_success: now,
            is_spreading: false,
            has_early_answer: false,
            neighbour_awaits_author: false,
            has_partial_answer: false,
            asked: pending.clone(),
            pending,
            answered: Vec::new(),
        }
    }

    /// Stops waiting for a neighbour. `is_complete` says whether it has given a complete answer.
    pub(super) fn on_answer(&mut self, peer: &PeerId, is_complete: bool) {
        if self.pending.contains(peer) && is_complete {
            self.answered.push(*peer);
        }
        self.pending.retain(|other| other != peer);
    }

    pub(super) fn state(&self, neighbours: &Neighbours, now: Instant) -> RoundState {
        let is_silent_for = |time| !neighbours.is_exchanging && now >= self.last_success + time;
        let awaits_neighbour = self.pending.iter().any(|peer| neighbours.peers.contains(peer));
        let has_timed_out = is_silent_for(ANSWER_TIMEOUT) || now >= self.began + limits::ORDER_MAX_WAIT;
        let has_ended = !awaits_neighbour || has_timed_out;
        let has_one_answer = !self.answered.is_empty() && now >= self.began + limits::ORDER_SETTLE;
        let has_all_answers = neighbours
            .holders
            .as_ref()
            .is_some_and(|all| all.iter().chain(&neighbours.peers).all(|peer| self.has_answer_of(peer)));
        RoundState {
            has_ended,
            may_release_first_batches: has_one_answer || is_silent_for(limits::ORDER_SETTLE),
            has_all_answers: has_all_answers && !self.has_partial_answer,
        }
    }

    pub(super) fn has_answer_of(&self, peer: &PeerId) -> bool {
        self.answered.contains(peer)
    }

    /// Whether the next round may bring messages of an author. A neighbour that waits for an author counts
    /// only if this node has not asked the author itself. Otherwise two nodes that have both asked the author
    /// would keep each other waiting.
    pub(super) fn may_bring_messages_of(&self, author: &PeerId) -> bool {
        let may_still_spread = self.is_spreading && !self.has_answer_of(author);
        let may_come_through_neighbour = self.neighbour_awaits_author && !self.asked.contains(author);
        may_still_spread || may_come_through_neighbour
    }
}
