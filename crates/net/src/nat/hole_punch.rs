//! Hole punching: upgrades a relayed connection to a direct one.
//!
//! The peer that was reached through the relay initiates. First the peers make an *agreement* by libp2p's
//! DCUtR protocol ([`dcutr`]): they exchange addresses and pick a moment at which both dial. If that fails
//! and STUN has classified both NATs, they try a *UDP punch*, in which they predict or guess each other's UDP
//! ports ([`udp`]). Further attempts alternate between the two methods. Addresses that a peer sends are
//! dialled only if [`Networks::may_dial`](crate::scope::Networks) allows it.
//!
//! If two peers reach each other through a relay at the same time, both initiate, but they keep only one
//! agreement. Otherwise each would dial twice, once in each role. Over TCP those four dials result in one
//! connection, on which both peers could take the same role in the handshake.

pub mod dcutr;
pub mod limits;
mod moves;
mod relay_home;
#[cfg_attr(not(feature = "stun"), path = "inert/udp.rs")]
pub mod udp;

use std::{net::IpAddr, time::Instant};

use heapless::{Deque, deque::DequeView};
use libp2p::{
    Multiaddr, PeerId, Stream,
    multiaddr::Protocol as Part,
    swarm::{
        ConnectionId,
        dial_opts::{DialOpts, PeerCondition},
    },
};
use smol::future;
use warren_base::{flat::FlatMap, logs};

pub use self::udp::approach::*;
use self::{
    moves::{Moves, has_fallen_back},
    relay_home::RelayHome,
    udp::UdpPunch,
};
use super::{Action, View};
use crate::{
    outcomes::{PunchCounter, PunchMethod, PunchOutcome},
    protocols::{Caller, Protocol, StreamEvent, Streams},
    scope,
    transport::Datagrams,
};

/// Schedules and runs the attempts to connect directly to relayed peers.
pub struct HolePunch {
    /// The inbound DCUtR streams, and the tasks that run the exchanges.
    dcutr: Protocol<Agreement>,
    pub(super) udp: UdpPunch,
    /// Peers that are connected through relays only.
    relayed: FlatMap<PeerId, Attempts>,
    /// Addresses at which peers and STUN servers see this node, the latest first.
    observed: Deque<Multiaddr, { limits::DCUTR_ADDRESSES }>,
    /// The number of the latest agreement; wraps.
    latest_number: u32,
    moves: Moves,
}

/// The attempts at a direct connection to one peer.
#[derive(Default)]
struct Attempts {
    /// Number of attempts started. Odd attempts use DCUtR, and even ones a UDP punch.
    count: u32,
    /// Whether the peer has made the newest circuit, so that it is for this node to initiate.
    is_inbound: bool,
    /// How often a UDP punch was postponed.
    postponed: u32,
    /// When this node starts the next attempt, if any.
    due: Option<Instant>,
    /// The number and role of the agreement in progress. Results of other agreements are ignored.
    agreement: Option<(u32, DcutrRole)>,
    /// When both peers last dialled.
    dialled_at: Option<Instant>,
    /// Dials that are still in progress.
    dials: Vec<ConnectionId>,
    /// Returns the obstacle that has prevented a UDP punch, if it is known.
    obstacle: Option<PunchObstacle>,
    /// The IP addresses that the peer has sent in the latest agreement.
    peer_ips: Vec<IpAddr>,
}

/// A reason for which a UDP punch cannot even be tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PunchObstacle {
    /// Both NATs choose ports that cannot be guessed.
    RandomPorts,
    /// No relay that the user has configured confirms the peer's IP address.
    NotAttested,
    /// Both peers are behind the same NAT, and their network does not let them reach each other.
    SameNat,
}

/// The result of a DCUtR exchange: the peer's addresses, or an error.
pub struct Agreement {
    peer: PeerId,
    number: u32,
    role: DcutrRole,
    addrs: Result<Vec<Multiaddr>, dcutr::Error>,
}

/// Which of the specification's two roles this node has in an agreement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DcutrRole {
    /// The specification's A. Usually it is the peer that reached the other one through the relay.
    Responder,
    /// The specification's B. It was reached through the relay, or has lost its direct connection to the
    /// peer.
    Initiator,
}

/// An event from [`HolePunch::next`].
pub enum Event {
    Dcutr(StreamEvent<Agreement>),
    Udp(StreamEvent<udp::Punched>),
}

impl Attempts {
    /// Whether an agreement is in progress, or led to dials a moment ago.
    fn is_under_way(&self, now: Instant) -> bool {
        self.agreement.is_some() || self.dialled_at.is_some_and(|at| now < at + limits::DCUTR_RETRY)
    }

