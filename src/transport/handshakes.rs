//! Inbound handshakes: what the transports and admission share about them.
//!
//! A handshake costs a signature, and some memory afterwards, so TCP and QUIC limit their common pace before it begins. And
//! the swarm has no way to end one, so each begins as [`Endable`]: admission
//! ends one of a network that has many when another network has none.

use std::{
    io,
    net::IpAddr,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll},
    time::Instant,
};

use futures::{
    FutureExt,
    future::{AbortHandle, Abortable, BoxFuture},
};
use libp2p::{
    Multiaddr, Transport,
    core::transport::{DialOpts, ListenerId, TransportError, TransportEvent},
};

use crate::{
    flat::FlatMap,
    limits,
    net::scope::{Networks, Prefix},
    rate_limit::{self, Bucket, Rate},
    shares::Origin,
};

/// Of all networks together.
const ALL: Rate = Rate { burst: limits::HANDSHAKE_BURST, interval: limits::HANDSHAKE_PACE };

/// Of one network, above that.
const OWNER: Rate =
    Rate { burst: limits::HANDSHAKE_BURST_PER_OWNER, interval: limits::HANDSHAKE_PACE_PER_OWNER };

/// The state that transports and admission share.
#[derive(Clone, Default)]
pub struct Handshakes(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    networks: Networks,
    pace: Pace,
    /// Ends the latest handshake. The swarm tells its behaviours of each before it polls the transport again.
    latest: Option<AbortHandle>,
    /// The sites that the operator named, whose pages may open a WebSocket.
    web_origins: Vec<String>,
    /// The addresses of the latest handshakes that turned out to be of browsers, with `/ws` or `/webtransport`.
    browsers: Vec<Multiaddr>,
}

impl Handshakes {
    /// The networks of this machine: peers in them are exempt.
    pub fn set_networks(&self, networks: Networks) {
        self.lock().networks = networks;
    }

    pub fn set_web_origins(&self, origins: &[String]) {
        self.lock().web_origins = origins.to_vec();
    }

    pub(super) fn web_origins(&self) -> Vec<String> {
        self.lock().web_origins.clone()
    }

    pub(super) fn on_browser(&self, addr: Multiaddr) {
        let browsers = &mut self.lock().browsers;
        // Those of failed handshakes are never taken.
        if browsers.len() > 2 * limits::PENDING_INBOUND as usize {
            browsers.remove(0);
        }
        browsers.push(addr);
    }

    /// Whether [`Self::take_browser`] would return an address.
    pub fn is_browser(&self, remote: &Multiaddr) -> bool {
        self.lock().browsers.iter().any(|addr| addr.starts_with(remote))
    }

    /// The whole address of a new inbound connection, if it is of a browser. The swarm got `remote` before that was known.
    pub fn take_browser(&self, remote: &Multiaddr) -> Option<Multiaddr> {
        let browsers = &mut self.lock().browsers;
        let at = browsers.iter().position(|addr| addr.starts_with(remote))?;
        Some(browsers.remove(at))
    }

    /// Where a peer belongs to, as far as shares depend on it.
    pub fn origin(&self, ip: IpAddr) -> Origin {
        Some(ip).filter(|ip| !self.lock().networks.is_neighbour(*ip))
    }

    /// Whether a peer at `ip` may begin a handshake. Call it once for each.
    pub fn may_begin(&self, ip: IpAddr, now: Instant) -> bool {
        let origin = self.origin(ip);
        self.lock().pace.take(origin, now)
    }

    /// Whether there are so many handshakes that it matters where they come from.
    pub fn are_many(&self, now: Instant) -> bool {
        self.lock().pace.is_reached(now)
    }

