//! Tells the node's loop whether the disk has space for another message that has to wait for its receiver. A
//! full disk evicts no such message, so the node has to refuse a new one before anybody has got it.
//!
//! Every answer of the database's thread has a measurement. Other programs can fill the disk at any time, so a
//! message waits for a new measurement if the thread has been idle.

use std::{
    mem,
    time::{Duration, Instant},
};

use super::{Archive, worker::Job};

/// How much older than a client's command a measurement may be, so that a stream of commands shares one.
const MEASUREMENT_TOLERANCE: Duration = Duration::from_millis(1);

/// Interval between measurements while the queue is full. The MQTT server refuses messages without asking for one.
const FULL_QUEUE_INTERVAL: Duration = Duration::from_secs(2);

/// Bytes of a usual envelope. The MQTT server refuses messages once such an envelope does not fit.
const USUAL_ENVELOPE_BYTES: usize = 1024;

/// Whether a message can be queued.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum QueueSpace {
    Enough,
    Full,
    /// Ask again after [`Archive::take_measured`] has returned `true`.
    Measuring,
}

/// The latest measurement.
pub(super) struct Measurement {
    /// See [`Database::queue_space`](super::Database::queue_space).
    bytes: Option<u64>,
    at: Instant,
    /// The size of the latest envelope, if it was refused.
    refused_bytes: usize,
    /// Whether a message waits for the next measurement.
    is_awaited: bool,
    /// Whether a measurement has come for which a message waited.
    has_news: bool,
}

impl Measurement {
    pub(super) fn new(now: Instant) -> Self {
        Measurement { bytes: None, at: now, refused_bytes: 0, is_awaited: false, has_news: false }
    }

    pub(super) fn update(&mut self, bytes: Option<u64>, now: Instant) {
        self.bytes = bytes;
        self.at = now;
        self.has_news |= mem::take(&mut self.is_awaited);
    }
}

impl<A, W> Archive<A, W> {
    /// Checks the space for an envelope of `bytes` bytes, which a client has given at the time `given_at`.
    pub fn queue_space(&mut self, bytes: usize, given_at: Instant) -> QueueSpace {
        let Measurement { bytes: measured, at, is_awaited, .. } = &mut self.measurement;
        let is_outdated = measured.is_some() && *at + MEASUREMENT_TOLERANCE < given_at;
        // A busy thread is about to measure anyway. Waiting for its commits would slow the client down.
        if is_outdated && !self.thread.is_busy() {
            *is_awaited = self.thread.send(Job::Measure);
        }
        if *is_awaited {
            return QueueSpace::Measuring;
        }
        let fits = self.fits_queue(bytes);
        self.measurement.refused_bytes = if fits { 0 } else { bytes };
        if fits { QueueSpace::Enough } else { QueueSpace::Full }
    }

    /// Returns `true` once after [`QueueSpace::Measuring`], when the measurement has come.
    pub fn take_measured(&mut self) -> bool {
        mem::take(&mut self.measurement.has_news)
    }

    /// Whether a usual envelope could not be queued.
    pub fn is_queue_full(&self) -> bool {
        !self.fits_queue(USUAL_ENVELOPE_BYTES)
    }

    /// Returns when to call [`Self::measure`], if the queue is full.
    pub fn next_measurement(&self) -> Option<Instant> {
        let is_thread_free = self.thread.accepts_jobs() && !self.thread.is_busy();
        let is_full = self.is_queue_full() || !self.fits_queue(self.measurement.refused_bytes);
        (is_thread_free && is_full).then(|| self.measurement.at + FULL_QUEUE_INTERVAL)
    }

    pub fn measure(&mut self) {
        self.thread.send(Job::Measure);
    }

    /// A row of just over half a page fills that page alone, so all bytes count twice.
    fn fits_queue(&self, bytes: usize) -> bool {
        self.measurement.bytes.is_none_or(|space| 2 * (self.unwritten_bytes + bytes) as u64 <= space)
    }
}
