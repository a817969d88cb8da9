//! The connection manager: decides which peers a node connects to for its rooms, and which connections it
//! closes.
//!
//! [`Connections`] owns the connection table and the address book from `net/connections`, and acts on the
//! swarm through [`Network`]. This file handles the events of connections. The submodules add its methods for
//! dialling ([`dialer`], [`leases`]), for checking that connections are alive ([`liveness`]), and for closing
//! them ([`pruner`]).

pub(crate) mod candidates;
mod comebacks;
mod dialer;
mod expected;
mod leases;
mod liveness;
mod peer_records;
mod pruner;
pub(crate) mod settings;
mod stalls;

use std::{sync::Arc, time::Instant};

use heapless::LinearMap;
use libp2p::{Multiaddr, PeerId, swarm::ConnectionId};
use smol::future;
use warren_base::{logs, rate_limit::Bucket};
use warren_model::{
    Room, features,
    room_members::{HISTORY_PROTOCOL, RoomEvent, RoomMembers},
};
use warren_net::internal::{
    connections::{
        address_book::{Book, Source, store::Store},
        bootstrap::BootstrapPeers,
        checks::{Checked, Checks, NetworkWatch},
        limits::{CONNECTION_YOUNG, CONNECTIONS_HIGH, ROOM_LINKS},
        same_key::{self, SameKey},
        table::{ConnectedPeer, Connection, ConnectionTable, Surplus, boot_id},
    },
    discovery::hearsay::Hearsay,
    introduction::Introduction,
    protocols::Streams,
    relay,
    resolved::Resolution,
    scope::{self, Networks, Prefix, peer_of},
    server_name::ServerName,
    transport::{Carriers, Outbound, arrivals::Arrivals, egress, tcp},
};

pub(crate) use self::settings::Settings;
use self::{
    candidates::{Candidates, ConnectionView},
    expected::{ExpectedBecause, ExpectedPeers},
};
use crate::{limits, network::Network};

/// The connection manager.
pub struct Connections {
    local: PeerId,
    pub table: ConnectionTable,
    /// The address book: the known addresses of peers, and when each peer may be dialled again.
    pub book: Book,
    /// The file in which the address book is saved.
    pub store: Store,
    pub bootstraps: BootstrapPeers,
    candidates: Candidates,
    /// Limits the dials at addresses that may be those of third parties.
    pub hearsay: Hearsay,
    /// Networks that the user has declared local with `--lan`.
    lan: Vec<Prefix>,
    /// Whether only the peers that the user has set explicitly are dialled.
    pub is_static: bool,
    /// Whether this node or its neighbours are short of CPU. A late ping then closes no connection, since a
    /// new one would cost even more.
    pub is_strained: bool,
    /// The token bucket for [`limits::STRAINED_DIALS`].
    strained_dial_bucket: Option<Bucket>,
    /// Dials of candidates that are under way.
    dialing: Dialing,
    /// The peers that are not connected, but probably will be soon.
    expected: ExpectedPeers,
    /// When there may be a candidate to dial.
    next_dial_at: Option<Instant>,
    /// When to look for unused connections.
    prune_due: Instant,
    /// The pings that test whether connections are alive.
    checks: Checks,
    /// Reports changes of this machine's addresses and routes.
    network_watch: NetworkWatch,
    /// When to check all connections, if the network of this machine has changed.
    full_check_due: Option<Instant>,
    /// Whether the check at `full_check_due` is needed even without such a change, as after sleep.
    is_check_forced: bool,
    /// When all connections were last checked.
    last_full_check_at: Option<Instant>,
    /// When bootstrap peers and relays may be checked again.
    next_host_check: Option<Instant>,
    /// Connections to relays that are being replaced after a change of uplink, at most one for each relay.
    replacements: Vec<liveness::Replacement>,
    /// Extra dials of peers that were lost a moment ago, and may be back at their relays.
    comebacks: comebacks::Comebacks,
    /// Direct connections that have stalled, and are being replaced.
    stalls: stalls::Stalls,
    pub network_news: NetworkNews,
    mesh_check: MeshCheck,
    /// Detects two nodes that run with the same key.
    pub same_key: SameKey,
    streams: Streams,
    /// When to dial a leased peer.
    lease_due: Option<Instant>,
    /// Dead connections, which the transport resets when they are closed.
    dead_connections: tcp::DeadConnections,
    /// The transport's QUIC connections, which know when a packet has last arrived.
    carriers: Option<Arc<Carriers>>,
    /// The times at which bytes last arrived on the transport's other connections.
    arrivals: Arrivals,
}

