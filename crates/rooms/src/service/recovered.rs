//! Adds the messages to the log that gossip has not delivered directly: those from a neighbour's history, and
//! the [replacements](warren_model::links) of edited or deleted messages.

use std::{sync::Arc, time::Duration};

use libp2p::PeerId;
use warren_base::logs;
use warren_gossip::internal::{limits::PUBLISH_PATIENCE, message_id};
use warren_history::Entry;
use warren_model::{
    Room,
    batch::{Batch, Origin},
    envelope::Header,
    event::Event,
    metrics::Recall,
};

use super::{Context, clocks::Clocks, room_log::LoggedRoom, shared::Shared};
use crate::limits::HISTORY_YOUNG;

/// How far behind the node's time may be if it was taken from a neighbour's message. Such a message can wait
/// so long for this node after it got its timestamp.
const BORROWED_TIME_LAG: Duration = PUBLISH_PATIENCE;

/// Time for which the report of an age may have travelled. So the earlier start of a node may have had a message
/// that seems to be from the first moments of this one. The bound is fixed, since an exchange can pause for long.
const TRAVEL_TIME: Duration = Duration::from_secs(2);

/// How a message was fetched.
#[derive(Clone, Copy, Default)]
pub(super) struct Fetch {
    /// Whether the neighbour that sent the message is its author.
    pub(super) is_from_author: bool,
    /// Whether gossip has already delivered the message, perhaps before this node left the room and came
    /// back.
    pub(super) was_live: bool,
    /// Whether no earlier start of this node has had the message: the disk would know, or the message is still
    /// in its author's queue.
    pub(super) is_first_arrival: bool,
}

/// Stores a valid fetched message, and passes it on to be put in order. Returns whether it is new.
pub(super) fn accept_recovered(
    room: &Room,
    mut batch: Batch,
    entry: Entry,
    fetch: Fetch,
    shared: &mut Shared,
    cx: &mut Context<'_>,
) -> bool {
    let Some(state) = shared.log.logged(room) else { return false };
    let since_join = shared.clocks.now() - state.joined_at;
    let bytes = entry.size();
    // Without a number (run 0), only the record of gossip shows that readers have had the message.
    let was_shown =
        batch.place.run == 0 && batch.time >= shared.clocks.time().back(since_join) && fetch.was_live;
    if is_only_late(&batch, fetch, state, &shared.clocks) {
        batch.origin = Origin::Recovered;
    }
    let is_stored = shared.log.store_batch(room, &batch, entry, &shared.clocks);
    if is_stored {
        logs::trace!("missed {bytes} bytes");
    }
    let is_new = is_stored && !was_shown;
    if is_new {
        cx.metrics.recalled(Recall::Recovered);
    }
    shared.push_batch(room, batch, is_new, cx);
    is_stored
}

/// Whether a message's age says that it was written since this node joined and, unless it is of a series, within
/// [`HISTORY_YOUNG`].
fn seems_new(batch: &Batch, state: &LoggedRoom, clocks: &Clocks) -> bool {
    batch.written.age(clocks.steady()) <= max_live_age(batch, state, clocks)
}

fn max_live_age(batch: &Batch, state: &LoggedRoom, clocks: &Clocks) -> Duration {
    let since_join = clocks.now() - state.joined_at;
    if batch.is_of_series() { since_join } else { since_join.min(HISTORY_YOUNG) }
}

/// Gives the readers of only live messages a gap for an appended batch that is new by its exact age, but counts as
/// history because it could be a replay.
pub(super) fn report_if_withheld(room: &Room, batch: &Batch, shared: &Shared) {
    let Some(state) = shared.log.logged(room) else { return };
    if !batch.is_earlier() || !batch.written.is_exact || !seems_new(batch, state, &shared.clocks) {
        return;
    }
    let gap = Arc::new(Event::Gap {
        room: room.clone(),
        peer: Some(batch.author),
        nick: batch.nick.clone(),
        count: batch.messages,
        is_of_leaf: false,
    });
    shared.membership.event_bus().each_reader(&mut |feeds, queue| {
        let is_follower = feeds.iter().any(|feed| feed.is_follower() && feed.room == *room);
        if !is_follower && queue.skips_as_earlier(batch) {
            queue.push(&gap);
        }
    });
}

