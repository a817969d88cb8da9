//! The DHT in which the members of a room find each other: libp2p's Kademlia protocol, with stricter rules
//! for peers. A member announces itself with a provider record under the room's key. [`Kademlia`] does no
//! I/O; it acts through the [`Network`] trait.
//!
//! - A **private** DHT (`/warren/kad/1.0.0`) by default: its nodes run warren. The **public** one of IPFS
//!   (`/ipfs/kad/1.0.0`) is joined as a client only.
//! - Provider records are the only data stored for other nodes. Networks share the space for them
//!   ([`records`]).
//! - Addresses from other nodes are dialled only where [`Networks`] allows it.
//! - The routing table accepts connected peers that support the protocol, at addresses that may be dialled, a few for
//!   each IP prefix, and removes peers that cannot be reached.
//! - Queries use disjoint paths: a query runs several searches that ask different nodes.
//! - Dials for queries are rate-limited, and dials that maintain the table have a lower limit.
//! - A *fellow* is an online member of a room in which this node has enough neighbours. It is not dialled for
//!   that room's queries or to maintain the table: it is known to be alive, and it answers lookups of the
//!   room with its own record. In a large room, such connections would be pruned again and again.
//! - An announcement counts as delivered when the other node closes the stream, since the protocol has no
//!   acknowledgement.

mod addresses;
mod backed_off;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub mod limits;
mod query;
pub mod records;
pub mod single;
mod table;
#[cfg(test)]
mod tests;
pub mod wire;

use std::time::{Duration, Instant};

use libp2p::{Multiaddr, PeerId, StreamProtocol};
use warren_base::{
    flat::FlatMap,
    logs,
    rate_limit::{Bucket, Rate},
};

use self::{
    addresses::BestAddresses,
    query::{Query, State},
    records::Records,
    table::Table,
    wire::Message,
};
pub use self::{addresses::Contact, backed_off::BackedOff};
use super::{
    dht_query::{DhtNetwork, DhtQuery, RoomKey},
    hearsay::Hearsay,
};
use crate::{
    protocols::Caller,
    scope::{self, Networks, Prefix},
    transport::limits::{STREAM_BURST, STREAM_INTERVAL},
};

/// Delay before a refresh when a peer is added to a routing table with fewer than [`limits::DHT_CLOSER`] peers, since
/// more may follow.
const DHT_REFRESH_DELAY: Duration = Duration::from_millis(500);

/// Rate limit for the requests of one peer. It equals the limit for new streams, which alone is not enough,
/// since one stream can carry any number of requests.
pub const PACE: Rate = Rate { burst: STREAM_BURST, interval: STREAM_INTERVAL };

/// Rate limits for dials: first for maintaining the routing table, then for the queries of rooms.
pub const DIALS: [Rate; 2] = [each_minute(limits::DHT_UPKEEP_DIALS), each_minute(limits::DHT_DIALS)];

const fn each_minute(dials: u8) -> Rate {
    Rate { burst: dials as u32, interval: Duration::from_millis(60_000 / dials as u64) }
}

/// The protocol of a DHT.
pub fn protocol(dht: DhtNetwork) -> StreamProtocol {
    StreamProtocol::new(match dht {
        DhtNetwork::Private => "/warren/kad/1.0.0",
        DhtNetwork::Public => "/ipfs/kad/1.0.0",
    })
}

/// The operations that the DHT needs from the node.
pub trait Network {
    fn is_connected(&self, peer: &PeerId) -> bool;
    /// Whether the peer is online in a room in which this node has enough neighbours: the room of `key`, or
    /// any room if `key` is `None`.
    fn is_fellow(&self, peer: &PeerId, key: Option<RoomKey>) -> bool;
    /// Dials a peer. Returns whether a dial is now in progress.
    fn dial(&mut self, contact: Contact) -> bool;
    /// Sends a request to a connected peer; the result goes to [`Kademlia::on_answer`]. Returns `false` if
    /// too many requests are in progress.
    fn send(&mut self, ticket: Ticket, frame: Vec<u8>, networks: &Networks) -> bool;
    /// Returns this node's external and circuit addresses. With `is_local`, all listen addresses are
    /// included.
    fn addresses(&self, is_local: bool) -> Vec<Multiaddr>;
}

