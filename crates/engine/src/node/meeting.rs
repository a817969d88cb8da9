//! Connects the [`Meeting`], which finds peers through the mainline DHT, to the rest of the node.
//!
//! Two ends meet in the mainline DHT under a shared secret, called a [`Relation`]. The meeting owns the
//! state. This module works out for it whom the node looks for, and where the node can be reached, and then
//! dials the peers that it finds.
//!
//! A relation's field `with` says who is at the other end: one peer (`With::Peer`), any member of a private
//! room (`With::Members`), the host that has made an invitation or a pairing code (`With::Host`), or the
//! guests that were given it (`With::Guests`).

use std::{
    net::{IpAddr, Ipv4Addr},
    time::Instant,
};

use libp2p::{Multiaddr, PeerId, Swarm, identity::Keypair, multiaddr::Protocol};
use warren_base::accounts::Account;
use warren_model::{
    DEFAULT_ROOM, Room,
    limits::RELATIONS,
    relation::{Relation, With},
    room_members::RoomMembers,
};
use warren_net::internal::{
    address::{Endpoint, quic_multiaddr},
    connections::table::ConnectionTable,
    discovery::mainline::{Counts, Mainline},
    nat::{
        Traversal,
        hole_punch::{Approach, udp::Nat},
    },
    scope,
    transport::Side,
};
use warren_peers::{
    Connections,
    meeting::{AddressInfo, Meeting, MeetingTarget, PunchRequest, Trouble, Want, open_secret},
};

use super::{behaviour::Behaviour, connectivity::Connectivity, exposure::Exposure};
use crate::{api::MainlineStatus, contacts::Paired, logs, pairing::Pairing, settings::Config};

/// The subsystems that [`poll`] reads, and those with which it dials.
pub(super) struct Context<'a> {
    pub(super) rooms: &'a dyn RoomMembers,
    /// The peers that this node has paired with.
    pub(super) contacts: &'a Paired,
    /// The open pairings. `None` in a build without pairing.
    pub(super) pairing: Option<&'a Pairing>,
    /// The evidence, apart from AutoNAT's verdict, that peers on the Internet can dial this node.
    pub(super) exposure: &'a Exposure,
    pub(super) swarm: &'a mut Swarm<Behaviour>,
    pub(super) connections: &'a mut Connections,
    /// The subsystem for NAT traversal, with STUN and hole punching.
    pub(super) traversal: &'a mut Traversal,
}

impl Context<'_> {
    fn connectivity(&self) -> Connectivity<'_> {
        Connectivity::new(self.swarm, self.connections, self.traversal, self.exposure)
    }
}

/// Creates the meeting, and turns it on if the options ask for the mainline DHT. `side` gives access to the
/// UDP sockets of QUIC, and without it there is no client for the DHT.
pub(super) fn new(config: &Config, key: &Keypair, side: Option<&Side>) -> Meeting {
    let _entered = Account::Discovery.enter();
    let peers = config.kept.as_ref().map(|kept| kept.peers.as_path());
    let mainline = side.map(|_| Mainline::new(side, &config.mainline.hosts, peers, &config.faults));
    let mut meeting = Meeting::new(key, mainline, Instant::now(), &config.faults);
    meeting.is_metered = config.is_metered;
    meeting.set_on(config.mainline.is_on);
    meeting
}

/// Does the work that is due. Returns a warning for the user if a new problem has appeared.
pub(super) fn poll(meeting: &mut Meeting, cx: &mut Context<'_>, now: Instant) -> Option<String> {
    if !meeting.schedule_and_check_due(now) {
        return None;
    }
    meeting.update_room_relations(cx.rooms);
    let targets = targets(meeting, cx);
    let address_info = own_address_info(meeting, cx);
    let requests = meeting.poll(&targets, address_info, &|peer| cx.connections.table.has(peer), now);
    for peer in requests.peers_to_check {
        cx.connections.check(peer);
    }
    for request in requests.peers_to_reach {
        dial_and_punch(request, meeting.nat(), cx, now);
    }
    let trouble = trouble(meeting, cx.rooms, &cx.connectivity(), now);
    Some(describe(meeting.take_if_unreported(trouble)?, cx.rooms, cx.contacts, &cx.connectivity()))
}

/// Returns the state of the DHT client, or `None` while the DHT is off.
pub(super) fn status(meeting: &Meeting) -> Option<Box<MainlineStatus>> {
    let mainline = meeting.mainline()?;
    let Counts { nodes, queries, answers, bytes } = mainline.counts();
    let ipv4 = mainline.external_address(false);
    let ipv6 = mainline.external_address(true);
    Some(Box::new(MainlineStatus {
        is_silent: mainline.is_silent(Instant::now()),
        nodes,
        external: [ipv4.map(|seen| seen.addr), ipv6.map(|seen| seen.addr)],
        has_random_ports: ipv4.is_some_and(|seen| !seen.is_stable),
        queries,
        answers,
        bytes,
    }))
}

