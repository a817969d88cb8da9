//! Rate limits for received mDNS datagrams, in total and for each source address.

use std::{
    net::{IpAddr, Ipv4Addr},
    time::{Duration, Instant},
};

use warren_base::rate_limit::{Bucket, Rate};

use crate::discovery::limits;

/// A token bucket.
#[derive(Debug)]
pub(in super::super) struct RateLimit {
    rate: Rate,
    bucket: Option<Bucket>,
}

impl RateLimit {
    pub(in super::super) fn new(burst: u32, interval: Duration) -> Self {
        RateLimit { rate: Rate { burst, interval }, bucket: None }
    }

    /// Whether an event is allowed now; if so, it is counted.
    pub(in super::super) fn take(&mut self, now: Instant) -> bool {
        self.rate.admit(&mut self.bucket, now)
    }
}

/// The rate limits of one source of datagrams.
#[derive(Debug)]
pub(super) struct SourceLimits {
    source: IpAddr,
    pub(super) datagrams: RateLimit,
    /// Limits the peers and addresses that were not known before.
    pub(super) new_peers: RateLimit,
    last_seen: Instant,
}

impl SourceLimits {
    fn new(source: IpAddr, now: Instant) -> Self {
        SourceLimits {
            source,
            datagrams: RateLimit::new(limits::MDNS_SOURCE_BURST, limits::MDNS_SOURCE_PACE),
            new_peers: RateLimit::new(limits::MDNS_NEW_BURST, limits::MDNS_NEW_PACE),
            last_seen: now,
        }
    }
}

/// The rate limits of recent sources, so that a source that floods the link is ignored, but others are not.
#[derive(Debug)]
pub(super) struct Sources {
    entries: Vec<SourceLimits>,
    /// Shared by all sources without a slot of their own: a flood with many forged addresses ends up here.
    shared: SourceLimits,
}

impl Sources {
    pub(super) fn new(now: Instant) -> Self {
        Sources { entries: Vec::new(), shared: SourceLimits::new(Ipv4Addr::UNSPECIFIED.into(), now) }
    }

    /// Returns the limits of `source`, or the shared ones if the table is full.
    pub(super) fn of(&mut self, source: IpAddr, now: Instant) -> &mut SourceLimits {
        let known = self.entries.iter().position(|entry| entry.source == source);
        let at = match known {
            Some(at) => at,
            None if self.make_space(now) => {
                self.entries.push(SourceLimits::new(source, now));
                self.entries.len() - 1
            }
            None => return &mut self.shared,
        };
        let entry = &mut self.entries[at];
        entry.last_seen = now;
        entry
    }

    fn make_space(&mut self, now: Instant) -> bool {
        if self.entries.len() >= limits::MDNS_SOURCES {
            self.entries.retain(|entry| now.duration_since(entry.last_seen) < limits::MDNS_SOURCE_SILENCE);
        }
        self.entries.len() < limits::MDNS_SOURCES
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_without_a_slot_share_one_limit() {
        let now = Instant::now();
        let mut sources = Sources::new(now);
        let ip = |n: u32| IpAddr::from(n.to_be_bytes());
        let read = (0..10_000).filter(|n| sources.of(ip(*n), now).datagrams.take(now)).count();
        assert_eq!(read, limits::MDNS_SOURCES + limits::MDNS_SOURCE_BURST as usize);
        assert_eq!(sources.len(), limits::MDNS_SOURCES);
        let later = now + limits::MDNS_SOURCE_SILENCE;
        sources.of(ip(77_777), later);
        assert_eq!(sources.len(), 1, "silent sources were removed");
    }
}
