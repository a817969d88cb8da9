//! Schedules the dials of bootstrap peers, which are redialled with back-off whenever they are not connected.
//!
//! This module does no I/O. The caller asks which dial is due, and reports the result. A target is one
//! bootstrap peer with all its addresses.

use std::time::{Duration, Instant};

use libp2p::{Multiaddr, PeerId, swarm::ConnectionId};
use warren_base::backoff::{self, Backoff};

use super::limits;
use crate::{
    limits::{REDIAL_FIRST, REDIAL_MOST},
    named_hosts::{Health, HostError, HostKind, NamedHost},
    scope::peer_of,
};

/// The bootstrap peers of a node.
#[derive(Debug)]
pub struct BootstrapPeers {
    targets: Vec<BootstrapPeer>,
    /// Whether the node has found the peers that it needs. Dials are then less frequent.
    is_steady: bool,
    /// The bootstrap addresses that come from invitations to rooms. They lead to ordinary members, which may
    /// be offline, so failing to reach them is not worth a warning.
    pub from_invitations: Vec<Multiaddr>,
}

/// A peer, or an address of an unknown one, and the state of its dials.
#[derive(Debug)]
struct BootstrapPeer {
    /// All configured addresses of this peer. They are dialled together, so that the transport can prefer
    /// one.
    addrs: Vec<Multiaddr>,
    /// The peer ID: from the address, or known since the first connection.
    peer: Option<PeerId>,
    state: DialState,
    /// The delay before the next dial, if this one fails.
    delay: Duration,
    /// Whether the peer is up, since when, and the latest error, for status reports.
    health: Health,
    /// Whether a failed dial was reported since the last connection.
    is_reported: bool,
}

#[derive(Debug, PartialEq)]
enum DialState {
    /// The next dial is due at this time.
    Waiting(Instant),
    /// The dial with this ID is under way.
    Dialing(ConnectionId),
    /// Connected since this time.
    Connected(Instant),
}

impl BootstrapPeers {
    /// Creates the schedule with all of `addrs` due at `now`.
    pub fn new(addrs: impl IntoIterator<Item = Multiaddr>, now: Instant) -> Self {
        let mut targets: Vec<BootstrapPeer> = Vec::new();
        for addr in addrs {
            let peer = peer_of(&addr);
            match targets.iter_mut().find(|target| peer.is_some() && target.peer == peer) {
                Some(target) => target.addrs.push(addr),
                None => targets.push(BootstrapPeer {
                    addrs: vec![addr],
                    peer,
                    state: DialState::Waiting(now),
                    delay: REDIAL_FIRST,
                    health: Health::new(now),
                    is_reported: false,
                }),
            }
        }
        Self { targets, is_steady: false, from_invitations: Vec::new() }
    }

    /// Replaces the bootstrap addresses. Unchanged targets keep their state, and a new one is not dialled if
    /// `is_connected` returns true for its peer. Existing connections are not closed.
    pub fn replace(
        &mut self,
        addrs: impl IntoIterator<Item = Multiaddr>,
        is_connected: impl Fn(&PeerId) -> bool,
        now: Instant,
    ) {
        let new = Self::new(addrs, now).targets;
        let mut old = std::mem::take(&mut self.targets);
        for mut target in new {
            if let Some(same) = old.iter().position(|other| other.addrs == target.addrs) {
                target = old.swap_remove(same);
            } else if target.peer.as_ref().is_some_and(&is_connected) {
                target.connected(now);
            }
            self.targets.push(target);
        }
    }

    /// Sets whether the node has found the peers that it needs. While it has, the back-off may grow longer.
    pub fn set_steady(&mut self, is_steady: bool, now: Instant) {
        let was_steady = std::mem::replace(&mut self.is_steady, is_steady);
        if was_steady && !is_steady {
            // Cut the long delays back to the ordinary maximum.
            let soon = now + REDIAL_MOST;
            for target in &mut self.targets {
                target.delay = target.delay.min(REDIAL_MOST);
                if let DialState::Waiting(at) = &mut target.state {
                    *at = soon.min(*at);
                }
            }
        }
    }

    /// Resets all back-offs and makes waiting dials due, because there is a new route to the peers.
    pub fn hurry(&mut self, now: Instant) {
        for target in &mut self.targets {
            target.delay = REDIAL_FIRST;
            if let DialState::Waiting(at) = &mut target.state {
                *at = now;
            }
        }
    }

    /// Makes the next dial of one peer due now. If that dial fails, the delays grow as before.
    pub fn end_back_off(&mut self, peer: &PeerId, now: Instant) {
        for target in self.targets.iter_mut().filter(|target| target.peer.as_ref() == Some(peer)) {
            if let DialState::Waiting(at) = &mut target.state {
                *at = now.min(*at);
            }
        }
    }

