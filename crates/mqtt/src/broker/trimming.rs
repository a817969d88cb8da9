//! Keeps the queues of all sessions within their common limit, and within the node's memory budget, by
//! dropping the latest messages of the longest queue.

use warren_base::memory::{Pressure, Share, Usage, limits::SESSIONS};

use super::Broker;
use crate::{limits, session::Session};

/// The broker's part of the node's memory budget.
#[derive(Default)]
pub(super) struct MemoryAllowance {
    /// Computes from each measurement of the memory usage how much the queues may hold.
    share: Share,
    /// The memory budget's limit on the sum of all [`backlog`]s. `None` if `MQTT_QUEUE_BYTES_ALL` is lower.
    backlog_bytes: Option<usize>,
    /// The total size that the queues may keep under all but the highest memory pressure. `None` before the
    /// first measurement.
    floor_bytes: Option<usize>,
    /// Whether memory is short. Large payloads are then read one at a time.
    pub(super) is_memory_short: bool,
}

impl MemoryAllowance {
    /// Returns the total size of all queues up to which none is shortened.
    pub(super) fn assured_bytes(&self) -> usize {
        self.floor_bytes.unwrap_or(usize::MAX).min(limits::MQTT_QUEUE_BYTES_ALL)
    }
}

impl Broker {
    /// Adapts the limits to a new measurement of the memory usage. Under pressure, also frees ("sheds") the
    /// larger retained payloads, which can be fetched from the room again.
    pub(crate) fn on_memory(&mut self, usage: &Usage) {
        let held = || self.sessions.iter().map(backlog).sum();
        if let Some(bytes) = self.allowance.share.allowed_bytes(usage, SESSIONS, &held) {
            self.allowance.backlog_bytes = Some(bytes).filter(|bytes| *bytes < limits::MQTT_QUEUE_BYTES_ALL);
            self.allowance.floor_bytes = Some(usage.floor(SESSIONS));
            self.allowance.is_memory_short = usage.pressure() != Pressure::None;
            if self.allowance.is_memory_short {
                self.retained.shed();
            }
            self.trim();
        }
    }

    /// Drops messages until the queues are within their fixed limit and the memory budget.
    pub(super) fn trim(&mut self) {
        self.trim_to(limits::MQTT_QUEUE_BYTES_ALL);
        if let Some(max) = self.allowance.backlog_bytes {
            self.trim_by(backlog, max);
        }
    }

    /// Drops messages until all queues together have at most `max` bytes.
    pub(super) fn trim_to(&mut self, max: usize) {
        self.trim_by(|session| session.queue.bytes, max);
    }

    /// Drops the latest messages of the session that is largest by `measure`, until the sum of all is at most
    /// `max`.
    fn trim_by(&mut self, measure: fn(&Session) -> usize, max: usize) {
        let mut bytes: usize = self.sessions.iter().map(measure).sum();
        while bytes > max
            && let Some(longest) = self.sessions.iter_mut().max_by_key(|session| measure(session))
        {
            let measured = measure(longest);
            let freed = longest.queue.drop_latest();
            bytes -= measured.min(freed);
        }
    }
}

/// Returns the bytes of a queue that may be dropped for the memory budget: all of them for an offline client,
/// and only those above `spared` for a connected one. A client that keeps reading stays below that, because
/// publishers wait for it once its queue has `MQTT_CONGESTED_BYTES`. The rest of `spared` is a margin of two
/// turns, in each of which `MQTT_TURN_BYTES` can be queued.
fn backlog(session: &Session) -> usize {
    let spared = limits::MQTT_CONGESTED_BYTES + 2 * limits::MQTT_TURN_BYTES;
    session.queue.bytes.saturating_sub(if session.is_connected() { spared } else { 0 })
}
