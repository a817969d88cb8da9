//! Decides when this node begins an exchange, with which neighbour, and for which part of a room's history.
//! `Exchanges` owns the schedule, which does no I/O and takes the time as an argument.
//!
//! An exchange compares one window of timestamps, and a [`Sweep`] is the series of exchanges that covers a
//! history. After each exchange, the schedule plans the next window or a retry. This node runs at most one
//! exchange of its own in each room.
//!
//! An *exchange* is one stream on which two neighbours compare their histories of a room. A *neighbour* is a
//! member of a room to which this node is connected. A window is *halved* after a slow exchange, so that it
//! has fewer bytes. A neighbour's *terms* say how much history it can keep, and are known once it has
//! answered.

use std::time::{Duration, Instant};

use async_channel::{Receiver, Sender};
use libp2p::PeerId;

use super::{exchange::Ended, limits, sweep::Sweep};
use crate::{
    base::{
        flat::FlatMap,
        logs,
        model::{Room, Timestamp},
    },
    engine::rooms::limits::ORDER_TICK,
};

/// After an exchange that took less than this, a halved window is doubled again.
const QUICK_EXCHANGE_TIME: Duration = Duration::from_secs(4);

/// The number of retries whose pause is cut to an eighth if this node holds messages back until the sweep
/// ends.
const HISTORY_QUICK_TRIES: u32 = 2;

/// The pause before a neighbour that had nothing new is asked for more, so that no neighbour can keep this
/// node busy.
const FRUITLESS_PAUSE: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(crate) struct Schedule {
    /// The planned exchanges, by room and neighbour.
    due: FlatMap<(Room, PeerId), PlannedExchange>,
    /// The exchanges that this node has begun. Each stays here until its messages are validated.
    running: FlatMap<Room, RunningExchange>,
    /// The rooms of which this node may lack much, each with the start of its first exchange once that has
    /// begun. Other exchanges wait for that one, since their neighbours would send the same messages.
    first_exchanges: FlatMap<Room, Option<Instant>>,
}

/// A planned exchange.
#[derive(Clone, Copy)]
struct PlannedExchange {
    at: Instant,
    sweep: Sweep,
}

/// An exchange that this node has begun.
struct RunningExchange {
    peer: PeerId,
    began: Instant,
    /// [`Sweep::is_fetching`] when the exchange began.
    is_fetching: bool,
    /// Dropping this aborts the exchange.
    _abort_on_drop: Sender<()>,
}

impl RunningExchange {
    /// Returns the time from which the exchange is aborted in favour of another one that is due.
    fn preemptible_at(&self) -> Instant {
        self.began + limits::HISTORY_PATIENCE
    }
}

impl Schedule {
    /// Returns when to call [`Self::next_due`].
    pub(super) fn next_timeout(&self) -> Option<Instant> {
        let is_full = self.running.len() >= limits::HISTORY_OWN;
        let slowest =
            if is_full { self.running.values().map(RunningExchange::preemptible_at).min() } else { None };
        let free = self.due.iter().filter_map(|((room, peer), due)| match self.running.get(room) {
            Some(running) if running.peer == *peer => None,
            Some(running) => Some(due.at.max(running.preemptible_at())),
            None => Some(slowest.map_or(due.at, |slowest| due.at.max(slowest))),
        });
        free.min()
    }

    /// Plans a sweep for the time `at`. If one is planned already, the two are merged, and the earlier time
    /// applies. A running exchange is no substitute, since it does not know of later messages.
    pub(super) fn request(&mut self, room: &Room, peer: PeerId, at: Instant, sweep: Sweep) {
        let due = self.due.get_or_insert((room.clone(), peer), PlannedExchange { at, sweep });
        let other = due.sweep;
        due.at = due.at.min(at);
        // The merged sweep covers both. Halvings mean a slow link, on which this node sends nothing unasked,
        // so they set `has_pushed`.
        due.sweep = Sweep {
            from: sweep.from.min(other.from),
            needed: sweep.needed.min(other.needed),
            terms: sweep.terms.or(other.terms),
            has_pushed: (sweep.has_pushed && other.has_pushed) || sweep.halvings.max(other.halvings) > 0,
            halvings: sweep.halvings.max(other.halvings),
            is_optional: sweep.is_optional && other.is_optional,
            requested_at: sweep.requested_at.zip(other.requested_at).map(|(one, other)| one.max(other)),
            is_awaited: sweep.is_awaited || other.is_awaited,
            is_fetching: sweep.is_fetching || other.is_fetching,
            failures: sweep.failures.max(other.failures),
        };
    }

    /// Postpones the planned exchange with a neighbour.
    pub(crate) fn postpone(&mut self, room: &Room, peer: PeerId, at: Instant) {
        if let Some(due) = self.due.get_mut(&(room.clone(), peer)) {
            due.at = at;
        }
    }

    /// Returns the planned sweep with a neighbour, or else a sweep of the whole history.
    pub(crate) fn sweep(&self, room: &Room, peer: PeerId) -> Sweep {
        self.due.get(&(room.clone(), peer)).map_or(Sweep::ALL, |due| due.sweep)
    }

