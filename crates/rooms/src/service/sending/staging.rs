//! Publishes the messages that have crossed between a hub and a leaf, each exactly once. The sender is the
//! other end of such a link. A sender's mark is the position in the sender's log up to which this node has
//! its messages.
//!
//! The messages are first *staged*: they are sealed in envelopes, which are committed to the disk together
//! with the senders' marks, before the log or gossip gets them. After a crash before that commit nobody has
//! seen the envelopes, and the senders repeat the messages. After a later crash the same envelopes are
//! published again, and members recognise them by their numbers.
//!
//! The ledger's `leaf_links` hold the marks and the staged envelopes.

use async_channel::{Receiver, TryRecvError};
use libp2p::identity::Keypair;
use warren_gossip::internal::{message_id, spans::SequenceNumber};
use warren_history::{Moment, limits::HISTORY_PACE};
use warren_model::{
    Content, Data, Room, Timestamp, Version,
    batch::Origin,
    cursor::{Author, Mark},
    envelope::Body,
    features,
    large::Large,
    limits::TEXT_BYTES,
    provenance::Provenance,
    series::BATCH,
};

use super::{NO_CLIENT, Sending};
use crate::{
    answer::RoomAnswer,
    error::RoomError,
    service::{Context, bridged_message::BridgedMessage, publisher::SealedMessage, shared::Shared},
};

/// Maximum bytes of leaves' messages in one batch. With the envelope's own bytes, they fill a frame of 4 KiB.
const BRIDGED_BATCH_BYTES: usize = 3600;

/// Maximum bytes of a single record, the encoding of one message in a batch. It leaves 7 bytes of the
/// envelope's content for the batch's own subject and `series` field.
const BRIDGED_RECORD_BYTES: usize = TEXT_BYTES - 7;

/// Bytes that an envelope needs for the source of one message, and for the time at which it was first published.
const PROVENANCE_BYTES: usize = 9;

/// Further bytes for a source whose run is not that of the message before.
const RUN_BYTES: usize = 12;

/// A received message under its subject in the room, and when it was written, in milliseconds since 1970.
pub type Arrival = (BridgedMessage, u64);

/// How far this node has received a sender's messages. It is stored together with those messages.
pub struct Progress {
    pub peer: Author,
    pub mark: Mark,
    /// The positions in the hub's log just after the large payloads that the leaf lacks.
    pub missed: Vec<u64>,
    /// The number of gaps that this node has stored from the sender.
    pub gaps: u32,
}

/// The result of staging some messages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Published,
    /// The messages were not published, and their senders have to repeat them.
    Dropped,
}

/// The envelopes that are being committed, and the result of the latest commit.
#[derive(Default)]
pub(super) struct Staging {
    staged: Option<Staged>,
    outcome: Option<Outcome>,
}

/// Envelopes that wait for their commit. They have the next numbers of this node's run, so no other message
/// is sealed meanwhile.
struct Staged {
    room: Room,
    envelopes: Vec<(Body, SealedMessage)>,
    /// The room's name on the wire, which changes with the key.
    topic: Option<Room>,
    /// The senders' previous marks, which are restored if the commit fails.
    marks: Vec<Progress>,
    commit_result: Receiver<Result<RoomAnswer, RoomError>>,
}

impl Staging {
    pub(super) fn is_waiting(&self) -> bool {
        self.staged.is_some()
    }

    /// Whether the result of the commit has arrived.
    pub(super) fn is_due(&self) -> bool {
        self.staged.as_ref().is_some_and(|staged| !staged.commit_result.is_empty())
    }
}

impl Sending {
    /// Seals received messages, and begins to commit them with their senders' new marks.
    /// [`Self::poll_staged`] publishes them.
    pub(crate) fn stage(
        &mut self,
        room: &Room,
        messages: &[Arrival],
        mut marks: Vec<Progress>,
        shared: &mut Shared,
    ) {
        let (Some(envelopes), Some(ledger)) =
            (self.seal_ahead(room, messages, shared), shared.log.ledger_mut(room))
        else {
            return self.staging.with(|staging| staging.outcome = Some(Outcome::Dropped));
        };
        ledger.leaf_links.staged = envelopes.iter().map(|(_, sealed)| sealed.data.clone()).collect();
        // The ledger gets the new marks, and `marks` then has the previous ones.
        swap_marks(room, &mut marks, shared);
        let topic = shared.membership.wire_name(room);
        let commit_result = shared.log.commit_ledger_now(room, shared.clocks.now());
        self.staging.with(|staging| {
            staging.staged = Some(Staged { room: room.clone(), envelopes, topic, marks, commit_result })
        });
    }