/// Identifies a request, to match its result to the query.
#[derive(Clone, Copy)]
pub struct Ticket {
    pub peer: PeerId,
    /// Whether the request is an announcement, whose only response is the end of the stream.
    pub is_announcement: bool,
    /// The ID of the query that sent the request.
    query: u32,
    /// What the query is for, or `None` if it refreshes the routing table.
    purpose: Option<DhtQuery>,
}

/// An event of the DHT.
pub enum Event {
    /// A node reports these peers as members of the room. Their addresses may be dialled.
    Found(RoomKey, Vec<Contact>),
    /// A query has finished. The flag reports success: a node answered the lookup, or accepted the
    /// announcement.
    Done(DhtQuery, bool),
}

/// Why a request gets no answer.
#[derive(Debug, PartialEq)]
pub enum Refusal {
    /// The key is too long, or the request type is not supported.
    Unsupported,
    /// The peer exceeds [`PACE`].
    TooFast,
}

/// The state of this node in the DHT: its routing table, stored records and running queries.
pub struct Kademlia {
    local_peer: PeerId,
    pub dht: DhtNetwork,
    /// The networks in which addresses from other nodes may be dialled.
    pub networks: Networks,
    /// Limits the dials to networks that have never answered, counted together with those of other
    /// subsystems.
    pub hearsay: Hearsay,
    /// Events for the caller to take, the oldest first.
    pub events: Vec<Event>,
    table: Table,
    records: Records,
    /// The rooms that this node has announced itself in.
    provided_keys: Vec<RoomKey>,
    queries: Vec<Query>,
    /// The latest [`Query::id`].
    last_query_id: u32,
    /// When the queries have something to do.
    queries_due: Option<Instant>,
    /// When the table is refreshed, unless queries are in progress.
    next_refresh_at: Option<Instant>,
    /// The token buckets for [`DIALS`].
    dial_buckets: [Option<Bucket>; 2],
    /// The peers that could not be reached recently, and are not dialled for now.
    backed_off: BackedOff,
    /// The token buckets for [`PACE`], of peers that sent requests recently.
    request_buckets: FlatMap<PeerId, Bucket>,
}

impl Kademlia {
    pub fn new(local_peer: PeerId, dht: DhtNetwork) -> Self {
        Kademlia {
            local_peer,
            dht,
            networks: Networks::default(),
            hearsay: Hearsay::default(),
            events: Vec::new(),
            table: Table::new(&local_peer, replication(dht)),
            records: Records::default(),
            provided_keys: Vec::new(),
            queries: Vec::new(),
            last_query_id: 0,
            queries_due: None,
            next_refresh_at: None,
            dial_buckets: [None; 2],
            backed_off: BackedOff::default(),
            request_buckets: FlatMap::default(),
        }
    }

    /// Returns the number of peers in the routing table.
    pub fn routes(&self) -> usize {
        self.table.len()
    }

    /// Starts a lookup or an announcement. A lookup first reports the providers that this node stores itself.
    pub fn start(&mut self, query: DhtQuery, now: Instant) {
        let (DhtQuery::Lookup(key) | DhtQuery::Provide(key)) = query;
        if query == DhtQuery::Lookup(key) {
            let mut peers = self.records.providers(&key.multihash(), now);
            for (_, addrs) in &mut peers {
                addrs.retain(|addr| self.networks.may_dial_peer(addr));
            }
            self.on_found(key, peers);
        } else if !self.provided_keys.contains(&key) {
            self.provided_keys.push(key);
        }
        self.start_query(Some(query), key.multihash(), now);
    }

    /// Stops providing the key of a room that this node has left. Its records on other nodes are left to
    /// expire.
    pub fn on_left(&mut self, key: &RoomKey) {
        self.provided_keys.retain(|other| other != key);
    }

