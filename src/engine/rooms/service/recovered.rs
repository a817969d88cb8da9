//! Adds batches to the log that gossip has not delivered directly: messages from a neighbour's history, and
//! the [replacements](crate::base::model::links) of edited or deleted messages. The code that validates
//! received messages is the main caller.
//!
//! The ledger keeps the number of a message that is replaced. So an outdated version is never mistaken for a
//! new message. The history keeps that version's ID, so a neighbour that compares its history with this one
//! by time sends the version only once.

use std::time::Duration;

use libp2p::PeerId;

use super::{Context, shared::Shared};
use crate::{
    base::{
        logs,
        metrics::Recall,
        model::{
            Room, Timestamp,
            batch::{Batch, Origin},
            dating::Steady,
        },
    },
    engine::{
        limits::HISTORY_YOUNG,
        rooms::{
            envelope::Header,
            history::{Entry, limits::BORROWED_TIME_LAG},
        },
    },
    net::gossip::message_id,
};

/// How a message was fetched.
#[derive(Clone, Copy, Default)]
pub(super) struct Fetch {
    /// How long the exchange that brought the message has taken.
    pub(super) exchange_duration: Steady,
    /// Whether the neighbour that sent the message is its author.
    pub(super) is_from_author: bool,
    /// Whether gossip has already delivered the message, perhaps before this node left the room and came
    /// back.
    pub(super) was_live: bool,
}

/// Stores a valid fetched message, and gives its batch to the ordering stage, which holds a message until its
/// author's earlier messages have arrived. Returns whether the message is new.
pub(super) fn accept_recovered(
    room: &Room,
    mut batch: Batch,
    entry: Entry,
    Fetch { exchange_duration, is_from_author, was_live }: Fetch,
    shared: &mut Shared,
    cx: &mut Context<'_>,
) -> bool {
    let Some(state) = shared.log.logged(room) else { return false };
    let since_join = shared.clocks.now() - state.joined_at;
    let now = shared.clocks.time();
    let bytes = entry.size();
    // Run 0 means that the message has no number, so the ledger cannot tell whether it was delivered.
    let was_shown = batch.place.run == 0 && batch.time >= now.back(since_join) && was_live;
    // A message is young if it was written since this node joined, and at most `HISTORY_YOUNG` ago. The
    // second limit does not apply to a series.
    let max_young_age = if batch.is_of_series() { since_join } else { since_join.min(HISTORY_YOUNG) };
    let is_young = |extra_age: Steady| batch.written.age(shared.clocks.steady() + extra_age) <= max_young_age;
    // A young message is delivered like a live one (`Origin::Recovered`), and not as history. A neighbour
    // could claim any age for a replay, so the age needs support. Either the author's timestamp fits this
    // node's clock. Or the age is exact, and the author itself has sent the message or one of its live
    // batches confirms the age (`vouches_for`).
    let is_young_by_timestamp = is_young(0) && is_only_late(&batch, since_join, now, shared);
    let is_age_supported = || is_from_author || state.order.vouches_for(&batch);
    let is_young_by_age = || batch.written.is_exact && is_young(exchange_duration) && is_age_supported();
    if is_young_by_timestamp || is_young_by_age() {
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

/// Applies the replacements that a valid correction carries.
pub(super) fn accept_replacements(room: &Room, header: &Header, shared: &mut Shared, cx: &mut Context<'_>) {
    for data in header.replacements() {
        accept_version(room, data, None, shared, cx);
    }
}

/// Validates and applies a version of a message. Returns `None` if the version is ignored. An invalid version
/// is no error, because members pass a correction on whatever it carries. Without a `supplier` that vouches
/// for the version, a borrowed key does not open it.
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
    let batch = Batch::of_entry(envelope, &entry, Origin::Earlier);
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

/// Whether a batch is merely late: its time shows that it was written a moment ago, and after this node
/// joined. For a series, any time since the join counts. `since_join` is how long this node has been in the
/// room.
fn is_only_late(batch: &Batch, since_join: Duration, now: Timestamp, shared: &Shared) -> bool {
    let since = if batch.is_of_series() {
        now.back(since_join)
    } else {
        now.back(HISTORY_YOUNG).max(latest_join_time(since_join, shared))
    };
    (since.ms()..=now.ahead(HISTORY_YOUNG).ms()).contains(&batch.time.shown_ms(batch.lead))
}

/// Returns the latest timestamp at which this node may have joined a room that it has been in for
/// `since_join`. The node may have shown earlier messages before its restart.
fn latest_join_time(since_join: Duration, shared: &Shared) -> Timestamp {
    // A node that has taken its time from a peer may be a little behind.
    let lag = if shared.clocks.hybrid().is_borrowed() { BORROWED_TIME_LAG } else { Duration::ZERO };
    shared.clocks.time().back(since_join).ahead(lag)
}
