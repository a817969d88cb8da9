//! The rhythms of keep-alives, and the dials of silent addresses.

use std::time::Duration;

use quinn_proto::ConnectionError;

use super::{
    super::{core::Id, rhythm::QUIC_KEEP_ALIVE_PUNCHED},
    pair::{CLEAN, DELAY, Datagram, Pair},
};
use crate::{tests::DEAD_LINK, transport::limits};

const SECOND: Duration = Duration::from_secs(1);

fn punched(pair: &mut Pair) {
    pair.client.setup.handshakes.set_offers_rare_keep_alives(pair.server.peer, true);
}

fn metered_client(pair: &mut Pair) {
    pair.client.meter();
}

fn metered_server(pair: &mut Pair) {
    pair.server.meter();
    punched(pair);
}

/// A connection that has settled.
fn connected(prepare: fn(&mut Pair)) -> (Pair, Id, Id) {
    let mut pair = Pair::new(CLEAN, 1);
    prepare(&mut pair);
    let (mut pair, client, server) = Pair::shake_hands(pair);
    pair.pass(5 * SECOND);
    (pair, client, server)
}

/// The sizes of the datagrams of both ends.
fn sizes(pair: &mut Pair, time: Duration) -> Vec<usize> {
    pair.recorded = Some(Vec::new());
    pair.pass(time);
    pair.recorded.take().expect("asked for").iter().map(Vec::len).collect()
}

#[test]
fn both_ends_keep_the_rhythm_that_their_offers_allow() {
    // The last client offers no rare keep-alives.
    let cases =
        [|_: &mut Pair| (), punched, metered_client, metered_server, |pair: &mut Pair| pair.server.meter()];
    for (prepare, pings) in cases.into_iter().zip([91, 62, 12, 12, 91]) {
        let (mut pair, client, server) = connected(prepare);
        let packets = sizes(&mut pair, 1200 * SECOND).iter().filter(|size| **size > 1).count();
        assert!(packets.abs_diff(2 * pings) <= 2, "{packets} packets for {pings} pings");
        assert!(pair.client.is_connected(client) && pair.server.is_connected(server));
    }
}

#[test]
fn both_ends_of_a_metered_connection_keep_their_nats_open() {
    let (mut pair, ..) = connected(metered_client);
    let seconds: Vec<usize> = (0..600).map(|_| sizes(&mut pair, SECOND).len()).collect();
    assert!(seconds.windows(28).all(|window| window.iter().sum::<usize>() >= 2), "{seconds:?}");
}

/// Lets time pass behind a NAT that picks another port after so many silent seconds. Returns the client's longest silence.
fn behind_nat(pair: &mut Pair, memory: u32, seconds: u32) -> u32 {
    let (mut silence, mut longest) = (0, 0);
    for _ in 0..seconds {
        let before = pair.client_datagrams;
        pair.pass(SECOND);
        silence = if pair.client_datagrams == before { silence + 1 } else { 1 };
        longest = longest.max(silence);
        if silence == memory {
            pair.client.addr.set_port(pair.client.addr.port() + 1);
        }
    }
    longest
}

#[test]
fn a_metered_dialler_nudges_as_seldom_as_its_nat_allows() {
    let (mut pair, client, _) = connected(metered_client);
    behind_nat(&mut pair, 30, 60);
    // One new address says nothing about the NAT's memory.
    pair.client.addr.set_port(2002);
    for (memory, pause) in [(30, 26), (20, 18), (10, 8)] {
        behind_nat(&mut pair, memory, 200);
        let longest = behind_nat(&mut pair, memory, 200);
        assert!((pause..=pause + 1).contains(&longest), "{longest} s behind a NAT of {memory} s");
        assert!(pair.client.is_connected(client));
    }
}

#[test]
fn a_dead_link_is_noticed_in_time_although_old_packets_are_replayed() {
    for (prepare, most) in [punched, metered_client].into_iter().zip([DEAD_LINK, 117 * SECOND]) {
        let (mut pair, client, server) = connected(prepare);
        pair.recorded = Some(Vec::new());
        let packets = |pair: &Pair| pair.recorded.iter().flatten().filter(|bytes| bytes.len() > 1).count();
        pair.until("a ping and its answer", |pair| packets(pair) == 2);
        let bytes = pair.recorded.take().and_then(|mut all| all.pop()).expect("the answer");
        let replay = Datagram { from: pair.server.addr, to: pair.client.addr, bytes };
        pair.filter = |_| false;
        for _ in 0..most.as_secs() {
            pair.pass(SECOND);
            pair.deliver(&replay);
        }
        assert_eq!(pair.client.lost(client), Some(ConnectionError::TimedOut));
        assert_eq!(pair.server.lost(server), Some(ConnectionError::TimedOut));
    }
}

#[test]
fn a_metered_sender_notices_a_dead_link_as_soon_as_any() {
    let (mut pair, client, _) = connected(metered_client);
    pair.filter = |_| false;
    let stream = pair.client.open(client);
    assert!(pair.client.write(client, stream, b"21.5").is_ready());
    pair.pass(limits::QUIC_IDLE);
    assert_eq!(pair.client.lost(client), Some(ConnectionError::TimedOut));
}

#[test]
fn a_punched_path_survives_an_outage_whenever_that_begins() {
    for step in 0..2 * QUIC_KEEP_ALIVE_PUNCHED.as_secs() as u32 {
        let (mut pair, client, server) = connected(punched);
        pair.pass(step * SECOND / 2);
        pair.filter = |_| false;
        pair.pass(limits::QUIC_IDLE / 2);
        pair.filter = |_| true;
        pair.pass(2 * DEAD_LINK);
        assert!(pair.client.is_connected(client) && pair.server.is_connected(server), "{step}");
    }
}

/// What the last of so many unanswered dials has sent.
fn dial_in_vain(pair: &mut Pair, dials: u32) -> Vec<usize> {
    pair.filter = |_| false;
    let mut sent = Vec::new();
    for _ in 0..dials {
        let dial = pair.connect();
        sent = sizes(pair, 2 * limits::QUIC_HANDSHAKE_TIMEOUT);
        pair.client.core.release(dial);
    }
    pair.filter = |_| true;
    sent
}

#[test]
fn an_address_that_never_answered_gets_one_datagram_until_it_does() {
    let mut pair = Pair::new(CLEAN, 1);
    assert!(dial_in_vain(&mut pair, limits::QUIC_SILENT_DIALS).len() >= 5);
    assert_eq!(dial_in_vain(&mut pair, 1), [1200]);
    assert!(pair.client.core.is_empty());
    Pair::shake_hands(pair);
}

#[test]
fn a_lost_warren_gets_knocks_and_answers_one_after_its_restart() {
    let (mut pair, client, _) = connected(|_| ());
    pair.client.core.release(client);
    pair.server.restart();
    assert_eq!(dial_in_vain(&mut pair, limits::QUIC_KNOCKING_DIALS + 1), [1200]);
    assert_eq!(dial_in_vain(&mut pair, 1), [limits::QUIC_KNOCK_BYTES; 4]);
    assert!(pair.client.core.is_empty());
    let begun = pair.now;
    let (pair, ..) = Pair::shake_hands(pair);
    assert!(pair.now - begun < 6 * DELAY, "one more round trip: {:?}", pair.now - begun);
}
