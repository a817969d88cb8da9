use proptest::{prelude::*, test_runner::RngSeed};

use super::*;
use crate::{limits::REDIAL_FIRST, scope::ip_of, tests::addr};

const SECOND: Duration = Duration::from_secs(1);

fn addrs(texts: &[&str]) -> Vec<Multiaddr> {
    texts.iter().map(|text| addr(text)).collect()
}

fn peer(n: u64) -> PeerId {
    crate::tests::seeded_key(n).public().to_peer_id()
}

/// A peer ID without a key, which is faster to create.
fn bogus(n: u64) -> PeerId {
    crate::tests::peer(n as usize)
}

fn book() -> (Book, Instant) {
    (Book::new(peer(0)), Instant::now())
}

/// The addresses to dial, without the peer ID.
fn due(book: &Book, peer: PeerId, now: Instant) -> Vec<String> {
    let list = book.due(peer, now).unwrap_or_default();
    list.into_iter().map(|addr| without_peer(addr, peer).to_string()).collect()
}

fn reach(book: &mut Book, peer: PeerId, at: &str, now: Instant) {
    book.connected(peer, Some(&addr(at)), now);
    book.disconnected(peer, now + limits::REDIAL_SETTLED, 1.0);
}

#[test]
fn an_address_that_a_peer_has_left_is_not_among_those_that_it_introduced() {
    let (mut book, now) = book();
    let home = addr("/ip4/203.0.113.1/tcp/1");
    let hotel = addr("/ip4/198.51.100.1/tcp/1");
    book.learn(peer(1), [home.clone()], Source::Identify, now);
    book.learn(peer(1), [home], Source::Saved, now);
    book.learn(peer(1), [hotel.clone()], Source::Identify, now);
    assert_eq!(book.addresses(peer(1)).count(), 2);
    assert!(book.introduced(peer(1)).eq([&hotel]));
}

#[test]
fn working_addresses_come_before_reported_ones_and_those_before_hearsay() {
    let (mut book, now) = book();
    let p = peer(1);
    reach(&mut book, p, "/ip4/203.0.113.1/tcp/1", now);
    book.learn(p, [addr("/ip4/203.0.113.3/tcp/3")], Source::Dht, now + SECOND);
    book.learn(p, [addr("/ip4/203.0.113.2/tcp/2")], Source::Identify, now + SECOND);
    let later = now + 60 * SECOND;
    let best = ["/ip4/203.0.113.1/tcp/1", "/ip4/203.0.113.2/tcp/2", "/ip4/203.0.113.3/tcp/3"];
    assert_eq!(due(&book, p, later), best);
    // The peer has moved: addresses with failures go to the end, whatever their source.
    for _ in 0..limits::BOOK_DEMOTE_AFTER {
        book.failed(p, [&addr(best[0])], later, 0.0);
    }
    assert_eq!(due(&book, p, later + 600 * SECOND), [best[1], best[2], best[0]]);
}

#[test]
fn quic_and_tcp_of_one_machine_are_both_kept_and_quic_is_first() {
    let (mut book, now) = book();
    let both = ["/ip4/203.0.113.1/udp/1/quic-v1", "/ip4/203.0.113.1/tcp/1"];
    book.learn(peer(1), addrs(&[both[1], both[0]]), Source::Identify, now);
    assert_eq!(due(&book, peer(1), now), both);
}

#[test]
fn addresses_are_returned_with_their_peer_id() {
    let (mut book, now) = book();
    let p = peer(1);
    let with = addr("/ip4/203.0.113.1/tcp/1").with(Protocol::P2p(p));
    book.learn(p, [with.clone(), addr("/ip4/203.0.113.1/tcp/1")], Source::Dht, now);
    assert_eq!(book.due(p, now), Some(vec![with]));
}

