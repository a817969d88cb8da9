use std::{net::IpAddr, time::Duration};

use proptest::prelude::*;

use super::*;
use crate::tests::{effort, peer};

fn end(n: usize) -> End {
    (peer(n), ConnectionId::new_unchecked(n))
}

/// A host in the `n`th network.
fn at(n: usize, host: u8) -> Origin {
    Some(IpAddr::from([11, (n / 256) as u8, n as u8, host]))
}

fn quota(reservations: usize, circuits: usize) -> Quota {
    Quota::new(Limits { reservations, circuits, ..Limits::default() })
}

/// Requests a reservation for each of `peers`, and returns how many get one.
fn reserve(quota: &mut Quota, peers: std::ops::Range<usize>, origin: Origin, now: Instant) -> usize {
    peers.filter(|n| quota.reserve(end(*n), origin, now).is_ok()).count()
}

#[test]
fn circuits_use_the_connection_of_the_latest_reservation_request() {
    let (now, mut quota) = (Instant::now(), quota(8, 8));
    assert_eq!(quota.connection_of(&peer(1)), None);
    for connection in [5, 6].map(ConnectionId::new_unchecked) {
        quota.reserve((peer(1), connection), at(1, 1), now).expect("a free slot");
        assert_eq!(quota.connection_of(&peer(1)), Some(connection));
    }
}

#[test]
fn invited_peers_get_few_circuits_and_leave_the_others_to_members() {
    let mut quota = Quota::new(Limits::FOR_FAMILY);
    reserve(&mut quota, 0..1, None, Instant::now());
    let (target, connection) = end(0);
    let mut connect_small =
        |from| quota.connect_small(end(from), at(from, 1), target, Some(connection)).is_ok();
    let granted: usize = (0..10).map(|_| usize::from(connect_small(1))).sum();
    assert_eq!(granted, limits::INVITED_CIRCUITS_PER_PEER);
    let of_others = (2..100).filter(|from| connect_small(*from)).count();
    assert_eq!(limits::INVITED_CIRCUITS_PER_PEER + of_others, limits::INVITED_CIRCUITS);
    let of_member = connect(&mut quota, 100, None, 0).expect("a free slot");
    assert!(quota.is_small(0) && !quota.is_small(of_member));
}

/// Requests a circuit between two peers, each with the connection of its number.
fn connect(quota: &mut Quota, from: usize, origin: Origin, to: usize) -> Result<CircuitId, QuotaRefusal> {
    let (target, connection) = end(to);
    quota.connect(end(from), origin, target, Some(connection))
}

#[test]
fn one_address_gets_a_third_one_network_half_and_others_find_slots() {
    let (mut quota, now) = (quota(240, 10), Instant::now());
    assert_eq!(reserve(&mut quota, 0..1000, at(1, 1), now), 80);
    for host in 2..200 {
        reserve(&mut quota, 1000 * usize::from(host)..1000 * usize::from(host) + 10, at(1, host), now);
    }
    assert_eq!(quota.reservations(), 120);
    assert_eq!(quota.reserve(end(7), at(1, 99), now), Ok(()), "a reservation can be renewed");
    assert_eq!(reserve(&mut quota, 1_000_000..1_000_030, at(2, 1), now), 30, "another network");
}

#[test]
fn a_reservation_can_be_renewed_while_the_relay_is_full() {
    let (mut quota, now) = (quota(8, 8), Instant::now());
    (0..8).for_each(|n| assert_eq!(quota.reserve(end(n), at(n, 1), now), Ok(()), "{n}"));
    assert_eq!(quota.reserve(end(8), at(8, 1), now), Err(QuotaRefusal::Full));
    let later = now + limits::RELAY_RESERVATION - Duration::from_secs(1);
    (0..7).for_each(|n| assert_eq!(quota.reserve(end(n), at(n, 1), later), Ok(()), "{n}"));
    assert_eq!(quota.next_timeout(), Some(now + limits::RELAY_RESERVATION));
    assert_eq!(quota.expire(now + limits::RELAY_RESERVATION), [peer(7)]);
    assert!(!quota.has(&peer(7)) && quota.has(&peer(6)));
    assert_eq!(quota.reserve(end(8), at(8, 1), later), Ok(()));
}

#[test]
fn local_peers_are_limited_only_by_the_total() {
    let (mut quota, now) = (quota(200, 10), Instant::now());
    assert_eq!(reserve(&mut quota, 0..1000, None, now), 200);
}

#[test]
fn a_circuit_needs_a_reservation_and_a_connection_at_its_end() {
    let (mut quota, now) = (quota(8, 8), Instant::now());
    assert_eq!(connect(&mut quota, 1, at(1, 1), 2), Err(QuotaRefusal::NoReservation));
    quota.reserve(end(2), at(2, 1), now).expect("a free slot");
    assert_eq!(quota.connect(end(1), at(1, 1), peer(2), None), Err(QuotaRefusal::NoReservation));
    assert_eq!(connect(&mut quota, 2, at(2, 1), 2), Err(QuotaRefusal::Itself));
    let circuit = connect(&mut quota, 1, at(1, 1), 2).expect("a free slot");
    assert_eq!(quota.ends(circuit), Some([end(1), end(2)]));
    assert_eq!((quota.circuits_over(end(1)), quota.circuits_over(end(2))), (vec![circuit], vec![circuit]));
    quota.remove_reservation(&peer(2));
    assert!(quota.has(&peer(1)) && quota.has(&peer(2)));
    assert_eq!(quota.close(circuit), Some([end(1), end(2)]));
    assert!(!quota.has(&peer(1)) && !quota.has(&peer(2)));
    assert_eq!(quota.close(circuit), None);
}