    /// Whether the latest attempt of this node is a UDP punch. DCUtR would fail again where it failed before,
    /// so every second attempt is one.
    fn is_udp_attempt(&self) -> bool {
        self.count > 0 && self.count.is_multiple_of(2)
    }
}

impl HolePunch {
    /// Creates the subsystem. `datagrams` receives the punch packets that arrive at the QUIC sockets.
    pub fn new(streams: &Streams, datagrams: Option<Datagrams>) -> Self {
        let accepts_inbound = true;
        HolePunch {
            dcutr: Protocol::new(streams, dcutr::PROTOCOL, limits::DCUTR_AT_ONCE, accepts_inbound),
            udp: UdpPunch::new(streams, datagrams),
            relayed: FlatMap::default(),
            observed: Deque::new(),
            latest_number: 0,
            moves: Moves::default(),
        }
    }

    /// Waits for the next event, which is for [`Self::on_event`].
    pub async fn next(&mut self) -> Event {
        let Self { dcutr, udp, .. } = self;
        let dcutr = async { Event::Dcutr(dcutr.next().await) };
        future::or(dcutr, async { Event::Udp(udp.next().await) }).await
    }

    /// Handles a new connection. A direct one ends the attempts for this peer, and an inbound relayed one
    /// schedules the first attempt. See [`super::Traversal::on_connected`].
    pub fn on_connected(
        &mut self,
        peer: PeerId,
        is_direct: bool,
        is_inbound: bool,
        now: Instant,
        metrics: &mut impl PunchCounter,
    ) {
        if is_direct {
            let Some(attempts) = self.relayed.remove(&peer) else { return };
            // The peer's dial may arrive before this node has begun its own.
            if attempts.is_under_way(now) || !attempts.dials.is_empty() {
                metrics.punched(PunchMethod::Dcutr, PunchOutcome::Opened);
            }
            return;
        }
        let attempts = self.relayed.get_or_insert(peer, Attempts::default());
        attempts.is_inbound = is_inbound;
        if (is_inbound || self.moves.is_recent(now)) && attempts.count == 0 && !attempts.is_under_way(now) {
            attempts.due = Some(now);
        }
    }

    /// Schedules an attempt after the last direct connection to a peer has closed and a relayed one remains.
    /// Both peers initiate, since neither knows whether the other has noticed.
    pub fn on_direct_closed(&mut self, peer: PeerId, now: Instant) {
        let attempts = self.relayed.get_or_insert(peer, Attempts::default());
        // If the peer has noticed first, the dials of its attempt get their time.
        let due = if attempts.is_under_way(now) { now + limits::DCUTR_RETRY } else { now };
        attempts.due.get_or_insert(due);
    }

    pub fn on_disconnected(&mut self, peer: &PeerId) {
        self.relayed.remove(peer);
    }

    /// Handles a failed dial. Once all dials of an attempt have failed, the metrics count it as missed.
    pub fn on_dial_failure(
        &mut self,
        peer: Option<PeerId>,
        dial: ConnectionId,
        metrics: &mut impl PunchCounter,
    ) {
        if let Some(attempts) = peer.and_then(|peer| self.relayed.get_mut(&peer))
            && attempts.dials.contains(&dial)
        {
            attempts.dials.retain(|other| *other != dial);
            if attempts.dials.is_empty() {
                metrics.punched(PunchMethod::Dcutr, PunchOutcome::Missed);
            }
        }
    }

    /// Records an address at which a peer or a STUN server sees this node.
    pub fn on_observed(&mut self, addr: Multiaddr) {
        self.on_expired(&addr);
        if let Err(addr) = self.observed.push_front(addr) {
            // The last one is the oldest.
            self.observed.pop_back();
            let _ = self.observed.push_front(addr);
        }
    }

    /// Forgets the observed TCP addresses after this node has switched to another uplink. STUN corrects the
    /// QUIC addresses, but nothing would correct the TCP ones.
    pub fn on_other_uplink(&mut self) {
        self.observed.retain(scope::is_quic);
    }

    /// Forgets an observed address.
    pub fn on_expired(&mut self, addr: &Multiaddr) {
        self.observed.retain(|known| known != addr);
    }

    /// The addresses at which peers and STUN servers see this node, the latest first.
    pub fn observed(&self) -> impl Iterator<Item = &Multiaddr> {
        self.observed.iter()
    }