#[test]
fn invalid_addresses_and_those_of_other_peers_are_left_out() {
    let (mut book, now) = book();
    let (me, p, other) = (peer(0), peer(1), peer(2));
    let wrong = [
        addr("/ip4/203.0.113.1/tcp/1").with(Protocol::P2p(other)),
        addr("/ip4/203.0.113.1/tcp/1/ws"),
        addr("/dns4/example.com/udp/1"),
        addr("/ip4/203.0.113.1/tcp/1").with(Protocol::P2p(me)).with(Protocol::P2pCircuit),
        addr("/ip4/203.0.113.1/tcp/1").with(Protocol::P2p(p)).with(Protocol::P2p(p)),
        Multiaddr::empty(),
    ];
    for source in [Source::Dht, Source::Identify, Source::Saved] {
        book.learn(p, wrong.clone(), source, now);
    }
    book.learn(me, [addr("/ip4/203.0.113.1/tcp/1")], Source::Operator, now);
    assert!(book.is_empty(), "{book:?}");
    let relayed = addr("/ip4/203.0.113.1/tcp/1").with(Protocol::P2p(other)).with(Protocol::P2pCircuit);
    book.learn(p, [relayed.clone()], Source::Dht, now);
    assert_eq!(book.due(p, now), Some(vec![relayed.with(Protocol::P2p(p))]));
}

#[test]
fn private_addresses_are_dialled_only_in_their_own_network() {
    let (mut book, now) = book();
    let p = peer(1);
    book.learn(p, [addr("/ip4/192.168.1.7/tcp/1")], Source::Identify, now);
    assert_eq!(book.due(p, now), None, "reported, in another network");
    let home = Networks::new([("192.168.1.2".parse().expect("an address"), 24)], &[]);
    book.set_networks(home);
    book.learn(p, [addr("/ip4/192.168.1.7/tcp/1")], Source::Identify, now);
    assert_eq!(due(&book, p, now), ["/ip4/192.168.1.7/tcp/1"]);
    book.connected(p, Some(&addr("/ip4/192.168.1.7/tcp/1")), now);
    book.disconnected(p, now + 60 * SECOND, 0.0);
    book.set_networks(Networks::default());
    assert_eq!(book.due(p, now + 600 * SECOND), None, "this machine has moved");
    book.learn(p, [addr("/ip4/10.0.0.1/tcp/1")], Source::Operator, now);
    assert_eq!(due(&book, p, now + 600 * SECOND), ["/ip4/10.0.0.1/tcp/1"], "named by the operator");
}

#[test]
fn names_that_peers_report_are_not_dialled() {
    let (mut book, now) = book();
    let name = addr("/dns4/example.com/tcp/1");
    for source in [Source::Dht, Source::Mdns, Source::Member, Source::Identify] {
        book.learn(peer(1), [name.clone()], source, now);
    }
    assert!(book.is_empty(), "{book:?}");
    book.learn(peer(1), [name], Source::Operator, now);
    assert_eq!(due(&book, peer(1), now), ["/dns4/example.com/tcp/1"]);
}

#[test]
fn a_name_that_has_worked_outlasts_restarts_and_changes_of_its_address() {
    let circuit = format!("/dnsaddr/example.com/p2p/{}/p2p-circuit", peer(2));
    for name in ["/dns4/example.com/tcp/1", "/dns/example.com/udp/1/quic-v1", &circuit] {
        let (mut first, now) = book();
        first.connected(peer(1), Some(&addr(name)), now);
        for host in 1..10 {
            let moved = addr(&format!("/ip4/203.0.113.{host}/tcp/1"));
            first.connected(peer(1), Some(&moved), now + host * SECOND);
        }
        let (mut second, now) = book();
        second.restore(file::from_text(&file::to_text(&first.saved())).peers, now);
        assert!(due(&second, peer(1), now).iter().any(|addr| addr == name), "{second:?}");
    }
    let (mut book, now) = book();
    let two_lines = Multiaddr::from(Protocol::Dns4("a\nb".into())).with(Protocol::Tcp(1));
    book.connected(peer(1), Some(&two_lines), now);
    assert_eq!(book.saved(), []);
}

