//! Implements the command `ping`: measures one round trip to a peer, and reports the path that it took.
//!
//! The measurement uses libp2p's ping protocol. A lease makes the node dial the peer if necessary, and names
//! the best connection, which files and forwarded ports use too.

use std::{
    future::poll_fn,
    io,
    net::{IpAddr, SocketAddr},
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use futures::{FutureExt, future::BoxFuture};
use libp2p::{PeerId, swarm::ConnectionId};
use warren_base::delay::Delay;
use warren_model::{Nick, PeerName, event::Route, features, label};
use warren_net::internal::{
    connections::{
        table::AGENT,
        upkeep::{PING, ping},
    },
    nat::hole_punch::PunchObstacle,
    protocols::{Lease, Streams},
    relay::throttling::QuotaKind,
    scope,
};
use warren_peers::{Connections, limits::PUNCHING_TIME};
use warren_tunnels::limits::TUNNEL_SEEK_TIMEOUT;

use super::{Node, client::require};
use crate::api::{
    Answer, AnswerSender, Refusal,
    limits::PING_WAIT,
    reply,
    route::{Pong, RelayKind, WhyRelayed, describe_throttling},
};

/// Maximum number of pings in progress. Each holds a lease and a stream.
const PINGS_AT_ONCE: usize = 16;

/// Pause before a ping is repeated whose stream has broken. A peer serves two ping streams on a connection,
/// and drops the oldest for a third.
const PING_RETRY: Duration = Duration::from_millis(250);

/// The pings in progress.
pub(super) struct Pings {
    streams: Streams,
    running: Vec<Ping>,
}

/// One ping that a client waits for.
pub(super) struct Ping {
    peer: PeerId,
    answer: AnswerSender,
    lease: Lease,
    timeout: Duration,
    deadline: Delay,
    /// The connection in use and the exchange on it. `None` while the peer is not connected.
    exchange: Option<(ConnectionId, BoxFuture<'static, io::Result<Duration>>)>,
    /// The measured time, once the peer has answered.
    round_trip: Option<Duration>,
}

impl Pings {
    pub(super) fn new(streams: &Streams) -> Self {
        Pings { streams: streams.clone(), running: Vec::new() }
    }

    fn begin(&mut self, peer: PeerId, timeout: Duration, answer: &AnswerSender) -> Result<(), Refusal> {
        if self.running.len() >= PINGS_AT_ONCE {
            return Err(Refusal::Ping("too many pings are in progress; wait for one to end".into()));
        }
        self.running.push(Ping {
            peer,
            answer: answer.clone(),
            lease: self.streams.lease(peer),
            timeout,
            deadline: Delay::new(timeout),
            exchange: None,
            round_trip: None,
        });
        Ok(())
    }

    /// Waits until a ping is answered or has timed out, and returns it for [`Node::on_ping_ended`].
    pub(super) fn next(&mut self) -> impl Future<Output = Box<Ping>> {
        poll_fn(|cx| match self.running.iter_mut().position(|ping| ping.poll(cx).is_ready()) {
            Some(index) => Poll::Ready(Box::new(self.running.swap_remove(index))),
            None => Poll::Pending,
        })
    }
}

impl Ping {
    /// Drives the exchange, and begins it again whenever another connection becomes the best one.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.deadline.poll_unpin(cx).is_ready() {
            return Poll::Ready(());
        }
        let Some(best) = self.lease.connection(cx) else {
            self.exchange = None;
            return Poll::Pending;
        };
        let mut pause = Duration::ZERO;
        loop {
            if let Some((connection, exchange)) = &mut self.exchange
                && *connection == best
            {
                self.round_trip = ready!(exchange.poll_unpin(cx)).ok();
                if self.round_trip.is_some() {
                    return Poll::Ready(());
                }
                pause = PING_RETRY;
            }
            let stream = self.lease.open_on(best, PING);
            let exchange = async move {
                Delay::new(pause).await;
                ping(&mut stream.await?).await
            };
            self.exchange = Some((best, Box::pin(exchange)));
        }
    }

    /// Explains why there is no answer. `nick` is the peer's name, and `throttled` is the quota that slows
    /// its connection.
    fn failure(&self, nick: Option<&Nick>, throttled: Option<QuotaKind>) -> Refusal {
        let why = match (throttled, &self.exchange) {
            (Some(quota), _) => &describe_throttling(quota),
            (None, Some(_)) => "it is connected, but busy or just gone",
            (None, None) => {
                "it is offline, refuses this node, or has no relay in common with it; see 'warren status' at both \
                 ends"
            }
        };
        let name = match nick {
            Some(nick) => label::name(nick.as_str()),
            None => self.peer.to_base58(),
        };
        Refusal::Ping(format!("{name} has not answered within {:?}: {why}", self.timeout))
    }
}

