//! The DHT in which the members of a room find each other: libp2p's Kademlia protocol, with stricter rules for peers. Pure.
//!
//! - A **private** DHT (`/warren/kad/1.0.0`) by default: its nodes run warren. The **public** one of IPFS
//!   (`/ipfs/kad/1.0.0`) is joined as a client only.
//! - Provider records are the only data kept for other nodes. Networks share the room for them ([`records`]).
//! - Addresses from other nodes are dialled only where [`Networks`] allows it.
//! - The routing table accepts connected peers that support the protocol, at addresses that may be dialled, a few for
//!   each IP prefix, and removes peers that cannot be reached ([`table`]).
//! - Queries use disjoint paths ([`query`]).
//! - Dials for queries have a budget, and those for the upkeep of the table a smaller one.
//! - A fellow member of a well connected room is not dialled for that room or for upkeep. It is known to be alive, and it
//!   answers lookups of the room with its own record. In a large room, such connections would be pruned again and again.
//! - An announcement is made when a node has read it, and has closed the stream: the protocol has no other receipt.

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
    addresses::Best,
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

/// Of the requests of a peer, as of the streams of a connection: one stream carries any number.
pub const PACE: Rate = Rate { burst: STREAM_BURST, interval: STREAM_INTERVAL };

/// Of the dials for the upkeep of the table, and of those for rooms.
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

/// What the DHT needs of the node.
pub trait Network {
    fn is_connected(&self, peer: &PeerId) -> bool;
    /// Whether the peer is online in a room in which this node has enough neighbours: in that of `key`, or else in any.
    fn is_fellow(&self, peer: &PeerId, key: Option<RoomKey>) -> bool;
    /// Returns whether a dial of the peer is under way now.
    fn dial(&mut self, contact: Contact) -> bool;
    /// Sends a request to a connected peer; [`Kademlia::on_answer`] gets the result. `false`: too many are under way.
    fn send(&mut self, ticket: Ticket, frame: Vec<u8>, networks: &Networks) -> bool;
    /// The external addresses of this node and its circuits; with `is_local`, all at which it listens, too.
    fn addresses(&self, is_local: bool) -> Vec<Multiaddr>;
}

/// Names a request.
#[derive(Clone, Copy)]
pub struct Ticket {
    pub peer: PeerId,
    /// It is an announcement, which has no answer but the end of the stream.
    pub is_record: bool,
    query: u32,
    purpose: Option<DhtQuery>,
}

/// An event of the DHT.
pub enum Event {
    /// A node reports these peers as members of the room. Their addresses may be dialled.
    Found(RoomKey, Vec<Contact>),
    /// A query has ended. A lookup succeeded if any node answered, and an announcement if any took it.
    Done(DhtQuery, bool),
}

/// Why a request gets no answer.
#[derive(Debug, PartialEq)]
pub enum Refusal {
    /// Its key is too long, or it is about a value.
    Unfit,
    /// The peer is above [`PACE`].
    TooFast,
}

pub struct Kademlia {
    me: PeerId,
    pub dht: DhtNetwork,
    /// The networks in which addresses from other nodes may be dialled.
    pub networks: Networks,
    /// Counts dials together with those of other subsystems.
    pub hearsay: Hearsay,
    /// The oldest first.
    pub events: Vec<Event>,
    table: Table,
    records: Records,
    /// The rooms that this node has announced itself in.
    provided: Vec<RoomKey>,
    queries: Vec<Query>,
    /// The latest [`Query::id`].
    id: u32,
    /// When the queries have something to do.
    due: Option<Instant>,
    /// When the table is refreshed, unless queries are in progress.
    refresh: Option<Instant>,
    /// For [`DIALS`].
    dials: [Option<Bucket>; 2],
    backed_off: BackedOff,
    /// Of the peers that have sent requests lately.
    paces: FlatMap<PeerId, Bucket>,
}

impl Kademlia {
    pub fn new(me: PeerId, dht: DhtNetwork) -> Self {
        Kademlia {
            me,
            dht,
            networks: Networks::default(),
            hearsay: Hearsay::default(),
            events: Vec::new(),
            table: Table::new(&me, replication(dht)),
            records: Records::default(),
            provided: Vec::new(),
            queries: Vec::new(),
            id: 0,
            due: None,
            refresh: None,
            dials: [None; 2],
            backed_off: BackedOff::default(),
            paces: FlatMap::default(),
        }
    }

    /// Peers in the routing table.
    pub fn routes(&self) -> usize {
        self.table.len()
    }

    pub fn start(&mut self, query: DhtQuery, now: Instant) {
        let (DhtQuery::Lookup(key) | DhtQuery::Provide(key)) = query;
        if query == DhtQuery::Lookup(key) {
            let mut peers = self.records.providers(&key.multihash(), now);
            peers.iter_mut().for_each(|(_, addrs)| addrs.retain(|addr| self.networks.may_dial_peer(addr)));
            self.on_found(key, peers);
        } else if !self.provided.contains(&key) {
            self.provided.push(key);
        }
        self.search(Some(query), key.multihash(), now);
    }