    /// Updates the routing table after a connected peer has identified itself. `addrs` are its listen
    /// addresses, or `None` if it does not serve the DHT. `dialled` is the address at which this node reached
    /// it.
    pub fn on_identified(
        &mut self,
        peer: PeerId,
        addrs: Option<&[Multiaddr]>,
        dialled: Option<&Multiaddr>,
        network: &mut dyn Network,
        now: Instant,
    ) {
        let Some(addrs) = addrs else { return self.table.remove(&peer) };
        let mut best = BestAddresses::default();
        for addr in addrs.iter().filter(|addr| self.networks.may_dial_peer(addr) && !scope::is_circuit(addr))
        {
            best.add(addr);
        }
        let mut addrs = best.finish();
        // The dialled address is known to work, whatever it looks like.
        if let Some(first) = dialled.filter(|addr| !scope::is_circuit(addr)).map(addresses::without_peer) {
            addrs.retain(|addr| *addr != first);
            addrs.insert(0, first);
            addrs.truncate(limits::DHT_ADDRESSES);
        }
        let Some(first) = addrs.first() else { return };
        // `owner` is the IP prefix of which the table accepts only a few peers. `is_neighbour` is not about
        // rooms: it exempts this machine, and the machines in its own non-public networks.
        let owner = scope::ip_of(first).filter(|ip| !self.networks.is_neighbour(*ip)).map(Prefix::of_owner);
        let routes_before = self.table.len();
        let is_alive = |peer: &PeerId| network.is_connected(peer) || network.is_fellow(peer, None);
        // If the table has no room, this returns an entry that may be dead. A failed dial of that peer frees
        // its place for the new one.
        let possibly_dead = self.table.add((peer, addrs), owner, &is_alive);
        if let Some((old_peer, old_addrs)) = possibly_dead.and_then(|peer| self.table.get(&peer)).cloned() {
            if self.backed_off.contains(&old_peer, now) {
                self.table.on_dial_failure(&old_peer);
            } else {
                let is_for_room = false;
                self.dial((old_peer, old_addrs), is_for_room, network, now);
            }
        }
        if self.table.len() > routes_before && routes_before < limits::DHT_CLOSER {
            // A query that began with the first few peers may be waiting for a silent one.
            for query in self.queries.iter_mut().filter(|query| !query.is_announcing()) {
                if query.find(&peer).is_none() {
                    query.learn(vec![(peer, Vec::new())], None);
                    self.queries_due = Some(now);
                }
            }
            let soon = now + DHT_REFRESH_DELAY;
            self.next_refresh_at = Some(self.next_refresh_at.map_or(soon, |due| due.min(soon)));
        }
    }

    pub fn on_connected(&mut self, peer: &PeerId, now: Instant) {
        self.backed_off.connected(peer);
        self.queries_due = Some(now);
    }

    /// Handles a failed dial of a peer that is not connected, whichever subsystem started it.
    pub fn on_dial_failure(&mut self, peer: PeerId, now: Instant) {
        self.backed_off.failed(peer, now);
        self.table.on_dial_failure(&peer);
        for query in &mut self.queries {
            if let Some(node) = query.find(&peer).filter(|node| node.state == State::Dialled) {
                node.state = State::Failed;
            }
        }
        self.queries_due = Some(now);
    }

    /// Handles the result of a request. `answer` is `None` if the request failed.
    pub fn on_answer(&mut self, ticket: Ticket, answer: Option<Message>, now: Instant) {
        self.queries_due = Some(now);
        let query = self.queries.iter_mut().find(|query| query.id == ticket.query);
        let Some(Message { mut closer, providers, .. }) = answer else {
            if let Some(node) = query.and_then(|query| query.find(&ticket.peer)) {
                node.state = State::Failed;
            }
            return;
        };
        if let Some(query) = query {
            closer.retain(|(peer, _)| *peer != self.local_peer && !ticket.is_announcement);
            query.learn(closer, Some(&ticket.peer));
        }
        // Report providers even if the lookup has finished.
        if let Some(DhtQuery::Lookup(key)) = ticket.purpose {
            self.on_found(key, providers);
        }
    }