impl Node {
    /// Begins a ping, which sends its result to `answer` later.
    pub(super) fn ping(
        &mut self,
        name: &PeerName,
        timeout: Option<Duration>,
        answer: &AnswerSender,
    ) -> Result<(), Refusal> {
        require(features::CONTROL)?;
        let peer = self.recipient(name)?;
        if peer == *self.swarm.local_peer_id() {
            return Err(Refusal::Itself(peer));
        }
        // A search in the mainline DHT takes much longer than a dial.
        let may_need_search = self.meeting.is_on() && !self.connections.table.has(&peer);
        let timeout = timeout.unwrap_or(if may_need_search { TUNNEL_SEEK_TIMEOUT } else { PING_WAIT });
        let pings = self.pings.get_mut().ok_or(Refusal::NotBuilt(features::CONTROL.noun))?;
        pings.begin(peer, timeout, answer)
    }

    /// Answers the client of a ping that has ended.
    pub(super) fn on_ping_ended(&mut self, ping: &Ping, now: Instant) {
        let peer = ping.peer;
        let nick = self.name_of(&peer);
        let connection = ping.exchange.as_ref().map(|(connection, _)| *connection);
        let route = Route::find(&self.connections.table, &peer, connection, &|peer| self.name_of(peer), now);
        let (Some(round_trip), Some(route)) = (ping.round_trip, route) else {
            let throttled = self.connections.table.throttling(&peer, now);
            // The check closes a dead connection, so that the next ping dials the peer again. A throttled one
            // is alive, and would fail the check too.
            if throttled.is_none() {
                self.connections.check(peer);
            }
            return reply(&ping.answer, Err(ping.failure(nick.as_ref(), throttled)));
        };
        let facts = route.relay.as_ref().map(|(relay, _)| self.relay_facts(&peer, relay, &route, now));
        let why_relayed = facts.map(RelayFacts::why_relayed);
        reply(&ping.answer, Ok(Answer::Pong(Box::new(Pong { peer, nick, round_trip, route, why_relayed }))));
    }

    fn relay_facts(&self, peer: &PeerId, relay: &PeerId, route: &Route, now: Instant) -> RelayFacts {
        let entry = self.connections.table.peers.get(peer);
        let nats = self.traversal.stun.summaries();
        let obstacle = self.traversal.hole_punch.obstacle(peer);
        let Connections { book, bootstraps, table, .. } = &self.connections;
        let is_on_link = |ip: IpAddr| scope::is_local(ip) && book.networks().is_on_link(ip);
        let own_ips = || nats.iter().flat_map(|nat| &nat.external).map(SocketAddr::ip);
        let peer_ips = || book.introduced(*peer).filter_map(scope::ip_of);
        let is_behind_same_nat = obstacle == Some(PunchObstacle::SameNat)
            || peer_ips().any(|ip| ip.is_ipv4() && scope::is_public(ip) && own_ips().any(|own| own == ip));
        let is_all_local = scope::ip_of(&route.addr).is_some_and(is_on_link)
            && !own_ips().chain(peer_ips()).any(scope::is_public);
        let was_found_by_mdns = self.connections.lan_peers().any(|other| other == peer);
        let reservations = self.swarm.behaviour().relay_client.reservations();
        let relay_agent = table.peers.get(relay).and_then(|entry| entry.agent.as_ref());
        let relay = if relay_agent.is_some_and(|agent| !agent.starts_with(AGENT)) {
            RelayKind::Foreign
        } else if reservations.is_for_members(relay) {
            RelayKind::Member
        } else if bootstraps.has(relay) || reservations.is_named(relay) {
            RelayKind::Named
        } else {
            RelayKind::Discovered
        };
        RelayFacts {
            relay,
            // Many homes have the same private subnet, so an address in it proves nothing by itself.
            is_in_same_network: (was_found_by_mdns || is_behind_same_nat || is_all_local)
                && peer_ips().any(is_on_link),
            is_behind_same_nat,
            is_new: entry.is_some_and(|entry| now < entry.last_established_at + PUNCHING_TIME),
            has_quic: self.reloads.config().transports.has_quic(),
            is_quic_shunned: self.paths.get().is_some_and(|paths| paths.is_shunned(peer)),
            is_relay_by_quic: scope::is_quic(&route.addr),
            has_asked_stun: self.traversal.stun.has_servers(),
            has_stun_answered: nats.iter().any(|nat| !nat.external.is_empty()),
            obstacle,
        }
    }
}

