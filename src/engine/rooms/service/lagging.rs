//! Neighbours that stood still and were left behind: they are sent what they lack when they go on, and a publisher can ask whether
//! that has happened.

use std::time::Instant;

use async_channel::Sender;
use libp2p::PeerId;

use super::{
    Context, Rooms,
    acknowledging::{Confirmation, Handover},
    joined::{JoinedRoom, Lagging, State},
};
use crate::{
    base::model::{Room, cursor::Place, spans::Span},
    engine::{
        api::{Answer, Refusal, reply},
        limits::{DELIVERY, DELIVERY_LOOK, HISTORY_YOUNG},
        rooms::{
            history::{exchange::Ended, limits::HISTORY_DELAY, sweep::Sweep},
            limits,
        },
    },
};

impl Rooms {
    /// gossipsub has dropped the queue of a peer.
    pub(super) fn on_stalled(&mut self, peer: PeerId) {
        let from = self.clock.time().back(HISTORY_YOUNG);
        let receives =
            |state: &&mut JoinedRoom| state.members.is_neighbour(&peer) && !state.senders.contains(&peer);
        for state in self.joined.values_mut().filter(receives) {
            let before = state.lagging.iter().position(|other| other.peer == peer);
            let evicted = before.or((state.lagging.len() >= limits::LAGGING).then_some(0));
            let before = evicted.map(|at| state.lagging.remove(at)).filter(|other| other.peer == peer);
            let is_open = |other: &Lagging| !matches!(other.state, State::Passed { .. });
            let from = before.filter(is_open).map_or(from, |before| before.from);
            state.lagging.push(Lagging { peer, from, state: State::Stalled, active: self.now, passed: 0 });
        }
    }

    /// A neighbour has said how far it has come, or is of 0.2 and has been sent all.
    pub(super) fn on_progress(&mut self, ended: &Ended) {
        let Some(state) = self.joined.get_mut(&ended.room) else { return };
        let Some(at) = state.lagging.iter().position(|other| other.peer == ended.peer) else { return };
        let (lagging, progress) = (&mut state.lagging[at], ended.window.progress);
        let State::Behind(until) = lagging.state else { return };
        let passed = if progress.next.shares_run(state.place) { progress.next.number } else { 0 };
        if passed > lagging.passed || ended.has_pushed {
            (lagging.passed, lagging.active) = (passed, self.now);
        }
        let is_done = if ended.window.terms.is_some() { passed >= until } else { !ended.has_pushed };
        if is_done && ended.result.is_ok() && ended.sweep.is_some() {
            lagging.state = State::Passed { gap_end: progress.gap_end };
        }
    }

    /// Answers when the neighbours in a room have the latest `lines` of this node, or are known not to.
    pub(crate) fn confirm(
        &mut self,
        room: Option<Room>,
        lines: u32,
        answer: Sender<Result<Answer, Refusal>>,
    ) {
        match self.named(room) {
            Ok(room) => {
                let place = self.joined.get(&room).map_or_else(Place::default, |state| state.place);
                let (first, give_up) = (place.number.saturating_sub(lines), self.now + DELIVERY);
                let confirmation = Confirmation { room, first, answer, give_up };
                if self.joined.sends_only(&confirmation.room) && !self.publisher.is_plain() {
                    let span = Span { first: place.before(lines), lines: place.number - first };
                    self.handovers.push(Handover::new(confirmation, span, self.now));
                } else {
                    self.confirmations.push(confirmation);
                }
            }
            // Nothing may wait for the answer any more.
            Err(refusal) => reply(&answer, Err(refusal)),
        }
    }

    pub(super) fn poll_lagging(&mut self, cx: &mut Context<'_>) {
        let now = self.now;
        for (room, state) in self.joined.iter_mut() {
            let is_asked = self.confirmations.iter().any(|confirmation| confirmation.room == *room);
            for lagging in &mut state.lagging {
                let (sweep, peer) = (Sweep::since(lagging.from), lagging.peer);
                if lagging.state == State::Stalled && !cx.mesh.is_peer_stalled(&peer) {
                    (lagging.state, lagging.active) = (State::Behind(state.place.number), now);
                    // The announcement shows it that the last lines are missing, if no more follow.
                    state.announcer.answer(now, limits::ORDER_TICK);
                    self.memory.exchanges.sweep(room, peer, now, sweep);
                } else if is_asked
                    && matches!(lagging.state, State::Behind(_))
                    && state.members.is_neighbour(&peer)
                {
                    self.memory.exchanges.sweep(room, peer, now + HISTORY_DELAY, sweep);
                }
            }
        }
        let mut confirmations = std::mem::take(&mut self.confirmations);
        confirmations.retain(|confirmation| {
            let Some(verdict) = self.verdict(confirmation, cx.mesh.has_own_unsent()) else { return true };
            // Nothing may wait for the answer any more.
            let _ = confirmation.answer.try_send(verdict);
            false
        });
        self.confirmations = confirmations;
    }

    /// When [`Self::poll_lagging`] has something to do. No event tells that a stream has taken bytes.
    pub(super) fn next_confirmation(&self) -> Option<Instant> {
        (!self.confirmations.is_empty() || !self.handovers.is_empty()).then_some(self.now + DELIVERY_LOOK)
    }

    /// `None`: it is too early to tell.
    fn verdict(&self, confirmation: &Confirmation, has_unsent: bool) -> Option<Result<Answer, Refusal>> {
        let Confirmation { room, first, give_up, .. } = confirmation;
        let is_late = self.now >= *give_up;
        let mut verdict = (is_late || !has_unsent).then_some(Ok(Answer::Done));
        let Some(state) = self.joined.get(room) else { return verdict };
        for lagging in &state.lagging {
            let why = match lagging.state {
                State::Behind(end) | State::Passed { gap_end: end } if end <= *first => continue,
                State::Passed { .. } => "the history no longer had them; raise --keep-bytes",
                _ if is_late || self.now >= lagging.active + limits::CONFIRM_PATIENCE => {
                    // A member waits longer than this before it gives up the lines that this node has dropped.
                    match self.reach(room).whole_since_ms > Some(lagging.from.ms()) {
                        true if lagging.state != State::Stalled => {
                            "it is far behind, and the history no longer has all recent lines; raise --keep-bytes"
                        }
                        _ => {
                            "it stands still or is far behind, and fetches them later if a member still has them"
                        }
                    }
                }
                _ => return None,
            };
            let (peer, nick) = (lagging.peer, self.nick_of(&lagging.peer));
            let name = nick.as_ref().map_or("a member", |nick| nick.as_str());
            let sentence = format!("some lines have not reached {name} ({peer}): {why}");
            verdict = verdict.map(|_| Err(Refusal::Undelivered(sentence)));
        }
        verdict
    }
}
