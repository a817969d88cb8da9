//! Tracks the mainline DHT nodes that were queried and the pending queries, and decides when a node may be
//! queried again. The searches of all slots share this state.
//!
//! A query is held back by rate limits for each IP address and in total, by a stricter limit for networks
//! that have never answered, and by a back-off for each node whose queries were lost. A search also waits for
//! a pending query to a node that has never answered, before it asks that node itself.

use std::{
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use warren_base::{
    backoff::Backoff,
    flat::FlatMap,
    rate_limit::{self, Bucket, Rate},
};

use super::{
    Counts,
    flows::Flows,
    krpc::{Query, Transaction},
    limits,
    node_id::{self, Id},
};
use crate::{
    discovery::{hearsay::Hearsay, limits::HEARSAY_NETWORKS},
    scope::{self, Prefix},
    transport::limits::DATAGRAM_QUEUE,
};

/// Timeout after which a query counts as lost.
const MAINLINE_QUERY_TIMEOUT: Duration = Duration::from_millis(2500);

const _: () = assert!(limits::MAINLINE_LATE[1].as_millis() < MAINLINE_QUERY_TIMEOUT.as_millis());

/// Maximum burst of queries to one IP address. With [`MAINLINE_NODE_PACE`], this allows 25 in 10 s;
/// libtorrent bans at 50.
const MAINLINE_NODE_BURST: u32 = 15;

/// Interval between queries to one IP address once the burst is spent.
const MAINLINE_NODE_PACE: Duration = Duration::from_secs(1);

const _: () = assert!(MAINLINE_NODE_BURST as u64 + 10 / MAINLINE_NODE_PACE.as_secs() <= 25);

/// Maximum burst of queries to all nodes, chosen so that their answers fit the socket's queue.
const MAINLINE_BURST: u32 = DATAGRAM_QUEUE as u32;

/// Interval between queries once [`MAINLINE_BURST`] is spent.
const MAINLINE_PACE: Duration = Duration::from_millis(20);

/// Maximum number of remembered nodes that have answered. As many again may be remembered that have not. Each
/// takes 80 bytes.
const MAINLINE_CONTACTS: usize = 192;

/// Initial back-off for a node that has never answered. It doubles with each lost query, up to an hour.
const MAINLINE_UNKNOWN_NODE_PAUSE: Duration = Duration::from_secs(60);

/// Initial back-off for a node that has answered before. It applies from the second consecutive lost query.
const MAINLINE_KNOWN_NODE_PAUSE: Duration = Duration::from_secs(4);

/// Maximum back-off for a node.
const MAINLINE_MAX_PAUSE: Duration = Duration::from_secs(3600);

/// Back-off for a host that has lost several queries in a row. It is short, since hosts are the last resort.
const MAINLINE_HOST_PAUSE: Duration = Duration::from_secs(10);

/// Rate limit for queries to one IP address.
const RATE_PER_IP: Rate = Rate { burst: MAINLINE_NODE_BURST, interval: MAINLINE_NODE_PACE };

/// Rate limit for all queries.
const TOTAL_RATE: Rate = Rate { burst: MAINLINE_BURST, interval: MAINLINE_PACE };

/// Callback that sends a datagram. It returns `false` if that fails, for example without a route.
pub(super) type SendDatagram<'a> = &'a mut dyn FnMut(&[u8], SocketAddr) -> bool;

#[derive(Default)]
pub(super) struct Contacts {
    /// Random seed for this node's ID and for transaction IDs.
    secret: Id,
    /// This node's external addresses in IPv4 and IPv6, from which its node ID is derived (BEP 42).
    pub(super) external_ips: [Option<IpAddr>; 2],
    pub(super) hosts: Vec<SocketAddr>,
    known: FlatMap<SocketAddr, Contact>,
    /// The pending queries, the oldest first. [`TOTAL_RATE`] bounds their number.
    pending: Vec<Pending>,
    /// The token buckets for [`RATE_PER_IP`], by IP address.
    buckets_by_ip: FlatMap<Prefix, Bucket>,
    /// The token bucket for [`TOTAL_RATE`].
    total_bucket: Option<Bucket>,
    /// Limits the queries to IP networks that have never answered.
    hearsay: Hearsay,
    /// Estimates the entries that the queries occupy in the home's NAT.
    pub(super) flows: Flows,
    /// Moving average of the round-trip time.
    round_trip: Duration,
    counts: Counts,
}

/// The record of one node of the DHT.
#[derive(Clone, Copy)]
struct Contact {
    /// `None` if the node has never responded.
    id: Option<Id>,
    /// Number of lost queries since its latest answer. `None` if the node has had no result since it was
    /// restored from the cache file, or since its back-off was cleared without it ever having answered.
    lost_queries: Option<u8>,
    /// Time of the latest answer or lost query.
    updated_at: Instant,
    /// Whether the node has answered a get or put of a value (BEP 44). Other nodes, such as Transmission's,
    /// may ignore those queries and still be alive.
    supports_values: bool,
}

impl Contact {
    fn new(id: Option<Id>, lost_queries: Option<u8>, updated_at: Instant) -> Self {
        Contact { id, lost_queries, updated_at, supports_values: false }
    }

    /// Whether the node has reported an ID, and has answered its latest query.
    fn is_good(&self) -> bool {
        self.id.is_some() && self.lost_queries == Some(0)
    }
}

/// A query that waits for its answer.
#[derive(Clone, Copy)]
pub(super) struct Pending {
    pub(super) transaction: Transaction,
    /// The position of the slot whose search has sent the query.
    pub(super) target: Id,
    to: SocketAddr,
    sent_at: Instant,
    /// Whether the query is a get or a put.
    is_get_or_put: bool,
}

/// Whether an answer can be expected from a node.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Prospect {
    /// The node may be queried now.
    Ready,
    /// The node is worth waiting for: its answer is not late yet, or a rate limit delays the query.
    Soon,
    /// The node is probably dead, which a pending query will show.
    Late,
    /// No answer can be expected.
    Hopeless,
}