/// Maximum number of characters that are kept of a peer's agent version, so that it fits on a line.
const AGENT_CHARS: usize = 64;

/// Whether the build has [`comebacks`]. They do not use STUN: that feature only stands for "not one of the
/// smallest builds", which omit them to save space.
const HAS_COMEBACKS: bool = features::STUN.is_built;

/// The changes of this machine's network that NAT traversal has yet to learn. The node takes them after
/// each poll.
#[derive(Default)]
pub struct NetworkNews {
    /// Whether the machine has other addresses or routes to the Internet, or has slept.
    pub has_moved: bool,
    /// Whether a connection has stalled, for which a new public address may be the reason.
    pub is_address_in_doubt: bool,
}

/// The state of the periodic check of the connections that carry this node's messages.
#[derive(Default)]
struct MeshCheck {
    /// The number of messages that this node had sent at the last check.
    sent_count: u32,
    /// When the last check was.
    checked_at: Option<Instant>,
    /// When to check again because there are new messages, or when to look for the answers of asked peers.
    due: Option<Instant>,
    /// Whether peers were asked for a sign of life at the last check.
    awaits_answers: bool,
}

/// An event that [`Connections::next`] returns and [`Connections::on_event`] handles.
pub enum Event {
    /// Addresses or routes of this machine have changed.
    Network,
    /// The result of a check.
    Checked(Checked),
    /// An event of the detection of two nodes that run with the same key.
    SameKey(same_key::Event),
    /// A subsystem needs a connection to a peer.
    Lease,
}

type Dialing = LinearMap<ConnectionId, Dial, { limits::CANDIDATE_DIALS }>;

/// A dial of a candidate.
struct Dial {
    peer: PeerId,
    since: Instant,
    addrs: Vec<Multiaddr>,
}

/// A new connection.
pub struct Established {
    pub peer: PeerId,
    pub id: ConnectionId,
    /// The remote address, with the peer ID at the end if it leads through a relay.
    pub addr: Multiaddr,
    pub is_inbound: bool,
}

/// The effect of a new connection on a peer's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The peer is connected, and was not before.
    Connected,
    /// The peer was connected through relays only.
    Direct,
    /// The peer was already connected, and has one more connection.
    None,
}

/// The state that [`Candidates`] reads.
struct View<'a> {
    book: &'a Book,
    dialing: &'a Dialing,
    table: &'a ConnectionTable,
    rooms: &'a dyn RoomMembers,
    now: Instant,
}

impl ConnectionView for View<'_> {
    fn is_connected(&self, peer: &PeerId) -> bool {
        self.table.has(peer)
    }

    fn connected(&self) -> usize {
        self.table.len()
    }

    fn due(&self, peer: &PeerId) -> Option<Instant> {
        self.book.next_due(*peer)
    }

    fn is_due(&self, peer: &PeerId) -> bool {
        self.due(peer).is_some_and(|due| due <= self.now)
    }

    fn neighbours(&self, room: &Room) -> usize {
        self.rooms.receiving_neighbours(room)
    }

    fn is_pending_neighbour(&self, room: &Room, peer: &PeerId) -> bool {
        let dialled_at = || self.dialing.values().find(|dial| dial.peer == *peer).map(|dial| dial.since);
        let Some(since) = self.table.since(peer).or_else(dialled_at) else { return false };
        if self.now >= since + limits::PENDING_NEIGHBOUR {
            return false;
        }
        !self.rooms.neighbours(room).contains(peer)
    }

    fn is_member(&self, room: &Room, peer: &PeerId) -> bool {
        // A full table of members may have forgotten the peer, which is no reason to dial it.
        self.rooms.is_online(room, peer) != Some(false)
    }
}

