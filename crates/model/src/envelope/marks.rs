//! Marks: envelopes that matter only for a few seconds, such as typing indicators. Unlike the author's
//! lasting messages, they have no sequence number, and no member stores them.

use libp2p::{
    Multiaddr, PeerId,
    identity::{Keypair, SigningError},
    multiaddr::Protocol,
};
use warren_net::internal::scope::peer_of;

use super::{Content, Header, Unverified, VERSION, addresses};
use crate::{Nick, Room, Timestamp};

/// The kind of a mark which says that its author is typing.
pub const TYPING: u32 = 7;

/// The kind of a mark that asks whether the members in `addrs`, each given as `/p2p/PEER`, are still online.
/// They must announce themselves, or count as gone. Without any address, the mark asks the room to answer its
/// author like a newcomer.
pub const MISSING: u32 = 8;

/// Encodes and signs a mark of the given `kind`. `peers` are the members that a [`MISSING`] mark asks about.
pub fn seal(
    key: &Keypair,
    (room, nick, time): (&Room, &Nick, Timestamp),
    header: &Header,
    kind: u32,
    peers: &[PeerId],
) -> Result<Vec<u8>, SigningError> {
    let mut content = Content { version: VERSION, time: time.bits(), kind, ..Content::default() };
    // Both fields describe `time`: by how many seconds it is ahead of the time to show, and whether the
    // author took the time from its neighbours.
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
    /// Returns the members that a [`MISSING`] mark asks about. The result is empty for other messages.
    pub fn missing(&self) -> Vec<PeerId> {
        let mut peers = Vec::new();
        if self.content.kind == MISSING {
            for addr in &addresses(self.content.addrs.clone()) {
                if let Some(peer) = peer_of(addr) {
                    peers.push(peer);
                }
            }
        }
        peers
    }
}
