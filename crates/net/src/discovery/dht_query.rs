//! The keys and the queries by which peers find each other in Kademlia.

use std::fmt;

use sha2::{Digest, Sha256};

/// The key of a room in the DHT: a hash, so that the nodes that store it do not learn the room's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RoomKey(pub [u8; 32]);

impl RoomKey {
    /// SHA-256 of `warren-room:` and the room's name.
    pub fn new(room: &str) -> Self {
        RoomKey(Sha256::new_with_prefix(b"warren-room:").chain_update(room).finalize().into())
    }

    /// As a multihash (code 0x12 for SHA-256, 32 bytes), the form of provider keys in the IPFS DHT.
    pub fn multihash(&self) -> Vec<u8> {
        [&[0x12, 0x20], &self.0[..]].concat()
    }
}

/// A query in the DHT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DhtQuery {
    /// Announce this node as a member of the room.
    Provide(RoomKey),
    /// Look up the other members.
    Lookup(RoomKey),
}

impl fmt::Display for DhtQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, RoomKey([a, b, ..])) = match self {
            DhtQuery::Provide(key) => ("providing", key),
            DhtQuery::Lookup(key) => ("looking up", key),
        };
        write!(f, "{what} room {a:02x}{b:02x}..")
    }
}

/// Selects the Kademlia DHT to join.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DhtNetwork {
    /// The DHT of warren nodes.
    #[default]
    Private,
    /// The IPFS DHT, joined as a client.
    Public,
}
