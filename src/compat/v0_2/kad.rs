//! The released `discovery::kad::Behaviour`, which finds the members of rooms in a DHT.
//!
//! The node itself uses its own implementation, [`kademlia`]. This one wraps libp2p's Kademlia behaviour, and applies the
//! same rules, with that module's record store and dial budgets. A member announces itself as a *provider* of the room's
//! key, and finds other members by looking up the providers of that key.

use std::{
    borrow::Cow,
    collections::{HashMap, HashSet, VecDeque},
    iter,
    num::NonZeroUsize,
    task::{Context, Poll},
    time::Instant,
};

use libp2p::{
    Multiaddr, PeerId, StreamProtocol,
    core::{Endpoint, transport::PortUse},
    kad::{self, GetProvidersOk, Mode, ProviderRecord, QueryId, QueryResult, Record, RecordKey, store},
    multiaddr::Protocol,
    swarm::{
        CloseConnection, ConnectionDenied, ConnectionId, DialError, FromSwarm, NetworkBehaviour,
        NotifyHandler, THandler, THandlerInEvent, THandlerOutEvent, ToSwarm, behaviour::DialFailure,
        behaviour::ExternalAddrConfirmed, behaviour::ExternalAddrExpired,
    },
};

use super::limits;
use crate::{
    base::{flat::FlatMap, logs, rate_limit::Bucket},
    net::{
        discovery::{
            dht_query::{DhtNetwork, DhtQuery, RoomKey},
            hearsay::Hearsay,
            kademlia::{
                self, BackedOff, DIALS, PACE,
                limits::{
                    DHT_ADDRESSES, DHT_BUCKET, DHT_FAILURES, DHT_PATHS, DHT_PER_PREFIX,
                    DHT_PROVIDERS_PER_KEY, DHT_QUERY_TIMEOUT, DHT_RECORD_TTL, DHT_REFRESH, DHT_REPLICATION,
                    DHT_TABLE,
                },
                records::Records,
            },
        },
        limits::ADDRESS_BYTES,
        own_addresses::OwnAddresses,
        protocols::preferred::Preferred,
        scope::{self, Networks, Prefix},
    },
};

/// The index in [`DIALS`] of the dial budget for refreshes of the routing table.
const REFRESH_BUDGET: usize = 0;

/// The index in [`DIALS`] of the dial budget for room queries.
const QUERY_BUDGET: usize = 1;

/// An event of the DHT.
#[derive(Debug)]
pub enum Event {
    /// A node reports these peers as members of the room. Their addresses may be dialled.
    Found { key: RoomKey, peers: Vec<(PeerId, Vec<Multiaddr>)> },
    /// A query has ended. It succeeded if any node answered.
    Done { query: DhtQuery, succeeded: bool },
    /// The number of peers in the routing table has changed.
    Routes(usize),
}

/// libp2p's Kademlia behaviour, with limits on its routing table, its dials and its records.
pub struct Behaviour {
    inner: kad::Behaviour<Store>,
    /// Which DHT this is: the public one, or the private one that warren nodes form among themselves.
    dht: DhtNetwork,
    protocol: StreamProtocol,
    /// Decides which addresses from other nodes may be dialled.
    networks: Networks,
    /// Limits the dials to addresses that third parties have reported.
    hearsay: Hearsay,
    /// Room queries in progress. Any other query of `inner` is a refresh of its routing table.
    queries: HashMap<QueryId, DhtQuery>,
    /// Peers in the routing table, with the number of failed dials since the last connection.
    table: HashMap<PeerId, u8>,
    /// Size of the routing table at the last [`Event::Routes`].
    reported_table_size: usize,
    events: VecDeque<Event>,
    /// The state of the two budgets in [`DIALS`]: for refreshes, and for room queries.
    dial_budgets: [Option<Bucket>; 2],
    /// Peers that queries do not dial for now, because a dial to them has failed.
    backed_off: BackedOff,
    /// Reported providers of the keys that are being looked up. Kademlia would query them as if they were DHT nodes, and
    /// wait for them. The connection manager decides instead whether to dial them.
    providers: HashSet<PeerId>,
    /// The announced circuit addresses, keyed by relay and by whether they are IPv4. A relay's other addresses lead to
    /// the same relay, and would crowd out more useful ones.
    circuits: FlatMap<(PeerId, bool), Multiaddr>,
    /// The other announced addresses.
    own: OwnAddresses,
    /// The connections to each peer, and which of them is preferred.
    connections: Preferred,
    /// Rate limit for requests and responses on each connection, since one stream can carry any number of them.
    rate_limits: FlatMap<ConnectionId, Bucket>,
    /// Connections to close because they have exceeded that rate limit.
    connections_to_close: Vec<(PeerId, ConnectionId)>,
}

