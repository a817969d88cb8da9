//! Records with which new neighbours this node has yet to compare a room's retained values, and decides when to
//! request those ahead of the past. It does no I/O, and takes the time as an argument.
//!
//! A sweep compares the values last, and usually ends within moments. Otherwise `recovery/values.rs` requests them
//! in exchanges of their own.
//!
//! A node that was alone in a room is *unsure* of its values. That ends when it has compared them with a neighbour
//! that is sure, or with all neighbours.

use std::time::{Duration, Instant};

use libp2p::PeerId;
use warren_base::flat::FlatMap;
use warren_model::{Room, Timestamp};

use crate::{exchange::Ended, limits};

/// How long a sweep has to compare the values before they are requested. It begins within
/// [`limits::HISTORY_DELAY`], and most are over as soon after that.
pub const SWEEP_PATIENCE: Duration = limits::HISTORY_DELAY.saturating_mul(2);

/// How long answers wait while the node is unsure. A request takes a few round trips of a second each on a full link.
const ANSWER_PATIENCE: Duration = Duration::from_secs(10);

#[derive(Default)]
pub struct ValueSchedule {
    /// The rooms that have neighbours.
    rooms: FlatMap<Room, RoomComparisons>,
    /// The neighbour of the running request. All rooms together have one at a time.
    running: Option<PeerId>,
}

struct RoomComparisons {
    unfinished: Vec<Comparison>,
    /// Set while the node is unsure: until when answers wait.
    awaited_until: Option<Instant>,
}

/// An unfinished comparison with one neighbour.
#[derive(Clone, Copy)]
pub struct Comparison {
    pub peer: PeerId,
    /// When the next request is due. `None` if only a sweep can finish the comparison.
    due_at: Option<Instant>,
    /// The values before this timestamp have been compared.
    pub from: Timestamp,
    /// See [`Window::halvings`](super::window::Window::halvings).
    pub halvings: u8,
}

impl ValueSchedule {
    /// Notes a neighbour with which a sweep has just been planned.
    pub fn on_neighbour(&mut self, room: &Room, peer: PeerId, now: Instant) {
        let first = RoomComparisons { unfinished: Vec::new(), awaited_until: Some(now + ANSWER_PATIENCE) };
        let unfinished = &mut self.rooms.get_or_insert(room.clone(), first).unfinished;
        if unfinished.iter().all(|other| other.peer != peer) {
            let due_at = Some(now + SWEEP_PATIENCE);
            let from = Timestamp::default();
            unfinished.push(Comparison { peer, due_at, from, halvings: limits::HISTORY_HALVINGS });
        }
    }

    /// Forgets a room, so that the node is unsure once it has a neighbour there again.
    pub fn forget(&mut self, room: &Room) {
        self.rooms.remove(room);
    }

    /// Drops the comparisons with the peers that are gone.
    pub fn review(&mut self, room: &Room, has_neighbour: bool, is_present: &dyn Fn(&PeerId) -> bool) {
        let Some(state) = self.rooms.get_mut(room) else { return };
        state.unfinished.retain(|comparison| is_present(&comparison.peer));
        if state.unfinished.is_empty() {
            state.awaited_until = None;
            if !has_neighbour {
                self.forget(room);
            }
        }
    }

    pub fn is_unsure(&self, room: &Room) -> bool {
        self.awaited_until(room).is_some()
    }

    /// Whether the node has neighbours in a room, and is no longer unsure.
    pub fn is_sure(&self, room: &Room) -> bool {
        self.rooms.get(room).is_some_and(|state| state.awaited_until.is_none())
    }

    /// Returns until when answers wait, if the node is unsure.
    pub fn awaited_until(&self, room: &Room) -> Option<Instant> {
        self.rooms.get(room)?.awaited_until
    }

    /// Returns the neighbour of the running request.
    pub fn running(&self) -> Option<PeerId> {
        self.running
    }

    /// Returns when a request is due, or answers stop waiting.
    pub fn next_timeout(&self, now: Instant) -> Option<Instant> {
        let deadlines =
            self.rooms.values().filter_map(|state| state.awaited_until.filter(|until| *until > now));
        let due_times =
            self.rooms.values().flat_map(|state| &state.unfinished).filter_map(|next| next.due_at);
        let request = if self.running.is_none() { due_times.min() } else { None };
        deadlines.chain(request).min()
    }

    /// Returns a comparison whose request is due. Call [`Self::begin`] or [`Self::postpone`] for it.
    pub fn next_due(&self, room: &Room, now: Instant) -> Option<Comparison> {
        if self.running.is_some() {
            return None;
        }
        let is_due = |comparison: &&Comparison| comparison.due_at.is_some_and(|due_at| due_at <= now);
        self.rooms.get(room)?.unfinished.iter().find(is_due).copied()
    }

    pub fn postpone(&mut self, room: &Room, peer: &PeerId, due_at: Option<Instant>) {
        if let Some(comparison) = self.comparison_mut(room, peer) {
            comparison.due_at = due_at;
        }
    }

    pub fn begin(&mut self, peer: PeerId) {
        self.running = Some(peer);
    }

    /// Handles the outcome of a request whose values have been validated.
    pub fn on_answer(&mut self, ended: &Ended, has_new_values: bool, now: Instant) {
        self.running = None;
        let Some(comparison) = self.comparison_mut(&ended.room, &ended.peer) else { return };
        comparison.due_at = Some(now + SWEEP_PATIENCE);
        if ended.result.is_err() {
            comparison.halvings = limits::HISTORY_HALVINGS;
        } else if !ended.wants_retained {
            // A keeper, a browser or a visitor has values only among its messages.
            comparison.due_at = None;
        } else if ended.until == Timestamp::END {
            self.on_compared(ended);
        } else if ended.until > comparison.from {
            comparison.from = ended.until;
            let was_quick = now < ended.began + limits::QUICK_EXCHANGE_TIME;
            comparison.halvings = comparison.halvings.saturating_sub(was_quick.into());
            comparison.due_at = Some(if has_new_values { now } else { now + limits::FRUITLESS_PAUSE });
        }
    }

    /// Finishes the comparison with a neighbour, after the last exchange of a sweep or of the requests.
    pub fn on_compared(&mut self, ended: &Ended) {
        let Some(state) = self.rooms.get_mut(&ended.room) else { return };
        state.unfinished.retain(|comparison| comparison.peer != ended.peer);
        if state.unfinished.is_empty() || (ended.wants_retained && !ended.window.is_unsure) {
            state.awaited_until = None;
        }
    }

    fn comparison_mut(&mut self, room: &Room, peer: &PeerId) -> Option<&mut Comparison> {
        self.rooms.get_mut(room)?.unfinished.iter_mut().find(|comparison| comparison.peer == *peer)
    }
}
