//! The cache of peers learnt from mDNS announcements. It is limited in size, and its records expire.

use std::{
    net::IpAddr,
    time::{Duration, Instant},
};

use libp2p::{Multiaddr, PeerId};
use warren_base::logs;

use super::{Segment, rate::RateLimit};
use crate::discovery::{limits, mdns::Event};

/// The share of a record's lifetime after which a query asks for it again, so that it is renewed in time.
const REQUERY_SHARE: f64 = 0.9;

/// All peers whose announcements have not expired. They are few, and announcements are rare: lists are fast enough, and
/// each kind of map would add some kB to the program.
#[derive(Debug, Default)]
pub(super) struct Known {
    peers: Vec<LanPeer>,
    /// When the first record expires or has to be queried again.
    due: Option<Instant>,
}

#[derive(Debug)]
struct LanPeer {
    id: PeerId,
    /// The source of the latest announcement.
    source: IpAddr,
    addrs: Vec<CachedAddress>,
}

/// An address and its lifetime.
#[derive(Debug)]
struct CachedAddress {
    addr: Multiaddr,
    segment: Segment,
    expires: Instant,
    /// When to query for it again, unless it is announced before.
    requery_at: Option<Instant>,
}

/// An announcement, with only its valid addresses.
pub(super) struct Update {
    pub(super) peer: PeerId,
    pub(super) addrs: Vec<Multiaddr>,
    /// The lifetime in seconds. 0 is a goodbye, by which the peer withdraws these addresses.
    pub(super) ttl: u32,
    pub(super) segment: Segment,
    pub(super) source: IpAddr,
}

impl Known {
    /// When to call [`Self::expire`].
    pub(super) fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Stores an announcement. `new_peers` limits how often its source may introduce a new peer or new
    /// addresses.
    pub(super) fn apply(
        &mut self,
        update: Update,
        new_peers: &mut RateLimit,
        now: Instant,
        events: &mut impl Extend<Event>,
    ) {
        if update.ttl == 0 {
            self.goodbye(&update, now);
        } else if let Some(at) = self.position(update.peer) {
            events.extend(self.peers[at].apply(update, false, new_peers, now));
        } else if !update.addrs.is_empty() && new_peers.take(now) && self.make_space(update.source, events) {
            let mut peer = LanPeer { id: update.peer, source: update.source, addrs: Vec::new() };
            events.extend(peer.apply(update, true, new_peers, now));
            self.peers.push(peer);
        } else if !update.addrs.is_empty() {
            logs::debug!("ignored {}: too many peers are announced", update.peer);
        }
        self.update_due();
    }

    fn position(&self, id: PeerId) -> Option<usize> {
        self.peers.iter().position(|peer| peer.id == id)
    }

    /// Lets the addresses in a goodbye expire soon. The peer may be restarting, so it is not removed at once
    /// (RFC 6762, section 10.1).
    fn goodbye(&mut self, update: &Update, now: Instant) {
        let Some(at) = self.position(update.peer) else { return };
        for record in self.peers[at].addrs.iter_mut().filter(|record| update.addrs.contains(&record.addr)) {
            record.expires = record.expires.min(now + limits::MDNS_ANSWER_PACE);
            record.requery_at = None;
        }
    }

    /// Whether there is space for one more peer from `source`. The source with the most peers gives up its
    /// oldest one for a source with fewer, so that a flood from some sources leaves space for the peers of
    /// others.
    fn make_space(&mut self, source: IpAddr, events: &mut impl Extend<Event>) -> bool {
        let count = |source: IpAddr| self.peers.iter().filter(|peer| peer.source == source).count();
        let of_this_source = count(source);
        if of_this_source >= limits::MDNS_PEERS_PER_SOURCE {
            return false;
        }
        if self.peers.len() < limits::MDNS_PEERS {
            return true;
        }
        let busiest_source = self.peers.iter().map(|peer| peer.source).max_by_key(|source| count(*source));
        let Some(busiest_source) = busiest_source.filter(|ip| count(*ip) > of_this_source + 1) else {
            return false;
        };
        let of_busiest_source =
            self.peers.iter().enumerate().filter(|(_, peer)| peer.source == busiest_source);
        let Some((oldest, _)) = of_busiest_source.min_by_key(|(_, peer)| peer.expires()) else {
            return false;
        };
        events.extend([Event::Gone { peer: self.peers.swap_remove(oldest).id }]);
        true
    }

