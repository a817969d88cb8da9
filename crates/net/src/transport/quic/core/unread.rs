//! How much data of each stream is unread. quinn-proto does not tell, so this is an upper bound. Pure.

use quinn_proto::StreamId;
use warren_base::flat::FlatMap;

#[derive(Default)]
pub(super) struct Unread(FlatMap<StreamId, usize>);

impl Unread {
    /// A datagram with data for a stream. All of it counts, since quinn-proto keeps all of it, even for one byte.
    pub(super) fn receive(&mut self, stream: StreamId, datagram: usize, window: usize) {
        let bytes = self.0.get_or_insert(stream, 0);
        *bytes = (*bytes + datagram).min(window);
    }

    pub(super) fn read(&mut self, stream: StreamId, count: usize) {
        if let Some(bytes) = self.0.get_mut(&stream) {
            *bytes = bytes.saturating_sub(count);
        }
    }

    /// Nothing of a stream is left. Returns how much there was.
    pub(super) fn clear(&mut self, stream: StreamId) -> usize {
        self.0.remove(&stream).unwrap_or(0)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (StreamId, usize)> {
        self.0.iter().map(|(stream, bytes)| (*stream, *bytes))
    }

    pub(super) fn sum(&self) -> usize {
        self.0.values().sum()
    }

    /// The stream with most, if any has some.
    pub(super) fn largest(&self) -> Option<StreamId> {
        let largest = self.0.iter().filter(|(_, bytes)| **bytes > 0).max_by_key(|(_, bytes)| **bytes);
        largest.map(|(stream, _)| *stream)
    }
}
