//! State about handshakes that the transports share with each other and with admission control, the behaviour
//! that enforces the connection limits. A network here is an IPv4 /24 or IPv6 /48.
//!
//! A handshake costs a signature, and some memory afterwards, so TCP and QUIC check a common rate limit
//! before they begin an inbound one. The swarm cannot cancel a pending handshake, so each is made abortable
//! here: admission control aborts a handshake of a network that has many when another network has none.
//! [`Handshakes`] also carries the settings that the transports need during a handshake, such as allowed web
//! origins and keep-alive offers.

use std::{
    io,
    net::{IpAddr, SocketAddr, TcpStream},
    sync::Arc,
    task::Context,
    time::Instant,
};

use futures::{
    FutureExt,
    future::{AbortHandle, Abortable, BoxFuture},
};
use libp2p::{Multiaddr, PeerId};
use warren_base::{
    flat::FlatMap,
    mutex::Mutex,
    rate_limit::{Bucket, Rate},
};

use super::{handover::Handover, limits};
use crate::{
    limits::PENDING_INBOUND,
    scope::{Networks, Prefix},
    shares::Origin,
};

/// Maximum number of patient peers, which are remembered as accepting keep-alives at long intervals. A few
/// suffice, since the dial that needs an entry follows within seconds.
const PATIENT_PEERS: usize = 16;

/// The rate limit for the inbound handshakes of all networks together.
const TOTAL_RATE: Rate = Rate { burst: limits::HANDSHAKE_BURST, interval: limits::HANDSHAKE_PACE };

/// The rate limit for one network, which applies once [`TOTAL_RATE`] is exceeded.
const RATE_PER_NETWORK: Rate =
    Rate { burst: limits::HANDSHAKE_BURST_PER_OWNER, interval: limits::HANDSHAKE_PACE_PER_OWNER };

/// A shared handle to the state of the transports and admission control.
#[derive(Clone, Default)]
pub struct Handshakes(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    networks: Networks,
    rate_limiter: RateLimiter,
    /// Aborts the latest handshake. One slot is enough, because the swarm reports each handshake to its
    /// behaviours before it polls the transport again.
    latest_abort_handle: Option<AbortHandle>,
    /// The configured web origins whose pages may open a WebSocket.
    web_origins: Vec<String>,
    /// Whether a proxy on this machine forwards connections of unknown hosts to the TCP port.
    has_proxy: bool,
    /// The addresses, with `/ws` or `/webtransport`, of the latest handshakes that turned out to come from
    /// browsers.
    browsers: Vec<Multiaddr>,
    /// WebSockets that the node's HTTP server has accepted, and that wait for the transport.
    handover: Handover,
    /// Addresses with which QUIC has performed far worse than TCP. QUIC handshakes with them are refused in
    /// both directions.
    quic_blocked_ips: Vec<IpAddr>,
    /// Whether this node is on a metered link, and so asks its peers for rare keep-alives.
    is_metered: bool,
    /// The peers to which a QUIC dial offers rare keep-alives, the oldest entry first.
    patient_peers: Vec<PeerId>,
}

impl Handshakes {
    /// Sets the networks of this machine. Hosts in the private ones are exempt from the limits per network.
    pub fn set_networks(&self, networks: Networks) {
        self.0.lock().networks = networks;
    }

    /// Sets the addresses with which QUIC handshakes are refused, in both directions.
    pub fn set_quic_blocked(&self, ips: Vec<IpAddr>) {
        self.0.lock().quic_blocked_ips = ips;
    }

    /// Whether QUIC handshakes with this address are refused.
    pub(super) fn is_quic_blocked(&self, ip: IpAddr) -> bool {
        self.0.lock().quic_blocked_ips.contains(&ip.to_canonical())
    }

    /// Sets whether this node is on a metered link. Must be called before a transport is created.
    pub(crate) fn set_metered(&self, is_metered: bool) {
        self.0.lock().is_metered = is_metered;
    }

