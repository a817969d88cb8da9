//! Validates the messages that an exchange of histories has fetched from a neighbour, and gives the new ones
//! to the log. `Rooms` calls `validate_next_fetched` for one message at a time, so that a large history does
//! not block the node.
//!
//! Neighbours compare their histories either by time or by numbers. Only in the second case does the
//! neighbour report each message's age.

use std::cmp::Reverse;

use libp2p::PeerId;
use warren_base::logs;
use warren_gossip::internal::message_id;
use warren_history::{
    Ended, Entry, UnreadableMessage,
    limits::{GOSSIP_SPREAD_TIME, HISTORY_PER_TURN},
    numbers,
};
use warren_model::{
    MessageId, Room, Timestamp,
    batch::Origin,
    dating::{Dating, Steady, millis},
    envelope::{self, Envelope, Key, OpenError},
    features,
};
use warren_private::Source;

use super::{Intake, doubt::Doubt, validate_as_keeper};
use crate::{
    authors::AuthorRates,
    limits::HISTORY_YOUNG,
    service::{
        Context,
        recovered::{Fetch, accept_recovered, accept_version},
        repair::accept_if_lost,
        retaining,
        room_log::RoomLog,
        shared::Shared,
    },
};

/// A replacement that was found ahead, in a correction that has yet to be validated.
struct PreviewedReplacement {
    /// The timestamp of the message.
    time: Timestamp,
    revision: u8,
    data: Vec<u8>,
}

impl PreviewedReplacement {
    /// Returns the key by which replacements are applied: the earliest message first, and of one message the
    /// latest revision first.
    fn order(&self) -> (Timestamp, Reverse<u8>) {
        (self.time, Reverse(self.revision))
    }
}

/// A fetched message whose signature is valid.
struct Verified {
    envelope: Envelope,
    /// Whether the message counts only as the retained value of its subject, because it is too old for the
    /// history or has arrived before.
    is_retained_only: bool,
}

/// An exchange whose envelopes are validated one after the other.
pub(crate) struct Fetched {
    pub ended: Ended,
    /// How many envelopes have been validated so far.
    validated_count: usize,
    /// The latest timestamp among the envelopes. If the neighbour has more numbered messages to send, only
    /// the envelopes that were fetched by numbers count.
    pub latest: Timestamp,
    /// Whether any envelope was new to this node.
    pub(crate) has_news: bool,
    /// Whether an envelope that readers miss was newly found to be unreadable, or was refused.
    pub has_gap: bool,
    /// How much each author has sent within this exchange, for the rate limit.
    author_rates: AuthorRates,
    /// When each envelope was written, if the neighbour has reported its age.
    datings: Vec<Option<Dating>>,
    /// The milliseconds that have at least passed since the neighbour measured those ages.
    exchange_duration: Steady,
    /// Whether all envelopes are so recent that gossip is still spreading them.
    pub(crate) is_spreading: bool,
    /// How many envelopes were searched for replacements.
    previewed_count: usize,
    /// The replacements that [`preview`] has found, in reverse order: the last one is applied first.
    replacements: Vec<PreviewedReplacement>,
}

impl Fetched {
    /// Sorts the envelopes of an exchange by their timestamps.
    pub(crate) fn new(mut ended: Ended, shared: &Shared) -> Self {
        let room = &ended.room;
        let clocks = &shared.clocks;
        let encoded_ages = ended.by_numbers.iter().flat_map(|outcome| &outcome.datings);
        let mut reported_datings = encoded_ages.map(|age| numbers::decode_dating(*age, clocks.steady()));
        // Each item is a claimed timestamp, an envelope, and its reported dating if it has one.
        let mut sorted: Vec<_> = ended
            .envelopes
            .drain(..)
            .map(|data| (claimed_time(room, &data, shared), data, reported_datings.next()))
            .collect();
        sorted.sort_by_key(|(time, ..)| *time);
        let recent = clocks.time().back(GOSSIP_SPREAD_TIME);
        ended.envelopes.extend(sorted.iter_mut().map(|(_, data, _)| std::mem::take(data)));
        let latest = sorted.iter().rfind(|(.., dating)| dating.is_some() || !ended.has_more_by_numbers());
        Fetched {
            validated_count: 0,
            latest: latest.map_or_else(Timestamp::default, |(time, ..)| *time),
            has_news: false,
            has_gap: false,
            datings: sorted.iter().map(|(.., dating)| *dating).collect(),
            exchange_duration: match ended.by_numbers.as_ref().and_then(|outcome| outcome.answered_by) {
                Some(answered_by) => (clocks.steady() - answered_by).max(0),
                None => millis(clocks.now() - ended.began),
            },
            author_rates: AuthorRates::default(),
            is_spreading: sorted.first().is_some_and(|(time, ..)| *time >= recent),
            previewed_count: 0,
            replacements: Vec::new(),
            ended,
        }
    }