    /// Records in the ledger of a room that was just joined which run of this node a crash has last cut
    /// short, and which run marks the latest restore of a backup. Messages may have been lost there, so hubs
    /// and leaves have to be sent a gap.
    pub(super) fn note_cuts(&mut self, room: &Room, shared: &mut Shared) {
        if !features::HISTORY.is_built {
            return;
        }
        let Some(ledger) = shared.log.ledger_mut(room) else { return };
        let now = Moment {
            steady: shared.clocks.steady(),
            time_ms: shared.clocks.time().ms(),
            length: ledger.counts.length,
            start: ledger.id,
        };
        if ledger.note_cuts(self.endings.latest_cut(room), self.endings.restore_run(room), Some(now))
            && !ledger.leaf_links.links.is_empty()
        {
            shared.log.schedule_ledger_commit(room, shared.clocks.now());
        }
    }

    pub(crate) fn key(&self) -> &Keypair {
        self.publisher.key()
    }

    pub(crate) fn take_outcome(&mut self) -> Option<Outcome> {
        self.staging.get_mut()?.outcome.take()
    }

    /// Seals envelopes with the run's next numbers. The run moves on only when they are published.
    fn seal_ahead(
        &mut self,
        room: &Room,
        mut messages: &[Arrival],
        shared: &mut Shared,
    ) -> Option<Vec<(Body, SealedMessage)>> {
        let mut envelopes: Vec<(Body, SealedMessage)> = Vec::new();
        let epoch = shared.log.logged(room)?.order.ledger.epoch();
        let is_leaf = shared.membership.leaf(room).is_some();
        while let Some((data, count)) = pack(equally_muted_prefix(room, messages, shared)) {
            let body = Body::Said(Content::Data(data));
            // A retained value has to exceed the version of its subject, which an envelope of this same call
            // may have raised.
            let earlier = envelopes.iter().rfind(|(other, _)| other.retained() == body.retained());
            let version_to_exceed: Version = match earlier {
                Some((_, sealed)) => sealed.header.version,
                None => shared.log.history().version(room, body.retained()),
            };
            let (publisher, mut target) = self.target(room, shared)?;
            target.version_to_exceed = version_to_exceed;
            target.taken_ms = messages[..count].iter().map(|(_, taken_ms)| *taken_ms).collect();
            let sources = Vec::from_iter(
                messages[..count].iter().map(|(message, _)| message.source.unwrap_or_default()),
            );
            let (first, _) = &messages[0];
            let voucher = if is_leaf { first.voucher.clone() } else { None };
            target.provenance = Provenance::encode_for(epoch, &sources, voucher);
            if !is_leaf {
                target.version = past_version(&messages[0], version_to_exceed);
            }
            let Ok(Some(sealed)) = publisher.seal(&mut target, &body, None) else { break };
            target.run.place = sealed.header.place.after(count as u32);
            envelopes.push((body, sealed));
            messages = &messages[count..];
        }
        // Set the run back to the first envelope's number, since nothing is published yet.
        let (_, first) = envelopes.first()?;
        self.runs.get_mut(room)?.place = first.header.place;
        // Messages are left over only if packing or sealing has failed.
        messages.is_empty().then_some(envelopes)
    }

    /// Publishes the staged envelopes if their commit has succeeded, or drops them if it has failed.
    pub(crate) fn poll_staged(&mut self, shared: &mut Shared, cx: &mut Context<'_>) -> Option<()> {
        let staged = &mut self.staging.get_mut()?.staged;
        let outcome = match staged.as_ref()?.commit_result.try_recv() {
            Err(TryRecvError::Empty) => return None,
            Ok(Ok(_)) => Outcome::Published,
            _ => Outcome::Dropped,
        };
        let Staged { ref room, envelopes, topic, mut marks, .. } = staged.take()?;
        self.staging.get_mut()?.outcome = Some(outcome);
        shared.log.ledger_mut(room)?.leaf_links.staged.clear();
        if outcome == Outcome::Dropped {
            swap_marks(room, &mut marks, shared);
            // A disk that hangs may still store the envelopes, so no other message may get their numbers.
            // Therefore this run ends, and the next message begins a new one.
            let run = self.runs.get_mut(room)?;
            self.endings.end(run.place, shared.clocks.steady());
            run.place = SequenceNumber::default();
            run.latest_time = Timestamp::default();
            return None;
        }
        // The room's name on the wire changes with its key. If it has changed since the envelopes were
        // sealed, gossip does not get them, and the neighbours fetch them from the history.
        let has_same_key = topic == shared.membership.wire_name(room);
        for (body, sealed) in envelopes {
            let (publisher, target) = self.target(room, shared)?;
            if !has_same_key || publisher.hand_over(&target, &sealed, &body, cx).is_err() {
                shared.compare_room(room, shared.clocks.now() + HISTORY_PACE);
            }
            self.on_sent(
                room,
                body,
                &sealed,
                (message_id(&sealed.data), Origin::Client(NO_CLIENT)),
                shared,
                cx,
            );
        }
        Some(())
    }