    pub(crate) fn is_running(&self, room: &Room) -> bool {
        self.running.contains_key(room)
    }

    /// Whether an exchange is running or planned in a room.
    pub(crate) fn has_work(&self, room: &Room) -> bool {
        self.is_running(room) || self.due.iter().any(|((other, _), _)| other == room)
    }

    /// Whether a sweep has just brought new messages, and continues.
    pub(crate) fn is_fetching(&self, room: &Room) -> bool {
        self.running.get(room).is_some_and(|running| running.is_fetching)
            || self.due.iter().any(|((other, _), due)| other == room && due.sweep.is_fetching)
    }

    pub(super) fn on_gone(&mut self, room: &Room, peer: &PeerId) {
        self.due.remove(&(room.clone(), *peer));
    }

    /// Notes that this node may lack much of a room, so that the room's next exchange runs alone.
    pub(super) fn on_alone(&mut self, room: &Room) {
        self.first_exchanges.insert(room.clone(), None);
    }

    /// Notes that other exchanges in the room need not wait for the first one any longer.
    pub(super) fn on_validated(&mut self, room: &Room) {
        self.first_exchanges.remove(room);
    }

    pub(super) fn on_left(&mut self, room: &Room) {
        self.due.retain(|(other, _), _| other != room);
        self.running.remove(room);
        self.first_exchanges.remove(room);
    }

    /// Returns the next exchange that is due, and prefers neighbours with fewer failures. If a slow exchange
    /// is in its way, that one is aborted.
    pub(super) fn next_due(&mut self, now: Instant) -> Option<(Room, PeerId)> {
        let is_slow = |running: &RunningExchange| running.preemptible_at() <= now;
        let is_due = |((room, peer), due): &(&(Room, PeerId), &PlannedExchange)| {
            let is_free = |running: &RunningExchange| running.peer != *peer && is_slow(running);
            due.at <= now && self.running.get(room).is_none_or(is_free)
        };
        let (key, _) = self.due.iter().filter(is_due).min_by_key(|(_, due)| (due.sweep.failures, due.at))?;
        let key = key.clone();
        if self.must_wait(&key.0, now) {
            if let Some(due) = self.due.get_mut(&key) {
                due.at = now + ORDER_TICK;
            }
            return None;
        }
        let aborted = self.running.remove(&key.0).is_some();
        if !aborted && self.running.len() >= limits::HISTORY_OWN {
            let slow = self.running.iter().find(|(_, running)| is_slow(running))?.0.clone();
            self.running.remove(&slow);
        }
        Some(key)
    }

    /// Records that this node begins an exchange. The task has to abort when the returned channel closes.
    pub(super) fn begin(&mut self, room: Room, peer: PeerId, now: Instant) -> (Ended, Receiver<()>) {
        let (slot, end) = async_channel::bounded(1);
        let mut sweep = self.due.remove(&(room.clone(), peer)).map_or(Sweep::ALL, |due| due.sweep);
        sweep.is_optional = false;
        sweep.requested_at = None;
        self.running.insert(
            room.clone(),
            RunningExchange { peer, began: now, is_fetching: sweep.is_fetching, _abort_on_drop: slot },
        );
        self.note_first_exchange(&room, now);
        (Ended::new(peer, room, Some(sweep), now), end)
    }

    /// Records that a neighbour begins an exchange. Returns `None` if the neighbour has to try again later.
    pub(super) fn answer(&mut self, room: Room, peer: PeerId, now: Instant) -> Option<Ended> {
        // Two nodes that begin at the same time must not refuse each other.
        if self.must_wait(&room, now) && self.running.get(&room).is_none_or(|running| running.peer != peer) {
            return None;
        }
        self.note_first_exchange(&room, now);
        Some(Ended::new(peer, room, None, now))
    }

