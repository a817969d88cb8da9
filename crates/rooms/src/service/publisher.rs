//! Turns this node's messages into envelopes, for `Sending`. `Publisher` checks a message for size and leaked
//! secrets, *seals* it (numbers, signs and, in a private room, encrypts it), and hands it to gossip. It also
//! holds the batch that is being sent.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use libp2p::{
    Multiaddr, PeerId,
    identity::{Keypair, SigningError},
};
use warren_base::{logs, protobuf::write_varints};
use warren_gossip::internal::{PublishError, RawMessage, Router, TopicId, spans::SequenceNumber};
use warren_history::limits::GOSSIP_SPREAD_TIME;
use warren_model::{
    Collector, Content, Data, MessageId, Room, Timestamp, Version,
    dating::{Steady, age, millis},
    envelope::{self, Body, Envelope, Header, links::Draft, seal_with_header},
    features,
    limits::TEXT_BYTES,
    recovery_code::{Channel, CodeGuard},
};
use warren_private::Access;

use super::{Context, joined::JoinedRoom, membership::Membership, privacy::Privacy};
use crate::{
    Settings,
    answer::{RoomAnswer, RoomReply},
    clock::PersistentClock,
    endings::{Endings, Identity},
    error::RoomError,
    limits::{self, DELIVERY},
    plain::Signer,
    replay::Echoes,
    submission::{SendMode, Submission},
};

/// An envelope states the age of its run if the age implied by its timestamp is wrong by more than this.
const RUN_AGE_ERROR: Duration = Duration::from_secs(1);

/// This node's key, the guards against leaking secrets, and the batch that is being sent.
pub(super) struct Publisher {
    key: Keypair,
    /// The encoded description of this node's mailbox. Announcements carry it. It is empty without a mailbox.
    card: Vec<u8>,
    /// The signer for plain rooms, which have bare text instead of envelopes.
    plain_signer: Option<Signer>,
    /// The batch that is being sent. Further messages wait until it is done, which is the back-pressure on
    /// clients.
    pub(super) batch: Option<Box<OpenBatch>>,
    /// The clients whose latest command has sent all of its messages, the latest first. Only they may send a
    /// chained command, whose messages must not overtake unsent messages of the command before it.
    pub(super) chainable_clients: Vec<u32>,
    /// The number of edits and deletions that this node has sent. It shows whether a message may have changed
    /// since it was looked up for an edit or a deletion.
    pub(super) corrections_sent: u32,
    /// The rooms in which texts share envelopes.
    text_batching_rooms: Vec<Room>,
    /// When a client of this node sent the latest message.
    last_sent_at: Option<Instant>,
    /// Keeps invitations to private rooms out of public ones. All clients share it: a script may start one
    /// for each message.
    invitation_guard: Collector,
    /// Keeps recovery codes out of public rooms and out of the chat of private ones.
    code_guard: CodeGuard,
    /// The texts of `--publish`, which wait until the first room has a neighbour.
    configured_texts: Vec<String>,
}

/// This node's run in a room.
#[derive(Default)]
pub(super) struct OwnRun {
    /// The run's ID and the number of the next message. The ID is 0 until the first envelope is sealed.
    pub(super) place: SequenceNumber,
    /// When the run began. Unlike an `Instant`, the steady time includes the time for which the machine sleeps.
    began: Steady,
    /// When the latest message was sealed.
    last_message_at: Steady,
    /// The latest timestamp of the run.
    pub(super) latest_time: Timestamp,
}

/// A joined room, with what the publisher needs of the other parts to write there.
pub(super) struct Target<'a> {
    pub(super) room: &'a Room,
    pub(super) state: &'a JoinedRoom,
    pub(super) membership: &'a Membership,
    /// The challenges and answers against replays that the next announcement carries.
    pub(super) echoes: &'a Echoes,
    pub(super) run: &'a mut OwnRun,
    /// The version that a new retained value has to exceed.
    pub(super) version_to_exceed: Version,
    /// When the messages were first published, if they have crossed between a leaf and its hub.
    pub(super) taken_ms: Vec<u64>,
    /// The encoded provenance of such messages.
    pub(super) provenance: Vec<u8>,
    /// The version of such a message, if it is retained and was not written just now.
    pub(super) version: Option<Version>,
    /// The number of this node's messages that no other member is known to have.
    pub(super) backlog: u64,
    pub(super) clock: &'a mut PersistentClock,
    /// The records of how this node's earlier runs have ended.
    pub(super) endings: &'a mut Endings,
    /// The current time by this node's monotonic clock, which continues across restarts.
    pub(super) steady: Steady,
    pub(super) now: Instant,
}

