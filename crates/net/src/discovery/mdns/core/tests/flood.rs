//! Floods: their cost is limited, and honest peers are still found.

use super::*;
use crate::tests::effort;

/// A peer that does not exist, with as many addresses on the link as fit.
fn bogus(n: u32) -> Vec<u8> {
    let addrs: Vec<_> =
        (0..8).map(|k| multiaddr(&format!("/ip4/10.0.0.{}/tcp/{}", n % 200 + 20, k + 1))).collect();
    announced(PeerId::random(), &addrs, 360)
}

/// Returns how long a flood lasts.
fn flood_seconds() -> usize {
    effort(4, 12)
}

/// Ada receives an announcement of a bogus peer every millisecond, each from the source that `from` returns. Bob
/// joins for the last two seconds.
fn flood(from: impl Fn(u32) -> [u8; 4]) -> (Node, Node) {
    let start = Instant::now();
    let mut ada = Node::new(1, start);
    ada.core.subnet_up(SEGMENT.index, Subnet { ip: ada.ip, prefix: 8 }, start);
    let mut now = start;
    for n in 0..1000 * (flood_seconds() as u32 - 2) {
        now = run(&mut [&mut ada], now, start + n * Duration::from_millis(1), never);
        ada.core.handle_datagram(SEGMENT, source(from(n)), &bogus(n), now);
        let (peers, addrs, sources, transmits) = ada.core.sizes();
        assert!(peers <= limits::MDNS_PEERS && addrs <= limits::MDNS_PEER_ADDRESSES);
        assert!(sources <= limits::MDNS_SOURCES && transmits <= limits::MDNS_TRANSMITS);
    }
    // The flood continues while Bob joins.
    let mut bob = Node::local_networks(2, now);
    for n in 0..2000 {
        now = run(&mut [&mut ada, &mut bob], now, now + Duration::from_millis(1), never);
        ada.core.handle_datagram(SEGMENT, source(from(n)), &bogus(n), now);
    }
    (ada, bob)
}

#[test]
fn a_flood_from_one_source_is_limited_and_hides_no_peer() {
    let (ada, bob) = flood(|_| [10, 0, 0, 66]);
    assert!(ada.found(&bob).is_some() && bob.found(&ada).is_some());
    // Each of these may cost a dial.
    assert_eq!(ada.events.len(), limits::MDNS_PEERS_PER_SOURCE + 1);
    // One answer for each second, and Ada's own queries and announcements.
    assert!(ada.sent.len() < flood_seconds() * 5 / 2, "{}", ada.sent.len());
}

#[test]
fn a_flood_from_forty_sources_hides_no_peer() {
    let (ada, bob) = flood(|n| [10, 0, 0, 100 + (n % 40) as u8]);
    assert!(ada.found(&bob).is_some() && bob.found(&ada).is_some());
    assert_eq!(ada.core.sizes().0, limits::MDNS_PEERS);
}

/// No limit can prevent this: an attacker that forges a source for each datagram uses up the rate limit that new
/// sources share. The cost stays the same.
#[test]
fn a_flood_from_forged_sources_is_limited() {
    let (ada, _) = flood(|n| [10, 1, (n >> 8) as u8, n as u8]);
    // Sources with a slot send twice, the others share one.
    let most = 2 * limits::MDNS_SOURCES + limits::MDNS_NEW_BURST as usize + flood_seconds();
    assert!(ada.events.len() <= most, "{}", ada.events.len());
}

#[test]
fn a_flood_of_goodbyes_and_returns_is_paced() {
    let start = Instant::now();
    let mut ada = Node::local_networks(1, start);
    let (peer, mut now) = (PeerId::random(), start);
    for n in 0..1000 {
        now = run(&mut [&mut ada], now, start + n * Duration::from_millis(600), never);
        let bytes = announced(peer, &[addr(66)], if n % 2 == 0 { 360 } else { 0 });
        ada.core.handle_datagram(SEGMENT, source([10, 0, 0, 66]), &bytes, now);
    }
    // Ten minutes.
    let most = 2 * (limits::MDNS_NEW_BURST as usize + 600 / limits::MDNS_NEW_PACE.as_secs() as usize);
    assert!(ada.events.len() <= most, "{}", ada.events.len());
}

#[test]
fn one_peer_with_ever_new_addresses_is_paced() {
    let start = Instant::now();
    let mut ada = Node::local_networks(1, start);
    let peer = PeerId::random();
    for n in 0..1000u32 {
        let now = start + n * Duration::from_millis(50);
        let bytes = announced(peer, &[multiaddr(&format!("/ip4/10.0.0.66/tcp/{}", n + 1))], 360);
        ada.core.handle_datagram(SEGMENT, source([10, 0, 0, 66]), &bytes, now);
        exchange(&mut [&mut ada], now, &mut never);
    }
    let most = limits::MDNS_NEW_BURST as usize + 50 / limits::MDNS_NEW_PACE.as_secs() as usize;
    assert!(
        ada.events.len() <= most && ada.core.sizes() == (1, limits::MDNS_PEER_ADDRESSES, 1, 0),
        "{}",
        ada.events.len()
    );
}
