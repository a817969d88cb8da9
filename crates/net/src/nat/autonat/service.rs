//! Connects AutoNAT to the node: asks servers to test the node's addresses, and acts as a server while peers
//! can dial the node.
//!
//! Addresses that servers reach are published, and unreachable ones are withdrawn. A node that all peers can
//! dial needs no relay reservation, and acts as a DHT server. Until the first result, a node behaves as in a
//! build without AutoNAT.
//!
//! The verdict is the conclusion from all tests on whether peers can dial this node. The `View` that methods
//! receive is a snapshot of the node's connections and addresses.

use std::{net::IpAddr, time::Instant};

use futures::{
    FutureExt,
    future::{BoxFuture, select_ok},
};
use heapless::HistoryBuf;
use libp2p::{
    Multiaddr, PeerId, Stream, Transport as _,
    core::{
        Endpoint,
        transport::{DialOpts, PortUse},
    },
    identity::Keypair,
};
use smol::future;
use warren_base::{
    flat::FlatSet,
    logs,
    timeout::{timeout, timeout_or},
};

use super::{
    DIAL_BACK, DIAL_REQUEST,
    client::{Client, Test, TestOutcome},
    exchange::{self, PendingRequest},
    limits,
    server::{DialPolicy, Server},
    v1::{self, DialBackError},
};
use crate::{
    features,
    introduction::Introduction,
    nat::{
        Action, Settings, View, limits::PORTMAP_MAPPINGS, portmap::PortMapping, report::Reachability,
        stun::StunService,
    },
    protocols::{Caller, Protocol, StreamEvent, Streams},
    scope::{self, Networks},
    transport::{self, Authenticated, Outbound, TransportSet},
};

const FROM_NEW_PORT: DialOpts = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };

/// The node's AutoNAT client and server.
pub struct AutoNat {
    streams: Streams,
    key: Keypair,
    transports: TransportSet,
    is_relay: bool,
    /// The external addresses that the user configured. They need no test.
    configured_addrs: Vec<Multiaddr>,
    /// Decides which address to test with which server, and draws the conclusions.
    client: Client,
    /// This node's requests that await a response.
    pending: Vec<Pending>,
    /// The latest inbound connections since a request became pending, for verifying dial-backs. Boxed, since
    /// a full buffer has 3 kB.
    recent_inbound: Box<HistoryBuf<(PeerId, ConnectionKind), { limits::AUTONAT_SERVERS }>>,
    /// Streams on which servers return nonces.
    dial_backs: Protocol<DialBack>,
    /// Addresses that the router maps to this node.
    mapped: heapless::Vec<Multiaddr, { PORTMAP_MAPPINGS }>,
    /// Addresses that peers reached, and that are published.
    confirmed: Vec<Multiaddr>,
    /// The IP addresses of the listeners, for detecting a change of network.
    listen_ips: FlatSet<IpAddr>,
    /// Whether the addresses to test may have changed.
    are_candidates_stale: bool,
    /// The latest verdict, as published.
    verdict: Reachability,
    /// When [`Reachability::Reachable`] will have lasted long enough to do without relays.
    stable_at: Option<Instant>,
    /// Whether the verdict has been `Reachable` for that long.
    is_stably_reachable: bool,
    /// The rate limits for the requests of other peers.
    server: Server,
    /// Requests of this node, and those that it serves.
    requests: Protocol<RequestResult>,
    /// Number of rejections that are being sent.
    rejections_in_progress: usize,
    /// The transport for dial-backs, which uses new ports. Created for the first request.
    dialler: Option<Authenticated>,
    /// The node's choice of network interface and its proxy, which `dialler` has to use too.
    outbound: Outbound,
}

/// A request of this node that awaits its response.
struct Pending {
    test: Test,
    nonce: u64,
    /// Whether the nonce came back from a peer that has dialled this node.
    has_nonce: bool,
}

/// The transport and IP family of a connection. A dial-back must match the tested address in both.
#[derive(Clone, Copy, PartialEq, Eq)]
struct ConnectionKind {
    is_quic: bool,
    is_ipv4: bool,
}