    /// This node has left the room. Its records on other nodes expire.
    pub fn on_left(&mut self, key: &RoomKey) {
        self.provided.retain(|other| other != key);
    }

    /// A connected peer has identified itself. `addrs`: where it listens, if it serves the DHT. `dialled`: where this node
    /// reached it.
    pub fn on_identified(
        &mut self,
        peer: PeerId,
        addrs: Option<&[Multiaddr]>,
        dialled: Option<&Multiaddr>,
        network: &mut dyn Network,
        now: Instant,
    ) {
        let Some(addrs) = addrs else { return self.table.remove(&peer) };
        let mut best = Best::default();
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
        let owner = scope::ip_of(first).filter(|ip| !self.networks.is_neighbour(*ip)).map(Prefix::of_owner);
        let before = self.table.len();
        let is_alive = |peer: &PeerId| network.is_connected(peer) || network.is_fellow(peer, None);
        let doubted = self.table.add((peer, addrs), owner, &is_alive);
        if let Some(contact) = doubted.and_then(|peer| self.table.get(&peer)).cloned() {
            match self.backed_off.contains(&contact.0, now) {
                true => self.table.on_dial_failure(&contact.0),
                false => drop(self.dial(contact, false, network, now)),
            }
        }
        if self.table.len() > before && before < limits::DHT_CLOSER {
            // A query that began with the first few peers may be waiting for a silent one.
            for query in self.queries.iter_mut().filter(|query| query.request.kind != wire::ADD_PROVIDER) {
                if query.find(&peer).is_none() {
                    query.learn(vec![(peer, Vec::new())], None);
                    self.due = Some(now);
                }
            }
            let soon = now + limits::DHT_REFRESH_DELAY;
            self.refresh = Some(self.refresh.map_or(soon, |due| due.min(soon)));
        }
    }

    pub fn on_connected(&mut self, peer: &PeerId, now: Instant) {
        self.backed_off.connected(peer);
        self.due = Some(now);
    }

    /// A dial of a peer has failed, whoever began it, and the peer is not connected.
    pub fn on_dial_failure(&mut self, peer: PeerId, now: Instant) {
        self.backed_off.failed(peer, now);
        self.table.on_dial_failure(&peer);
        for query in &mut self.queries {
            if let Some(near) = query.find(&peer).filter(|near| near.state == State::Dialled) {
                near.state = State::Failed;
            }
        }
        self.due = Some(now);
    }

    /// A request has ended. `None`: it has failed.
    pub fn on_answer(&mut self, ticket: Ticket, answer: Option<Message>, now: Instant) {
        self.due = Some(now);
        let query = self.queries.iter_mut().find(|query| query.id == ticket.query);
        let Some(Message { mut closer, providers, .. }) = answer else {
            if let Some(near) = query.and_then(|query| query.find(&ticket.peer)) {
                near.state = State::Failed;
            }
            return;
        };
        if let Some(query) = query {
            closer.retain(|(peer, _)| *peer != self.me && !ticket.is_record);
            query.learn(closer, Some(&ticket.peer));
        }
        // Also if the lookup has ended.
        if let Some(DhtQuery::Lookup(key)) = ticket.purpose {
            self.on_found(key, providers);
        }
    }

    /// Returns the answer to a request: none to an announcement.
    pub fn on_request(
        &mut self,
        caller: Caller,
        mut request: Message,
        network: &dyn Network,
        now: Instant,
    ) -> Result<Vec<u8>, Refusal> {
        self.paces.retain(|_, full| *full > now);
        let pace = PACE.take(self.paces.get(&caller.peer).copied(), now).ok_or(Refusal::TooFast)?;
        self.paces.insert(caller.peer, pace);
        let record = request.providers.pop();
        let key = &request.key;
        request.closer.clear();
        match request.kind {
            _ if key.len() > limits::DHT_KEY_BYTES => return Err(Refusal::Unfit),
            wire::ADD_PROVIDER => {
                let told = record.filter(|(_, addrs)| !addrs.is_empty());
                if let Some(provider) = told.or_else(|| self.table.get(&caller.peer).cloned()) {
                    self.records.add(key, provider, caller.origin, now);
                }
                return Ok(Vec::new());
            }
            wire::GET_PROVIDERS => {
                let mut providers = self.records.providers(key, now);
                providers.retain(|(peer, _)| *peer != caller.peer);
                if self.provided.iter().any(|room| room.multihash() == *key) {
                    providers.insert(0, self.own_record(network));
                }
                providers.truncate(limits::DHT_REPLICATION);
                request.providers = providers;
            }
            wire::PING => return Ok(request.encode()),
            wire::FIND_NODE | wire::GET_VALUE => {}
            _ => return Err(Refusal::Unfit),
        }
        request.closer = self.table.closest(table::hash(key), &caller.peer);
        Ok(request.encode())
    }

    pub fn next_timeout(&self) -> Option<Instant> {
        self.due.or(self.refresh)
    }

