//! Inbound handshakes: what the transports and admission share about them.
//!
//! A handshake costs a signature, and some memory afterwards, so TCP and QUIC limit their common pace before it begins. And
//! the swarm has no way to end one, so each begins as an endable one: admission
//! ends one of a network that has many when another network has none.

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
    /// A proxy on this machine passes strangers on to the port of TCP.
    has_proxy: bool,
    /// The addresses of the latest handshakes that turned out to be of browsers, with `/ws` or `/webtransport`.
    browsers: Vec<Multiaddr>,
    handover: Handover,
    /// QUIC has proved far worse than TCP with these, so its handshakes are refused in both directions.
    shunned: Vec<IpAddr>,
    /// This node asks its peers for rare keep-alives.
    is_metered: bool,
    /// The latest peers to which a dial of QUIC offers rare keep-alives.
    patient: Vec<PeerId>,
}

impl Handshakes {
    /// The networks of this machine: peers in them are exempt.
    pub fn set_networks(&self, networks: Networks) {
        self.0.lock().networks = networks;
    }

    pub fn set_shunned(&self, ips: Vec<IpAddr>) {
        self.0.lock().shunned = ips;
    }

    pub(super) fn is_shunned(&self, ip: IpAddr) -> bool {
        self.0.lock().shunned.contains(&ip.to_canonical())
    }

    /// Call it before a transport is made.
    pub(crate) fn set_metered(&self, is_metered: bool) {
        self.0.lock().is_metered = is_metered;
    }

    pub(crate) fn is_metered(&self) -> bool {
        self.0.lock().is_metered
    }

    pub(crate) fn set_patient(&self, peer: PeerId, is_patient: bool) {
        let patient = &mut self.0.lock().patient;
        let oldest = (is_patient && patient.len() == limits::PATIENT_PEERS).then_some(0);
        if let Some(at) = patient.iter().position(|other| *other == peer).or(oldest) {
            patient.remove(at);
        }
        if is_patient {
            patient.push(peer);
        }
    }

    pub(crate) fn is_patient(&self, peer: &PeerId) -> bool {
        self.0.lock().patient.contains(peer)
    }

    pub fn set_web_origins(&self, origins: &[String]) {
        self.0.lock().web_origins = origins.to_vec();
    }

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

    pub(super) fn take_over(&self, cx: &Context<'_>) -> Option<(TcpStream, SocketAddr)> {
        self.0.lock().handover.take(cx)
    }

    pub(super) fn on_browser(&self, addr: Multiaddr) {
        let browsers = &mut self.0.lock().browsers;
        // Those of failed handshakes are never taken.
        if browsers.len() > 2 * PENDING_INBOUND as usize {
            browsers.remove(0);
        }
        browsers.push(addr);
    }

    /// Whether [`Self::take_browser`] would return an address.
    pub fn is_browser(&self, remote: &Multiaddr) -> bool {
        self.0.lock().browsers.iter().any(|addr| addr.starts_with(remote))
    }

    /// The whole address of a new inbound connection, if it is of a browser. The swarm got `remote` before that was known.
    pub fn take_browser(&self, remote: &Multiaddr) -> Option<Multiaddr> {
        let browsers = &mut self.0.lock().browsers;
        let at = browsers.iter().position(|addr| addr.starts_with(remote))?;
        Some(browsers.remove(at))
    }

    /// Where a peer belongs to, as far as shares depend on it.
    pub fn origin(&self, ip: IpAddr) -> Origin {
        Some(ip).filter(|ip| !self.0.lock().networks.is_neighbour(*ip))
    }

    /// Whether a peer at `ip` may begin a handshake. Call it once for each.
    pub fn may_begin(&self, ip: IpAddr, now: Instant) -> bool {
        let origin = self.origin(ip);
        self.0.lock().pace.take(origin, now)
    }

    /// Whether there are so many handshakes that it matters where they come from.
    pub fn are_many(&self, now: Instant) -> bool {
        self.0.lock().pace.is_reached(now)
    }

    /// What ends the handshake that the swarm has reported last.
    pub fn latest(&self) -> Option<AbortHandle> {
        self.0.lock().latest.take()
    }

    /// An inbound handshake that can be ended by [`Self::latest`].
    pub(super) fn endable<O: 'static>(
        &self,
        upgrade: BoxFuture<'static, io::Result<O>>,
    ) -> BoxFuture<'static, io::Result<O>> {
        let (handle, registration) = AbortHandle::new_pair();
        self.0.lock().latest = Some(handle);
        let ended =
            |_| Err(io::Error::new(io::ErrorKind::ConnectionAborted, "it made way for another network"));
        Abortable::new(upgrade, registration).map(move |result| result.unwrap_or_else(ended)).boxed()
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
        if ALL.admit(&mut self.all, now) {
            return true;
        }
        let Some(network) = origin.map(Prefix::of_owner) else { return true };
        OWNER.admit_key(&mut self.networks, limits::HANDSHAKE_OWNERS, network, now)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::tests::origin as ip;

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
        let never = handshakes.endable(futures::future::pending::<io::Result<()>>().boxed());
        handshakes.latest().expect("it has begun").abort();
        assert!(handshakes.latest().is_none(), "one handle for each");
        assert_eq!(smol::block_on(never).map_err(|e| e.kind()), Err(io::ErrorKind::ConnectionAborted));
        assert!(smol::block_on(handshakes.endable(async { Ok(7) }.boxed())).is_ok_and(|result| result == 7));
    }
}
