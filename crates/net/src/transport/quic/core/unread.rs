//! Estimates how many received bytes of each stream are unread. The sum counts against a limit on such bytes
//! over all connections (`crate::unread`).
//!
//! quinn-proto does not expose that number, so the connection keeps an upper bound here.

use quinn_proto::StreamId;
use warren_base::flat::FlatMap;

#[derive(Default)]
pub(super) struct Unread(FlatMap<StreamId, usize>);

impl Unread {
    /// Adds a datagram of `datagram` bytes with data for `stream`, up to a total of `window`. The whole
    /// datagram counts, since quinn-proto keeps all of it even for one byte of data.
    pub(super) fn receive(&mut self, stream: StreamId, datagram: usize, window: usize) {
        let bytes = self.0.get_or_insert(stream, 0);
        *bytes = (*bytes + datagram).min(window);
    }

    /// Subtracts `count` bytes that were read from `stream`.
    pub(super) fn read(&mut self, stream: StreamId, count: usize) {
        if let Some(bytes) = self.0.get_mut(&stream) {
            *bytes = bytes.saturating_sub(count);
        }
    }

    /// Resets the count of a stream that has no unread data left. Returns the previous count.
    pub(super) fn clear(&mut self, stream: StreamId) -> usize {
        self.0.remove(&stream).unwrap_or(0)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (StreamId, usize)> {
        self.0.iter().map(|(stream, bytes)| (*stream, *bytes))
    }

    pub(super) fn sum(&self) -> usize {
        self.0.values().sum()
    }

    /// Returns the stream with the most unread data, if any stream has some.
    pub(super) fn largest(&self) -> Option<StreamId> {
        let largest = self.0.iter().filter(|(_, bytes)| **bytes > 0).max_by_key(|(_, bytes)| **bytes);
        largest.map(|(stream, _)| *stream)
    }
}
