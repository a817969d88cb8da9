//! The signed envelope, version 1: the format of warren's messages.
//!
//! The data of a gossipsub message is a `Sealed` protobuf:
//!
//! ```proto
//! message Sealed {
//!   bytes content   = 1;  // an encoded Content
//!   bytes signature = 2;  // by the author's key, over "warren-envelope:" followed by `content`
//! }
//! message Content {
//!   uint32  version = 1;  // 1
//!   bytes   author  = 2;  // the author's public key as a libp2p PublicKey protobuf
//!   string  room    = 3;  // the topic, so that a message cannot be replayed into another room
//!   string  nick    = 4;
//!   fixed64 time    = 5;  // hybrid logical clock: 48 bits of ms since 1970, 16 bits of count
//!   uint32  kind    = 6;  // 1 text, 2 action, 3 here, 4 gone, 5 data, 6 direct; 7 typing, 8 missing: see `marks.rs`
//!   string  text    = 7;  // for kinds 1, 2 and 6
//!   repeated bytes addrs = 8;  // for kind 3: multiaddrs at which the author may be reached
//!   string  subject = 9;  // for kind 5, as the next two
//!   bytes   bytes   = 10;
//!   bool    retain  = 11; // members keep the latest value of the subject; for kind 3: the author is an MQTT broker of the room
//!   bytes   card    = 12; // for kind 3: the author's mailbox, see `direct/wire.rs`
//!   bytes   place   = 13; // for kinds 1 to 5: run (8 bytes) and number (4), see `cursor.rs`
//!   uint64  run_age = 20; // milliseconds since that run began, if `time` has jumped or stood still meanwhile
//!   bytes   large   = 14; // for kind 5, in place of the bytes: see `large.rs`
//!   bytes   series  = 15; // for kind 5: see `series.rs`
//!   uint32  lead    = 16; // seconds by which `time` is ahead of the time to show
//!   bytes   endings = 17; // for kind 3, and the first message of a run: see `endings.rs`
//!   fixed64 value_version = 18; // for kind 5, if it is retained: see `version.rs`
//!   bytes   echoes  = 19; // for kind 3: see `replay/echoes.rs`
//!   bool    borrowed = 21; // the time to show is not that of the author's system clock
//!   bytes   links   = 22; // for kinds 1 and 2: see `links.rs`
//!   uint64  pause   = 23; // milliseconds since the run's latest message, at least 1; a message states only a long pause
//!   bytes   taken   = 24; // for kind 5 from a hub or a leaf: when each message was first published, as varints of ms since 1970
//!   string  release = 25; // for kind 3 in a private room: the author's version of warren
//!   uint64  backlog = 26; // likewise: the author's messages that no other member is known to have
//!   uint32  offline_after = 27; // for kind 3: the author's `--offline-after` in seconds, see `crates/engine/src/pulse.rs`
//!   optional bytes profile = 28; // for kind 3 in a private room: tags and jobs, see `profile.rs`
//!   bytes   provenance = 31; // for kind 5 from a hub or a leaf: see `provenance.rs`
//! }
//! ```
//!
//! The signature covers the received bytes of `content`, so it does not depend on how a protobuf library
//! encodes them, and any peer can forward a message later with its proof. `Sealed` itself has exactly one
//! valid encoding: the fields in order, and nothing else. So a message has one gossip ID, the SHA-256 of the
//! data. A forged copy has other bytes and so another ID: it cannot suppress the original.
//!
//! A message of an unknown kind is forwarded but not shown; one of another version is neither. Signatures are
//! those of libp2p keys: ed25519 as in RFC 8032; secp256k1 as ECDSA over SHA-256 in DER, with the lower of
//! the two valid values of `s`. Envelopes of an ed25519 key of small order are ignored: one signature is
//! valid for any content.

mod header;
mod large;
pub mod links;
pub mod marks;
pub mod peek;

use std::time::Duration;

use libp2p::{
    Multiaddr, PeerId,
    identity::{Keypair, PublicKey, SigningError},
};
use prost::Message as _;
use warren_net::internal::limits::ADDRESS_BYTES;

pub use self::header::Header;
use crate::{
    Content as Said, Data, Message, MessageId, Nick, Room, Timestamp,
    batch::{Batch, Origin},
    dating::millis,
    identity::decode_public,
    limits::{self, PRESENCE_ADDRESSES, TEXT_BYTES},
    signature, weak_key,
};