    /// Resets the back-off of a peer that has restarted, which explains why its last connection was short.
    pub fn on_restarted(&mut self, peer: &PeerId) {
        for target in self.targets.iter_mut().filter(|target| target.peer.as_ref() == Some(peer)) {
            target.delay = REDIAL_FIRST;
        }
    }

    fn max_delay(&self) -> Duration {
        if self.is_steady { limits::REDIAL_STEADY } else { REDIAL_MOST }
    }

    /// Returns the index and addresses of a target whose dial is due. The caller must then call
    /// [`Self::dialing`], [`Self::connected`] or [`Self::failed_at_once`].
    pub fn due(&self, now: Instant) -> Option<(usize, &[Multiaddr])> {
        let due = |target: &BootstrapPeer| matches!(target.state, DialState::Waiting(at) if at <= now);
        self.targets.iter().position(due).map(|index| (index, self.targets[index].addrs.as_slice()))
    }

    /// When the next dial is due.
    pub fn next_due(&self) -> Option<Instant> {
        let at = |target: &BootstrapPeer| match target.state {
            DialState::Waiting(at) => Some(at),
            _ => None,
        };
        self.targets.iter().filter_map(at).min()
    }

    /// Records that the dial of target `index` has started.
    pub fn dialing(&mut self, index: usize, id: ConnectionId) {
        if let Some(target) = self.targets.get_mut(index) {
            target.state = DialState::Dialing(id);
        }
    }

    /// The dials under way, with their addresses.
    pub fn dials(&self) -> impl Iterator<Item = (ConnectionId, &[Multiaddr])> {
        self.targets.iter().filter_map(|target| match target.state {
            DialState::Dialing(id) => Some((id, &target.addrs[..])),
            _ => None,
        })
    }

    /// Records the peer that another dial found at `addr`.
    pub fn set_peer_at(&mut self, addr: &Multiaddr, peer: PeerId) {
        for target in self.targets.iter_mut().filter(|target| target.addrs.contains(addr)) {
            target.peer = Some(peer);
        }
    }

    /// Records why dial `id` failed. Call it before [`Self::failed`] or [`Self::failed_at_once`].
    pub fn on_error(&mut self, id: ConnectionId, cause: &dyn Fn() -> HostError, now: Instant) {
        if let Some(target) = self.targets.iter_mut().find(|target| target.state == DialState::Dialing(id)) {
            target.health.on_failure(cause(), now);
        }
    }

    /// Returns the log level for the failure of dial `id`. Only the first failure of an outage is a warning,
    /// since warnings interrupt the user's chat. Call it before [`Self::failed`] or [`Self::failed_at_once`].
    pub fn report_failure(&mut self, id: ConnectionId) -> log::Level {
        let target = self.targets.iter_mut().find(|target| target.state == DialState::Dialing(id));
        let Some(target) = target else { return log::Level::Warn };
        let was_reported = std::mem::replace(&mut target.is_reported, true);
        let is_from_invitation = target.addrs.iter().all(|addr| self.from_invitations.contains(addr));
        if was_reported || is_from_invitation { log::Level::Info } else { log::Level::Warn }
    }

    /// Records that dial `id` reached this node itself. This is not a fault: all nodes of a group may share
    /// one list of host names, and this name may lead to another node later. Call it instead of
    /// [`Self::on_error`].
    pub fn on_itself(&mut self, id: ConnectionId, cause: HostError, now: Instant) {
        if let Some(target) = self.targets.iter_mut().find(|target| target.state == DialState::Dialing(id)) {
            target.health.on_itself(cause, now);
        }
    }

    /// Backs off target `index`, whose dial could not be started. `jitter` is random in 0..1.
    pub fn failed_at_once(&mut self, index: usize, now: Instant, jitter: f64) {
        let max_delay = self.max_delay();
        if let Some(target) = self.targets.get_mut(index) {
            target.back_off(max_delay, now, jitter);
        }
    }

    /// Handles a failed dial. If it was for a bootstrap peer, returns the addresses and the delay until the
    /// next dial.
    pub fn failed(
        &mut self,
        id: ConnectionId,
        now: Instant,
        jitter: f64,
    ) -> Option<(&[Multiaddr], Duration)> {
        let max_delay = self.max_delay();
        let target = self.targets.iter_mut().find(|target| target.state == DialState::Dialing(id))?;
        let delay = target.back_off(max_delay, now, jitter);
        Some((&target.addrs, delay))
    }

    /// Handles a new connection to `peer`, whichever side dialled. Targets with this peer are no longer
    /// dialled.
    pub fn connected(&mut self, id: ConnectionId, peer: PeerId, now: Instant) {
        for target in &mut self.targets {
            if target.state == DialState::Dialing(id) {
                target.peer = Some(peer);
            }
            if target.peer == Some(peer) && !matches!(target.state, DialState::Connected(_)) {
                target.connected(now);
            }
        }
    }