    /// Whether no envelope is left to validate.
    pub(crate) fn is_done(&self) -> bool {
        debug_assert_eq!(self.datings.len(), self.ended.envelopes.len());
        self.validated_count == self.ended.envelopes.len()
    }
}

impl Intake {
    /// Performs the next step of validating an exchange's envelopes. A step costs about one check of a
    /// signature.
    pub(crate) fn validate_next_fetched(
        &mut self,
        fetched: &mut Fetched,
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) {
        if features::HAS_EDITING {
            if preview(fetched, shared) {
                return;
            }
            if accept_previewed(fetched, shared, cx) {
                return;
            }
        }
        let at = fetched.validated_count;
        if features::HISTORY.is_built && accept_if_lost(&fetched.ended, at, fetched.datings[at], shared, cx) {
            fetched.validated_count += 1;
            return;
        }
        match self.accept_fetched(fetched, shared, cx) {
            Ok(is_new) => {
                fetched.has_news |= is_new;
                if is_new
                    && !fetched.ended.is_for_values
                    && fetched.latest >= shared.clocks.time().back(HISTORY_YOUNG)
                {
                    notify_gossip(fetched, shared, cx);
                }
                fetched.validated_count += 1;
            }
            Err(error) => {
                let ended = &mut fetched.ended;
                logs::info!("{} sent an invalid message for '{}': {error}", ended.peer, ended.room);
                // With this error, the neighbour is not asked again.
                ended.result = Err(std::io::ErrorKind::Unsupported.into());
                fetched.validated_count = ended.envelopes.len();
            }
        }
    }