    pub(crate) fn is_metered(&self) -> bool {
        self.0.lock().is_metered
    }

    /// Sets whether QUIC dials of `peer` offer rare keep-alives. If the list is full, the oldest peer is
    /// forgotten.
    pub(crate) fn set_offers_rare_keep_alives(&self, peer: PeerId, offers_rare_keep_alives: bool) {
        let patient_peers = &mut self.0.lock().patient_peers;
        if let Some(index) = patient_peers.iter().position(|other| *other == peer) {
            patient_peers.remove(index);
        } else if offers_rare_keep_alives && patient_peers.len() == PATIENT_PEERS {
            patient_peers.remove(0);
        }
        if offers_rare_keep_alives {
            patient_peers.push(peer);
        }
    }

    /// Whether QUIC dials of `peer` offer rare keep-alives.
    pub(crate) fn offers_rare_keep_alives(&self, peer: &PeerId) -> bool {
        self.0.lock().patient_peers.contains(peer)
    }

    /// Sets the web origins whose pages may open a WebSocket, in addition to the local ones.
    pub fn set_web_origins(&self, origins: &[String]) {
        self.0.lock().web_origins = origins.to_vec();
    }

    /// Sets whether TCP connections from loopback may have been forwarded by a proxy.
    pub fn set_proxy(&self, has_proxy: bool) {
        self.0.lock().has_proxy = has_proxy;
    }

    pub(super) fn has_proxy(&self) -> bool {
        self.0.lock().has_proxy
    }

    pub(super) fn web_origins(&self) -> Vec<String> {
        self.0.lock().web_origins.clone()
    }

    /// Passes an open WebSocket to the transport, unless there are too many handshakes.
    pub fn hand_over(&self, socket: TcpStream, remote: SocketAddr) {
        if self.may_begin(remote.ip(), Instant::now()) {
            self.0.lock().handover.give(socket, remote);
        }
    }

    /// Returns a WebSocket that was passed to [`Self::hand_over`], and registers the task for the next one.
    pub(super) fn take_handed_over(&self, cx: &Context<'_>) -> Option<(TcpStream, SocketAddr)> {
        self.0.lock().handover.take(cx)
    }

    /// Records that the inbound handshake from `addr` comes from a browser.
    pub(super) fn on_browser(&self, addr: Multiaddr) {
        let browsers = &mut self.0.lock().browsers;
        // The addresses of failed handshakes are never taken, so the list needs a bound.
        if browsers.len() > 2 * PENDING_INBOUND as usize {
            browsers.remove(0);
        }
        browsers.push(addr);
    }

    /// Whether [`Self::take_browser`] would return an address.
    pub fn is_browser(&self, remote: &Multiaddr) -> bool {
        self.0.lock().browsers.iter().any(|addr| addr.starts_with(remote))
    }

    /// Removes and returns the full address of a new inbound connection, if it comes from a browser. The
    /// swarm got `remote`, which lacks `/ws` or `/webtransport`, before that was known.
    pub fn take_browser(&self, remote: &Multiaddr) -> Option<Multiaddr> {
        let browsers = &mut self.0.lock().browsers;
        let index = browsers.iter().position(|addr| addr.starts_with(remote))?;
        Some(browsers.remove(index))
    }

    /// Returns the address under which a peer counts for the limits per network, or `None` if the peer is
    /// exempt.
    pub fn origin(&self, ip: IpAddr) -> Origin {
        if self.0.lock().networks.is_neighbour(ip) { None } else { Some(ip) }
    }

    /// Whether a peer at `ip` may begin a handshake. This counts against the rate limit, so call it once for
    /// each handshake.
    pub fn may_begin(&self, ip: IpAddr, now: Instant) -> bool {
        let origin = self.origin(ip);
        self.0.lock().rate_limiter.take(origin, now)
    }