/// Returns this node's external IPv4 address, as the DHT sees it.
pub(super) fn external_ip(meeting: &Meeting) -> Option<IpAddr> {
    meeting.nat().map(|nat| nat.ip().into())
}

/// Returns advice about the DHT for `warren status`.
///
/// `has_only_contacts`: the node is in no room and only waits for its contacts, so being alone is no problem.
pub(super) fn advice(
    meeting: &Meeting,
    rooms: &dyn RoomMembers,
    contacts: &Paired,
    connectivity: &Connectivity<'_>,
    has_only_contacts: bool,
) -> Option<String> {
    let is_alone = !connectivity.is_relay() && !has_only_contacts && connectivity.table().is_empty();
    let advice = match trouble(meeting, rooms, connectivity, Instant::now()) {
        Some(trouble) => return Some(describe(trouble, rooms, contacts, connectivity)),
        None if meeting.is_on() => {
            "nobody else seems to be online; this node waits for other members in the mainline DHT; one that cannot get through is told why, \
            and may need a relay"
        }
        None if meeting.is_needed() => {
            "from another network, this room needs BitTorrent's DHT, which is off here: --mainline or \
            /mainline on turns it on, as 'warren mainline on' does in a shell"
        }
        None => return None,
    };
    is_alone.then(|| advice.into())
}

/// Returns why the node cannot meet a peer, if that is known.
fn trouble(
    meeting: &Meeting,
    rooms: &dyn RoomMembers,
    connectivity: &Connectivity<'_>,
    now: Instant,
) -> Option<Trouble> {
    let is_alone = rooms.joined().iter().all(|room| rooms.neighbours(room).is_empty());
    meeting.trouble(has_udp(connectivity.traversal(), connectivity.table()), is_alone, now)
}

/// Whether STUN or a connection shows that UDP gets to the Internet and back.
fn has_udp(traversal: &Traversal, table: &ConnectionTable) -> bool {
    let is_public_quic =
        |addr: &Multiaddr| scope::is_quic(addr) && scope::next_hop(addr).is_some_and(scope::is_public);
    traversal.nat().is_some() || table.addresses(|_| true).any(|(_, addr)| is_public_quic(addr))
}

/// Formats the advice for an obstacle, with the name of the peer that it concerns.
fn describe(
    (obstacle, peer): Trouble,
    rooms: &dyn RoomMembers,
    contacts: &Paired,
    connectivity: &Connectivity<'_>,
) -> String {
    let name_of = |peer| contacts.list().name_of(&peer).or_else(|| rooms.name_of(&peer));
    let name = peer.map(|peer| name_of(peer).map_or(peer.to_base58(), |name| name.to_string()));
    let other = name.as_deref().unwrap_or("the other node");
    if connectivity.relays().next().is_some() {
        obstacle.advice_with_relay(other)
    } else {
        obstacle.advice(other)
    }
}

/// Collects one [`MeetingTarget`] for each relation, which says whether the node looks for the other end.
struct TargetList<'a> {
    targets: Vec<MeetingTarget>,
    /// The relations of the joined private rooms.
    room_relations: &'a [(Room, Relation)],
    contacts: &'a Paired,
    is_connected: &'a dyn Fn(&PeerId) -> bool,
}

impl TargetList<'_> {
    /// Adds a relation whose secret only its two ends know.
    ///
    /// `want` is `Missing` for an absent member, which contacts this node by itself when it returns, and
    /// `Awaited` for a peer that does not know that this node waits for it.
    fn add_private(&mut self, relation: Relation, want: Want) {
        let is_open = false;
        self.add(relation, is_open, want);
    }

    /// Adds a relation whose secret is derived from the peer ID `id`, so that anybody can know it.
    fn add_by_peer_id(&mut self, id: &PeerId, with: With, want: Want) {
        let is_open = true;
        self.add(Relation { secret: open_secret(id), with }, is_open, want);
    }

    /// Adds a relation, unless it is listed already.
    fn add(&mut self, relation: Relation, is_open: bool, want: Want) {
        if self.targets.iter().any(|target| target.relation == relation) {
            return;
        }
        let is_connected = matches!(relation.with, With::Peer(peer) if (self.is_connected)(&peer));
        // A host does not look for its guests. They look for the host.
        let want = if is_connected || relation.with == With::Guests { Want::No } else { want };
        let has_shared_slot = relation.with.peer().is_some()
            && self
                .room_relations
                .iter()
                .any(|(room, other)| *other == relation && self.has_shared_slot(room));
        let is_contact = self.contacts.relations().any(|other| other == relation);
        self.targets.push(MeetingTarget { relation, is_open, has_shared_slot, is_contact, want });
    }

    /// Whether a room has a shared slot: one entry in the DHT that all its members write.
    fn has_shared_slot(&self, room: &Room) -> bool {
        self.room_relations.iter().any(|(other, relation)| other == room && relation.with == With::Members)
    }
}