    /// What ends the handshake that the swarm has reported last.
    pub fn latest(&self) -> Option<AbortHandle> {
        self.lock().latest.take()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The pace of handshakes. A network has a pace of its own only while there are many in all: thousands of homes may be
/// behind one.
#[derive(Debug, Default)]
struct Pace {
    all: Option<Bucket>,
    /// At most [`limits::HANDSHAKE_OWNERS`].
    networks: FlatMap<Prefix, Bucket>,
}

impl Pace {
    fn is_reached(&self, now: Instant) -> bool {
        ALL.take(self.all, now).is_none()
    }

    fn take(&mut self, origin: Origin, now: Instant) -> bool {
        if let Some(bucket) = ALL.take(self.all, now) {
            self.all = Some(bucket);
            return true;
        }
        let Some(network) = origin.map(Prefix::of_owner) else { return true };
        let bucket = OWNER.take(self.networks.get(&network).copied(), now);
        if let Some(bucket) = bucket {
            rate_limit::store(&mut self.networks, limits::HANDSHAKE_OWNERS, network, bucket);
        }
        bucket.is_some()
    }
}

/// A transport whose inbound handshakes can be ended by [`Handshakes::latest`].
pub(super) struct Endable<T> {
    inner: T,
    handshakes: Handshakes,
}

impl<T> Endable<T> {
    pub(super) fn new(inner: T, handshakes: Handshakes) -> Self {
        Endable { inner, handshakes }
    }
}

impl<T> Transport for Endable<T>
where
    T: Transport<Error = io::Error> + Unpin,
    T::Output: 'static,
    T::ListenerUpgrade: Send + 'static,
{
    type Output = T::Output;
    type Error = io::Error;
    type ListenerUpgrade = BoxFuture<'static, Result<T::Output, io::Error>>;
    type Dial = T::Dial;

    fn listen_on(&mut self, id: ListenerId, addr: Multiaddr) -> Result<(), TransportError<io::Error>> {
        self.inner.listen_on(id, addr)
    }

    fn remove_listener(&mut self, id: ListenerId) -> bool {
        self.inner.remove_listener(id)
    }

    fn dial(&mut self, addr: Multiaddr, opts: DialOpts) -> Result<T::Dial, TransportError<io::Error>> {
        self.inner.dial(addr, opts)
    }

    fn poll(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<TransportEvent<Self::ListenerUpgrade, io::Error>> {
        let event = Pin::new(&mut self.inner).poll(cx);
        event.map(|event| event.map_upgrade(|upgrade| endable(upgrade, &self.handshakes)))
    }
}

fn endable<O: 'static>(
    upgrade: impl Future<Output = io::Result<O>> + Send + 'static,
    handshakes: &Handshakes,
) -> BoxFuture<'static, io::Result<O>> {
    let (handle, registration) = AbortHandle::new_pair();
    handshakes.lock().latest = Some(handle);
    let ended = |_| Err(io::Error::new(io::ErrorKind::ConnectionAborted, "it made way for another network"));
    Abortable::new(upgrade, registration).map(move |result| result.unwrap_or_else(ended)).boxed()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn ip(text: &str) -> Origin {
        Some(text.parse().expect("an address"))
    }

    /// How many of `count` handshakes may begin.
    fn begun(pace: &mut Pace, origin: Origin, count: usize, now: Instant) -> usize {
        (0..count).filter(|_| pace.take(origin, now)).count()
    }

    #[test]
    fn a_flood_slows_its_own_network_down_and_no_other() {
        let (mut pace, now) = (Pace::default(), Instant::now());
        let [all, own] = [ALL.burst, OWNER.burst].map(|most| most as usize);
        assert_eq!(begun(&mut pace, ip("198.51.100.1"), 1000, now), all + own);
        assert!(pace.is_reached(now));
        assert_eq!(begun(&mut pace, ip("198.51.100.99"), 10, now), 0, "the same owner");
        assert_eq!(begun(&mut pace, ip("203.0.113.1"), 1, now), 1, "another network");
        assert_eq!(begun(&mut pace, None, 100, now), 100, "neighbours are exempt");
        let later = now + Duration::from_secs(60);
        assert_eq!(begun(&mut pace, ip("198.51.100.99"), 10, later), 10, "the flood has ended");
        assert!(!pace.is_reached(later));
    }

    #[test]
    fn a_handshake_can_be_ended() {
        let handshakes = Handshakes::default();
        let never = endable(futures::future::pending::<io::Result<()>>(), &handshakes);
        handshakes.latest().expect("it has begun").abort();
        assert!(handshakes.latest().is_none(), "one handle for each");
        assert_eq!(smol::block_on(never).map_err(|e| e.kind()), Err(io::ErrorKind::ConnectionAborted));
        assert!(smol::block_on(endable(async { Ok(7) }, &handshakes)).is_ok_and(|result| result == 7));
    }
}
