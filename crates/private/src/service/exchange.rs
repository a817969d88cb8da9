//! The protocol by which two peers compare their notices of one private room, so that both end up with the
//! newer one.
//!
//! An exchange takes one stream, and has up to three messages of the same protobuf type:
//!
//! ```text
//! caller ── request ──▶ responder   a salted hash of the room's ID; the caller's revision, digest and proof
//!        ◀─ answer ───              the same of the responder, and its notice if the caller needs it
//!        ── push ─────▶             the caller's notice, only if the responder needs it
//! ```
//!
//! The digest covers lineage and forks. If the digests differ, each side sends its notice, lineage and forks.
//!
//! An owner may have lost notices in a restore. So it also has a caller that is behind or shut out push what it
//! has, and merges that as a fork.
//!
//! The answer and the push also carry the admissions of peers that no notice lists. The request only says
//! that there are some, since it may go to a stranger.
//!
//! A responder that does not know the room learns nothing, and closes the stream. Any peer that knows the
//! room's ID gets the notice, which only its recipients can open.
//!
//! [`Exchanges`] does the I/O, [`Question`] and [`Reply`] build the messages, and `notices.rs` acts on those
//! that arrive.

use std::{
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{AsyncReadExt, AsyncWriteExt};
use libp2p::{PeerId, Stream, StreamProtocol};
use sha2::{Digest, Sha256};
use warren_base::{
    flat::FlatMap,
    rate_limit::{Bucket, Rate},
    timeout::io_timeout,
};
use warren_model::{Room, invitation::secret::RoomId};
use warren_net::internal::{
    protocols::{Caller, Protocol, StreamEvent, Streams, frame},
    relay::limits::CONNECTIONS,
};

use crate::{
    Access, Admission, Identity,
    access::{NoticeBundle, SignedKeeperList},
    keys::random,
    known::KnownRoom,
    limits,
    notice::Revision,
};

/// Maximum number of concurrent exchanges of notices that this node begins, and likewise of those that peers
/// begin.
const NOTICE_EXCHANGES: usize = 16;

/// Maximum burst of requests for notices that this node accepts from one peer.
const NOTICE_BURST: u32 = 2 * limits::PRIVATE_ROOMS as u32;

/// Interval between the accepted requests of one peer, once its burst is spent.
const NOTICE_PACE: Duration = Duration::from_secs(1);

/// Maximum bytes of a request for a notice.
const NOTICE_ASK_BYTES: usize = 512;

pub const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/notice/1.0.0");

/// Maximum bytes of an answer or a push: enough for two notices, a lineage, and the admissions.
const MAX_ANSWER_BYTES: usize =
    2 * limits::NOTICE_BYTES + limits::LINEAGE_BYTES + 256 * (limits::APPLICANTS + 1) + 512;

/// Rate at which one peer may send requests.
const REQUEST_RATE: Rate = Rate { burst: NOTICE_BURST, interval: NOTICE_PACE };

/// An event of the protocol.
pub type Incoming = StreamEvent<Exchanged>;

/// The result of a task that has worked on a stream.
pub enum Exchanged {
    /// A caller's request was read. The caller waits for the answer on this stream.
    Asked(Caller, Message, Stream),
    /// A caller has pushed its notice after the answer of this node.
    Pushed(PeerId, RoomId, Message),
    /// An exchange that this node began has ended.
    Answered(NoticeAnswer),
    /// The task has left nothing to handle.
    Nothing,
}

/// A responder's answer, or the reason why none came.
pub struct NoticeAnswer {
    pub(super) peer: PeerId,
    pub(super) room: Room,
    pub(super) result: io::Result<Message>,
}

/// The streams of the exchanges that are under way, in both directions.
pub(super) struct Exchanges {
    protocol: Protocol<Exchanged>,
    /// The token bucket of each caller, for [`REQUEST_RATE`].
    request_buckets: FlatMap<PeerId, Bucket>,
    /// In tests without streams, the questions that wait to be delivered.
    #[cfg(test)]
    undelivered_questions: Option<Vec<Question>>,
}

/// The caller's side of one exchange: the request, and a copy of all that the push may need.
pub(super) struct Question {
    pub(super) peer: PeerId,
    pub(super) room: Room,
    pub(super) request: Message,
    /// The hash that the answer must have. Only a peer that knows the room can compute it.
    answer_hash: Vec<u8>,
    /// This node's notice, or `None` if the room has never opened.
    notice: Option<Arc<[u8]>>,
    lineage: Vec<u8>,
    forks: Vec<Vec<u8>>,
    /// See [`KnownRoom::former_notice`].
    former_notice: Option<Arc<[u8]>>,
    admissions: Vec<ShownAdmission>,
}

/// The responder's side of one exchange.
pub(super) struct Reply {
    pub(super) room: RoomId,
    pub(super) answer: Message,
}

/// A request, an answer or a push. A field that does not apply is empty.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Message {
    /// Random bytes of a request, so that strangers cannot link the hashes of one room.
    #[prost(bytes = "vec", tag = "1")]
    salt: Vec<u8>,
    /// The salted [`hash`] of the room's ID.
    #[prost(bytes = "vec", tag = "2")]
    room_hash: Vec<u8>,
    /// This field and the next two are the [`Revision`] of the sender's notice.
    #[prost(uint32, tag = "3")]
    epoch: u32,
    #[prost(fixed64, tag = "4")]
    time: u64,
    #[prost(bytes = "vec", tag = "5")]
    sender: Vec<u8>,
    /// The sender's notice, if the receiver needs it.
    #[prost(bytes = "vec", tag = "6")]
    pub(super) notice: Vec<u8>,
    /// A signature that shows that the sender has the room's present key, or is a keeper. See
    /// [`Access::pass`].
    #[prost(bytes = "vec", tag = "7")]
    pub(super) proof: Vec<u8>,
    /// Whether the caller is a member page with a fork. See [`Self::offers_fork`].
    #[prost(bool, tag = "8")]
    has_fork: bool,
    /// The notice of one fork, in the answer of a member page that no owner has listed, or in the push of a
    /// node that is shut out.
    #[prost(bytes = "vec", tag = "9")]
    pub(super) offered_fork: Vec<u8>,
    /// Digest of the sender's lineage and forks.
    #[prost(bytes = "vec", tag = "10")]
    digest: Vec<u8>,
    /// The sender's lineage, if the digests differ.
    #[prost(bytes = "vec", tag = "11")]
    lineage: Vec<u8>,
    /// Some of the sender's forks, if the digests differ and the receiver is a member.
    #[prost(bytes = "vec", repeated, tag = "12")]
    forks: Vec<Vec<u8>>,
    /// Whether the sender, as an owner, honours the terms of invitations, such as a chosen lifetime or single
    /// use. Every node sets it, because the previous release takes an owner without it for too old.
    #[prost(bool, tag = "13")]
    knows_terms: bool,
    /// In a request, whether the caller has admissions to show. In an answer, whether it is to push them.
    #[prost(bool, tag = "14")]
    pushes_admissions: bool,
    #[prost(message, repeated, tag = "15")]
    pub(super) admissions: Vec<ShownAdmission>,
    /// Whether the caller is a keeper that needs `keeper_list` in the answer.
    #[prost(bool, tag = "16")]
    lacks_keeper_list: bool,
    #[prost(message, optional, tag = "17")]
    pub(super) keeper_list: Option<SignedKeeperList>,
}