impl ConnectionKind {
    /// Returns `None` for a relayed address or a DNS name.
    fn of(addr: &Multiaddr) -> Option<Self> {
        scope::ip_of(addr).map(|ip| ConnectionKind { is_quic: scope::is_quic(addr), is_ipv4: ip.is_ipv4() })
    }
}

/// The result of a task on [`DIAL_REQUEST`].
pub enum RequestResult {
    /// A request of this node has finished. `sent` counts the bytes of padding that the server demanded.
    Tested { test: Test, nonce: u64, outcome: TestOutcome, sent: u32 },
    /// A peer's request was received, and is ready to be dialled.
    Received(Caller, PendingRequest<Stream>),
    /// A peer's request was served, or could not be received.
    Served,
    /// A rejection was sent, or timed out.
    Rejected,
}

/// The result of a task on [`DIAL_BACK`].
#[allow(clippy::large_enum_variant, reason = "the node boxes events")]
pub enum DialBack {
    /// A server returned a nonce. The stream is for the confirmation.
    Nonce(Caller, u64, Stream),
    /// The nonce was confirmed, or none arrived.
    Done,
}

/// An event from [`AutoNat::next`].
pub enum Event {
    Request(StreamEvent<RequestResult>),
    DialBack(StreamEvent<DialBack>),
}

impl AutoNat {
    pub(crate) fn from_settings(
        settings: &Settings<'_>,
        key: &Keypair,
        streams: &Streams,
        outbound: &Outbound,
    ) -> Self {
        let mut client = Client::default();
        // A relay or a configured external address suggests an open port. Without either, the client retests
        // unreachable addresses only rarely.
        client.expects_closed = !settings.is_relay && settings.external.is_empty();
        // Requests of peers are accepted only once `poll` finds that this node can be dialled.
        let offers_server = false;
        AutoNat {
            streams: streams.clone(),
            key: key.clone(),
            transports: settings.transports,
            is_relay: settings.is_relay,
            configured_addrs: settings.external.to_vec(),
            client,
            pending: Vec::new(),
            recent_inbound: Box::default(),
            dial_backs: Protocol::new(streams, DIAL_BACK, limits::AUTONAT_DIAL_BACKS, features::AUTONAT),
            mapped: heapless::Vec::new(),
            confirmed: Vec::new(),
            listen_ips: FlatSet::default(),
            are_candidates_stale: true,
            verdict: Reachability::Unknown,
            stable_at: None,
            is_stably_reachable: false,
            server: Server::default(),
            requests: Protocol::new(streams, DIAL_REQUEST, limits::AUTONAT_SERVING, offers_server),
            rejections_in_progress: 0,
            dialler: None,
            outbound: outbound.clone(),
        }
    }

    /// Waits for the next event, which is for [`Self::on_event`].
    pub async fn next(&mut self) -> Event {
        let Self { dial_backs, requests, .. } = self;
        let request = async { Event::Request(requests.next().await) };
        let dial_back = async { Event::DialBack(dial_backs.next().await) };
        warren_base::optional::next_if(|| features::AUTONAT, future::or(request, dial_back)).await
    }

    /// Whether peers can dial this node, as far as is known.
    pub fn verdict(&self) -> Reachability {
        if features::AUTONAT { self.verdict } else { Reachability::Unknown }
    }

    /// Whether peers have been able to dial this node for long enough to do without relays.
    pub fn is_reachable(&self) -> bool {
        self.is_stably_reachable
    }

    /// Whether some or all peers cannot dial this node.
    pub fn is_private(&self) -> bool {
        matches!(self.verdict(), Reachability::Unreachable | Reachability::Partly)
    }

    /// Whether the servers could not reach this address.
    pub fn is_unreachable(&self, addr: &Multiaddr) -> bool {
        features::AUTONAT && self.client.is_reachable(addr) == Some(false)
    }

    /// Notes that the addresses to test may have changed.
    pub fn addresses_changed(&mut self) {
        self.are_candidates_stale = true;
    }

