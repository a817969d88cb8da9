//! The state machine of the mainline DHT client. It routes requests and answers to the [`Search`] of their
//! slot, and decides when lookups start. It does no I/O and takes the time as an argument.
//!
//! A *lookup* searches for the nodes closest to a slot. Those that can store the value are its *holders*, and
//! a *poll* is a cheap read that asks only a few known holders. Each queried IPv4 node takes an entry in the
//! home's NAT, so lookups that are not urgent wait while there are many.

use std::{
    collections::VecDeque,
    net::SocketAddr,
    time::{Duration, Instant},
};

use libp2p::identity::Keypair;

use super::{
    Event, ExternalAddress, Outcome, Slot, Urgency,
    contacts::{Contacts, SendDatagram},
    krpc::Answer,
    limits,
    node_id::{self, Id},
    search::{Search, Stage},
    votes::Votes,
};

/// Maximum number of bootstrap host addresses. The latest are kept.
const MAINLINE_HOSTS: usize = 32;

/// Maximum number of concurrent lookups. Polls do not count.
const MAINLINE_LOOKUPS: usize = 6;

/// Number of NAT entries that one lookup is assumed to need.
const MAINLINE_LOOKUP_FLOWS: usize = 60;

/// How long NAT entries stay reserved after an urgent lookup, for further lookups that may follow it: those
/// of a call to a peer, and of the peer's answer.
const MAINLINE_RESERVE: Duration = Duration::from_secs(20);

/// Interval between checks of lookups that wait for NAT entries to expire.
const MAINLINE_FLOW_TICK: Duration = Duration::from_secs(1);

/// Maximum number of idle slots whose closest nodes are remembered, at about 2 kB each.
const MAINLINE_IDLE_SLOTS: usize = 32;

/// Maximum number of slots with work in progress. Further work fails.
const MAINLINE_BUSY_SLOTS: usize = 128;

/// Interval between checks of work in progress.
const MAINLINE_TICK: Duration = Duration::from_millis(50);

/// Time without any answer after which the DHT counts as silent.
const MAINLINE_SILENCE: Duration = Duration::from_secs(6);

pub(super) struct Client {
    /// The nodes that were queried, and the pending queries.
    pub(super) contacts: Contacts,
    /// Events for the caller to take after each step.
    pub(super) events: VecDeque<Event>,
    /// Whether names of bootstrap hosts are being resolved. A lookup without nodes then waits.
    pub(super) is_resolving_hosts: bool,
    /// One search per slot, the least recently started first.
    searches: Vec<Search>,
    /// What the DHT's nodes report as this node's external address, for IPv4 and IPv6. Each report is a vote.
    votes: [Votes; 2],
    /// Since when work has been in progress without any answer.
    unanswered_since: Option<Instant>,
    /// When the latest urgent lookup began.
    last_urgent_lookup_at: Option<Instant>,
}

impl Client {
    /// Creates a client. `secret` must be random.
    pub(super) fn new(secret: Id) -> Self {
        Client {
            contacts: Contacts::new(secret),
            events: VecDeque::new(),
            is_resolving_hosts: false,
            searches: Vec::new(),
            votes: Default::default(),
            unanswered_since: None,
            last_urgent_lookup_at: None,
        }
    }

    /// Adds resolved addresses of hosts, also to the running lookups.
    pub(super) fn add_hosts(&mut self, addrs: &[SocketAddr]) {
        let hosts = &mut self.contacts.hosts;
        for addr in addrs {
            hosts.retain(|other| other != addr);
            if hosts.len() == MAINLINE_HOSTS {
                hosts.remove(0);
            }
            hosts.push(*addr);
            for search in &mut self.searches {
                search.add(None, *addr, usize::MAX);
            }
        }
    }

    /// Reads a slot. If a poll is enough, it asks two holders.
    pub(super) fn get(&mut self, slot: &Slot, urgency: Urgency, now: Instant) {
        self.read(slot, urgency, limits::MAINLINE_POLLED_HOLDERS, now);
    }