#[test]
fn an_address_that_failed_in_a_successful_dial_goes_to_the_end() {
    let (mut book, now) = book();
    let (p, both) = (peer(1), ["/ip4/203.0.113.1/udp/1/quic-v1", "/ip4/203.0.113.1/tcp/1"]);
    book.learn(p, addrs(&both), Source::Identify, now);
    book.connected(p, Some(&addr(both[1])), now);
    assert_eq!(book.failed(p, [&addr(both[0])], now, 0.0), None);
    book.disconnected(p, now + limits::REDIAL_SETTLED, 0.0);
    assert_eq!(due(&book, p, now + limits::REDIAL_SETTLED + REDIAL_FIRST), [both[1], both[0]]);
}

#[test]
fn hearsay_leaves_room_for_a_peers_own_reports() {
    let (mut book, now) = book();
    let p = peer(1);
    let reports: Vec<_> = (1..=200).map(|n| addr(&format!("/ip4/198.51.100.{n}/tcp/1"))).collect();
    book.learn(p, reports.clone(), Source::Dht, now);
    assert_eq!(due(&book, p, now).len(), limits::BOOK_THIRD_PARTY_ADDRESSES);
    let own: Vec<_> = (1..=8).map(|n| addr(&format!("/ip4/203.0.113.{n}/tcp/1"))).collect();
    book.learn(p, own.clone(), Source::Identify, now);
    reports.chunks(10).for_each(|reports| book.learn(p, reports.to_vec(), Source::Dht, now));
    let known: Vec<_> = book.addresses(p).map(|(addr, _)| addr.clone()).collect();
    assert!(own.iter().all(|addr| known.contains(addr)), "{known:?}");
}

#[test]
fn a_peer_that_is_down_is_dialled_with_growing_capped_delays() {
    let (mut book, mut now) = book();
    let p = peer(1);
    let one = addr("/ip4/203.0.113.1/tcp/1");
    reach(&mut book, p, "/ip4/203.0.113.1/tcp/1", now);
    now += 60 * SECOND;
    let mut delays = Vec::new();
    for _ in 0..12 {
        let list = book.due(p, now).expect("due");
        book.dialing(p);
        assert_eq!((book.due(p, now), book.next_due(p)), (None, None), "under way");
        let delay = book.failed(p, &list, now, 0.0).expect("in the book");
        assert_eq!(book.next_due(p), Some(now + delay));
        delays.push(delay.as_secs());
        now += delay;
    }
    assert_eq!(delays, [2, 4, 8, 16, 32, 64, 128, 256, 300, 300, 300, 300]);
    book.connected(p, Some(&one), now);
    assert_eq!(book.next_due(p), None, "connected");
    book.disconnected(p, now + SECOND, 0.0);
    assert_eq!(
        book.next_due(p),
        Some(now + SECOND + limits::BOOK_REDIAL_MOST),
        "the connection did not last"
    );
    book.connected(p, None, now);
    book.disconnected(p, now + limits::REDIAL_SETTLED, 0.0);
    assert_eq!(book.next_due(p), Some(now + limits::REDIAL_SETTLED + REDIAL_FIRST));
}

#[test]
fn only_addresses_that_never_worked_are_forgotten() {
    let (mut book, now) = book();
    let (reported, reached, saved) = (peer(1), peer(2), peer(3));
    let at = addr("/ip4/203.0.113.1/tcp/1");
    book.learn(reported, [at.clone()], Source::Identify, now);
    reach(&mut book, reached, "/ip4/203.0.113.1/tcp/1", now);
    book.restore([SavedPeer { peer: saved, addrs: vec![at.clone()], missed: 0 }], now);
    for _ in 0..limits::BOOK_TRIES {
        for p in [reported, reached, saved] {
            book.failed(p, [&at], now, 0.0);
        }
    }
    let later = now + 3600 * SECOND;
    assert_eq!([reported, reached, saved].map(|p| book.due(p, later).is_some()), [false, true, true]);
    assert_eq!(book.addresses(reported).count(), 0);
    // Its delay is remembered, or another report would reset it.
    book.learn(reported, [at], Source::Dht, now);
    assert!(book.next_due(reported) > Some(now + 60 * SECOND));
}

