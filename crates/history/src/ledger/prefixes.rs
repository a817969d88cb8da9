//! The subject prefixes under which the members of a room have published. The prefix of `kitchen/temp` is
//! `kitchen`.
//!
//! A leaf publishes under its name, so a hub does not automatically admit a leaf whose name is in use as a
//! prefix.
//!
//! The prefixes are stored with the ledger, so that a large history is searched only once.

use std::ops::Range;

use warren_model::Mask;

/// Maximum number of prefixes that a hub remembers for each room. Each commit stores 8 bytes for each, and a
/// home uses about ten.
const MAX_PREFIXES: usize = 4096;

/// The known prefixes of a room, and the progress of the search for more.
#[derive(Clone, PartialEq, prost::Message)]
pub struct UsedPrefixes {
    /// The lower 32 bits of each prefix's [hash](warren_model::leaf::name_key), with the most recently
    /// used one last. A collision only makes a leaf wait for approval.
    #[prost(fixed32, repeated, tag = "1")]
    keys: Vec<u32>,
    /// `search_from..search_end` are the offsets that have yet to be searched.
    #[prost(uint64, tag = "2")]
    search_from: u64,
    #[prost(uint64, tag = "3")]
    search_end: u64,
    /// The form in which a private room stores `keys`.
    #[prost(fixed64, repeated, tag = "4")]
    masked_keys: Vec<u64>,
}

impl UsedPrefixes {
    /// Adds a prefix. In a full list, it replaces the prefix that has been unused for longest.
    pub fn add(&mut self, key: u64) {
        if let Some(at) = self.keys.iter().rposition(|known| *known == key as u32) {
            self.keys.remove(at);
        } else if self.is_full() {
            self.keys.remove(0);
        }
        self.keys.push(key as u32);
    }

    /// Converts the keys to their stored form.
    pub(super) fn apply_mask(&mut self, mask: Mask) {
        self.masked_keys.extend(self.keys.drain(..).map(|key| mask.apply(key.into())));
    }

    /// Reverses [`Self::apply_mask`].
    pub(super) fn remove_mask(&mut self, mask: Mask) {
        self.keys.extend(self.masked_keys.drain(..).filter_map(|key| mask.remove_from_short(key)));
    }

    pub fn contains(&self, key: u64) -> bool {
        self.keys.contains(&(key as u32))
    }

    /// Whether prefixes may have been dropped.
    pub fn is_full(&self) -> bool {
        self.keys.len() >= MAX_PREFIXES
    }

    /// Records that the messages at these offsets have entered the log without being checked for prefixes.
    pub fn require_search(&mut self, offsets: Range<u64>) {
        self.search_from = self.next_to_search().map_or(offsets.start, |next| next.min(offsets.start));
        self.search_end = self.search_end.max(offsets.end);
    }

    /// Returns the offset at which the search continues, or `None` if it is complete.
    pub fn next_to_search(&self) -> Option<u64> {
        (self.search_from < self.search_end).then_some(self.search_from)
    }

    /// Records that the log has been searched up to an offset. `None` completes the search.
    pub fn on_searched(&mut self, until: Option<u64>) {
        self.search_from = until.unwrap_or(self.search_end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_list_keeps_the_prefixes_that_are_in_use() {
        let mut prefixes = UsedPrefixes::default();
        for key in 1..=MAX_PREFIXES as u64 {
            prefixes.add(key);
            prefixes.add(0);
        }
        assert!(prefixes.is_full());
        assert_eq!([0, 1, 2].map(|key| prefixes.contains(key)), [true, false, true]);
    }

    #[test]
    fn further_offsets_extend_an_unfinished_search() {
        let mut prefixes = UsedPrefixes::default();
        prefixes.require_search(0..10);
        prefixes.on_searched(Some(4));
        prefixes.require_search(20..30);
        assert_eq!(prefixes.next_to_search(), Some(4));
        prefixes.on_searched(None);
        assert_eq!(prefixes.next_to_search(), None);
        prefixes.require_search(40..50);
        assert_eq!(prefixes.next_to_search(), Some(40));
    }
}