/// Lists the relations of the open pairings, the contacts, the private rooms, and the peers known by ID
/// alone.
///
/// A peer is leased if a subsystem has requested a connection to it.
fn targets(meeting: &Meeting, cx: &Context<'_>) -> Vec<MeetingTarget> {
    let connections = &*cx.connections;
    let rooms = cx.rooms;
    let room_relations = meeting.room_relations();
    let is_connected = |peer: &PeerId| connections.table.has(peer);
    let mut list = TargetList {
        targets: Vec::new(),
        room_relations,
        contacts: cx.contacts,
        is_connected: &is_connected,
    };
    if let Some(pairing) = cx.pairing {
        for relation in pairing.relations() {
            list.add_private(relation, Want::Awaited);
        }
    }
    for relation in cx.contacts.relations() {
        let is_awaited = matches!(relation.with, With::Peer(peer) if connections.awaits_leased_peer(&peer));
        list.add_private(relation, if is_awaited { Want::Awaited } else { Want::No });
    }
    for (room, relation) in room_relations {
        let is_alone = rooms.neighbours(room).is_empty();
        let want = match relation.with {
            With::Peer(peer) if connections.awaits_leased_peer(&peer) => Want::Awaited,
            With::Peer(peer) if is_alone || rooms.is_online(room, &peer) != Some(true) => Want::Missing,
            With::Host if is_alone => Want::Awaited,
            With::Members if is_alone => Want::Missing,
            _ => Want::No,
        };
        list.add_private(*relation, want);
    }

    let local = *cx.swarm.local_peer_id();
    let has_no_neighbour = |room| rooms.joined().contains(room) && rooms.neighbours(room).is_empty();
    let inviters =
        meeting.invitation_targets().iter().filter(|(room, _)| has_no_neighbour(room)).map(|(_, peer)| *peer);
    let relays = cx.swarm.behaviour().relay_client.reservations().named_peers();
    let known_by_id = inviters.chain(connections.bootstraps.peers()).chain(relays);
    let is_guest = room_relations.iter().any(|(_, relation)| relation.with == With::Host);
    for peer in known_by_id.filter(|peer| *peer != local).take(RELATIONS) {
        // The peers in a private invitation are bootstrap peers too, but the room's own relations find them.
        // So they are only `Missing`, and the node need not keep looking for them by ID.
        let is_member = room_relations.iter().any(|(_, relation)| relation.with == With::Peer(peer));
        let want = if is_member || is_guest { Want::Missing } else { Want::Awaited };
        list.add_by_peer_id(&peer, With::Peer(peer), want);
    }

    // Others may look for this node by its ID. Any public room counts, because an invitation to it outlasts a
    // restart, and nothing records that one was made.
    let is_public = |room: &Room| !rooms.is_private(room) && room.as_str() != DEFAULT_ROOM;
    let has_invited = meeting.invitation_targets().iter().any(|(_, peer)| *peer == local);
    if cx.exposure.is_relay() || has_invited || rooms.joined().iter().any(is_public) {
        list.add_by_peer_id(&local, With::Guests, Want::No);
    }
    list.targets
}

/// Returns where peers can reach this node, or `None` until the DHT has reported an external address.
fn own_address_info(meeting: &Meeting, cx: &Context<'_>) -> Option<AddressInfo> {
    let (nat_by_dht, ipv6) = meeting.observed_addresses();
    let ipv6 = ipv6.map(quic_multiaddr);
    // Only STUN can detect that seemingly random ports come from one block, a small set of ports. If it has
    // found one at the same IP address, its result replaces the DHT's.
    let nat = match (nat_by_dht, cx.traversal.nat()) {
        (Some(Nat::Random { ip }), Some(block @ Nat::Block { .. })) if block.ip() == ip => Some(block),
        (None, _) if ipv6.is_none() => return None,
        _ => nat_by_dht,
    };
    let connectivity = cx.connectivity();
    let is_dialable = connectivity.is_dialable();
    let mut addrs = connectivity.addresses_for_peers();
    if let Some(nat) = nat {
        addrs = addresses_to_publish(addrs, nat.ip(), is_dialable);
    }
    Some(AddressInfo { nat, ipv6, addrs, is_dialable })
}

