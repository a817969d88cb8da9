//! Decides which received messages are valid and new, and gives those messages to the log. `Rooms` calls this
//! file for messages from gossip, and `intake/fetched.rs` for messages from a neighbour's history.
//!
//! A message is stale if its timestamp cannot rule out a replay. Its author is then asked for an echo, the
//! answer to a challenge.

mod doubt;
mod fetched;

use std::net::IpAddr;

use libp2p::PeerId;
use warren_base::logs;
use warren_gossip::internal::RawMessage;
use warren_history::{Entry, limits::HISTORY_PACE};
use warren_model::{
    MessageId, Room, Timestamp,
    batch::Origin,
    envelope::{Body, Envelope, Key, OpenError, Unverified, marks},
    limits::{CLOCK_AHEAD, TEXT_BYTES},
    metrics::{Stats, Validation},
};
use warren_private::Source;

pub(super) use self::fetched::Fetched;
use super::{Context, recovered::accept_replacements, retaining, shared::Shared};
use crate::{
    limits, plain,
    replay::{Arrival, Freshness, Replay, Seen},
};

/// The filters against replayed and repeated messages.
#[derive(Default)]
pub(super) struct Intake {
    replay: Replay,
    /// The messages that were already shown in plain rooms, which carry bare text instead of envelopes.
    plain_seen: Seen,
}

/// How a message reached this node.
#[derive(Clone, Copy)]
struct Delivery {
    /// The neighbour that forwarded the message.
    from: PeerId,
    /// The SHA-256 of the message's data, which gossipsub has already computed.
    id: MessageId,
    /// Whether the message came on the room's current topic, or on the one from before a change of the key.
    source: Source,
}

impl Intake {
    /// Validates the next message that gossipsub has received, and reports the result to gossipsub. Returns
    /// whether there was a message.
    pub(super) fn validate_next_gossip(&mut self, shared: &mut Shared, cx: &mut Context<'_>) -> bool {
        let Some(received) = cx.mesh.next_received() else { return false };
        let Some((room, source)) = shared.membership.joined().source_of(received.topic) else { return true };
        let from = received.from;
        let raw = received.message.raw();
        let id = *received.message.id();
        let result = if shared.membership.is_plain() {
            self.validate_plain(&room, &raw, &id, shared, cx)
        } else if shared.membership.privacy().is_keeper_of(&room) {
            validate_as_keeper(&room, raw.data, (id, source), cx.stats, shared)
        } else {
            self.validate(&room, raw.data, Delivery { from, id, source }, shared, cx)
        };
        match result {
            Ok(author) => {
                cx.metrics.validated(&room, Validation::Accepted);
                cx.mesh.accept(received, author.as_ref(), shared.clocks.now());
            }
            Err(validation) => {
                cx.metrics.validated(&room, validation);
                // Only an invalid message counts against the peer. Other nodes may accept a message that
                // failed for another reason.
                if validation == Validation::Invalid {
                    logs::debug!("{from} forwarded an invalid message");
                    cx.mesh.reject(&received, shared.clocks.now());
                } else if validation == Validation::Known && cx.mesh.take_overtaken(&id) {
                    // A comparison of histories has brought the message first, so gossip has yet to forward
                    // it.
                    let read = shared.membership.privacy().read(&room, raw.data, source);
                    let author = read.ok().map(|(message, _)| message.author());
                    cx.mesh.accept(received, author.as_ref(), shared.clocks.now());
                }
            }
        }
        true
    }