impl Behaviour {
    pub fn new(me: PeerId, dht: DhtNetwork) -> Self {
        let protocol = kademlia::protocol(dht);
        let mut inner = kad::Behaviour::with_config(me, Store::default(), config(protocol.clone(), dht));
        inner.set_mode(Some(Mode::Client));
        Behaviour {
            inner,
            dht,
            protocol,
            networks: Networks::default(),
            hearsay: Hearsay::default(),
            queries: HashMap::new(),
            table: HashMap::new(),
            reported_table_size: 0,
            events: VecDeque::new(),
            dial_budgets: [None; 2],
            backed_off: BackedOff::default(),
            providers: HashSet::new(),
            circuits: FlatMap::default(),
            own: OwnAddresses::new(DHT_ADDRESSES, usize::MAX),
            connections: Preferred::default(),
            rate_limits: FlatMap::default(),
            connections_to_close: Vec::new(),
        }
    }

    /// Starts a query.
    pub fn start(&mut self, query: DhtQuery) {
        let id = match query {
            DhtQuery::Lookup(key) => Some(self.inner.get_providers(record_key(&key))),
            // The store never refuses this node's own keys, since there is only one for each room.
            DhtQuery::Provide(key) => self.inner.start_providing(record_key(&key)).ok(),
        };
        match id {
            Some(id) => drop(self.queries.insert(id, query)),
            None => self.events.push_back(Event::Done { query, succeeded: false }),
        }
    }

    /// Stops announcing a room that this node has left. Its records on other nodes expire.
    pub fn left(&mut self, key: &RoomKey) {
        self.inner.stop_providing(&record_key(key));
    }

    /// Sets the networks in which addresses from other nodes may be dialled.
    pub fn set_networks(&mut self, networks: Networks) {
        self.networks = networks;
    }

    /// Shares the budget for dials to third-party addresses with other subsystems.
    pub fn set_hearsay(&mut self, hearsay: Hearsay) {
        self.hearsay = hearsay;
    }

    /// Sets whether this node answers queries. In the public DHT it never does: a small machine was seen at 650 % CPU and
    /// 1 GB as a server there.
    pub fn set_server(&mut self, server: bool) {
        let mode = if server && self.dht == DhtNetwork::Private { Mode::Server } else { Mode::Client };
        if self.inner.mode() != mode {
            logs::info!("this node is a {mode} of the DHT now");
            self.inner.set_mode(Some(mode));
        }
    }

    /// Updates the routing table with the protocols and listen addresses that identify has received from a peer.
    /// `dialled` is the address at which this node reached the peer.
    pub fn identified(
        &mut self,
        (peer, connection): (PeerId, ConnectionId),
        protocols: &[StreamProtocol],
        listen_addrs: &[Multiaddr],
        dialled: Option<&Multiaddr>,
    ) {
        self.connections.on_identified(&peer, connection);
        if !protocols.contains(&self.protocol) {
            return self.remove(&peer);
        }
        let allowed = listen_addrs.iter().filter(|addr| self.networks.may_dial_peer(addr));
        // The dialled address is known to work, whatever it looks like; the others have to pass the policy.
        let addrs =
            dialled.into_iter().chain(allowed).filter(|addr| !scope::is_circuit(addr)).map(without_peer);
        let mut addrs: Vec<Multiaddr> = addrs.collect();
        addrs.dedup();
        addrs.truncate(DHT_ADDRESSES);
        let Some(first) = addrs.first() else { return };
        if !self.table.contains_key(&peer) && !self.has_space_for(first) {
            return logs::debug!("the routing table has no room for {peer} at {first}");
        }
        for addr in addrs {
            let update = self.inner.add_address(&peer, addr);
            if matches!(update, kad::RoutingUpdate::Success) {
                self.table.insert(peer, 0);
            }
        }
        self.report_routes();
    }

