//! Serves persistent sessions from the room's log when their queues are full.
//!
//! Such a session defers further messages: it records only where they are in the log (see
//! `session/deferred.rs`). This module decides when a queue counts as full, and refills the queue from pages
//! of the log, which `room.rs` requests from the node.

use std::{ops::Range, sync::Arc};

use warren_model::{
    Pattern,
    cursor::Mark,
    event::{Audience, WholeEnvelope},
    leaf,
};
use warren_rooms::{LogPage, LogRequest, limits::MQTT_STALE_AGE};

use super::Broker;
use crate::{
    limits,
    losses::Loss,
    session::{Identity, LogPosition, SeriesPosition, Session, Source},
    subscriptions::SYSTEM,
};

/// Size of a queue beyond which messages are deferred. The rest of the queue is reserved for messages that
/// are not in the log.
const FULL_BYTES: usize = limits::MQTT_QUEUE_BYTES - limits::MQTT_CONGESTED_BYTES;

/// Size up to which a queue is refilled from the log. It is too small to make publishers wait.
const REFILL_BYTES: usize = limits::MQTT_CONGESTED_BYTES / 4 * 3;

/// The next page is read when a queue has shrunk to a third of its refill limit, so that the client need not
/// wait for the page.
const REFILL_THRESHOLD_DIVISOR: usize = 3;

/// Maximum number of subscriptions by which the node selects a session's messages. It tries each of them on
/// each subject, so with more it is faster to read all messages.
const MAX_PATTERNS: usize = 64;

/// Where the node keeps the messages of the room.
#[derive(Clone, Copy, Default)]
pub enum HistoryKind {
    /// The node keeps no messages, because of `--keep-bytes 0`. With `--keep off`, it still keeps them briefly.
    #[default]
    Off,
    Memory,
    /// On a disk. Without a journal, a restart keeps only `stored_bytes` of all queues.
    Disk {
        stored_bytes: usize,
    },
}

/// How far the broker has read the room's log.
#[derive(Default)]
pub(super) struct LogReading {
    /// The ID of the log, as in a [`Mark`].
    id: u64,
    /// The offset after the latest envelope.
    end: u64,
    /// The offset at which the next envelope begins, unless the node skips some. `None` before the first
    /// envelope.
    expected_offset: Option<u64>,
    /// The offsets of the envelope that is being handled. Empty if there is none, or if it is not in the log.
    current_offsets: Range<u64>,
    /// The first message of that envelope, unless it is late.
    current_identity: Option<Identity>,
    /// The slot of the session for which the latest page was read.
    refilled_slot: usize,
    /// The patterns with which that page was requested.
    patterns: Option<Vec<Pattern>>,
}

impl LogReading {
    pub(super) fn end(&self) -> u64 {
        self.end
    }

    /// Returns the source of the message at `index` in the envelope that is being handled.
    pub(super) fn source(&self, index: usize) -> Source {
        if self.current_offsets.is_empty() {
            return Source::Unlogged;
        }
        Source::Log {
            position: LogPosition { offset: self.current_offsets.start, index },
            // Each message of an envelope has an offset.
            end: self.current_offsets.start + index as u64 + 1,
            identity: self.current_identity.map(|first| identity_at(first, index)),
        }
    }
}

/// Returns the identity of an envelope's first message, unless the envelope is late or has no numbers.
fn first_identity(envelope: &WholeEnvelope) -> Option<Identity> {
    let step = envelope.position.as_ref().filter(|step| !step.is_late && step.position.next.run != 0)?;
    let first = step.position.next.before((envelope.offsets.end - envelope.offsets.start) as u32);
    Some(((step.position.author, first.run), first.number))
}

fn identity_at((run, first_number): Identity, index: usize) -> Identity {
    (run, first_number.saturating_add(index as u32))
}

impl Broker {
    /// Notes that the broker reads the room's log from `mark` on, which is the ID of a log and an offset in
    /// it. Adapts the sessions' deferred messages to that.
    pub(crate) fn on_following(&mut self, mark: Mark) {
        self.log = LogReading { id: mark.log, end: mark.offset, ..LogReading::default() };
        for session in &mut self.sessions {
            let lost = session.queue.deferred.rebase(mark.offset);
            session.queue.dropped = session.queue.dropped.saturating_add(lost);
        }
    }