    /// Handles a peer's request and returns the encoded response, which is empty for an announcement.
    pub fn on_request(
        &mut self,
        caller: Caller,
        mut request: Message,
        network: &dyn Network,
        now: Instant,
    ) -> Result<Vec<u8>, Refusal> {
        self.request_buckets.retain(|_, full_at| *full_at > now);
        let pace = PACE
            .after_taking(self.request_buckets.get(&caller.peer).copied(), now)
            .ok_or(Refusal::TooFast)?;
        self.request_buckets.insert(caller.peer, pace);
        // The request is turned into the response, which has the same type and key.
        let record = request.providers.pop();
        let key = &request.key;
        request.closer.clear();
        match request.kind {
            _ if key.len() > limits::DHT_KEY_BYTES => return Err(Refusal::Unsupported),
            wire::ADD_PROVIDER => {
                // An announcement without addresses uses those that the routing table has for its sender.
                let with_addresses = record.filter(|(_, addrs)| !addrs.is_empty());
                if let Some(provider) = with_addresses.or_else(|| self.table.get(&caller.peer).cloned()) {
                    self.records.add(key, provider, caller.origin, now);
                }
                return Ok(Vec::new());
            }
            wire::GET_PROVIDERS => {
                let mut providers = self.records.providers(key, now);
                providers.retain(|(peer, _)| *peer != caller.peer);
                if self.provided_keys.iter().any(|room| room.multihash() == *key) {
                    providers.insert(0, self.own_record(network));
                }
                providers.truncate(limits::DHT_REPLICATION);
                request.providers = providers;
            }
            wire::PING => return Ok(request.encode()),
            wire::FIND_NODE | wire::GET_VALUE => {}
            _ => return Err(Refusal::Unsupported),
        }
        request.closer = self.table.closest(table::hash(key), &caller.peer);
        Ok(request.encode())
    }

    pub fn next_timeout(&self) -> Option<Instant> {
        self.queries_due.or(self.next_refresh_at)
    }

    /// Sends the requests that are due, and finishes completed queries.
    pub fn poll(&mut self, network: &mut dyn Network, now: Instant) {
        if self.next_timeout().is_none_or(|due| now < due) {
            return;
        }
        if self.queries.is_empty() && self.next_refresh_at.is_some_and(|due| due <= now) {
            self.next_refresh_at = Some(now + limits::DHT_REFRESH);
            // Look up this node's own neighbourhood, and a random part of the DHT.
            self.start_query(None, self.local_peer.to_bytes(), now);
            // The key has the form of a SHA-256 multihash: the code 0x12, the length, and 32 bytes.
            let key = [0x12, 32].into_iter().chain((0..32).map(|_| fastrand::u8(..))).collect();
            self.start_query(None, key, now);
        }
        self.queries_due = None;
        for mut query in std::mem::take(&mut self.queries) {
            if self.advance(&mut query, network, now) {
                // Poll again when the next node becomes late, or else at the query's deadline.
                let late_times = query.nodes.iter().filter(|node| node.is_pending()).map(|node| node.late_at);
                let due = late_times
                    .filter(|at| *at > now)
                    .chain(self.queries_due)
                    .fold(query.deadline, Instant::min);
                self.queries_due = Some(due);
                self.queries.push(query);
            } else if let Some(purpose) = query.purpose {
                self.events.push(Event::Done(purpose, query.has_answer()));
            }
        }
    }

    /// Starts a query for `key` from the closest peers in the table. Without a `purpose`, it is a refresh.
    fn start_query(&mut self, purpose: Option<DhtQuery>, key: Vec<u8>, now: Instant) {
        let known = self.table.closest(table::hash(&key), &self.local_peer);
        self.last_query_id = self.last_query_id.wrapping_add(1);
        let mut query = Query::new(self.last_query_id, purpose, key, now);
        query.learn(known, None);
        self.queries.push(query);
        self.queries_due = Some(now);
    }

    /// Advances a query, and returns whether it is still running.
    fn advance(&mut self, query: &mut Query, network: &mut dyn Network, now: Instant) -> bool {
        loop {
            let is_unfinished = now < query.deadline && query.choose_next_nodes(replication(self.dht), now);
            if is_unfinished {
                if self.ask(query, network, now) {
                    return true;
                }
            } else if matches!(query.purpose, Some(DhtQuery::Provide(_)))
                && query.request.kind == wire::FIND_NODE
            {
                // The search for the closest nodes has ended. Now the announcement is sent to them.
                let record = self.own_record(network);
                let (_, own_addrs) = &record;
                if own_addrs.is_empty() {
                    // The announcement is repeated when the node gets a new address.
                    logs::debug!("this node has no address to announce in the DHT");
                    return false;
                }
                self.last_query_id = self.last_query_id.wrapping_add(1);
                query.begin_announcing(self.last_query_id, record, replication(self.dht), now);
            } else {
                return false;
            }
        }
    }

