//! The ranges of a hub's log that contain *late* commands: messages for leaves that arrived after later
//! messages of their authors. A leaf cannot tell a late command from a new one, so the hub must not pass it
//! on. The ledger stores the ranges.
//!
//! A *leaf* is a device that reaches a room only through one member, its *hub*. An *offset* is a position in
//! a room's *log*, which has the room's messages in the order of their delivery. The *ledger* is the room's
//! record of which messages have arrived.

/// Maximum number of ranges, at about 10 bytes each. One restore or one split of the network adds a few.
/// Beyond this number the oldest range is forgotten, so a leaf that has been away since then is sent its late
/// commands after all.
const MAX_SPANS: usize = 256;

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct LateCommands {
    /// The ranges, in the order of the log.
    #[prost(message, repeated, tag = "1")]
    spans: Vec<Span>,
    /// Whether the last range may still grow, because no timely command has come since.
    #[prost(bool, tag = "2")]
    is_open: bool,
}

/// A range of offsets in which all commands are late, except those with the retain flag.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Span {
    #[prost(uint64, tag = "1")]
    start: u64,
    #[prost(uint64, tag = "2")]
    end: u64,
}

impl LateCommands {
    /// Records the offsets of an envelope with late commands.
    pub(crate) fn on_late(&mut self, start: u64, end: u64) {
        match self.spans.last_mut() {
            Some(last) if self.is_open => last.end = end,
            _ => self.spans.push(Span { start, end }),
        }
        self.is_open = true;
        if self.spans.len() > MAX_SPANS {
            self.spans.remove(0);
        }
    }

    /// Records a timely command, which closes the last range.
    pub(crate) fn on_timely(&mut self) {
        self.is_open = false;
    }

    /// Returns the end of the range that contains `offset`, or `None` if the commands there are not late.
    pub(crate) fn end_of_span(&self, offset: u64) -> Option<u64> {
        let span = self.spans.iter().find(|span| (span.start..span.end).contains(&offset))?;
        Some(span.end)
    }
}
