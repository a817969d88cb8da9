//! Reads parts of a room's log again for the MQTT server, whose sessions can be far behind the server itself.
//! The server requests a range of offsets, and gets one page at a time.
//!
//! A page has a hole if it covers offsets for which the history has no message. So a page waits while lost
//! messages may be back in a moment.

use std::ops::Range;

use warren_history::{Entry, Found, Query, Wanted};
use warren_model::{
    Room,
    cursor::Step,
    event::{Audience, WholeEnvelope},
};

use crate::{
    error::RoomError,
    log_page::{LogPage, LogRequest, Repairs},
    service::{Rooms, presentation::presented_batch, repair::resumed_reader_awaits_repair, shared::Shared},
};

/// Bytes of messages after which a page ends. The server has one page at a time, and a session's queue takes
/// about as much.
const PAGE_BYTES: usize = 64 * 1024;

impl Rooms {
    /// Answers the server with the page at the beginning of the requested offsets.
    pub fn log_page(
        &mut self,
        room: &Room,
        request: LogRequest,
        respond: impl FnOnce(Result<LogPage, RoomError>) + Send + 'static,
    ) {
        self.query_log_page(room, request, respond);
        self.route_answers();
    }

    fn query_log_page(
        &mut self,
        room: &Room,
        request: LogRequest,
        respond: impl FnOnce(Result<LogPage, RoomError>) + Send + 'static,
    ) {
        let wanted =
            request.patterns.clone().map(|patterns| Wanted::Subjects { patterns, has_attachments: false });
        let shortcuts = self.shared.shortcuts(room, wanted);
        let repair_count = self.shared.log.logged(room).map_or(0, |state| state.repair_count);
        let from = request.offsets.start;
        self.shared.log.query_with(
            room,
            Query::FromOffset(from),
            shortcuts,
            Box::new(move |room, found, rooms| {
                // The query itself may have met damage.
                if !resumed_reader_awaits_repair(room, from, &rooms.shared) {
                    return respond(Ok(page_of(room, request.offsets, &found, repair_count, &rooms.shared)));
                }
                let key = room.clone();
                let retry = move |rooms: &mut Rooms| rooms.query_log_page(&key, request, respond);
                rooms.readers.log_request = Some((room.clone(), from, Box::new(retry)));
            }),
        );
    }
}

/// Builds a page from the entries that its query has found. The page covers at least one offset.
fn page_of(room: &Room, wanted: Range<u64>, found: &Found, repair_count: u32, shared: &Shared) -> LogPage {
    let repairs = Repairs { offsets: shared.log.reordered_offsets(room), count: repair_count };
    // Among repaired messages, the wanted ones may have moved to other offsets.
    let has_hole = repairs.offsets.contains(&wanted.start);
    let mut page = LogPage { envelopes: Vec::new(), offsets: wanted.start..wanted.start, has_hole, repairs };
    let mut has_more = found.continues_at.is_some();
    let mut bytes = 0;
    for entry in found.entries.iter().filter(|entry| entry.offsets().end > wanted.start) {
        let offsets = entry.offsets();
        if offsets.start >= wanted.end || bytes >= PAGE_BYTES {
            has_more = offsets.start < wanted.end;
            break;
        }
        let envelope = decode_envelope(room, entry, shared);
        page.has_hole |= offsets.start > page.offsets.end || (envelope.is_none() && !entry.is_stub());
        page.offsets.end = page.offsets.end.max(offsets.end);
        bytes += envelope.as_ref().map_or(0, |envelope| envelope.message.content.size());
        page.envelopes.extend(envelope);
    }
    // If the log has nothing more in the wanted range, the rest of the range is a hole. The same goes for a
    // page that would cover nothing, so that the server always advances.
    if (!has_more || page.offsets.is_empty()) && page.offsets.end < wanted.end {
        page.offsets.end = wanted.end;
        page.has_hole = true;
    }
    page
}

/// Decodes a stored entry for the server. Returns `None` if the entry has no offset or no message to show.
fn decode_envelope(room: &Room, entry: &Entry, shared: &Shared) -> Option<WholeEnvelope> {
    let (offset, origin) = entry.offset?;
    let batch = presented_batch(room, entry, origin, shared)?;
    Some(WholeEnvelope {
        rank: batch.standing.rank,
        winner_key: batch.winner_key(),
        position: Some(Step { position: entry.message_info().end, ..Step::default() }),
        offsets: entry.offsets(),
        age: shared.log.age_of(room, &batch, &shared.clocks),
        is_earlier: batch.is_earlier(),
        is_outdated: batch.is_outdated(offset),
        overtaken: Vec::new(),
        audience: Audience::All,
        message: *batch.message?,
    })
}