    /// Whether `peer` is a bootstrap peer, as far as is known: the peer at an address without a peer ID is known only
    /// after a connection.
    pub fn has(&self, peer: &PeerId) -> bool {
        self.targets.iter().any(|target| target.peer.as_ref() == Some(peer))
    }

    /// The bootstrap peers whose IDs are known.
    pub fn peers(&self) -> impl Iterator<Item = PeerId> {
        self.targets.iter().filter_map(|target| target.peer)
    }

    /// Schedules a redial after the last connection to `peer` has closed.
    pub fn disconnected(&mut self, peer: PeerId, now: Instant, jitter: f64) {
        let max_delay = self.max_delay();
        for target in &mut self.targets {
            if let DialState::Connected(since) = target.state
                && target.peer == Some(peer)
            {
                // Only a connection that has lasted resets the back-off.
                if now.duration_since(since) >= limits::REDIAL_SETTLED {
                    target.delay = REDIAL_FIRST;
                }
                target.health.on_loss(now);
                target.back_off(max_delay, now, jitter);
            }
        }
    }

    /// Returns a status report for each bootstrap address.
    pub fn named(&self, now: Instant) -> impl Iterator<Item = NamedHost> {
        self.targets.iter().flat_map(move |target| {
            let due = match target.state {
                DialState::Waiting(at) => Some(at),
                DialState::Dialing(_) => Some(now),
                DialState::Connected(_) => None,
            };
            let report =
                move |addr: &Multiaddr| target.health.report(HostKind::Bootstrap, addr.to_string(), due, now);
            target.addrs.iter().map(report)
        })
    }
}

impl BootstrapPeer {
    fn connected(&mut self, now: Instant) {
        self.state = DialState::Connected(now);
        self.is_reported = false;
        self.health.on_success(now);
    }