    /// Adds an address that the router maps to this node to the addresses to test.
    pub fn on_mapped(&mut self, addr: Multiaddr) {
        if !features::AUTONAT {
            return;
        }
        if self.mapped.contains(&addr) {
            return;
        }
        // A mapping may have opened a port that was found closed, so the earlier results are outdated.
        let expected_closed = std::mem::take(&mut self.client.expects_closed);
        if expected_closed && self.client.is_reachable(&addr) == Some(false) {
            self.client.invalidate(Instant::now());
        }
        // This node requests no more mappings than fit.
        let _ = self.mapped.push(addr);
        self.are_candidates_stale = true;
    }

    pub fn on_unmapped(&mut self, addr: &Multiaddr) {
        self.mapped.retain(|other| other != addr);
        self.are_candidates_stale = true;
    }

    /// Handles new listen addresses. If their IP addresses differ, the machine may be in another network, so
    /// all addresses are retested.
    pub fn on_listeners_changed(&mut self, listeners: &[Multiaddr], now: Instant) {
        if !features::AUTONAT {
            return;
        }
        let listen_ips: FlatSet<IpAddr> = listeners.iter().filter_map(scope::ip_of).collect();
        if self.listen_ips != listen_ips {
            self.listen_ips = listen_ips;
            self.client.invalidate(now);
        }
        self.are_candidates_stale = true;
    }

    /// Schedules a retest of the reachable addresses. Call this after a change of uplink, or when a peer that
    /// knows this node's addresses still connects through a relay.
    pub fn retest(&mut self, now: Instant) {
        if !features::AUTONAT {
            return;
        }
        self.client.retest(now);
    }

    pub fn on_disconnected(&mut self, peer: &PeerId) {
        if !features::AUTONAT {
            return;
        }
        self.client.remove_server(peer);
    }

    /// Records an inbound connection. Returns whether a test by this peer is pending.
    pub fn on_inbound(&mut self, peer: PeerId, addr: &Multiaddr) -> bool {
        if !features::AUTONAT {
            return false;
        }
        if !self.pending.is_empty()
            && let Some(kind) = ConnectionKind::of(addr)
        {
            self.recent_inbound.write((peer, kind));
        }
        self.pending.iter().any(|pending| pending.test.server == peer)
    }

    /// Adds a peer as a server if its identify information lists the protocol.
    pub fn on_introduced(&mut self, peer: PeerId, info: &Introduction, view: &View<'_>) {
        if !features::AUTONAT {
            return;
        }
        let ip = view.connections.ips(|other| *other == peer).next().map(|(_, ip)| ip);
        // Some peers list the protocol only on connections of one direction, and identify runs on each. So a missing
        // entry does not remove a server: if it has stopped serving, requests to it fail.
        if let Some(ip) = ip
            && info.protocols.contains(&DIAL_REQUEST)
        {
            self.client.add_server(peer, ip, view.now);
        }
    }

    /// Returns the next time at which [`Self::poll`] has work to do.
    pub fn next_timeout(&self) -> Option<Instant> {
        if !features::AUTONAT {
            return None;
        }
        self.client.next_timeout().into_iter().chain(self.stable_at).min()
    }

    /// Whether [`Self::poll`] has work to do now.
    pub fn is_due(&self, now: Instant) -> bool {
        if !features::AUTONAT {
            return false;
        }
        self.are_candidates_stale
            || self.client.has_changed()
            || self.next_timeout().is_some_and(|due| due <= now)
    }

