//! Selects the connections to close when there are too many. These functions do no I/O.
//!
//! Peer IDs are free to create and IP addresses are not, so connections are counted per address range that
//! probably has one owner ([`Prefix::of_owner`]). Many honest nodes can share one CGNAT, so the count matters
//! only when there are too many connections in total. Peers in the networks of this machine are not counted.
//!
//! Each room is one gossipsub topic.

use std::{cmp::Reverse, net::IpAddr, time::Instant};

use libp2p::PeerId;
use warren_base::flat::{FlatMap, FlatSet};

use super::limits;
use crate::{
    scope::{Networks, Prefix},
    shares,
};

/// The facts about a connected peer that pruning depends on.
#[derive(Clone, Debug)]
pub struct Link {
    pub peer: PeerId,
    /// The IP address of the peer ([`crate::scope::ip_of`]); `None` behind a relay.
    pub ip: Option<IpAddr>,
    /// The IP address of the peer or of its relay.
    pub hop: Option<IpAddr>,
    /// How many connections there are to the peer, without those that are closing.
    pub count: usize,
    /// Whether the peer dialled this node.
    pub is_inbound: bool,
    pub since: Instant,
    pub worth: PeerValue,
}

/// How valuable the connection to a peer is, least valuable first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PeerValue {
    /// The connection has no known use.
    Nothing,
    /// The peer shares a topic with this node, but is not in its gossip mesh.
    Room,
    /// The peer is in a topic's mesh. Since anybody can join a mesh, it can still be evicted, but only for a
    /// new connection and only if its network has the most connections.
    Mesh,
    /// The peer is never evicted: a bootstrap peer, a peer that the user asked for, or a relay in use.
    Protected,
}

/// Which connections to close.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PruneVerdict {
    /// Close all connections to these peers.
    pub go: Vec<PeerId>,
    /// When to evaluate again without any other event: connections that were too young may be closed then.
    pub again: Option<Instant>,
}

/// Selects connections to close if there are more than [`limits::CONNECTIONS_HIGH`], until
/// [`limits::CONNECTIONS_LOW`] remain or no more may be closed.
///
/// Those of the network with the most connections are closed first (so a flood displaces itself), then those without
/// use, then inbound ones (a peer that this node selected is less likely to be hostile), then the youngest. The same
/// connections always give the same result.
pub fn verdict(links: &[Link], networks: &Networks, now: Instant) -> PruneVerdict {
    let mut verdict = PruneVerdict::default();
    if links.len() <= limits::CONNECTIONS_HIGH {
        return verdict;
    }
    // `is_neighbour` is about IP networks, not rooms: this machine, or one in a private network of it.
    let owner = |link: &Link| link.ip.filter(|ip| !networks.is_neighbour(*ip)).map(Prefix::of_owner);
    let age = |link: &Link| now.saturating_duration_since(link.since);
    let mut remaining: Vec<&Link> = links.iter().collect();
    while remaining.len() > limits::CONNECTIONS_LOW {
        let mut counts: FlatMap<Prefix, usize> = FlatMap::default();
        for network in remaining.iter().filter_map(|link| owner(link)) {
            *counts.get_or_insert(network, 0) += 1;
        }
        let count_of = |link: &Link| owner(link).and_then(|owner| counts.get(&owner).copied()).unwrap_or(1);
        let may_close = |peer: PeerId| {
            let mut of_peer = links.iter().filter(|link| link.peer == peer);
            of_peer.all(|link| link.worth < PeerValue::Mesh && age(link) >= limits::CONNECTION_YOUNG)
        };
        let worst = remaining
            .iter()
            .filter(|link| may_close(link.peer))
            .max_by_key(|link| {
                let worth = Reverse(link.worth);
                (count_of(link), worth, link.is_inbound, link.since, link.peer)
            })
            .map(|link| link.peer);
        let Some(worst) = worst else { break };
        remaining.retain(|link| link.peer != worst);
        verdict.go.push(worst);
    }
    if remaining.len() > limits::CONNECTIONS_HIGH {
        let is_young = |link: &&&Link| link.worth < PeerValue::Mesh && age(link) < limits::CONNECTION_YOUNG;
        verdict.again =
            remaining.iter().filter(is_young).map(|link| link.since + limits::CONNECTION_YOUNG).min();
    }
    verdict
}