impl Contacts {
    pub(super) fn new(secret: Id) -> Self {
        Contacts { secret, round_trip: limits::MAINLINE_LATE[0], ..Contacts::default() }
    }

    pub(super) fn counts(&self) -> Counts {
        let nodes = self.known.values().filter(|contact| contact.is_good());
        Counts { nodes: nodes.count() as u32, ..self.counts }
    }

    /// The nodes that answered their latest query.
    pub(super) fn good(&self) -> Vec<(Id, SocketAddr)> {
        let good = self.known.iter().filter(|(_, contact)| contact.lost_queries == Some(0));
        good.filter_map(|(addr, contact)| Some((contact.id?, *addr))).collect()
    }

    /// Whether a node answered its latest query.
    pub(super) fn is_good(&self, addr: SocketAddr) -> bool {
        self.known.get(&addr).is_some_and(Contact::is_good)
    }

    /// Calls `visit` for each node that has responded at some time and is not backed off.
    pub(super) fn for_each_seed(&self, now: Instant, visit: &mut dyn FnMut(Id, SocketAddr)) {
        for (addr, contact) in self.known.iter() {
            if let Some(id) = contact.id
                && !self.is_in_back_off(*addr, contact, now)
            {
                visit(id, *addr);
            }
        }
    }

    /// Adds a node that answered in an earlier run.
    pub(super) fn restore(&mut self, id: Id, addr: SocketAddr, now: Instant) {
        self.remember(addr, Contact::new(Some(id), None, now));
    }

    /// Whether an address that a node reports may be used. It must be public, or else loopback or private
    /// like one of the hosts.
    pub(super) fn is_usable(&self, addr: SocketAddr) -> bool {
        let ip = addr.ip();
        let has_same_scope = |host: &SocketAddr| {
            let are_both_loopback = host.ip().is_loopback() && ip.is_loopback();
            let are_both_private = scope::is_local(host.ip()) && scope::is_local(ip);
            are_both_loopback || are_both_private
        };
        let is_ipv4_mapped = ip != ip.to_canonical();
        if addr.port() == 0 || is_ipv4_mapped {
            return false;
        }
        scope::is_public(ip) || self.hosts.iter().any(has_same_scope)
    }

    /// Returns the addresses that one machine may have: an IPv4 address or an IPv6 /64. If a configured host
    /// is in that range, each address counts as a machine of its own.
    pub(super) fn machine(&self, ip: IpAddr) -> Prefix {
        let machine = Prefix::of_host(ip);
        if self.hosts.iter().any(|host| machine.contains(host.ip())) { Prefix::of(ip, 128) } else { machine }
    }