    /// Like an urgent `get`, but a poll asks one holder instead of two.
    pub(super) fn get_from_one(&mut self, slot: &Slot, now: Instant) {
        self.read(slot, Urgency::Now, 1, now);
    }

    pub(super) fn put(
        &mut self,
        signer: &Keypair,
        salt: &[u8],
        value: &[u8],
        urgency: Urgency,
        now: Instant,
    ) {
        if let Some(search) = self.search_for(&Slot::of(signer, salt), urgency, now) {
            search.put(signer, value);
        }
    }

    /// Drops all work, its events, and the votes on the external address.
    pub(super) fn stop(&mut self) {
        self.searches.clear();
        self.events.clear();
        self.contacts.stop();
        self.votes = Default::default();
        self.unanswered_since = None;
    }

    /// Returns this node's external address in one IP family, as the DHT's nodes see it.
    pub(super) fn external_address(&self, is_ipv6: bool) -> Option<ExternalAddress> {
        self.votes[usize::from(is_ipv6)].result
    }

    /// Whether work has gone without any answer for [`MAINLINE_SILENCE`].
    pub(super) fn is_silent(&self, now: Instant) -> bool {
        self.unanswered_since.is_some_and(|since| now >= since + MAINLINE_SILENCE)
    }

    /// Handles a datagram, and returns whether it is a valid answer to a pending query. Other datagrams are
    /// ignored.
    pub(super) fn on_datagram(&mut self, from: SocketAddr, bytes: &[u8], now: Instant) -> bool {
        let Some(answer) = Answer::parse(bytes) else { return false };
        let Some(query) = self.contacts.pending(answer.transaction, from) else { return false };
        let mut is_crawler = false;
        if let Some(search) = self.searches.iter_mut().find(|search| search.target == query.target) {
            if let Some(item) = answer.item
                && !search.on_item(item, &mut self.events)
            {
                // The value is forged, so the query keeps waiting for a genuine answer.
                return false;
            }
            // A crawler claims an ID next to whatever slot it is asked for, and stores nothing.
            is_crawler = answer.id.is_some_and(|id| search.drop_crawler(from, id));
            search.on_answer(from, &answer, &self.contacts);
        }
        // The first answer after a silence suggests that this machine was offline.
        if self.is_silent(now) {
            self.contacts.clear_all_back_offs();
        }
        self.unanswered_since = None;
        self.contacts.on_answer(&query, answer.id, bytes.len(), now);
        if is_crawler {
            self.contacts.mark_as_liar(from, now);
            return true;
        }
        self.add_named_nodes(&answer, from, &query.target);
        if let Some(external_addr) = answer.external_addr {
            self.count_vote(external_addr, from, now);
        }
        true
    }

    /// Adds the nodes that an answer lists to the lookup of `target`. The nodes that a host lists are added
    /// to all running lookups.
    fn add_named_nodes(&mut self, answer: &Answer<'_>, from: SocketAddr, target: &Id) {
        let is_from_host = self.contacts.hosts.contains(&from);
        for &(id, addr) in &answer.nodes {
            // Other warren nodes, which mark their IDs, answer no queries.
            if !self.contacts.is_usable(addr) || node_id::is_marked(id) {
                continue;
            }
            for search in &mut self.searches {
                if is_from_host || search.target == *target {
                    search.add(Some(id), addr, limits::MAINLINE_CANDIDATES);
                }
            }
        }
    }

    /// Counts the report of `voter` that it sees this node at `external_addr`, and emits an event if that
    /// changes the result of the vote.
    fn count_vote(&mut self, external_addr: SocketAddr, voter: SocketAddr, now: Instant) {
        if external_addr.is_ipv6() != voter.is_ipv6() || !self.contacts.is_usable(external_addr) {
            return;
        }
        let family = usize::from(voter.is_ipv6());
        let has_changed = self.votes[family].add(self.contacts.machine(voter.ip()), external_addr, now);
        if has_changed {
            self.contacts.external_ips[family] = Some(external_addr.ip());
            self.events.push_back(Event::ExternalAddressChanged);
        }
    }