/// A peer's proof of its invitation.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct ShownAdmission {
    /// The ID of the invited peer, which need not be the sender.
    #[prost(bytes = "vec", tag = "1")]
    pub(super) peer: Vec<u8>,
    #[prost(message, optional, tag = "2")]
    pub(super) admission: Option<Admission>,
}

impl Message {
    fn new(Revision { epoch, time, sender }: Revision, room_hash: Vec<u8>, proof: Vec<u8>) -> Self {
        Message { room_hash, epoch, time, sender, proof, knows_terms: true, ..Message::default() }
    }

    /// Returns the notice in this message with its lineage and forks, or `None` if the message has no notice.
    pub(super) fn notice_bundle<'a>(&'a self, from: &'a PeerId) -> Option<NoticeBundle<'a>> {
        let Message { notice, lineage, forks, .. } = self;
        // `settled` counts recovery codes after a change by this node. It is always 0 for a peer's notice.
        (!notice.is_empty()).then_some(NoticeBundle { notice, lineage, forks, from: Some(from), settled: 0 })
    }

    /// Whether both messages have a digest, and their senders differ in their lineages or forks.
    fn has_other_digest_than(&self, other: &Message) -> bool {
        !self.digest.is_empty() && !other.digest.is_empty() && self.digest != other.digest
    }

