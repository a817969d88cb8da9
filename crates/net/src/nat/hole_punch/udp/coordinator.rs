//! Runs a node's UDP punches for [`HolePunch`]: proposes and accepts them, applies backoffs and the budget of
//! NAT mappings, and dials over the punched path.
//!
//! A search is the most expensive plan of a punch.
//!
//! Only one punch runs at a time, because each loads the uplink, and has to read the punch datagrams that
//! arrive at the listening sockets.

use std::{io, net::Ipv4Addr, time::Instant};

use futures::{FutureExt, future::BoxFuture};
use libp2p::{
    Multiaddr, PeerId, Stream,
    multiaddr::Protocol as AddrPart,
    swarm::dial_opts::{DialOpts, PeerCondition},
};
use warren_base::{flat::FlatMap, logs, random};

use super::{
    Agreement, Error, Nat, PROTOCOL, PlanKind, PunchToken, PunchedPath,
    budget::{Allowance, PunchBudget},
    execute, initiate, respond,
};
use crate::{
    address::Endpoint,
    nat::{
        Action, View,
        hole_punch::{HolePunch, PunchObstacle, limits, relay_home::RelayHome},
        limits::{PUNCH_SEARCH, PUNCH_SEARCH_BACKOFF},
        report::quic_addr,
        stun::{self, verdict::Verdict},
    },
    outcomes::{PunchCounter, PunchMethod, PunchOutcome},
    protocols::{Protocol, StreamEvent, Streams},
    relay::attestation::{self, Attestation},
    scope,
    transport::{Datagrams, egress::UplinkTable},
};

/// The state of a node's UDP punches.
pub struct UdpPunch {
    streams: Streams,
    pub(super) protocol: Protocol<Punched>,
    /// The handle that sends and receives punch datagrams on the listening sockets. The running punch takes
    /// it, so it acts as a lock. Always `None` without QUIC.
    datagrams: Option<Datagrams>,
    /// A second handle to the listening sockets, for sending openers (low-TTL packets that open the NAT) at
    /// any time.
    pub(super) openers: Option<Datagrams>,
    /// This node's NAT, once STUN knows it.
    pub(super) nat: Option<Nat>,
    /// A peer's proposal that waits until this node's NAT is known.
    deferred: Option<DeferredProposal>,
    /// Peers that are backed off after a punch, and until when.
    pub(super) backed_off: FlatMap<PeerId, Instant>,
    /// The turn of the latest guess, a punch without a relay that the module `approach` starts.
    pub(super) guess_turn: Option<GuessTurn>,
    /// The NAT mappings that recent punches have used up.
    pub(super) budget: PunchBudget,
    /// Selects the network interface for scouts, the packets with which `approach` tests a TTL. The listening
    /// sockets use the same table.
    pub(super) uplinks: UplinkTable,
}

/// A peer's proposal of a punch that has not been answered yet.
struct DeferredProposal {
    peer: PeerId,
    stream: Stream,
    /// From this time on, the proposal is dropped instead of answered.
    deadline: Instant,
}

/// The time for which a guess may keep other peers waiting.
pub(super) struct GuessTurn {
    /// From this time on, a guess for another peer may cancel this one.
    pub(super) ends_at: Instant,
    /// Closing this channel cancels the guess.
    pub(super) cancel: async_channel::Receiver<()>,
}

/// The result of a punch.
pub struct Punched {
    pub(super) peer: PeerId,
    /// The agreed plan, if there was one.
    pub(super) kind: Option<PlanKind>,
    pub(super) path: Result<PunchedPath, Error>,
    /// Number of mappings that the punch created in a NAT with random ports.
    pub(super) mappings: usize,
    /// The peer's address, if the plan was a search.
    pub(super) searched: Option<Ipv4Addr>,
    /// Handed back for the next punch.
    pub(super) datagrams: Datagrams,
}

impl Punched {
    /// Returns the peer and the obstacle, if one has prevented the punch.
    pub(crate) fn obstacle(&self) -> Option<(PeerId, PunchObstacle)> {
        match self.path {
            Err(Error::TooManyPorts) => Some((self.peer, PunchObstacle::RandomPorts)),
            Err(Error::NotAttested) => Some((self.peer, PunchObstacle::NotAttested)),
            Err(Error::SameNat) => Some((self.peer, PunchObstacle::SameNat)),
            _ => None,
        }
    }
}