    /// Returns what has prevented a UDP punch to a relayed peer, if that is known.
    pub fn obstacle(&self, peer: &PeerId) -> Option<PunchObstacle> {
        self.relayed.get(peer)?.obstacle
    }

    /// Resumes each peer's first UDP punch if it was postponed. Call this when STUN has classified the NAT.
    pub fn resume(&mut self, now: Instant) {
        for (_, attempts) in self.relayed.iter_mut() {
            // The first UDP punch is attempt 2, and postponing it has set the count back.
            if attempts.count == 1 && attempts.postponed > 0 {
                attempts.due = Some(self.udp.exhausted_until(now).unwrap_or(now));
            }
        }
    }

    /// Returns the next time at which [`Self::poll`] has work to do.
    pub fn next_timeout(&self) -> Option<Instant> {
        if !self.dcutr.has_room() {
            return None;
        }
        self.relayed.values().filter_map(|attempts| attempts.due).min()
    }

    /// Starts the attempts that are due.
    pub fn poll(&mut self, view: &View<'_>) {
        let now = view.now;
        while self.dcutr.has_room() {
            let is_due = |attempts: &Attempts| attempts.due.is_some_and(|due| due <= now);
            let Some((peer, attempts)) = self.relayed.iter_mut().find(|(_, attempts)| is_due(attempts))
            else {
                return;
            };
            if attempts.agreement.is_some() {
                attempts.due = Some(now + limits::DCUTR_POSTPONE);
                continue;
            }
            attempts.count += 1;
            attempts.due = Some(now + dcutr::retry(attempts.count));
            let peer = *peer;
            let count = attempts.count;
            if udp::IS_BUILT && attempts.is_udp_attempt() {
                if !self.udp.propose(peer, view) {
                    self.postpone(peer, self.next_chance(&peer, now));
                }
                continue;
            }
            logs::debug!("attempt {count} at a direct connection to {peer}");
            let own_addrs = self.own_addresses(view);
            let stream = self.dcutr.open(peer);
            let number = self.begin_agreement(peer, DcutrRole::Initiator);
            let open_nat = self.udp.opener(&peer, view);
            self.dcutr.spawn(async move {
                let addrs = async { dcutr::initiate_with(stream.await?, &own_addrs, open_nat).await };
                Agreement { peer, number, role: DcutrRole::Initiator, addrs: addrs.await }
            });
        }
    }

    /// Handles an event from [`Self::next`].
    pub fn on_event(
        &mut self,
        event: Event,
        view: &View<'_>,
        metrics: &mut impl PunchCounter,
        actions: &mut Vec<Action>,
    ) {
        match event {
            Event::Dcutr(StreamEvent::Inbound(caller, stream)) => {
                let is_relayed = has_fallen_back(&caller.peer, view.connections);
                if is_relayed && self.dcutr.has_slot(caller) && self.should_respond_to(&caller.peer, view) {
                    self.respond(caller, *stream, view);
                }
            }
            Event::Dcutr(StreamEvent::Done(agreement)) => self.on_agreed(agreement, view, metrics, actions),
            Event::Udp(StreamEvent::Inbound(caller, stream)) => {
                self.udp.on_proposal(caller.peer, *stream, view);
            }
            Event::Udp(StreamEvent::Done(punched)) => {
                if let Some((peer, obstacle)) = punched.obstacle()
                    && let Some(attempts) = self.relayed.get_mut(&peer)
                {
                    attempts.obstacle = Some(obstacle);
                }
                match self.udp.on_punched(punched, view, metrics, actions) {
                    // The punch could not start, and is repeated at `due`.
                    Some((peer, Some(due))) => self.postpone(peer, due),
                    // The peer has been sent as many probes as one peer may get, so only the late attempts remain.
                    Some((peer, None)) => {
                        if let Some(attempts) = self.relayed.get_mut(&peer) {
                            attempts.count = attempts.count.max(limits::DCUTR_ATTEMPTS);
                            attempts.due = attempts.due.map(|_| view.now + dcutr::retry(attempts.count));
                        }
                    }
                    None => {}
                }
            }
        }
    }

