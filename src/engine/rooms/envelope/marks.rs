//! Marks: envelopes that matter for some seconds. They have no place, and no member remembers them.
//!
//! To 0.1 and 0.2 their kinds are unknown, so those forward them and show nothing.

use libp2p::{
    Multiaddr, PeerId,
    identity::{Keypair, SigningError},
    multiaddr::Protocol,
};

use super::{Content, Header, Unverified, VERSION, addresses};
use crate::{
    base::model::{Nick, Room, Timestamp},
    net::scope::peer_of,
};

/// The author is typing.
pub(crate) const TYPING: u32 = 7;

/// The author asks for the members in `addrs`, each as `/p2p/PEER`: they announce themselves, or count as gone. Without any, it
/// asks to be answered as a newcomer is.
pub(crate) const MISSING: u32 = 8;

pub(crate) fn seal(
    key: &Keypair,
    (room, nick, time): (&Room, &Nick, Timestamp),
    header: &Header,
    kind: u32,
    peers: &[PeerId],
) -> Result<Vec<u8>, SigningError> {
    let mut content = Content { version: VERSION, time: time.bits(), kind, ..Content::default() };
    content.lead = header.lead;
    content.borrowed = header.is_borrowed;
    content.author = key.public().encode_protobuf();
    content.room = room.as_str().into();
    content.nick = nick.as_str().into();
    for peer in peers {
        content.addrs.push(Multiaddr::from(Protocol::P2p(*peer)).to_vec());
    }
    content.sign(key)
}

impl Unverified {
    /// The members that it asks for.
    pub(crate) fn missing(&self) -> Vec<PeerId> {
        let mut peers = Vec::new();
        if self.content.kind == MISSING {
            addresses(self.content.addrs.clone())
                .iter()
                .filter_map(peer_of)
                .for_each(|peer| peers.push(peer));
        }
        peers
    }
}