    /// Validates the next message that a neighbour has sent, stores it and batches it. Returns whether it is
    /// new.
    ///
    /// # Errors
    /// The envelope is malformed or forged, so an honest peer would not have stored it.
    fn accept_fetched(
        &mut self,
        fetched: &mut Fetched,
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) -> Result<bool, OpenError> {
        let Fetched {
            ended: Ended { peer, room, began, envelopes, window, is_for_values, .. },
            author_rates,
            validated_count,
            datings,
            exchange_duration,
            has_gap,
            ..
        } = fetched;
        let data = &envelopes[*validated_count];
        let reported_dating = datings[*validated_count];
        let id = message_id(data);
        if shared.membership.privacy().is_keeper_of(room) {
            // This node is a keeper. A failure is not held against the neighbour: an honest member may have
            // messages under an earlier key.
            return Ok(validate_as_keeper(room, data, (id, Source::Neighbour), cx.stats, shared).is_ok());
        }

        // An early value comes again as a message, so its time decides nothing yet.
        let has_age = reported_dating.is_some() || *is_for_values;
        let opened = open_or_note(room, (id, data), peer, has_age, has_gap, shared, cx)?;
        let Some(Verified { envelope, is_retained_only }) = opened else { return Ok(false) };
        if retaining::is_refused_to_sender(&envelope, data.len(), shared) {
            return Ok(false);
        }
        let author = &envelope.author;
        accept_carried(&envelope, shared, cx);
        let is_within_rate = *author == shared.membership.local()
            || shared.membership.moderation().admit_fetched(
                author,
                (envelope.time, envelope.body.messages()),
                author_rates,
                *began,
            );
        let is_ignored = shared.membership.moderation().denies(author) || !is_within_rate;
        let mut entry = Entry::of(&envelope, id, data);
        let shown_ms = entry.shown_ms();
        entry.said = match reported_dating {
            Some(dating) => shared.clocks.date_by_age(dating, shown_ms, *exchange_duration),
            None => shared.clocks.date_by_time(shown_ms),
        };
        entry.arrived = shared.clocks.steady();
        entry.said.is_exact &= author == peer || !may_be_keeper(room, peer, shared);
        let endings = envelope.header.endings.clone();
        let batch = entry.batch(envelope, Origin::Earlier);
        if *is_for_values && !is_retained_only {
            return Ok(!is_ignored && shared.log.retain_early(room, batch, entry, shared.clocks.now()));
        }
        let doubt = if is_retained_only { None } else { Doubt::of(room, &entry, peer, window, shared) };
        let is_queued = doubt.is_some_and(Doubt::is_queued);
        // A message below the floor belongs to a part of the history of which this node no longer knows what
        // has arrived. It may have been delivered before, so it counts only as a retained value.
        if is_retained_only || (!is_queued && shared.log.is_below_floor(room, &entry, &shared.clocks)) {
            let is_new = !is_ignored && shared.log.append_retained(room, batch, entry, &shared.clocks, cx);
            if let Some(doubt) = doubt
                && !(is_new || is_ignored)
            {
                *has_gap |= doubt.report_refusal(room, peer, has_age, shared);
            }
            return Ok(is_new);
        }
        if is_ignored {
            shared.ignore(batch, room, cx);
            return Ok(false);
        }
        shared.log.push_goodbyes(room, &batch, &endings, &shared.clocks);
        let source = Fetch {
            is_from_author: batch.author == *peer,
            was_live: self.has_seen(&batch.author, batch.time),
            is_first_arrival: is_queued || shared.log.stores_before_acknowledging(),
        };
        Ok(accept_recovered(room, batch, entry, source, shared, cx))
    }
}

/// Whether a neighbour may be a keeper. A keeper cannot publish, so it must not pass a replay off as new either.
fn may_be_keeper(room: &Room, peer: &PeerId, shared: &Shared) -> bool {
    shared.membership.private().get(room).is_some_and(|access| {
        access.has_keeper() && !access.is_lasting_member(peer) && !access.is_listed_or_ephemeral(peer)
    })
}

/// Like [`open_fetched`], and keeps the record of unreadable messages. Sets `has_gap` if readers have a new gap.
/// Also returns `None` for an envelope that is unreadable or has no messages.
fn open_or_note(
    room: &Room,
    (id, data): (MessageId, &[u8]),
    peer: &PeerId,
    has_age: bool,
    has_gap: &mut bool,
    shared: &mut Shared,
    cx: &mut Context<'_>,
) -> Result<Option<Verified>, OpenError> {
    match open_fetched(room, (id, data), peer, has_age, shared, cx) {
        Ok(verified) => {
            note_readable(room, &id, shared);
            Ok(verified.filter(|verified| verified.envelope.body.is_said()))
        }
        // An honest neighbour may not recognise weak keys, or may read messages that this node cannot.
        Err(OpenError::WeakKey | OpenError::Version(_) | OpenError::Unreadable) => {
            *has_gap |= note_unreadable(room, (id, data), peer, has_age, shared);
            Ok(None)
        }
        Err(error) => {
            count_invalid(&error, cx);
            Err(error)
        }
    }
}

/// Records a fetched message that this node cannot read now. A later notice may bring the key. Returns whether
/// readers have a new gap.
fn note_unreadable(
    room: &Room,
    (id, data): (MessageId, &[u8]),
    peer: &PeerId,
    is_by_numbers: bool,
    shared: &mut Shared,
) -> bool {
    if !features::PRIVATE.is_built {
        return false;
    }
    if let Some(record) = shared.log.unreadable_mut(room) {
        record.awaits_notice = true;
    }
    let missed = missed_message(room, &id, data, shared);
    // A neighbour that compares by numbers does not repeat the message, since the next exchange continues
    // after it.
    if !is_by_numbers {
        store_unreadable_id(room, data, peer, shared);
    }
    let now = shared.clocks.now();
    missed.is_some_and(|message| shared.log.change_unreadable(room, now, &|record| record.add(message)))
}