impl HolePunch {
    /// Handles an external address from STUN, or its verdict, which is the classification of the NAT.
    pub(crate) fn on_stun(&mut self, event: &stun::Event, view: &View<'_>) {
        match event {
            stun::Event::External { addr, .. } => self.on_observed(quic_addr(*addr)),
            stun::Event::Expired { addr, .. } => self.on_expired(&quic_addr(*addr)),
            stun::Event::Verdict(verdict) if verdict.family == stun::Family::V4 => {
                self.udp.on_nat(verdict, view);
                self.resume(view.now);
            }
            stun::Event::Verdict(_) => {}
        }
    }
}

impl UdpPunch {
    pub fn new(streams: &Streams, datagrams: Option<Datagrams>) -> Self {
        let tasks_at_once = 1;
        let accepts_inbound = true;
        UdpPunch {
            streams: streams.clone(),
            protocol: Protocol::new(streams, PROTOCOL, tasks_at_once, accepts_inbound),
            uplinks: datagrams.as_ref().map(Datagrams::uplinks).cloned().unwrap_or_default(),
            openers: datagrams.clone(),
            datagrams,
            nat: None,
            deferred: None,
            backed_off: FlatMap::default(),
            guess_turn: None,
            budget: PunchBudget::default(),
        }
    }

    /// Waits for the next event.
    pub async fn next(&mut self) -> StreamEvent<Punched> {
        self.protocol.next().await
    }

    /// Returns a function that opens this node's NAT towards those of a peer's addresses that QUIC may dial.
    pub(crate) fn opener(
        &self,
        peer: &PeerId,
        view: &View<'_>,
    ) -> impl Fn(&[Multiaddr]) + Send + Sync + use<> {
        let openers = self.openers.clone();
        let networks = view.networks.clone();
        let home = RelayHome::of(peer, view.connections);
        move |addrs| {
            let addrs = home.complete(addrs);
            for addr in addrs.iter().filter(|addr| networks.may_dial_peer(addr)).take(limits::DCUTR_ADDRESSES)
            {
                if let (Some(openers), Some(to)) = (&openers, Endpoint::from_quic(addr)) {
                    // The dial will report what is wrong with the address.
                    let _ = openers.send_opener((to.ip, to.port).into(), limits::OPENER_HOPS);
                }
            }
        }
    }

    /// Stores a new verdict on the IPv4 NAT, and resumes a proposal that was waiting for it.
    pub fn on_nat(&mut self, verdict: &Verdict, view: &View<'_>) {
        self.nat = Nat::of(verdict);
        self.resume_deferred(view);
    }

    /// Forgets this node's NAT until STUN's next verdict, and the punches that have failed behind it.
    pub(crate) fn forget_network(&mut self) {
        self.nat = None;
        self.backed_off = FlatMap::default();
    }

    pub(crate) fn backed_off_until(&self, peer: &PeerId, now: Instant) -> Option<Instant> {
        self.backed_off.get(peer).copied().filter(|until| now < *until)
    }

    pub(crate) fn end_backoff(&mut self, peer: &PeerId) {
        self.backed_off.remove(peer);
    }

    /// Proposes a punch to a peer that is connected through relays only. Returns `false` if the punch cannot
    /// start yet, for example because this node's NAT is unknown or another punch is running.
    pub fn propose(&mut self, peer: PeerId, view: &View<'_>) -> bool {
        let (Some(nat), Some(token)) = (self.nat, token()) else { return false };
        let Some(datagrams) = self.try_begin_punch(peer, view.now) else { return false };
        let stream = self.protocol.open(peer);
        let attested = self.attestation_of(peer, nat, view);
        let allowance = self.budget.allowance(self.nat, view.now);
        self.spawn_punch(peer, datagrams, view.now, async move {
            initiate(stream.await?, nat, token, |other| allowance.admits(other), attested).await
        });
        true
    }