/// Messages of one client that were ready together.
pub(super) struct OpenBatch {
    pub(super) room: Room,
    pub(super) client: u32,
    pub(super) mode: SendMode,
    /// Whether the batch holds the message that the outbox is sending.
    pub(super) is_from_outbox: bool,
    /// The messages that are not sent yet.
    pub(super) messages: VecDeque<Submission>,
    /// The message that the messages reply to or correct.
    pub(super) draft: Option<Draft>,
    /// The sealed envelope with the first of `messages`, while it waits to be sent.
    pub(super) outgoing: Option<Outgoing>,
    pub(super) began: Instant,
    /// The channel for one answer to the whole batch, which reports `ids` and `refusal`. `None` if each
    /// message has a channel of its own.
    pub(super) answer: Option<RoomReply>,
    pub(super) ids: Vec<MessageId>,
    pub(super) refusal: Option<Box<RoomError>>,
}

impl Drop for Publisher {
    /// Tells the client of a waiting batch which of its messages the node has sent before it stopped.
    fn drop(&mut self) {
        let Some(batch) = self.batch.take() else { return };
        let OpenBatch { room, messages, answer, ids, mode, .. } = *batch;
        for answer in messages.iter().filter_map(|(_, answer)| answer.as_ref()) {
            answer.send(Err(RoomError::Stopping));
        }
        if let Some(answer) = answer {
            let refusal = Some(Box::new(RoomError::Stopping));
            answer.send(Ok(RoomAnswer::SentMessages { room, ids, refusal, is_brief: mode.is_brief() }));
        }
    }
}

/// An envelope that waits until a peer has accepted earlier envelopes, or until the only peer is back.
pub(super) struct Outgoing {
    pub(super) body: Body,
    /// How many of the client's messages the envelope carries.
    pub(super) message_count: usize,
    /// The sealed form of `body`, which is kept from one try to the next.
    pub(super) sealed: SealedMessage,
    /// When the envelope stops waiting.
    pub(super) give_up_at: Instant,
}

/// The bytes of a message as they are published, with the timestamp and the header that they contain.
pub(crate) struct SealedMessage {
    pub(super) data: Vec<u8>,
    pub(super) time: Timestamp,
    pub(super) header: Header,
}

/// Why a message was not published.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SendError {
    #[error("no peer is in the room")]
    NoPeers,
    /// A member lost its connection a moment ago, and may be back soon.
    #[error("no peer is in the room at the moment")]
    Away,
    #[error("peers take no messages at the moment")]
    Busy,
    #[error("the same text was sent a moment ago, and plain rooms drop repeats")]
    Duplicate,
    #[error(transparent)]
    Signing(#[from] SigningError),
    /// The message could not be encrypted for its private room.
    #[error("{0}")]
    Private(String),
    #[error(
        "it has a part of an invitation to a private room, and this room is public; pass an invitation on in a direct message"
    )]
    Secret,
}

impl From<PublishError> for SendError {
    fn from(error: PublishError) -> Self {
        match error {
            PublishError::NoPeers => SendError::NoPeers,
            PublishError::Away => SendError::Away,
            PublishError::Busy => SendError::Busy,
            PublishError::Duplicate => SendError::Duplicate,
        }
    }
}

impl OwnRun {
    /// Records the timestamp `time` of the next envelope, and begins a new run with that envelope if the
    /// current run cannot continue. `has_messages` is set if the envelope has a user's message, and not one
    /// of the node itself.
    fn begin_anew_if_needed(
        &mut self,
        time: Timestamp,
        has_messages: bool,
        endings: &mut Endings,
        steady: Steady,
    ) {
        // A run begins with the first envelope, and again with the first message. A reader that was there
        // before that message thus knows that it should get the whole run.
        let is_first_envelope = self.place.run == 0;
        let is_first_message = has_messages && self.place.number == 0;
        // Timestamps must rise within a run, so a clock that was set back begins a new run.
        let is_clock_set_back = time < self.latest_time;
        // A run also ends before its numbers could overflow. An envelope has fewer than `TEXT_BYTES`
        // messages.
        let may_overflow = self.place.after(TEXT_BYTES as u32).number == u32::MAX;
        self.latest_time = time;
        if is_first_envelope || is_first_message || is_clock_set_back || may_overflow {
            endings.end(self.place, steady);
            self.place = SequenceNumber { run: time.bits(), number: 0 };
            self.began = steady;
        }
    }