    /// Stops waiting for the staged envelopes of a room that is being left. They stay in the ledger, and are
    /// published at the next join.
    pub(super) fn abandon_staged(&mut self, room: &Room) {
        self.staging.with(|staging| {
            if staging.staged.take_if(|staged| staged.room == *room).is_some() {
                staging.outcome = Some(Outcome::Dropped);
            }
        });
    }

    /// Publishes the envelopes that were staged before a restart, or before the room was left.
    pub(crate) fn restore_staged(&mut self, room: &Room, shared: &mut Shared, cx: &mut Context<'_>) {
        if self.staging.get().is_none() || shared.membership.privacy().is_keyless(room) {
            return;
        }
        let staged = shared.log.ledger_mut(room).map(|ledger| std::mem::take(&mut ledger.leaf_links.staged));
        for data in staged.unwrap_or_default() {
            self.restore_envelope(room, &data, shared, cx);
        }
    }
}

/// Returns the version of a leaf's retained message, unless the message is the leaf's present value. The
/// message must not replace a later one that the members have, and that this hub has forgotten.
fn past_version((message, taken_ms): &Arrival, version_to_exceed: Version) -> Option<Version> {
    match &message.voucher {
        Some(voucher) => Some(Version(voucher.version)),
        None => message.is_replaced.then(|| version_to_exceed.next(Timestamp::from_ms(*taken_ms))),
    }
}

/// Swaps `marks` with the marks in the ledger.
pub(crate) fn swap_marks(room: &Room, marks: &mut [Progress], shared: &mut Shared) {
    for Progress { peer, mark, missed, gaps } in marks {
        if let Some(progress) =
            shared.log.ledger_mut(room).and_then(|ledger| ledger.leaf_links.get_mut(*peer))
        {
            progress.set_received(std::mem::replace(mark, progress.received()));
            std::mem::swap(missed, &mut progress.missed);
            std::mem::swap(gaps, &mut progress.stored_gaps);
        }
    }
}

/// Packs the first of `messages` into the data of one envelope. Also returns how many messages that holds.
fn pack(messages: &[Arrival]) -> Option<(Data, usize)> {
    let (first, _) = messages.first()?;
    let mut records = Vec::new();
    let mut count = 0;
    let mut header_bytes = 0;
    let mut previous_run = None;
    for (message, _) in messages.iter().take_while(|(message, _)| !message.is_single()) {
        // The first record only has to fit into an envelope. Further ones have to stay within a batch's size.
        let max_bytes = if count == 0 { BRIDGED_RECORD_BYTES } else { BRIDGED_BATCH_BYTES };
        if records.len() + message.value().size() + header_bytes > max_bytes {
            break;
        }
        message.value().write(&mut records);
        count += 1;
        let run = message.source.map(|source| source.run);
        header_bytes += PROVENANCE_BYTES + if run == previous_run { 0 } else { RUN_BYTES };
        previous_run = run;
    }
    let has_mqtt_metadata = first.qos.is_some() || !first.properties.is_empty();
    let is_batch = count > 1 || (count == 1 && has_mqtt_metadata);
    if is_batch {
        // The values travel as records in one message with the reserved subject `BATCH`. A `series` of one
        // byte marks a batch that is not among the numbered messages of an MQTT server.
        return Some((Data { series: vec![0], ..Data::new(BATCH.parse().ok()?, records, false) }, count));
    }
    let bytes = Large::decode(&first.large).map_or_else(|| first.bytes.clone(), |large| large.to_bytes());
    let mut data = Data::new(first.subject.parse().ok()?, bytes, first.is_retained);
    if has_mqtt_metadata && first.value().size() + first.large.len() <= TEXT_BYTES {
        // The field `series` also carries the MQTT quality of service and properties.
        data.series = first.value().unnumbered_series();
    }
    Some((data, 1))
}

/// Returns the longest prefix of `messages` in which all messages or none are of muted leaves. Frontends hide
/// only whole envelopes.
fn equally_muted_prefix<'a>(room: &Room, messages: &'a [Arrival], shared: &Shared) -> &'a [Arrival] {
    let is_muted =
        |(message, _): &Arrival| shared.membership.moderation().is_of_muted_leaf(room, &message.subject);
    messages.chunk_by(|one, next| is_muted(one) == is_muted(next)).next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retained_value_keeps_what_mqtt_has_given_it() {
        let message = BridgedMessage {
            subject: "attic/t".into(),
            bytes: b"7".into(),
            is_retained: true,
            qos: Some(2),
            properties: vec![1, 1],
            ..BridgedMessage::default()
        };
        let (data, _) = pack(&[(message.clone(), 0)]).expect("an envelope");
        assert_eq!(BridgedMessage::from_value(data.values().next().expect("a value"), &data), message);
        assert!(data.position().is_none());
    }
}
