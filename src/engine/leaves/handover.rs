//! Hands commands to a leaf that has no history on disk.
//!
//! Such a leaf forgets at each start which commands it has had. If it has not acknowledged one, the hub cannot know whether
//! the command was carried out, so it reports a gap instead of sending the command again. To keep that rare, the hub sends
//! no command into a link that may be dead: it probes the leaf first.

use crate::engine::rooms::BridgedLine;

/// The commands that one answer to a probe releases. A backlog takes one round trip and one commit for so many, and a leaf
/// that restarts in the middle of a backlog loses about as many.
pub(super) const COMMANDS_PER_PROBE: usize = 64;

#[derive(Default)]
pub(super) struct Handover {
    /// The offset up to which commands may be sent.
    released: u64,
    /// A probe is on its way.
    is_probing: bool,
}

impl Handover {
    /// Returns whether a line has to wait for the answer to a probe. Retained messages and gaps may come twice.
    pub(super) fn holds(&self, line: &BridgedLine) -> bool {
        !line.is_retained && line.lost.is_none() && line.end > self.released
    }

    /// Returns whether a probe has to be sent, so that the next line can follow.
    pub(super) fn begin_probe(&mut self, next: &BridgedLine) -> bool {
        let is_due = !self.is_probing && self.holds(next);
        self.is_probing |= is_due;
        is_due
    }

    pub(super) fn is_probing(&self) -> bool {
        self.is_probing
    }

    /// Ends the probe, and lets the commands before an offset pass.
    pub(super) fn release(&mut self, offset: u64) {
        self.released = offset;
        self.is_probing = false;
    }
}