/// Selects the peer that loses a connection to `newcomer` when the limit is reached. Returns `None` if no
/// network has more connections than the newcomer's would have, and the newcomer must then be closed. `links`
/// are the other connections, including earlier ones to the newcomer.
pub fn displaced(newcomer: &Link, links: &[Link], networks: &Networks) -> Option<PeerId> {
    // Returns the IP address whose network is charged for a link: the peer's, or else its relay's. Protected
    // peers, and direct peers in this machine's private networks, are exempt.
    let origin = |link: &Link| {
        let is_local = |ip: IpAddr| link.ip.is_some() && networks.is_neighbour(ip);
        let is_charged = |ip: &IpAddr| link.worth < PeerValue::Protected && !is_local(*ip);
        link.hop.filter(is_charged)
    };
    let mut holders: Vec<&Link> = links.iter().filter(|link| link.count > 0).collect();
    // Sort the best candidate for eviction last.
    holders.sort_by_key(|link| (Reverse(link.worth), link.is_inbound, link.since, link.peer));
    // A peer that this node dialled is wanted, so its network is not charged.
    let of_newcomer = if newcomer.is_inbound { origin(newcomer) } else { None };
    shares::displaced((of_newcomer, 1), holders.iter().map(|link| (link.peer, origin(link), link.count)))
}

