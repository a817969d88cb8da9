//! The state machine of mDNS discovery. It does no I/O: it receives datagrams, addresses and the time, and
//! yields datagrams and events.
//!
//! On each segment a node sends a query at once, then less and less often, and answers every query, its own included.
//! Its cost is limited twice: by the [rate limits](rate) of each source, and by the [size](known) of the peer table.
//!
//! The source of a datagram is the IP address from which it came. A *goodbye* is an announcement with a
//! lifetime of 0.

mod known;
mod rate;
mod selection;
mod subnet;
#[cfg(test)]
mod tests;

use std::{
    collections::VecDeque,
    fmt,
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use libp2p::{Multiaddr, PeerId};
use warren_base::logs;

use self::{
    known::{Known, Update},
    rate::Sources,
    selection::SegmentQueue,
};
pub(super) use self::{rate::RateLimit, subnet::Subnet};
use super::{
    Event,
    message::{self, Announcement, Message, PeerAnswer, Query},
};
use crate::{address::needs_zone, discovery::limits, transport::netlink::LinkUse};

/// The port of full mDNS implementations.
pub(super) const PORT: u16 = 5353;

/// The range of a multicast datagram: the link of an interface, in one IP family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Segment {
    /// The interface's number.
    pub(super) index: u32,
    pub(super) v6: bool,
}

impl fmt::Display for Segment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "interface {} (IPv{})", self.index, if self.v6 { 6 } else { 4 })
    }
}

/// A datagram to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Transmit {
    pub(super) segment: Segment,
    /// `None`: to the multicast group.
    pub(super) to: Option<SocketAddr>,
    pub(super) bytes: Vec<u8>,
}

/// The mDNS state of one node.
#[derive(Debug)]
pub(super) struct Core {
    peer: PeerId,
    /// The name under which this node announces itself. It is random, and new after each start.
    name: String,
    random: fastrand::Rng,
    /// Listen addresses of this node.
    listen_addrs: Vec<Multiaddr>,
    /// The networks of this machine, each with the number of its interface.
    subnets: Vec<(u32, Subnet)>,
    /// Decides which segments mDNS runs on, if there are more than the limit.
    queue: SegmentQueue,
    /// How each interface is used, by index. This is needed only to prioritise segments when there are too
    /// many.
    uses: Vec<(u32, LinkUse)>,
    segments: Vec<SegmentState>,
    /// The peers whose announcements have not expired.
    known: Known,
    /// The rate limits of each source.
    sources: Sources,
    transmits: VecDeque<Transmit>,
    events: VecDeque<Event>,
}

/// The state of one segment.
#[derive(Debug)]
struct SegmentState {
    segment: Segment,
    /// When to send the next query.
    query_due: Instant,
    /// Delay between the next query and the one after it.
    query_interval: Duration,
    last_query_at: Option<Instant>,
    /// When to send the next answer, if one was requested.
    answer_due: Option<Instant>,
    last_answer_at: Option<Instant>,
    /// Whether the next answer also has to answer a query for the list of service types.
    is_services_answer_due: bool,
    /// Limits the unicast answers to plain DNS resolvers.
    legacy_answers: RateLimit,
}

impl Core {
    pub(super) fn new(peer: PeerId, mut random: fastrand::Rng, now: Instant) -> Self {
        Core {
            peer,
            name: message::peer_name(&mut random),
            random,
            listen_addrs: Vec::new(),
            subnets: Vec::new(),
            queue: SegmentQueue::default(),
            uses: Vec::new(),
            segments: Vec::new(),
            known: Known::default(),
            sources: Sources::new(now),
            transmits: VecDeque::new(),
            events: VecDeque::new(),
        }
    }

    /// Adds a listen address of this node.
    pub(super) fn listen(&mut self, addr: Multiaddr, now: Instant) {
        let ip = subnet::listening_ip(&addr);
        if !self.listen_addrs.contains(&addr) {
            self.listen_addrs.push(addr);
            self.on_listen_addr_changed(ip, now);
        }
    }

    /// Removes a listen address of this node.
    pub(super) fn stop_listening(&mut self, addr: &Multiaddr, now: Instant) {
        if let Some(at) = self.listen_addrs.iter().position(|known| known == addr) {
            self.listen_addrs.swap_remove(at);
            self.on_listen_addr_changed(subnet::listening_ip(addr), now);
        }
    }

