//! The address book's record of one peer: its addresses and the back-off of its dials.

use std::time::{Duration, Instant};

use libp2p::{Multiaddr, PeerId};
use warren_base::backoff::{self, Backoff};

use super::{Source, entry::AddressEntry};
use crate::{
    connections::limits,
    limits::REDIAL_FIRST,
    scope::{Networks, Prefix},
};

/// Delay between dials after [`limits::BOOK_TRIES`] failures, if the peer will dial this node when it returns or the
/// link is metered.
const BOOK_REDIAL_ABSENT: Duration = Duration::from_secs(2 * 60 * 60);

/// Absence after which a peer counts as long gone. The book keeps only [`limits::SAVED_PEERS`] such peers. It is
/// longer than a weekend.
pub(super) const BOOK_AGE: Duration = Duration::from_secs(3 * 24 * 60 * 60);

/// Back-off between failed dials.
const REDIAL: Backoff = Backoff { first: REDIAL_FIRST, most: limits::BOOK_REDIAL_MOST };

/// The record of a peer. It has an address, or is connected, or its dials have failed so that its delay has to be
/// remembered.
#[derive(Debug)]
pub(super) struct KnownPeer {
    /// At most [`limits::BOOK_ADDRESSES`].
    pub(super) entries: Vec<AddressEntry>,
    state: DialState,
    /// The delay before the next dial, if this one fails.
    delay: Duration,
    /// When the last dial failed.
    failed: Option<Instant>,
    /// Failed dials since the latest successful one.
    pub(super) failures: u32,
    /// When this node last learnt a new address that is not hearsay; at first, when the record was created.
    pub(super) latest_news: Instant,
    /// When its last connection ended; at first, when the record was created.
    left: Instant,
    /// Whether the peer has shared a topic with this node.
    pub(super) is_member: bool,
    /// Whether the peer looks for members at a relay that this node uses, and so will find this node when it
    /// returns.
    pub(super) calls_back: bool,
    /// Number of starts of this node since the peer was last connected.
    pub(super) missed: u32,
    /// The boot ID that the peer has last reported.
    boot_id: Option<u32>,
}

#[derive(Debug, PartialEq)]
enum DialState {
    /// The peer may be dialled from this time on.
    Waiting(Instant),
    Dialing,
    /// Connected since this time.
    Connected(Instant),
}

