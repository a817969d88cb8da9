//! Attacks on a core: floods of handshakes, noise, and packets that are nearly valid.

use std::{net::SocketAddr, task::Poll, time::Duration};

use proptest::prelude::*;

use super::{
    super::core::{ConnectionState, Core, Id, Meta},
    pair::*,
};
use crate::transport::limits;

/// Handshakes that stay half-open: their clients never receive the answers.
fn half_open(pair: &mut Pair, count: usize) -> Vec<Id> {
    pair.filter = |datagram| datagram.from.port() == 1001;
    (0..count)
        .map(|_| {
            pair.connect();
            pair.arrival()
        })
        .collect()
}

#[test]
fn after_many_handshakes_a_client_has_to_prove_its_address() {
    let mut pair = Pair::new(CLEAN, 1);
    half_open(&mut pair, limits::QUIC_RETRY_ABOVE);
    assert_eq!(pair.server.core.drops().retried, 0);
    pair.filter = |_| true;
    let begun = pair.now;
    let client = pair.connect();
    pair.until("the handshake", |pair| pair.client.is_connected(client));
    assert!(pair.server.core.drops().retried >= 1);
    assert_eq!(pair.now - begun, 4 * DELAY, "the proof costs a round trip");
}

#[test]
fn too_many_handshakes_of_a_network_are_refused_and_make_way_for_another() {
    let mut pair = Pair::new(CLEAN, 1);
    half_open(&mut pair, limits::QUIC_RETRY_ABOVE);
    // From here on clients prove their address, but the only answer that they receive is the Retry that requests it.
    pair.filter = |datagram| datagram.to.port() != 1001 || datagram.bytes[0] & 0xf0 == 0xf0;
    let held: Vec<Id> = (limits::QUIC_RETRY_ABOVE..limits::QUIC_HALF_OPEN)
        .map(|_| {
            pair.connect();
            pair.arrival()
        })
        .collect();
    let before = pair.server.core.drops();
    pair.client.addr.set_port(1002);
    let client = pair.connect();
    pair.pass(5 * DELAY);
    assert!(pair.client.lost(client).is_some(), "refused");
    assert_eq!(pair.server.core.drops().refused, before.refused + 1);
    assert!(held.iter().all(|id| pair.server.lost(*id).is_none()));
    // A peer of another network takes the place of the youngest.
    pair.client.addr = ([203, 0, 113, 9], 1003).into();
    let client = pair.connect();
    pair.until("the handshake", |pair| pair.client.is_connected(client));
    let lost: Vec<&Id> = held.iter().filter(|id| pair.server.lost(**id).is_some()).collect();
    assert_eq!(lost, [held.last().expect("some")]);
}

#[test]
fn a_handshake_that_does_not_end_times_out() {
    let mut pair = Pair::new(CLEAN, 1);
    let ids = half_open(&mut pair, limits::QUIC_RETRY_ABOVE);
    pair.pass(limits::QUIC_HANDSHAKE_TIMEOUT);
    for id in ids {
        assert!(pair.server.lost(id).is_some());
        pair.server.core.release(id);
    }
    pair.pass(Duration::from_secs(10));
    assert!(pair.server.core.is_empty());
    pair.filter = |_| true;
    let client = pair.connect();
    pair.until("the handshake", |pair| pair.client.is_connected(client));
    assert_eq!(pair.server.core.drops().retried, 0);
}

#[test]
fn an_unanswered_dial_times_out() {
    let mut pair = Pair::new(CLEAN, 1);
    pair.filter = |_| false;
    let client = pair.connect();
    pair.until("the end", |pair| pair.client.lost(client).is_some());
    assert_eq!(pair.elapsed(), limits::QUIC_HANDSHAKE_TIMEOUT);
    pair.client.core.release(client);
    pair.until("draining", |pair| pair.client.core.is_empty());
}

#[test]
fn a_peer_that_opens_streams_without_end_loses_the_connection() {
    let (mut pair, client, server) = Pair::connected(CLEAN, 1);
    let mut accepted = 0;
    while pair.server.lost(server).is_none() {
        let open = |state: &mut ConnectionState| state.poll_outbound(&mut idle());
        while let Some(Poll::Ready(Ok(stream))) = pair.client.core.with(client, open) {
            assert!(pair.client.write(client, stream, b"x").is_ready());
            pair.client.core.with(client, |state| state.drop_stream(stream, true, true));
        }
        pair.pass(DELAY);
        while let Some(stream) = pair.server.accept(server) {
            pair.server.core.with(server, |state| state.drop_stream(stream, true, true));
            accepted += 1;
        }
        assert!(accepted < 2 * limits::STREAM_BURST);
    }
    assert!(accepted >= limits::STREAM_BURST, "{accepted} streams");
}

#[test]
fn data_that_nobody_reads_counts_until_it_is_discarded() {
    let (mut pair, client, server) = Pair::connected(CLEAN, 1);
    let (full, other) = (pair.client.open(client), pair.client.open(client));
    assert!(pair.client.write(client, full, &[0; 100_000]).is_ready());
    assert!(pair.client.write(client, other, &[0; 2_000]).is_ready());
    let unread = |pair: &mut Pair| pair.server.core.with(server, |state| state.unread()).expect("held");
    pair.until("the data", |pair| unread(pair) >= 100_000);
    pair.pass(DELAY);
    assert!(unread(&mut pair) < 120_000, "{}", unread(&mut pair));
    let end = |pair: &mut Pair| pair.server.core.with(server, ConnectionState::end_largest_stream);
    assert_eq!(end(&mut pair), Some(true));
    assert!(unread(&mut pair) < 5_000);
    let mut buf = [0; 3_000];
    assert_eq!((pair.server.accept(server), pair.server.accept(server)), (Some(full), Some(other)));
    assert!(matches!(pair.server.read(server, full, &mut buf), Poll::Ready(Err(_))));
    assert!(matches!(pair.server.read(server, other, &mut buf), Poll::Ready(Ok(2_000))));
    assert_eq!((unread(&mut pair), end(&mut pair)), (0, Some(false)));
    pair.pass(DELAY);
    assert!(matches!(pair.client.write(client, full, b"x"), Poll::Ready(Err(_))), "the peer knows");
}