    /// Calls `handle` to distribute the messages of an envelope, and keeps the sessions' positions in the log
    /// up to date.
    pub(crate) fn with_envelope(&mut self, envelope: &WholeEnvelope, handle: impl FnOnce(&mut Self)) {
        // The upper half of a log's ID identifies the history, which is new if the node has left the room and
        // joined it again.
        let history_of = |log: u64| log >> 32;
        if let Some(Mark { log, .. }) = envelope.position.as_ref().map(|step| step.position.mark)
            && log != 0
            && history_of(log) != history_of(self.log.id)
        {
            self.on_following(Mark { log, offset: 0 });
        }
        let handle = |broker: &mut Self| {
            broker.audience = envelope.audience;
            handle(broker);
            broker.audience = Audience::All;
        };
        let offsets = &envelope.offsets;
        if offsets.is_empty() {
            return handle(self);
        }
        if self
            .log
            .expected_offset
            .replace(offsets.end)
            .is_some_and(|expected_offset| expected_offset != offsets.start)
        {
            // The node has skipped some offsets. End each session's last span, so that it cannot cover them.
            for session in &mut self.sessions {
                session.queue.deferred.close();
            }
        }
        self.log.current_offsets = offsets.clone();
        self.log.current_identity = first_identity(envelope);
        handle(self);
        for slot in 0..self.sessions.len() {
            let deferred = &self.sessions[slot].queue.deferred;
            if (deferred.is_open() || deferred.awaits_own_clients()) && !deferred.was_offered(offsets.start) {
                self.review_unoffered(slot, envelope);
            }
        }
        self.log.current_offsets = 0..0;
        self.log.end = self.log.end.max(offsets.end);
    }

    /// Handles an envelope of which `handle` has passed no message to a session that defers messages. If the
    /// envelope comes from this node's clients, the session may be waiting for it to return from the room.
    /// Any other message that the session has subscribed to must stay out of the session's spans, or the
    /// session would get it from the log after all. So such a message closes the last span.
    fn review_unoffered(&mut self, slot: usize, envelope: &WholeEnvelope) {
        let WholeEnvelope { message, age, is_outdated, .. } = envelope;
        if message.content.is_chat() {
            return;
        }
        let Some(data) = message.content.data() else { return };
        let own_position = if self.is_of_own_client(message) { data.position() } else { None };
        for (index, value) in data.values().enumerate() {
            let deferred = &self.sessions[slot].queue.deferred;
            let is_awaited = own_position
                .is_some_and(|envelope| deferred.awaits_own_message(SeriesPosition { envelope, index }));
            self.turn_work += 1 + self.sessions[slot].subscriptions.wildcards();
            if !is_awaited || *is_outdated {
                if deferred.is_open() && self.sessions[slot].matches(self.topic_of(value.subject)) {
                    self.sessions[slot].queue.deferred.close();
                }
            } else if let Some(publication) = self.publication_of(message, index, &value, *age) {
                let limit = self.queue_limit(publication.size());
                self.sessions[slot].offer_returned(&publication, self.log.source(index), limit);
            }
        }
        if own_position == Some(self.outbox.latest_position().envelope) {
            self.sessions[slot].queue.deferred.on_own_returned();
        }
    }

    /// Drops a late message of the envelope that is being handled, and keeps it out of the spans of the sessions that
    /// would get it from the log.
    pub(super) fn withhold(&mut self, topic: &str) {
        let mut is_lost = false;
        for session in self.sessions.iter_mut().filter(|session| session.matches(topic)) {
            session.queue.deferred.close();
            is_lost = true;
        }
        if is_lost {
            self.losses.add(Loss::Late, 1, topic);
        }
    }

    /// Returns the queue size beyond which a persistent session defers a message of `size` bytes.
    ///
    /// With a history on disk, queues stay so short that neither their common limit, nor the memory budget,
    /// nor a restart shortens them. Half of that allowance goes to whichever session comes first, and each
    /// session has an equal share of the other half.
    pub(super) fn queue_limit(&self, size: usize) -> usize {
        let stored_bytes = match self.history {
            HistoryKind::Off => return usize::MAX,
            HistoryKind::Memory => return FULL_BYTES,
            // With a journal, `stored_bytes` does not apply.
            HistoryKind::Disk { .. } if self.commits.is_enabled => usize::MAX,
            HistoryKind::Disk { stored_bytes } => stored_bytes,
        };
        let half = self.allowance.assured_bytes().min(stored_bytes) / 2;
        let sessions = self.sessions.len().max(1);
        if self.queued_bytes() + size * sessions <= half {
            FULL_BYTES
        } else {
            FULL_BYTES.min(half / sessions)
        }
    }

