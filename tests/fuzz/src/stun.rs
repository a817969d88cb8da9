//! A STUN client that has sent a request, and a server. The tests of `nat::stun` run this, too.

use std::{net::SocketAddr, time::Instant};

use warren_net::internal::nat::stun::{
    Family,
    client::{Client, Depth, Event, Target},
    framed,
    server::{Server, ServerSocket},
    verdict::Evidence,
};

// The limits have different paths in the two crates that include this file.
use super::limits;

/// Gives a datagram to a client, as if from the server that it sent a request to, and to a server.
///
/// The first byte selects how much of a valid message precedes the rest of `data`: without the right ID and checksum,
/// little code would be reached.
///
/// # Panics
/// If client or server panic, which is what fuzzing looks for, or if a response is too long.
pub(crate) fn datagram(data: &[u8]) {
    let Some((shape, rest)) = data.split_first() else { return };
    let now = Instant::now();
    let server_addr = SocketAddr::from(([198, 51, 100, 10], 3478));
    let local = SocketAddr::from(([192, 168, 1, 2], 4001));
    let mut client = Client::new([0; 32]);
    client.check(Family::V4, &[Target { server: server_addr, local }], Depth::Full, now);
    let request = client.poll_transmit().map(|transmit| transmit.bytes).unwrap_or_default();
    let Some(id) = request.get(8..20).and_then(|id| <[u8; 12]>::try_from(id).ok()) else { return };
    let bytes = match shape % 4 {
        0 => rest.to_vec(),
        1 => framed(0x0101, id, rest, shape & 4 != 0),
        2 => framed(0x0111, id, rest, shape & 4 != 0),
        _ => framed(0x0001, id, rest, shape & 4 != 0),
    };
    client.handle_input(server_addr, &bytes, now);
    let mut evidence = Evidence::new(Family::V4);
    while let Some(event) = client.poll_event() {
        match event {
            Event::Observed(seen) => evidence.observe(seen),
            Event::Tested(test) => evidence.test(test),
            _ => {}
        }
    }
    // Any verdict can be displayed.
    let _ = evidence.verdict(now).display(now).to_string();
    let mut server = Server::new(now);
    let other = SocketAddr::from(([198, 51, 100, 11], 3479));
    server.set_sockets([server_addr, other].map(ServerSocket::bound));
    if let Some(reply) = server.handle(local, server_addr, &bytes, now) {
        assert!(reply.bytes.len() <= limits::STUN_ANSWER_BYTES);
        assert!(server.handle(local, server_addr, &reply.bytes, now).is_none(), "a response to a response");
    }
}
