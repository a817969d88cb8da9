use super::*;
use crate::{limits::ADDRESSES, outcomes::DialOutcome};

fn addr(peer: PeerId) -> Multiaddr {
    format!("/ip4/203.0.113.1/tcp/4001/p2p/{peer}").parse().expect("valid")
}

fn relays(named: &[PeerId], wanted: usize, now: Instant) -> Reservations {
    let mut relays = Reservations::new(named.iter().map(|peer| (*peer, addr(*peer))), now);
    relays.set_wanted(wanted);
    relays
}

/// Makes the requests that are due, and returns their relays and listeners.
fn request(relays: &mut Reservations, now: Instant) -> Vec<(PeerId, ListenerId)> {
    let mut requested = Vec::new();
    while let Some(ReservationAction::Reserve(peer, _)) = relays.poll(now) {
        let listener = ListenerId::next();
        relays.on_requested(&peer, listener);
        requested.push((peer, listener));
    }
    requested
}

#[cfg(feature = "member-relays")]
#[test]
fn members_get_one_reservation_and_leave_the_other_to_a_relay() {
    let now = Instant::now();
    let mut relays = relays(&[], 2, now);
    let [one, other, relay] = [(); 3].map(|()| PeerId::random());
    for member in [one, other] {
        relays.on_relay_found(member, addr(member), now);
        relays.set_for_members(&member, true);
    }
    assert!(matches!(relays.poll(now), Some(ReservationAction::Reserve(..))));
    relays.on_requested(&one, ListenerId::next());
    assert_eq!((relays.poll(now), relays.next_timeout()), (None, None));
    relays.on_relay_found(relay, addr(relay), now);
    assert_eq!(relays.poll(now), Some(ReservationAction::Reserve(relay, addr(relay))));
}

#[test]
fn one_familys_relay_gets_a_third_reservation() {
    let now = Instant::now();
    let [one, two, family, other_family] = [(); 4].map(|()| PeerId::random());
    let mut relays = relays(&[one, two], 2, now);
    assert_eq!(request(&mut relays, now).len(), 2);
    for relay in [family, other_family] {
        relays.on_relay_found(relay, addr(relay), now);
        relays.set_for_family(&relay, true);
    }
    let [(third, _)] = request(&mut relays, now)[..] else { panic!("not one request") };
    assert_eq!((relays.poll(now), relays.next_timeout()), (None, None));
    assert_eq!(relays.without_quota().next(), None);
    relays.on_accepted(&third, None, now);
    assert_eq!(relays.without_quota().next(), Some(third));
}

#[test]
fn two_relays_are_requested_and_named_ones_first() {
    let (now, [one, two, three]) = (Instant::now(), [(); 3].map(|()| PeerId::random()));
    let mut relays = relays(&[two], 2, now);
    relays.on_relay_found(one, addr(one), now);
    relays.on_relay_found(three, addr(three), now);
    let requested = request(&mut relays, now);
    assert_eq!((requested.len(), requested[0].0), (2, two));
    assert_eq!((relays.held().count(), relays.is_awaited()), (0, true));
    for (peer, _) in &requested {
        relays.on_accepted(peer, None, now);
    }
    assert_eq!((relays.held().count(), relays.is_awaited()), (2, false));
    assert_eq!(relays.next_timeout(), Some(now + limits::RELAY_RENEW));
}

#[test]
fn a_named_relay_is_reported_with_its_state_and_next_request() {
    let (now, [one, found]) = (Instant::now(), [(); 2].map(|()| PeerId::random()));
    let mut relays = relays(&[one], 1, now);
    relays.on_relay_found(found, addr(found), now);
    let report = |relays: &Reservations, now| {
        let hosts: Vec<NamedHost> = relays.named(now).collect();
        assert_eq!((hosts.len(), &hosts[0].addr), (1, &addr(one).to_string()));
        (hosts[0].state, hosts[0].next_try)
    };
    assert_eq!(report(&relays, now), (HostState::Trying, Some(Duration::ZERO)));
    let (_, listener) = request(&mut relays, now)[0];
    relays.on_accepted(&one, None, now);
    assert_eq!(report(&relays, now), (HostState::Up, None));
    relays.on_listener_closed(listener, now, 0.0);
    assert_eq!(report(&relays, now), (HostState::Down, Some(limits::RELAY_RETRY_FIRST)));
    relays.on_error(&one, &|| HostError::new(DialOutcome::Refused, "refused"), now);
    assert_eq!(relays.named(now).next().and_then(|host| host.cause).expect("an error").text, "refused");
    relays.set_wanted(0);
    assert_eq!(report(&relays, now), (HostState::Unused, None));
}

#[test]
fn reservations_at_relays_no_longer_named_are_released() {
    let (now, [one, two, found]) = (Instant::now(), [(); 3].map(|()| PeerId::random()));
    let mut relays = relays(&[one, two], 2, now);
    relays.on_relay_found(found, addr(found), now);
    let requested = request(&mut relays, now);
    relays.on_accepted(&one, None, now);
    let of_two = requested.iter().find(|(peer, _)| *peer == two).expect("requested").1;
    let third = PeerId::random();
    let closed = relays.set_named([(one, addr(one)), (third, addr(third))], now);
    assert_eq!(closed, [of_two]);
    assert_eq!(
        relays.held().collect::<Vec<_>>(),
        [one],
        "the relay that is still named keeps its reservation"
    );
    assert_eq!(request(&mut relays, now)[0].0, third);
    assert!(!relays.is_named(&two) && !relays.is_named(&found));
    let elsewhere =
        "/ip4/203.0.113.9/tcp/4001".parse::<Multiaddr>().expect("valid").with_p2p(one).expect("new");
    assert_eq!(relays.set_named([(one, elsewhere.clone())], now).len(), 2);
    assert_eq!(relays.poll(now), Some(ReservationAction::Reserve(one, elsewhere)));
}