    /// Sends the requests that are due, publishes changed results, and offers the server while peers can dial
    /// this node. `observed` are the addresses at which peers see this node.
    pub fn poll<'a>(
        &mut self,
        view: &View<'_>,
        observed: impl Iterator<Item = &'a Multiaddr>,
        actions: &mut Vec<Action>,
    ) {
        if !features::AUTONAT {
            return;
        }
        let now = view.now;
        if std::mem::take(&mut self.are_candidates_stale) {
            let candidates = self.candidates(view, observed);
            self.client.set_candidates(candidates, now);
        }
        if self.stable_at.is_some_and(|at| at <= now) {
            self.stable_at = None;
            self.is_stably_reachable = true;
        }
        while let Some(test) = self.client.poll(now, fastrand::f64()) {
            self.request(test);
        }
        if self.client.take_change() {
            self.publish_results(view, actions);
        }
        let is_dialable =
            self.is_relay || !self.configured_addrs.is_empty() || self.verdict == Reachability::Reachable;
        self.requests.offer(is_dialable);
    }

    /// Handles an event from [`Self::next`]. `stun` provides the NAT's filtering, which a dial from one
    /// server cannot reveal. `ports` is notified if a mapped address has stopped working.
    pub fn on_event(&mut self, event: Event, view: &View<'_>, stun: &StunService, ports: &PortMapping) {
        if !features::AUTONAT {
            return;
        }
        match event {
            Event::Request(StreamEvent::Inbound(caller, stream)) => self.on_request(caller, *stream, view),
            Event::Request(StreamEvent::Done(done)) => match done {
                RequestResult::Tested { test, nonce, outcome, sent } => {
                    let has_nonce = self.finish_request(nonce);
                    if outcome == TestOutcome::Unreached {
                        self.report_lost_mapping(&test.addr, ports);
                    }
                    let outcome = match outcome {
                        // The server claims success, but has not proved it with the nonce.
                        TestOutcome::Reached if !has_nonce => TestOutcome::Unconfirmed,
                        // The NAT admitted the server only because this node has sent packets to it before.
                        TestOutcome::Reached if stun.is_address_dependent(&test.addr) => {
                            TestOutcome::Unreached
                        }
                        other => other,
                    };
                    logs::debug!("{} on {}: {outcome:?}, for {sent} bytes", test.server, test.addr);
                    self.client.on_outcome(&test, outcome, sent, view.now, fastrand::f64());
                }
                RequestResult::Received(caller, request) => self.serve(caller, request),
                RequestResult::Served => {}
                RequestResult::Rejected => self.rejections_in_progress -= 1,
            },
            Event::DialBack(StreamEvent::Inbound(caller, mut stream)) => {
                if !self.pending.is_empty() {
                    let receive = async move {
                        let nonce =
                            timeout(limits::AUTONAT_HANDOVER, exchange::read_nonce(&mut stream)).await;
                        match nonce {
                            Some(Ok(nonce)) => DialBack::Nonce(caller, nonce, *stream),
                            _ => DialBack::Done,
                        }
                    };
                    self.dial_backs.serve(caller, receive, DialBack::Done);
                }
            }
            Event::DialBack(StreamEvent::Done(DialBack::Nonce(caller, nonce, stream))) => {
                if self.accept_nonce(caller.peer, nonce) {
                    let confirm = async move {
                        // The result is ignored: the server's response reports whether the confirmation
                        // arrived.
                        timeout(limits::AUTONAT_HANDOVER, exchange::confirm_nonce(stream)).await;
                        DialBack::Done
                    };
                    self.dial_backs.serve(caller, confirm, DialBack::Done);
                }
            }
            Event::DialBack(StreamEvent::Done(DialBack::Done)) => {}
        }
    }

    /// Notifies the port mapper that a server could not reach `addr`, if that is a mapped address which has
    /// been reachable so far.
    fn report_lost_mapping(&self, addr: &Multiaddr, ports: &PortMapping) {
        let was_reachable = self.client.is_reachable(addr) == Some(true);
        if was_reachable
            && self.mapped.contains(addr)
            && let Some(ip) = scope::ip_of(addr)
        {
            ports.on_unreached(ip);
        }
    }

    /// Accepts a returned nonce if it belongs to a pending request and `peer` has dialled this kind of
    /// address. Without the second check, a server could claim success over a connection that it did not have
    /// to dial.
    fn accept_nonce(&mut self, peer: PeerId, nonce: u64) -> bool {
        let Self { pending, recent_inbound, .. } = self;
        let expected = pending.iter_mut().find(|pending| pending.nonce == nonce && !pending.has_nonce);
        let Some(expected) = expected else { return false };
        let kind = ConnectionKind::of(&expected.test.addr);
        expected.has_nonce =
            recent_inbound.iter().any(|(other, other_kind)| *other == peer && Some(*other_kind) == kind);
        expected.has_nonce
    }

    /// Requests a test of an address from a server.
    fn request(&mut self, test: Test) {
        // The nonce need not be secret: only the server could gain by guessing it, and the server receives it anyway.
        let nonce = fastrand::u64(..);
        logs::debug!("requesting a test of {1} from {0}", test.server, test.addr);
        self.pending.push(Pending { test: test.clone(), nonce, has_nonce: false });
        let stream = self.requests.open(test.server);
        self.requests.spawn(async move {
            let response = async {
                Some(exchange::request_dial(stream.await.ok()?, &test.addr, nonce, test.allowance).await)
            };
            // `allowance` is the most padding that this test may send. After a timeout, nothing tells how
            // much was sent, so all of it is counted.
            let (outcome, sent) = timeout(limits::AUTONAT_REQUEST_TIMEOUT, response)
                .await
                .flatten()
                .unwrap_or((TestOutcome::Failed, test.allowance));
            RequestResult::Tested { test, nonce, outcome, sent }
        });
    }

    /// Removes a pending request. Returns whether its nonce came back.
    fn finish_request(&mut self, nonce: u64) -> bool {
        let index = self.pending.iter().position(|pending| pending.nonce == nonce);
        let has_nonce = index.is_some_and(|index| self.pending.swap_remove(index).has_nonce);
        if self.pending.is_empty() {
            self.recent_inbound.clear();
        }
        has_nonce
    }

    /// Publishes the addresses that servers reach, and withdraws those that they do not reach any more.
    fn publish_results(&mut self, view: &View<'_>, actions: &mut Vec<Action>) {
        let reachable: Vec<Multiaddr> = self.client.reachable().cloned().collect();
        let previous = std::mem::replace(&mut self.confirmed, reachable.clone());
        let is_lost = |addr: &&Multiaddr| {
            // A relay's addresses are configured by the user, and are never withdrawn.
            if self.is_relay || !view.external.contains(addr) {
                return false;
            }
            // A mapped address is published without a test, so it may fail without ever having been reached.
            let is_no_longer_reachable = previous.contains(addr) && !reachable.contains(addr);
            is_no_longer_reachable || self.is_unreachable(addr)
        };
        let lost: Vec<Multiaddr> = previous.iter().chain(&self.mapped).filter(is_lost).cloned().collect();
        let gained: Vec<Multiaddr> =
            reachable.iter().filter(|addr| !previous.contains(addr)).cloned().collect();
        let is_changed = !gained.is_empty() || !lost.is_empty();
        for addr in gained {
            logs::info!("peers can reach this node at {addr}");
            actions.push(Action::AddExternalAddress(addr));
        }
        for addr in lost {
            logs::info!("peers cannot reach this node at {addr}");
            actions.push(Action::RemoveExternalAddress(addr));
        }
        let verdict = self.client.verdict();
        if verdict != self.verdict {
            self.on_verdict(verdict, view.now);
            actions.push(Action::Reachability { verdict, addrs: reachable });
        } else if !is_changed {
            return;
        }
        actions.push(Action::Announce);
    }

    fn on_verdict(&mut self, verdict: Reachability, now: Instant) {
        logs::info!("{}", verdict.sentence());
        self.verdict = verdict;
        self.is_stably_reachable = false;
        self.stable_at = (verdict == Reachability::Reachable).then_some(now + limits::AUTONAT_CONFIRMED_FOR);
    }

    /// Returns the addresses to test, the most likely first: mapped, listen and observed addresses that any
    /// peer may dial. On a machine without a network, they include its loopback addresses.
    fn candidates<'a>(
        &self,
        view: &View<'_>,
        observed: impl Iterator<Item = &'a Multiaddr>,
    ) -> Vec<Multiaddr> {
        let is_candidate = |addr: &&Multiaddr| {
            if scope::is_circuit(addr) || self.configured_addrs.contains(addr) {
                return false;
            }
            // With no local networks, only public addresses may be dialled.
            let is_public = Networks::default().may_dial(addr);
            let is_loopback = scope::ip_of(addr).is_some_and(|ip| ip.is_loopback());
            is_public || (is_loopback && view.networks.may_dial(addr))
        };
        let own = self.mapped.iter().chain(&view.listeners).filter(is_candidate).cloned();
        own.chain(observed.filter(is_candidate).cloned()).collect()
    }

    /// Starts reading a peer's request, or rejects it if the server is overloaded.
    fn on_request(&mut self, caller: Caller, stream: Stream, view: &View<'_>) {
        let peer = caller.peer;
        let observed: Vec<IpAddr> = view.connections.ips(|other| *other == peer).map(|(_, ip)| ip).collect();
        let policy = DialPolicy { client: peer, observed, networks: view.networks.clone() };
        if self.requests.has_slot(caller) && self.admit(&policy, view.now) {
            let data_size = fastrand::u32(limits::AUTONAT_DATA_LEAST..=limits::AUTONAT_DATA_MOST);
            let receive = async move {
                let received = async { PendingRequest::receive(stream, &policy, data_size).await.ok()? };
                let received = timeout(limits::AUTONAT_RECEIVE, received).await.flatten();
                received.map_or(RequestResult::Served, |request| RequestResult::Received(caller, request))
            };
            self.requests.serve_for(limits::AUTONAT_RECEIVE, caller, receive, RequestResult::Served);
        } else if self.rejections_in_progress < limits::AUTONAT_SERVING {
            self.rejections_in_progress += 1;
            self.requests.spawn(async move {
                // It does not matter whether the peer reads the rejection.
                timeout(limits::AUTONAT_HANDOVER, exchange::reject(stream)).await;
                RequestResult::Rejected
            });
        }
    }

    /// Dials the requested address. A new port is used, because the peer's NAT may admit packets from ports
    /// that the peer has sent to.
    fn serve(&mut self, caller: Caller, request: PendingRequest<Stream>) {
        let peer = caller.peer;

        let addr = request.addr().clone();
        let dial = self.dialler().map(|dialler| dialler.dial(addr.clone(), FROM_NEW_PORT));
        let Some(Ok(dial)) = dial else {
            return logs::debug!("{peer} requests a dial of {addr}, for which there is no transport");
        };
        let serve = async move {
            match request.serve(peer, dial).await {
                Ok(is_reached) => logs::debug!("dialled {peer} at {addr}; reached: {is_reached}"),
                Err(e) => logs::debug!("cannot send {peer} the result of dialling {addr}: {e}"),
            }
            RequestResult::Served
        };
        self.requests.serve_for(limits::AUTONAT_RECEIVE, caller, serve, RequestResult::Served);
    }

    /// Counts a request of either AutoNAT version against the server's rate limits. Returns `false` if it
    /// must be rejected.
    pub fn admit(&mut self, policy: &DialPolicy, now: Instant) -> bool {
        policy.observed.first().is_some_and(|ip| self.server.admit(policy.client, *ip, now))
    }

    /// Starts the dials for an AutoNAT v1 request. The future resolves to the encoded response.
    pub fn dial_for_v1(
        &mut self,
        client: PeerId,
        targets: Vec<Multiaddr>,
    ) -> Result<BoxFuture<'static, Vec<u8>>, DialBackError> {
        let dialler = self.dialler().ok_or(DialBackError::Refused)?;
        let mut dials = Vec::new();
        for addr in targets {
            let Ok(dial) = dialler.dial(addr.clone(), FROM_NEW_PORT) else { continue };
            dials.push(Box::pin(exchange::reach(client, addr, dial)));
        }
        if dials.is_empty() {
            return Err(DialBackError::Refused);
        }
        let first = timeout_or(limits::AUTONAT_DIAL, select_ok(dials), || Err(DialBackError::Unreached));
        Ok(Box::pin(first.map(|result| v1::response(result.map(|(addr, _)| addr)))))
    }

    /// Returns the transport for dial-backs, creating it on first use.
    fn dialler(&mut self) -> Option<&mut Authenticated> {
        if self.dialler.is_none() {
            let created = transport::beside_node(&self.key, self.transports, &self.outbound);
            let (dialler, driver) =
                created.inspect_err(|e| logs::warn!("AutoNAT cannot dial for others: {e}")).ok()?;
            self.streams.spawn(driver);
            self.dialler = Some(dialler);
        }
        self.dialler.as_mut()
    }
}
