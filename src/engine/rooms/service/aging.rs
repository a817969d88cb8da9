//! The ages of messages. They go by a steady clock, and by the wall clock only where another one confirms it.

use std::time::{Duration, Instant};

use super::Rooms;
use crate::{
    base::{
        features, files,
        model::{
            MessageId, Room, Timestamp,
            dating::{Dating, Steady, millis},
            limits::CLOCKS_AGREE,
            post::{Origin, Post},
        },
    },
    engine::{
        limits::HISTORY_YOUNG,
        rooms::{
            envelope::{Envelope, Header},
            history::Entry,
        },
    },
};

/// Counts how long a node has run, with the time for which its machine has slept.
pub(super) struct SteadyClock {
    started: Instant,
    /// What it showed then.
    first: Steady,
    /// For how long the machine had been up then.
    uptime: Option<Steady>,
    slept: Steady,
}

impl SteadyClock {
    pub(super) fn new(first: Steady, started: Instant) -> Self {
        SteadyClock { started, first, uptime: uptime(), slept: 0 }
    }

    pub(super) fn at(&self, now: Instant) -> Steady {
        self.first + self.slept + millis(now.saturating_duration_since(self.started))
    }

    /// The machine may have slept, during which an [`Instant`] stands still.
    pub(super) fn on_wake(&mut self, now: Instant) {
        if let Some((before, after)) = self.uptime.zip(uptime()) {
            // Both are whole seconds.
            self.slept += (after - before - 1000 - (self.at(now) - self.first)).max(0);
        }
    }
}

impl Rooms {
    pub(crate) fn steady(&self) -> Steady {
        self.memory.steady.at(self.now)
    }

    /// The post of an envelope that gossip has just brought, or that this node has just made.
    pub(super) fn live_post(
        &self,
        envelope: Envelope,
        header: &Header,
        id: MessageId,
        origin: Origin,
    ) -> Post {
        let (at, post) = (self.steady(), Post::new(envelope, header, id, origin));
        let is_dated =
            self.agrees(post.time.shown_ms(post.lead), at) && (!post.is_own() || self.clock.is_confirmed());
        Post { said: Dating { at, is_exact: true, is_dated }, ..post }
    }

    /// Of a message of which only its own time tells the age.
    pub(super) fn date_by_time(&self, shown_ms: u64) -> Dating {
        Dating { at: self.steady_at(shown_ms).min(self.steady()), is_exact: false, is_dated: true }
    }

    /// Of a message whose age a neighbour has told. That may have been under way for some milliseconds.
    pub(super) fn date_told(&self, mut said: Dating, shown_ms: u64, under_way: Steady) -> Dating {
        let at = self.steady_at(shown_ms);
        said.is_dated |= said.is_exact && self.agrees(shown_ms, said.at);
        if at >= said.at - under_way || said.is_dated && !said.is_exact && self.clock.is_confirmed() {
            said.at = said.at.min(at);
        }
        said
    }

    /// How long ago a post was said, at least. Only the MQTT server asks.
    pub(super) fn age_of(&self, room: &Room, post: &Post) -> Duration {
        if !features::MQTT.is_built {
            return Duration::ZERO;
        }
        // Gossip, too, brings messages that have waited.
        let state = self.joined.get(room).filter(|_| post.origin == Origin::Gossip);
        let reading = state.and_then(|state| state.order.author_time(post, self.now)).unwrap_or_default();
        let by_author = Some(Duration::from_millis(reading.ms().saturating_sub(post.time.ms())))
            .filter(|age| *age < HISTORY_YOUNG);
        self.date_told(post.said, post.time.shown_ms(post.lead), 0)
            .age(self.steady())
            .max(by_author.unwrap_or_default())
    }

    /// Whether the history has had a message for as long as it keeps one.
    pub(super) fn is_expired(&self, room: &Room, entry: &Entry) -> bool {
        let by_wall = self.date_told(entry.said, entry.shown_ms(), 0).at - entry.said.at;
        entry.arrived + by_wall < self.steady() - millis(self.memory.age(room, entry.is_chat()))
    }

    /// The steady time at which this node's clock showed so many milliseconds since 1970, unless it was set since.
    pub(super) fn steady_at(&self, ms: u64) -> Steady {
        self.steady() - (self.clock.time().ms().cast_signed() - ms.cast_signed())
    }

    fn agrees(&self, shown_ms: u64, at: Steady) -> bool {
        Timestamp::from_ms(shown_ms).is_plausible()
            && (self.steady_at(shown_ms) - at).abs() < millis(CLOCKS_AGREE)
    }
}

fn uptime() -> Option<Steady> {
    let seconds: u64 = files::system_text("/proc/uptime").split_once('.')?.0.parse().ok()?;
    Some(millis(Duration::from_secs(seconds)))
}
