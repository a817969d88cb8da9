//! Resolves the DNS names in `--external` and publishes their IP addresses.
//!
//! Peers never dial a name that another peer reports (see [`scope`]). A node therefore resolves its own names
//! periodically, and publishes their public addresses in addition to the names.

use std::{
    task::{Context, Poll},
    time::Duration,
};

use futures::{FutureExt, future::BoxFuture};
use libp2p::Multiaddr;
use warren_base::delay::Delay;

use super::{scope, transport::dns};

/// Interval between the lookups of a name. Records of dynamic DNS last about this long.
const REFRESH: Duration = Duration::from_secs(60);

/// Maximum number of addresses published for one name: enough for both IP families, or both transports of a
/// `/dnsaddr`. An announcement has room for only a few.
const ADDRESSES_PER_NAME: usize = 2;

/// The names of this node, and the addresses that it publishes for them.
#[derive(Default)]
pub struct ExternalNames {
    names: Vec<Name>,
    /// The entries of `--external` without a name, which stay published whatever the names resolve to.
    fixed: Vec<Multiaddr>,
    published: Vec<Multiaddr>,
}

struct Name {
    addr: Multiaddr,
    /// The public addresses from the latest successful lookup.
    found: Vec<Multiaddr>,
    /// The next lookup, including the wait for it.
    lookup: BoxFuture<'static, Option<Vec<Multiaddr>>>,
}

/// A change of the external addresses of this node.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Publish(Multiaddr),
    Withdraw(Multiaddr),
}

impl ExternalNames {
    /// Schedules a lookup for each name in `external`. Addresses for browsers are skipped, since a browser
    /// needs the name to check the certificate.
    pub fn new(external: &[Multiaddr]) -> Self {
        let mut this = Self::default();
        for addr in external.iter().filter(|addr| !scope::is_for_browsers(addr)) {
            if scope::has_name(addr) {
                let lookup = look_up(addr.clone(), Duration::ZERO);
                this.names.push(Name { addr: addr.clone(), found: Vec::new(), lookup });
            } else {
                this.fixed.push(addr.clone());
            }
        }
        this
    }

    /// Whether an address is published because a name resolves to it.
    pub fn has(&self, addr: &Multiaddr) -> bool {
        self.published.contains(addr)
    }

    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Change> {
        for name in &mut self.names {
            while let Poll::Ready(result) = name.lookup.poll_unpin(cx) {
                name.lookup = look_up(name.addr.clone(), REFRESH);
                name.on_lookup(result);
            }
        }
        self.next_change().map_or(Poll::Pending, Poll::Ready)
    }

    fn next_change(&mut self) -> Option<Change> {
        let found = || self.names.iter().flat_map(|name| &name.found);
        if let Some(at) = self.published.iter().position(|old| found().all(|addr| addr != old)) {
            return Some(Change::Withdraw(self.published.remove(at)));
        }
        let new = found().find(|addr| !self.published.contains(addr) && !self.fixed.contains(addr))?.clone();
        self.published.push(new.clone());
        Some(Change::Publish(new))
    }
}

impl Name {
    /// Stores the result of a lookup. A failure keeps the earlier addresses, since they may still work while
    /// the name server is down.
    fn on_lookup(&mut self, result: Option<Vec<Multiaddr>>) {
        let Some(mut addrs) = result else { return };
        // A router that cannot forward from inside to its own public address (no hairpinning) resolves the
        // name to a private address. Drop that: the node already announces it as a listen address.
        addrs.retain(|addr| scope::ip_of(addr).is_some_and(scope::is_public));
        for addr in &mut addrs {
            if scope::peer_of(addr).is_some() {
                addr.pop();
            }
        }
        addrs.retain(scope::is_transport_address);
        // Sort the addresses of the previous lookup first. Name servers rotate their records, which must not
        // change which addresses are kept.
        addrs.sort_by_key(|addr| !self.found.contains(addr));
        addrs.truncate(ADDRESSES_PER_NAME);
        self.found = addrs;
    }
}

fn look_up(addr: Multiaddr, delay: Duration) -> BoxFuture<'static, Option<Vec<Multiaddr>>> {
    Box::pin(async move {
        Delay::new(delay).await;
        dns::resolve(addr, Default::default()).await.ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::addr;

    fn at(ip: &str) -> Multiaddr {
        addr(&format!("/ip4/{ip}/tcp/1"))
    }

    fn changes(names: &mut ExternalNames, ips: Option<&[&str]>) -> Vec<Change> {
        names.names[0].on_lookup(ips.map(|ips| ips.iter().copied().map(at).collect()));
        std::iter::from_fn(|| names.next_change()).collect()
    }

    #[test]
    fn the_published_addresses_follow_the_record() {
        let mut names = ExternalNames::new(&[addr("/dns4/home.invalid/tcp/1"), at("192.0.2.9")]);
        let first = changes(&mut names, Some(&["192.168.1.2", "192.0.2.1"]));
        assert_eq!(first, [Change::Publish(at("192.0.2.1"))]);
        assert_eq!(changes(&mut names, None), [], "the name server is down");
        let moved = changes(&mut names, Some(&["192.0.2.2", "192.0.2.9"]));
        assert_eq!(moved, [Change::Withdraw(at("192.0.2.1")), Change::Publish(at("192.0.2.2"))]);
        assert_eq!(changes(&mut names, Some(&["192.0.2.3", "192.0.2.9", "192.0.2.2"])), [], "rotated");
        assert_eq!(changes(&mut names, Some(&["10.0.0.1"])), [Change::Withdraw(at("192.0.2.2"))]);
    }
}