    /// Sends the queries that are due and finishes completed stages. Returns when to call it again at the
    /// latest.
    pub(super) fn step(&mut self, now: Instant, send: SendDatagram<'_>) -> Option<Instant> {
        let next_timeout = self.contacts.expire(now);
        // This ends, because a search has few stages and tries.
        loop {
            for search in &mut self.searches {
                while search.step(&mut self.contacts, self.is_resolving_hosts, now, send) {
                    search.advance(&mut self.events, now);
                }
            }
            if !self.start_next_lookup(now) {
                break;
            }
        }
        let next_check = |search: &Search| match search.stage {
            Stage::Idle => None,
            Stage::Queued => Some(now + MAINLINE_FLOW_TICK),
            _ => Some(now + MAINLINE_TICK),
        };
        self.searches.iter().filter_map(next_check).min().or(next_timeout)
    }

    /// Starts the most urgent queued lookup if the limits allow it, and returns whether it did.
    fn start_next_lookup(&mut self, now: Instant) -> bool {
        let running_lookups = self.searches.iter().filter(|search| search.stage == Stage::Lookup).count();
        let queued = self.searches.iter_mut().filter(|search| search.stage == Stage::Queued);
        let Some(search) = queued.min_by_key(|search| search.urgency) else { return false };
        if running_lookups >= MAINLINE_LOOKUPS {
            return false;
        }
        if search.urgency == Urgency::Now {
            self.last_urgent_lookup_at = Some(now);
        } else {
            // Shortly after an urgent lookup, more may follow, so this one has to leave NAT entries free.
            let expects_urgent_lookups =
                self.last_urgent_lookup_at.is_some_and(|at| now < at + MAINLINE_RESERVE);
            let reserved_lookups = match search.urgency {
                _ if !expects_urgent_lookups => 0,
                Urgency::Now | Urgency::Soon => 1,
                Urgency::Later | Urgency::Last => 2,
            };
            let planned_flows = (running_lookups + 1 + reserved_lookups) * MAINLINE_LOOKUP_FLOWS;
            if self.contacts.flows.count(now) + planned_flows > limits::MAINLINE_FLOWS {
                return false;
            }
        }
        self.unanswered_since.get_or_insert(now);
        search.look_up(&self.contacts, now);
        true
    }

    /// Starts a get, unless the slot is busy. `turns` is the number of holders that a poll asks.
    fn read(&mut self, slot: &Slot, urgency: Urgency, turns: usize, now: Instant) {
        let Some(search) = self.search_for(slot, urgency, now) else { return };
        if search.stage != Stage::Idle {
            return;
        }
        search.get(turns, now);
        if search.stage == Stage::Poll {
            self.unanswered_since.get_or_insert(now);
        }
    }

    /// Returns the search for a slot, creating it if necessary. If too many slots are busy, this reports a
    /// failure and returns `None`.
    fn search_for(&mut self, slot: &Slot, urgency: Urgency, now: Instant) -> Option<&mut Search> {
        let target = slot.target();
        let mut search = match self.searches.iter().position(|search| search.target == target) {
            // A busy search keeps its position, and can only become more urgent. `Now` is the least value.
            Some(at) if self.searches[at].stage != Stage::Idle => {
                let search = &mut self.searches[at];
                search.urgency = search.urgency.min(urgency);
                return Some(search);
            }
            Some(at) => self.searches.remove(at),
            None => Search::new(slot.clone(), now),
        };
        search.urgency = urgency;
        // Drop the oldest idle searches. Only idle searches count towards this limit, so that queued work
        // does not evict cached nodes.
        let mut idle = self.searches.iter().filter(|search| search.stage == Stage::Idle).count();
        self.searches.retain(|search| {
            let is_dropped = search.stage == Stage::Idle && idle >= MAINLINE_IDLE_SLOTS;
            idle -= usize::from(is_dropped);
            !is_dropped
        });
        let busy = self.searches.len() - idle;
        if busy >= MAINLINE_BUSY_SLOTS {
            self.events.push_back(Event::Done(Outcome { key: slot.key, nodes: 0, has_reached_slot: false }));
            return None;
        }
        self.searches.push(search);
        self.searches.last_mut()
    }
}