    /// Returns the number of peers in the routing table.
    pub fn routes(&self) -> usize {
        self.table.len()
    }

    /// Whether the routing table can take a peer at `addr`. The nodes of one IP prefix are limited, since they could otherwise
    /// fill the table and control this node's view of the DHT. Nodes in networks that are not public are not counted: a
    /// home or a cluster has one prefix, and is trusted.
    fn has_space_for(&mut self, addr: &Multiaddr) -> bool {
        if self.table.len() >= DHT_TABLE {
            return false;
        }
        let Some(owner) = self.prefix_of(addr) else { return true };
        let first_addresses: Vec<Multiaddr> = self
            .inner
            .kbuckets()
            .flat_map(|bucket| {
                bucket.iter().map(|entry| entry.node.value.first().clone()).collect::<Vec<_>>()
            })
            .collect();
        first_addresses.iter().filter(|addr| self.prefix_of(addr) == Some(owner)).count() < DHT_PER_PREFIX
    }

    /// Returns the IP prefix that `addr` counts towards, or `None` if it has no IP address or is in a local network.
    fn prefix_of(&self, addr: &Multiaddr) -> Option<Prefix> {
        scope::ip_of(addr).filter(|ip| !self.networks.is_neighbour(*ip)).map(Prefix::of_owner)
    }

    fn remove(&mut self, peer: &PeerId) {
        if self.table.remove(peer).is_some() {
            self.inner.remove_peer(peer);
            self.report_routes();
        }
    }

    fn report_routes(&mut self) {
        if self.reported_table_size != self.table.len() {
            self.reported_table_size = self.table.len();
            self.events.push_back(Event::Routes(self.table.len()));
        }
    }

    fn on_event(&mut self, event: kad::Event) {
        match event {
            kad::Event::OutboundQueryProgressed { id, result, stats, step } => {
                let Some(query) = self.queries.get(&id).copied() else { return };
                let succeeded =
                    stats.num_successes() > 0 && !matches!(result, QueryResult::StartProviding(Err(_)));
                if let QueryResult::GetProviders(Ok(GetProvidersOk::FoundProviders { providers, .. })) =
                    result
                {
                    self.on_found(query, providers);
                }
                if step.last {
                    self.queries.remove(&id);
                    if self.queries.is_empty() {
                        self.providers.clear();
                    }
                    self.events.push_back(Event::Done { query, succeeded });
                }
            }
            kad::Event::InboundRequest {
                request: kad::InboundRequest::AddProvider { record: Some(record) },
            } => {
                // The provider itself sent the record: Kademlia ignores records on behalf of other peers.
                let origin = self.connections.origin(&record.provider, &self.networks);
                let ProviderRecord { key, provider, mut addresses, .. } = record;
                addresses.retain(|addr| addr.len() <= ADDRESS_BYTES);
                addresses.truncate(DHT_ADDRESSES);
                addresses.shrink_to_fit();
                self.inner.store_mut().others.add(
                    key.as_ref(),
                    (provider, addresses),
                    origin,
                    Instant::now(),
                );
            }
            kad::Event::RoutingUpdated { peer, is_new_peer, old_peer, .. } => {
                if let Some(old) = old_peer {
                    self.table.remove(&old);
                }
                if is_new_peer {
                    self.table.insert(peer, 0);
                }
                self.report_routes();
            }
            _ => {}
        }
    }

    fn on_found(&mut self, query: DhtQuery, providers: impl IntoIterator<Item = PeerId>) {
        let (DhtQuery::Lookup(key) | DhtQuery::Provide(key)) = query;
        let found = providers.into_iter().take(DHT_PROVIDERS_PER_KEY);
        // While the query runs, Kademlia keeps the addresses from the responses.
        let peers: Vec<_> = found.map(|peer| (peer, self.addresses_of(peer))).collect();
        let free_slots = limits::DHT_FOUND.saturating_sub(self.providers.len());
        self.providers.extend(peers.iter().take(free_slots).map(|(peer, _)| *peer));
        self.events.push_back(Event::Found { key, peers });
    }