/// Whether a fetched message is delivered like a live one, and not as history.
///
/// It must [seem new](seems_new). A neighbour could claim any age for a replay, so one of three witnesses has to agree
/// with that age:
///
/// | Witness | Condition |
/// |---|---|
/// | The message's signed time | It lies in the same period by this node's clock |
/// | The author | It is that neighbour, and the age is exact |
/// | A live message of the author | Its timestamp fits the age, and the age is exact |
fn is_only_late(batch: &Batch, fetch: Fetch, state: &LoggedRoom, clocks: &Clocks) -> bool {
    if !seems_new(batch, state, clocks) {
        return false;
    }
    let since_join = clocks.now() - state.joined_at;
    let now = clocks.time();
    let mut earliest = now.back(max_live_age(batch, state, clocks));
    // A clock that was taken from a peer may be behind, and readers may have had the message before a restart.
    if clocks.hybrid().is_borrowed() && !batch.is_of_series() {
        earliest = earliest.max(now.back(since_join).ahead(BORROWED_TIME_LAG));
    }
    if (earliest.ms()..=now.ahead(HISTORY_YOUNG).ms()).contains(&batch.time.shown_ms(batch.lead)) {
        return true;
    }
    let follows_start =
        fetch.is_first_arrival || batch.written.age(clocks.steady()) + TRAVEL_TIME <= since_join;
    batch.written.is_exact && follows_start && (fetch.is_from_author || state.order.vouches_for(batch))
}

/// Applies the replacements that a valid correction carries.
pub(super) fn accept_replacements(room: &Room, header: &Header, shared: &mut Shared, cx: &mut Context<'_>) {
    for data in header.replacements() {
        accept_version(room, data, None, shared, cx);
    }
}

/// Validates and applies a version of a message. Returns `None` if the version is ignored. An invalid version
/// is no error, because members pass a correction on whatever it carries. Without a `supplier` that vouches
/// for the version, a borrowed key does not open it.
///
/// A replaced version keeps its number and its ID in the log, so it is neither fetched nor delivered again.
pub(super) fn accept_version(
    room: &Room,
    data: &[u8],
    supplier: Option<&PeerId>,
    shared: &mut Shared,
    cx: &mut Context<'_>,
) -> Option<()> {
    let (message, admission) = shared.membership.privacy().read_fetched(room, data, supplier).ok()?;
    let id = message_id(data);
    let author = message.author();
    let time = message.time();
    let header = message.header();
    let has_arrived_before = shared.log.has_received_before(room, &message, &id);
    // An unedited message that is new to this node is an ordinary message, and no version of anything.
    let is_new_original = !has_arrived_before && header.revision() == 0;
    if !message.may_have_versions() || is_new_original {
        return None;
    }
    let is_stored = shared.log.history().is_message(room, time, &id);
    if is_stored || shared.membership.moderation().denies(&author) {
        return None;
    }
    if !shared.membership.privacy().admitted(room, &author, admission.as_ref(), header.permission_time(time))
    {
        return None;
    }
    let envelope = message.verify_signature().ok()?;
    let mut entry = Entry::of(&envelope, id, data);
    entry.said = shared.clocks.date_by_time(entry.shown_ms());
    entry.arrived = shared.clocks.steady();
    let batch = entry.batch(envelope, Origin::Earlier);
    shared.log.replace(room, &batch, &entry, &shared.clocks);

    // Gossip must no longer pass on the versions that this one replaces.
    for other in shared.log.history().entries(room, time).take_while(|other| other.time == time) {
        if entry.replaces(other) {
            cx.mesh.withdraw(&other.id);
        }
    }
    if has_arrived_before {
        return Some(());
    }
    // No version of the message has arrived before, so readers get this one as the message itself.
    let is_within_rate = author == shared.membership.local()
        || shared.membership.moderation_mut().admit_within_rate(&author, 1, shared.clocks.now());
    if is_within_rate {
        accept_recovered(room, batch, entry, Fetch::default(), shared, cx);
    }
    Some(())
}
