//! One question to some neighbours for the messages that are missing. Pure.

use std::time::Instant;

use libp2p::PeerId;

use super::sequence::{Held, Sequence};
use crate::engine::rooms::limits;

/// Whom this node can ask.
pub(crate) struct Neighbours {
    pub(crate) peers: Vec<PeerId>,
    /// An exchange that this node has begun is under way.
    pub(crate) is_exchanging: bool,
}

pub(super) struct Round {
    pub(super) began: Instant,
    /// When an exchange last succeeded.
    pub(super) active: Instant,
    /// Messages still spread, so the next round may bring more.
    pub(super) has_hope: bool,
    /// A neighbour has answered before it had all itself.
    pub(super) is_early: bool,
    /// A neighbour waits for messages of an author that it can ask itself.
    pub(super) is_passed_on: bool,
    asked: Vec<PeerId>,
    pending: Vec<PeerId>,
    answered: Vec<PeerId>,
}

/// How far a round has come.
#[derive(Clone, Copy)]
pub(super) struct State {
    pub(super) has_ended: bool,
    /// It has lasted long enough for posts before which nothing is known to be missing.
    pub(super) ends_beginnings: bool,
}

impl Neighbours {
    /// The authors of what is missing know best. The others are drawn at random.
    pub(super) fn choose(&self, authors: &[PeerId]) -> Vec<PeerId> {
        let (before, behind) = self.peers.split_at(fastrand::usize(..=self.peers.len()));
        let mut chosen = Vec::new();
        for peer in authors.iter().chain(behind).chain(before) {
            if chosen.len() < limits::ORDER_ASKED && self.peers.contains(peer) && !chosen.contains(peer) {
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
            active: now,
            has_hope: false,
            is_early: false,
            is_passed_on: false,
            asked: pending.clone(),
            pending,
            answered: Vec::new(),
        }
    }

    pub(super) fn on_answer(&mut self, peer: &PeerId, is_answer: bool) {
        if self.pending.contains(peer) && is_answer {
            self.answered.push(*peer);
        }
        self.pending.retain(|other| other != peer);
    }

    pub(super) fn state(&self, neighbours: &Neighbours, now: Instant) -> State {
        let is_silent_for = |time| !neighbours.is_exchanging && now >= self.active + time;
        let has_ended = !self.pending.iter().any(|peer| neighbours.peers.contains(peer))
            || is_silent_for(limits::ORDER_SILENCE)
            || now >= self.began + limits::ORDER_PATIENCE_MOST;
        let has_one_answer = !self.answered.is_empty() && now >= self.began + limits::ORDER_SETTLE;
        State { has_ended, ends_beginnings: has_one_answer || is_silent_for(limits::ORDER_SETTLE) }
    }

    /// Whether the first post of a sequence has waited enough.
    pub(super) fn ends_wait(&self, state: State, sequence: &Sequence, first: &Held, now: Instant) -> bool {
        let has_waited = |patience| now >= sequence.waits_since + patience;
        // Those that have asked the author must not keep each other waiting.
        let has_hope = self.has_hope || self.is_passed_on && !self.asked.contains(&sequence.author);
        let is_given_up = self.answered.contains(&sequence.author)
            || match sequence.is_gap(first) {
                true if has_hope => has_waited(limits::ORDER_PATIENCE_MOST),
                // The first answers of a long round are out of date by its end.
                true => self.began >= sequence.waits_since + limits::ORDER_PATIENCE,
                false => !self.is_early || has_waited(limits::ORDER_PATIENCE),
            };
        sequence.is_asked_for(self.began)
            && (state.has_ended && is_given_up || state.ends_beginnings && !sequence.is_hole(first))
    }
}
