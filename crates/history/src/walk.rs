//! Tracks a reader's progress through the retained messages of a room. The readers are the MQTT server, and
//! clients that follow a room with its retained messages.

use warren_model::{MessageId, Timestamp};

/// A position in the retained messages: after the entry with this time and ID.
pub(crate) type Bookmark = (Timestamp, MessageId);

/// An iteration over the retained messages of a room, in passes.
///
/// The first pass covers the messages that the history had when the pass began, and each later pass those
/// that have arrived since. The history numbers retained messages as they arrive, with a serial that wraps
/// around. A pass covers the serials `from..until`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Walk {
    /// Where the current pass continues. `None` between passes.
    pub bookmark: Option<Bookmark>,
    /// The serial at which the previous pass began. `None` during the first pass.
    pub from: Option<u32>,
    /// The serial at which the current pass began. Later messages are left for the next pass.
    pub until: u32,
    /// Whether the reader has got a gap for the retained messages that the node has lost, or had no space for.
    pub has_got_gap: bool,
}

impl Walk {
    /// Begins a pass, unless one is under way. `serial` is the history's next unused serial. Returns where to
    /// continue.
    pub fn begin(&mut self, serial: u32) -> Bookmark {
        if self.bookmark.is_none() {
            self.until = serial;
        }
        *self.bookmark.get_or_insert_default()
    }

    /// Whether the message with `serial` belongs to this pass. `next_serial` is the history's next unused serial.
    pub fn has(&self, serial: u32, next_serial: u32) -> bool {
        !is_in_range(serial, self.until, next_serial) && !self.was_in_earlier_pass(serial, next_serial)
    }

    /// Whether the message with `serial` belonged to an earlier pass.
    pub fn was_in_earlier_pass(&self, serial: u32, next_serial: u32) -> bool {
        self.from.is_some_and(|from| !is_in_range(serial, from, next_serial))
    }
}

/// Whether `serial` lies in `from..until`, where serials wrap around.
fn is_in_range(serial: u32, from: u32, until: u32) -> bool {
    serial.wrapping_sub(from) < until.wrapping_sub(from)
}