    /// Returns the addresses that Kademlia knows for a peer, without those that may not be dialled.
    fn addresses_of(&mut self, peer: PeerId) -> Vec<Multiaddr> {
        let id = ConnectionId::new_unchecked(0);
        let known = self.inner.handle_pending_outbound_connection(id, Some(peer), &[], Endpoint::Dialer);
        let mut addrs: Vec<Multiaddr> = known.unwrap_or_default();
        addrs.retain(|addr| self.networks.may_dial_peer(addr));
        // Two circuits come first, since they work if any address does. Local addresses come after public
        // ones, since all homes use the same ones. The remaining circuits come last.
        let (circuits, direct): (Vec<_>, Vec<_>) = addrs.into_iter().partition(scope::is_circuit);
        let is_public = |addr: &Multiaddr| Networks::default().may_dial(addr);
        let (public, local): (Vec<_>, Vec<_>) = direct.into_iter().partition(is_public);
        let (first, rest) = circuits.split_at(circuits.len().min(2));
        let mut addrs = [first, &public, &local, rest].concat();
        addrs.truncate(DHT_ADDRESSES);
        addrs
    }

    fn on_dial_failure(&mut self, failure: &DialFailure<'_>) {
        // A dial that was not started says nothing about the peer.
        if matches!(failure.error, DialError::DialPeerConditionFalse(_) | DialError::Denied { .. }) {
            return;
        }
        let Some(peer) = failure.peer_id else { return };
        self.backed_off.failed(peer, Instant::now());
        if let Some(failures) = self.table.get_mut(&peer) {
            *failures += 1;
            if *failures >= DHT_FAILURES {
                self.remove(&peer);
            }
        }
    }

    /// Cancels Kademlia's refreshes of its table while room queries are in progress, or when their dial budget is used up.
    fn postpone_refresh(&mut self) {
        let is_refresh = |query: &kad::QueryMut<'_>| matches!(query.info(), kad::QueryInfo::Bootstrap { .. });
        let mut refreshes = self.inner.iter_queries_mut().filter(is_refresh).peekable();
        // This runs at each poll, and there is hardly ever a refresh, so check for one first.
        if refreshes.peek().is_none() {
            return;
        }
        let may_refresh = self.queries.is_empty()
            && DIALS[REFRESH_BUDGET]
                .after_taking(self.dial_budgets[REFRESH_BUDGET], Instant::now())
                .is_some();
        if !may_refresh {
            for mut query in refreshes {
                query.finish();
            }
        }
    }

    /// Whether a query may dial this peer. If so, the dial is charged to its budget.
    fn may_dial(&mut self, peer: Option<PeerId>) -> bool {
        let now = Instant::now();
        let is_futile = |peer: PeerId| {
            let is_only_provider = self.providers.contains(&peer) && !self.table.contains_key(&peer);
            self.backed_off.contains(&peer, now) || is_only_provider
        };
        // While any room query runs, all dials are charged to the budget for queries.
        let budget = if self.queries.is_empty() { REFRESH_BUDGET } else { QUERY_BUDGET };
        let Some(bucket) = DIALS[budget].after_taking(self.dial_budgets[budget], now) else { return false };
        if peer.is_some_and(is_futile) {
            return false;
        }
        self.dial_budgets[budget] = Some(bucket);
        true
    }

    /// Whether an address is announced. Kademlia itself announces only external addresses. In the private DHT, every
    /// listen address is announced: other peers decide whether to dial it, and within a home or a cluster it is the one
    /// that works.
    fn announces(&mut self, addr: &Multiaddr) -> bool {
        if let Some(circuit) = circuit_of(addr) {
            let announced = self.circuits.get_or_insert(circuit, without_last_peer(addr));
            return *announced == without_last_peer(addr);
        }
        let is_loopback = scope::ip_of(addr).is_none_or(|ip| ip.is_loopback());
        self.dht == DhtNetwork::Private && (!is_loopback || self.networks.may_dial(addr))
    }
}

