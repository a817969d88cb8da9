//! Tells the meeting for whom this node looks and where it is, and reaches the peers that it finds.

use std::{net::IpAddr, time::Instant};

use libp2p::{Multiaddr, identity::Keypair, multiaddr::Protocol};

use super::Node;
use crate::{
    base::{
        accounts::Account,
        logs,
        model::{
            Room,
            relation::{Relation, With},
        },
    },
    engine::{
        api::{Event, MainlineStatus},
        limits,
        meeting::{Meeting, Place, Reach, Trouble, Want, Wish, open_secret},
        settings::{Config, DEFAULT_ROOM},
    },
    net::{
        address::{Endpoint, quic_multiaddr},
        discovery::mainline::{Counts, Mainline},
        nat::hole_punch::{Approach, udp::Nat},
        scope,
        transport::Side,
    },
};

/// It is on if the options say so.
pub(super) fn new(config: &Config, key: &Keypair, side: Option<&Side>) -> Meeting {
    let _entered = Account::Discovery.enter();
    let peers = config.kept.as_ref().map(|kept| kept.peers.as_path());
    let mainline = side.map(|_| Mainline::new(side, &config.mainline.hosts, peers, &config.faults));
    let mut meeting = Meeting::new(key, mainline, Instant::now(), &config.faults);
    meeting.is_metered = config.is_metered;
    meeting.set_on(config.mainline.is_on);
    meeting
}

impl Node {
    pub(super) fn poll_meeting(&mut self, now: Instant) {
        if !self.meeting.is_due(now) {
            return;
        }
        let wishes = self.wishes();
        let place = self.place();
        let requests = self.meeting.poll(&wishes, place, &|peer| self.connections.table.has(peer), now);
        requests.check.into_iter().for_each(|peer| self.connections.check(peer));
        requests.reach.into_iter().for_each(|reach| self.reach(reach, now));
        if let Some(trouble) = self.meeting.news(self.trouble(now)) {
            self.api.event_bus.emit(Event::Problem(self.advice_on(trouble)));
        }
    }

    /// `None` while the DHT is off.
    pub(super) fn mainline_status(&self) -> Option<Box<MainlineStatus>> {
        let mainline = self.meeting.mainline()?;
        let (Counts { nodes, queries, answers, bytes }, seen) =
            (mainline.counts(), |is_ipv6| mainline.seen(is_ipv6));
        Some(Box::new(MainlineStatus {
            is_silent: mainline.is_silent(Instant::now()),
            nodes,
            external: [seen(false).map(|seen| seen.addr), seen(true).map(|seen| seen.addr)],
            has_random_ports: seen(false).is_some_and(|seen| !seen.is_stable),
            queries,
            answers,
            bytes,
        }))
    }

    /// What the user should know of the DHT.
    pub(super) fn meeting_advice(&self) -> Option<String> {
        let is_alone =
            !self.exposure.is_relay() && !self.has_only_contacts() && self.connections.table.is_empty();
        let advice = match self.trouble(Instant::now()) {
            Some(trouble) => return Some(self.advice_on(trouble)),
            None if self.meeting.is_on() => {
                "nobody else seems to be online; this node waits for other members in the mainline DHT; one that cannot get through is told why, \
                and may need a relay"
            }
            None if self.meeting.is_needed() => {
                "from another network, this room needs BitTorrent's DHT, which is off here: --mainline or \
                /mainline on turns it on, as 'warren mainline on' does in a shell"
            }
            None => return None,
        };
        is_alone.then(|| advice.into())
    }

    fn advice_on(&self, (obstacle, peer): Trouble) -> String {
        let name = peer.map(|peer| {
            self.rooms.membership().name_of(&peer).map_or(peer.to_base58(), |name| name.to_string())
        });
        obstacle.advice(name.as_deref().unwrap_or("the other node"))
    }

    fn trouble(&self, now: Instant) -> Option<Trouble> {
        let is_alone = !self.rooms.membership().iter().any(|(_, members)| members.has_neighbour());
        self.meeting.trouble(self.has_udp(), is_alone, now)
    }

    /// Whether STUN or a connection shows that UDP gets to the Internet and back.
    fn has_udp(&self) -> bool {
        let is_far =
            |addr: &Multiaddr| scope::is_quic(addr) && scope::next_hop(addr).is_some_and(scope::is_public);
        self.traversal.nat().is_some()
            || self.connections.table.addresses(|_| true).any(|(_, addr)| is_far(addr))
    }

    /// The external IPv4 address, as the DHT sees it.
    pub(super) fn seen_by_mainline(&self) -> Option<IpAddr> {
        self.meeting.nat().map(|nat| nat.ip().into())
    }