    /// Validates an envelope, and returns its author. A valid and new envelope goes on to
    /// [`accept_within_rate`].
    ///
    /// A known message is recognised before its signature is checked: a copy that arrives late, when
    /// gossipsub has forgotten the first one, is not worth that check.
    fn validate(
        &mut self,
        room: &Room,
        data: &[u8],
        delivery: Delivery,
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) -> Result<Option<PeerId>, Validation> {
        let is_known = |message: &Unverified| {
            self.replay.has(&message.author(), message.time())
                || shared.log.has_received_before(room, message, &delivery.id)
        };
        let (message, admission) = match shared.membership.privacy().read(room, data, delivery.source) {
            Ok(decoded) => decoded,
            Err(error) => return Err(reject(&error, cx.stats)),
        };
        if is_known(&message) {
            cx.stats.duplicate = cx.stats.duplicate.wrapping_add(1);
            return Err(Validation::Known);
        }
        let missing_members = message.missing();
        let envelope = match message.verify_signature() {
            Ok(envelope) => envelope,
            Err(error) => {
                return Err(reject(&shared.membership.privacy().signature_error(room, error), cx.stats));
            }
        };
        if !shared.membership.admits(room, &envelope.author, admission.as_ref(), &shared.clocks) {
            logs::debug!("{} was not invited to '{room}', and is not shown", envelope.author);
            cx.stats.unknown = cx.stats.unknown.wrapping_add(1);
            return Err(Validation::Unknown);
        }
        if shared.membership.moderation().denies(&envelope.author) {
            shared.ignore(shared.clocks.live_batch(envelope, delivery.id, Origin::Gossip), room, cx);
            return Err(Validation::Ignored);
        }
        let is_live = delivery.from == envelope.author;
        let from = (cx.ip_of)(&delivery.from);
        match self.check_time(&envelope, &delivery.id, from, is_live, shared) {
            Freshness::Fresh => {
                let author = envelope.author;
                match envelope.body {
                    Body::Unknown(kind @ (marks::TYPING | marks::MISSING)) => {
                        shared.membership.on_mark(&envelope, kind, &missing_members, &shared.clocks)?;
                    }
                    _ => accept_within_rate(envelope, (delivery.id, data), from, shared, cx)?,
                }
                Ok(Some(author))
            }
            Freshness::Duplicate => {
                cx.stats.duplicate = cx.stats.duplicate.wrapping_add(1);
                Err(Validation::Known)
            }
            Freshness::Stale => {
                // A stale message may be genuine. So request an exchange of histories. It fetches the message
                // by its number, which is safe against replays.
                let is_numbered_message = envelope.header.place.run != 0 && envelope.body.is_said();
                if is_numbered_message {
                    shared.exchanges.request(room, delivery.from, shared.clocks.now() + HISTORY_PACE);
                }
                cx.stats.stale = cx.stats.stale.wrapping_add(1);
                Err(Validation::Stale)
            }
        }
    }

    /// Checks that a message with a valid signature is no replay, and advances the hybrid logical clock, from
    /// which this node's timestamps come. `from` is the address of the peer that delivered the message.
    /// `is_live` is set if that peer is the author.
    fn check_time(
        &mut self,
        envelope: &Envelope,
        id: &MessageId,
        from: IpAddr,
        is_live: bool,
        shared: &mut Shared,
    ) -> Freshness {
        let Envelope { author, room, time, header, .. } = envelope;
        let local = shared.membership.local();
        if *author == local {
            return Freshness::Duplicate;
        }
        let clock_before = shared.clocks.hybrid().now();
        if is_live {
            // A message that comes straight from its author shows that author's clock, which may set this
            // node's.
            let time_before = shared.clocks.time();
            let was_unsure = shared.clocks.hybrid().is_unsure();
            shared.clocks.hybrid_mut().on_envelope(*author, from, (*time, header));
            // Announcements were held back while this node did not know the time.
            if was_unsure && !shared.clocks.hybrid().is_unsure() {
                shared.membership.joined_mut().announce_soon(shared.clocks.now());
            }
            // The message has moved this node's clock far, so all histories are compared again.
            if !shared.clocks.time().is_near(time_before, limits::STALE_AFTER) {
                shared.compare_all();
            }
        }
        let arrival = Arrival { now: shared.clocks.time(), from, is_live };
        let mut freshness = self.replay.check(*author, *time, arrival);
        // A stale message that answers this node's challenge is no replay.
        if freshness == Freshness::Stale
            && shared.echoes.is_answer(author, &header.echoes, shared.clocks.now())
        {
            freshness = self.replay.restart(*author, *time, arrival);
        }
        // A request for an echo is answered even in a stale message, since two members may each find the
        // other stale.
        if shared.echoes.on_tokens(room, &local, &header.echoes, id, shared.clocks.now())
            && let Some(announcer) = shared.membership.announcer(room)
        {
            announcer.hurry(shared.clocks.now(), limits::MISSING_ANSWER_INTERVAL);
        }
        match freshness {
            Freshness::Fresh => {
                shared.echoes.cancel_challenges(room, author);
                shared.clocks.hybrid_mut().follow(envelope.time);
                // The clock was far behind, so peers took this node's announcement for an old one. Repeat it.
                if shared.clocks.hybrid().now().back(limits::STALE_AFTER) > clock_before {
                    shared.membership.joined_mut().announce_soon(shared.clocks.now());
                }
            }
            Freshness::Stale => {
                // Either clock may be wrong. This node's next announcement asks the author for an echo, and
                // tells the author the time if it has no working clock. The announcement is not hurried,
                // since two members may each find the other stale for long.
                shared.echoes.challenge(room, author, shared.clocks.now());
                if let Some(presence) = shared.membership.presence_mut(room) {
                    presence.answer_by_chance(shared.clocks.now());
                }
            }
            Freshness::Duplicate => {}
        }
        freshness
    }

