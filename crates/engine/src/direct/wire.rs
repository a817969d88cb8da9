//! The protocol `/warren/mail/1.0.0`, which carries direct messages.
//!
//! A sealed envelope is encrypted for its recipient. A mailbox's owner is the peer whose direct messages it
//! stores.
//!
//! A peer opens a stream and writes one length-delimited [`Request`]. The other peer answers with one byte, a
//! [`Verdict`]. This module only defines and checks the messages, and does no I/O.
//!
//! | `message` | `owner` | the request |
//! |---|---|---|
//! | an envelope | | delivers a direct message of the requesting peer |
//! | a sealed envelope | another peer's ID | deposits a direct message in that peer's mailbox |
//! | a sealed envelope | the answering peer's ID | comes from that peer's mailbox, and hands a stored direct message over |
//! | | a peer ID | asks whether this is that peer's mailbox |
//! | | | says that the requesting peer is typing |
//!
//! The [envelope] has kind 6, and the recipient's peer ID in place of a room.

use libp2p::{
    Multiaddr, PeerId, StreamProtocol,
    identity::{Keypair, PublicKey},
};
use prost::Message as _;
use warren_model::{
    Nick, Timestamp,
    envelope::{self, Body, Envelope, Header},
};
use warren_net::internal::scope::peer_of;
use warren_private::sealed;

pub const PROTOCOL: StreamProtocol = StreamProtocol::new("/warren/mail/1.0.0");

/// A request. Which of `message` and `owner` are empty determines its kind, as the module's table shows.
#[derive(prost::Message)]
pub struct Request {
    #[prost(bytes = "vec", tag = "1")]
    pub message: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub owner: Vec<u8>,
    /// The token from the owner's [`Card`], in a request to a mailbox.
    #[prost(bytes = "vec", tag = "3")]
    pub token: Vec<u8>,
}

/// The answer to a request. An unknown byte counts as a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The direct message is stored, by this request or an earlier one.
    Taken = 0,
    /// The sender has exceeded its quota or its rate limit, or the disk is failing.
    Full = 1,
    /// The sender is a stranger or muted, or the request is invalid.
    Refused = 2,
}

impl From<u8> for Verdict {
    fn from(byte: u8) -> Self {
        match byte {
            0 => Verdict::Taken,
            1 => Verdict::Full,
            _ => Verdict::Refused,
        }
    }
}

/// The data that a sender needs to write to an offline peer through its mailbox. The peer announces its card
/// in its rooms.
#[derive(prost::Message)]
pub struct Card {
    /// The X25519 key to which direct messages are sealed.
    #[prost(bytes = "vec", tag = "1")]
    pub seal_key: Vec<u8>,
    /// A multiaddr that ends with the peer ID of the mailbox.
    #[prost(bytes = "vec", tag = "2")]
    pub mailbox: Vec<u8>,
    /// The peer's signature over "warren-mailbox:" and the mailbox's peer ID. A mailbox needs no state to
    /// check it.
    #[prost(bytes = "vec", tag = "3")]
    pub token: Vec<u8>,
}

impl Card {
    /// Creates the card for the owner of `key`. Returns `None` if the address has no peer ID, or the key
    /// cannot sign.
    pub fn new(key: &Keypair, mailbox: &Multiaddr) -> Option<Self> {
        let token = key.sign(&token_payload(&peer_of(mailbox)?)).ok()?;
        Some(Card { seal_key: sealed::public_key(key)?.to_vec(), mailbox: mailbox.to_vec(), token })
    }

    /// Decodes a card, and returns it with the peer ID and the address of its mailbox.
    pub(super) fn read(bytes: &[u8]) -> Option<(Self, PeerId, Multiaddr)> {
        let card = Card::decode(bytes).ok()?;
        let addr = Multiaddr::try_from(card.mailbox.clone()).ok()?;
        Some((card, peer_of(&addr)?, addr))
    }

    /// Returns the request that deposits a direct message for the card's owner, or `None` if the card's key
    /// is unusable. The request is the same each time, so a mailbox recognises a repeat.
    pub fn deposit(self, sender: &Keypair, owner: &PeerId, message: &[u8]) -> Option<Request> {
        Some(Request {
            message: sealed::seal(sender, &self.seal_key, message)?,
            owner: owner.to_bytes(),
            token: self.token,
        })
    }
}

/// Whether `owner` signed this token for this mailbox. The peer IDs of warren's keys contain the public key.
pub(super) fn is_valid_token(token: &[u8], owner: &PeerId, mailbox: &PeerId) -> bool {
    PublicKey::try_decode_protobuf(owner.as_ref().digest())
        .is_ok_and(|key| key.verify(&token_payload(mailbox), token))
}

/// Returns the bytes that a token signs.
fn token_payload(mailbox: &PeerId) -> Vec<u8> {
    [b"warren-mailbox:", &mailbox.to_bytes()[..]].concat()
}

/// Signs a direct message. Returns `None` if the key cannot sign, or the peer ID is longer than that of any
/// key.
#[cfg(any(test, feature = "testing"))]
pub fn sign(key: &Keypair, to: &PeerId, nick: &Nick, time: Timestamp, text: String) -> Option<Vec<u8>> {
    sign_with_header(key, to, nick, (time, &Header::default()), text)
}

/// Like [`sign`], with a given header for the envelope.
pub(super) fn sign_with_header(
    key: &Keypair,
    to: &PeerId,
    nick: &Nick,
    at: (Timestamp, &Header),
    text: String,
) -> Option<Vec<u8>> {
    // `seal_with_header` only signs. The encryption for a mailbox is in `Card::deposit`.
    envelope::seal_with_header(key, &to.to_base58().parse().ok()?, nick, at, &Body::Direct(text)).ok()
}

/// Returns the envelope of a direct message, if its author signed it for this recipient.
pub(super) fn verify(message: &[u8], to: &PeerId) -> Option<Envelope> {
    let envelope = envelope::open(message).ok()?;
    (matches!(envelope.body, Body::Direct(_)) && envelope.room.as_str() == to.to_base58()).then_some(envelope)
}
