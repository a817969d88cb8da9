//! Bulk streams: streams that carry much data. They have the lowest send priority, and their windows grow to
//! fill the path.
//!
//! libp2p wraps a multiplexer's stream in types that forward only reads and writes, so there is no direct way
//! to mark it. Instead, a stream becomes bulk when it is flushed inside `marking`, which sets a thread-local
//! flag. This also works through Noise, from a relayed connection to the stream of its circuit.

use std::{
    cell::Cell,
    pin::Pin,
    task::{Context, Waker},
    time::{Duration, Instant},
};

use futures::AsyncWrite;

use crate::{features, limits};

/// Time added to the period over which the demand for a bulk window is measured. On a LAN, a task waits
/// longer to be scheduled than a packet waits for its acknowledgement.
const BULK_PERIOD: Duration = Duration::from_millis(5);

/// Whether this build has protocols that use bulk streams.
pub(crate) const IS_BUILT: bool = features::BULK;

thread_local! {
    // Whether flushed streams become bulk. It cannot be an argument, since libp2p's `Stream` and
    // `SubstreamBox` give no access to the stream inside them. It is set only during one call of
    // `poll_flush`, so no other task or node sees it.
    static IS_MARKING: Cell<bool> = const { Cell::new(false) };
}

/// Marks the local end of a stream as bulk. Call it only for an authorised peer, which can then occupy more
/// memory.
pub fn mark_bulk(stream: &mut (dyn AsyncWrite + Unpin)) {
    // An error can be ignored here, since the next read or write reports it.
    let _ = marking(true, || Pin::new(stream).poll_flush(&mut Context::from_waker(Waker::noop())));
}

/// Runs `flush`. If `is_bulk` is set, the streams that it flushes become bulk.
pub(crate) fn marking<R>(is_bulk: bool, flush: impl FnOnce() -> R) -> R {
    if IS_BUILT {
        IS_MARKING.set(is_bulk);
    }
    let result = flush();
    if IS_BUILT {
        IS_MARKING.set(false);
    }
    result
}

/// Whether the stream that is being flushed should become bulk.
pub(crate) fn is_marking() -> bool {
    IS_BUILT && IS_MARKING.get()
}

/// Estimates the window that the reader of a bulk stream needs: what it reads in three round trips, which
/// covers a packet that is lost twice. A larger window would only let a queue grow in front of a slow reader.
#[derive(Default)]
pub(crate) struct Demand {
    /// When the current measuring period began.
    since: Option<Instant>,
    /// Bytes read in the current period.
    read: usize,
    /// The estimate, in bytes. It rises at once with the reads, and decays by an eighth in each period.
    window: usize,
}

impl Demand {
    /// Updates the estimate after `bytes` were read from the stream.
    pub(crate) fn on_read(&mut self, bytes: usize, round_trip: Duration, now: Instant) {
        // The window is twice the bytes of one period, so a period of 1.5 round trips yields three.
        let period = round_trip + round_trip / 2 + BULK_PERIOD;
        let passed = now.saturating_duration_since(*self.since.get_or_insert(now));
        if passed > period {
            // After more than eight periods, the old estimate is discarded.
            self.window = if passed / 8 > period { 0 } else { self.window - self.window / 8 };
            self.since = Some(now);
            self.read = 0;
        }
        self.read = (self.read + bytes).min(limits::BULK_WINDOW / 2);
        self.window = self.window.max(2 * self.read);
    }

    /// Returns the estimated window in bytes.
    pub(crate) fn window(&self) -> usize {
        self.window
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_follows_what_is_read_in_a_round_trip() {
        let (mut demand, mut now, round_trip) =
            (Demand::default(), Instant::now(), Duration::from_millis(100));
        let mut read_each_millisecond = |bytes| {
            for _ in 0..10_000 {
                now += Duration::from_millis(1);
                demand.on_read(bytes, round_trip, now);
            }
            demand.window()
        };
        assert!((2_500_000..=limits::BULK_WINDOW).contains(&read_each_millisecond(1_000_000)));
        assert!((250_000..350_000).contains(&read_each_millisecond(1000)));
        demand.on_read(1, round_trip, now + Duration::from_secs(2));
        assert_eq!(demand.window(), 2, "a pause ends it");
    }
}