    /// Validates a message of a plain room, which is bare text instead of an envelope. Returns its author, if
    /// it has one.
    fn validate_plain(
        &mut self,
        room: &Room,
        raw: &RawMessage<'_>,
        id: &MessageId,
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) -> Result<Option<PeerId>, Validation> {
        let stats = &mut *cx.stats;
        let is_oversized = raw.data.len() > TEXT_BYTES;
        let verified =
            if is_oversized { Err(OpenError::Oversized(raw.data.len())) } else { plain::verify(raw) };
        let (counter, validation) = match verified {
            Ok((author, _)) if shared.membership.moderation().denies(&author) => {
                (&mut stats.ignored, Validation::Ignored)
            }
            Ok((author, number)) => match std::str::from_utf8(raw.data) {
                Ok(text) if self.plain_seen.insert(author, number) => {
                    if !shared.membership.moderation_mut().admit_within_rate(&author, 1, shared.clocks.now())
                    {
                        stats.ignored = stats.ignored.wrapping_add(1);
                        return Err(Validation::Ignored);
                    }
                    shared.log.append_plain(
                        room,
                        author,
                        text.to_owned(),
                        (*id, Origin::Gossip),
                        &mut shared.clocks,
                    );
                    return Ok(Some(author));
                }
                Ok(_) => (&mut stats.duplicate, Validation::Known),
                // The program that forwarded it may not know that messages are text.
                Err(_) => (&mut stats.malformed, Validation::Unknown),
            },
            Err(OpenError::Oversized(_)) => (&mut stats.oversized, Validation::Unknown),
            Err(error) => (&mut stats.forged, judge_unverified_plain(&error, raw)),
        };
        *counter = counter.wrapping_add(1);
        Err(validation)
    }

    /// Whether gossip has already delivered the message with this author and timestamp.
    pub(super) fn has_seen(&self, author: &PeerId, time: Timestamp) -> bool {
        self.replay.has(author, time)
    }
}

/// Decides whether a plain message without a verified author counts against the peer that forwarded it.
fn judge_unverified_plain(error: &OpenError, raw: &RawMessage<'_>) -> Validation {
    // Other implementations sign an empty data field. `RawMessage` cannot tell that from a missing field, and
    // encodes neither, so such a signature fails here although it is valid.
    let may_be_valid = raw.data.is_empty();
    if may_be_valid || *error == OpenError::WeakKey { Validation::Unknown } else { Validation::Invalid }
}

/// Gives a new envelope to [`accept_live`], unless its author sends more than `--author-rate` allows, or it
/// is a retained value that has to be refused.
fn accept_within_rate(
    envelope: Envelope,
    (id, data): (MessageId, &[u8]),
    from: IpAddr,
    shared: &mut Shared,
    cx: &mut Context<'_>,
) -> Result<(), Validation> {
    let room = &envelope.room.clone();
    if retaining::is_refused_to_sender(&envelope, data.len(), shared) {
        return Err(Validation::Ignored);
    }
    // Even above its rate, an author can edit or delete a message.
    accept_replacements(room, &envelope.header, shared, cx);
    let moderation = shared.membership.moderation_mut();
    if !moderation.admit_within_rate(&envelope.author, envelope.body.messages(), shared.clocks.now()) {
        shared.ignore(shared.clocks.live_batch(envelope, id, Origin::Gossip), room, cx);
        return Err(Validation::Ignored);
    }
    accept_live(envelope, (id, data), from, shared, cx);
    Ok(())
}