    /// Dials the chosen nodes, and sends the request to those that are connected. Returns `false` if one
    /// failed at once, so that another has to be chosen.
    fn ask(&mut self, query: &mut Query, network: &mut dyn Network, now: Instant) -> bool {
        let is_announcement = query.is_announcing();
        let mut has_none_failed = true;
        let key = query.purpose.map(|(DhtQuery::Lookup(key) | DhtQuery::Provide(key))| key);
        // Fellows are left undialled only if the query has a connected node to ask instead.
        let has_connected_node = query.nodes.iter().any(|node| network.is_connected(&node.peer()));
        for node in query.nodes.iter_mut().filter(|node| matches!(node.state, State::Chosen | State::Dialled))
        {
            let ticket =
                Ticket { peer: node.peer(), is_announcement, query: query.id, purpose: query.purpose };
            if network.is_connected(&ticket.peer) {
                // If too many requests are in progress, this is retried when one of them finishes.
                let is_sent = network.send(ticket, query.request.encode(), &self.networks);
                node.state = if is_sent { State::Asked } else { State::Chosen };
                continue;
            }
            if node.state == State::Dialled {
                continue;
            }
            let is_spared = has_connected_node && network.is_fellow(&ticket.peer, key);
            let is_for_room = key.is_some();
            if !is_spared && self.dial(node.contact.clone(), is_for_room, network, now) {
                node.state = State::Dialled;
            } else {
                has_none_failed = false;
                node.state = State::Failed;
            }
        }
        has_none_failed
    }

    /// Dials a peer if the back-off and the rate limits allow it. Returns whether a dial is in progress.
    fn dial(
        &mut self,
        (peer, mut addrs): Contact,
        is_for_room: bool,
        network: &mut dyn Network,
        now: Instant,
    ) -> bool {
        // The addresses from the routing table go first.
        if let Some((_, known)) = self.table.get(&peer) {
            addrs.retain(|addr| !known.contains(addr));
            addrs = [&known[..], &addrs].concat();
        }
        addrs.retain(|addr| self.networks.may_dial_peer(addr));
        if addrs.is_empty() || self.backed_off.contains(&peer, now) {
            return false;
        }
        let budget = usize::from(is_for_room);
        if let Some(bucket) = DIALS[budget].after_taking(self.dial_buckets[budget], now) {
            self.hearsay.limit(&mut addrs, |_| false, now);
            if !addrs.is_empty() {
                self.dial_buckets[budget] = Some(bucket);
                return network.dial((peer, addrs));
            }
        }
        logs::debug!("{peer} is not asked in the DHT: the dials for it are used up");
        false
    }

    fn on_found(&mut self, key: RoomKey, mut peers: Vec<Contact>) {
        for (peer, addrs) in peers.iter_mut().filter(|(_, addrs)| addrs.is_empty()) {
            // go-libp2p forgets the addresses of a provider before its record.
            addrs.extend(self.table.get(peer).into_iter().flat_map(|(_, known)| known.clone()));
        }
        if !peers.is_empty() {
            self.events.push(Event::Found(key, peers));
        }
    }

    /// Returns this node's provider record. In the private DHT it may include local listen addresses: other
    /// peers decide whether to dial them, and within a home or a cluster they are the ones that work.
    fn own_record(&self, network: &dyn Network) -> Contact {
        let includes_local = self.dht == DhtNetwork::Private;
        (self.local_peer, addresses::announced(network.addresses(includes_local), &self.networks))
    }
}

/// Returns Kademlia's k: the number of nodes that store a record, and the size of a bucket.
fn replication(dht: DhtNetwork) -> usize {
    match dht {
        DhtNetwork::Private => limits::DHT_REPLICATION,
        DhtNetwork::Public => limits::DHT_CLOSER,
    }
}