    /// Handles the outcome of an exchange whose messages have been validated, and plans the next window or a
    /// retry. `latest_old` is `None` if the exchange has brought new messages, and otherwise the latest
    /// timestamp of those that it has brought.
    ///
    /// The next window begins at the same place if the neighbour has more numbered messages
    /// (`has_more_lines`). Otherwise it begins where this one has ended, unless the neighbour has stopped at
    /// the most that one exchange carries (`is_cut`).
    ///
    /// A sweep without progress (`is_stuck`) ends or pauses. Otherwise a neighbour could keep this node busy
    /// with one window.
    ///
    /// The exchange may have been aborted and replaced by another one, so the room's entry in `running` is
    /// removed only if it belongs to this exchange.
    ///
    /// Returns whether nothing more is to be compared with the neighbour.
    pub(crate) fn on_ended(&mut self, ended: &Ended, latest_old: Option<Timestamp>, now: Instant) -> bool {
        let room = &ended.room;
        let peer = ended.peer;
        let is_running = |running: &RunningExchange| ended.sweep.is_some() && running.began == ended.began;
        if self.running.get(room).is_some_and(is_running) {
            self.running.remove(room);
        }
        let began = self.first_exchanges.get(room).copied().flatten();
        let is_refused =
            began.is_some_and(|began| ended.sweep.is_some() && now < began + limits::HISTORY_RETRY);
        match &ended.result {
            // A busy neighbour refuses at once. The next exchange then counts as the first.
            Err(_) if is_refused => self.on_alone(room),
            // In any other case, further exchanges need not wait any longer.
            _ => self.on_validated(room),
        }
        let has_new_messages = latest_old.is_none();
        let Some(sweep) = ended.sweep else { return self.on_answered(ended, has_new_messages, now) };
        let (at, next) = match &ended.result {
            Ok(()) => {
                let from = if ended.has_more_lines() {
                    sweep.from
                } else if !ended.is_cut() {
                    ended.until
                } else {
                    match latest_old {
                        None => sweep.from,
                        // The neighbour sends messages that this node has no space for. They are skipped, or
                        // it would send them again.
                        Some(latest) if latest.ms() > sweep.from.ms() => latest.min(ended.until),
                        Some(_) => ended.until,
                    }
                };
                let is_stuck = from <= sweep.from && !has_new_messages && sweep.terms.is_some();
                if from == Timestamp::END || (is_stuck && !ended.has_more_lines()) {
                    return true;
                }
                let terms = Some(ended.window.terms);
                let has_pushed = sweep.has_pushed || ended.has_pushed;
                let is_quick = now < ended.began + QUICK_EXCHANGE_TIME;
                let halvings = sweep.halvings.saturating_sub(u8::from(is_quick));
                (
                    if is_stuck { now + FRUITLESS_PAUSE } else { now },
                    Sweep {
                        from,
                        terms,
                        has_pushed,
                        halvings,
                        is_fetching: has_new_messages,
                        failures: 0,
                        ..sweep
                    },
                )
            }
            Err(error) => {
                logs::debug!("compared no history of '{room}' with {peer}: {error}");
                let failures = if has_new_messages { 1 } else { sweep.failures + 1 };
                if failures >= limits::HISTORY_TRIES || error.kind() == std::io::ErrorKind::Unsupported {
                    return true;
                }
                // The neighbour may have been busy with another exchange.
                let mut pause = (limits::HISTORY_RETRY * failures.min(2)).mul_f64(0.5 + fastrand::f64());
                // When a room forms, each node is briefly busy with its first exchange. Readers are waiting,
                // so the retry comes sooner.
                if sweep.is_awaited && failures <= HISTORY_QUICK_TRIES {
                    pause /= 8;
                }
                // The exchange was slow if the neighbour has answered (some time was compared, or the
                // messages' numbers were), but its messages took too long. They may still come, so other
                // messages should wait for them.
                let is_slow = now >= ended.began + limits::HISTORY_PATIENCE
                    && (ended.until > sweep.from || ended.by_numbers.is_some());
                let is_fetching = has_new_messages || (is_slow && sweep.is_awaited);
                let halvings = if is_slow { limits::HISTORY_HALVINGS } else { sweep.halvings };
                (now + pause, Sweep { failures, is_fetching, halvings, ..sweep })
            }
        };
        self.request(room, peer, at, next);
        false
    }

    /// Does the work of [`Self::on_ended`] for an exchange that the neighbour has begun.
    fn on_answered(&mut self, ended: &Ended, has_new_messages: bool, now: Instant) -> bool {
        let key = (ended.room.clone(), ended.peer);
        let from = ended.window.from;
        if (ended.is_cut() && has_new_messages) || ended.has_more_lines() {
            self.request(
                &ended.room,
                ended.peer,
                now,
                Sweep { is_fetching: has_new_messages, ..Sweep::since(from) },
            );
        }
        let has_compared_all = ended.result.is_ok() && ended.covers_everything && !ended.is_cut();
        // A sweep that was requested after this exchange began may be about newer messages.
        let is_done = |due: &PlannedExchange| {
            !due.sweep.is_awaited && due.sweep.requested_at.unwrap_or(due.at) <= ended.began
        };
        if has_compared_all && self.due.get(&key).is_some_and(is_done) {
            self.due.remove(&key);
        }
        has_compared_all
    }

    /// Whether an exchange in the room has to wait for the first one.
    fn must_wait(&self, room: &Room, now: Instant) -> bool {
        self.first_exchanges
            .get(room)
            .copied()
            .flatten()
            .is_some_and(|first| now < first + limits::HISTORY_FIRST)
    }

    /// Records the start of a room's first exchange. A later exchange does not restart the time for which
    /// others wait.
    fn note_first_exchange(&mut self, room: &Room, now: Instant) {
        if let Some(first) = self.first_exchanges.get_mut(room) {
            first.get_or_insert(now);
        }
    }
}

/// Returns a random delay, so that a newcomer's neighbours do not all begin an exchange at once.
pub fn delay() -> Duration {
    limits::HISTORY_DELAY.mul_f64(fastrand::f64())
}