    /// Whether the sender of this message needs the notice of the sender of `other`.
    fn needs_notice_of(&self, other: &Message) -> bool {
        self.revision() < other.revision() || self.has_other_digest_than(other)
    }

    /// Whether this request is about a room.
    pub(super) fn asks_for(&self, room: &RoomId) -> bool {
        self.room_hash == hash(b"ask", &self.salt, room)
    }

    /// Whether the caller wants to be asked for a fork. A member page that no owner has listed sends its fork
    /// only in an answer, and asks for that by a request without a digest.
    pub(super) fn offers_fork(&self) -> bool {
        self.has_fork && self.digest.is_empty()
    }

    pub(super) fn revision(&self) -> Revision {
        Revision { epoch: self.epoch, time: self.time, sender: self.sender.clone() }
    }
}

/// Hashes a room's ID, so that only peers that know the ID recognise it. Requests and answers differ in
/// `direction`, so that a stranger cannot echo the hash.
fn hash(direction: &[u8], salt: &[u8], room: &RoomId) -> Vec<u8> {
    Sha256::new_with_prefix(direction).chain_update(salt).chain_update(room).finalize().to_vec()
}

/// Picks random forks to send to a member, together no larger than a notice may be. The first one is sent
/// whatever its size. Later exchanges carry the others. A peer that the notice does not list gets none.
fn pick_forks_for(access: &Access, peer: &PeerId) -> Vec<Vec<u8>> {
    let mut forks = if access.lists(peer) { access.encode_forks() } else { Vec::new() };
    let mut total_bytes = 0;
    fastrand::shuffle(&mut forks);
    forks.retain(|fork| {
        let is_first = total_bytes == 0;
        total_bytes += fork.len();
        is_first || total_bytes <= limits::NOTICE_BYTES
    });
    forks
}

/// Returns the admissions to show to a peer: this node's own, and to an owner those of the applicants.
fn admissions_for(known: &KnownRoom, own: &Identity, peer: &PeerId) -> Vec<ShownAdmission> {
    let mut shown = Vec::new();
    if let Some(admission) = known.own_admission(own) {
        shown.push(ShownAdmission { peer: own.peer.to_bytes(), admission: Some(admission) });
    }
    if known.access().is_some_and(|access| access.is_other_owner(peer)) {
        for (applicant, admission) in known.applicants.iter() {
            shown.push(ShownAdmission { peer: applicant.to_bytes(), admission: Some(admission.clone()) });
        }
    }
    shown
}

impl Exchanges {
    /// Creates the protocol handler. Peers may open streams to this node only if `is_offered`.
    pub(super) fn new(streams: &Streams, is_offered: bool) -> Self {
        Exchanges {
            protocol: Protocol::new(streams, PROTOCOL, NOTICE_EXCHANGES, is_offered),
            request_buckets: FlatMap::default(),
            #[cfg(test)]
            undelivered_questions: None,
        }
    }

    /// Whether another exchange may begin.
    pub(super) fn has_capacity(&self) -> bool {
        self.protocol.has_room()
    }

    pub(super) fn next(&mut self) -> impl Future<Output = Incoming> {
        self.protocol.next()
    }

    /// Runs an exchange as the caller, which leads to [`Exchanged::Answered`].
    pub(super) fn ask(&mut self, question: Question) {
        #[cfg(test)]
        if let Some(undelivered_questions) = &mut self.undelivered_questions {
            return undelivered_questions.push(question);
        }
        let stream = self.protocol.open(question.peer);
        self.protocol.spawn(async move {
            let result = io_timeout(limits::NOTICE_TIMEOUT, question.exchange(stream)).await;
            Exchanged::Answered(NoticeAnswer { peer: question.peer, room: question.room, result })
        });
    }

