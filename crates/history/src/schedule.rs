//! Decides when this node begins an exchange, with which neighbour, and for which part of a room's history.
//! `Exchanges` owns the schedule, which does no I/O and takes the time as an argument.
//!
//! An exchange compares one window of timestamps, and a [`Sweep`] is the series of exchanges that covers a
//! history. After each exchange, the schedule plans the next window or a retry. This node runs at most one
//! exchange of its own in each room.
//!
//! A window is halved after a slow exchange, so that it has fewer bytes. A neighbour's terms are known once
//! it has answered.

use std::{
    io,
    time::{Duration, Instant},
};

use async_channel::{Receiver, Sender};
use libp2p::PeerId;
use warren_base::{flat::FlatMap, logs};
use warren_model::{Room, Timestamp};

use crate::{
    exchange::Ended,
    limits::{self, ORDER_TICK},
    sweep::Sweep,
};

/// Maximum number of concurrent exchanges that this node begins. Each has a stream and a task, and takes up
/// to 2 MB: the IDs of a room, and `HISTORY_SYNC_BYTES`.
const HISTORY_OWN: usize = 2;

/// The approximate pause before a failed exchange is repeated. It is twice as long after further failures.
const HISTORY_RETRY: Duration = Duration::from_secs(2);

/// The number of failures in a row after which a comparison with a neighbour is given up.
const HISTORY_TRIES: u32 = 12;

/// The number of retries whose pause is cut to an eighth if this node holds messages back until the sweep
/// ends.
const HISTORY_QUICK_TRIES: u32 = 2;