/// Adapts the announced addresses to `external`, the IP address that the DHT sees.
fn addresses_to_publish(mut addrs: Vec<Multiaddr>, external: Ipv4Addr, is_dialable: bool) -> Vec<Multiaddr> {
    if !is_dialable {
        // A packet that arrives at the NAT before the hole punch may spoil the punch.
        addrs.retain(|addr| !scope::is_quic(addr) || scope::ip_of(addr) != Some(IpAddr::V4(external)));
        return addrs;
    }
    // The router keeps forwarding the same ports when its address changes. So put two addresses in front: the
    // first QUIC address and the first other address of IPv4, each with `external` as its IP address.
    let at_external = |addr: &Multiaddr| addr.replace(0, |_| Some(Protocol::Ip4(external)));
    let is_ipv4 = |addr: &&Multiaddr| scope::ip_of(addr).is_some_and(|ip| ip.is_ipv4());
    let first_ipv4 = |is_quic| addrs.iter().filter(is_ipv4).find(|addr| scope::is_quic(addr) == is_quic);
    let first_quic = first_ipv4(true);
    let first_other = first_ipv4(false);
    let mut all: Vec<Multiaddr> =
        [first_quic, first_other].into_iter().flatten().filter_map(at_external).collect();
    addrs.retain(|addr| !all.contains(addr));
    all.append(&mut addrs);
    all
}

/// Dials a peer at the addresses that need no hole punch, and starts a punch.
fn dial_and_punch(request: PunchRequest, own_nat: Option<Nat>, cx: &mut Context<'_>, now: Instant) {
    let PunchRequest { peer, address_info, stage, token, is_trusted } = request;
    let AddressInfo { nat: peer_nat, ipv6, addrs, .. } = address_info;
    // Port 1 is a placeholder: this address only serves the check below, and the punch gets its ports from
    // `peer_nat`.
    let ipv4 = match peer_nat {
        Some(nat) if Nat::can_punch(own_nat, peer_nat) == Some(true) => {
            Some(quic_multiaddr((nat.ip(), 1).into()))
        }
        _ => None,
    };
    // `on_address_record` clears the targets to which this node must not send.
    let mut punch_addrs = vec![ipv4, ipv6];
    cx.connections.on_address_record(peer, addrs, &mut punch_addrs, is_trusted, cx.swarm, now);
    let may_punch_ipv4 = punch_addrs[0].is_some();
    let allowed_ipv6 = punch_addrs[1].as_ref();
    let ipv6 = allowed_ipv6.and_then(|addr| Endpoint::from_quic(addr)?.resolve().ok());
    let other = if may_punch_ipv4 { peer_nat } else { None };
    logs::debug!("the mainline DHT has an address record of {peer}");
    cx.traversal
        .approach(Approach { peer, own: own_nat, other, ipv6, token, may_guess: is_trusted, stage }, now);
}

#[cfg(test)]
mod tests {
    use warren_base::{
        faults::FaultList,
        testing::{addr, peers},
    };
    use warren_model::testing::room;

    use super::*;

    const EXTERNAL: Ipv4Addr = Ipv4Addr::new(11, 0, 0, 2);

    fn relation(with: With) -> Relation {
        Relation { secret: [1; 32], with }
    }

    #[test]
    fn a_relation_is_listed_once_and_a_connected_peer_is_not_looked_for() {
        let [here, away] = peers();
        let mut list = TargetList {
            targets: Vec::new(),
            room_relations: &[
                (room("den"), relation(With::Peer(away))),
                (room("den"), relation(With::Members)),
            ],
            contacts: &Paired::open(None, &FaultList::default()),
            is_connected: &|peer| *peer == here,
        };
        list.add(relation(With::Peer(here)), false, Want::Awaited);
        list.add(relation(With::Peer(away)), false, Want::Awaited);
        list.add(relation(With::Peer(away)), false, Want::No);
        let targets = list.targets.iter().map(|target| (target.want, target.has_shared_slot));
        assert!(targets.eq([(Want::No, false), (Want::Awaited, true)]));
    }

    #[test]
    fn a_dialable_node_publishes_its_ports_at_the_external_address_first() {
        let old = ["/ip4/11.0.0.1/tcp/1", "/ip4/11.0.0.1/udp/2/quic-v1"].map(addr);
        let new = ["/ip4/11.0.0.2/udp/2/quic-v1", "/ip4/11.0.0.2/tcp/1"].map(addr);
        assert_eq!(addresses_to_publish(old.to_vec(), EXTERNAL, true), [new, old].concat());
    }

    #[test]
    fn a_node_behind_a_nat_withholds_the_address_that_it_punches_from() {
        let addrs = ["/ip4/11.0.0.2/udp/2/quic-v1", "/ip4/192.168.1.2/udp/2/quic-v1"].map(addr);
        assert_eq!(addresses_to_publish(addrs.to_vec(), EXTERNAL, false), addrs[1..]);
    }
}