#[test]
fn a_dead_relay_is_replaced_at_once_and_asked_again_later() {
    let (now, [one, two]) = (Instant::now(), [(); 2].map(|()| PeerId::random()));
    let mut relays = relays(&[one, two], 1, now);
    let requested = request(&mut relays, now);
    let [(first, listener)] = requested[..] else { panic!("one is wanted: {requested:?}") };
    relays.on_accepted(&first, None, now);
    let (gone, delay) = relays.on_listener_closed(listener, now, 0.0).expect("it was held");
    assert_eq!((gone, delay), (first, limits::RELAY_RETRY_FIRST));
    let requested = request(&mut relays, now);
    assert!(requested.len() == 1 && requested[0].0 != first);
}

/// A reservation at one relay, and its listener.
fn held(lifetime: Option<Duration>, now: Instant) -> (Reservations, PeerId, ListenerId) {
    let one = PeerId::random();
    let mut relays = relays(&[one], 1, now);
    let listener = request(&mut relays, now)[0].1;
    relays.on_accepted(&one, lifetime, now);
    (relays, one, listener)
}

#[test]
fn a_reservation_is_renewed_before_it_expires() {
    let now = Instant::now();
    let (mut relays, one, listener) = held(None, now);
    let later = now + limits::RELAY_RENEW;
    assert_eq!(relays.next_timeout(), Some(later));
    assert_eq!(relays.poll(later - Duration::from_secs(1)), None);
    assert_eq!(relays.poll(later), Some(ReservationAction::Renew(listener)));
    assert_eq!(relays.poll(later), None, "it is requested once");
    relays.on_accepted(&one, None, later);
    assert_eq!(relays.next_timeout(), Some(later + limits::RELAY_RENEW));
    let (relays, ..) = held(Some(Duration::from_secs(120)), now);
    assert_eq!(relays.next_timeout(), Some(now + Duration::from_secs(60)));
}

#[test]
fn a_failed_renewal_is_repeated_until_the_reservation_expires() {
    let (now, mut tries) = (Instant::now(), 0);
    let (mut relays, one, listener) = held(None, now);
    let end = now + limits::RELAY_RESERVATION;
    let mut at = now;
    while at < end {
        at = relays.next_timeout().expect("something is due");
        match relays.poll(at) {
            Some(ReservationAction::Renew(renewed)) => {
                assert_eq!((renewed, relays.held().count()), (listener, 1));
                relays.on_renewal_failed(listener, at);
                tries += 1;
            }
            Some(ReservationAction::Close(closed)) => assert_eq!((closed, at), (listener, end)),
            other => panic!("{other:?}"),
        }
    }
    assert!((3..100).contains(&tries), "{tries}");
    assert_eq!(relays.on_listener_closed(listener, end, 0.0), None, "this node closed it");
    assert_eq!(request(&mut relays, end)[0].0, one);
}

#[test]
fn a_relay_that_moves_is_requested_at_its_new_address() {
    let (now, one) = (Instant::now(), PeerId::random());
    let mut relays = relays(&[one], 1, now);
    let listener = request(&mut relays, now)[0].1;
    relays.on_accepted(&one, None, now);
    relays.on_listener_closed(listener, now, 0.0);
    assert_eq!(relays.poll(now), None, "it is backed off");
    let moved: Multiaddr = format!("/ip4/203.0.113.9/tcp/4001/p2p/{one}").parse().expect("valid");
    relays.on_relay_found(one, moved.clone(), now);
    assert_eq!(relays.poll(now), Some(ReservationAction::Reserve(one, moved)));
    let listener = request(&mut relays, now)[0].1;
    let (_, delay) = relays.on_listener_closed(listener, now, 0.0).expect("requested");
    assert_eq!(
        relays.poll(now + delay),
        Some(ReservationAction::Reserve(one, addr(one))),
        "the address that the operator named"
    );
}

#[test]
fn a_node_that_peers_can_dial_needs_no_reservation() {
    let (now, one) = (Instant::now(), PeerId::random());
    let mut relays = relays(&[one], 2, now);
    let listener = request(&mut relays, now)[0].1;
    relays.on_accepted(&one, None, now);
    relays.set_wanted(0);
    assert_eq!(relays.poll(now), Some(ReservationAction::Close(listener)));
    assert_eq!((relays.poll(now), relays.next_timeout()), (None, None));
}

#[test]
fn the_table_is_limited() {
    let now = Instant::now();
    let mut relays = relays(&[], 0, now);
    for _ in 0..1000 {
        let peer = PeerId::random();
        relays.on_relay_found(peer, addr(peer), now);
    }
    assert_eq!(relays.known.len(), limits::RELAYS);
}

#[test]
fn a_full_table_accepts_named_relays_and_keeps_those_in_use() {
    let now = Instant::now();
    let mut relays = relays(&[], limits::RESERVATIONS, now);
    for _ in 0..limits::RELAYS {
        let peer = PeerId::random();
        relays.on_relay_found(peer, addr(peer), now);
    }
    let used = request(&mut relays, now);
    let named: Vec<PeerId> = (0..ADDRESSES).map(|_| PeerId::random()).collect();
    assert_eq!(relays.set_named(named.iter().map(|peer| (*peer, addr(*peer))), now), []);
    assert!(named.iter().all(|peer| relays.is_named(peer)));
    assert!(used.len() == limits::RESERVATIONS && used.iter().all(|(peer, _)| relays.is_used(peer)));
    let one_more = PeerId::random();
    relays.on_relay_found(one_more, addr(one_more), now);
    assert!(!relays.known.contains_key(&one_more), "every relay in the table is named or in use");
}
