//! A reader's way through the retained values of a room. Pure.

use crate::base::model::{MessageId, Timestamp};

/// Where to read on in the retained values: behind the entry with this time and ID.
pub(crate) type Bookmark = (Timestamp, MessageId);

/// A reader's way through the retained values of a room, in passes. The first pass has all that the history had when it began,
/// and each later one those that have come since. The numbers are serials of the history.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Walk {
    /// `None`: between passes.
    pub(crate) bookmark: Option<Bookmark>,
    /// Where the previous pass began. `None`: there was none.
    pub(crate) from: Option<u32>,
    pub(crate) until: u32,
}

impl Walk {
    /// Begins a pass, unless one is under way. Returns where to read on.
    pub(crate) fn begin(&mut self, serial: u32) -> Bookmark {
        if self.bookmark.is_none() {
            self.until = serial;
        }
        *self.bookmark.get_or_insert_default()
    }

    /// Whether the value of a serial is for this pass, if the next one gets the serial `next`.
    pub(crate) fn has(&self, serial: u32, next: u32) -> bool {
        !is_among(serial, self.until, next) && !self.had(serial, next)
    }

    /// Whether it was for an earlier pass.
    pub(crate) fn had(&self, serial: u32, next: u32) -> bool {
        self.from.is_some_and(|from| !is_among(serial, from, next))
    }
}

/// Serials wrap around.
fn is_among(serial: u32, from: u32, until: u32) -> bool {
    serial.wrapping_sub(from) < until.wrapping_sub(from)
}