    /// Dials the peer's addresses once a DCUtR exchange has finished.
    fn on_agreed(
        &mut self,
        Agreement { peer, number, role, addrs }: Agreement,
        view: &View<'_>,
        metrics: &mut impl PunchCounter,
        actions: &mut Vec<Action>,
    ) {
        if let Ok(addrs) = &addrs {
            self.on_peer_addresses(peer, addrs, view.now);
        }
        let attempts = self.relayed.get_mut(&peer);
        let Some(attempts) = attempts.filter(|attempts| attempts.agreement == Some((number, role))) else {
            return;
        };
        attempts.agreement = None;
        match addrs {
            Ok(addrs) => {
                attempts.dialled_at = Some(view.now);
                // These dials get at least `DCUTR_RETRY` to succeed before the next attempt starts.
                attempts.due = attempts.due.map(|due| due.max(view.now + limits::DCUTR_RETRY));
                let is_retry = attempts.count > 1;
                let addrs = RelayHome::of(&peer, view.connections).complete(&addrs);
                let new_dials = dials_for_role(peer, role, addrs, is_retry, view);
                if new_dials.is_empty() {
                    metrics.punched(PunchMethod::Dcutr, PunchOutcome::Failed);
                    logs::debug!("no direct connection to {peer}: it sent no address that may be dialled");
                } else {
                    attempts.dials = new_dials.iter().map(DialOpts::connection_id).collect();
                    actions.extend(new_dials.into_iter().map(Action::Dial));
                }
            }
            Err(e) => {
                metrics.punched(PunchMethod::Dcutr, PunchOutcome::Failed);
                logs::debug!("no agreement with {peer} on a direct connection: {e}");
            }
        }
    }

    /// Returns when to repeat a UDP punch that cannot start yet: when the NAT can spare mappings again, or when
    /// the usual backoff after the last punch has ended at both peers. That of a search is not waited for.
    fn next_chance(&self, peer: &PeerId, now: Instant) -> Instant {
        let backoff_end =
            self.udp.backed_off_until(peer, now).filter(|until| *until <= now + limits::PUNCH_BACKOFF);
        self.udp.exhausted_until(now).unwrap_or(backoff_end.unwrap_or(now) + limits::DCUTR_POSTPONE)
    }

    /// Repeats the latest attempt at `due`, if it was a UDP punch that could not start. This happens at most
    /// [`limits::DCUTR_POSTPONED`] times. A node that only responds has no attempt to repeat.
    fn postpone(&mut self, peer: PeerId, due: Instant) {
        if let Some(attempts) = self.relayed.get_mut(&peer)
            && attempts.is_udp_attempt()
            && attempts.postponed < limits::DCUTR_POSTPONED
        {
            attempts.postponed += 1;
            attempts.count -= 1;
            attempts.due = Some(due);
        }
    }

    /// Whether to respond to a peer that initiates. If both initiate at once, the one with the greater peer
    /// ID continues. A node that is already responding to the peer ignores a second request.
    fn should_respond_to(&self, peer: &PeerId, view: &View<'_>) -> bool {
        let current = self.relayed.get(peer).and_then(|attempts| attempts.agreement);
        match current {
            None => true,
            Some((_, DcutrRole::Responder)) => false,
            Some((_, DcutrRole::Initiator)) => view.local < *peer,
        }
    }

    /// Responds to a DCUtR exchange that the peer has initiated.
    fn respond(&mut self, caller: Caller, stream: Stream, view: &View<'_>) {
        let own_addrs = self.own_addresses(view);
        let peer = caller.peer;
        let number = self.begin_agreement(peer, DcutrRole::Responder);
        let open_nat = self.udp.opener(&peer, view);
        let agreement = move |addrs| Agreement { peer, number, role: DcutrRole::Responder, addrs };
        let respond = async move { agreement(dcutr::respond_with(stream, &own_addrs, open_nat).await) };
        self.dcutr.serve(caller, respond, agreement(Err(dcutr::Error::Timeout)));
    }

    /// Registers a new agreement as the current one, and returns its number.
    fn begin_agreement(&mut self, peer: PeerId, role: DcutrRole) -> u32 {
        self.latest_number = self.latest_number.wrapping_add(1);
        self.relayed.get_or_insert(peer, Attempts::default()).agreement = Some((self.latest_number, role));
        self.latest_number
    }

    /// The addresses for the peer to dial: the observed external ones, a guessed TCP address, and then the
    /// node's other direct addresses, including those of the local network.
    fn own_addresses(&self, view: &View<'_>) -> Vec<Multiaddr> {
        let mut addrs: Vec<Multiaddr> = Vec::new();
        let guessed = guessed_tcp(&self.observed, &view.listeners);
        let own_addrs = view.addresses();
        let all = self.observed.iter().chain(&guessed).chain(&own_addrs);
        for addr in all.filter(|addr| !scope::is_circuit(addr)) {
            if !addrs.contains(addr) {
                addrs.push(addr.clone());
            }
        }
        addrs.truncate(limits::DCUTR_ADDRESSES);
        addrs
    }
}