#[test]
fn queued_responses_are_limited_while_the_socket_is_full() {
    let mut pair = Pair::new(CLEAN, 1);
    let meta = Meta { from: attacker(), local_ip: None, ecn: None };
    for n in 0..limits::QUIC_REPLIES as u8 + 5 {
        // An unknown version, which is answered with the supported versions.
        let mut bytes = vec![0xc0, 9, 9, 9, 9, 8, n, 1, 2, 3, 4, 5, 6, 7, 8, 8, 7, 6, 5, 4, 3, 2, 1, 0];
        bytes.resize(1200, 0);
        pair.server.core.handle_datagram(pair.now, meta, &bytes);
    }
    assert_eq!(sent(&mut pair.server.core, &pair.now), limits::QUIC_REPLIES);
    assert_eq!(pair.server.core.drops().replies, 5);
}

fn attacker() -> SocketAddr {
    ([203, 0, 113, 5], 6666).into()
}

/// How many datagrams a core sends. None is longer than what was received.
fn sent(core: &mut Core, now: &std::time::Instant) -> usize {
    let mut bytes = Vec::new();
    let mut count = 0;
    while let Some(transmit) = core.poll_transmit(*now, 1, &mut bytes) {
        assert!(transmit.size <= 1200);
        bytes.clear();
        count += 1;
    }
    count
}

/// Real datagrams of a whole connection.
fn recorded() -> Vec<Vec<u8>> {
    let mut pair = Pair::new(CLEAN, 1);
    pair.recorded = Some(Vec::new());
    let client = pair.connect();
    let server = pair.arrival();
    transfer_when_connected(&mut pair, client, server);
    pair.client.close(client);
    pair.pass(Duration::from_secs(5));
    pair.recorded.take().expect("asked for")
}

fn transfer_when_connected(pair: &mut Pair, client: Id, server: Id) {
    pair.until("the handshake", |pair| pair.client.is_connected(client) && pair.server.is_connected(server));
    assert_eq!(transfer(pair, End::Client, (client, server), b"hello").as_slice(), b"hello");
}

fn mutate(bytes: &[u8], cut: usize, flips: &[(usize, u8)]) -> Vec<u8> {
    let mut bytes = bytes[..bytes.len() - cut % bytes.len()].to_vec();
    let len = bytes.len();
    for (at, flip) in flips {
        bytes[at % len] ^= flip;
    }
    bytes
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]

    #[test]
    fn noise_leaves_no_trace(datagrams in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..1400), 1..40)) {
        let (mut pair, client, server) = Pair::connected(CLEAN, 1);
        pair.pass(Duration::from_secs(1));
        for (n, bytes) in datagrams.iter().enumerate() {
            // Unknown senders, and one with the peer's address.
            let from = if n % 2 == 0 { attacker() } else { pair.client.addr };
            pair.server.core.handle_datagram(pair.now, Meta { from, local_ip: None, ecn: None }, bytes);
        }
        prop_assert!(pair.server.core.poll_incoming().is_none());
        prop_assert_eq!(pair.server.core.size(), (1, 1));
        prop_assert!(sent(&mut pair.server.core, &pair.now) <= datagrams.len());
        prop_assert!(pair.server.is_connected(server) && pair.client.is_connected(client));
        prop_assert_eq!(transfer(&mut pair, End::Server, (client, server), b"still here"), b"still here");
    }

    #[test]
    fn nearly_valid_packets_do_no_harm(
        picks in prop::collection::vec((any::<prop::sample::Index>(), 0usize..1500, prop::collection::vec((any::<usize>(), any::<u8>()), 0..4)), 1..40),
    ) {
        let real = recorded();
        let (mut pair, client, server) = Pair::connected(CLEAN, 1);
        for (pick, cut, flips) in picks {
            let bytes = mutate(pick.get::<Vec<u8>>(&real), cut, &flips);
            let (client_addr, server_addr) = (pair.client.addr, pair.server.addr);
            for (side, other) in [(&mut pair.server, client_addr), (&mut pair.client, server_addr)] {
                for from in [attacker(), other] {
                    side.core.handle_datagram(pair.now, Meta { from, local_ip: None, ecn: None }, &bytes);
                }
            }
        }
        // What looks like the beginning of a handshake is treated as one, and ends in time.
        while let Some(arrival) = pair.server.core.poll_incoming() {
            pair.server.core.release(arrival.id);
        }
        while let Some(arrival) = pair.client.core.poll_incoming() {
            pair.client.core.release(arrival.id);
        }
        prop_assert!(pair.server.core.size().0 <= 1 + limits::QUIC_HALF_OPEN);
        pair.pass(Duration::from_secs(20));
        prop_assert_eq!(pair.server.core.size(), (1, 1));
        prop_assert_eq!(pair.client.core.size(), (1, 1));
        prop_assert_eq!(transfer(&mut pair, End::Client, (client, server), b"still here"), b"still here");
    }
}
