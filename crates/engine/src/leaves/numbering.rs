//! Passes the [`Source`]s of a leaf's readings over a link. Most readings have the number after that of the
//! reading before, so the leaf leaves their sources out, and the hub counts along. It does no I/O.

use warren_model::{cursor::Author, provenance::Source};
use warren_rooms::BridgedMessage;

/// The state of one link's readings, at either end.
#[derive(Default)]
pub(super) struct Numbering {
    /// The source of a reading that states none. A leaf of 0.7 never states one, so the run stays 0.
    next: Source,
    /// At the hub: whether a gap has come since the latest reading.
    follows_gap: bool,
}

impl Numbering {
    /// At a leaf, removes the source of a message if the hub can infer it.
    pub(super) fn abridge(&mut self, message: &mut BridgedMessage) {
        if message.is_reading() {
            let source = message.source.unwrap_or_default();
            message.source = (source != self.next).then_some(source);
            self.next = after(source);
        }
    }

    /// At a hub, sets the source of a message from `leaf`. `stored_before` looks up the number of the latest
    /// reading that an earlier link has brought in the same run.
    pub(super) fn complete(
        &mut self,
        message: &mut BridgedMessage,
        leaf: Author,
        stored_before: &dyn Fn(Source) -> Option<u32>,
    ) {
        let stated = message.source.take();
        if !message.is_reading() {
            self.follows_gap |= message.lost.is_some();
            return;
        }
        let source = stated.unwrap_or(self.next);
        let bound = source.bound_to(leaf);
        // A leaf sends its readings in order, and reports any loss. So the numbers in between are those of the
        // commands in its log.
        let first = if std::mem::take(&mut self.follows_gap) {
            source.number
        } else if source.run == self.next.run {
            self.next.number
        } else {
            stored_before(bound).map_or(source.number, |number| number.saturating_add(1))
        };
        self.next = after(source);
        if source.run != 0 {
            message.source = Some(Source { skipped: source.number.saturating_sub(first), ..bound });
        }
    }
}

/// Returns the source that follows another. Messages without a number all have the same.
fn after(source: Source) -> Source {
    let number = if source.run == 0 { 0 } else { source.number.saturating_add(1) };
    Source { number, skipped: 0, ..source }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hub_infers_each_source_and_skips_no_number_of_a_gap() {
        let mut random = fastrand::Rng::with_seed(1);
        let mut at_leaf = Numbering::default();
        let mut at_hub = Numbering::default();
        let mut source = Source { run: 1, ..Source::default() };
        let mut stated_count = 0;
        for _ in 0..1000 {
            let mut skipped = 0;
            match random.u8(..20) {
                0 => source = Source { run: random.u64(1..), ..Source::default() },
                1 if source.number > 0 => {
                    skipped = random.u32(1..4);
                    source.number += skipped;
                }
                2 => {
                    source.number += 2;
                    at_hub.complete(&mut BridgedMessage::gap(2, 0), 8, &|_| None);
                }
                _ => {}
            }
            let mut message = BridgedMessage { source: Some(source), ..BridgedMessage::default() };
            at_leaf.abridge(&mut message);
            stated_count += usize::from(message.source.is_some());
            at_hub.complete(&mut message, 8, &|_| None);
            assert_eq!(message.source, Some(Source { skipped, ..source.bound_to(8) }));
            source.number += 1;
        }
        assert!(stated_count < 200, "{stated_count}");
    }
}
