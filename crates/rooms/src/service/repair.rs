//! Accepts the messages that this node has fetched again because its disk has lost them, and makes readers wait for
//! them. `crates/history/src/database/losses.rs` decides which messages are lost, and where they belong.

use std::mem;

use warren_gossip::internal::message_id;
use warren_history::{
    Ended, Entry, Query, Want,
    limits::{HISTORY_FIRST, QUERY_BYTES},
};
use warren_model::{
    Room, Timestamp,
    batch::Origin,
    cursor::{SkippedRange, author_of},
    dating::{Dating, Steady},
    features,
};

use super::{
    Context,
    recovered::{Fetch, accept_recovered, accept_replacements},
    shared::Shared,
};
use crate::feed::Feed;

/// Gives the disk the envelope with the index `at` of an exchange, if that is a valid message which the disk has
/// lost. `dating` is its reported age. Returns whether the envelope needs no further validation.
pub(super) fn accept_if_lost(
    ended: &Ended,
    at: usize,
    dating: Option<Dating>,
    shared: &mut Shared,
    cx: &mut Context<'_>,
) -> bool {
    let Ended { room, peer, .. } = ended;
    let data = &ended.envelopes[at];
    let requested = ended.by_numbers.as_ref().map_or(&[][..], |outcome| &outcome.lost);
    // A neighbour that compares by time reports no ages, and sends whatever the disk lacks.
    let is_by_numbers = dating.is_some();
    let may_be_lost =
        if is_by_numbers { !requested.is_empty() } else { shared.log.wants_lost_messages(room) };
    if !may_be_lost {
        return false;
    }
    let privacy = shared.membership.privacy();
    let Ok((message, admission)) = privacy.read_fetched(room, data, Some(peer)) else { return false };
    let Some(place) = message.first_message_number() else { return false };
    let author = message.author();
    let run = (author_of(&author), place.run);
    let id = message_id(data);
    // The ledger may have dropped the run from memory, so only the request shows that the message is not new.
    let is_requested = |want: &Want| want.run == run && want.numbers.contains(&place.number);
    let has_arrived_before = if is_by_numbers {
        requested.iter().any(is_requested)
    } else {
        shared.log.has_received_before(room, &message, &id)
    };
    let permission_time = message.header().permission_time(message.time());
    if !has_arrived_before || !privacy.admitted(room, &author, admission.as_ref(), permission_time) {
        return false;
    }
    let Ok(envelope) = message.verify_signature() else { return false };
    if !envelope.body.is_said() {
        return false;
    }

    let now = shared.clocks.now();
    let mut entry = Entry::of(&envelope, id, data);
    let travel_ms = 0;
    entry.said = match dating {
        Some(dating) => shared.clocks.date_by_age(dating, entry.shown_ms(), travel_ms),
        None => shared.clocks.date_by_time(entry.shown_ms()),
    };
    entry.arrived = shared.clocks.steady();
    notify_late_readers(room, &entry, shared);
    // The lost message may be a deletion, whose original is back already.
    accept_replacements(room, &envelope.header, shared, cx);
    let batch = entry.batch(envelope, Origin::Earlier);
    shared.log.keep_for_members(room, &batch, &shared.membership, &shared.clocks);
    let record = shared.log.logged(room).and_then(|state| state.order.ledger.get(run));
    if shared.membership.moderation().denies(&author) {
        entry.data = None;
    } else if record.is_some_and(|record| place.number >= record.next_number) {
        // The message has never been in the log, since it waited for earlier ones.
        accept_recovered(room, batch, entry.clone(), Fetch::default(), shared, cx);
    }
    // The message may be an outdated value, so it is not retained here. The neighbour has left it out of this
    // exchange's values, and offers it in the next one if it is current.
    if is_by_numbers && entry.subject != 0 && shared.log.has_lost_values(room) {
        shared.exchanges.request(room, *peer, now);
    }
    shared.log.repair(room, entry, now);
    is_by_numbers
}

/// Makes the readers look for a repaired message that have got a gap for it, and want late messages.
fn notify_late_readers(room: &Room, entry: &Entry, shared: &Shared) {
    let Some(state) = shared.log.logged(room) else { return };
    shared.membership.event_bus().each_feed(room, &mut |feed| {
        if feed.cursor().skipped.find(entry.message_info().end).is_some() {
            feed.seeks_repaired = true;
            feed.bookmark.get_or_insert(state.order.ledger.counts.length);
        }
    });
}

/// Returns the query for the messages of a reader's gaps, if the disk may have repaired some since the last one.
pub(super) fn take_repaired_query(feed: &mut Feed, shared: &Shared) -> Option<Query> {
    if !features::HISTORY.is_built || !mem::take(&mut feed.seeks_repaired) || !shared.log.has_disk() {
        return None;
    }
    let mut wants = Vec::new();
    for SkippedRange { author, run, numbers, .. } in feed.cursor().skipped.gaps() {
        wants.push(Want {
            run: (*author, *run),
            numbers: numbers.clone(),
            only_chat: false,
            since: Steady::MIN,
        });
    }
    wants.sort_unstable_by_key(|want| (want.run, want.numbers.start));
    (!wants.is_empty()).then_some(Query::Messages {
        wants,
        after: Timestamp::default(),
        max_bytes: QUERY_BYTES,
    })
}

/// Takes a follower that has stopped among repaired messages back to the first of them, since its unread ones may lie
/// before its bookmark now. Its cursor skips the others. Returns whether the bookmark has moved.
pub(super) fn rewind(feed: &mut Feed, shared: &Shared) -> bool {
    let reordered = shared.log.reordered_offsets(&feed.room);
    let is_among_them = feed.bookmark.is_some_and(|at| reordered.start < at && at < reordered.end);
    let rewinds = !mem::replace(&mut feed.has_rewound, true) && feed.is_follower() && is_among_them;
    if rewinds {
        feed.bookmark = Some(reordered.start);
    }
    rewinds
}

/// Whether a follower that reads the past has to wait, because lost messages ahead of it may be back in a moment.
pub(super) fn awaits_repair(feed: &Feed, shared: &Shared) -> bool {
    let offset = feed.bookmark.unwrap_or_default();
    match feed.start_point().filter(|start_point| !start_point.is_from_now) {
        Some(start_point) if start_point.is_resumed => {
            resumed_reader_awaits_repair(&feed.room, offset, shared)
        }
        Some(_) => is_repair_under_way(&feed.room, offset, shared),
        None => false,
    }
}

/// Whether a cursor or an MQTT session has to wait at `offset`. It would pass lost messages for good, so it also waits
/// for the first neighbour after a start.
pub(super) fn resumed_reader_awaits_repair(room: &Room, offset: u64, shared: &Shared) -> bool {
    let Some(state) = shared.log.logged(room) else { return false };
    let awaits_neighbour = !state.has_caught_up && shared.clocks.now() < state.joined_at + HISTORY_FIRST;
    is_repair_under_way(room, offset, shared) || (awaits_neighbour && shared.log.is_repairing(room, offset))
}

/// Whether this node is finding out what it has lost, or is asking a neighbour for messages from `offset` on.
fn is_repair_under_way(room: &Room, offset: u64, shared: &Shared) -> bool {
    shared.log.is_searching_for_losses(room)
        || (shared.exchanges.schedule.has_work(room) && shared.log.is_repairing(room, offset))
}