    /// Reads the request on a new stream, which leads to [`Exchanged::Asked`]. Drops the stream if the caller
    /// asks too often.
    pub(super) fn accept(&mut self, caller: Caller, mut stream: Box<Stream>, now: Instant) {
        if !self.admit(caller.peer, now) {
            return;
        }
        let read = async move {
            let request = frame::read(&mut stream, NOTICE_ASK_BYTES);
            match io_timeout(limits::NOTICE_TIMEOUT, request).await {
                Ok(request) => Exchanged::Asked(caller, request, *stream),
                Err(_) => Exchanged::Nothing,
            }
        };
        self.protocol.serve(caller, read, Exchanged::Nothing);
    }

    /// Counts a request of a peer. Returns `false` if the peer asks too often.
    pub(super) fn admit(&mut self, peer: PeerId, now: Instant) -> bool {
        // The table has at most as many buckets as the node may have connections.
        REQUEST_RATE.admit_key(&mut self.request_buckets, CONNECTIONS as usize, peer, now)
    }

    /// Writes the answer. If this node needs the caller's notice or admissions, it then reads the push, which leads to
    /// [`Exchanged::Pushed`].
    pub(super) fn answer(&mut self, caller: Caller, request: &Message, reply: Reply, mut stream: Stream) {
        let Reply { room, answer } = reply;
        let expects_push = answer.needs_notice_of(request) || answer.pushes_admissions;
        let respond = async move {
            let exchange = async {
                frame::write(&mut stream, &answer).await?;
                if expects_push {
                    frame::read(&mut stream, MAX_ANSWER_BYTES).await.map(Some)
                } else {
                    stream.close().await.map(|()| None)
                }
            };
            match io_timeout(limits::NOTICE_TIMEOUT, exchange).await {
                Ok(Some(push)) => Exchanged::Pushed(caller.peer, room, push),
                _ => Exchanged::Nothing,
            }
        };
        self.protocol.serve(caller, respond, Exchanged::Nothing);
    }

    /// Makes [`Self::ask`] queue its questions from now on, instead of opening streams.
    #[cfg(test)]
    pub(super) fn hold_questions(&mut self) {
        self.undelivered_questions = Some(Vec::new());
    }

    #[cfg(test)]
    pub(super) fn take_held(&mut self, peer: &PeerId) -> Vec<Question> {
        let Some(undelivered_questions) = &mut self.undelivered_questions else { return Vec::new() };
        undelivered_questions.extract_if(.., |question| question.peer == *peer).collect()
    }
}

impl Reply {
    /// Builds the answer to a peer's request for a room. Returns `None` if the room is closed.
    pub(super) fn new(own: &Identity, peer: &PeerId, request: &Message, known: &KnownRoom) -> Option<Self> {
        let access = known.access()?;
        let room = *access.id();
        debug_assert!(request.asks_for(&room), "only a peer that knows the room gets its notice");
        let proof = access.pass(&own.peer, peer).proof().to_vec();
        let mut answer =
            Message::new(access.revision().clone(), hash(b"answer", &request.salt, &room), proof);
        answer.digest = access.digest();
        answer.pushes_admissions = request.pushes_admissions;
        if request.lacks_keeper_list && access.keeper_invitation_of(&own.peer, peer, &request.proof).is_some()
        {
            answer.keeper_list = access.signed_keeper_list();
        }
        answer.admissions = admissions_for(known, own, peer);
        if request.needs_notice_of(&answer) {
            answer.notice = access.notice().to_vec();
        }
        if request.has_other_digest_than(&answer) {
            answer.lineage = access.encode_lineage();
            answer.forks = pick_forks_for(access, peer);
        }
        let is_unknown_and_shut_out = request.proof.is_empty() && !access.has_entry_for(peer);
        if access.is_owner() && (request.revision() < answer.revision() || is_unknown_and_shut_out) {
            // No node has a digest of this length, so a caller of any release pushes its notice.
            answer.digest.push(0);
        }
        Some(Reply { room, answer })
    }
}

