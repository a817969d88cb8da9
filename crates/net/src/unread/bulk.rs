//! Streams that carry much data: they go after all others, and their windows grow to fill the path.
//!
//! libp2p hides a multiplexer's stream behind types that pass on nothing but reads and writes. So the mark travels beside a
//! flush: a stream that is flushed within [`marking`] becomes bulk. That also reaches through Noise, from a relayed
//! connection to the stream of its circuit.

use std::{
    cell::Cell,
    pin::Pin,
    task::{Context, Waker},
    time::{Duration, Instant},
};

use futures::AsyncWrite;

use crate::{features, limits};

/// Whether this build has protocols with such streams.
pub(crate) const IS_BUILT: bool = features::BULK;

thread_local! {
    /// The mark cannot be passed, since libp2p's `Stream` and `SubstreamBox` give no access to the stream inside them. It is
    /// set only during one call of `poll_flush`, so no other task or node sees it.
    static IS_MARKING: Cell<bool> = const { Cell::new(false) };
}

/// Makes a stream bulk, at this end. Only for a peer that has a right, since it may then fill more memory.
pub fn mark_bulk(stream: &mut (dyn AsyncWrite + Unpin)) {
    // The next read or write reports an error.
    let _ = marking(true, || Pin::new(stream).poll_flush(&mut Context::from_waker(Waker::noop())));
}

/// If `is_bulk`, the streams that `flush` flushes become bulk.
pub(crate) fn marking<R>(is_bulk: bool, flush: impl FnOnce() -> R) -> R {
    let set = |is_bulk| IS_BUILT.then(|| IS_MARKING.set(is_bulk));
    set(is_bulk);
    let result = flush();
    set(false);
    result
}

/// For a stream that is being flushed.
pub(crate) fn is_marking() -> bool {
    IS_BUILT && IS_MARKING.get()
}

/// The window that the reader of bulk data needs: what it reads in three round trips, which covers a packet that is lost
/// twice. A larger one would only let a queue grow in front of a slow reader. Pure.
#[derive(Default)]
pub(crate) struct Demand {
    /// When the present period began, and the bytes that were read in it.
    since: Option<Instant>,
    read: usize,
    window: usize,
}

impl Demand {
    pub(crate) fn on_read(&mut self, bytes: usize, round_trip: Duration, now: Instant) {
        let period = round_trip + round_trip / 2 + limits::BULK_PERIOD;
        let passed = now.saturating_duration_since(*self.since.get_or_insert(now));
        if passed > period {
            self.window = if passed / 8 > period { 0 } else { self.window - self.window / 8 };
            self.since = Some(now);
            self.read = 0;
        }
        self.read = (self.read + bytes).min(limits::BULK_WINDOW / 2);
        self.window = self.window.max(2 * self.read);
    }

    /// Unit: bytes.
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