/// Describes an unreadable message if it may be genuine: this node lacks its key, or the roster has forgotten
/// its author. Any other one is malformed or was written without permission, so readers miss nothing.
fn missed_message(room: &Room, id: &MessageId, data: &[u8], shared: &Shared) -> Option<UnreadableMessage> {
    let access = shared.membership.private().get(room)?;
    let time = claimed_time(room, data, shared);
    let has_unknown_key = access.has_unknown_key(data);
    // A borrowed key opens the message, although this neighbour cannot vouch for it.
    let (is_missed, may_be_retained) = match shared.membership.privacy().read(room, data, Source::Memory) {
        Ok((message, _)) if shared.log.has_received_before(room, &message, id) => return None,
        Ok((message, _)) => {
            (has_unknown_key || access.may_have_forgotten(&message.author(), time), message.is_retained())
        }
        Err(_) => (has_unknown_key, true),
    };
    is_missed.then(|| UnreadableMessage::new(id, time, may_be_retained, shared.clocks.steady()))
}

/// Records that a fetched message was readable, in case it was not so before.
fn note_readable(room: &Room, id: &MessageId, shared: &mut Shared) {
    let now = shared.clocks.now();
    if features::PRIVATE.is_built && shared.log.change_unreadable(room, now, &|record| record.remove(id)) {
        shared.compare_from_start(room);
    }
}

/// Decodes and verifies a fetched message. `has_age` is set if the neighbour has reported the message's age.
///
/// Returns `None` if the message is known or its time is out of range. If it is another version of a known
/// message, that version is applied first.
fn open_fetched(
    room: &Room,
    (id, data): (MessageId, &[u8]),
    peer: &PeerId,
    has_age: bool,
    shared: &mut Shared,
    cx: &mut Context<'_>,
) -> Result<Option<Verified>, OpenError> {
    let privacy = shared.membership.privacy();
    let history = shared.log.history();
    let (message, admission) = privacy.read_fetched(room, data, Some(peer))?;
    let author = message.author();
    let time = message.time();
    let header = message.header();
    let was_known = shared.log.has_received_before(room, &message, &id);
    if was_known {
        // A retained value that the history has dropped may come back.
        let is_dropped_value = message.is_retained()
            && (!history.is_retained_value(room, time, &id) || history.awaits_message(room, time, &id));
        if !is_dropped_value {
            if message.may_have_versions() && (!has_age || header.revision() > 0) {
                accept_version(room, data, Some(peer), shared, cx);
            }
            return Ok(None);
        }
    }
    // Only its number shows whether a message that is older than the history has arrived before.
    let since = match header.place.run {
        0 => history.since(shared.clocks.time()),
        _ => shared.log.compared_since(room, &shared.clocks),
    };
    let is_old = !has_age && time < since;
    let is_too_old = is_old && !message.is_retained();
    // A `run` of 0 means that the message has no number. Only such a message is dropped for a time in the
    // future.
    let is_too_new = header.place.run == 0 && shared.clocks.is_future(time);
    if is_too_old || is_too_new {
        cx.stats.stale = cx.stats.stale.wrapping_add(1);
        return Ok(None);
    }
    // In a private room, a member could encrypt another member's envelope again and again, each time with a
    // new ID.
    let is_reencrypted_copy =
        !was_known && privacy.is_confidential(room) && history.has_of(room, time, &author);
    if is_reencrypted_copy
        || !privacy.admitted(room, &author, admission.as_ref(), header.permission_time(time))
    {
        return Err(OpenError::Unreadable);
    }
    let envelope = message.verify_signature().map_err(|error| privacy.signature_error(room, error))?;
    Ok(Some(Verified { envelope, is_retained_only: is_old || was_known }))
}

/// Applies the replacements that a fetched correction carries. Its author vouches for them, whoever has sent it.
fn accept_carried(correction: &Envelope, shared: &mut Shared, cx: &mut Context<'_>) {
    for replacement in correction.header.replacements() {
        accept_version(&correction.room, replacement, Some(&correction.author), shared, cx);
    }
}

