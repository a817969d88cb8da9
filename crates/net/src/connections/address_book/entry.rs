//! One address of a peer: its sources, and the results of dials.

use std::{cmp::Reverse, net::IpAddr, time::Instant};

use libp2p::Multiaddr;

use super::Source;
use crate::{
    connections::limits,
    scope::{self, Networks, Prefix},
};

/// An address of a peer.
#[derive(Debug)]
pub(super) struct AddressEntry {
    /// Without the peer ID at its end.
    pub(super) addr: Multiaddr,
    /// The sources of the address. An entry without any is removed.
    pub(super) sources: Sources,
    /// When this node last reached the peer at this address in this run.
    pub(super) reached: Option<Instant>,
    /// Number of failed dials since the last successful one.
    pub(super) failures: u32,
    learnt: Instant,
    /// The IP address, and its IPv4 /24 or IPv6 /48; `None` behind a relay. Stored because it is often
    /// needed.
    pub(super) location: Option<(IpAddr, Prefix)>,
}

/// The set of sources that report an address, as a bit mask. Each source can withdraw its report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Sources(u8);

impl Sources {
    pub(super) fn add(&mut self, source: Source) {
        self.0 |= bit(source);
    }

    pub(super) fn remove(&mut self, source: Source) {
        self.0 &= !bit(source);
    }

    pub(super) fn has(self, source: Source) -> bool {
        self.0 & bit(source) != 0
    }

    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns the most credible source.
    pub(super) fn best(self) -> Option<Source> {
        match u8::BITS - self.0.leading_zeros() {
            0 => None,
            1 => Some(Source::Dht),
            2 => Some(Source::Mdns),
            3 => Some(Source::Member),
            4 => Some(Source::Identify),
            5 => Some(Source::Saved),
            6 => Some(Source::Dialled),
            _ => Some(Source::Operator),
        }
    }
}

/// Returns the bit of a source. More credible sources have higher bits.
fn bit(source: Source) -> u8 {
    1 << source as u8
}

impl AddressEntry {
    pub(super) fn new(addr: Multiaddr, source: Source, now: Instant) -> Self {
        let mut sources = Sources::default();
        sources.add(source);
        let location = scope::ip_of(&addr).map(|ip| (ip, Prefix::of_owner(ip)));
        Self { addr, sources, reached: None, failures: 0, learnt: now, location }
    }

    /// Whether the address may be dialled. Addresses from the operator may be in any network, and names
    /// always come from the operator, in this run or an earlier one. All other addresses are checked even if
    /// they have worked, since this machine may have moved to another network.
    pub(super) fn may_dial(&self, networks: &Networks) -> bool {
        self.sources.has(Source::Operator)
            || scope::has_name(&self.addr)
            || networks.may_dial_peer(&self.addr)
    }

    /// Whether only third parties report the address.
    pub(super) fn is_hearsay(&self) -> bool {
        self.sources.best() <= Some(Source::Mdns)
    }

    /// Whether this node has reached the peer at this address, in this run or an earlier one.
    pub(super) fn has_been_reached(&self) -> bool {
        self.sources.has(Source::Dialled) || self.sources.has(Source::Saved)
    }

    /// Whether the address has been reached, or comes from the operator. Such an entry is kept after failed
    /// dials, since their cause may be this node's own uplink, or the peer's.
    pub(super) fn has_worked(&self) -> bool {
        self.has_been_reached() || self.sources.has(Source::Operator)
    }

    /// Whether to save the address of a peer that is worth saving: this node reached it, or the peer reported it
    /// itself.
    pub(super) fn is_worth_saving(&self) -> bool {
        let is_reported_by_peer = self.sources.has(Source::Identify) || self.sources.has(Source::Member);
        (self.has_been_reached() || is_reported_by_peer) && super::is_storable(&self.addr)
    }

    /// Returns the sort key for dialling; the lowest is dialled first. Credible addresses come first, then
    /// hearsay. Addresses with `BOOK_DEMOTE_AFTER` or more failures come even after hearsay, since a peer may
    /// have moved. Names precede IP addresses, so that they are among the few that are saved. If all else is
    /// equal, QUIC precedes TCP, as in the transport.
    pub(super) fn dial_order(&self) -> impl Ord + use<> {
        let is_in_doubt = self.failures >= limits::BOOK_DEMOTE_AFTER;
        let rank = match self.sources.best() {
            Some(Source::Operator | Source::Dialled) => 0,
            Some(Source::Identify | Source::Member | Source::Saved) => 1,
            Some(Source::Mdns | Source::Dht) | None => 2,
        };
        let is_quic = scope::is_quic(&self.addr);
        let is_relayed = scope::is_circuit(&self.addr);
        let newest_first = (Reverse(self.reached), Reverse(self.learnt));
        (is_in_doubt, rank, self.failures, is_relayed, !scope::has_name(&self.addr), newest_first, !is_quic)
    }

    /// Returns the sort key for replacement in a full table; the lowest is replaced first.
    pub(super) fn retention_key(&self) -> impl Ord + use<> {
        (self.credibility(), Reverse(self.failures), scope::has_name(&self.addr), self.reached, self.learnt)
    }

    /// Whether `new` may replace this entry in a full table. Hearsay does not replace hearsay without failures, so a
    /// flood of it changes nothing. What a peer reports now replaces what it reported before.
    pub(super) fn is_replaced_by(&self, new: &AddressEntry) -> bool {
        if new.is_hearsay() {
            self.is_hearsay() && self.failures > 0
        } else {
            self.credibility() <= new.credibility()
        }
    }

    /// Ranks the entry's best source, in ascending order: third parties, the peer, this node, the operator.
    fn credibility(&self) -> u8 {
        match self.sources.best() {
            None => 0,
            Some(Source::Dht | Source::Mdns) => 1,
            Some(Source::Member | Source::Identify) => 2,
            Some(Source::Saved | Source::Dialled) => 3,
            Some(Source::Operator) => 4,
        }
    }
}