    /// Returns the prospect of a node that a search has not asked yet.
    pub(super) fn prospect(&self, addr: SocketAddr, now: Instant) -> Prospect {
        let contact = self.known.get(&addr);
        if contact.is_some_and(|contact| self.is_in_back_off(addr, contact, now)) {
            return Prospect::Hopeless;
        }
        if contact.is_none_or(|contact| contact.id.is_none()) {
            // The node has never answered, so wait for a pending query instead of sending another. A query
            // to the node shows whether it is there. If the rate limit of its network is used up, an answer
            // from any node in that network lifts the limit.
            let is_network_limited = !self.hosts.contains(&addr) && !self.hearsay.allows(addr.ip(), now);
            let network = Prefix::of_owner(addr.ip());
            let would_unblock = |query: &&Pending| {
                query.to == addr || (is_network_limited && network.contains(query.to.ip()))
            };
            match self.pending.iter().rfind(would_unblock) {
                Some(query) => return self.prospect_of_query(query.transaction, now),
                None if is_network_limited => return Prospect::Hopeless,
                None => {}
            }
        }
        if self.buckets_after_query(addr, now).is_some() { Prospect::Ready } else { Prospect::Soon }
    }

    /// Whether a node has missed so many queries that it is not asked for a while.
    pub(super) fn is_backed_off(&self, addr: SocketAddr, now: Instant) -> bool {
        self.known.get(&addr).is_some_and(|contact| self.is_in_back_off(addr, contact, now))
    }

    /// Whether a node whose answer is late may get a second query.
    pub(super) fn may_repeat(&self, addr: SocketAddr, now: Instant) -> bool {
        self.hearsay.allows(addr.ip(), now)
    }

    /// Returns the prospect of an answer to a query.
    pub(super) fn prospect_of_query(&self, transaction: Transaction, now: Instant) -> Prospect {
        let Some(query) = self.pending.iter().find(|query| query.transaction == transaction) else {
            return Prospect::Hopeless;
        };
        let [shortest, longest] = limits::MAINLINE_LATE;
        let late_after = (2 * self.round_trip).max(shortest).min(longest);
        if now < query.sent_at + late_after { Prospect::Soon } else { Prospect::Late }
    }

    /// Sends a query to a node that is [`Prospect::Ready`], or for which [`Self::may_repeat`] holds. Returns
    /// `None` if it cannot be sent.
    pub(super) fn ask(
        &mut self,
        to: SocketAddr,
        query: &Query<'_>,
        target: Id,
        now: Instant,
        send: SendDatagram<'_>,
    ) -> Option<Transaction> {
        let (ip_bucket, total_bucket) = self.buckets_after_query(to, now)?;
        let transaction = *node_id::hash(&self.secret, &self.counts.queries.to_be_bytes()).first_chunk()?;
        // A marked ID tells other warren nodes not to query this one, which answers no queries.
        let unbound_id = node_id::marked(node_id::hash(&self.secret, &[]));
        let own_id = match self.external_ips[usize::from(to.is_ipv6())] {
            Some(ip) => node_id::bound_to(ip, unbound_id),
            None => unbound_id,
        };
        let bytes = query.encode(&own_id, &target, transaction);
        if !send(&bytes, to) {
            return None;
        }
        self.total_bucket = Some(total_bucket);
        // A bucket is the time at which it is full again. Full ones need no entry.
        self.buckets_by_ip.retain(|_, full_at| *full_at > now);
        rate_limit::store(&mut self.buckets_by_ip, HEARSAY_NETWORKS, Prefix::of(to.ip(), 128), ip_bucket);
        self.hearsay.on_sent(to.ip(), now);
        self.flows.on_sent(to, now);
        let is_get_or_put = !matches!(query, Query::FindNode(_));
        self.pending.push(Pending { transaction, target, to, sent_at: now, is_get_or_put });
        self.counts.queries += 1;
        self.counts.bytes += bytes.len() as u64;
        Some(transaction)
    }

    /// The query that a datagram with this transaction answers.
    pub(super) fn pending(&self, transaction: Transaction, from: SocketAddr) -> Option<Pending> {
        let is_from = |to: SocketAddr| to.ip() == from.ip() && to.port() == from.port();
        self.pending.iter().find(|query| query.transaction == transaction && is_from(query.to)).copied()
    }

    /// Records the answer to `query`. `id` is the sender's ID, or `None` for an error response.
    pub(super) fn on_answer(&mut self, query: &Pending, id: Option<Id>, bytes: usize, now: Instant) {
        self.pending.retain(|other| other.transaction != query.transaction);
        self.round_trip = (self.round_trip * 3 + now.saturating_duration_since(query.sent_at)) / 4;
        self.hearsay.on_answer(query.to.ip(), now);
        let old = self.known.get(&query.to);
        let supports_values = query.is_get_or_put || old.is_some_and(|old| old.supports_values);
        let id = id.or(old.and_then(|old| old.id));
        self.remember(query.to, Contact { id, lost_queries: Some(0), updated_at: now, supports_values });
        self.counts.answers += 1;
        self.counts.bytes += bytes as u64;
    }