#[test]
fn an_address_of_another_peer_is_forgotten() {
    let (mut book, now) = book();
    let at = addr("/ip4/203.0.113.1/tcp/1");
    reach(&mut book, peer(1), "/ip4/203.0.113.1/tcp/1", now);
    book.on_wrong_peer(peer(1), &at);
    assert!(book.is_empty());
    book.learn(peer(1), [at.clone()], Source::Operator, now);
    book.on_wrong_peer(peer(1), &at);
    assert!(book.due(peer(1), now).is_some());
}

#[test]
fn a_peers_report_replaces_its_earlier_one() {
    let (mut book, now) = book();
    let p = peer(1);
    reach(&mut book, p, "/ip4/203.0.113.1/tcp/1", now);
    book.learn(p, addrs(&["/ip4/203.0.113.1/tcp/1", "/ip4/203.0.113.2/tcp/1"]), Source::Identify, now);
    book.learn(p, addrs(&["/ip4/203.0.113.3/tcp/1"]), Source::Identify, now);
    let later = now + 60 * SECOND;
    assert_eq!(due(&book, p, later), ["/ip4/203.0.113.1/tcp/1", "/ip4/203.0.113.3/tcp/1"]);
    book.forget_source(p, None, Source::Identify);
    assert_eq!(due(&book, p, later), ["/ip4/203.0.113.1/tcp/1"]);
}

#[test]
fn a_peer_that_moves_often_has_room_for_its_newest_address() {
    let (mut book, now) = book();
    let p = peer(1);
    for n in 1..=20 {
        let at = format!("/ip4/203.0.113.{n}/tcp/1");
        reach(&mut book, p, &at, now + n * 100 * SECOND);
        book.learn(p, [addr(&at)], Source::Identify, now + n * 100 * SECOND);
    }
    let later = now + 3000 * SECOND;
    book.learn(p, [addr("/ip4/198.51.100.1/tcp/1")], Source::Identify, later);
    let list = due(&book, p, later);
    assert_eq!(list.len(), limits::BOOK_REACHED_ADDRESSES + 1, "{list:?}");
    assert_eq!(list[0], "/ip4/203.0.113.20/tcp/1");
    assert!(list.contains(&"/ip4/198.51.100.1/tcp/1".to_owned()), "{list:?}");
}

#[test]
fn an_mdns_goodbye_withdraws_only_addresses_from_mdns() {
    let (mut book, now) = book();
    book.set_networks(Networks::new([("192.168.1.2".parse().expect("an address"), 24)], &[]));
    let (one, two) = (addr("/ip4/192.168.1.7/tcp/1"), addr("/ip4/192.168.1.7/tcp/2"));
    book.learn(peer(1), [one.clone(), two.clone()], Source::Mdns, now);
    book.learn(peer(1), [one.clone()], Source::Identify, now);
    book.forget_source(peer(1), Some(&one), Source::Mdns);
    book.forget_source(peer(1), Some(&two), Source::Mdns);
    assert_eq!(due(&book, peer(1), now), ["/ip4/192.168.1.7/tcp/1"]);
}

#[test]
fn mdns_reports_shorten_a_delay_to_a_minimum() {
    let (mut book, now) = book();
    book.set_networks(Networks::new([("192.168.1.2".parse().expect("an address"), 24)], &[]));
    let p = peer(1);
    reach(&mut book, p, "/ip4/192.168.1.7/tcp/1", now);
    for _ in 0..9 {
        book.failed(p, [], now, 0.0);
    }
    assert_eq!(book.next_due(p), Some(now + limits::BOOK_REDIAL_MOST));
    book.learn(p, [addr("/ip4/192.168.1.7/tcp/2")], Source::Dht, now + SECOND);
    assert_eq!(book.next_due(p), Some(now + limits::BOOK_REDIAL_MOST), "hearsay does not shorten it");
    book.learn(p, [addr("/ip4/192.168.1.7/tcp/3")], Source::Mdns, now + SECOND);
    assert_eq!(book.next_due(p), Some(now + limits::BOOK_REDIAL_LEAST));
}

