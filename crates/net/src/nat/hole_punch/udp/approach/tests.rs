use std::net::{Ipv4Addr, SocketAddrV4};

use super::*;
use crate::{
    protocols::{Streams, streams::Behaviour},
    transport::quic::{DatagramKind, Transport},
};

const HOME: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);

fn independent(ip: Ipv4Addr, port: u16) -> Option<Nat> {
    Some(Nat::EndpointIndependent { addr: SocketAddrV4::new(ip, port) })
}

fn approach(own: Option<Nat>, other: Option<Nat>) -> Approach {
    let peer = PeerId::random();
    Approach { peer, own, other, ipv6: None, token: [1; 16], may_guess: true, stage: Stage::Open }
}

/// The ticks, of 200, at which a step is taken.
fn ticks(stages: &[(u32, Stage)], is_port_unknown: bool, step: fn(TickActions) -> bool) -> Vec<u32> {
    let mut schedule = Schedule::default();
    let is_taken = |tick: &u32| {
        stages.iter().filter(|(at, _)| at == tick).for_each(|(_, stage)| schedule.enter(*stage));
        step(schedule.tick(is_port_unknown))
    };
    (0..200).filter(is_taken).collect()
}

#[test]
fn a_caller_only_opens_until_the_peer_has_answered() {
    let open = [(0, Stage::Open)];
    assert_eq!(ticks(&open, false, |steps| steps.should_open), (0..120).step_by(10).collect::<Vec<_>>());
    assert_eq!(
        ticks(&open, false, |steps| steps.should_dial || steps.may_start_guess || steps.has_timed_out),
        [0; 0]
    );
    let often: Vec<_> = (0..30).map(|tick| (tick, Stage::Open)).collect();
    assert_eq!(ticks(&often, false, |steps| steps.should_open)[..4], [0, 10, 20, 30]);
}

#[test]
fn a_repeated_go_adds_no_dials_and_silence_follows() {
    let stages = [(0, Stage::Open), (6, Stage::Go), (9, Stage::Go), (30, Stage::Go)];
    assert_eq!(ticks(&stages, false, |steps| steps.should_dial), [6, 26]);
    assert_eq!(ticks(&stages, false, |steps| steps.should_open).last(), Some(&36));
    assert_eq!(ticks(&stages, false, |steps| steps.has_timed_out), [106]);
    assert_eq!(ticks(&[(0, Stage::Go), (50, Stage::Go)], false, |steps| steps.should_dial), [0, 20, 50, 70]);
}

#[test]
fn a_guess_waits_for_the_dial_that_may_make_it_needless() {
    let first = |stages, is_port_unknown| ticks(stages, is_port_unknown, |steps| steps.may_start_guess)[0];
    let (callee, caller) = ([(0, Stage::Go)], [(0, Stage::Open), (0, Stage::Go)]);
    assert_eq!([first(&callee, false), first(&caller, true), first(&callee, true)], [4, 4, 20]);
}

#[test]
fn two_nats_with_changing_ports_are_approached_by_ipv6_only() {
    let (mut approaches, now) = (Approaches::default(), Instant::now());
    let sequential = Nat::Sequential { last: SocketAddrV4::new(HOME, 5000), step: 1 };
    let hopeless = approach(Some(Nat::Random { ip: Ipv4Addr::new(192, 0, 2, 2) }), Some(sequential));
    approaches.add(hopeless, now);
    assert_eq!(approaches.next_timeout(), None);
    let ipv6 = "[2001:db8::1]:4001".parse().expect("an address");
    approaches.add(Approach { ipv6: Some(ipv6), ..hopeless }, now);
    assert_eq!(approaches.0[0].approach.targets().collect::<Vec<_>>(), [ipv6]);
}

