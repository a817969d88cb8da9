//! One question to some neighbours for the messages that are missing. Pure.

use std::time::Instant;

use libp2p::PeerId;

use crate::engine::rooms::limits;

/// Whom this node can ask.
pub(crate) struct Neighbours {
    pub(crate) peers: Vec<PeerId>,
    /// An exchange that this node has begun is under way.
    pub(crate) is_exchanging: bool,
    /// All members that can have lines, but for this node. `None`: the room is public or has keepers, so they are not known.
    pub(crate) holders: Option<Vec<PeerId>>,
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
    /// A neighbour has answered without its disk.
    pub(super) has_partial_answer: bool,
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
    /// Every listed member and every neighbour has answered, and none without its disk.
    pub(super) has_all_answers: bool,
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
            has_partial_answer: false,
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
        let has_all_answers = neighbours
            .holders
            .as_ref()
            .is_some_and(|all| all.iter().chain(&neighbours.peers).all(|peer| self.has_answer_of(peer)));
        State {
            has_ended,
            ends_beginnings: has_one_answer || is_silent_for(limits::ORDER_SETTLE),
            has_all_answers: has_all_answers && !self.has_partial_answer,
        }
    }

    pub(super) fn has_answer_of(&self, peer: &PeerId) -> bool {
        self.answered.contains(peer)
    }

    /// Whether the next round may bring lines of an author. Nodes that have asked the author must not keep each other waiting.
    pub(super) fn has_hope_for(&self, author: &PeerId) -> bool {
        self.has_hope && !self.has_answer_of(author) || self.is_passed_on && !self.asked.contains(author)
    }
}