fn config(protocol: StreamProtocol, dht: DhtNetwork) -> kad::Config {
    let number = |n: usize| NonZeroUsize::new(n).unwrap_or(NonZeroUsize::MIN);
    let mut config = kad::Config::new(protocol);
    config
        .set_query_timeout(DHT_QUERY_TIMEOUT)
        .set_parallelism(number(DHT_PATHS))
        .disjoint_query_paths(true)
        .set_record_filtering(kad::StoreInserts::FilterBoth)
        .set_record_ttl(None)
        .set_replication_interval(None)
        .set_publication_interval(None)
        // The caller (`engine::rendezvous` in a node) repeats announcements when that is useful.
        .set_provider_publication_interval(None)
        .set_provider_record_ttl(Some(DHT_RECORD_TTL))
        .set_kbucket_inserts(kad::BucketInserts::Manual)
        .set_caching(kad::Caching::Disabled)
        .set_periodic_bootstrap_interval(Some(DHT_REFRESH));
    if dht == DhtNetwork::Private {
        config.set_replication_factor(number(DHT_REPLICATION));
        config.set_kbucket_size(number(DHT_BUCKET));
    }
    config
}

fn record_key(key: &RoomKey) -> RecordKey {
    RecordKey::from(key.multihash())
}

/// Returns the relay of a circuit address, and whether the address is IPv4.
fn circuit_of(addr: &Multiaddr) -> Option<(PeerId, bool)> {
    let is_v4 = matches!(addr.iter().next(), Some(Protocol::Ip4(_)));
    Some((scope::relay_of(addr)?, is_v4))
}

/// Returns a circuit address without the peer ID at its end, which some sources omit.
fn without_last_peer(addr: &Multiaddr) -> Multiaddr {
    let mut parts: Vec<_> = addr.iter().collect();
    if let Some(Protocol::P2p(_)) = parts.last() {
        parts.pop();
    }
    parts.into_iter().collect()
}

fn without_peer(addr: &Multiaddr) -> Multiaddr {
    addr.iter().filter(|part| !matches!(part, Protocol::P2p(_))).collect()
}

/// A record store that keeps only provider records, and rejects values.
#[derive(Default)]
struct Store {
    /// This node's own records. Kademlia adds and removes only these.
    own: Vec<ProviderRecord>,
    /// The records that other nodes have stored here.
    others: Records,
}

impl store::RecordStore for Store {
    type RecordsIter<'a> = iter::Empty<Cow<'a, Record>>;
    /// Only Kademlia's own republishing would read it.
    type ProvidedIter<'a> = iter::Empty<Cow<'a, ProviderRecord>>;

    fn get(&self, _: &RecordKey) -> Option<Cow<'_, Record>> {
        None
    }

    fn put(&mut self, _: Record) -> store::Result<()> {
        Err(store::Error::MaxRecords)
    }

    fn remove(&mut self, _: &RecordKey) {}

    fn records(&self) -> Self::RecordsIter<'_> {
        iter::empty()
    }

    fn add_provider(&mut self, record: ProviderRecord) -> store::Result<()> {
        self.remove_provider(&record.key, &record.provider);
        self.own.push(record);
        Ok(())
    }

    fn providers(&self, key: &RecordKey) -> Vec<ProviderRecord> {
        let others = self.others.providers(key.as_ref(), Instant::now()).into_iter();
        let own = self.own.iter().filter(|record| record.key == *key).cloned();
        own.chain(others.map(|(peer, addrs)| ProviderRecord::new(key.clone(), peer, addrs))).collect()
    }

    fn provided(&self) -> Self::ProvidedIter<'_> {
        iter::empty()
    }

    fn remove_provider(&mut self, key: &RecordKey, _: &PeerId) {
        self.own.retain(|record| record.key != *key);
    }
}

impl NetworkBehaviour for Behaviour {
    // The handler is the same for every store; naming ours here would make it public.
    type ConnectionHandler = <kad::Behaviour<store::MemoryStore> as NetworkBehaviour>::ConnectionHandler;
    type ToSwarm = Event;