#[derive(Default)]
pub struct Schedule {
    /// The planned exchanges, by room and neighbour.
    planned: FlatMap<(Room, PeerId), PlannedExchange>,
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
    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        // If all slots are taken, an exchange in another room has to wait until one of them may be aborted.
        let is_full = self.running.len() >= HISTORY_OWN;
        let slot_free_at =
            if is_full { self.running.values().map(RunningExchange::preemptible_at).min() } else { None };
        let start_times =
            self.planned.iter().filter_map(|((room, peer), planned)| match self.running.get(room) {
                // An exchange is not aborted for another one with the same neighbour.
                Some(running) if running.peer == *peer => None,
                Some(running) => Some(planned.at.max(running.preemptible_at())),
                None => Some(slot_free_at.map_or(planned.at, |free_at| planned.at.max(free_at))),
            });
        start_times.min()
    }

    /// Plans a sweep for the time `at`. If one is planned already, the two are merged, and the earlier time
    /// applies. A running exchange is no substitute, since it does not know of later messages.
    pub(crate) fn request(&mut self, room: &Room, peer: PeerId, at: Instant, sweep: Sweep) {
        let planned = self.planned.get_or_insert((room.clone(), peer), PlannedExchange { at, sweep });
        let other = planned.sweep;
        planned.at = planned.at.min(at);
        planned.sweep = sweep.merged_with(other);
    }

    /// Postpones the planned exchange with a neighbour.
    pub fn postpone(&mut self, room: &Room, peer: PeerId, at: Instant) {
        if let Some(planned) = self.planned.get_mut(&(room.clone(), peer)) {
            planned.at = at;
        }
    }

    /// Returns the planned sweep with a neighbour, or else a sweep of the whole history.
    pub fn sweep(&self, room: &Room, peer: PeerId) -> Sweep {
        self.planned.get(&(room.clone(), peer)).map_or(Sweep::ALL, |planned| planned.sweep)
    }

    pub fn is_running(&self, room: &Room) -> bool {
        self.running.contains_key(room)
    }

    /// Whether an exchange is running or planned in a room.
    pub fn has_work(&self, room: &Room) -> bool {
        self.is_running(room) || self.planned.iter().any(|((other, _), _)| other == room)
    }

    /// Whether an exchange with a neighbour is running or planned.
    pub fn has_work_with(&self, room: &Room, peer: &PeerId) -> bool {
        self.running.get(room).is_some_and(|running| running.peer == *peer)
            || self.planned.contains_key(&(room.clone(), *peer))
    }

    /// Whether the running exchange is with this neighbour, and is slow or continues a fetch.
    pub fn is_long(&self, room: &Room, peer: &PeerId, now: Instant) -> bool {
        self.running.get(room).is_some_and(|running| {
            running.peer == *peer && (running.is_fetching || now > running.began + limits::BURST_TIME)
        })
    }

    /// Whether a sweep has just brought new messages, and continues.
    pub fn is_fetching(&self, room: &Room) -> bool {
        self.running.get(room).is_some_and(|running| running.is_fetching)
            || self.planned.iter().any(|((other, _), planned)| other == room && planned.sweep.is_fetching)
    }

    pub(crate) fn on_gone(&mut self, room: &Room, peer: &PeerId) {
        self.planned.remove(&(room.clone(), *peer));
    }

    /// Notes that this node may lack much of a room, so that the room's next exchange runs alone.
    pub(crate) fn on_alone(&mut self, room: &Room) {
        self.first_exchanges.insert(room.clone(), None);
    }

    /// Notes that other exchanges in the room need not wait for the first one any longer.
    pub(crate) fn on_validated(&mut self, room: &Room) {
        self.first_exchanges.remove(room);
    }

    pub(crate) fn on_left(&mut self, room: &Room) {
        self.planned.retain(|(other, _), _| other != room);
        self.running.remove(room);
        self.first_exchanges.remove(room);
    }

    /// Returns the next exchange that is due, and prefers neighbours with fewer failures. If a slow exchange
    /// is in its way, that one is aborted.
    pub(crate) fn next_due(&mut self, now: Instant) -> Option<(Room, PeerId)> {
        let is_slow = |running: &RunningExchange| running.preemptible_at() <= now;
        let can_begin = |((room, peer), planned): &(&(Room, PeerId), &PlannedExchange)| {
            let may_abort = |running: &RunningExchange| running.peer != *peer && is_slow(running);
            planned.at <= now && self.running.get(room).is_none_or(may_abort)
        };
        let (key, _) = self
            .planned
            .iter()
            .filter(can_begin)
            .min_by_key(|(_, planned)| (planned.sweep.failures, planned.at))?;
        let key = key.clone();
        let (room, _) = &key;
        if self.must_wait(room, now) {
            // Check again soon, since the first exchange may end at any time.
            if let Some(planned) = self.planned.get_mut(&key) {
                planned.at = now + ORDER_TICK;
            }
            return None;
        }
        // Removing an exchange from `running` aborts it. If the room has none and all slots are taken, a slow
        // exchange in another room gives way. Without a slow one, nothing can begin.
        let has_freed_slot = self.running.remove(room).is_some();
        if !has_freed_slot && self.running.len() >= HISTORY_OWN {
            let slow_room = self.running.iter().find(|(_, running)| is_slow(running))?.0.clone();
            self.running.remove(&slow_room);
        }
        Some(key)
    }

    /// Records that this node begins an exchange. The task has to abort when the returned channel closes.
    pub(crate) fn begin(&mut self, room: Room, peer: PeerId, now: Instant) -> (Ended, Receiver<()>) {
        let (abort_on_drop, aborted) = async_channel::bounded(1);
        let mut sweep =
            self.planned.remove(&(room.clone(), peer)).map_or(Sweep::ALL, |planned| planned.sweep);
        sweep.is_optional = false;
        sweep.requested_at = None;
        self.running.insert(
            room.clone(),
            RunningExchange {
                peer,
                began: now,
                is_fetching: sweep.is_fetching,
                _abort_on_drop: abort_on_drop,
            },
        );
        self.note_first_exchange(&room, now);
        (Ended::new(peer, room, Some(sweep), now), aborted)
    }

    /// Records that a neighbour begins an exchange. Returns `None` if the neighbour has to try again later.
    /// One that `only_fetches` sends no messages, and so need not wait for the first exchange.
    pub(crate) fn answer(
        &mut self,
        room: Room,
        peer: PeerId,
        only_fetches: bool,
        now: Instant,
    ) -> Option<Ended> {
        // Two nodes that begin at the same time must not refuse each other.
        let is_crossing = self.running.get(&room).is_some_and(|running| running.peer == peer);
        if self.must_wait(&room, now) && !is_crossing && !only_fetches {
            return None;
        }
        self.note_first_exchange(&room, now);
        Some(Ended::new(peer, room, None, now))
    }

    /// Handles the outcome of an exchange whose messages have been validated, and plans the next window or a
    /// retry. `latest_if_none_new` is `None` if the exchange has brought new messages, and otherwise the
    /// latest timestamp of those that it has brought.
    ///
    /// Returns whether nothing more is to be compared with the neighbour.
    pub fn on_ended(&mut self, ended: &Ended, latest_if_none_new: Option<Timestamp>, now: Instant) -> bool {
        let room = &ended.room;
        let is_own = ended.sweep.is_some();
        // The exchange may have been aborted and replaced by another one, whose entry has to stay.
        if is_own && self.running.get(room).is_some_and(|running| running.began == ended.began) {
            self.running.remove(room);
        }
        let first_began = self.first_exchanges.get(room).copied().flatten();
        let has_ended_at_once = is_own && first_began.is_some_and(|began| now < began + HISTORY_RETRY);
        if ended.result.is_err() && has_ended_at_once {
            // A busy neighbour refuses at once. The next exchange then counts as the first.
            self.on_alone(room);
        } else {
            // In any other case, further exchanges need not wait any longer.
            self.on_validated(room);
        }
        let has_new_messages = latest_if_none_new.is_none();
        let Some(sweep) = ended.sweep else { return self.on_answered(ended, has_new_messages, now) };
        let next = match &ended.result {
            Ok(()) => plan_next_window(ended, sweep, latest_if_none_new, now),
            Err(error) => {
                let peer = ended.peer;
                logs::debug!("compared no history of '{room}' with {peer}: {error}");
                plan_retry(ended, sweep, error, has_new_messages, now)
            }
        };
        let Some(next) = next else { return true };
        self.request(room, ended.peer, next.at, next.sweep);
        false
    }

    /// Does the work of [`Self::on_ended`] for an exchange that the neighbour has begun.
    fn on_answered(&mut self, ended: &Ended, has_new_messages: bool, now: Instant) -> bool {
        let key = (ended.room.clone(), ended.peer);
        let from = ended.window.from;
        // The neighbour has more than it could send, so this node fetches the rest in a sweep of its own.
        if (ended.is_cut() && has_new_messages) || ended.has_more_by_numbers() {
            self.request(
                &ended.room,
                ended.peer,
                now,
                Sweep { is_fetching: has_new_messages, ..Sweep::since(from) },
            );
        }
        let has_compared_all = ended.result.is_ok() && ended.covers_everything && !ended.is_cut();
        // A sweep that was requested after this exchange began may be about newer messages.
        let is_superseded = |planned: &PlannedExchange| {
            !planned.sweep.is_awaited && planned.sweep.requested_at.unwrap_or(planned.at) <= ended.began
        };
        if has_compared_all && self.planned.get(&key).is_some_and(is_superseded) {
            self.planned.remove(&key);
        }
        has_compared_all
    }

    /// Whether an exchange in the room has to wait for the first one.
    fn must_wait(&self, room: &Room, now: Instant) -> bool {
        let first_began = self.first_exchanges.get(room).copied().flatten();
        first_began.is_some_and(|began| now < began + limits::HISTORY_FIRST)
    }

    /// Records the start of a room's first exchange. A later exchange does not restart the time for which
    /// others wait.
    fn note_first_exchange(&mut self, room: &Room, now: Instant) {
        if let Some(first) = self.first_exchanges.get_mut(room) {
            first.get_or_insert(now);
        }
    }
}

