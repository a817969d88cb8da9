//! The state machine of the mainline DHT client. It routes requests and answers to the [`Search`] of their
//! slot, and decides when lookups start. It does no I/O and takes the time as an argument.
//!
//! A *slot* is a location in the DHT that holds one signed value, and a *host* is a bootstrap node. A
//! *lookup* searches for the nodes closest to a slot. Those that can store the value are its *holders*, and a
//! *poll* is a cheap read that asks only a few known holders. Each queried IPv4 node takes an entry in the
//! home's NAT, called a *flow*, so lookups that are not urgent wait while there are many.

use std::{
    collections::VecDeque,
    net::SocketAddr,
    time::{Duration, Instant},
};

use libp2p::identity::Keypair;

use super::{
    Event, Outcome, Seen, Slot, Urgency,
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
const MAINLINE_SLOTS: usize = 32;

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
    pub(super) expects_hosts: bool,
    /// One search per slot, the least recently started first.
    searches: Vec<Search>,
    /// What the DHT's nodes report as this node's external address, for IPv4 and IPv6. Each report is a vote.
    votes: [Votes; 2],
    /// Since when work has been in progress without any answer.
    unanswered: Option<Instant>,
    /// When the latest urgent lookup began.
    last_urgent: Option<Instant>,
}

impl Client {
    /// Creates a client. `secret` must be random.
    pub(super) fn new(secret: Id) -> Self {
        Client {
            contacts: Contacts::new(secret),
            events: VecDeque::new(),
            expects_hosts: false,
            searches: Vec::new(),
            votes: Default::default(),
            unanswered: None,
            last_urgent: None,
        }
    }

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
        self.read(slot, urgency, 2, now);
    }

    /// Like an urgent `get`, but a poll asks one holder instead of two.
    pub(super) fn glance(&mut self, slot: &Slot, now: Instant) {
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
        if let Some(search) = self.search(&Slot::of(signer, salt), urgency, now) {
            search.put(signer, value);
        }
    }

    pub(super) fn stop(&mut self) {
        self.searches.clear();
        self.events.clear();
        self.contacts.stop();
        self.votes = Default::default();
        self.unanswered = None;
    }

    /// Returns this node's external address in one IP family, as the DHT's nodes see it.
    pub(super) fn seen(&self, is_ipv6: bool) -> Option<Seen> {
        self.votes[usize::from(is_ipv6)].seen
    }

    pub(super) fn is_silent(&self, now: Instant) -> bool {
        self.unanswered.is_some_and(|since| now >= since + MAINLINE_SILENCE)
    }

    /// Handles a datagram, and returns whether it is a valid answer to a pending query. Other datagrams are
    /// ignored.
    pub(super) fn on_datagram(&mut self, from: SocketAddr, bytes: &[u8], now: Instant) -> bool {
        let Some(answer) = Answer::parse(bytes) else { return false };
        let Some(query) = self.contacts.pending(answer.transaction, from) else { return false };
        let mut is_crawler = false;
        if let Some(search) = self.searches.iter_mut().find(|search| search.target == query.target) {
            if answer.item.is_some_and(|item| !search.on_item(item, &mut self.events)) {
                return false;
            }
            // A crawler claims an ID next to whatever slot it is asked for, and stores nothing.
            is_crawler = answer.id.is_some_and(|id| search.drop_crawler(from, id));
            search.on_answer(from, &answer, &self.contacts);
        }
        if self.is_silent(now) {
            self.contacts.clear_all_back_offs();
        }
        self.unanswered = None;
        self.contacts.on_answer(&query, answer.id, bytes.len(), now);
        if is_crawler {
            self.contacts.mark_dead(from, now);
            return true;
        }
        // The nodes that a host names seed all running lookups.
        let is_host = self.contacts.hosts.contains(&from);
        for (id, addr) in answer.nodes {
            // A warren node marks its ID with a hash, so `marked` leaves such an ID unchanged. These nodes
            // answer no queries.
            if self.contacts.is_usable(addr) && node_id::marked(id) != id {
                for search in
                    self.searches.iter_mut().filter(|search| is_host || search.target == query.target)
                {
                    search.add(Some(id), addr, limits::MAINLINE_CANDIDATES);
                }
            }
        }
        let family = usize::from(from.is_ipv6());
        if let Some(seen) = answer.seen
            && seen.is_ipv6() == from.is_ipv6()
            && self.contacts.is_usable(seen)
            && self.votes[family].add(self.contacts.machine(from.ip()), seen, now)
        {
            self.contacts.own[family] = Some(seen.ip());
            self.events.push_back(Event::Seen);
        }
        true
    }

    /// Sends the queries that are due and finishes completed stages. Returns when to call it again at the
    /// latest.
    pub(super) fn step(&mut self, now: Instant, send: SendDatagram<'_>) -> Option<Instant> {
        // `lost` is when the next pending query will time out.
        let lost = self.contacts.expire(now);
        // This ends, because a search has few stages and tries.
        loop {
            for search in &mut self.searches {
                while search.step(&mut self.contacts, self.expects_hosts, now, send) {
                    search.advance(&mut self.events, now);
                }
            }
            if !self.begin_lookup(now) {
                break;
            }
        }
        let tick = |search: &Search| match search.stage {
            Stage::Idle => None,
            Stage::Queued => Some(now + MAINLINE_FLOW_TICK),
            _ => Some(now + MAINLINE_TICK),
        };
        self.searches.iter().filter_map(tick).min().or(lost)
    }

    /// Starts the most urgent queued lookup if the limits allow it, and returns whether it did.
    fn begin_lookup(&mut self, now: Instant) -> bool {
        let lookups = self.searches.iter().filter(|search| search.stage == Stage::Lookup).count();
        let queued = self.searches.iter_mut().filter(|search| search.stage == Stage::Queued);
        let Some(search) = queued.min_by_key(|search| search.urgency) else { return false };
        // Shortly after an urgent lookup, more may follow. This is the number of further lookups for which
        // this one has to leave NAT entries free.
        let reserved = match search.urgency {
            _ if self.last_urgent.is_none_or(|at| now >= at + MAINLINE_RESERVE) => 0,
            Urgency::Now | Urgency::Soon => 1,
            Urgency::Later | Urgency::Last => 2,
        };
        let flows = self.contacts.flows.count(now) + (lookups + 1 + reserved) * MAINLINE_LOOKUP_FLOWS;
        match search.urgency {
            _ if lookups >= MAINLINE_LOOKUPS => return false,
            Urgency::Now => self.last_urgent = Some(now),
            _ if flows > limits::MAINLINE_FLOWS => return false,
            _ => {}
        }
        self.unanswered.get_or_insert(now);
        search.look_up(&self.contacts, now);
        true
    }

    /// Starts a get, unless the slot is busy. `turns` is the number of holders that a poll asks.
    fn read(&mut self, slot: &Slot, urgency: Urgency, turns: usize, now: Instant) {
        let Some(search) = self.search(slot, urgency, now).filter(|search| search.stage == Stage::Idle)
        else {
            return;
        };
        search.get(turns, now);
        if search.stage == Stage::Poll {
            self.unanswered.get_or_insert(now);
        }
    }

    /// Returns the search for a slot, creating it if necessary. If too many slots are busy, this reports a
    /// failure and returns `None`.
    fn search(&mut self, slot: &Slot, urgency: Urgency, now: Instant) -> Option<&mut Search> {
        let target = slot.target();
        let mut search = match self.searches.iter().position(|search| search.target == target) {
            Some(at) if self.searches[at].stage != Stage::Idle => {
                let search = &mut self.searches[at];
                search.urgency = search.urgency.min(urgency);
                return Some(search);
            }
            Some(at) => self.searches.remove(at),
            None => Search::new(slot.clone(), now),
        };
        search.urgency = urgency;
        // Only idle searches count towards this limit, so that queued work does not evict cached nodes.
        let mut idle = self.searches.iter().filter(|search| search.stage == Stage::Idle).count();
        self.searches.retain(|search| {
            let is_dropped = search.stage == Stage::Idle && idle >= MAINLINE_SLOTS;
            idle -= usize::from(is_dropped);
            !is_dropped
        });
        if self.searches.len() - idle >= MAINLINE_BUSY_SLOTS {
            self.events.push_back(Event::Done(Outcome { key: slot.key, nodes: 0, is_near: false }));
            return None;
        }
        self.searches.push(search);
        self.searches.last_mut()
    }
}