    fn handle_established_inbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.inner.handle_established_inbound_connection(id, peer, local, remote)
    }

    fn handle_established_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        addr: &Multiaddr,
        role: Endpoint,
        port_use: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        self.inner.handle_established_outbound_connection(id, peer, addr, role, port_use)
    }

    fn handle_pending_outbound_connection(
        &mut self,
        _: ConnectionId,
        peer: Option<PeerId>,
        addrs: &[Multiaddr],
        _: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        // Only Kademlia's own dials begin without an address, so only they get the addresses that it knows.
        if !addrs.is_empty() {
            return Ok(Vec::new());
        }
        let Some(peer) = peer else { return Ok(Vec::new()) };
        let mut known = self.addresses_of(peer);
        self.hearsay.limit(&mut known, |_| false, Instant::now());
        Ok(known)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        let mut event = event;
        match event {
            // Kademlia announces only external addresses, so a listen address that is to be announced is
            // passed on as an external one.
            FromSwarm::NewListenAddr(new) if !self.announces(new.addr) => return,
            FromSwarm::NewListenAddr(new) => {
                event = FromSwarm::ExternalAddrConfirmed(ExternalAddrConfirmed { addr: new.addr });
            }
            FromSwarm::ExternalAddrConfirmed(confirmed) => {
                if let Some(circuit) = circuit_of(confirmed.addr) {
                    self.circuits.insert(circuit, without_last_peer(confirmed.addr));
                }
            }
            FromSwarm::ExternalAddrExpired(ref expired) => {
                self.circuits.retain(|_, announced| *announced != without_last_peer(expired.addr));
            }
            FromSwarm::ExpiredListenAddr(expired) => {
                self.circuits.retain(|_, announced| *announced != without_last_peer(expired.addr));
                event = FromSwarm::ExternalAddrExpired(ExternalAddrExpired { addr: expired.addr });
            }
            FromSwarm::ConnectionEstablished(established) => {
                self.backed_off.connected(&established.peer_id);
                if let Some(failures) = self.table.get_mut(&established.peer_id) {
                    *failures = 0;
                }
            }
            FromSwarm::ConnectionClosed(ref closed) => drop(self.rate_limits.remove(&closed.connection_id)),
            // Ignore the failure: the peer has moved, and a dial to its new address has already succeeded.
            FromSwarm::DialFailure(DialFailure { peer_id: Some(peer), .. })
                if self.connections.get(&peer).is_some() =>
            {
                return;
            }
            FromSwarm::DialFailure(ref failure) => self.on_dial_failure(failure),
            _ => {}
        }
        self.connections.on_swarm_event(&event);
        self.own.on_swarm_event(event, |event| self.inner.on_swarm_event(event));
    }

    fn on_connection_handler_event(&mut self, peer: PeerId, id: ConnectionId, event: THandlerOutEvent<Self>) {
        match PACE.after_taking(self.rate_limits.get(&id).copied(), Instant::now()) {
            Some(bucket) => self.rate_limits.insert(id, bucket),
            None => return self.connections_to_close.push((peer, id)),
        }
        self.inner.on_connection_handler_event(peer, id, event);
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<ToSwarm<Event, THandlerInEvent<Self>>> {
        if let Some((peer_id, id)) = self.connections_to_close.pop() {
            logs::info!("{peer_id} sends requests of the DHT without end: closing that connection");
            return Poll::Ready(ToSwarm::CloseConnection { peer_id, connection: CloseConnection::One(id) });
        }
        loop {
            if let Some(event) = self.events.pop_front() {
                return Poll::Ready(ToSwarm::GenerateEvent(event));
            }
            self.postpone_refresh();
            match self.inner.poll(cx) {
                Poll::Ready(ToSwarm::GenerateEvent(event)) => self.on_event(event),
                Poll::Ready(ToSwarm::Dial { opts }) if !self.may_dial(opts.get_peer_id()) => {
                    let failure = DialFailure {
                        peer_id: opts.get_peer_id(),
                        error: &DialError::Aborted,
                        connection_id: opts.connection_id(),
                    };
                    self.inner.on_swarm_event(FromSwarm::DialFailure(failure));
                }
                Poll::Ready(ToSwarm::NotifyHandler { peer_id, handler: NotifyHandler::Any, event }) => {
                    let handler =
                        self.connections.get(&peer_id).map_or(NotifyHandler::Any, NotifyHandler::One);
                    return Poll::Ready(ToSwarm::NotifyHandler { peer_id, handler, event });
                }
                Poll::Ready(other) => {
                    return Poll::Ready(other.map_out(|_| unreachable!("taken out above")));
                }
                Poll::Pending => return Poll::Pending,
            }
        }
    }
}
