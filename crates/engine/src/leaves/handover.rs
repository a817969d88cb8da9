//! Paces the commands that a hub sends to a leaf that has no history on disk.
//!
//! A *command* is a message from the hub to a leaf that is not retained. A diskless leaf forgets at each
//! start which commands it has received. If it has not acknowledged a command, the hub cannot know whether
//! the command was carried out, so the hub reports a gap instead of sending the command again. To keep that
//! rare, the hub sends no command into a link that may be dead: it probes the leaf first.

use warren_rooms::BridgedMessage;

/// Maximum number of commands that one answer to a probe releases. Each such batch takes one round trip and
/// one commit to the hub's history, and a leaf that restarts in the middle of a backlog loses about one
/// batch.
pub(super) const COMMANDS_PER_PROBE: usize = 64;

/// The state of probing on one link.
#[derive(Default)]
pub(super) struct Handover {
    /// The offset (position in the hub's log of the room's messages) up to which commands may be sent.
    released_offset: u64,
    /// Whether a probe is waiting for its answer.
    is_probing: bool,
}

impl Handover {
    /// Returns whether a message has to wait for the answer to a probe. Retained messages and gaps never
    /// wait, since they may be delivered twice.
    pub(super) fn must_wait(&self, message: &BridgedMessage) -> bool {
        !message.is_retained && message.lost.is_none() && message.end > self.released_offset
    }

    /// Starts a probe if the message `next` needs one and none is under way. Returns whether to send the
    /// probe.
    pub(super) fn begin_probe(&mut self, next: &BridgedMessage) -> bool {
        if self.is_probing || !self.must_wait(next) {
            return false;
        }
        self.is_probing = true;
        true
    }

    pub(super) fn is_probing(&self) -> bool {
        self.is_probing
    }

    /// Completes the probe, and releases the commands before `offset`.
    pub(super) fn release(&mut self, offset: u64) {
        self.released_offset = offset;
        self.is_probing = false;
    }
}
