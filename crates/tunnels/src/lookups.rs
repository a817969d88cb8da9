//! The lookups of the names to which a peer opens channels, and of this machine's search domains. Channels to
//! one name share a lookup, because a browser opens many at once.

use std::{
    net::{IpAddr, Ipv4Addr},
    task::{Context, Poll},
    time::{Duration, Instant},
};

use futures::{FutureExt, future::BoxFuture};
use warren_base::{files, timeout::timeout};
#[cfg(feature = "mdns")]
use warren_net::internal::discovery::mdns::lookup as multicast;
use warren_net::internal::{scope::Prefix, transport::dns};

use crate::lan_service::host_name;

/// Maximum number of names of one tunnel that are being looked up or remembered. Each running lookup needs a
/// thread and sockets. Channels to further names wait.
const NAMES: usize = 16;

/// Timeout for a lookup. A router answers for its own devices at once, and names that it passes on to a dead server
/// must not hold up the others.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a result is reused. It is short, because DHCP may give the address to another device.
const REUSE_TIME: Duration = Duration::from_secs(2);

/// Maximum number of search domains that count as the home's. C libraries have used six.
const SEARCH_DOMAINS: usize = 8;

#[derive(Default)]
pub(crate) struct Lookups(Vec<Lookup>);

struct Lookup {
    /// The name of the host, or empty for the search domains.
    name: String,
    state: State,
}

enum State {
    Running(BoxFuture<'static, Found>),
    Done { found: Found, at: Instant },
}

/// The result of a lookup, which fills one of the fields.
#[derive(Default)]
struct Found {
    addresses: Vec<IpAddr>,
    domains: Vec<String>,
}

impl Lookups {
    /// Advances all lookups, including those whose channels are gone, and forgets old results.
    pub(crate) fn poll(&mut self, now: Instant, cx: &mut Context<'_>) {
        self.0.retain_mut(|lookup| match &mut lookup.state {
            State::Running(running) => {
                if let Poll::Ready(found) = running.poll_unpin(cx) {
                    lookup.state = State::Done { found, at: now };
                    // In the next turn, a channel that waits for a free entry may take this one.
                    cx.waker().wake_by_ref();
                }
                true
            }
            State::Done { at, .. } => now < *at + REUSE_TIME,
        });
    }

    /// Returns the addresses of a name, IPv4 first, or an empty list if it has none. `networks` are those in
    /// which the device is expected.
    pub(crate) fn addresses(
        &mut self,
        name: &str,
        networks: &[Prefix],
        now: Instant,
        cx: &Context<'_>,
    ) -> Poll<Vec<IpAddr>> {
        let start = || look_up(name.into(), networks.into()).boxed();
        self.find(name, &start, now, cx).map(|found| found.addresses.clone())
    }

    /// Returns the search domains of this machine.
    pub(crate) fn search_domains(&mut self, now: Instant, cx: &Context<'_>) -> Poll<Vec<String>> {
        self.find("", &|| read_search_domains().boxed(), now, cx).map(|found| found.domains.clone())
    }

    /// Returns the result of a lookup, which is started if necessary.
    fn find(
        &mut self,
        name: &str,
        start: &dyn Fn() -> BoxFuture<'static, Found>,
        now: Instant,
        cx: &Context<'_>,
    ) -> Poll<&Found> {
        if let Some(at) = self.0.iter().position(|lookup| lookup.name == name) {
            return match &self.0[at].state {
                State::Done { found, .. } => Poll::Ready(found),
                State::Running(_) => Poll::Pending,
            };
        }
        // The search domains have an entry beyond the limit, because a channel needs them together with a name.
        let count = |lookups: &[Lookup]| lookups.iter().filter(|lookup| !lookup.name.is_empty()).count();
        if count(&self.0) == NAMES {
            // A result of this very turn is kept, because its channels may not have read it yet.
            self.0.retain(|lookup| {
                lookup.name.is_empty() || !matches!(lookup.state, State::Done { at, .. } if at < now)
            });
        }
        if name.is_empty() || count(&self.0) < NAMES {
            self.0.push(Lookup { name: name.into(), state: State::Running(start()) });
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

async fn read_search_domains() -> Found {
    let written = dns::search_domains(Default::default()).await;
    let domains = written.iter().filter_map(|domain| host_name(domain).ok()).take(SEARCH_DOMAINS).collect();
    Found { domains, ..Found::default() }
}

async fn look_up(name: String, networks: Vec<Prefix>) -> Found {
    let mut addresses = by_dns_or_mdns(&name, &networks).await;
    // Neither the hosts file nor a name server need know this machine.
    let host = name.strip_suffix(".local").unwrap_or(&name);
    if addresses.is_empty() && files::host_name().is_some_and(|own| own.eq_ignore_ascii_case(host)) {
        addresses.push(Ipv4Addr::LOCALHOST.into());
    }
    // Many devices in a home have an IPv6 address, but listen only on IPv4.
    let ipv6: Vec<IpAddr> = addresses.extract_if(.., |ip| ip.is_ipv6()).collect();
    addresses.extend(ipv6);
    Found { addresses, ..Found::default() }
}

/// Looks a name up in the hosts file and in DNS. Multicast DNS is asked at the same time for a name in `local`,
/// which some homes also have in their name server.
async fn by_dns_or_mdns(name: &str, networks: &[Prefix]) -> Vec<IpAddr> {
    let unicast = async {
        let found = timeout(LOOKUP_TIMEOUT, dns::addresses(name, Default::default())).await;
        found.and_then(Result::ok).unwrap_or_default()
    };
    let unicast = unicast.boxed();
    if name.ends_with(".local") {
        let multicast = multicast::addresses(name, networks).boxed();
        let (mut found, other) = futures::future::select(unicast, multicast).await.into_inner();
        // Some providers answer every name with an address of their own.
        let is_expected =
            |ip: &IpAddr| ip.is_loopback() || networks.iter().any(|network| network.contains(*ip));
        if !found.iter().any(is_expected) {
            found.extend(other.await);
        }
        return found;
    }
    unicast.await
}

/// Stands in for multicast DNS in a build without it.
#[cfg(not(feature = "mdns"))]
mod multicast {
    pub(super) async fn addresses(_: &str, _: &[super::Prefix]) -> Vec<super::IpAddr> {
        Vec::new()
    }
}
