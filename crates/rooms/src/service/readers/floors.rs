//! Records in the cursor of a reader that begins at a time how many messages each author had written by then.
//!
//! The history may drop those messages before the reader resumes, and then only their numbers are left.
//! Without the record, a gap would count them as lost.

use warren_history::{End, Entry, Ledger, MessageInfo};
use warren_model::limits::CLOCKS_AGREE;

use crate::start_point::StartPoint;

/// Gives the cursor a floor in each run that may matter to the reader, just after the last message from
/// before the reader's start. `entries` are the room's messages in memory.
pub(super) fn set_floors<'a>(
    start_point: &mut StartPoint,
    ledger: &Ledger,
    entries: impl DoubleEndedIterator<Item = &'a Entry>,
) {
    // A run that ended well before the start is never mistaken for a new one.
    let start = start_point.cursor.start;
    let runs = ledger.runs().filter(|run| run.end == End::Open || run.time.ahead(CLOCKS_AGREE) >= start);
    let mut partly_wanted = Vec::new();
    for run in runs {
        let head = run.head();
        let last = MessageInfo::of(&head, None);
        if !start_point.wants(&last) {
            start_point.cursor.set_floor(last.end);
        } else if !start_point.wants(&MessageInfo::first_of(&head)) {
            partly_wanted.push(run.id());
        }
    }
    for entry in entries.rev().filter(|entry| entry.offset.is_some()) {
        if partly_wanted.is_empty() {
            return;
        }
        let message = entry.message_info();
        // The ledger's runs are sorted by their IDs.
        if let Ok(at) = partly_wanted.binary_search(&entry.run())
            && !start_point.wants(&message)
        {
            start_point.cursor.set_floor(message.end);
            partly_wanted.remove(at);
        }
    }
}