    /// Schedules the next dial after the current delay, shortened by up to a half, and doubles the delay up
    /// to `max_delay`. Returns the time until that dial.
    fn back_off(&mut self, max_delay: Duration, now: Instant, jitter: f64) -> Duration {
        let redial = Backoff { first: REDIAL_FIRST, most: max_delay };
        let delay = backoff::shorten(redial.advance(&mut self.delay), 0.5, jitter);
        self.state = DialState::Waiting(now + delay);
        delay
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{named_hosts::HostState, outcomes::DialOutcome};

    #[test]
    fn dials_are_rare_while_a_node_is_calm() {
        let now = Instant::now();
        let mut bootstraps = one(now);
        bootstraps.set_steady(true, now);
        for n in 0..20 {
            bootstraps.dialing(0, id(n));
            bootstraps.failed(id(n), now, 0.0);
        }
        assert_eq!(bootstraps.next_due(), Some(now + limits::REDIAL_STEADY));
        bootstraps.set_steady(false, now);
        assert_eq!(bootstraps.next_due(), Some(now + REDIAL_MOST));
    }

    #[test]
    fn bootstrap_peers_can_be_replaced_at_runtime() {
        let (now, peer) = (Instant::now(), PeerId::random());
        let addr = |text: &str| text.parse::<Multiaddr>().expect("valid");
        let (one, two) = (addr("/ip4/127.0.0.1/tcp/4001"), addr("/ip4/127.0.0.1/tcp/4002"));
        let connected = addr(&format!("/ip4/127.0.0.1/tcp/4003/p2p/{peer}"));
        let mut bootstraps = BootstrapPeers::new([one.clone(), two.clone()], now);
        bootstraps.dialing(0, id(0));
        bootstraps.dialing(1, id(1));
        bootstraps.replace([two.clone(), connected], |other| *other == peer, now);
        assert!(bootstraps.due(now).is_none(), "the second one is being dialled, the third one is connected");
        assert!(
            bootstraps.failed(id(0), now, 0.0).is_none(),
            "the first one is not a bootstrap peer any more"
        );
        assert_eq!(
            bootstraps.failed(id(1), now, 0.0).map(|(addrs, _)| addrs.to_vec()),
            Some(vec![two.clone()])
        );
        bootstraps.disconnected(peer, now, 0.0);
        bootstraps.replace([one.clone()], |_| false, now);
        assert_eq!(bootstraps.due(now).map(|(_, addrs)| addrs.to_vec()), Some(vec![one]));
    }

    fn id(n: usize) -> ConnectionId {
        ConnectionId::new_unchecked(n)
    }

    fn one(now: Instant) -> BootstrapPeers {
        BootstrapPeers::new(["/ip4/127.0.0.1/tcp/4001".parse().expect("valid")], now)
    }

    #[test]
    fn a_peer_that_is_down_is_dialled_for_ever_with_growing_capped_delays() {
        let mut now = Instant::now();
        let mut peers = one(now);
        let mut delays = Vec::new();
        for n in 0..12 {
            let (index, _) = peers.due(now).expect("due");
            peers.dialing(index, id(n));
            assert!(peers.due(now).is_none());
            let (_, delay) = peers.failed(id(n), now, 0.0).expect("a bootstrap peer");
            delays.push(delay.as_secs());
            assert!(peers.due(now).is_none());
            now += delay;
        }
        assert_eq!(delays[..7], [1, 2, 4, 8, 16, 32, 60]);
        assert!(delays[7..].iter().all(|d| *d == REDIAL_MOST.as_secs()));
    }

    #[test]
    fn a_peer_that_was_connected_for_long_is_dialled_again_soon() {
        let (start, peer) = (Instant::now(), PeerId::random());
        let mut peers = one(start);
        for n in 0..5 {
            peers.dialing(0, id(n));
            peers.failed(id(n), start, 0.0);
        }
        peers.dialing(0, id(9));
        peers.connected(id(9), peer, start);
        assert_eq!(peers.next_due(), None);
        let later = start + limits::REDIAL_SETTLED;
        peers.disconnected(peer, later, 0.0);
        assert_eq!(peers.next_due(), Some(later + REDIAL_FIRST));
    }

    #[test]
    fn dials_of_a_peer_that_disconnects_at_once_back_off() {
        let (now, peer) = (Instant::now(), PeerId::random());
        let mut peers = one(now);
        for n in 0..4 {
            peers.dialing(0, id(n));
            peers.connected(id(n), peer, now);
            peers.disconnected(peer, now, 0.0);
        }
        assert_eq!(peers.next_due(), Some(now + 8 * REDIAL_FIRST));
    }

    #[test]
    fn each_address_is_reported_with_its_error_and_next_dial() {
        let (now, peer) = (Instant::now(), PeerId::random());
        let mut peers = one(now);
        let report = |peers: &BootstrapPeers| {
            let host = peers.named(now).next().expect("one address");
            (host.state, host.cause.map(|cause| cause.text), host.next_try)
        };
        peers.dialing(0, id(0));
        assert_eq!(report(&peers), (HostState::Trying, None, Some(Duration::ZERO)));
        peers.on_error(id(0), &|| HostError::new(DialOutcome::Refused, "refused"), now);
        peers.failed(id(0), now, 0.0);
        assert_eq!(report(&peers), (HostState::Down, Some("refused".into()), Some(REDIAL_FIRST)));
        peers.dialing(0, id(1));
        peers.connected(id(1), peer, now);
        assert_eq!(report(&peers), (HostState::Up, None, None));
        peers.disconnected(peer, now, 0.0);
        assert_eq!(report(&peers).0, HostState::Down);
    }

    #[test]
    fn a_peer_that_dialled_this_node_need_not_be_dialled() {
        let (now, peer) = (Instant::now(), PeerId::random());
        let addr: Multiaddr = format!("/ip4/127.0.0.1/tcp/1/p2p/{peer}").parse().expect("valid");
        let mut peers = BootstrapPeers::new([addr], now);
        peers.connected(id(1), peer, now);
        assert!(peers.due(now).is_none());
    }

    #[test]
    fn addresses_of_one_peer_are_dialled_together() {
        let (now, peer) = (Instant::now(), PeerId::random());
        let addrs: Vec<Multiaddr> = [
            format!("/ip4/127.0.0.1/tcp/1/p2p/{peer}"),
            "/ip4/127.0.0.1/tcp/2".into(),
            format!("/ip4/127.0.0.1/udp/1/quic-v1/p2p/{peer}"),
            "/ip4/127.0.0.1/tcp/3".into(),
        ]
        .map(|addr| addr.parse().expect("valid"))
        .into();
        let mut peers = BootstrapPeers::new(addrs.clone(), now);
        let mut dialled = Vec::new();
        while let Some((index, addrs)) = peers.due(now) {
            dialled.push(addrs.to_vec());
            peers.dialing(index, id(index));
        }
        assert_eq!(
            dialled,
            [vec![addrs[0].clone(), addrs[2].clone()], vec![addrs[1].clone()], vec![addrs[3].clone()]]
        );
    }

    proptest! {
        #[test]
        fn a_delay_is_never_more_than_the_cap_nor_less_than_half_the_first(jitter in -1.0f64..2.0, fails in 1usize..40) {
            let now = Instant::now();
            let mut peers = one(now);
            for n in 0..fails {
                peers.dialing(0, id(n));
                let (_, delay) = peers.failed(id(n), now, jitter).expect("a bootstrap peer");
                prop_assert!(delay <= REDIAL_MOST && delay >= REDIAL_FIRST / 2);
            }
        }
    }
}