/// An envelope: the signed form in which one message or a batch of messages travels, decoded. [`open`]
/// returns only envelopes with a valid signature.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// The author's peer ID.
    pub author: PeerId,
    /// The room that it was sent to.
    pub room: Room,
    /// The author's nickname.
    pub nick: Nick,
    /// The time by the author's hybrid logical clock.
    pub time: Timestamp,
    /// Message numbers, clock data and links.
    pub header: Header,
    /// The contents.
    pub body: Body,
}

/// The contents of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// A message from a user: a text, an action, or data with a subject.
    Said(Said),
    /// An announcement that the author is in the room. It has the addresses at which the author can be
    /// dialled, so that a new member that knows one member finds the others. The bytes are the encoded record
    /// of the author's mailbox, or empty if it has none.
    Here(Vec<Multiaddr>, Vec<u8>),
    /// A direct message to one peer. In a room it counts as unknown.
    Direct(String),
    /// The author leaves the room.
    Gone,
    /// A kind that this version does not know.
    Unknown(u32),
}

impl Envelope {
    /// Returns the key under which a history stores the envelope. `id` is the SHA-256 of the envelope's data.
    pub fn key(&self, id: MessageId) -> Key<'_> {
        Key {
            author: &self.author,
            time: self.time,
            id,
            subject: self.body.retained(),
            class: self.body.class(),
        }
    }
}

impl Body {
    /// Creates a chat message.
    pub fn text(text: impl Into<String>) -> Self {
        Body::Said(Said::Text(text.into()))
    }

    /// Whether the message comes from a user, and not from the node itself.
    pub fn is_said(&self) -> bool {
        matches!(self, Body::Said(_))
    }

    /// Returns how many messages this counts as, in statistics and for rate limits. An envelope of a series
    /// counts as one.
    pub fn messages(&self) -> u32 {
        match self {
            Body::Said(content) if !content.is_of_series() => content.messages(),
            _ => 1,
        }
    }

    /// Returns which of its author's quotas in the history the message counts against.
    pub fn class(&self) -> Class {
        match self {
            Body::Said(Said::Data(data)) if data.is_retained && data.bytes.is_empty() => Class::Deletion,
            Body::Said(content) if !content.is_conversation() => Class::Data,
            _ => Class::Chat,
        }
    }

    /// Returns the [`Subject::hash`](crate::Subject::hash) of a retained message's subject, or 0
    /// if the message is not retained.
    pub fn retained(&self) -> u64 {
        match self {
            Body::Said(Said::Data(data)) if data.is_retained => data.subject.hash(),
            _ => 0,
        }
    }
}

impl Batch {
    /// Converts a validated envelope into a batch.
    pub fn new(envelope: Envelope, id: MessageId, origin: Origin) -> Self {
        let Envelope { author, room, nick, time, header, body } = envelope;
        let is_goodbye = matches!(body, Body::Gone);
        let nick = Some(nick);
        let mut batch =
            Batch { origin, is_goodbye, lead: header.lead, ..Batch::head(author, nick, time, header.place) };
        if header.run_age > 0 {
            batch.run_age = millis(Duration::from_millis(header.run_age));
        }
        batch.pause = (header.pause > 0).then(|| millis(Duration::from_millis(header.pause)));
        if let Body::Said(content) = body {
            batch.messages = content.messages();
            let author = Some(author);
            let nick = batch.nick.clone();
            batch.message = Some(Box::new(Message {
                room,
                author,
                nick,
                content,
                time_ms: time.shown_ms(header.lead),
                id,
                links: header.decode_links(),
                taken_ms: header.decode_taken(),
                ids: None,
            }));
            batch.provenance = header.provenance.into();
        }
        batch
    }
}

/// Why data is not a valid envelope.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum OpenError {
    /// Longer than [`limits::ENVELOPE_BYTES`].
    #[error("{0} bytes are more than the {most} of an envelope", most = limits::ENVELOPE_BYTES)]
    Oversized(usize),
    /// Not in the format of an envelope.
    #[error("not an envelope: {0}")]
    Malformed(&'static str),
    /// A version that this program does not know.
    #[error("unknown envelope version {0}")]
    Version(u32),
    /// The signature does not belong to the content and the author.
    #[error("the signature is invalid")]
    Forged,
    /// Anybody can sign for the author's key.
    #[error("the author's key proves nothing")]
    WeakKey,
    /// The message is encrypted with a key of a private room that this node does not have.
    #[error("it has a key that this node does not know")]
    Unreadable,
}

