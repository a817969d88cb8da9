//! Makes each message that crosses a link count once, by its [`Source`].
//!
//! Every node records the sources of the envelopes that it appends to a log. The end of a link drops a
//! message that its record has. But a restored hub may publish a reading again before it has met the members
//! that have it. Those then store both copies, and show only the first. A reader's cursor has a record of its own,
//! for a node that has forgotten the first copy.

use std::time::Duration;

use warren_history::Hour;
use warren_model::{
    Content, Message, Room,
    batch::{Batch, Crossing},
    cursor::SourceRange,
    dating::{Steady, millis},
    leaf,
    provenance::{Epoch, Provenance, Source},
};

use super::shared::Shared;

/// The shortest time for which a silent run is remembered, even with a shorter `--keep`. By default, other
/// nodes keep its messages that long, and can send them again.
const MIN_RUN_MEMORY: Duration = Duration::from_hours(7 * 24);

/// Records the sources of a batch that the log has just appended.
pub(super) fn record(room: &Room, batch: &Batch, shared: &mut Shared) {
    // Only private rooms have hubs, and a stranger must not be able to fill the record.
    if let Some(provenance) = Provenance::of(batch)
        && shared.membership.is_private(room)
    {
        insert(room, &provenance.sources(batch), provenance.epoch, shared);
    }
}

/// Records sources, which are bound to the author of their envelope.
pub(super) fn insert(room: &Room, sources: &[Source], epoch: Epoch, shared: &mut Shared) {
    let hour_of = |time: Steady| (time.max(0) / millis(Duration::from_hours(1))) as Hour;
    let now = shared.clocks.steady();
    let expired = now.saturating_sub(millis(shared.log.keep().age.max(MIN_RUN_MEMORY)));
    let Some(ledger) = shared.log.ledger_mut(room) else { return };
    for source in sources {
        ledger.leaf_links.sources.insert(*source, epoch, hour_of(now), hour_of(expired));
    }
}

/// Gives the messages of a batch their crossings, and the IDs of their sources, which are the same in all copies.
pub(super) fn identify(room: &Room, batch: &mut Batch, shared: &Shared) -> Option<()> {
    let provenance = Provenance::of(batch)?;
    let epoch = provenance.epoch;
    let sources = provenance.sources(batch);
    let known = &shared.log.leaf_links(room)?.sources;
    batch.crossings.clear();
    for (index, source) in (0..).zip(&sources) {
        let first = known.first_number(*source, epoch);
        let range =
            SourceRange { run: source.run, epoch, first, last: source.number, last_run: source.last_run };
        let source = (source.run != 0).then_some(range);
        batch.crossings.push(Crossing { index, source, is_overtaken: false });
    }
    let message = batch.message.as_mut()?;
    // Edits and large payloads refer to the ID of the envelope.
    if message.content.is_chat() || message.content.data()?.is_large() {
        return None;
    }
    let mut ids = Vec::new();
    for (index, source) in sources.into_iter().enumerate() {
        ids.push(if source.run == 0 { message.id_of(index) } else { source.message_id() });
    }
    message.id = *ids.first()?;
    message.ids = Some(ids.into());
    Some(())
}

/// Marks the crossings of a batch that has just arrived if their messages fill an earlier gap.
pub(super) fn mark_overtaken(room: &Room, batch: &mut Batch, shared: &Shared) {
    for crossing in &mut batch.crossings {
        if let Some((range, links)) = crossing.source.zip(shared.log.leaf_links(room)) {
            let source = Source { run: range.run, number: range.last, skipped: 0, last_run: range.last_run };
            crossing.is_overtaken = links.sources.has_overtaken(source, range.epoch);
        }
    }
}

/// Removes from a batch the messages that another envelope has brought before. The batch keeps its numbers.
pub(super) fn hide(room: &Room, batch: &mut Batch, shared: &Shared) -> Option<()> {
    let provenance = Provenance::of(batch)?;
    let known = &shared.log.leaf_links(room)?.sources;
    let is_first = |source| known.first_epoch(source).is_none_or(|epoch| epoch == provenance.epoch);
    let is_shown: Vec<bool> = provenance.sources(batch).into_iter().map(is_first).collect();
    if !is_shown.contains(&false) {
        return None;
    }
    batch.crossings.retain(|crossing| is_shown.get(crossing.index as usize) == Some(&true));
    let mut message = batch.message.take()?;
    let mut records = Vec::new();
    let mut ids = Vec::new();
    let mut taken_ms = Vec::new();
    for (index, value) in message.content.batch()?.values().enumerate() {
        if is_shown.get(index) == Some(&true) {
            value.write(&mut records);
            ids.push(message.id_of(index));
            taken_ms.extend(message.taken_ms.as_ref().and_then(|all| all.get(index).copied()));
        }
    }
    if let Content::Data(data) = &mut message.content {
        data.bytes = records;
    }
    message.id = *ids.first()?;
    message.ids = Some(ids.into());
    message.taken_ms = Some(taken_ms.into());
    batch.message = Some(message);
    Some(())
}

/// Removes a setting that a leaf has returned to its restored hub, if another value has won. Readers have had the
/// original from a member, or a gap for the restore, and must not go back to it.
pub(super) fn hide_outdated_setting(room: &Room, batch: &mut Batch, shared: &Shared) {
    // At a hub and its members, only a returned setting is for leaves and has also crossed a link.
    let is_returned = |message: &Message| {
        message.taken_ms.is_some()
            && message.content.data().is_some_and(|data| leaf::is_downward(data.subject.as_str()))
    };
    if batch.standing.has_lost()
        && batch.message.as_deref().is_some_and(is_returned)
        && shared.membership.leaf(room).is_none()
    {
        batch.message = None;
    }
}
