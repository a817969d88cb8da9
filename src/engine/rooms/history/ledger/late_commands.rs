//! The parts of a hub's log whose commands have come after later messages of their authors. A leaf cannot tell such a command
//! from a new one, so it must not get one.

/// The spans that are remembered, at about 10 bytes each. One restore or one split of the network takes a few. A leaf that is
/// away for longer than that gets the oldest late commands.
const SPANS: usize = 256;

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct LateCommands {
    /// In the order of the log.
    #[prost(message, repeated, tag = "1")]
    spans: Vec<Span>,
    /// No timely command has come since the last span, so that span may grow.
    #[prost(bool, tag = "2")]
    is_open: bool,
}

/// Offsets at which all unretained commands are late.
#[derive(Clone, Copy, PartialEq, prost::Message)]
struct Span {
    #[prost(uint64, tag = "1")]
    start: u64,
    #[prost(uint64, tag = "2")]
    end: u64,
}

impl LateCommands {
    /// Notes the offsets of an envelope with late commands.
    pub(crate) fn on_late(&mut self, start: u64, end: u64) {
        match self.spans.last_mut() {
            Some(last) if self.is_open => last.end = end,
            _ => self.spans.push(Span { start, end }),
        }
        self.is_open = true;
        if self.spans.len() > SPANS {
            self.spans.remove(0);
        }
    }

    pub(crate) fn on_timely(&mut self) {
        self.is_open = false;
    }

    /// If the commands at an offset are late, returns up to which offset that holds.
    pub(crate) fn end_of_span(&self, offset: u64) -> Option<u64> {
        let span = self.spans.iter().find(|span| (span.start..span.end).contains(&offset))?;
        Some(span.end)
    }
}