impl Question {
    /// Prepares a question about a room. Returns `None` if the system has no random numbers.
    pub(super) fn new(own: &Identity, peer: PeerId, name: &Room, known: &KnownRoom) -> Option<Self> {
        debug_assert!(known.is_joined, "peers are not asked about a room that this node has left");
        let salt = random::<16>().ok()?;
        let access = known.access();
        let proof = access.map(|access| access.pass(&own.peer, &peer).proof().to_vec());
        let admissions = admissions_for(known, own, &peer);
        let room_hash = hash(b"ask", &salt, known.id());
        let request = Message {
            salt: salt.to_vec(),
            pushes_admissions: !admissions.is_empty(),
            lacks_keeper_list: access.is_some_and(Access::lacks_keeper_list),
            // Without a digest, the previous release would take this node for too old.
            digest: known.last_access().map_or(vec![0], Access::digest),
            ..Message::new(known.revision().clone(), room_hash, proof.unwrap_or_default())
        };
        let answer_hash = hash(b"answer", &salt, known.id());
        let notice = known.notice().cloned();
        let lineage = known.last_access().map(Access::encode_lineage).unwrap_or_default();
        let forks = access.map(|access| pick_forks_for(access, &peer)).unwrap_or_default();
        let former_notice = known.former_notice().cloned();
        let room = name.clone();
        Some(Question { peer, room, request, answer_hash, notice, lineage, forks, former_notice, admissions })
    }

    /// Checks an answer. Returns the push, if the responder needs this node's notice or admissions.
    ///
    /// # Errors
    /// [`io::ErrorKind::UnexpectedEof`] if the hash is wrong. Like a closed stream, that means that the peer
    /// does not know the room.
    pub(super) fn check_answer(&self, answer: &Message) -> io::Result<Option<Message>> {
        if answer.room_hash != self.answer_hash {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let mut push = Message::default();
        if answer.pushes_admissions {
            push.admissions = self.admissions.clone();
        }
        let needs_notice = answer.needs_notice_of(&self.request);
        let (Some(notice), true) = (&self.notice, needs_notice) else {
            return Ok(answer.pushes_admissions.then_some(push));
        };
        push.notice = notice.to_vec();
        if answer.has_other_digest_than(&self.request) {
            push.lineage = self.lineage.clone();
            push.forks = self.forks.clone();
            push.offered_fork = self.former_notice.as_deref().unwrap_or_default().into();
        }
        Ok(Some(push))
    }

    /// Sends the request, reads the answer, and sends the push if one is needed. Returns the answer.
    async fn exchange(&self, stream: impl Future<Output = io::Result<Stream>>) -> io::Result<Message> {
        let mut stream = stream.await?;
        frame::write(&mut stream, &self.request).await?;
        let answer: Message = frame::read(&mut stream, MAX_ANSWER_BYTES).await?;
        if let Some(push) = self.check_answer(&answer)? {
            frame::write(&mut stream, &push).await?;
            // Wait until the peer has read the push and closes the stream. A next question before that would
            // displace this exchange.
            let _ = stream.read(&mut [0]).await;
        } else {
            stream.close().await?;
        }
        Ok(answer)
    }
}

#[cfg(test)]
mod tests {
    use libp2p::identity::Keypair;
    use warren_model::Timestamp;

    use super::*;
    use crate::known::RoomStatus;

    /// A question, and the answer of a peer that has the same notice.
    fn exchange() -> (Question, Message) {
        let (key, name) = (Keypair::generate_ed25519(), "den".parse().expect("a room"));
        let (own, peer) = (Identity { peer: key.public().to_peer_id(), key }, PeerId::random());
        let access = Access::found(&name, &own, Timestamp::from_ms(1_800_000_000_000)).expect("a new room");
        let known = KnownRoom { is_joined: true, ..KnownRoom::new(RoomStatus::Open(Box::new(access))) };
        let question = Question::new(&own, peer, &name, &known).expect("a salt");
        let reply = Reply::new(&own, &peer, &question.request, &known).expect("open");
        (question, reply.answer)
    }

    #[test]
    fn a_notice_travels_only_to_a_peer_that_is_behind() {
        let (question, answer) = exchange();
        assert!(answer.notice.is_empty() && matches!(question.check_answer(&answer), Ok(None)));
        let behind = Message { epoch: 0, ..answer };
        assert!(matches!(question.check_answer(&behind), Ok(Some(push)) if !push.notice.is_empty()));
    }

    #[test]
    fn an_echo_of_the_request_is_no_answer() {
        let (question, _) = exchange();
        assert!(question.check_answer(&question.request).is_err());
    }
}
