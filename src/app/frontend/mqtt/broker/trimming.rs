//! Keeps the queues of all sessions within their limit, and within the memory budget.

use super::Broker;
use crate::{
    app::frontend::{limits, mqtt::session::Session},
    base::memory::{Pressure, Share, Usage, limits::SESSIONS},
};

/// What the memory budget allows the broker.
#[derive(Default)]
pub(super) struct Allowance {
    share: Share,
    /// For the sum of all [`backlog`]s.
    backlog_bytes: Option<usize>,
    /// The part of that which the queues keep under pressure.
    floor_bytes: Option<usize>,
    /// Large payloads are read one at a time.
    pub(super) is_tight: bool,
}

impl Allowance {
    /// Returns the bytes of all queues up to which none is shortened.
    pub(super) fn assured_bytes(&self) -> usize {
        self.floor_bytes.unwrap_or(usize::MAX).min(limits::MQTT_QUEUE_BYTES_ALL)
    }
}

impl Broker {
    pub(in crate::app::frontend::mqtt) fn on_memory(&mut self, usage: &Usage) {
        let held = || self.sessions.iter().map(backlog).sum();
        if let Some(bytes) = self.allowance.share.follow(usage, SESSIONS, &held) {
            self.allowance.backlog_bytes = Some(bytes).filter(|bytes| *bytes < limits::MQTT_QUEUE_BYTES_ALL);
            self.allowance.floor_bytes = Some(usage.floor(SESSIONS));
            self.allowance.is_tight = usage.pressure() != Pressure::None;
            if self.allowance.is_tight {
                self.retained.shed();
            }
            self.trim();
        }
    }

    pub(super) fn trim(&mut self) {
        self.trim_to(limits::MQTT_QUEUE_BYTES_ALL);
        if let Some(most) = self.allowance.backlog_bytes {
            self.trim_by(backlog, most);
        }
    }

    pub(super) fn trim_to(&mut self, most: usize) {
        self.trim_by(|session| session.queue.bytes, most);
    }

    /// The session with the most loses its latest messages.
    fn trim_by(&mut self, measure: fn(&Session) -> usize, most: usize) {
        let mut bytes: usize = self.sessions.iter().map(measure).sum();
        while bytes > most
            && let Some(longest) = self.sessions.iter_mut().max_by_key(|session| measure(session))
        {
            bytes -= measure(longest).min(longest.queue.drop_latest());
        }
    }
}

/// Bytes of a queue that the memory budget may take. A client that is connected and reads never has any: publishers wait for it.
fn backlog(session: &Session) -> usize {
    let spared = limits::MQTT_CONGESTED_BYTES + 2 * limits::MQTT_TURN_BYTES;
    session.queue.bytes.saturating_sub(if session.offline.is_none() { spared } else { 0 })
}