/// Guesses the external TCP address if no peer has reported one, as happens when all connections use QUIC.
/// Many NATs preserve the port (RFC 7857, section 3.1), and a peer whose firewall blocks UDP has no other
/// way.
fn guessed_tcp(observed: &DequeView<Multiaddr>, listeners: &[Multiaddr]) -> Option<Multiaddr> {
    let tcp_port_of =
        |addr: &Multiaddr| addr.iter().find(|part| matches!(part, Part::Tcp(_))).map(Part::acquire);
    let ipv4_of = |addr: &Multiaddr| scope::ip_of(addr).filter(|ip| ip.is_ipv4() && !scope::is_circuit(addr));
    // The latest address may be the one that a peer in the local network sees.
    let external = observed.iter().filter_map(ipv4_of).min_by_key(|ip| !scope::is_public(*ip))?;
    // A TCP address with a different IP address does not count: it may predate a change by the provider.
    if observed.iter().any(|addr| tcp_port_of(addr).is_some() && ipv4_of(addr) == Some(external)) {
        return None;
    }
    let port = listeners.iter().find_map(|addr| ipv4_of(addr).and(tcp_port_of(addr)))?;
    Some(Multiaddr::from(external).with(port))
}

/// Returns the dials for this node's role, to those of `addrs` that may be dialled. The peer dials at the
/// same moment.
fn dials_for_role(
    peer: PeerId,
    role: DcutrRole,
    mut addrs: Vec<Multiaddr>,
    is_retry: bool,
    view: &View<'_>,
) -> Vec<DialOpts> {
    addrs.retain(|addr| !scope::is_circuit(addr) && view.networks.may_dial_peer(addr));
    if !has_fallen_back(&peer, view.connections) || addrs.is_empty() {
        return Vec::new();
    }
    let offered = addrs.len();
    addrs.truncate(limits::DCUTR_ADDRESSES);
    logs::debug!("dialling {peer} directly at {addrs:?}, of {offered} addresses");
    let opts = |addrs| DialOpts::peer_id(peer).addresses(addrs).condition(PeerCondition::Always);
    let quic: Vec<Multiaddr> = addrs.iter().filter(|addr| scope::is_quic(addr)).cloned().collect();
    let tcp: Vec<Multiaddr> = addrs.iter().filter(|addr| !scope::is_quic(addr)).cloned().collect();
    // `override_role` makes the initiator dial, but take the listener's part in the handshake.
    let mut dials = match role {
        DcutrRole::Responder => vec![opts(addrs).build()],
        DcutrRole::Initiator => vec![opts(addrs).override_role().build()],
    };
    // With QUIC, the dial above only opens the initiator's NAT, and the responder connects. That fails if the
    // initiator's NAT maps each destination to another port. An ordinary dial by the initiator then succeeds
    // if the responder's NAT admits it.
    if role == DcutrRole::Initiator && !quic.is_empty() {
        dials.push(opts(quic).build());
    }
    // If the responder has no NAT, its listener may accept the initiator's TCP connection, and each end then
    // waits for the other to start the handshake. So a retry adds an ordinary dial from a new port.
    if role == DcutrRole::Initiator && is_retry && !tcp.is_empty() {
        dials.push(opts(tcp).allocate_new_port().build());
    }
    dials
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_for_tcp_is_guessed_unless_one_is_known_at_the_latest_ip_address() {
        let addr = |text: &str| text.parse::<Multiaddr>().expect("an address");
        let listeners = ["/ip6/::1/tcp/1", "/ip4/10.0.0.2/udp/2/quic-v1", "/ip4/10.0.0.2/tcp/3"].map(addr);
        let guess = |other| {
            let mut observed = Deque::<_, 2>::new();
            observed.extend(["/ip4/11.0.0.1/udp/2/quic-v1", other].map(addr));
            guessed_tcp(&observed, &listeners)
        };
        assert_eq!(guess("/ip4/11.0.0.1/tcp/7"), None);
        assert_eq!(guess("/ip4/11.0.0.9/tcp/7"), Some(addr("/ip4/11.0.0.1/tcp/3")));
        let mut observed = Deque::<_, 2>::new();
        observed.extend(["/ip4/10.0.0.2/udp/2/quic-v1", "/ip4/11.0.0.1/udp/2/quic-v1"].map(addr));
        assert_eq!(guessed_tcp(&observed, &listeners), Some(addr("/ip4/11.0.0.1/tcp/3")));
    }
}