impl Connections {
    /// Creates the manager, and loads the saved address book. `bootstrap` are the configured bootstrap peers,
    /// without this node.
    pub fn from_settings(
        settings: Settings<'_>,
        local: PeerId,
        bootstrap: impl Iterator<Item = Multiaddr>,
        streams: &Streams,
        now: Instant,
        outbound: &Outbound,
        carriers: Option<Arc<Carriers>>,
    ) -> Self {
        let mut book = Book::new(local);
        book.set_access(settings.access);
        book.is_metered = settings.is_metered;
        let (store, peers) = Store::load(settings.book_file, &mut book, now, settings.faults);
        Connections {
            local,
            table: ConnectionTable::default(),
            book,
            store,
            bootstraps: BootstrapPeers::new(bootstrap, now),
            candidates: Candidates::new(peers),
            hearsay: Hearsay::default(),
            lan: settings.lan.to_vec(),
            is_static: settings.is_static,
            is_strained: false,
            strained_dial_bucket: None,
            dialing: Dialing::new(),
            expected: ExpectedPeers::default(),
            next_dial_at: (!settings.is_static).then_some(now),
            prune_due: now + limits::UNUSED_PEER,
            checks: Checks::new(streams),
            network_watch: NetworkWatch::start(),
            full_check_due: None,
            is_check_forced: false,
            last_full_check_at: None,
            next_host_check: None,
            replacements: Vec::new(),
            comebacks: comebacks::Comebacks::default(),
            stalls: stalls::Stalls::default(),
            network_news: NetworkNews::default(),
            mesh_check: MeshCheck::default(),
            same_key: SameKey::new(streams, settings.faults),
            streams: streams.clone(),
            lease_due: None,
            dead_connections: outbound.given_up.clone(),
            carriers,
            arrivals: outbound.arrivals.clone(),
        }
    }