/// Selects connections to close even below the limits: those to peers whose shared topics all have more than
/// [`limits::ROOM_LINKS`] neighbours. Only outbound connections are closed, relayed ones first, then the
/// youngest. `rooms` holds the neighbours in each topic.
///
/// Inbound connections stay, since the peers that dialled them may need them. Those peers may close them at
/// the same time, and leave this node fewer neighbours than intended. But the room's mesh always remains,
/// since its connections are never closed.
pub fn surplus(links: &[Link], rooms: &[FlatSet<PeerId>], now: Instant) -> PruneVerdict {
    let mut counts: Vec<usize> = rooms.iter().map(FlatSet::len).collect();
    let closable_at = |link: &Link| link.since + limits::CONNECTION_YOUNG;
    let mut outbound: Vec<&Link> =
        links.iter().filter(|link| !link.is_inbound && link.worth == PeerValue::Room).collect();
    let is_relayed = |link: &Link| link.ip.is_none();
    outbound.sort_by_key(|link| (closable_at(link) > now, !is_relayed(link), Reverse(link.since), link.peer));
    let mut verdict = PruneVerdict::default();
    for link in outbound {
        let shared: Vec<usize> = (0..rooms.len()).filter(|room| rooms[*room].contains(&link.peer)).collect();
        if shared.iter().any(|room| counts[*room] <= limits::ROOM_LINKS) {
            continue;
        }
        for room in shared {
            counts[room] -= 1;
        }
        let at = closable_at(link);
        if at > now {
            verdict.again = Some(verdict.again.map_or(at, |again| again.min(at)));
        } else {
            verdict.go.push(link.peer);
        }
    }
    verdict
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;
    use crate::tests::{ip, peer};

    /// A connection from a network of its own.
    fn link(n: usize, now: Instant) -> Link {
        Link {
            peer: peer(n),
            ip: Some(IpAddr::from([11, (n / 256) as u8, n as u8, 1])),
            hop: Some(IpAddr::from([11, (n / 256) as u8, n as u8, 1])),
            count: 1,
            is_inbound: true,
            since: now,
            worth: PeerValue::Nothing,
        }
    }

    fn old(now: Instant) -> Instant {
        now + limits::CONNECTION_YOUNG
    }

    fn gone(links: &[Link], now: Instant) -> Vec<PeerId> {
        verdict(links, &Networks::default(), now).go
    }

    #[test]
    fn above_the_high_mark_connections_are_closed_down_to_the_low_one() {
        let now = Instant::now();
        let mut links: Vec<_> = (0..limits::CONNECTIONS_HIGH).map(|n| link(n, now)).collect();
        assert_eq!(verdict(&links, &Networks::default(), old(now)), PruneVerdict::default());
        links.push(link(999, now));
        let verdict = verdict(&links, &Networks::default(), old(now));
        assert_eq!(verdict.go.len(), links.len() - limits::CONNECTIONS_LOW);
        assert_eq!(verdict.again, None);
    }

    #[test]
    fn the_largest_network_is_pruned_first_and_then_unused_connections() {
        let now = Instant::now();
        let mut links: Vec<_> = (0..90).map(|n| link(n, now)).collect();
        for link in &mut links[..15] {
            (link.ip, link.worth) = (Some(ip("203.0.113.5")), PeerValue::Room);
        }
        for link in &mut links[15..50] {
            link.worth = PeerValue::Room;
        }
        let gone = gone(&links, old(now));
        assert_eq!(gone.len(), 26);
        let of = |range: std::ops::Range<usize>| range.filter(|n| gone.contains(&peer(*n))).count();
        assert_eq!((of(0..15), of(15..50), of(50..90)), (14, 0, 12));
    }

    #[test]
    fn outbound_and_old_connections_stay_longer_than_inbound_and_young_ones() {
        let now = Instant::now();
        let mut links: Vec<_> = (0..90).map(|n| link(n, now + n as u32 * Duration::from_millis(1))).collect();
        for link in &mut links[60..] {
            link.is_inbound = false;
        }
        let wanted: Vec<_> = (34..60).rev().map(peer).collect();
        assert_eq!(gone(&links, old(now) + Duration::from_secs(1)), wanted);
    }

    #[test]
    fn a_full_room_prunes_only_dialled_connections_and_a_small_one_none() {
        let now = Instant::now();
        let mut links: Vec<_> = (0..20).map(|n| link(n, now + n as u32 * Duration::from_millis(1))).collect();
        for (n, link) in links.iter_mut().enumerate() {
            link.worth = if n < 16 { PeerValue::Room } else { PeerValue::Protected };
            link.is_inbound = n % 2 == 0;
        }
        links[5].ip = None;
        let full: FlatSet<_> = (0..20).map(peer).collect();
        let later = old(now) + Duration::from_secs(1);
        let wanted: Vec<_> = [5, 15, 13, 11, 9, 7, 3, 1].map(peer).to_vec();
        let spare_of = |rooms: &[FlatSet<PeerId>], now| surplus(&links, rooms, now).go;
        assert_eq!(
            spare_of(std::slice::from_ref(&full), later),
            wanted,
            "the relayed one, then the youngest"
        );
        assert_eq!(spare_of(std::slice::from_ref(&full), now), [], "too young");
        let young = surplus(&links, std::slice::from_ref(&full), now);
        assert_eq!(young.again, Some(old(links[1].since)), "the first of them that is old enough");
        assert_eq!(
            surplus(&links, std::slice::from_ref(&full), later).again,
            None,
            "all of them were closed"
        );
        let some = surplus(&links, std::slice::from_ref(&full), old(links[13].since));
        let gone = [5, 13, 11, 9, 7, 3, 1].map(peer).to_vec();
        let remaining = Some(old(links[15].since));
        assert_eq!(
            some,
            PruneVerdict { go: gone, again: remaining },
            "those that are old enough, and one later"
        );
        let small: FlatSet<_> = FlatSet::from_iter([peer(15), peer(3)]);
        let but_two: Vec<_> = [5, 13, 11, 9, 7, 1].map(peer).to_vec();
        assert_eq!(spare_of(&[full, small], later), but_two, "the others are needed in another room");
        let just: FlatSet<_> = (8..8 + limits::ROOM_LINKS).map(peer).collect();
        assert_eq!(
            surplus(&links[8..], &[just], later),
            PruneVerdict::default(),
            "no more than a mesh may have"
        );
        let one_more: FlatSet<_> = (7..8 + limits::ROOM_LINKS).map(peer).collect();
        assert_eq!(surplus(&links[7..], &[one_more], later).go, [peer(15)]);
    }

    #[test]
    fn a_newcomer_takes_the_place_of_the_least_valuable_in_the_network_with_most() {
        let now = Instant::now();
        let from = |n: usize, ip: [u8; 4]| Link {
            hop: Some(ip.into()),
            ..link(n, now + n as u32 * Duration::from_secs(1))
        };
        let mut links: Vec<_> = (0..50).map(|n| from(n, [45, 10, n as u8, 1])).collect();
        links.extend((50..55).map(|n| from(n, [203, 0, 113, n as u8])));
        let none = Networks::default();
        let newcomer = from(99, [198, 51, 100, 1]);
        let displaced_by = |newcomer: &Link, links: &[Link]| displaced(newcomer, links, &none);
        assert_eq!(displaced_by(&newcomer, &links), Some(peer(54)), "the youngest");
        assert_eq!(displaced_by(&from(99, [203, 0, 113, 99]), &links), None, "its own network has most");
        let dialled = Link { is_inbound: false, ..from(99, [203, 0, 113, 99]) };
        assert_eq!(displaced_by(&dialled, &links), Some(peer(54)), "this node wants that peer");
        (links[54].worth, links[53].worth) = (PeerValue::Mesh, PeerValue::Room);
        assert_eq!(displaced_by(&newcomer, &links), Some(peer(52)));
        links[50..].iter_mut().for_each(|link| link.worth = PeerValue::Mesh);
        assert_eq!(displaced_by(&newcomer, &links), Some(peer(54)), "anybody can be in a mesh");
        links[50..].iter_mut().for_each(|link| link.worth = PeerValue::Protected);
        assert_eq!(displaced_by(&newcomer, &links), None, "all others have one each");
        links[7].count = 3;
        assert_eq!(displaced_by(&newcomer, &links), Some(peer(7)), "a peer with several connections");
    }

    #[test]
    fn local_peers_do_not_count_as_a_network() {
        let now = Instant::now();
        let mut links: Vec<_> = (0..90).map(|n| link(n, now)).collect();
        for (n, link) in links[..40].iter_mut().enumerate() {
            (link.ip, link.is_inbound) = (Some(IpAddr::from([192, 168, 1, n as u8 + 2])), false);
        }
        let home = Networks::new([(ip("192.168.1.1"), 24)], &[]);
        let gone = verdict(&links, &home, old(now)).go;
        assert!((0..40).all(|n| !gone.contains(&peer(n))), "{gone:?}");
        assert_eq!(gone.len(), 26);
    }

    #[test]
    fn protected_and_young_connections_stay() {
        let now = Instant::now();
        let mut links: Vec<_> = (0..100).map(|n| link(n, now)).collect();
        for link in &mut links[..90] {
            link.worth = PeerValue::Protected;
        }
        assert_eq!(gone(&links, old(now)).len(), 10);
        // A second connection of a protected peer.
        links[95].peer = peer(3);
        assert_eq!(gone(&links, old(now)).len(), 9);
        let young = verdict(&links, &Networks::default(), now + Duration::from_secs(1));
        assert_eq!(young, PruneVerdict { go: vec![], again: Some(old(now)) });
        links.iter_mut().for_each(|link| link.worth = PeerValue::Protected);
        assert_eq!(verdict(&links, &Networks::default(), old(now)), PruneVerdict::default());
    }

    proptest! {
        #[test]
        fn only_old_and_unprotected_connections_are_closed(kinds in prop::collection::vec((0u8..3, 0usize..70, 0u64..20), 0..100)) {
            let start = Instant::now();
            let now = start + 2 * limits::CONNECTION_YOUNG;
            let links: Vec<_> = kinds
                .iter()
                .map(|(worth, n, age)| Link {
                    worth: [PeerValue::Nothing, PeerValue::Room, PeerValue::Protected][*worth as usize],
                    ..link(*n, now - Duration::from_secs(*age))
                })
                .collect();
            let PruneVerdict { go, .. } = verdict(&links, &Networks::default(), now);
            prop_assert_eq!(&go, &verdict(&links, &Networks::default(), now).go);
            let stays = |link: &&Link| !go.contains(&link.peer);
            let remaining = links.iter().filter(stays).count();
            // A peer may have several connections, which are all closed: so there may be fewer than the low mark.
            prop_assert!(go.is_empty() || remaining + kinds.len() / 2 >= limits::CONNECTIONS_LOW);
            prop_assert!(links.len() > limits::CONNECTIONS_HIGH || go.is_empty());
            for link in links.iter().filter(|link| !stays(link)) {
                prop_assert!(link.worth != PeerValue::Protected && now - link.since >= limits::CONNECTION_YOUNG);
            }
        }
    }
}