/// Plans the exchange that follows a completed one, or returns `None` if the sweep is over.
/// `latest_if_none_new` is as in [`Schedule::on_ended`].
fn plan_next_window(
    ended: &Ended,
    sweep: Sweep,
    latest_if_none_new: Option<Timestamp>,
    now: Instant,
) -> Option<PlannedExchange> {
    let has_new_messages = latest_if_none_new.is_none();
    let from = if ended.has_more_by_numbers() {
        // The comparison by numbers continues, so the window stays.
        sweep.from
    } else if !ended.is_cut() {
        // The whole window was compared.
        ended.until
    } else {
        // The neighbour has stopped at the most that one exchange carries.
        match latest_if_none_new {
            // Its messages were new, so the window is repeated for the rest.
            None => sweep.from,
            // The neighbour sends messages that this node has no space for. They are skipped, or it would
            // send them again.
            Some(latest) if latest.ms() > sweep.from.ms() => latest.min(ended.until),
            Some(_) => ended.until,
        }
    };
    // A sweep without progress ends or pauses. Otherwise a neighbour could keep this node busy with one
    // window. The first exchange is exempt, since it may only have served to learn the neighbour's terms.
    let is_stuck = from <= sweep.from && !has_new_messages && !sweep.is_first_exchange();
    if from == Timestamp::END || (is_stuck && !ended.has_more_by_numbers()) {
        return None;
    }
    let was_quick = now < ended.began + limits::QUICK_EXCHANGE_TIME;
    let next_sweep = Sweep {
        from,
        terms: Some(ended.window.terms),
        compared_since: ended.compared_since,
        only_fetches: sweep.only_fetches || ended.has_reached_send_limit,
        halvings: sweep.halvings.saturating_sub(u8::from(was_quick)),
        // Only a full exchange shows the speed of the link.
        is_link_fast: ended.is_cut() && sweep.halvings == 0 && now < ended.began + 2 * limits::BURST_TIME,
        is_fetching: has_new_messages,
        failures: 0,
        ..sweep
    };
    let at = if is_stuck { now + limits::FRUITLESS_PAUSE } else { now };
    Some(PlannedExchange { at, sweep: next_sweep })
}