    /// Updates the networks of this machine. `local_networks` are the addresses at which this node listens,
    /// with the lengths of their prefixes. `listeners` are the same addresses with their ports.
    pub fn set_networks<'a>(
        &mut self,
        local_networks: impl IntoIterator<Item = (std::net::IpAddr, u8)>,
        listeners: impl IntoIterator<Item = &'a Multiaddr>,
        now: Instant,
    ) -> Networks {
        let networks = Networks::new(local_networks, &self.lan).with_listeners(listeners);
        self.book.set_networks(networks.clone());
        self.hearsay.set_networks(networks.clone());
        self.schedule_dials(now);
        networks
    }

    /// Loads the address book if it has become readable since the start, and schedules dials of its peers.
    pub fn take_recovered(&mut self, now: Instant) {
        if let Some(peers) = self.store.take_recovered(&mut self.book, now) {
            self.candidates.saved = peers;
            self.schedule_dials(now);
        }
    }

    /// Sets the networks of `--lan`. This takes effect with the next [`Self::set_networks`].
    pub fn set_lan(&mut self, lan: Vec<Prefix>) {
        self.lan = lan;
    }

    /// Replaces the bootstrap peers.
    pub fn set_bootstrap(&mut self, addrs: impl Iterator<Item = Multiaddr>, now: Instant) {
        let table = &self.table;
        self.bootstraps.replace(addrs, |peer: &_| table.has(peer), now);
    }

    /// Returns when [`Self::poll`] has something to do.
    pub fn next_timeout(&self) -> Option<Instant> {
        let always = [Some(self.prune_due), self.store.next_timeout(), self.bootstraps.next_due()];
        let others = [
            self.table.next_due(),
            self.full_check_due,
            self.mesh_check.due,
            self.lease_due,
            self.comebacks.next_timeout(),
            self.stalls.next_timeout(),
        ];
        let dials = if self.is_static { None } else { self.next_dial_at };
        always.into_iter().chain(others).flatten().chain(dials).min()
    }

    /// Dials, checks and closes connections as far as that is due. `messages.0` is the number of messages
    /// that this node has sent so far, and `messages.1` the number that it has shown.
    pub fn poll(
        &mut self,
        rooms: &dyn RoomMembers,
        messages: (u32, u32),
        network: &mut dyn Network,
        now: Instant,
    ) {
        if features::PRIVATE.is_built {
            self.hurry_key_holders(rooms, now);
        }
        self.check_all(now);
        self.dial_bootstraps(network, now);
        self.poll_leases(network, now);
        if egress::IS_BUILT {
            self.poll_replacements(network, now);
        }
        if HAS_COMEBACKS {
            self.poll_comebacks(network, now);
        }
        if features::QUIC.is_built {
            self.poll_stalls(network, now);
        }
        self.check_mesh(messages.0, network, now);
        self.checks.poll();
        self.close_surplus(messages, network, now);
        let is_seeking = self.candidates.is_seeking(&self.view(rooms, now));
        // While the node has the peers that it needs, the back-off of bootstrap peers may grow longer.
        self.bootstraps.set_steady(!is_seeking || self.book.is_metered, now);
        if !self.is_static {
            self.dial_candidates(rooms, network, now);
        }
        if now >= self.prune_due {
            self.prune_due = now + limits::UNUSED_PEER;
            self.prune_to_low_water(rooms, network, now);
            self.prune_unused(rooms, network, now);
            self.prune_surplus(rooms, network, now);
        }
        self.store.poll(&self.book, now);
    }

    /// Handles an event of a room.
    pub fn on_room(
        &mut self,
        event: RoomEvent,
        rooms: &dyn RoomMembers,
        network: &mut dyn Network,
        now: Instant,
    ) {
        match event {
            RoomEvent::Joined(room) => {
                self.candidates.joined(&room, now);
                self.schedule_dials(now);
            }
            RoomEvent::Left(room) => self.candidates.left(&room),
            RoomEvent::Neighbour(room, peer) => {
                self.book.on_room_member(peer);
                self.save_if_new_member(&room, &peer, rooms);
                self.add_candidate(&room, peer, rooms, network, now);
                if has_surplus(rooms) {
                    self.schedule_pruning(Some(now + CONNECTION_YOUNG));
                }
            }
            RoomEvent::Addresses(room, peer, addrs) => {
                let addrs = addrs.into_iter().map(|addr| self.table.without_relay_name(addr));
                self.book.learn(peer, addrs, Source::Member, now);
                self.save_if_new_member(&room, &peer, rooms);
                self.hurry_lease(&peer);
                self.add_candidate(&room, peer, rooms, network, now);
            }
            RoomEvent::Gone(room, peer) => {
                self.candidates.gone(&room, &peer);
                if features::PRIVATE.is_built && rooms.is_lasting_member(&room, &peer) {
                    self.candidates.may_return(peer);
                }
            }
            RoomEvent::Card(..) => {}
        }
    }

    /// Saves the first address of a permanent member at once. After a power cut or the restore of a backup, it may
    /// be the only way back into the room.
    fn save_if_new_member(&mut self, room: &Room, peer: &PeerId, rooms: &dyn RoomMembers) {
        if features::PRIVATE.is_built && rooms.is_lasting_member(room, peer) {
            self.store.write_if_unlisted(peer, &self.book);
        }
    }

    /// Handles a peer that mDNS has found on the local network.
    pub fn on_lan_peer(
        &mut self,
        peer: PeerId,
        addrs: Vec<Multiaddr>,
        network: &mut dyn Network,
        now: Instant,
    ) {
        logs::debug!("{peer} is on the local network at {addrs:?}");
        self.book.learn(peer, addrs, Source::Mdns, now);
        self.hurry_lease(&peer);
        self.candidates.lan(peer, now);
        // A dial at saved addresses may be under way in vain, since the peer may have other ports now.
        self.dial_new_addresses(peer, network, now);
        self.schedule_dials(now);
    }

    /// Returns the peers that mDNS has found, connected or not.
    pub fn lan_peers(&self) -> impl Iterator<Item = &PeerId> {
        self.candidates.lan.keys()
    }

    /// Forgets a peer that has left the local network.
    pub fn on_lan_peer_gone(&mut self, peer: PeerId) {
        logs::debug!("{peer} has left the local network");
        self.book.forget_source(peer, None, Source::Mdns);
        self.candidates.remove_lan_peer(&peer);
    }

    /// Records a new connection, and closes others if there are too many.
    pub fn on_established(
        &mut self,
        Established { peer, id, addr, is_inbound }: Established,
        rooms: &dyn RoomMembers,
        network: &mut dyn Network,
        now: Instant,
    ) -> Change {
        let is_wanted = self.table.requested_dials.remove(&id).is_some();
        self.bootstraps.connected(id, peer, now);
        let was_connected = self.table.has(&peer);
        let was_relayed = self.table.is_relayed(&peer);
        let entry = self.table.peers.entry(peer).or_insert_with(|| ConnectedPeer::new(is_inbound, now));
        let connection = Connection {
            addr: addr.clone(),
            resolution: None,
            boot_id: None,
            is_identified: false,
            is_alive: true,
            is_closing: false,
        };
        if !connection.is_direct_quic() {
            self.arrivals.on_established(&peer, id);
        }
        // This cannot fail: the swarm refuses connections beyond the capacity of the table.
        let _ = entry.connections.insert(id, connection);
        entry.last_established_at = now;
        entry.is_wanted |= is_wanted;
        // A host name is not replaced, since its IP addresses may change.
        if !is_inbound && !entry.dialled.as_ref().is_some_and(is_direct_name) {
            entry.dialled = Some(addr.clone());
        }
        // Only the end with the greater peer ID closes surplus connections, or each might close the one that
        // the other keeps.
        if entry.connections.len() > 1 && self.local > peer {
            let due = now + limits::SURPLUS_GRACE;
            let surplus = self.table.surplus.get_or_insert(Surplus { due, messages: None });
            surplus.due = surplus.due.min(due);
        }
        self.dialing.remove(&id);
        self.hearsay.on_connected(&addr, now);
        let was_worth_saving = self.book.is_worth_saving(&peer);
        self.book.connected(peer, (!is_inbound).then_some(&addr), now);
        // The address of an invitation may be the only way back into its room after a power cut.
        let is_named_by_user = is_wanted || self.bootstraps.has(&peer);
        if is_named_by_user && !was_worth_saving && self.book.is_worth_saving(&peer) {
            self.store.write(&self.book);
        }
        self.schedule_dials(now);
        self.enforce_connection_limit((peer, id), rooms, network);
        if self.table.len().saturating_sub(network.protocols().served()) > CONNECTIONS_HIGH {
            self.prune_to_low_water(rooms, network, now);
        }
        if was_relayed && !scope::is_circuit(&addr) {
            Change::Direct
        } else if was_connected {
            Change::None
        } else {
            Change::Connected
        }
    }

    /// Notes that the connection just passed to [`Self::on_established`] was dialled by host name, and stores
    /// that name in the address book.
    pub fn on_resolved(&mut self, peer: PeerId, id: ConnectionId, resolution: Resolution, now: Instant) {
        let Some(entry) = self.table.peers.get_mut(&peer) else { return };
        self.book.connected(peer, Some(&resolution.named), now);
        if is_direct_name(&resolution.named) {
            entry.dialled = Some(resolution.named.clone());
        }
        if let Some(connection) = entry.connections.get_mut(&id) {
            connection.resolution = Some(Box::new(resolution));
        }
    }

    /// Handles the close of one of several connections to a peer. Returns a relayed address if the peer has
    /// just lost its last direct connection.
    pub fn on_closed(&mut self, peer: PeerId, id: ConnectionId) -> Option<Multiaddr> {
        let was_relayed = self.table.is_relayed(&peer);
        let entry = self.table.peers.get_mut(&peer)?;
        // If the peer is gone, its other connections are dead, too, and some transports notice that late.
        if entry.connections.remove(&id).is_some_and(|closed| closed.is_identified) {
            self.checks.request_all(peer, entry);
        }
        if was_relayed { None } else { self.table.relayed_at(&peer).cloned() }
    }

    /// Handles the close of the last connection to a peer.
    pub fn on_disconnected(&mut self, peer: PeerId, now: Instant) {
        if HAS_COMEBACKS && self.book.addresses(peer).any(|(addr, _)| scope::is_circuit(addr)) {
            self.comebacks.on_lost(peer, now);
        }
        if features::PRIVATE.is_built && self.book.is_room_member(peer) {
            self.expected.add(peer, ExpectedBecause::LostConnection, now);
        }
        self.table.peers.remove(&peer);
        self.bootstraps.disconnected(peer, now, fastrand::f64());
        self.book.disconnected(peer, now, fastrand::f64());
        self.schedule_dials(now);
    }

    /// Waits for the next event, which must be passed to [`Self::on_event`].
    pub async fn next(&mut self) -> Event {
        let Self { checks, network_watch, same_key, streams, .. } = self;
        let leased = future::poll_fn(|cx| streams.leases.poll_changed(cx).map(|()| Event::Lease));
        let checked = async { Event::Checked(checks.next().await) };
        let same_key = async { Event::SameKey(same_key.next().await) };
        let changed = async {
            network_watch.next().await;
            Event::Network
        };
        future::or(changed, future::or(checked, future::or(same_key, leased))).await
    }

    pub fn on_event(&mut self, event: Event, network: &mut dyn Network, now: Instant) {
        match event {
            Event::Network => self.schedule_check(now),
            Event::Checked(checked) => self.on_checked(checked, network, now),
            Event::SameKey(event) => self.same_key.on_event(event),
            // The next `poll` dials the peer.
            Event::Lease => {}
        }
    }

    /// Handles the result of a ping, and closes the connection if it is dead.
    fn on_checked(&mut self, checked: Checked, network: &mut dyn Network, now: Instant) {
        // `is_alive`: the ping finished in time, even with an error. `is_echoed`: the peer answered it.
        let Checked { peer, connection: id, is_alive, is_echoed } = checked;
        let is_busy = !is_alive && self.is_busy(&peer, id, network, now);
        let Some(entry) = self.table.peers.get_mut(&peer) else { return };
        // A browser may be asleep, as with a hidden page, so a missing answer does not count against it.
        let is_alive = is_alive || entry.may_sleep() || stalls::is_judged_by_stalls(entry, id);
        let Some(connection) = entry.connections.get_mut(&id).filter(|open| !open.is_closing) else { return };
        if !is_alive && is_busy {
            return self.checks.request(peer, id, entry.rtt);
        }
        connection.is_alive = is_alive;
        if is_echoed {
            self.find_same_key(peer);
        } else if !is_alive {
            self.close_dead(peer, id, network);
        }
    }

    /// Closes a connection on which the peer does not answer.
    fn close_dead(&mut self, peer: PeerId, id: ConnectionId, network: &mut dyn Network) {
        let entry = self.table.peers.get_mut(&peer);
        let Some(connection) = entry.and_then(|entry| entry.connections.get_mut(&id)) else { return };
        logs::info!("{peer} does not answer at {} any more: closing that connection", connection.addr);
        connection.is_alive = false;
        connection.is_closing = true;
        self.dead_connections.add(&connection.addr);
        network.close(id);
    }

    /// Reports a peer whose connections lead to two different nodes that run with the same key.
    fn find_same_key(&mut self, peer: PeerId) {
        if let Some(connections_of_both) =
            self.table.peers.get(&peer).and_then(ConnectedPeer::duplicate_key_connections)
        {
            self.same_key.on_found(peer, connections_of_both);
        }
    }

    /// Handles the information that the identify protocol has received from a peer over the connection `id`.
    pub fn on_introduced(&mut self, peer: PeerId, id: ConnectionId, info: &Introduction, now: Instant) {
        let Some(entry) = self.table.peers.get_mut(&peer) else { return };
        let mut is_first_introduction = false;
        if let Some(connection) = entry.connections.get_mut(&id) {
            connection.boot_id = boot_id(&info.agent_version);
            is_first_introduction = !connection.is_identified;
            connection.is_identified = true;
        }
        if boot_id(&info.agent_version).is_some_and(|boot_id| self.book.set_boot_id(peer, boot_id)) {
            self.bootstraps.on_restarted(&peer);
        }
        // The peer may have opened this connection because an older one is dead. Connection IDs increase.
        if is_first_introduction {
            for (older, connection) in entry.connections.iter_mut().filter(|(other, _)| **other < id) {
                connection.is_alive = false;
                self.checks.request(peer, *older, entry.rtt);
            }
        }
        // The peer chose this text, so it is truncated to a line here, and escaped where it is shown.
        entry.agent = Some(info.agent_version.chars().take(AGENT_CHARS).collect());
        entry.is_relay = info.protocols.contains(&relay::HOP);
        entry.keeps_history = info.protocols.contains(&HISTORY_PROTOCOL);
        let named_quic_addr =
            info.listen_addrs.iter().find(|addr| is_direct_name(addr) && scope::is_quic(addr));
        entry.named_quic_port = named_quic_addr.and_then(ServerName::at).map(|server| server.port);
        let addrs = info.listen_addrs.iter().map(|addr| self.table.without_relay_name(addr.clone()));
        self.book.learn(peer, addrs, Source::Identify, now);
        self.find_same_key(peer);
    }

    /// Adds a peer as a candidate for a room, and schedules its dial.
    fn add_candidate(
        &mut self,
        room: &Room,
        peer: PeerId,
        rooms: &dyn RoomMembers,
        network: &mut dyn Network,
        now: Instant,
    ) {
        let Self { book, dialing, table, candidates, .. } = self;
        candidates.candidate(room, peer, &View { book, dialing, table, rooms, now }, now);
        self.dial_new_addresses(peer, network, now);
        self.schedule_dials(now);
    }

    fn view<'a>(&'a self, rooms: &'a dyn RoomMembers, now: Instant) -> View<'a> {
        View { book: &self.book, dialing: &self.dialing, table: &self.table, rooms, now }
    }

    /// Makes the next poll look for candidates to dial.
    fn schedule_dials(&mut self, now: Instant) {
        self.next_dial_at = (!self.is_static).then_some(now);
    }
}

/// Whether an address has a host name, and does not lead through a relay.
fn is_direct_name(addr: &Multiaddr) -> bool {
    scope::has_name(addr) && !scope::is_circuit(addr)
}

/// Whether a room has more neighbours than it needs.
fn has_surplus(rooms: &dyn RoomMembers) -> bool {
    rooms.joined().iter().any(|room| rooms.neighbours(room).len() > ROOM_LINKS)
}

/// Returns the peer that these addresses lead to, if they name one. They must all belong to one peer.
fn peer_of_addrs(addrs: &[Multiaddr]) -> Option<PeerId> {
    addrs.first().and_then(peer_of)
}