    /// Records the next envelope, and returns its [`Header::pause`]. From that, a new member can tell whether
    /// it has missed the message before. A message leaves out a pause so short that even a visitor fetches
    /// both messages.
    fn pause_before(&mut self, body: &Body, now: Steady) -> u64 {
        let pause_ms = age(self.last_message_at, now).max(1);
        let is_implied = body.is_said() && pause_ms < millis(GOSSIP_SPREAD_TIME).cast_unsigned();
        if body.is_said() {
            self.last_message_at = now;
        }
        if self.place.number == 0 || is_implied { 0 } else { pause_ms }
    }
}

/// Tells the endings which room has a name now. That is unknown while the room is closed.
pub(super) fn identify_room(endings: &mut Endings, room: &Room, membership: &Membership, now: Steady) {
    if let Some(access) = membership.private().get(room) {
        endings.identify(room, Identity::of_private(access.id()), now);
    } else if !membership.is_private(room) && membership.topic_of(room).is_some() {
        endings.identify(room, Identity::PUBLIC, now);
    }
}

impl Publisher {
    pub(super) fn new(settings: &Settings<'_>, key: &Keypair) -> Self {
        Publisher {
            key: key.clone(),
            card: Vec::new(),
            plain_signer: settings.plain.then(|| Signer::new(key)),
            batch: None,
            chainable_clients: Vec::new(),
            corrections_sent: 0,
            text_batching_rooms: settings.batch_texts.to_vec(),
            last_sent_at: None,
            invitation_guard: Collector::default(),
            code_guard: CodeGuard::default(),
            configured_texts: settings.publish.to_vec(),
        }
    }

    pub(super) fn key(&self) -> &Keypair {
        &self.key
    }

    pub(super) fn set_card(&mut self, card: Vec<u8>) {
        self.card = card;
    }

    /// Whether rooms have bare text instead of envelopes.
    fn is_plain(&self) -> bool {
        self.plain_signer.is_some()
    }

    /// Returns the body of the message by which this node announces that it is online.
    pub(super) fn announcement(&self, addrs: &[Multiaddr]) -> Body {
        Body::Here(addrs.to_vec(), self.card.clone())
    }

    pub(super) fn take_configured_texts(&mut self) -> Vec<String> {
        std::mem::take(&mut self.configured_texts)
    }

    /// Returns when the waiting envelope has its last try, or `now` if the next envelope is to be sealed.
    /// Returns `None` if no message waits.
    pub(super) fn next_timeout(&self, now: Instant) -> Option<Instant> {
        self.batch.as_ref().map(|batch| batch.outgoing.as_ref().map_or(now, |outgoing| outgoing.give_up_at))
    }

    /// Records that a message of a client was just sent.
    pub(super) fn on_sent(&mut self, now: Instant) {
        self.last_sent_at = Some(now);
    }

    /// Whether a client's message was sent a moment ago, and may still be on its way.
    pub(super) fn has_just_sent(&self, now: Instant) -> bool {
        self.last_sent_at.is_some_and(|sent| now < sent + DELIVERY)
    }

    /// Checks a single message. Unlike `find_codes`, this does not detect a recovery code that is split over
    /// messages.
    pub(super) fn check(&mut self, target: &Target<'_>, content: &Content) -> Result<(), RoomError> {
        let bytes = bytes_to_search(content, target.privacy().is_private(target.room));
        if features::PRIVATE.is_built
            && CodeGuard::has_code(bytes, &target.privacy().private_rooms.code_heads())
        {
            return Err(RoomError::RecoveryCode);
        }
        self.check_except_codes(target, content)
    }

