//! Which segments get a socket where there are more than [`limits::MDNS_SEGMENTS`], as on a host of containers.

use warren_base::flat::FlatSet;

use super::Segment;
use crate::{discovery::limits, transport::netlink::LinkUse};

/// All segments on which there can be other machines. The first ones have their turn.
#[derive(Debug, Default)]
pub(super) struct SegmentQueue {
    segments: Vec<Segment>,
    /// Those on which another machine was received.
    inhabited: FlatSet<Segment>,
}

impl SegmentQueue {
    /// Sets the segments that there are. New ones come last.
    pub(super) fn set(&mut self, all: &[Segment]) {
        self.segments.retain(|segment| all.contains(segment));
        for segment in all {
            if !self.segments.contains(segment) {
                self.inhabited.remove(segment);
                self.segments.push(*segment);
            }
        }
    }

    /// Another machine was received there, so its segment keeps its turn.
    pub(super) fn on_received(&mut self, segment: Segment) {
        self.inhabited.insert(segment);
    }

    /// The turn of `running` segments ends, except where there are other machines.
    pub(super) fn end_turn(&mut self, running: &[Segment]) {
        let SegmentQueue { segments, inhabited } = self;
        segments.sort_by_key(|segment| running.contains(segment) && !inhabited.contains(segment));
    }

    /// The segments on which mDNS runs: first those whose interface leads to a gateway, then those that are connected, and
    /// of equal ones those with other machines.
    pub(super) fn select(&self, uses: &[(u32, LinkUse)]) -> Vec<Segment> {
        let mut selected = self.segments.clone();
        if selected.len() > limits::MDNS_SEGMENTS {
            let use_of = |segment: &Segment| uses.iter().find(|(index, _)| *index == segment.index);
            selected.sort_by_key(|segment| {
                let link = use_of(segment).map_or(LinkUse::Unconnected, |(_, link)| *link);
                (link, !self.inhabited.contains(segment))
            });
            selected.truncate(limits::MDNS_SEGMENTS);
        }
        selected
    }

    /// How many segments wait for their turn.
    pub(super) fn waiting(&self) -> usize {
        self.segments.len().saturating_sub(limits::MDNS_SEGMENTS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOST: u32 = limits::MDNS_SEGMENTS as u32;

    fn segments(indices: impl IntoIterator<Item = u32>) -> Vec<Segment> {
        indices.into_iter().map(|index| Segment { index, v6: false }).collect()
    }

    #[test]
    fn segments_in_use_come_first_and_the_others_take_turns() {
        let mut queue = SegmentQueue::default();
        queue.set(&segments(0..MOST));
        queue.set(&segments(0..MOST + 3));
        assert_eq!((queue.select(&[]), queue.waiting()), (segments(0..MOST), 3), "those that run go on");
        let uses = [(MOST, LinkUse::Connected), (MOST + 2, LinkUse::Gateway)];
        let selected = queue.select(&uses);
        assert_eq!(selected[..2], segments([MOST + 2, MOST]));
        assert_eq!(selected[2..], segments(0..MOST - 2));

        queue.on_received(segments([1])[0]);
        queue.end_turn(&segments(0..MOST));
        assert_eq!(queue.select(&[])[..5], segments([1, MOST, MOST + 1, MOST + 2, 0]));
        queue.set(&segments([5, MOST]));
        assert_eq!((queue.select(&uses), queue.waiting()), (segments([MOST, 5]), 0), "there is room for all");
    }
}