    /// Expires the queries that have timed out, and returns when the next one will.
    pub(super) fn expire(&mut self, now: Instant) -> Option<Instant> {
        loop {
            let Pending { to, sent_at, is_get_or_put, .. } = *self.pending.first()?;
            if now < sent_at + MAINLINE_QUERY_TIMEOUT {
                return Some(sent_at + MAINLINE_QUERY_TIMEOUT);
            }
            self.pending.remove(0);
            let old = self.known.get(&to).copied().unwrap_or(Contact::new(None, None, sent_at));
            // A node that answered its latest query may merely lack BEP 44, so a lost get or put does not
            // count.
            let may_lack_bep_44 = is_get_or_put && !old.supports_values && old.lost_queries == Some(0);
            // Queries that were under way together count once.
            let is_superseded = old.updated_at > sent_at;
            if !is_superseded && !may_lack_bep_44 {
                let lost_queries = match old.lost_queries {
                    Some(lost_queries) => lost_queries.saturating_add(1),
                    // For a node from the cache file, the first lost query counts as two, since the node has
                    // had time to disappear.
                    None if old.id.is_some() => 2,
                    None => 1,
                };
                self.remember(to, Contact { lost_queries: Some(lost_queries), updated_at: now, ..old });
            }
        }
    }

    /// Treats a node that has lied about its ID as one that never answered.
    pub(super) fn mark_as_liar(&mut self, addr: SocketAddr, now: Instant) {
        self.pending.retain(|query| query.to != addr);
        self.remember(addr, Contact::new(None, Some(1), now));
    }

    /// Allows a node to be queried again at once, since the link may have lost its queries.
    pub(super) fn clear_back_off(&mut self, addr: SocketAddr) {
        if let Some(contact) = self.known.get_mut(&addr) {
            // One lost query causes no back-off for a node that has answered before.
            contact.lost_queries = match contact.id {
                Some(_) => contact.lost_queries.map(|lost_queries| lost_queries.min(1)),
                None => None,
            };
        }
    }

    /// Ends all back-offs after this machine was offline, since the lost queries were not the nodes' fault.
    pub(super) fn clear_all_back_offs(&mut self) {
        self.known.retain(|_, contact| contact.id.is_some());
        for contact in self.known.values_mut() {
            contact.lost_queries = contact.lost_queries.map(|lost_queries| lost_queries.min(1));
        }
    }

    /// Drops all pending queries.
    pub(super) fn stop(&mut self) {
        self.pending.clear();
    }

    fn is_in_back_off(&self, addr: SocketAddr, contact: &Contact, now: Instant) -> bool {
        let doubled = |first, times: u8| Backoff { first, most: MAINLINE_MAX_PAUSE }.nth(times.into());
        let lost_queries = contact.lost_queries.unwrap_or(0);
        let pause = match contact.id {
            _ if self.hosts.contains(&addr) => {
                if lost_queries < limits::MAINLINE_TRIES {
                    return false;
                }
                MAINLINE_HOST_PAUSE
            }
            None if lost_queries >= 1 => doubled(MAINLINE_UNKNOWN_NODE_PAUSE, lost_queries - 1),
            Some(_) if lost_queries >= 2 => doubled(MAINLINE_KNOWN_NODE_PAUSE, lost_queries - 2),
            _ => return false,
        };
        now < contact.updated_at + pause
    }

    /// Returns the per-address and total buckets as they would be after one more query, or `None` if a limit
    /// is reached.
    fn buckets_after_query(&self, to: SocketAddr, now: Instant) -> Option<(Bucket, Bucket)> {
        let ip_bucket = self.buckets_by_ip.get(&Prefix::of(to.ip(), 128)).copied();
        RATE_PER_IP.after_taking(ip_bucket, now).zip(TOTAL_RATE.after_taking(self.total_bucket, now))
    }

    /// Stores a contact. Nodes that never answered evict only each other, so that invented nodes cannot empty
    /// the table.
    fn remember(&mut self, addr: SocketAddr, contact: Contact) {
        self.known.remove(&addr);
        let same_kind = || self.known.iter().filter(|(_, other)| other.id.is_some() == contact.id.is_some());
        // Evict the least recently updated node, but prefer one that has not answered its latest query.
        let worst = same_kind()
            .min_by_key(|(_, other)| (other.lost_queries == Some(0), other.updated_at))
            .map(|(addr, _)| *addr);
        if let Some(worst) = worst
            && same_kind().count() >= MAINLINE_CONTACTS
        {
            self.known.remove(&worst);
        }
        self.known.insert(addr, contact);
    }
}