#[test]
fn hearsay_about_one_network_is_limited_to_a_few_peers() {
    let (mut book, now) = book();
    for n in 0..100 {
        let at = format!("/ip4/203.0.113.{n}/tcp/1");
        book.learn(bogus(n + 1), [addr(&at)], Source::Dht, now + n as u32 * SECOND);
    }
    let known: Vec<_> = book.iter().map(|(peer, _)| peer).collect();
    assert_eq!(known, [1, 2, 3, 4].map(bogus), "the earliest stay");
    book.failed(bogus(2), [&addr("/ip4/203.0.113.1/tcp/1")], now, 0.0);
    book.learn(bogus(99), [addr("/ip4/203.0.113.9/tcp/1")], Source::Dht, now + 200 * SECOND);
    let known: Vec<_> = book.iter().map(|(peer, _)| peer).collect();
    assert_eq!(known, [1, 3, 4, 99].map(bogus), "except those that failed");
    // The networks of this machine have no limit.
    book.set_networks(Networks::new([("203.0.113.1".parse().expect("an address"), 24)], &[]));
    for n in 0..50 {
        book.learn(bogus(200 + n), [addr("/ip4/127.0.0.1/tcp/1")], Source::Dht, now);
    }
    assert_eq!(book.len(), 4, "loopback is not one of them");
    for n in 0..50 {
        book.learn(bogus(300 + n), [addr("/ip4/203.0.113.77/tcp/1")], Source::Dht, now);
    }
    assert_eq!(book.len(), 54);
    book.set_networks(Networks::new([("127.0.0.1".parse().expect("an address"), 8)], &[]));
    for n in 0..50 {
        book.learn(bogus(200 + n), [addr("/ip4/127.0.0.1/tcp/1")], Source::Dht, now);
    }
    assert_eq!(book.len(), 104);
}

#[test]
fn reached_peers_and_members_with_reports_of_their_own_are_saved() {
    let (mut book, now) = book();
    let at = |n: u64| addr(&format!("/ip4/203.0.113.{n}/tcp/1"));
    book.learn(peer(1), [at(1)], Source::Dht, now);
    book.learn(peer(2), [at(2)], Source::Identify, now);
    book.learn(peer(3), [at(3)], Source::Mdns, now);
    assert_eq!((book.saved(), book.generation()), (vec![], 0));
    book.learn(peer(4), [at(4)], Source::Member, now);
    reach(&mut book, peer(5), "/ip4/203.0.113.5/tcp/1", now);
    book.learn(peer(5), [at(6)], Source::Dht, now);
    book.on_room_member(peer(2));
    let generation = book.generation();
    assert_eq!(generation, 3, "three peers became worth saving");
    let saved = book.saved();
    assert_eq!(saved[0].peer, peer(5), "a reached peer is first");
    assert_eq!(saved[0].addrs, [at(5).with(Protocol::P2p(peer(5)))], "without hearsay");
    let mut rest = [saved[1].peer, saved[2].peer];
    rest.sort();
    let mut wanted = [peer(2), peer(4)];
    wanted.sort();
    assert_eq!((saved.len(), rest), (3, wanted));
    // Ordinary connections and disconnections change nothing.
    book.connected(peer(5), Some(&at(5)), now + SECOND);
    book.learn(peer(4), [at(4)], Source::Member, now + SECOND);
    book.disconnected(peer(5), now + SECOND, 0.0);
    book.failed(peer(5), [&at(5)], now, 0.0);
    assert_eq!(book.generation(), generation);
}

#[test]
fn a_book_that_was_saved_is_restored_in_its_order() {
    let (mut book, now) = book();
    for n in 1..=9 {
        reach(&mut book, peer(n), &format!("/ip4/203.0.{n}.1/tcp/1"), now + n as u32 * SECOND);
    }
    let saved = book.saved();
    let mut again = Book::new(peer(0));
    again.restore(saved.clone(), now);
    assert_eq!(again.generation(), 0, "there is nothing to save yet");
    let of =
        |book: &Book| book.saved().into_iter().map(|saved| (saved.peer, saved.missed)).collect::<Vec<_>>();
    let wanted: Vec<_> = saved.iter().map(|saved| (saved.peer, 1)).collect();
    assert_eq!(of(&again), wanted);
    assert!(again.due(peer(1), now).is_some());
    again.connected(peer(1), Some(&addr("/ip4/203.0.1.1/tcp/1")), now);
    assert_eq!((of(&again)[0], again.generation()), ((peer(1), 0), 0), "as in the file");
    let mut long_ago = Book::new(peer(0));
    long_ago.restore([SavedPeer { missed: 7, ..saved[0].clone() }], now);
    long_ago.connected(saved[0].peer, None, now);
    assert_eq!(long_ago.generation(), 1, "the file has another value of missed");
}