#[test]
fn approaches_are_bounded_and_follow_a_peer_that_moves() {
    let (mut approaches, now) = (Approaches::default(), Instant::now());
    let all: Vec<_> = (0..=APPROACHES).map(|_| approach(None, independent(HOME, 7))).collect();
    all.iter().for_each(|one| approaches.add(Approach { stage: Stage::Go, ..*one }, now));
    approaches.add(Approach { other: independent(HOME, 8), ..all[1] }, now);
    assert_eq!(approaches.0.len(), APPROACHES);
    assert!(approaches.0.iter().all(|attempt| attempt.approach.peer != all[0].peer));
    let moved = approaches.0.last().expect("an attempt");
    assert_eq!((moved.approach.peer, moved.schedule.ticks_since_go), (all[1].peer, None));
}

#[test]
fn a_card_without_trust_does_not_end_the_guess_of_a_member() {
    let (mut approaches, now) = (Approaches::default(), Instant::now());
    let trusted = approach(None, independent(HOME, 7));
    approaches.add(trusted, now);
    for other in [trusted.other, None] {
        approaches.add(Approach { other, may_guess: false, ..trusted }, now);
        let kept = approaches.0.first().map(|attempt| (attempt.approach.other, attempt.approach.may_guess));
        assert_eq!(kept, Some((trusted.other, true)));
    }
}

#[test]
fn a_guess_gives_way_to_another_peer_after_its_turn() {
    let (transport, _driver) = Transport::new(&libp2p::identity::Keypair::generate_ed25519()).expect("TLS");
    // Its tasks are never polled, so it sends nothing.
    let streams = Streams::new(Behaviour::default().control(), Default::default());
    let mut udp = UdpPunch::new(&streams, Some(transport.datagrams(DatagramKind::Punch)));
    let [first, second] =
        [7, 8].map(|port| approach(Some(Nat::Random { ip: HOME }), independent(Ipv4Addr::LOCALHOST, port)));
    let now = Instant::now();
    let running = udp.guess(&first, limits::OPENER_HOPS, now).expect("a guess");
    let (round, turn) = (guess::GUESS_ROUND, guess::GUESS_TURN);
    for (asking, later, has_ended) in [(second, round, false), (first, turn, false), (second, turn, true)] {
        assert!(udp.guess(&asking, limits::OPENER_HOPS, now + later).is_none());
        assert_eq!(running.is_closed(), has_ended);
    }
}

#[test]
fn a_direct_connection_ends_an_approach_until_it_is_lost() {
    let (mut approaches, now, mut metrics) =
        (Approaches::default(), Instant::now(), crate::outcomes::Uncounted);
    let go = Approach { stage: Stage::Go, ..approach(None, independent(HOME, 7)) };
    let dials = |approaches: &mut Approaches| {
        approaches.add(go, now);
        (0..APPROACH_REDIAL).any(|_| approaches.0[0].schedule.tick(false).should_dial)
    };
    let mut is_punched = |approaches: &mut Approaches, addr: &str| {
        approaches.on_connected(go.peer, &addr.parse().expect("a multiaddr"), &mut metrics)
    };
    assert!(dials(&mut approaches));
    assert!(!is_punched(&mut approaches, "/ip4/192.0.2.1/udp/7/quic-v1/p2p-circuit"));
    assert!(dials(&mut approaches));
    assert!(!is_punched(&mut approaches, "/ip4/192.168.1.2/udp/7/quic-v1"));
    assert!(is_punched(&mut approaches, "/ip4/192.0.2.1/udp/9/quic-v1"));
    assert!(!dials(&mut approaches));
    approaches.on_disconnected(&go.peer);
    assert!(dials(&mut approaches));
}

#[test]
fn openers_stop_short_of_a_host_that_refuses_the_scout() {
    let silent = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("a socket");
    let port = silent.local_addr().expect("bound").port();
    let hops = || {
        let mut approaches = Approaches::default();
        approaches.add(approach(None, independent(Ipv4Addr::LOCALHOST, port)), Instant::now());
        while approaches.0[0].advance_scouting(&UplinkTable::default()) {}
        approaches.0[0].opener_ttl
    };
    assert_eq!(hops(), APPROACH_HOPS);
    // From now on, the port is closed to everybody else.
    silent.connect((Ipv4Addr::LOCALHOST, port)).expect("connects");
    assert_eq!(hops(), limits::OPENER_HOPS);
}