    /// Handles a peer's proposal of a punch.
    pub fn on_proposal(&mut self, peer: PeerId, stream: Stream, view: &View<'_>) {
        if !view.connections.is_relayed(&peer) {
            return;
        }
        let Some(nat) = self.nat else {
            self.deferred =
                Some(DeferredProposal { peer, stream, deadline: view.now + limits::PUNCH_PATIENCE });
            return;
        };
        if let Some(datagrams) = self.try_begin_punch(peer, view.now) {
            let attested = self.attestation_of(peer, nat, view);
            let allowance = self.budget.allowance(self.nat, view.now);
            self.spawn_punch(peer, datagrams, view.now, async move {
                respond(stream, nat, |other| allowance.admits(other), attested).await
            });
        }
    }

    /// Handles a finished punch, and dials if it found a path.
    ///
    /// Returns how the peer's schedule of attempts should change:
    /// - `Some((peer, Some(time)))`: the punch could not start, so retry it at that time.
    /// - `Some((peer, None))`: the peer has had all the packets that one peer gets, so end the early attempts.
    /// - `None`: no change.
    pub fn on_punched(
        &mut self,
        Punched { peer, kind, path, mappings, searched, datagrams }: Punched,
        view: &View<'_>,
        metrics: &mut impl PunchCounter,
        actions: &mut Vec<Action>,
    ) -> Option<(PeerId, Option<Instant>)> {
        metrics.punched(method(kind), outcome(&path));
        if let Some(Nat::Block { block, .. }) = self.nat
            && mappings > 0
        {
            let failed_search_ip = if path.is_err() { searched } else { None };
            self.budget.spend(block, mappings, failed_search_ip, view.now);
        }
        let is_accepting = matches!(path, Ok(PunchedPath::Accepting(..)));
        let mut retry = None;
        match path {
            Ok(PunchedPath::Inbound(from)) => logs::debug!("{peer} has a path to this node, from {from}"),
            Ok(PunchedPath::Outbound(to, socket) | PunchedPath::Accepting(to, socket)) => {
                logs::debug!("there is a path to {peer}, at {to}");
                // The QUIC transport keeps the punched socket, and uses it for the dial below.
                datagrams.adopt(to, socket);
                let addr = Multiaddr::from(to.ip()).with(AddrPart::Udp(to.port())).with(AddrPart::QuicV1);
                let opts = DialOpts::peer_id(peer).addresses(vec![addr]);
                let opts = if is_accepting { opts.override_role() } else { opts };
                actions.push(Action::Dial(opts.condition(PeerCondition::Always).build()));
            }
            Err(e @ Error::TooManyPorts) => logs::info!("{peer} stays relayed: {e}"),
            Err(e) => {
                logs::debug!("no path to {peer} was found: {e}");
                if kind == Some(PlanKind::Search) && mappings > 0 {
                    self.backed_off.insert(peer, view.now + PUNCH_SEARCH_BACKOFF);
                    let has_sent_all_probes = mappings == PUNCH_SEARCH;
                    if has_sent_all_probes {
                        retry = Some((peer, None));
                    }
                } else if let Error::Io(_) | Error::Busy = e {
                    // No packet was sent: the relayed connection closed, a peer declined, or both proposed at
                    // once and neither answered. So that they do not collide again, the peer with the greater
                    // ID waits longer.
                    self.backed_off.remove(&peer);
                    let delay = limits::DCUTR_POSTPONE * if view.local < peer { 1 } else { 4 };
                    retry = Some((peer, Some(view.now + delay)));
                }
            }
        }
        self.datagrams = Some(datagrams);
        self.resume_deferred(view);
        retry
    }

    fn resume_deferred(&mut self, view: &View<'_>) {
        if let Some(DeferredProposal { peer, stream, deadline }) = self.deferred.take()
            && view.now < deadline
        {
            self.on_proposal(peer, stream, view);
        }
    }

    /// Returns when to propose again, if earlier punches hold all the mappings that the NAT can spare.
    pub fn exhausted_until(&self, now: Instant) -> Option<Instant> {
        self.budget.exhausted_until(self.nat, now)
    }