#[test]
fn circuits_from_and_to_one_peer_are_limited() {
    let (mut quota, now) = (quota(100, 1000), Instant::now());
    (0..100).for_each(|n| quota.reserve(end(n), None, now).expect("a free slot"));
    let most = quota.limits.circuits_per_peer;
    assert_eq!((1..100).filter(|n| connect(&mut quota, 0, None, *n).is_ok()).count(), most);
    assert_eq!((1..100).filter(|n| connect(&mut quota, *n, None, 0).is_ok()).count(), most);
}

#[test]
fn one_network_cannot_take_all_circuits_nor_all_of_one_target() {
    let (mut quota, now) = (quota(300, 120), Instant::now());
    (0..200).for_each(|n| quota.reserve(end(n), None, now).expect("a free slot"));
    for from in 1000..2000 {
        // The circuits are counted below.
        let _ = connect(&mut quota, from, at(1, from as u8), 0);
    }
    assert_eq!(quota.circuits(), quota.limits.circuits_per_peer / 2);
    assert!(connect(&mut quota, 1, at(2, 1), 0).is_ok(), "another network reaches that target");
    for from in 1000..effort(1100, 2000) {
        for to in 1..200 {
            let _ = connect(&mut quota, from, at(1, from as u8), to);
        }
    }
    assert_eq!(quota.circuits(), 61, "half of them, and the one of the other network");
    let of_others = (0..20).filter(|n| connect(&mut quota, *n, at(3, 1), n + 1).is_ok()).count();
    assert_eq!(of_others, 20);
}

#[test]
fn requests_have_a_burst_and_a_rate() {
    let (mut quota, now) = (quota(8, 8), Instant::now());
    let mut bucket = None;
    let allowed = (0..1000).filter(|_| quota.allows_request(&mut bucket, at(1, 1), now)).count();
    assert_eq!(allowed, limits::RELAY_BURST_PER_PEER as usize);
    let later = now + 3 * limits::RELAY_INTERVAL_PER_PEER;
    assert_eq!((0..1000).filter(|_| quota.allows_request(&mut bucket, at(1, 1), later)).count(), 3);
    let left = limits::RELAY_BURST_PER_OWNER as usize - 3;
    // In 30 s the bucket of the network has emptied: the first requests do not count any more.
    assert_eq!((0..1000).filter(|_| quota.allows_request(&mut None, at(1, 2), later)).count(), left);
    assert!(quota.allows_request(&mut None, at(2, 1), later), "another network");
    assert!(quota.allows_request(&mut None, None, later), "a peer in a network of this machine");
}

#[test]
fn dials_of_absent_peers_are_free_and_no_dial_costs_the_reservation() {
    let (mut quota, mut buckets, now) = (quota(8, 8), PeerBuckets::default(), Instant::now());
    assert_eq!(quota.reserve(end(1), at(2, 1), now), Ok(()));
    let mut admit = |request| quota.admit(&end(0).0, &request, &mut buckets, at(1, 1), now);
    assert!((0..1000).all(|_| admit(HopRequest::Connect(end(2).0)) == Err(QuotaRefusal::NoReservation)));
    let dials = (0..1000).filter(|_| admit(HopRequest::Connect(end(1).0)).is_ok()).count();
    assert_eq!(dials, limits::RELAY_BURST_PER_PEER as usize);
    assert_eq!(admit(HopRequest::Reserve), Ok(()));

    while quota.allows_request(&mut None, at(2, 2), now) {}
    let mut reserve =
        |n| quota.admit(&end(n).0, &HopRequest::Reserve, &mut PeerBuckets::default(), at(2, 1), now);
    assert_eq!(
        [reserve(1), reserve(3)],
        [Ok(()), Err(QuotaRefusal::RateLimited)],
        "a renewal, and a new one"
    );
}

#[test]
fn the_table_of_networks_is_limited_and_a_new_network_is_served() {
    let (mut quota, now) = (quota(8, 8), Instant::now());
    for n in 0..2 * limits::RELAY_OWNERS {
        assert!(quota.allows_request(&mut None, at(n, 1), now), "{n}");
        assert!(quota.buckets.len() <= limits::RELAY_OWNERS);
    }
}

proptest! {
    /// The limits hold for any requests, and while few networks are hostile a peer from another one gets a slot.
    #[test]
    fn limits_hold(
        networks in 1usize..6,
        requests in prop::collection::vec((any::<bool>(), 0usize..200, 0usize..200, any::<u8>()), 0..800),
    ) {
        let (mut quota, now) = (quota(64, 32), Instant::now());
        for (is_circuit, from, to, host) in requests {
            let origin = at(from % networks, host);
            // Some are refused.
            match is_circuit {
                true => drop(connect(&mut quota, from, origin, to)),
                false => drop(quota.reserve(end(from), origin, now)),
            }
        }
        // Each network may take half of what the earlier ones left.
        let most = |all: usize| all - (all >> networks);
        prop_assert!(quota.reservations() <= most(64) && quota.circuits() <= most(32));
        prop_assert_eq!(quota.reserve(end(1000), at(77, 1), now), Ok(()));
        prop_assert!(connect(&mut quota, 1001, at(78, 1), 1000).is_ok());
    }
}