/// The facts that explain why the connection to a peer is relayed.
#[derive(Clone, Copy)]
struct RelayFacts {
    relay: RelayKind,
    is_in_same_network: bool,
    /// Whether the peer has this node's public IPv4 address.
    is_behind_same_nat: bool,
    /// Whether the first hole punches may still be running.
    is_new: bool,
    has_quic: bool,
    /// Whether QUIC to the peer is refused, because it has carried too little.
    is_quic_shunned: bool,
    /// Whether the relay is connected by QUIC, which proves that UDP passes.
    is_relay_by_quic: bool,
    has_asked_stun: bool,
    has_stun_answered: bool,
    /// The obstacle that has prevented a hole punch over UDP.
    obstacle: Option<PunchObstacle>,
}

impl RelayFacts {
    fn why_relayed(self) -> WhyRelayed {
        match self.obstacle {
            _ if self.is_in_same_network && !self.is_new => WhyRelayed::SameNetwork,
            // This is certain, so there is no point in waiting for further attempts.
            Some(PunchObstacle::RandomPorts) => WhyRelayed::RandomPorts,
            // A hole punch over TCP may succeed despite each of the reasons below.
            _ if self.is_new => WhyRelayed::Trying,
            _ if self.is_behind_same_nat => WhyRelayed::SameNat,
            _ if !self.has_quic => WhyRelayed::NoQuic,
            _ if self.is_quic_shunned => WhyRelayed::SlowUdp,
            _ if self.has_asked_stun && !self.has_stun_answered && !self.is_relay_by_quic => {
                WhyRelayed::NoUdp
            }
            _ if !self.has_stun_answered => WhyRelayed::NoStun(self.relay),
            Some(PunchObstacle::NotAttested) => WhyRelayed::Unconfirmed(self.relay),
            _ => WhyRelayed::Failed,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_fact_has_its_reason() {
        let usual = RelayFacts {
            relay: RelayKind::Named,
            is_in_same_network: false,
            is_behind_same_nat: false,
            is_new: false,
            has_quic: true,
            is_quic_shunned: false,
            is_relay_by_quic: false,
            has_asked_stun: true,
            has_stun_answered: true,
            obstacle: None,
        };
        let silent = RelayFacts { has_stun_answered: false, ..usual };
        let without_stun = RelayFacts { has_asked_stun: false, ..silent };
        let random = Some(PunchObstacle::RandomPorts);
        for (facts, why) in [
            (usual, WhyRelayed::Failed),
            (silent, WhyRelayed::NoUdp),
            (RelayFacts { is_relay_by_quic: true, ..silent }, WhyRelayed::NoStun(RelayKind::Named)),
            (without_stun, WhyRelayed::NoStun(RelayKind::Named)),
            (RelayFacts { has_quic: false, ..without_stun }, WhyRelayed::NoQuic),
            (RelayFacts { is_new: true, ..without_stun }, WhyRelayed::Trying),
            (RelayFacts { is_quic_shunned: true, ..usual }, WhyRelayed::SlowUdp),
            (RelayFacts { is_new: true, obstacle: random, ..usual }, WhyRelayed::RandomPorts),
            (
                RelayFacts { obstacle: Some(PunchObstacle::NotAttested), ..usual },
                WhyRelayed::Unconfirmed(RelayKind::Named),
            ),
            (RelayFacts { is_in_same_network: true, ..silent }, WhyRelayed::SameNetwork),
            (RelayFacts { is_behind_same_nat: true, ..usual }, WhyRelayed::SameNat),
        ] {
            assert_eq!(facts.why_relayed(), why);
        }
    }
}