    /// Returns what to read for a connected session whose queue runs low. Sessions take turns.
    pub(crate) fn next_log_request(&mut self) -> Option<LogRequest> {
        let is_catching_up = |session: &Session| session.is_connected() && session.queue.deferred.is_behind();
        if self.stopping.is_some() || !self.sessions.iter().any(is_catching_up) {
            return None;
        }
        let refill_threshold = self.refill_limit() / REFILL_THRESHOLD_DIVISOR;
        let count = self.sessions.len();
        let mut slots = (1..=count).map(|step| (self.log.refilled_slot + step) % count);
        let slot = slots.find(|slot| {
            is_catching_up(&self.sessions[*slot]) && self.sessions[*slot].queue.bytes <= refill_threshold
        })?;
        self.log.refilled_slot = slot;
        self.log.patterns = self.patterns_of(&self.sessions[slot]);
        let offsets = self.sessions[slot].queue.deferred.begin_reading()?;
        Some(LogRequest { offsets, patterns: self.log.patterns.clone() })
    }

    /// Returns patterns that match all subjects of a session, or `None` if the node should not select by them.
    fn patterns_of(&self, session: &Session) -> Option<Vec<Pattern>> {
        // At a site, topics differ from subjects.
        if self.site().is_some() || session.subscriptions.iter().nth(MAX_PATTERNS).is_some() {
            return None;
        }
        Some(session.subscriptions.iter().map(|subscription| subscription.filter.clone()).collect())
    }

    /// Returns the size in bytes up to which a queue is refilled from the log.
    fn refill_limit(&self) -> usize {
        self.queue_limit(REFILL_BYTES).clamp(1, REFILL_BYTES)
    }

    /// Handles the page that [`Self::next_log_request`] asked for, unless the session's client has
    /// disconnected meanwhile.
    pub(crate) fn on_log_page(&mut self, page: &LogPage) {
        self.turn_work += 1;
        let slot = self.log.refilled_slot;
        let Some(session) = self.sessions.get(slot).filter(|session| session.is_connected()) else {
            return;
        };
        let Some((start, end)) = session.queue.deferred.next() else { return };
        // The slot may belong to another session by now, whose messages the page omits.
        if start.offset != page.offsets.start || self.patterns_of(session) != self.log.patterns {
            return;
        }
        if self.sessions[slot].queue.deferred.cover_repairs(&page.repairs) {
            return;
        }
        let reached = self.refill(slot, start, end, page);
        let session = &mut self.sessions[slot];
        let lost = session.queue.deferred.advance(reached, page.has_hole);
        session.queue.dropped = session.queue.dropped.saturating_add(lost);
        // A retained message that was queued ahead of the deferred ones may since have been followed by older
        // ones on its topic. Send it again if it is still the retained one.
        for message in session.queue.deferred.take_overtaking() {
            if self.retained.get(&message.topic).is_some_and(|entry| Arc::ptr_eq(&entry.message, &message)) {
                session.offer(&message, false, Source::Unlogged, usize::MAX);
            }
        }
    }

    /// Queues the messages of a page from `start` up to the offset `end`. Returns the position at which to
    /// continue.
    fn refill(&mut self, slot: usize, start: LogPosition, end: u64, page: &LogPage) -> LogPosition {
        let limit = self.refill_limit();
        for envelope in page.envelopes.iter().filter(|envelope| envelope.offsets.start < end) {
            let WholeEnvelope { message, offsets, age, is_outdated, .. } = envelope;
            let Some(data) = message.content.data() else { continue };
            if message.content.is_chat() || *is_outdated {
                continue;
            }
            self.turn_work += data.bytes.len();
            let is_of_own_client = self.is_of_own_client(message);
            let first = first_identity(envelope).unwrap_or_default();
            for (index, value) in data.values().enumerate() {
                let position = LogPosition { offset: offsets.start.max(start.offset), index };
                let queue = &mut self.sessions[slot].queue;
                if queue.bytes >= limit {
                    return position.max(start);
                }
                let is_in_span = position >= start && offsets.start + (index as u64) < end;
                if !queue.deferred.read(identity_at(first, index)).unwrap_or(is_in_span) {
                    continue;
                }
                let Some(publication) = self.publication_of(message, index, &value, *age) else { continue };
                if publication.topic.starts_with(SYSTEM) {
                    continue;
                }
                // A measurement of a leaf is never stale.
                let is_leaf_measurement = message.taken_ms.is_some() && !leaf::is_downward(value.subject);
                let is_stale =
                    value.qos == 0 && !data.is_retained && !is_leaf_measurement && *age >= MQTT_STALE_AGE;
                self.sessions[slot].offer_deferred(&publication, position.offset, is_of_own_client, is_stale);
            }
        }
        LogPosition { offset: page.offsets.end, index: 0 }
    }
}