    /// Sends the requests that are due, and ends queries.
    pub fn poll(&mut self, network: &mut dyn Network, now: Instant) {
        if self.next_timeout().is_none_or(|due| now < due) {
            return;
        }
        if self.queries.is_empty() && self.refresh.is_some_and(|due| due <= now) {
            self.refresh = Some(now + limits::DHT_REFRESH);
            // Its own neighbourhood, and any other part of the DHT.
            self.search(None, self.me.to_bytes(), now);
            let key = [0x12, 32].into_iter().chain((0..32).map(|_| fastrand::u8(..))).collect();
            self.search(None, key, now);
        }
        self.due = None;
        for mut query in std::mem::take(&mut self.queries) {
            if self.advance(&mut query, network, now) {
                let waits = query.nodes.iter().filter(|near| near.is_pending()).map(|near| near.patience);
                let due = waits.filter(|at| *at > now).chain(self.due).fold(query.deadline, Instant::min);
                self.due = Some(due);
                self.queries.push(query);
            } else if let Some(purpose) = query.purpose {
                self.events.push(Event::Done(purpose, query.has_answer()));
            }
        }
    }

    fn search(&mut self, purpose: Option<DhtQuery>, key: Vec<u8>, now: Instant) {
        let known = self.table.closest(table::hash(&key), &self.me);
        self.id = self.id.wrapping_add(1);
        let mut query = Query::new(self.id, purpose, key, now);
        query.learn(known, None);
        self.queries.push(query);
        self.due = Some(now);
    }

    /// Returns whether the query goes on.
    fn advance(&mut self, query: &mut Query, network: &mut dyn Network, now: Instant) -> bool {
        loop {
            let is_open = now < query.deadline && query.choose(replication(self.dht), now);
            if is_open {
                if self.ask(query, network, now) {
                    return true;
                }
            } else if matches!(query.purpose, Some(DhtQuery::Provide(_)))
                && query.request.kind == wire::FIND_NODE
            {
                let record = self.own_record(network);
                if record.1.is_empty() {
                    // A new address repeats the announcement.
                    logs::debug!("this node has no address to announce in the DHT");
                    return false;
                }
                self.id = self.id.wrapping_add(1);
                query.store(self.id, record, replication(self.dht), now);
            } else {
                return false;
            }
        }
    }

    /// Dials the chosen nodes, and asks those that are connected. `false`: one has failed at once, so another is due.
    fn ask(&mut self, query: &mut Query, network: &mut dyn Network, now: Instant) -> bool {
        let is_record = query.request.kind == wire::ADD_PROVIDER;
        let mut is_settled = true;
        let key = query.purpose.map(|(DhtQuery::Lookup(key) | DhtQuery::Provide(key))| key);
        let has_neighbour = query.nodes.iter().any(|near| network.is_connected(&near.contact.0));
        for near in query.nodes.iter_mut().filter(|near| matches!(near.state, State::Chosen | State::Dialled))
        {
            let ticket = Ticket { peer: near.contact.0, is_record, query: query.id, purpose: query.purpose };
            near.state = if network.is_connected(&ticket.peer) {
                // If there is no room, the end of another request brings the next attempt.
                let is_sent = network.send(ticket, query.request.encode(), &self.networks);
                if is_sent { State::Asked } else { State::Chosen }
            } else if near.state == State::Dialled
                || !(has_neighbour && network.is_fellow(&ticket.peer, key))
                    && self.dial(near.contact.clone(), key.is_some(), network, now)
            {
                State::Dialled
            } else {
                is_settled = false;
                State::Failed
            };
        }
        is_settled
    }

    /// Returns whether a dial is under way.
    fn dial(
        &mut self,
        (peer, mut addrs): Contact,
        is_for_room: bool,
        network: &mut dyn Network,
        now: Instant,
    ) -> bool {
        if let Some((_, known)) = self.table.get(&peer) {
            addrs.retain(|addr| !known.contains(addr));
            addrs = [&known[..], &addrs].concat();
        }
        addrs.retain(|addr| self.networks.may_dial_peer(addr));
        if addrs.is_empty() || self.backed_off.contains(&peer, now) {
            return false;
        }
        let budget = usize::from(is_for_room);
        if let Some(bucket) = DIALS[budget].take(self.dials[budget], now) {
            self.hearsay.limit(&mut addrs, |_| false, now);
            if !addrs.is_empty() {
                self.dials[budget] = Some(bucket);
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

    /// In the private DHT, every listen address is announced: other peers decide whether to dial it, and within a home or a
    /// cluster it is the one that works.
    fn own_record(&self, network: &dyn Network) -> Contact {
        (self.me, addresses::announced(network.addresses(self.dht == DhtNetwork::Private), &self.networks))
    }
}

/// Nodes that keep a record, and nodes in a bucket.
fn replication(dht: DhtNetwork) -> usize {
    match dht {
        DhtNetwork::Private => limits::DHT_REPLICATION,
        DhtNetwork::Public => limits::DHT_CLOSER,
    }
}
