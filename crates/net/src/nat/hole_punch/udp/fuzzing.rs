//! What `tests/fuzz` sends in place of the other side of a punch.

use smol::future::block_on;

use super::{PacketType, PunchToken, packet, read_packet, wire};
use crate::fuzzing::{round_trip, script};

const TOKEN: PunchToken = [7; 16];

/// Reads the input as a datagram and as a hello. Only the very bytes of a datagram are taken for it.
pub fn message(input: &[u8]) -> bool {
    let kind = read_packet(input, TOKEN).inspect(|kind| assert_eq!(packet(*kind, TOKEN), input));
    let rewrite = |bytes: &[u8]| {
        let (hello, mut written) = (block_on(wire::read(&mut script(bytes))).ok()?, Vec::new());
        block_on(wire::write(&mut written, &hello)).ok().map(|()| written)
    };
    round_trip(input, &rewrite) || kind.is_some()
}

pub fn samples() -> Vec<Vec<u8>> {
    let hellos = (1..=3).map(|kind| [&[25, kind, 192, 0, 2, 1, 15, 161, 0, 1][..], &TOKEN].concat());
    hellos.chain([PacketType::Probe, PacketType::Ack].map(|kind| packet(kind, TOKEN))).collect()
}