#[test]
fn one_network_does_not_fill_the_file() {
    let (mut book, now) = book();
    reach(&mut book, peer(1), "/ip4/198.51.100.1/tcp/1", now);
    for n in 2..100 {
        reach(&mut book, bogus(n), &format!("/ip4/203.0.113.{n}/tcp/1"), now + n as u32 * SECOND);
    }
    let saved = book.saved();
    assert_eq!(saved.len(), limits::SAVED_PEERS);
    let place = saved.iter().position(|saved| saved.peer == peer(1));
    assert_eq!(place, Some(limits::SAVED_PREFIX_PEERS));
}

#[test]
fn a_peer_that_loses_its_best_address_counts_towards_the_quota_of_the_next_source() {
    let best = addr("/ip4/203.0.113.1/tcp/1");
    for way in 0..4 {
        let (mut book, now) = book();
        book.learn(bogus(0), [best.clone()], Source::Identify, now);
        for number in 0..=limits::BOOK_MEMBER_PEERS as u64 {
            book.learn(bogus(number), [addr("/ip4/203.0.113.2/tcp/1")], Source::Member, now);
        }
        match way {
            0 => book.learn(bogus(0), [], Source::Identify, now),
            1 => book.forget_source(bogus(0), None, Source::Identify),
            2 => book.on_wrong_peer(bogus(0), &best),
            _ => (0..limits::BOOK_TRIES).for_each(|_| _ = book.failed(bogus(0), [&best], now, 0.0)),
        }
        assert_eq!(book.len(), limits::BOOK_MEMBER_PEERS, "{way}");
    }
}