    /// Returns the indices of the messages that contain a recovery code or a part of one. `stops_at_first` is
    /// set if the caller sends nothing after the first such message.
    pub(super) fn find_codes(
        &mut self,
        target: &Target<'_>,
        messages: &[Submission],
        stops_at_first: bool,
    ) -> Vec<usize> {
        let is_private = target.privacy().is_private(target.room);
        let channel = match messages.first() {
            Some((content, _)) if !content.is_chat() => Channel::Values(target.room.clone()),
            _ => Channel::Chat(target.room.clone()),
        };
        let messages: Vec<_> =
            messages.iter().map(|message| bytes_to_search(&message.0, is_private)).collect();
        self.code_guard.refused(
            channel,
            &messages,
            &target.privacy().private_rooms.code_heads(),
            stops_at_first,
            target.now,
        )
    }

    /// Whether a direct message has to be refused, because it contains a recovery code or a part of one.
    pub(super) fn refuses_direct(&mut self, text: &str, privacy: &Privacy, now: Instant) -> bool {
        let stops_at_first = true;
        let refused = self.code_guard.refused(
            Channel::Direct,
            &[text.as_bytes()],
            &privacy.private_rooms.code_heads(),
            stops_at_first,
            now,
        );
        !refused.is_empty()
    }

    /// Checks a message's size and kind, and that it leaks no secret. The caller has already searched its
    /// bytes for recovery codes.
    pub(super) fn check_except_codes(
        &mut self,
        target: &Target<'_>,
        content: &Content,
    ) -> Result<(), RoomError> {
        let size = content.size();
        if size == 0 {
            return Err(RoomError::EmptyText);
        }
        if size > TEXT_BYTES {
            return Err(RoomError::TooLong(size));
        }
        if self.plain_signer.is_some() && !matches!(content, Content::Text(_)) {
            return Err(RoomError::TextOnly);
        }
        if let Some(leaf) = target.membership.leaf(target.room) {
            leaf.check(content).map_err(RoomError::Publish)?;
        }
        if target.privacy().is_private(target.room) {
            return Ok(());
        }
        if features::PRIVATE.is_built && content.data().is_some_and(has_code_in_name) {
            return Err(RoomError::RecoveryCode);
        }
        let text = std::str::from_utf8(bytes_to_search(content, false)).unwrap_or_default();
        self.check_secret(target, text).map_err(|e| RoomError::Publish(e.to_string()))
    }

    /// Packs the first of `messages` into the body of one envelope. Returns the body, and how many messages
    /// it carries. `is_linked` is set if the messages reply to or correct another message, and so are sent
    /// one by one.
    pub(super) fn pack(
        &self,
        target: &Target<'_>,
        messages: &VecDeque<Submission>,
        is_linked: bool,
    ) -> (Body, usize) {
        let first = &messages[0].0;
        // Values share an envelope in any room, and chat only in the rooms that are configured for that.
        let may_share_envelope =
            || !first.is_chat() || (!self.is_plain() && self.text_batching_rooms.contains(target.room));
        let is_batched = messages.len() > 1 && !is_linked && may_share_envelope();
        if is_batched
            && let Some((content, count)) =
                Content::batch_of(&mut messages.iter().map(|message| &message.0), limits::BATCH_MESSAGES)
        {
            return (Body::Said(content), count);
        }
        (Body::Said(first.clone()), 1)
    }

    /// In a public room, refuses a text that has an invitation to a private room, or a part of one.
    pub(super) fn check_secret(&mut self, target: &Target<'_>, text: &str) -> Result<(), SendError> {
        let is_secret = !target.privacy().is_private(target.room)
            && self.invitation_guard.feed(text, false, target.now).is_some();
        if is_secret { Err(SendError::Secret) } else { Ok(()) }
    }