    /// Adds an address of an interface.
    pub(super) fn subnet_up(&mut self, index: u32, subnet: Subnet, now: Instant) {
        self.subnets.push((index, subnet));
        self.update_segments(now);
    }

    /// Removes an address of an interface.
    pub(super) fn subnet_down(&mut self, index: u32, subnet: Subnet, now: Instant) {
        self.subnets.retain(|known| *known != (index, subnet));
        self.update_segments(now);
    }

    /// Sets what the interfaces are used for.
    pub(super) fn set_uses(&mut self, uses: Vec<(u32, LinkUse)>, now: Instant) {
        self.uses = uses;
        self.update_segments(now);
    }

    /// Returns the number of segments that wait because mDNS already runs on the maximum number.
    pub(super) fn waiting(&self) -> usize {
        self.queue.waiting()
    }

    /// Lets waiting segments replace running ones on which no other machine was seen.
    pub(super) fn end_turn(&mut self, now: Instant) {
        let running: Vec<Segment> = self.segments().collect();
        self.queue.end_turn(&running);
        self.update_segments(now);
    }

    /// Starts mDNS on the segments that are selected now, and stops it on the others.
    fn update_segments(&mut self, now: Instant) {
        // `has_others` excludes loopback, link-local IPv6 networks and point-to-point links.
        let with_others = self.subnets.iter().filter(|(_, subnet)| subnet.has_others());
        let all = with_others.map(|(index, subnet)| Segment { index: *index, v6: subnet.ip.is_ipv6() });
        self.queue.set(&all.collect::<Vec<_>>());
        let selected = self.queue.select(&self.uses);
        let running: Vec<Segment> = self.segments().collect();
        self.segments.retain(|state| selected.contains(&state.segment));
        for segment in running.iter().filter(|segment| !selected.contains(segment)) {
            self.known.leave(*segment, &mut self.events);
        }
        for segment in selected.into_iter().filter(|segment| !running.contains(segment)) {
            self.segments.push(SegmentState::new(segment, now));
            self.restart(segment, now);
        }
    }

    /// Removes all subnets, because the interfaces can no longer be watched.
    pub(super) fn clear_subnets(&mut self, now: Instant) {
        self.subnets.clear();
        self.update_segments(now);
    }

    /// Restarts discovery on an interface that has regained its carrier, since its link may have new peers.
    pub(super) fn link_up(&mut self, index: u32, now: Instant) {
        for v6 in [false, true] {
            self.restart(Segment { index, v6 }, now);
        }
    }

    /// The segments on which mDNS runs.
    pub(super) fn segments(&self) -> impl Iterator<Item = Segment> {
        self.segments.iter().map(|state| state.segment)
    }

    pub(super) fn has(&self, segment: Segment) -> bool {
        self.segments.iter().any(|state| state.segment == segment)
    }

    /// Announces this node on a segment and queries for peers, as on a new one.
    pub(super) fn restart(&mut self, segment: Segment, now: Instant) {
        let delay = self.random_delay();
        if let Some(state) = self.state(segment) {
            state.query_interval = limits::MDNS_QUERY_FIRST;
            let earliest =
                state.last_query_at.map_or(now, |last_query_at| last_query_at + limits::MDNS_QUERY_FIRST);
            state.query_due = earliest.max(now + delay);
            state.schedule_answer(now, delay);
        }
    }

    /// Handles a datagram that was received on a segment.
    pub(super) fn handle_datagram(&mut self, segment: Segment, from: SocketAddr, bytes: &[u8], now: Instant) {
        let source = from.ip().to_canonical();
        // Datagrams from other networks are ignored (RFC 6762, section 11).
        let is_from_this_link = needs_zone(source) || self.is_on_link(segment.index, source);
        if !self.has(segment) || !is_from_this_link {
            return;
        }
        if !self.sources.of(source, now).datagrams.take(now) {
            return;
        }
        if !self.subnets_of(segment.index).any(|own| own.ip == source) {
            self.queue.on_received(segment);
        }
        if bytes.len() >= limits::MDNS_RECEIVE_BYTES {
            return logs::debug!(
                "ignored {source}'s datagram of {} bytes or more",
                limits::MDNS_RECEIVE_BYTES
            );
        }
        match message::read(bytes) {
            Some(Message::Query(query)) => self.on_query(segment, from, &query, now),
            // Upstream libp2p answers from any port, although the RFC requires 5353 (section 6).
            Some(Message::Answer(answer)) if answer.peer != self.peer => {
                self.on_answer(segment, source, answer, now);
            }
            _ => {}
        }
    }