/// The outer protobuf message. The module's documentation describes the fields.
#[derive(Clone, PartialEq, prost::Message)]
struct Sealed {
    #[prost(bytes = "vec", tag = "1")]
    content: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    signature: Vec<u8>,
}

/// The signed protobuf message. The module's documentation describes the fields.
#[derive(Clone, PartialEq, prost::Message)]
struct Content {
    #[prost(uint32, tag = "1")]
    version: u32,
    #[prost(bytes = "vec", tag = "2")]
    author: Vec<u8>,
    #[prost(string, tag = "3")]
    room: String,
    #[prost(string, tag = "4")]
    nick: String,
    #[prost(fixed64, tag = "5")]
    time: u64,
    #[prost(uint32, tag = "6")]
    kind: u32,
    #[prost(string, tag = "7")]
    text: String,
    #[prost(bytes = "vec", repeated, tag = "8")]
    addrs: Vec<Vec<u8>>,
    #[prost(string, tag = "9")]
    subject: String,
    #[prost(bytes = "vec", tag = "10")]
    bytes: Vec<u8>,
    #[prost(bool, tag = "11")]
    retain: bool,
    #[prost(bytes = "vec", tag = "12")]
    card: Vec<u8>,
    #[prost(bytes = "vec", tag = "13")]
    place: Vec<u8>,
    #[prost(uint64, tag = "20")]
    run_age: u64,
    #[prost(bytes = "vec", tag = "14")]
    large: Vec<u8>,
    #[prost(bytes = "vec", tag = "15")]
    series: Vec<u8>,
    #[prost(uint32, tag = "16")]
    lead: u32,
    #[prost(bytes = "vec", tag = "17")]
    endings: Vec<u8>,
    #[prost(fixed64, tag = "18")]
    value_version: u64,
    #[prost(bytes = "vec", tag = "19")]
    echoes: Vec<u8>,
    #[prost(bool, tag = "21")]
    borrowed: bool,
    #[prost(bytes = "vec", tag = "22")]
    links: Vec<u8>,
    #[prost(uint64, tag = "23")]
    pause: u64,
    #[prost(bytes = "vec", tag = "24")]
    taken: Vec<u8>,
    #[prost(string, tag = "25")]
    release: String,
    #[prost(uint64, tag = "26")]
    backlog: u64,
    #[prost(uint32, tag = "27")]
    offline_after: u32,
    #[prost(bytes = "vec", optional, tag = "28")]
    profile: Option<Vec<u8>>,
    #[prost(bytes = "vec", tag = "31")]
    provenance: Vec<u8>,
}

// The values of the field `kind`. `marks.rs` has two more.
const KIND_TEXT: u32 = 1;
const KIND_ACTION: u32 = 2;
const KIND_HERE: u32 = 3;
const KIND_GONE: u32 = 4;
const KIND_DATA: u32 = 5;
const KIND_DIRECT: u32 = 6;

/// The version of the format.
const VERSION: u32 = 1;
/// The prefix of the signed bytes, which keeps the signature from being valid for anything but an envelope.
const DOMAIN: &[u8] = b"warren-envelope:";

/// Encodes and signs a message. The caller must refuse contents larger than [`TEXT_BYTES`], because peers
/// reject such an envelope.
#[cfg(any(test, feature = "testing"))]
pub fn seal(
    key: &Keypair,
    room: &Room,
    nick: &Nick,
    time: Timestamp,
    body: &Body,
) -> Result<Vec<u8>, SigningError> {
    seal_with_header(key, room, nick, (time, &Header::default()), body)
}

