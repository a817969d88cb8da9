//! What `tests/fuzz` sends to the group of mDNS.

use std::net::IpAddr;

use simple_dns::{CLASS, Name, Packet, ResourceRecord, rdata::RData};

use super::{
    lookup,
    message::{self, Announcement, Message},
};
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

/// Reads the input as the answer to a lookup of `printer.local`.
///
/// # Panics
/// If it yields more addresses than it has room for, or if its repetition adds any.
pub fn host_answer(input: &[u8]) -> bool {
    let name = Name::new_unchecked("printer.local");
    let mut found = Vec::new();
    lookup::add_addresses(input, &name, &mut found);
    let count = found.len();
    lookup::add_addresses(input, &name, &mut found);
    assert!(found.len() == count && 4 * count <= input.len());
    count > 0
}

pub fn host_answers() -> Vec<Vec<u8>> {
    ["192.168.1.30", "fd00::30"].map(|ip| host_response("printer.local", parsed(ip), 120)).into()
}

/// Encodes an answer with one address.
pub(super) fn host_response(owner: &str, ip: IpAddr, ttl: u32) -> Vec<u8> {
    let data = match ip {
        IpAddr::V4(ip) => RData::A(ip.into()),
        IpAddr::V6(ip) => RData::AAAA(ip.into()),
    };
    let mut packet = Packet::new_reply(0);
    packet.answers.push(ResourceRecord::new(Name::new_unchecked(owner), CLASS::IN, ttl, data));
    message::encode(&packet).unwrap_or_default()
}