/// A report that an adversary may send: about 40,000 invented peers, or about honest ones.
fn report() -> impl Strategy<Value = (u64, [u8; 4], bool, Source)> {
    let source = prop_oneof![
        3 => Just(Source::Dht),
        1 => Just(Source::Mdns),
        2 => Just(Source::Member),
        1 => Just(Source::Identify)
    ];
    let ip = prop_oneof![
        any::<[u8; 4]>(),
        any::<u8>().prop_map(|n| [192, 168, 1, n]),
        any::<u8>().prop_map(|n| [127, 0, 0, n])
    ];
    (0u64..40_000, ip, any::<bool>(), source)
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(12) })]

    #[test]
    fn an_adversary_displaces_no_reached_peer_and_causes_no_private_dials(
        reports in prop::collection::vec(report(), 800..2000),
    ) {
        let (mut book, now) = book();
        let honest = "/ip4/203.0.113.1/tcp/1";
        let friends: Vec<PeerId> = (1..=60).map(bogus).collect();
        for friend in &friends {
            reach(&mut book, *friend, honest, now);
        }
        book.connected(bogus(61), None, now);
        let later = now + 60 * SECOND;
        for (n, (number, [a, b, c, d], is_quic, source)) in reports.into_iter().enumerate() {
            let transport = if is_quic { "udp/4001/quic-v1" } else { "tcp/4001" };
            let report = addr(&format!("/ip4/{a}.{b}.{c}.{d}/{transport}"));
            let now = now + n as u32 * Duration::from_millis(10);
            match number {
                // An adversary does not have the keys of other peers.
                0..2000 if source <= Source::Mdns => book.learn(friends[number as usize % 60], [report], source, now),
                _ => book.learn(bogus(number + 100), [report], source, now),
            }
            prop_assert!(book.len() <= limits::BOOK_PEERS);
        }
        for friend in &friends {
            let list = due(&book, *friend, later);
            prop_assert_eq!(list.first().map(String::as_str), Some(honest));
        }
        prop_assert_eq!(book.addresses(bogus(61)).count(), 0);
        prop_assert!(book.peers.contains_key(&bogus(61)), "connected");
        for (peer, _) in book.iter() {
            prop_assert!(book.addresses(peer).count() <= limits::BOOK_ADDRESSES);
            for addr in book.due(peer, later).unwrap_or_default() {
                let ip = ip_of(&addr).expect("an address without a relay");
                let is_public = match ip {
                    std::net::IpAddr::V4(ip) => !ip.is_private() && !ip.is_loopback() && !ip.is_link_local(),
                    std::net::IpAddr::V6(_) => false,
                };
                prop_assert!(is_public, "{addr}");
            }
        }
        let of = |source| book.iter().filter(|(_, known)| *known == source).count();
        prop_assert!(of(Source::Dht) <= limits::BOOK_DHT_PEERS && of(Source::Mdns) <= limits::BOOK_MDNS_PEERS);
        prop_assert!(of(Source::Member) <= limits::BOOK_MEMBER_PEERS);
        prop_assert!(of(Source::Identify) <= limits::BOOK_IDENTIFY_PEERS);
    }

    /// Checks the book against a set of connected peers, and against what it saves.
    #[test]
    fn any_events_keep_the_book_consistent(
        events in prop::collection::vec((0u8..9, 1u64..12, 0u8..12, 0u8..7), 1..300),
    ) {
        let (mut book, mut now) = book();
        book.set_networks(Networks::new([("192.168.1.2".parse().expect("an address"), 24)], &[]));
        let mut connected = std::collections::BTreeSet::new();
        for (event, number, at, source) in events {
            now += Duration::from_millis(700);
            let (p, at) = (bogus(number), addr(&format!("/ip4/192.168.1.{at}/tcp/1")));
            let source = [
                Source::Dht, Source::Mdns, Source::Member, Source::Identify, Source::Saved, Source::Operator, Source::Dht,
            ][source as usize];
            let content = |book: &Book| {
                let mut saved = book.saved();
                saved.iter_mut().for_each(|saved| saved.addrs.sort());
                saved.sort_by_key(|saved| saved.peer);
                saved
            };
            let (generation, before) = (book.generation(), content(&book));
            match event {
                0..3 => book.learn(p, [at], source, now),
                3 => book.forget_source(p, None, source),
                4 => {
                    book.connected(p, (source > Source::Member).then_some(&at), now);
                    connected.insert(p);
                }
                5 => {
                    book.disconnected(p, now, 0.5);
                    connected.remove(&p);
                }
                6 => {
                    book.failed(p, [&at], now, 0.5);
                }
                7 => book.on_wrong_peer(p, &at),
                _ => book.on_room_member(p),
            }
            // If a peer has more addresses than are saved, another selection of them is no change.
            let is_cut = |saved: &SavedPeer| saved.addrs.len() == limits::SAVED_ADDRESSES;
            let after = content(&book);
            if book.generation() == generation && !before.iter().chain(&after).any(is_cut) {
                prop_assert_eq!(before, after);
            }
            for number in 1..12 {
                let p = bogus(number);
                prop_assert!(book.addresses(p).count() <= limits::BOOK_ADDRESSES);
                let due = book.due(p, now + limits::BOOK_REDIAL_MOST);
                prop_assert!(due.as_ref().is_none_or(|due| !due.is_empty() && due.len() <= limits::DIAL_ADDRESSES));
                prop_assert!(due.is_none() || !connected.contains(&p));
                prop_assert_eq!(due.is_some(), book.next_due(p).is_some(), "no delay is longer than the limit");
                prop_assert!(book.peers.contains_key(&p) || !connected.contains(&p));
            }
        }
    }

    #[test]
    fn delays_grow_and_stay_within_their_bounds(jitters in prop::collection::vec(-1.0f64..2.0, 1..40)) {
        let (mut book, now) = book();
        reach(&mut book, peer(1), "/ip4/203.0.113.1/tcp/1", now);
        let mut most = Duration::ZERO;
        for jitter in jitters {
            let delay = book.failed(peer(1), [], now, jitter).expect("in the book");
            prop_assert!(delay >= REDIAL_FIRST / 2 && delay <= limits::BOOK_REDIAL_MOST);
            prop_assert!(delay >= most / 2, "at most half of a delay is random");
            most = most.max(delay);
        }
    }
}