    fn wishes(&mut self) -> Vec<Wish> {
        let Self { meeting, rooms, connections, .. } = self;
        meeting.follow(rooms);
        let of_rooms = meeting.of_rooms();
        let has_board =
            |room: &Room| of_rooms.iter().any(|(of, relation)| of == room && relation.with == With::Members);
        let mut wishes = Vec::new();
        let mut add = |relation: Relation, is_open, want| {
            let is_here = matches!(relation.with, With::Peer(peer) if connections.table.has(&peer));
            let want = if is_here || relation.with == With::Guests { Want::No } else { want };
            if wishes.iter().all(|wish: &Wish| wish.relation != relation) {
                let has_board = relation.with.peer().is_some()
                    && of_rooms.iter().any(|(room, of)| *of == relation && has_board(room));
                let is_contact = self.paired.relations().any(|of| of == relation);
                wishes.push(Wish { relation, is_open, has_board, is_contact, want });
            }
        };
        if let Some(pairing) = self.pairing.get() {
            pairing.relations().for_each(|relation| add(relation, false, Want::Awaited));
        }
        for relation in self.paired.relations() {
            let is_awaited = matches!(relation.with, With::Peer(peer) if connections.awaits(&peer));
            add(relation, false, if is_awaited { Want::Awaited } else { Want::No });
        }
        for (room, relation) in of_rooms {
            let members = rooms.membership().members(room).filter(|members| members.has_neighbour());
            let want = match (relation.with, members) {
                (With::Peer(peer), _) if connections.awaits(&peer) => Want::Awaited,
                (With::Peer(peer), _) if members.is_none_or(|members| members.member(&peer).is_none()) => {
                    Want::Missing
                }
                (With::Host, None) => Want::Awaited,
                (With::Members, None) => Want::Missing,
                _ => Want::No,
            };
            add(*relation, false, want);
        }
        let relays = self.swarm.behaviour().relay_client.reservations().named_peers();
        let local = rooms.membership().local();
        let is_empty =
            |room| rooms.membership().members(room).is_some_and(|members| !members.has_neighbour());
        let hosts = meeting.hosts().iter().filter(|(room, _)| is_empty(room)).map(|(_, peer)| *peer);
        let is_guest = |(_, relation): &(Room, Relation)| relation.with == With::Host;
        for peer in hosts
            .chain(connections.bootstraps.peers())
            .chain(relays)
            .filter(|peer| *peer != local)
            .take(limits::RELATIONS)
        {
            // The addresses of a private invitation are bootstrap peers, too, but its relations find them.
            let is_member = of_rooms.iter().any(|(_, relation)| relation.with == With::Peer(peer));
            let want = if is_member || of_rooms.iter().any(is_guest) { Want::Missing } else { Want::Awaited };
            add(Relation { secret: open_secret(&peer), with: With::Peer(peer) }, true, want);
        }
        // An invitation to a public room outlasts a restart, but nothing records that one was made.
        let is_public = |room: &Room| !rooms.membership().is_private(room) && room.as_str() != DEFAULT_ROOM;
        let has_invited = meeting.hosts().iter().any(|(_, peer)| *peer == local);
        if self.exposure.is_relay() || has_invited || rooms.membership().order().iter().any(is_public) {
            add(Relation { secret: open_secret(&local), with: With::Guests }, true, Want::No);
        }
        wishes
    }

    /// Where this node is, once the DHT has told it.
    fn place(&mut self) -> Option<Place> {
        let (seen, ipv6) = self.meeting.seen();
        let ipv6 = ipv6.map(quic_multiaddr);
        // Only STUN finds out that the random ports are those of a block.
        let nat = match (seen, self.traversal.nat()) {
            (Some(Nat::Random { ip }), Some(block @ Nat::Block { .. })) if block.ip() == ip => Some(block),
            (None, _) if ipv6.is_none() => return None,
            _ => seen,
        };
        let is_dialable = self.connectivity().is_dialable();
        let mut addrs = self.connectivity().announced();
        match nat.map(Nat::ip) {
            // The ports that the router forwards stay when its address changes.
            Some(ip) if is_dialable => {
                let moved = |addr: &Multiaddr| addr.replace(0, |_| Some(Protocol::Ip4(ip)));
                let is_ipv4 = |addr: &&Multiaddr| scope::ip_of(addr).is_some_and(|ip| ip.is_ipv4());
                let first =
                    |is_quic| addrs.iter().filter(is_ipv4).find(|addr| scope::is_quic(addr) == is_quic);
                let mut all: Vec<Multiaddr> =
                    [true, false].into_iter().filter_map(first).filter_map(moved).collect();
                addrs.retain(|addr| !all.contains(addr));
                all.append(&mut addrs);
                addrs = all;
            }
            // A packet that arrives there before the punch may spoil it.
            Some(ip) => {
                addrs.retain(|addr| !scope::is_quic(addr) || scope::ip_of(addr) != Some(IpAddr::V4(ip)))
            }
            None => {}
        }
        Some(Place { nat, ipv6, addrs, is_dialable })
    }

    /// Dials a peer where that needs no punch, and begins the punch.
    fn reach(&mut self, Reach { peer, place, stage, token, is_trusted }: Reach, now: Instant) {
        let Place { nat: other, ipv6, addrs, .. } = place;
        let own = self.meeting.nat();
        let is_possible = Nat::can_punch(own, other) == Some(true);
        let ipv4 = other.filter(|_| is_possible).map(|nat| quic_multiaddr((nat.ip(), 1).into()));
        let mut punched = vec![ipv4, ipv6];
        self.connections.on_card(peer, addrs, &mut punched, is_trusted, &mut self.swarm, now);
        let ipv6 = punched[1].as_ref().and_then(|addr| Endpoint::from_quic(addr)?.resolve().ok());
        let other = other.filter(|_| punched[0].is_some());
        logs::debug!("the mainline DHT has a card of {peer}");
        self.traversal
            .approach(Approach { peer, own, other, ipv6, token, may_guess: is_trusted, stage }, now);
    }
}
