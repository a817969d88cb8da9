//! Reads parts of a room's log again for the MQTT server, whose sessions can be far behind the server itself.
//! The server requests a range of offsets, and gets one page at a time.
//!
//! A page has a hole if it covers offsets for which it has no message.

use crate::{
    base::model::Room,
    engine::{
        api::{
            WholeEnvelope,
            log_page::{LogPage, LogRequest},
        },
        rooms::{
            history::{
                Entry,
                query::{Found, Query},
            },
            service::{presentation::presented_batch, shared::Shared},
        },
    },
};

/// Bytes of messages after which a page ends. The server has one page at a time, and a session's queue takes
/// about as much.
const PAGE_BYTES: usize = 64 * 1024;

/// Starts the query for the page that the server has asked for, if there is one.
pub(super) fn start_query(shared: &mut Shared) {
    if let Some(request) = shared.membership.event_bus().take_log_request() {
        let room = request.room.clone();
        let query = Query::FromOffset(request.offsets.start);
        shared
            .log
            .query(&room, query, move |_, found, rooms| answer_log_request(&request, &found, &rooms.shared));
    }
}

/// Answers a request with the entries that its query has found. The page covers at least one offset.
fn answer_log_request(request: &LogRequest, found: &Found, shared: &Shared) {
    let wanted = &request.offsets;
    let mut page = LogPage { envelopes: Vec::new(), offsets: wanted.start..wanted.start, has_hole: false };
    let mut has_more = found.continues_at.is_some();
    let mut bytes = 0;
    for entry in found.entries.iter().filter(|entry| entry.offsets().end > wanted.start) {
        let offsets = entry.offsets();
        if offsets.start >= wanted.end || bytes >= PAGE_BYTES {
            has_more = offsets.start < wanted.end;
            break;
        }
        let envelope = decode_envelope(&request.room, entry, shared);
        page.has_hole |= offsets.start > page.offsets.end || envelope.is_none();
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
    // The server may have stopped meanwhile.
    let _ = request.answer.try_send(page);
}

/// Decodes a stored entry for the server. Returns `None` if the entry has no offset or no message to show.
fn decode_envelope(room: &Room, entry: &Entry, shared: &Shared) -> Option<WholeEnvelope> {
    let (offset, origin) = entry.offset?;
    let batch = presented_batch(room, entry, origin, shared)?;
    Some(WholeEnvelope {
        rank: batch.standing.rank,
        position: None,
        offsets: entry.offsets(),
        age: shared.log.age_of(room, &batch, &shared.clocks),
        is_earlier: batch.is_earlier(),
        is_outdated: batch.is_outdated(offset),
        message: *batch.message?,
    })
}