#[test]
fn a_full_book_of_reached_peers_accepts_a_newly_reached_one() {
    let (mut book, now) = book();
    for n in 0..limits::BOOK_PEERS as u64 + 50 {
        let at = format!("/ip4/{}.{}.1.1/tcp/1", 11 + n / 200, n % 200);
        reach(&mut book, bogus(n), &at, now + n as u32 * SECOND);
    }
    assert_eq!(book.len(), limits::BOOK_PEERS);
    let known: Vec<_> = book.iter().map(|(peer, _)| peer).collect();
    assert_eq!(
        known,
        (50..50 + limits::BOOK_PEERS as u64).map(bogus).collect::<Vec<_>>(),
        "the oldest were evicted"
    );
    book.learn(bogus(9999), [addr("/ip4/203.0.113.1/tcp/1")], Source::Member, now);
    assert!(
        book.due(bogus(9999), now).is_none() && book.len() == limits::BOOK_PEERS,
        "reports displace no reached peer"
    );
}

#[test]
fn the_bridges_of_a_peer_do_not_hide_its_public_address() {
    let (mut book, now) = book();
    book.networks = Networks::new((0..10).map(|n| ([172, 17, n, 1].into(), 24)), &[]);
    let bridges = (0..100).map(|n| addr(&format!("/ip4/172.17.{n}.1/tcp/1")));
    book.learn(peer(1), bridges.chain([addr("/ip4/203.0.113.1/tcp/1")]), Source::Identify, now);
    assert!(due(&book, peer(1), now).contains(&"/ip4/203.0.113.1/tcp/1".to_owned()));
}

#[test]
fn few_of_the_peers_that_are_long_gone_stay() {
    let (mut book, now) = book();
    let (named, friend, end) = (bogus(1000), bogus(1001), now + peer::BOOK_AGE + 3600 * SECOND);
    book.learn(named, [addr("/ip4/203.0.113.1/tcp/1")], Source::Operator, now);
    book.connected(friend, None, now);
    book.learn(friend, [addr("/ip4/203.0.113.2/tcp/1")], Source::Identify, now);
    (0..200).for_each(|n| reach(&mut book, bogus(n), &format!("/ip4/44.0.{n}.1/tcp/1"), now));
    book.disconnected(friend, now + peer::BOOK_AGE, 1.0);
    reach(&mut book, bogus(200), "/ip4/44.1.0.1/tcp/1", now + peer::BOOK_AGE);
    assert_eq!(book.len(), 203);
    reach(&mut book, bogus(201), "/ip4/44.1.1.1/tcp/1", end);
    assert_eq!(book.len(), limits::SAVED_PEERS + 4);
    assert!([named, friend, bogus(200), bogus(201)].iter().all(|peer| !book.dialable(*peer).is_empty()));
}

#[test]
fn an_absent_peer_is_seldom_dialled_if_it_can_call_back_or_the_line_is_metered() {
    for case in 0..8 {
        let [shares_relay, is_findable, is_metered] = [1, 2, 4].map(|bit| case & bit != 0);
        let ((mut book, now), p) = (book(), peer(1));
        reach(&mut book, p, "/ip4/203.0.113.1/tcp/1", now);
        book.is_metered = is_metered;
        book.set_findable(is_findable, now);
        if shares_relay {
            book.on_shared_relay(p);
        }
        let tries = (0..20).position(|_| book.failed(p, [], now, 0.0) > Some(limits::BOOK_REDIAL_MOST));
        let is_rare = is_metered || shares_relay && is_findable;
        assert_eq!(tries, is_rare.then_some(limits::BOOK_TRIES as usize), "{case}");
        book.set_findable(!is_findable, now);
        assert_eq!(book.due(p, now).is_some(), shares_relay, "it may have called in vain: {case}");
    }
}