    /// Removes expired records. Returns the segments of records that expire soon, where a query may help.
    pub(super) fn expire(&mut self, now: Instant, events: &mut impl Extend<Event>) -> Vec<Segment> {
        let mut to_requery = Vec::new();
        if self.due.is_none_or(|due| due > now) {
            return to_requery;
        }
        for record in self.peers.iter_mut().flat_map(|peer| &mut peer.addrs) {
            if record.requery_at.is_some_and(|at| at <= now) {
                record.requery_at = None;
                to_requery.push(record.segment);
            }
        }
        self.retain(|record| record.expires > now, events);
        to_requery
    }

    /// Removes the records of a segment that no longer exists.
    pub(super) fn leave(&mut self, segment: Segment, events: &mut impl Extend<Event>) {
        self.retain(|record| record.segment != segment, events);
    }

    fn retain(&mut self, keep: impl Fn(&CachedAddress) -> bool, events: &mut impl Extend<Event>) {
        self.peers.retain_mut(|peer| {
            peer.addrs.retain(&keep);
            if peer.addrs.is_empty() {
                events.extend([Event::Gone { peer: peer.id }]);
            }
            !peer.addrs.is_empty()
        });
        self.update_due();
    }

    fn update_due(&mut self) {
        let records = self.peers.iter().flat_map(|peer| &peer.addrs);
        let due =
            |record: &CachedAddress| record.requery_at.map_or(record.expires, |at| at.min(record.expires));
        self.due = records.map(due).min();
    }

    #[cfg(test)]
    pub(super) fn sizes(&self) -> (usize, usize) {
        let most = self.peers.iter().map(|peer| peer.addrs.len()).max().unwrap_or_default();
        (self.peers.len(), most)
    }
}

impl LanPeer {
    /// Stores the addresses of an announcement. Returns an event if any are new. `is_new` says that the peer
    /// itself is new, in which case the caller has already taken a token from `new_peers`.
    fn apply(
        &mut self,
        update: Update,
        is_new: bool,
        new_peers: &mut RateLimit,
        now: Instant,
    ) -> Option<Event> {
        let ttl = Duration::from_secs(update.ttl.into()).clamp(limits::MDNS_TTL_LEAST, limits::MDNS_TTL_MOST);
        self.source = update.source;
        let mut has_new_addrs = is_new;
        // All new addresses of one announcement take only one token, since they are dialled together.
        // `is_allowed` is `None` until that token was requested.
        let mut is_allowed = is_new.then_some(true);
        for addr in update.addrs {
            let known = self.addrs.iter().position(|record| record.addr == addr);
            if let Some(at) = known {
                self.addrs.swap_remove(at);
            } else if *is_allowed.get_or_insert_with(|| new_peers.take(now)) {
                self.make_space();
                has_new_addrs = true;
            } else {
                continue;
            }
            let expires = now + ttl;
            let requery_at = Some(now + ttl.mul_f64(REQUERY_SHARE));
            self.addrs.push(CachedAddress { addr, segment: update.segment, expires, requery_at });
        }
        has_new_addrs.then(|| Event::Found {
            peer: self.id,
            addrs: self.addrs.iter().map(|record| record.addr.clone()).collect(),
        })
    }

    fn expires(&self) -> Option<Instant> {
        self.addrs.iter().map(|record| record.expires).max()
    }

    /// If the list is full, removes the address that expires first.
    fn make_space(&mut self) {
        let first = self.addrs.iter().enumerate().min_by_key(|(_, record)| record.expires).map(|(at, _)| at);
        if let Some(first) = first
            && self.addrs.len() >= limits::MDNS_PEER_ADDRESSES
        {
            self.addrs.swap_remove(first);
        }
    }
}
