//! Selects the segments (interfaces with one IP family) that get a socket when there are more than
//! [`limits::MDNS_SEGMENTS`], as on a container host.

use warren_base::flat::FlatSet;

use super::Segment;
use crate::{discovery::limits, transport::netlink::LinkUse};

/// A rotating queue of all segments that can have other machines. Segments at the front are preferred.
#[derive(Debug, Default)]
pub(super) struct SegmentQueue {
    segments: Vec<Segment>,
    /// The segments on which a datagram from another machine was received.
    inhabited: FlatSet<Segment>,
}

impl SegmentQueue {
    /// Replaces the set of segments. New ones join the back of the queue.
    pub(super) fn set(&mut self, all: &[Segment]) {
        self.segments.retain(|segment| all.contains(segment));
        for segment in all {
            if !self.segments.contains(segment) {
                self.inhabited.remove(segment);
                self.segments.push(*segment);
            }
        }
    }

    /// Records a datagram from another machine, which exempts the segment from rotation.
    pub(super) fn on_received(&mut self, segment: Segment) {
        self.inhabited.insert(segment);
    }

    /// Moves the `running` segments to the back of the queue, except those with other machines.
    pub(super) fn end_turn(&mut self, running: &[Segment]) {
        let SegmentQueue { segments, inhabited } = self;
        segments.sort_by_key(|segment| running.contains(segment) && !inhabited.contains(segment));
    }

    /// Returns the segments on which mDNS should run. Interfaces with a gateway come first, then connected
    /// ones; ties go to segments with other machines, and then to the front of the queue. `uses` tells for
    /// each interface index whether that interface has a gateway or is connected.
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