    /// Numbers, signs and encrypts a message for gossip. Returns `None` if the room is closed.
    pub(super) fn seal(
        &self,
        target: &mut Target<'_>,
        body: &Body,
        draft: Option<&Draft>,
    ) -> Result<Option<SealedMessage>, SendError> {
        let Target {
            room,
            membership,
            run,
            version_to_exceed,
            taken_ms,
            backlog,
            clock,
            endings,
            steady,
            now,
            ..
        } = target;
        let Some(topic) = membership.privacy().topic(room) else { return Ok(None) };
        let time = clock.tick();
        run.begin_anew_if_needed(time, body.is_said(), endings, *steady);
        let clock_header = if body.is_said() { clock.header_of_message(time) } else { clock.header(time) };
        let is_broker = membership.broker_room() == Some(room);
        let mut header = Header { is_broker, place: run.place, ..clock_header };
        write_varints(&mut header.taken, taken_ms);
        header.provenance.clone_from(&target.provenance);
        // An announcement (`Here`) also reports on this node. A retained value, for which `retained` returns
        // the hash of its subject instead of 0, gets a version.
        if matches!(body, Body::Here(..)) {
            header.echoes = target.echoes.encode(room, *now);
            header.offline_after = membership.joined().offline_after();
            if membership.is_private(room) {
                header.release = env!("CARGO_PKG_VERSION").into();
                header.backlog = *backlog;
                header.profile = membership.encode_profile(room);
            }
        } else if body.retained() != 0 {
            header.version = target.version.unwrap_or(version_to_exceed.next(header.shown_time(time)));
        }
        let run_age = Duration::from_millis(age(run.began, *steady));
        // The run's ID is the timestamp of its beginning, so a receiver can compute the run's age from the
        // timestamps. The age is sent only if that would be off by more than `RUN_AGE_ERROR`. It is at least
        // 1, like `pause` below, since 0 means "not stated".
        let time_by_run_age = Timestamp::before_run(run.place.run).ahead(run_age);
        if !time_by_run_age.is_near(time, RUN_AGE_ERROR) {
            header.run_age = millis(run_age).max(1).cast_unsigned();
        }
        header.pause = run.pause_before(body, *steady);
        // The first message of a run, and each envelope without messages, says how the earlier runs have
        // ended.
        if run.place.number == 0 || !body.is_said() {
            identify_room(endings, room, membership, *steady);
            header.endings = endings.encode(room, *steady);
        }
        // A reply refers to another message. A correction also carries that message's new version, which the
        // closure signs and encrypts as an envelope of its own.
        if features::HAS_EDITING
            && let Some(draft) = draft
        {
            header.links =
                draft.encode(time, &header, &|Envelope { nick, time, header, body, .. }| {
                    let data = seal_with_header(&self.key, &topic, nick, (*time, header), body)?;
                    target.encrypt(body, *time, data)
                })?;
        }
        let data = match body {
            Body::Said(Content::Text(text)) if self.plain_signer.is_some() => text.as_bytes().to_vec(),
            _ => seal_with_header(&self.key, &topic, target.membership.nick(), (time, &header), body)?,
        };
        Ok(Some(SealedMessage { data: target.encrypt(body, time, data)?, time, header }))
    }

    /// Seals a [mark](envelope::marks): a message that is never stored, which says that the user is typing or
    /// asks for missing members. Returns `None` if the mark cannot be sent.
    pub(super) fn seal_mark(
        &self,
        target: &mut Target<'_>,
        kind: u32,
        peers: &[PeerId],
    ) -> Option<SealedMessage> {
        let topic = target.privacy().topic(target.room)?;
        if self.is_plain() || target.clock.is_unsure() {
            return None;
        }
        let time = target.clock.tick();
        let header = target.clock.header(time);
        let data =
            envelope::marks::seal(&self.key, (&topic, target.membership.nick(), time), &header, kind, peers)
                .ok()?;
        Some(SealedMessage { data: target.encrypt(&Body::Unknown(kind), time, data).ok()?, time, header })
    }

    /// Seals a retained value again if this node has meanwhile learnt of a version that the value does not
    /// exceed.
    pub(super) fn reseal_if_outdated(&self, target: &mut Target<'_>, mut outgoing: Outgoing) -> Outgoing {
        // Only retained values have a version. It is 0 in all other messages.
        let version = outgoing.sealed.header.version.0;
        let is_outdated = version != 0 && version <= target.version_to_exceed.0;
        if is_outdated && let Ok(Some(sealed)) = self.seal(target, &outgoing.body, None) {
            outgoing.sealed = sealed;
        }
        outgoing
    }

    /// Seals the waiting envelope again, if it is for the target's room.
    pub(super) fn reseal(&mut self, target: &mut Target<'_>) {
        let Some(mut batch) = self.batch.take_if(|batch| batch.room == *target.room) else { return };
        if let Some(outgoing) = &mut batch.outgoing
            && let Ok(Some(sealed)) = self.seal(target, &outgoing.body, batch.draft.as_ref())
        {
            outgoing.sealed = sealed;
        }
        self.batch = Some(batch);
    }