    /// Begins a punch to `peer`: takes the handle to the listening sockets, which excludes other punches, and
    /// starts the peer's backoff. Returns `None` if another punch is running, the peer is backed off, or
    /// earlier punches hold all the mappings that the NAT can spare.
    pub(super) fn try_begin_punch(&mut self, peer: PeerId, now: Instant) -> Option<Datagrams> {
        self.backed_off.retain(|_, until| *until > now);
        if self.backed_off.contains_key(&peer) || self.exhausted_until(now).is_some() {
            return None;
        }
        let datagrams = self.datagrams.take()?;
        self.backed_off.insert(peer, now + limits::PUNCH_BACKOFF);
        Some(datagrams)
    }

    /// Returns a function that asks the relay between the two peers whether `peer` really has an IP address,
    /// and returns the address to probe. Without this attestation, a peer could make this node send a thousand
    /// packets to a victim. Only relays that the user configured are trusted.
    fn attestation_of(
        &self,
        peer: PeerId,
        own: Nat,
        view: &View<'_>,
    ) -> impl FnOnce(Ipv4Addr) -> BoxFuture<'static, Option<Ipv4Addr>> + Send + use<> {
        let relay = view.connections.relayed_at(&peer).and_then(scope::relay_of);
        let relay = relay.filter(|relay| (view.is_named)(relay));
        let streams = self.streams.clone();
        let networks = view.networks.clone();
        let home = RelayHome::of(&peer, view.connections);
        move |ip| {
            let attested = async move {
                let relay = relay?;
                let exchange = async {
                    let stream = streams.open(relay, attestation::PROTOCOL).await?;
                    attestation::request(stream, peer, ip.into()).await
                };
                let response: io::Result<Attestation> = exchange.await;
                logs::debug!("the relay {relay} attests that {peer} is at {ip}: {response:?}");
                let target = home.target(own.ip(), ip, response.ok()?)?;
                // The address must also be one that this node may dial, so that a peer cannot aim probes at
                // private networks. `may_dial` needs a whole address, so TCP port 1 is added as a placeholder.
                networks.may_dial(&Multiaddr::from(target).with(AddrPart::Tcp(1))).then_some(target)
            };
            attested.boxed()
        }
    }

    /// Spawns a task that awaits the agreement and executes its plan.
    fn spawn_punch(
        &mut self,
        peer: PeerId,
        datagrams: Datagrams,
        now: Instant,
        agree: impl Future<Output = Result<Agreement, Error>> + Send + 'static,
    ) {
        let Allowance { search: search_allowance, non_search: mut allowed_mappings, .. } =
            self.budget.allowance(self.nat, now);
        self.protocol.spawn(async move {
            let mut kind = None;
            let mut searched = None;
            // `execute` subtracts the NAT mappings that the punch creates.
            let mut unused_mappings = allowed_mappings;
            let path = async {
                let agreement = agree.await?;
                kind = Some(agreement.plan.kind);
                if let super::Part::Search { ip, .. } = agreement.plan.part {
                    // A search has its own limit, which applies once the plan is known.
                    searched = Some(ip);
                    allowed_mappings = search_allowance;
                    unused_mappings = search_allowance;
                }
                logs::debug!("punching a path to {peer}");
                execute(agreement, &datagrams, &mut unused_mappings).await
            };
            let path = path.await;
            Punched { peer, kind, path, mappings: allowed_mappings - unused_mappings, searched, datagrams }
        });
    }
}

fn method(kind: Option<PlanKind>) -> PunchMethod {
    match kind {
        Some(PlanKind::Prediction) => PunchMethod::Prediction,
        Some(PlanKind::Birthday | PlanKind::Search) => PunchMethod::Guessing,
        Some(PlanKind::Sweep) => PunchMethod::Walk,
        None => PunchMethod::Unplanned,
    }
}

fn outcome(path: &Result<PunchedPath, Error>) -> PunchOutcome {
    match path {
        Ok(_) => PunchOutcome::Opened,
        Err(Error::Missed) => PunchOutcome::Missed,
        Err(_) => PunchOutcome::Failed,
    }
}

/// Generates a random token. Returns `None` if the system has no random numbers.
fn token() -> Option<PunchToken> {
    random::bytes().ok()
}