/// Stores a new envelope, and gives its batch to [`RoomLog::push`](super::RoomLog::push). `from` is the
/// address of the peer that delivered the envelope.
fn accept_live(
    envelope: Envelope,
    (id, data): (MessageId, &[u8]),
    from: IpAddr,
    shared: &mut Shared,
    cx: &mut Context<'_>,
) {
    let room = &envelope.room.clone();
    // A new run shows that the member has restarted, perhaps without seeming to leave. The member has to
    // learn the others' names again.
    let known_run = shared.log.logged(room).map(|state| state.order.progress(&envelope.author).next.run);
    let has_restarted = known_run.is_some_and(|run| run != 0 && run != envelope.header.place.run);
    let is_announcement = matches!(envelope.body, Body::Here(..));
    if is_announcement
        && has_restarted
        && let Some(presence) = shared.membership.presence_mut(room)
    {
        presence.answer_newcomer(shared.clocks.now());
    }
    if !shared.membership.on_envelope(&envelope, from, &shared.clocks, cx) {
        return;
    }

    let entry = envelope.body.is_said().then(|| Entry::of(&envelope, id, data));
    let endings = envelope.header.endings.clone();
    let batch = shared.clocks.live_batch(envelope, id, Origin::Gossip);
    shared.log.push_goodbyes(room, &batch, &endings, &shared.clocks);
    if let Some(entry) = entry {
        shared.log.store_batch(room, &batch, entry, &shared.clocks);
    }
    let author = batch.author;
    let is_new = true;
    shared.log.push(room, batch, is_new, &shared.clocks);
    shared.acknowledge(room, &author, cx.mesh);
}

/// Validates a message as a keeper, which cannot decrypt it. A member must have made the message, and it must
/// be new.
fn validate_as_keeper(
    room: &Room,
    data: &[u8],
    (id, source): (MessageId, Source),
    stats: &mut Stats,
    shared: &mut Shared,
) -> Result<Option<PeerId>, Validation> {
    let (time, should_store) = shared
        .membership
        .privacy()
        .private_rooms
        .check_kept(room, data, source)
        .map_err(|error| reject(&error, stats))?;
    if shared.log.history().has(room, time, &id) {
        return Err(Validation::Known);
    }
    let now = shared.clocks.time();
    if time < shared.log.compared_since(room, &shared.clocks) || time > now.ahead(CLOCK_AHEAD) {
        return Err(Validation::Stale);
    }
    if should_store {
        // A keeper cannot see authors, so it stores all messages under its own ID.
        let author = shared.membership.local();
        shared.log.store_unreadable(room, Key::new(&author, time, id), Some(data), &shared.clocks);
    }
    Ok(None)
}

/// Counts a message that cannot be read, and returns the result for gossipsub.
fn reject(error: &OpenError, stats: &mut Stats) -> Validation {
    let (counter, validation) = match error {
        OpenError::Oversized(_) => (&mut stats.oversized, Validation::Invalid),
        OpenError::Malformed(_) => (&mut stats.malformed, Validation::Invalid),
        OpenError::Forged => (&mut stats.forged, Validation::Invalid),
        // RFC 8032 allows weak keys, so another implementation may forward the message in good faith.
        OpenError::WeakKey => (&mut stats.forged, Validation::Unknown),
        OpenError::Version(_) | OpenError::Unreadable => (&mut stats.unknown, Validation::Unknown),
    };
    *counter = counter.wrapping_add(1);
    logs::debug!("a message is not shown: {error}");
    validation
}

#[cfg(test)]
mod tests {
    use libp2p::identity::Keypair;

    use super::*;

    #[test]
    fn an_empty_message_of_another_implementation_costs_its_forwarder_nothing() {
        let key = Keypair::generate_ed25519();
        let from = key.public().to_peer_id().to_bytes();
        let mut signed = b"libp2p-pubsub:".to_vec();
        RawMessage { from: &from, ..RawMessage::default() }.encode(&mut signed);
        // Field 2 with a length of 0, as rust-libp2p encodes empty data.
        signed.extend([0x12, 0]);
        let rest = RawMessage { seqno: &[1; 8], topic: b"den", ..RawMessage::default() };
        rest.encode(&mut signed);
        let signature = key.sign(&signed).expect("a signature");
        let judge = |data: &[u8]| {
            let raw = RawMessage { from: &from, data, signature: &signature, ..rest };
            judge_unverified_plain(&plain::verify(&raw).expect_err("not verified"), &raw)
        };
        assert!(matches!(judge(b""), Validation::Unknown));
        assert!(matches!(judge(b"forged"), Validation::Invalid));
    }
}