    /// Gives a sealed message to gossip, and returns its ID.
    pub(super) fn hand_over(
        &mut self,
        target: &Target<'_>,
        sealed: &SealedMessage,
        body: &Body,
        cx: &mut Context<'_>,
    ) -> Result<MessageId, SendError> {
        let (topic, name) = target.may_publish(body, cx.mesh)?;
        let room = target.room;
        let data = &sealed.data;
        let now = target.now;
        if body.is_said() {
            cx.mesh.check_receiver(topic, now).map_err(|error| target.publish_error(error))?;
        }
        // `warren-check private` looks for the topic.
        logs::trace!("publishes to {name}");
        let id = match &mut self.plain_signer {
            None => {
                let raw = RawMessage { data, topic: name.as_str().as_bytes(), ..RawMessage::default() };
                cx.mesh.publish(topic, &raw, now).map_err(|error| target.publish_error(error))?
            }
            Some(signer) => {
                let clock_ms = target.clock.now().ms();
                let publish = |raw: &RawMessage<'_>| cx.mesh.publish(topic, raw, now);
                signer.sign(data, room.as_str(), clock_ms, publish)??
            }
        };
        cx.metrics.published(room, data.len());
        Ok(id)
    }
}

/// Whether the subject of a value, or the name of a file, has a recovery code. Values of a series are exempt,
/// as in `bytes_to_search`.
fn has_code_in_name(data: &Data) -> bool {
    let has_code = |name: &str| CodeGuard::has_code(name.as_bytes(), &[]);
    data.series.is_empty()
        && (has_code(data.subject.as_str()) || data.large().is_some_and(|large| has_code(&large.name)))
}

/// Returns the bytes of a message that are searched for secrets.
fn bytes_to_search(content: &Content, is_private: bool) -> &[u8] {
    match content.data() {
        // Values of a series, which the MQTT server sends in numbered order, are not searched: a refusal
        // would stall the series, and by default only private rooms have one.
        Some(data) if !is_private && data.series.is_empty() && !data.is_large() => &data.bytes,
        _ => content.text().0.as_bytes(),
    }
}

impl Target<'_> {
    pub(super) fn privacy(&self) -> &Privacy {
        self.membership.privacy()
    }

    /// Encrypts a message if the room is private.
    fn encrypt(&self, body: &Body, time: Timestamp, data: Vec<u8>) -> Result<Vec<u8>, SendError> {
        match self.privacy().private_rooms.get(self.room) {
            Some(access) => {
                access.seal(time, body.is_said(), data).map_err(|e| SendError::Private(e.to_string()))
            }
            None => Ok(data),
        }
    }

    /// Returns the topic for a message and the topic's name, if the message may be published now.
    fn may_publish(&self, body: &Body, mesh: &Router) -> Result<(TopicId, Room), SendError> {
        let Target { room, state, .. } = self;
        let privacy = self.privacy();
        let (topic, wire_name) = state.topic().zip(privacy.topic(room)).ok_or(SendError::NoPeers)?;
        if !privacy.is_confidential(room) {
            return Ok((topic, wire_name));
        }
        // An owner may have changed the key while this node was away.
        let is_confirmed = privacy.private_rooms.is_confirmed(room);
        // A message needs a neighbour that has proven to be a member, not just a subscriber. A keeper gives
        // no such proof, so a room with a keeper is exempt.
        let has_keeper = || privacy.private_rooms.get(room).is_some_and(Access::has_keeper);
        if is_confirmed && (!body.is_said() || state.receiving_neighbours() > 0 || has_keeper()) {
            Ok((topic, wire_name))
        } else if mesh.receivers(topic).next().is_some() {
            // The subscribers may prove in a moment that they are members.
            Err(SendError::Away)
        } else {
            Err(SendError::NoPeers)
        }
    }

    /// Converts an error of gossip. After a new key, members need a moment to subscribe to the new topic, so
    /// they count as away and not as absent.
    fn publish_error(&self, error: PublishError) -> SendError {
        let is_expected =
            || self.privacy().is_confidential(self.room) && self.state.receiving_neighbours() > 0;
        match error {
            PublishError::NoPeers if is_expected() => SendError::Away,
            error => error.into(),
        }
    }
}
