//! The lookups of the local names to which a peer opens channels. Channels to one name share a lookup, because
//! a browser opens many at once.

use std::{
    net::IpAddr,
    task::{Context, Poll},
    time::{Duration, Instant},
};

use futures::{FutureExt, future::BoxFuture};

use crate::{base::timeout::timeout, net::transport::dns};

/// Maximum number of names of one tunnel that are being looked up or remembered. Each running lookup needs a
/// thread and sockets. Channels to further names wait.
const NAMES: usize = 16;

/// Timeout for a lookup. A router answers for its own devices at once, and names that it passes on to a dead server
/// must not hold up the others.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a result is reused. It is short, because DHCP may give the address to another device.
const REUSE_TIME: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Lookups(Vec<Lookup>);

struct Lookup {
    name: String,
    state: State,
}

enum State {
    Running(BoxFuture<'static, Vec<IpAddr>>),
    Done { addresses: Vec<IpAddr>, at: Instant },
}

impl Lookups {
    /// Advances all lookups, including those whose channels are gone, and forgets old results.
    pub(super) fn poll(&mut self, now: Instant, cx: &mut Context<'_>) {
        self.0.retain_mut(|lookup| match &mut lookup.state {
            State::Running(running) => {
                if let Poll::Ready(addresses) = running.poll_unpin(cx) {
                    lookup.state = State::Done { addresses, at: now };
                    // In the next turn, a channel that waits for a free entry may take this one.
                    cx.waker().wake_by_ref();
                }
                true
            }
            State::Done { at, .. } => now < *at + REUSE_TIME,
        });
    }

    /// Returns the addresses of a name, IPv4 first, or an empty list if it has none. Starts the lookup if
    /// necessary.
    pub(super) fn addresses(&mut self, name: &str, now: Instant, cx: &Context<'_>) -> Poll<Vec<IpAddr>> {
        match self.0.iter().find(|lookup| lookup.name == name).map(|lookup| &lookup.state) {
            Some(State::Done { addresses, .. }) => return Poll::Ready(addresses.clone()),
            Some(State::Running(_)) => return Poll::Pending,
            None => {}
        }
        if self.0.len() == NAMES {
            // A result of this very turn is kept, because its channels may not have read it yet.
            self.0.retain(|lookup| !matches!(lookup.state, State::Done { at, .. } if at < now));
        }
        if self.0.len() < NAMES {
            self.0.push(Lookup { name: name.into(), state: State::Running(look_up(name.into()).boxed()) });
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }
}

async fn look_up(name: String) -> Vec<IpAddr> {
    let found = timeout(LOOKUP_TIMEOUT, dns::addresses(&name, Default::default())).await;
    let mut addresses = found.and_then(Result::ok).unwrap_or_default();
    // Many devices in a home have an IPv6 address, but listen only on IPv4.
    let ipv6: Vec<IpAddr> = addresses.extract_if(.., |ip| ip.is_ipv6()).collect();
    addresses.extend(ipv6);
    addresses
}
