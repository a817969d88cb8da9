//! What `tests/fuzz` sends to the group of mDNS.

use super::message::{self, Announcement, Message};
use crate::{
    discovery::limits,
    fuzzing::{parsed, peer},
};

/// Reads the input as a datagram. A query is answered, and the addresses of an answer are announced again.
///
/// # Panics
/// If what this node writes is too long, or cannot be read.
pub fn datagram(input: &[u8]) -> bool {
    let written = match message::read(input) {
        Some(Message::Query(query)) => {
            let addrs = &[parsed("/ip4/192.168.1.2/tcp/4001")];
            Announcement { name: "own", peer: peer(1), addrs, ttl: 60 }.legacy(&query)
        }
        Some(Message::Answer(answer)) => {
            Announcement { name: "own", peer: peer(1), addrs: &answer.addrs, ttl: answer.ttl }.multicast(true)
        }
        None => return false,
    };
    assert!(written.len() <= limits::MDNS_DATAGRAM_BYTES);
    match message::read(&written) {
        Some(Message::Answer(own)) => assert_eq!(own.peer, peer(1)),
        _ => assert!(written.is_empty(), "{}", written.escape_ascii()),
    }
    true
}

pub fn samples() -> Vec<Vec<u8>> {
    let addrs = &["/ip4/192.168.1.3/tcp/1", "/ip6/fd00::1/udp/1/quic-v1"].map(parsed);
    vec![message::peer_query(), Announcement { name: "far", peer: peer(2), addrs, ttl: 60 }.multicast(true)]
}
