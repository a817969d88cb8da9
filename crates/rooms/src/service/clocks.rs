//! The clocks that all parts of the rooms read, and the rules that give a message its age.
//!
//! The hybrid clock follows the time of day, and gives messages their timestamps. *Steady time* is this
//! node's count of milliseconds, which nobody can set and which stands still while the node is off. Ages are
//! measured in steady time, and by the time of day only where another node's clock confirms it. The *shown
//! time* of a message is the time that readers see.
//!
//! A `Dating` has the latest steady time at which a message can have been written (`at`), whether that time
//! is exact (`is_exact`), and whether the message's shown time is trusted (`is_shown_time_trusted`).

use std::time::{Duration, Instant, SystemTime};

use warren_model::{
    MessageId, Timestamp,
    batch::{Batch, Origin},
    clocks::SteadyClock,
    dating::{Dating, Steady, millis},
    envelope::{Envelope, Header},
    limits::{CLOCK_AHEAD, CLOCKS_AGREE},
};

use crate::{clock::PersistentClock, limits::HISTORY_YOUNG};

/// The time of the event that is being handled. No other part of the rooms reads a clock.
pub struct Clocks {
    now: Instant,
    /// The clock that gives messages their timestamps.
    hybrid: PersistentClock,
    steady: SteadyClock,
}

impl Clocks {
    /// Creates the clocks. `steady` is the steady time at `now`.
    pub(super) fn new(hybrid: PersistentClock, steady: Steady, now: Instant) -> Self {
        Clocks { now, hybrid, steady: SteadyClock::new(steady, now) }
    }

    pub(super) fn set(&mut self, wall: SystemTime, now: Instant) {
        self.now = now;
        self.hybrid.set_clocks(wall, now);
    }

    pub(super) fn on_wake(&mut self, now: Instant) {
        self.steady.on_wake(now);
    }

    pub(super) fn now(&self) -> Instant {
        self.now
    }

    pub fn steady(&self) -> Steady {
        self.steady.at(self.now)
    }

    /// Returns the time of day, as far as this node knows it.
    pub fn time(&self) -> Timestamp {
        self.hybrid.time()
    }

    pub fn hybrid(&self) -> &PersistentClock {
        &self.hybrid
    }

    pub(super) fn hybrid_mut(&mut self) -> &mut PersistentClock {
        &mut self.hybrid
    }

    /// Returns a timestamp that is later than all timestamps that this node has used.
    pub fn tick(&mut self) -> Timestamp {
        self.hybrid.tick()
    }

    /// Returns the header of a direct message with the timestamp `time`.
    pub fn header_at(&self, time: Timestamp) -> Header {
        self.hybrid.header(time)
    }

    /// Creates the batch of an envelope that gossip has just delivered, or that this node has just written.
    pub(super) fn live_batch(&self, envelope: Envelope, id: MessageId, origin: Origin) -> Batch {
        let at = self.steady();
        let batch = Batch::new(envelope, id, origin);
        // This node's own clock always agrees with its own batches, so those need a confirmed clock.
        let is_shown_time_trusted = self.is_shown_time_near(batch.time.shown_ms(batch.lead), at)
            && (!batch.is_own() || self.hybrid.is_confirmed());
        Batch { written: Dating { at, is_exact: true, is_shown_time_trusted }, ..batch }
    }

    /// Dates a message by its shown time, for when no neighbour has reported its age.
    pub(super) fn date_by_time(&self, shown_ms: u64) -> Dating {
        Dating {
            at: self.steady_at(shown_ms).min(self.steady()),
            is_exact: false,
            is_shown_time_trusted: true,
        }
    }

    /// Dates a message whose age a neighbour has reported when it passed the message on from its history.
    /// `dating` is that report, which has travelled for at least `travel_ms` milliseconds.
    ///
    /// No time of day moves the result, since a slow clock would hide the message from a reader that began
    /// before it was written.
    pub(super) fn date_by_age(&self, mut dating: Dating, shown_ms: u64, travel_ms: Steady) -> Dating {
        dating.at -= travel_ms;
        dating.is_shown_time_trusted |= dating.is_exact && self.is_shown_time_near(shown_ms, dating.at);
        dating
    }

    /// Returns when a message was probably written. If a restart has hidden some of its age, its shown time
    /// counts, provided that both that time and this node's clock are trusted.
    pub(super) fn probable_time(&self, dating: Dating, shown_ms: u64) -> Steady {
        if dating.is_shown_time_trusted && !dating.is_exact && self.hybrid.is_confirmed() {
            dating.at.min(self.steady_at(shown_ms))
        } else {
            dating.at
        }
    }

    /// Returns the age of a retained message by the time of day, if a restart has hidden some of its age, and
    /// otherwise zero. The clock need not be confirmed, since a broker may be alone, and decides at its start
    /// what has expired. A clock that has jumped while the node ran shows nothing.
    pub(super) fn age_of_retained(&self, batch: &Batch, is_own: bool) -> Duration {
        let data = batch.message.as_ref().and_then(|message| message.content.data());
        let shown = Timestamp::from_ms(batch.time.shown_ms(batch.lead));
        let is_dated = shown.is_plausible() && (is_own || batch.written.is_shown_time_trusted);
        let has_hidden_age = data.is_some_and(|data| data.is_retained) && !batch.written.is_exact;
        if has_hidden_age && is_dated && !self.hybrid.has_been_set() {
            Duration::from_millis(self.time().ms().saturating_sub(shown.ms()))
        } else {
            Duration::ZERO
        }
    }

    /// Whether a timestamp is too far ahead to be stored. Neighbours that compare by time would send such a
    /// message for ever.
    pub(super) fn is_future(&self, time: Timestamp) -> bool {
        time > self.hybrid.now().ahead(CLOCK_AHEAD)
    }

    /// Whether a timestamp is close to the present. That decides only how long the node keeps looking for the
    /// separately fetched payload of a large message.
    pub fn seems_young(&self, time: Timestamp) -> bool {
        time.is_near(self.hybrid.time(), HISTORY_YOUNG)
    }

    /// Converts a time of day, in milliseconds since 1970, to steady time. The result is wrong if the clock
    /// was set since.
    fn steady_at(&self, ms: u64) -> Steady {
        self.steady() - (self.hybrid.time().ms().cast_signed() - ms.cast_signed())
    }

    /// Whether a shown time is plausible, and by this node's clock close to the steady time `at`.
    fn is_shown_time_near(&self, shown_ms: u64, at: Steady) -> bool {
        Timestamp::from_ms(shown_ms).is_plausible()
            && (self.steady_at(shown_ms) - at).abs() < millis(CLOCKS_AGREE)
    }
}