impl KnownPeer {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            entries: Vec::new(),
            state: DialState::Waiting(now),
            delay: REDIAL.first,
            failed: None,
            failures: 0,
            latest_news: now,
            left: now,
            is_member: false,
            calls_back: false,
            missed: 0,
            boot_id: None,
        }
    }

    /// When the peer may be dialled. `None` while it is connected, being dialled, or without an address that may be
    /// dialled.
    pub(super) fn next_due(&self, networks: &Networks) -> Option<Instant> {
        match self.state {
            DialState::Waiting(at) => self.entries.iter().any(|entry| entry.may_dial(networks)).then_some(at),
            DialState::Dialing | DialState::Connected(_) => None,
        }
    }

    pub(super) fn dialing(&mut self) {
        if !matches!(self.state, DialState::Connected(_)) {
            self.state = DialState::Dialing;
        }
    }

    /// Records a connection. The first one sets the time since which the peer is connected.
    pub(super) fn connected(&mut self, now: Instant) {
        if !matches!(self.state, DialState::Connected(_)) {
            self.state = DialState::Connected(now);
        }
        self.failures = 0;
        self.missed = 0;
    }

    /// Records the peer's boot ID. Returns whether the peer has restarted, which resets the back-off.
    pub(super) fn set_boot_id(&mut self, boot_id: u32) -> bool {
        let has_restarted = self.boot_id.replace(boot_id).is_some_and(|former| former != boot_id);
        if has_restarted {
            self.delay = REDIAL.first;
        }
        has_restarted
    }

    /// Records that the last connection has closed. The back-off is reset if the connection lasted long
    /// enough.
    pub(super) fn disconnected(&mut self, now: Instant, jitter: f64) {
        if let DialState::Connected(since) = self.state {
            if now.saturating_duration_since(since) >= limits::REDIAL_SETTLED {
                self.delay = REDIAL.first;
            }
            self.left = now;
            self.back_off(now, jitter);
        }
    }

    /// Records a failed dial. Returns the delay before the next one, or `None` if the peer is connected
    /// anyway.
    pub(super) fn failed(&mut self, now: Instant, jitter: f64) -> Option<Duration> {
        if matches!(self.state, DialState::Connected(_)) {
            return None;
        }
        self.failed = Some(now);
        self.failures = self.failures.saturating_add(1);
        Some(self.back_off(now, jitter))
    }

    /// Sets the next delay to `BOOK_REDIAL_ABSENT` if `BOOK_TRIES` dials have failed, which takes minutes.
    pub(super) fn slow_down(&mut self) {
        if self.failures >= limits::BOOK_TRIES {
            self.delay = BOOK_REDIAL_ABSENT;
        }
    }

    /// Ends the long delay set by [`Self::slow_down`], and resets the failure count to one.
    pub(super) fn hurry(&mut self, now: Instant) {
        if let DialState::Waiting(at) = &mut self.state
            && self.failures >= limits::BOOK_TRIES
        {
            *at = now.min(*at);
            self.failures = 1;
        }
    }

    pub(super) fn end_back_off(&mut self, now: Instant) {
        if let DialState::Waiting(at) = &mut self.state {
            *at = now.min(*at);
        }
    }

    /// Whether the record contains nothing to remember.
    pub(super) fn is_forgettable(&self) -> bool {
        self.entries.is_empty() && !matches!(self.state, DialState::Connected(_)) && self.failures == 0
    }

    /// Adds an address. In a full table it replaces a worse one, if there is any.
    pub(super) fn learn(&mut self, addr: Multiaddr, source: Source, now: Instant) {
        if let Some(entry) = self.entries.iter_mut().find(|entry| entry.addr == addr) {
            entry.sources.add(source);
            return;
        }
        let new = AddressEntry::new(addr, source, now);
        let is_hearsay = new.is_hearsay();
        let hearsay_count = self.entries.iter().filter(|entry| entry.is_hearsay()).count();
        let exceeds_hearsay_quota = is_hearsay && hearsay_count >= limits::BOOK_THIRD_PARTY_ADDRESSES;
        if self.entries.len() >= limits::BOOK_ADDRESSES || exceeds_hearsay_quota {
            let replaceable = self.entries.iter().enumerate().filter(|(_, entry)| entry.is_replaced_by(&new));
            let Some((worst, _)) = replaceable.min_by_key(|(_, entry)| entry.retention_key()) else { return };
            self.entries.swap_remove(worst);
        }
        self.entries.push(new);
        if !is_hearsay {
            self.latest_news = now;
        }
        // The operator expects a dial soon, and a dial in the local network costs little.
        if let DialState::Waiting(at) = &mut self.state
            && matches!(source, Source::Operator | Source::Mdns)
        {
            let soon = self.failed.map_or(now, |failed| now.max(failed + limits::BOOK_REDIAL_LEAST));
            *at = soon.min(*at);
        }
    }

    /// Limits the number of addresses at which the peer has been reached. Those reached the longest ago lose
    /// that status, and are forgotten unless another source reports them. Otherwise, a peer that moves often
    /// would have no space for new addresses.
    fn limit_reached(&mut self) {
        while self.entries.iter().filter(|entry| entry.has_been_reached()).count()
            > limits::BOOK_REACHED_ADDRESSES
        {
            let reached = self.entries.iter_mut().filter(|entry| entry.has_been_reached());
            let Some(oldest) = reached.min_by_key(|entry| entry.retention_key()) else { return };
            oldest.sources.remove(Source::Saved);
            oldest.sources.remove(Source::Dialled);
            self.entries.retain(|entry| !entry.sources.is_empty());
        }
    }

    /// Withdraws the report of `source` for the addresses for which `is_withdrawn` is true.
    pub(super) fn retract(&mut self, source: Source, is_withdrawn: impl Fn(&Multiaddr) -> bool) {
        self.entries.retain_mut(|entry| {
            if is_withdrawn(&entry.addr) {
                entry.sources.remove(source);
            }
            !entry.sources.is_empty()
        });
    }

    /// Records that a dial reached the peer at `addr`. A new address is added only if `may_add` is set.
    pub(super) fn reached(&mut self, addr: Multiaddr, may_add: bool, now: Instant) {
        if may_add {
            self.learn(addr.clone(), Source::Dialled, now);
        }
        if let Some(entry) = self.entries.iter_mut().find(|entry| entry.addr == addr) {
            entry.reached = Some(now);
            entry.failures = 0;
        }
        self.limit_reached();
    }

    /// Counts a failed dial of `addr`, and forgets the address after too many failures unless it has worked
    /// before or comes from the operator.
    pub(super) fn on_address_failed(&mut self, addr: &Multiaddr) {
        self.entries.retain_mut(|entry| {
            if entry.addr == *addr {
                entry.failures = entry.failures.saturating_add(1);
            }
            entry.failures < limits::BOOK_TRIES || entry.has_worked()
        });
    }

    /// Waits for the current delay without doubling it, because this node could not start the dial.
    pub(super) fn postpone(&mut self, now: Instant) {
        if !matches!(self.state, DialState::Connected(_)) {
            self.state = DialState::Waiting(now + self.delay);
        }
    }

    /// Backs off for the current delay, shortened by up to half as the random `jitter` says, and doubles the
    /// next one.
    pub(super) fn back_off(&mut self, now: Instant, jitter: f64) -> Duration {
        let delay = backoff::shorten(REDIAL.advance(&mut self.delay), 0.5, jitter);
        self.state = DialState::Waiting(now + delay);
        delay
    }

    /// The addresses that may be dialled, best first.
    pub(super) fn dialable_entries(&self, networks: &Networks) -> Vec<&AddressEntry> {
        self.ranked(&|entry| entry.may_dial(networks))
    }

    /// Returns the addresses for which `is_wanted` is true, in the order in which they are dialled.
    fn ranked(&self, is_wanted: &dyn Fn(&AddressEntry) -> bool) -> Vec<&AddressEntry> {
        let mut entries: Vec<_> = self.entries.iter().filter(|entry| is_wanted(entry)).collect();
        entries.sort_by_key(|entry| entry.dial_order());
        entries
    }

    /// The most credible source of any of its addresses.
    pub(super) fn best_source(&self) -> Option<Source> {
        self.entries.iter().filter_map(|entry| entry.sources.best()).max()
    }

    /// Returns the IPv4 /24 or IPv6 /48 that contains all addresses of the peer. The owner of that network
    /// may have invented the peer. Returns `None` if the addresses are in several networks, in a network of
    /// this machine, or behind a relay.
    pub(super) fn owner(&self, networks: &Networks) -> Option<Prefix> {
        let (ip, owner) = self.entries.first()?.location?;
        let is_same = |entry: &AddressEntry| entry.location.is_some_and(|(_, other)| other == owner);
        (self.entries.iter().all(is_same) && !networks.is_on_link(ip)).then_some(owner)
    }

    /// Whether the record must not be evicted.
    pub(super) fn is_pinned(&self) -> bool {
        matches!(self.state, DialState::Connected(_) | DialState::Dialing)
    }

    /// Whether there has been neither a connection nor a new address for [`BOOK_AGE`]. Peers that the
    /// operator named never expire.
    pub(super) fn is_long_gone(&self, now: Instant) -> bool {
        now > self.left.max(self.latest_news) + BOOK_AGE
            && !self.is_pinned()
            && self.best_source() != Some(Source::Operator)
    }

    pub(super) fn last_reached(&self) -> Option<Instant> {
        self.entries.iter().filter_map(|entry| entry.reached).max()
    }

    pub(super) fn is_worth_saving(&self) -> bool {
        let has_been_reached = self.entries.iter().any(AddressEntry::has_been_reached);
        has_been_reached || (self.is_member && self.entries.iter().any(AddressEntry::is_worth_saving))
    }

    pub(super) fn saved_addrs(&self, peer: PeerId) -> Vec<Multiaddr> {
        let entries = self.ranked(&AddressEntry::is_worth_saving);
        let with_peer = |entry: &AddressEntry| entry.addr.clone().with_p2p(peer).ok();
        entries.into_iter().filter_map(with_peer).take(limits::SAVED_ADDRESSES).collect()
    }
}