/// Counts a fetched message that is forged or malformed.
fn count_invalid(error: &OpenError, cx: &mut Context<'_>) {
    let counter = if *error == OpenError::Forged { &mut cx.stats.forged } else { &mut cx.stats.malformed };
    *counter = counter.wrapping_add(1);
}

/// Notifies gossip of the message that was just fetched, since a copy may still arrive there and has to be
/// forwarded.
fn notify_gossip(fetched: &Fetched, shared: &Shared, cx: &mut Context<'_>) {
    let Ended { room, peer, envelopes, .. } = &fetched.ended;
    let id = message_id(&envelopes[fetched.validated_count]);
    cx.mesh.on_overtaken(&id, shared.clocks.now());
    if fetched.is_spreading
        && let Some(topic) = shared.membership.topic_of(room)
    {
        cx.mesh.on_recovered(peer, topic, &id);
    }
}

/// Stores only the ID of an unreadable message, so that the neighbour does not send it again. A message whose
/// key may yet arrive is not recorded.
fn store_unreadable_id(room: &Room, data: &[u8], from: &PeerId, shared: &mut Shared) {
    let private_rooms = &shared.membership.privacy().private_rooms;
    if private_rooms.get(room).is_some_and(|access| !access.has_unknown_key(data))
        && let Some(time) = private_rooms.time_of(room, data)
        && !shared.clocks.is_future(time)
    {
        shared.log.store_unreadable(room, Key::new(from, time, message_id(data)), None, &shared.clocks);
    }
}

/// Looks ahead for replacements in the next envelopes of an exchange, so that a deleted text is not shown.
/// Keepers and the member page, which report no ages, send deleted messages along with their deletions.
/// Returns `false` if no envelope was left to search.
fn preview(fetched: &mut Fetched, shared: &Shared) -> bool {
    let Fetched { ended, previewed_count, datings, replacements, .. } = fetched;
    let without_age = (*previewed_count..datings.len()).filter(|at| datings[*at].is_none());
    let read = |data: &[u8]| {
        let (message, _) = shared.membership.privacy().read(&ended.room, data, Source::Memory).ok()?;
        Some(message)
    };
    let mut count = 0;
    for at in without_age.take(HISTORY_PER_TURN) {
        *previewed_count = at + 1;
        count += 1;
        let data = &ended.envelopes[at];
        let Some(outer) = read(data) else { continue };
        let header = outer.header();
        // The envelope is either a replacement itself, or a correction that carries replacements.
        let versions = if header.revision() > 0 { vec![&data[..]] } else { header.replacements() };
        for data in versions {
            let Some(message) = read(data) else { continue };
            let new = PreviewedReplacement {
                time: message.time(),
                revision: message.header().revision(),
                data: data.to_vec(),
            };
            let position = replacements.partition_point(|other| other.order() > new.order());
            replacements.insert(position, new);
        }
    }
    if count == 0 {
        *previewed_count = datings.len();
    }
    count > 0
}

/// Applies a previewed replacement, if one is due before the next envelope. Returns whether one was.
fn accept_previewed(fetched: &mut Fetched, shared: &mut Shared, cx: &mut Context<'_>) -> bool {
    let room = &fetched.ended.room;
    let next = &fetched.ended.envelopes[fetched.validated_count];
    let due = fetched.replacements.pop_if(|replacement| replacement.time <= claimed_time(room, next, shared));
    let Some(PreviewedReplacement { data, .. }) = due else { return false };
    // The ledger counts its changes, which shows whether the replacement was new.
    let changes = |log: &RoomLog| log.logged(room).map(|state| state.order.ledger.counts.changes);
    let before = changes(&shared.log);
    accept_version(room, &data, None, shared, cx);
    fetched.has_news |= changes(&shared.log) != before;
    true
}

/// Returns the timestamp that a message claims, without verifying it.
fn claimed_time(room: &Room, data: &[u8], shared: &Shared) -> Timestamp {
    let private_rooms = &shared.membership.privacy().private_rooms;
    if private_rooms.has(room) {
        private_rooms.time_of(room, data).unwrap_or_default()
    } else {
        envelope::time_of(data)
    }
}