/// Like [`seal`], but also encodes a header: message numbers, clock data and links.
pub fn seal_with_header(
    key: &Keypair,
    room: &Room,
    nick: &Nick,
    (time, header): (Timestamp, &Header),
    body: &Body,
) -> Result<Vec<u8>, SigningError> {
    let kind = match body {
        Body::Said(Said::Text(_)) => KIND_TEXT,
        Body::Said(Said::Action(_)) => KIND_ACTION,
        Body::Here(..) => KIND_HERE,
        Body::Gone => KIND_GONE,
        Body::Said(Said::Data(_)) => KIND_DATA,
        Body::Direct(_) => KIND_DIRECT,
        Body::Unknown(kind) => *kind,
    };
    let addrs = if let Body::Here(addrs, _) = body { &addrs[..] } else { &[][..] };
    let content = if let Body::Said(content) = body { Some(content) } else { None };
    let text = match body {
        Body::Direct(text) => text.as_str(),
        Body::Said(content) => {
            let (text, _is_action) = content.text();
            text
        }
        _ => "",
    };
    // An announcement uses the field `retain` to say that its author is an MQTT broker.
    let announces_broker = header.is_broker && kind == KIND_HERE;
    let data = content.and_then(Said::data);
    Content {
        version: VERSION,
        author: key.public().encode_protobuf(),
        room: room.as_str().into(),
        nick: nick.as_str().into(),
        time: time.bits(),
        kind,
        text: text.into(),
        addrs: addrs.iter().take(PRESENCE_ADDRESSES).map(Multiaddr::to_vec).collect(),
        subject: data.map_or("", |data| data.subject.as_str()).into(),
        bytes: data.map_or_else(Vec::new, |data| data.bytes.clone()),
        retain: data.is_some_and(|data| data.is_retained) || announces_broker,
        card: if let Body::Here(_, card) = body { card.clone() } else { Vec::new() },
        place: if header.place.run == 0 { Vec::new() } else { header.place.encode() },
        lead: header.lead,
        borrowed: header.is_borrowed,
        echoes: header.echoes.clone(),
        endings: header.endings.clone(),
        value_version: header.version.0,
        series: data.map_or_else(Vec::new, |data| data.series.clone()),
        large: Vec::new(),
        run_age: header.run_age,
        links: header.links.clone(),
        pause: header.pause,
        taken: header.taken.clone(),
        provenance: header.provenance.clone(),
        release: header.release.clone(),
        backlog: header.backlog,
        offline_after: header.offline_after.map_or(0, |time| time.seconds().into()),
        profile: header.profile.clone(),
    }
    // This moves the reference to a large payload from `bytes` to `large`.
    .pack_large()
    .sign(key)
}

impl Content {
    fn sign(self, key: &Keypair) -> Result<Vec<u8>, SigningError> {
        let content = self.encode_to_vec();
        let signature = signature::sign(key, &signed_bytes(&content))?;
        Ok(Sealed { content, signature }.encode_to_vec())
    }
}

/// A message whose signature has not been checked: any peer may have written it.
#[derive(Debug)]
pub struct Unverified {
    key: PublicKey,
    room: Room,
    nick: Nick,
    header: Header,
    /// The fields that are not in `header`.
    content: Content,
    /// The bytes that the signature covers.
    signed: Vec<u8>,
    signature: Vec<u8>,
}

/// Decodes a message and checks its signature. Any input gives a message or an error.
pub fn open(data: &[u8]) -> Result<Envelope, OpenError> {
    read(data)?.verify_signature()
}

/// Decodes a message without checking its signature, since that check takes milliseconds on a router.
pub fn read(data: &[u8]) -> Result<Unverified, OpenError> {
    if data.len() > limits::ENVELOPE_BYTES {
        return Err(OpenError::Oversized(data.len()));
    }
    let sealed = Sealed::decode(data).map_err(|_| OpenError::Malformed("not a protobuf"))?;
    if sealed.encode_to_vec() != data {
        return Err(OpenError::Malformed("not the one valid encoding"));
    }
    let mut content =
        Content::decode(&*sealed.content).map_err(|_| OpenError::Malformed("content is not a protobuf"))?;
    if content.version != VERSION {
        return Err(OpenError::Version(content.version));
    }
    if content.author.len() > limits::KEY_BYTES || sealed.signature.len() > limits::SIGNATURE_BYTES {
        return Err(OpenError::Malformed("key or signature too long"));
    }
    let room = content.room.parse().map_err(|_| OpenError::Malformed("no valid room name"))?;
    let nick = content.nick.parse().map_err(|_| OpenError::Malformed("no valid nickname"))?;
    if content.text.len() > TEXT_BYTES {
        return Err(OpenError::Malformed("text too long"));
    }
    let key = decode_public(&content.author).ok_or(OpenError::Malformed("no valid public key"))?;
    if weak_key::is_weak(&key) {
        return Err(OpenError::WeakKey);
    }
    let signed = signed_bytes(&sealed.content);
    let signature = sealed.signature;
    let header = Header::take_from(&mut content);
    Ok(Unverified { key, room, nick, header, content, signed, signature })
}