    /// Handles expired timers.
    pub(super) fn handle_timeout(&mut self, now: Instant) {
        // `expiring` are the segments with records that expire soon. An early query may renew those.
        let expiring = self.known.expire(now, &mut self.events);
        for segment in self.segments().collect::<Vec<_>>() {
            let delay = self.random_delay();
            let jitter = self.random.f64();
            let Some(state) = self.state(segment) else { continue };
            if expiring.contains(&segment)
                && state.last_query_at.is_none_or(|at| at + limits::MDNS_QUERY_SHARED <= now)
            {
                state.query_due = state.query_due.min(now + delay);
            }
            if state.query_due <= now {
                state.last_query_at = Some(now);
                state.schedule_next_query(now, jitter);
                self.transmit(segment, None, message::peer_query());
            }
            self.answer_if_due(segment, now);
        }
    }

    /// When to call [`Self::handle_timeout`].
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let next_due =
            |state: &SegmentState| state.answer_due.map_or(state.query_due, |due| due.min(state.query_due));
        self.segments.iter().map(next_due).chain(self.known.due()).min()
    }

    /// The next datagram to send.
    pub(super) fn poll_transmit(&mut self) -> Option<Transmit> {
        self.transmits.pop_front()
    }

    /// The next event for the node.
    pub(super) fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Sends a goodbye on all segments on which this node was announced.
    pub(super) fn goodbye(&mut self) {
        let announced = self.segments.iter().filter(|state| state.last_answer_at.is_some());
        for segment in announced.map(|state| state.segment).collect::<Vec<_>>() {
            let bytes = self.announcement(segment, |own| Announcement { ttl: 0, ..own }.multicast(false));
            self.transmit(segment, None, bytes);
        }
    }

    /// Restarts discovery on the segments of `ip`, after a listen address there was added or removed.
    fn on_listen_addr_changed(&mut self, ip: Option<IpAddr>, now: Instant) {
        let affected = self.subnets.iter().filter(|(_, subnet)| Some(subnet.ip) == ip);
        for index in affected.map(|(index, _)| *index).collect::<Vec<_>>() {
            self.restart(Segment { index, v6: ip.is_some_and(|ip| ip.is_ipv6()) }, now);
        }
    }

    fn on_query(&mut self, segment: Segment, from: SocketAddr, query: &Query, now: Instant) {
        let delay = self.random_delay();
        let jitter = self.random.f64();
        // No answer is needed if the query lists this node with at least half of its lifetime left (RFC 6762,
        // section 7.1).
        let is_fresh = |ttl: u32| u64::from(ttl) * 2 >= limits::MDNS_TTL.as_secs();
        let is_known = query.known.iter().any(|(name, ttl)| *name == self.name && is_fresh(*ttl));
        let Some(state) = self.state(segment) else { return };
        // If another node asks for all peers, this node receives the answers too (section 7.3), so it skips
        // its own next query. A query that arrives just after this node's own is taken to be that one.
        let is_from_other_node =
            state.last_query_at.is_none_or(|last_query_at| last_query_at + limits::MDNS_QUERY_FIRST <= now);
        let asks_for_all_peers = query.asks_for_peers && query.known.is_empty();
        if is_from_other_node && asks_for_all_peers && state.query_interval >= limits::MDNS_QUERY_SHARED {
            state.schedule_next_query(now, jitter);
        }
        if is_known && !query.asks_for_services {
            return;
        }
        state.is_services_answer_due |= query.asks_for_services;
        state.schedule_answer(now, delay);
        // A query from another port comes from a resolver that does not listen on 5353 (section 6.7), or from upstream
        // libp2p, which does listen there, but not on the query's port. So the multicast answer is sent in any case.
        if from.port() != PORT && state.legacy_answers.take(now) {
            let bytes = self.announcement(segment, |own| own.legacy(query));
            self.transmit(segment, Some(from), bytes);
        }
    }

    fn on_answer(&mut self, segment: Segment, source: IpAddr, answer: PeerAnswer, now: Instant) {
        let PeerAnswer { peer, mut addrs, ttl } = answer;
        addrs.retain(|addr| {
            let ip = subnet::dialable_ip(addr);
            ip.is_some_and(|ip| self.is_on_link(segment.index, ip)) && !self.listen_addrs.contains(addr)
        });
        if addrs.len() > limits::MDNS_PEER_ADDRESSES {
            logs::debug!("only {} addresses of {peer} on this link are used", limits::MDNS_PEER_ADDRESSES);
            addrs.truncate(limits::MDNS_PEER_ADDRESSES);
        }
        let new_peers = &mut self.sources.of(source, now).new_peers;
        self.known.apply(Update { peer, addrs, ttl, segment, source }, new_peers, now, &mut self.events);
    }

    fn answer_if_due(&mut self, segment: Segment, now: Instant) {
        let Some(state) = self.state(segment) else { return };
        if state.answer_due.is_none_or(|due| due > now) {
            return;
        }
        state.answer_due = None;
        let with_services = std::mem::take(&mut state.is_services_answer_due);
        let bytes = self.announcement(segment, |own| own.multicast(with_services));
        if !bytes.is_empty()
            && let Some(state) = self.state(segment)
        {
            state.last_answer_at = Some(now);
        }
        self.transmit(segment, None, bytes);
    }

    /// This node's announcement on a segment: its listen addresses of that interface and family, no others.
    ///
    /// Those of the other family are announced on their own segment. Upstream libp2p would combine the port of such an
    /// address with the source address of the datagram.
    fn announcement(&self, segment: Segment, write: impl FnOnce(Announcement<'_>) -> Vec<u8>) -> Vec<u8> {
        let is_here = |ip: IpAddr| {
            ip.is_ipv6() == segment.v6
                && self.subnets_of(segment.index).any(|subnet| subnet.ip == ip && subnet.has_others())
        };
        let fits = |addr: &&Multiaddr| subnet::listening_ip(addr).is_some_and(is_here);
        let addrs: Vec<Multiaddr> = self.listen_addrs.iter().filter(fits).cloned().collect();
        let ttl = limits::MDNS_TTL.as_secs() as u32;
        write(Announcement { name: &self.name, peer: self.peer, addrs: &addrs, ttl })
    }

    fn is_on_link(&self, index: u32, ip: IpAddr) -> bool {
        self.subnets_of(index).any(|subnet| subnet.contains(ip))
    }

    /// The networks of an interface.
    fn subnets_of(&self, index: u32) -> impl Iterator<Item = Subnet> {
        self.subnets.iter().filter(move |(other, _)| *other == index).map(|(_, subnet)| *subnet)
    }

    fn state(&mut self, segment: Segment) -> Option<&mut SegmentState> {
        self.segments.iter_mut().find(|state| state.segment == segment)
    }

    fn transmit(&mut self, segment: Segment, to: Option<SocketAddr>, bytes: Vec<u8>) {
        if !bytes.is_empty() && self.transmits.len() < limits::MDNS_TRANSMITS {
            self.transmits.push_back(Transmit { segment, to, bytes });
        }
    }

    /// Returns a random delay for a query or an answer, so that nodes do not all send at once.
    fn random_delay(&mut self) -> Duration {
        let [least, most] = limits::MDNS_DELAY;
        least + (most - least).mul_f64(self.random.f64())
    }

    #[cfg(test)]
    fn sizes(&self) -> (usize, usize, usize, usize) {
        let (peers, addrs) = self.known.sizes();
        (peers, addrs, self.sources.len(), self.transmits.len())
    }
}

impl SegmentState {
    fn new(segment: Segment, now: Instant) -> Self {
        SegmentState {
            segment,
            query_due: now,
            query_interval: limits::MDNS_QUERY_FIRST,
            last_query_at: None,
            answer_due: None,
            last_answer_at: None,
            is_services_answer_due: false,
            legacy_answers: RateLimit::new(limits::MDNS_LEGACY_BURST, limits::MDNS_LEGACY_PACE),
        }
    }

    /// Schedules the next query after the current interval, and increases the interval. The random part keeps nodes
    /// that started together from sending at the same time.
    fn schedule_next_query(&mut self, now: Instant, jitter: f64) {
        self.query_due = now + self.query_interval.mul_f64(1.0 + 0.1 * jitter);
        self.query_interval = (self.query_interval * limits::MDNS_QUERY_GROWTH).min(limits::MDNS_QUERY_MOST);
    }

    /// Schedules an answer, unless one is scheduled already.
    fn schedule_answer(&mut self, now: Instant, delay: Duration) {
        let earliest =
            self.last_answer_at.map_or(now, |last_answer_at| last_answer_at + limits::MDNS_ANSWER_PACE);
        self.answer_due.get_or_insert(earliest.max(now + delay));
    }
}