/// Plans the repetition of a failed exchange, or returns `None` if the sweep is given up.
fn plan_retry(
    ended: &Ended,
    sweep: Sweep,
    error: &io::Error,
    has_new_messages: bool,
    now: Instant,
) -> Option<PlannedExchange> {
    let failures = if has_new_messages { 1 } else { sweep.failures + 1 };
    if failures >= HISTORY_TRIES || error.kind() == io::ErrorKind::Unsupported {
        return None;
    }
    // The neighbour may have been busy with another exchange. The pause is random, from half to one and a
    // half times its nominal length.
    let mut pause = (HISTORY_RETRY * failures.min(2)).mul_f64(0.5 + fastrand::f64());
    // When a room forms, each node is briefly busy with its first exchange. Readers are waiting, so the retry
    // comes sooner.
    if sweep.is_awaited && failures <= HISTORY_QUICK_TRIES {
        pause /= 8;
    }
    // The exchange was slow if the neighbour has answered, but its messages took too long. They may still
    // come, so other messages should wait for them.
    let has_answered = ended.until > sweep.from || ended.by_numbers.is_some();
    let was_slow = now >= ended.began + limits::HISTORY_PATIENCE && has_answered;
    let is_fetching = has_new_messages || (was_slow && sweep.is_awaited);
    let halvings = if was_slow { limits::HISTORY_HALVINGS } else { sweep.halvings };
    Some(PlannedExchange {
        at: now + pause,
        sweep: Sweep { failures, is_fetching, halvings, is_link_fast: false, ..sweep },
    })
}

/// Returns a random delay, so that a newcomer's neighbours do not all begin an exchange at once.
pub fn delay() -> Duration {
    limits::HISTORY_DELAY.mul_f64(fastrand::f64())
}