/// Returns the timestamp that a message claims, or 0 if it is malformed. This is cheap, and verifies nothing.
pub fn time_of(data: &[u8]) -> Timestamp {
    let content = Sealed::decode(data).and_then(|sealed| Content::decode(&*sealed.content));
    Timestamp::from_bits(content.map_or(0, |content| content.time))
}

impl Unverified {
    /// Returns the author that the message claims.
    pub fn author(&self) -> PeerId {
        self.key.to_peer_id()
    }

    /// Returns the timestamp that the message claims.
    pub fn time(&self) -> Timestamp {
        Timestamp::from_bits(self.content.time)
    }

    /// Returns the header that the message claims.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// Checks that the message was written for `topic`, and replaces its room by `room`, which is this node's
    /// name for the topic.
    ///
    /// # Errors
    /// [`OpenError::Malformed`].
    pub fn of_room(self, topic: &Room, room: &Room) -> Result<Self, OpenError> {
        if self.room != *topic {
            return Err(OpenError::Malformed("it belongs to another room"));
        }
        Ok(Unverified { room: room.clone(), ..self })
    }

    /// Whether the message is retained data: members keep it until a later value of its subject
    /// replaces it.
    pub fn is_retained(&self) -> bool {
        self.content.kind == KIND_DATA && self.content.retain
    }

    /// Checks the signature.
    ///
    /// # Errors
    /// [`OpenError::Forged`].
    pub fn verify_signature(self) -> Result<Envelope, OpenError> {
        if !signature::verify(&self.key, &self.signed, &self.signature) {
            return Err(OpenError::Forged);
        }
        Ok(self.trust())
    }

    /// Converts the message without checking its signature. Use it only if the signature was checked before.
    pub fn trust(self) -> Envelope {
        let author = self.author();
        let time = self.time();
        let Unverified { room, nick, header, content, .. } = self;
        let content = content.unpack_large();
        let body = match content.kind {
            KIND_TEXT => Body::Said(Said::Text(content.text)),
            KIND_ACTION => Body::Said(Said::Action(content.text)),
            KIND_HERE => Body::Here(addresses(content.addrs), content.card),
            KIND_GONE => Body::Gone,
            KIND_DATA => match content.subject.parse() {
                Ok(subject) => {
                    let data = Data {
                        subject,
                        bytes: content.bytes,
                        is_retained: content.retain,
                        series: content.series,
                    };
                    Body::Said(Said::Data(data))
                }
                // Data with an invalid subject counts as an unknown kind and not as an error, so that a later
                // release can allow more subjects.
                Err(_) => Body::Unknown(KIND_DATA),
            },
            KIND_DIRECT => Body::Direct(content.text),
            kind => Body::Unknown(kind),
        };
        Envelope { author, room, nick, time, header, body }
    }
}

/// Decodes the first valid addresses, up to the limit for an announcement.
fn addresses(encoded: Vec<Vec<u8>>) -> Vec<Multiaddr> {
    let short = encoded.into_iter().filter(|addr| addr.len() <= ADDRESS_BYTES);
    short.filter_map(|addr| Multiaddr::try_from(addr).ok()).take(PRESENCE_ADDRESSES).collect()
}

fn signed_bytes(content: &[u8]) -> Vec<u8> {
    [DOMAIN, content].concat()
}
/// The fields that identify and classify a message, from which an [`Entry`] is made.
#[derive(Clone, Copy, Debug)]
pub struct Key<'a> {
    pub author: &'a PeerId,
    pub time: Timestamp,
    pub id: MessageId,
    /// The hash of the subject if the message is retained, or else 0.
    pub subject: u64,
    pub class: Class,
}

impl<'a> Key<'a> {
    /// Creates the key of a chat message, or of a message that this node cannot read.
    pub fn new(author: &'a PeerId, time: Timestamp, id: MessageId) -> Self {
        Key { author, time, id, subject: 0, class: Class::Chat }
    }
}

/// The kind of a message. For eviction, each class of an author counts as a separate author. So a node's
/// sensor data does not evict its chat, and its deletions do not evict its retained values.
#[derive(Clone, Copy, Debug)]
pub enum Class {
    /// Chat, and any message that this node cannot read.
    Chat,
    /// A message with a subject, meant for programs.
    Data,
    /// An empty retained value, which deletes the value of its subject.
    Deletion,
}

#[cfg(test)]
mod tests;