    /// Whether the rate limit for all handshakes is reached, so that the limits per network apply.
    pub fn is_rate_limit_reached(&self, now: Instant) -> bool {
        self.0.lock().rate_limiter.is_reached(now)
    }

    /// Takes the handle that aborts the handshake which the swarm has reported last.
    pub fn take_abort_handle(&self) -> Option<AbortHandle> {
        self.0.lock().latest_abort_handle.take()
    }

    /// Wraps an inbound handshake so that it can be aborted with the handle from [`Self::take_abort_handle`].
    pub(super) fn abortable<O: 'static>(
        &self,
        upgrade: BoxFuture<'static, io::Result<O>>,
    ) -> BoxFuture<'static, io::Result<O>> {
        let (handle, registration) = AbortHandle::new_pair();
        self.0.lock().latest_abort_handle = Some(handle);
        let aborted_error =
            |_| Err(io::Error::new(io::ErrorKind::ConnectionAborted, "it made way for another network"));
        Abortable::new(upgrade, registration).map(move |result| result.unwrap_or_else(aborted_error)).boxed()
    }
}

/// Limits the rate of inbound handshakes. The limit per network applies only while the total limit is
/// reached, because thousands of homes may share one network.
#[derive(Debug, Default)]
struct RateLimiter {
    total: Option<Bucket>,
    /// Has at most [`limits::HANDSHAKE_OWNERS`] entries.
    networks: FlatMap<Prefix, Bucket>,
}

impl RateLimiter {
    fn is_reached(&self, now: Instant) -> bool {
        TOTAL_RATE.after_taking(self.total, now).is_none()
    }

    /// Counts one handshake, and returns whether it may begin.
    fn take(&mut self, origin: Origin, now: Instant) -> bool {
        if TOTAL_RATE.admit(&mut self.total, now) {
            return true;
        }
        let Some(network) = origin.map(Prefix::of_owner) else { return true };
        RATE_PER_NETWORK.admit_key(&mut self.networks, limits::HANDSHAKE_OWNERS, network, now)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::tests::origin as ip;

    /// How many of `count` handshakes may begin.
    fn begun(rate_limiter: &mut RateLimiter, origin: Origin, count: usize, now: Instant) -> usize {
        (0..count).filter(|_| rate_limiter.take(origin, now)).count()
    }

    #[test]
    fn a_flood_slows_its_own_network_down_and_no_other() {
        let (mut rate_limiter, now) = (RateLimiter::default(), Instant::now());
        let [all, own] = [TOTAL_RATE.burst, RATE_PER_NETWORK.burst].map(|most| most as usize);
        assert_eq!(begun(&mut rate_limiter, ip("198.51.100.1"), 1000, now), all + own);
        assert!(rate_limiter.is_reached(now));
        assert_eq!(begun(&mut rate_limiter, ip("198.51.100.99"), 10, now), 0, "the same owner");
        assert_eq!(begun(&mut rate_limiter, ip("203.0.113.1"), 1, now), 1, "another network");
        assert_eq!(begun(&mut rate_limiter, None, 100, now), 100, "neighbours are exempt");
        let later = now + Duration::from_secs(60);
        assert_eq!(begun(&mut rate_limiter, ip("198.51.100.99"), 10, later), 10, "the flood has ended");
        assert!(!rate_limiter.is_reached(later));
    }

    #[test]
    fn a_handshake_can_be_ended() {
        let handshakes = Handshakes::default();
        let never = handshakes.abortable(futures::future::pending::<io::Result<()>>().boxed());
        handshakes.take_abort_handle().expect("it has begun").abort();
        assert!(handshakes.take_abort_handle().is_none(), "one handle for each");
        assert_eq!(smol::block_on(never).map_err(|e| e.kind()), Err(io::ErrorKind::ConnectionAborted));
        assert!(
            smol::block_on(handshakes.abortable(async { Ok(7) }.boxed())).is_ok_and(|result| result == 7)
        );
    }
}
