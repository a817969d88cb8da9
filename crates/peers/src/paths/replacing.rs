//! Starts a trial (see `trial.rs`) when a QUIC connection carries too little, and carries out its verdict.
//!
//! If TCP is better, the peer's address is *shunned*: the transport refuses QUIC to it and from it. Dials,
//! relays and hole punches then fall back to TCP as they do where UDP is blocked.

use std::{
    net::IpAddr,
    sync::atomic::Ordering::Relaxed,
    time::{Duration, Instant},
};

use futures::FutureExt;
use libp2p::{Multiaddr, PeerId, swarm::ConnectionId};
use warren_base::logs;
use warren_net::internal::{
    connections::{table::ConnectionTable, upkeep::PING},
    scope,
    transport::{
        gauge::{PathReport, Symptom},
        handshakes::Handshakes,
    },
};

use super::{
    Event, Paths,
    detours::other_transport,
    limits,
    probe::{Probes, Witness},
    trial::{self, SymptomPauses, Verdict},
};
use crate::{network::Network, peering::Connections};

/// How long QUIC is refused for a shunned address. That outlasts the hole punches of the new connection.
const SHUN_DURATION: Duration = Duration::from_secs(30 * 60);

/// Interval at which a shunned peer is checked for a connection. Without one, the shun is lifted, since a bad
/// path is better than none.
const SHUN_CHECK: Duration = Duration::from_secs(20);

/// A peer that connects through a relay so soon after its QUIC connection has timed out was not gone, so the
/// path may be at fault.
const RETURN_AFTER_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Replacing {
    /// The latest report that a connection has timed out, and its time.
    timed_out: Option<(PathReport, Instant)>,
    /// The running trial. There is only one at a time, or they would measure each other.
    trial: Option<Trial>,
    /// For how long each symptom is ignored after a trial that found no remedy.
    pauses: SymptomPauses,
    /// The shunned addresses, the oldest first.
    shuns: Vec<Shun>,
    /// Passes the shunned addresses to the transport.
    handshakes: Handshakes,
}

struct Trial {
    /// The transport's report that has started the trial.
    report: PathReport,
    /// The connection on trial, or `None` if it is closed already.
    connection: Option<ConnectionId>,
    /// The host at which the two transports are compared.
    witness: Option<(PeerId, IpAddr)>,
    /// The TCP address of the witness, which is dialled if the verdict closes its QUIC connection.
    tcp: Option<Multiaddr>,
}

/// An address with which QUIC is refused.
struct Shun {
    peer: PeerId,
    ip: IpAddr,
    until: Instant,
    /// When to check whether the peer is connected.
    next_check_at: Instant,
}

impl Paths {
    /// Starts a trial for a connection with a symptom, unless a trial is running, the peer is on a local
    /// network, or the symptom is being ignored.
    pub(super) fn on_path_report(
        &mut self,
        report: PathReport,
        connections: &Connections,
        network: &dyn Network,
        now: Instant,
    ) {
        if report.symptom == Symptom::Timeout {
            self.replacing.timed_out = Some((report, now));
            return;
        }
        if report.symptom == Symptom::Stall {
            self.stalls.push(report);
            return;
        }
        let PathReport { peer, ip, symptom, .. } = report;
        let table = &connections.table;
        let is_on_local_network = connections.book.networks().is_neighbour(ip);
        let is_ignored = !self.replacing.pauses.allows(symptom, now);
        if self.replacing.trial.is_some() || is_on_local_network || is_ignored {
            return;
        }
        // Connection IDs increase, so this is the newest connection.
        let connection = quic_connections(table, peer).max();
        // Prefer a bootstrap peer or relay as the witness. Any other peer may be behind a NAT that admits no
        // new connection.
        let is_host =
            |peer: &PeerId| connections.bootstraps.has(peer) || network.protocols().is_relay_in_use(peer);
        let hosts = std::iter::once(&peer).chain(table.peers.keys()).filter(|peer| is_host(peer));
        // The order is: the slow peer if it is a host, the other hosts, and then the slow peer in any case.
        let (witness_host, witness) =
            hosts.chain([&peer]).find_map(|host| self.witness(*host, connections)).unzip();
        // `Void` means that packets vanish. Such a connection may have to be closed even without a
        // comparison.
        if witness.is_some() || symptom == Symptom::Void {
            let tcp = witness.as_ref().map(|witness| witness.tcp.clone());
            self.replacing.trial = Some(Trial { report, connection, witness: witness_host, tcp });
            let probes = Probes {
                streams: self.streams.clone(),
                suspect: (peer, connection),
                witness,
                outbound: self.outbound.clone(),
            };
            self.tasks.spawn(trial::judge(probes).map(|verdict| Some(Event::Verdict(verdict))));
        }
    }

    /// Starts a trial if the peer whose QUIC connection has just timed out is back through a relay.
    pub(super) fn review_timeout(&mut self, connections: &Connections, network: &dyn Network, now: Instant) {
        let timed_out = &mut self.replacing.timed_out;
        timed_out.take_if(|(_, lost_at)| now > *lost_at + RETURN_AFTER_TIMEOUT);
        if let Some((report, _)) = timed_out.take_if(|(report, _)| connections.table.is_relayed(&report.peer))
        {
            // The peer is there, so the timeout means that its packets have vanished.
            self.on_path_report(PathReport { symptom: Symptom::Void, ..report }, connections, network, now);
        }
    }

    /// Whether QUIC to a peer is refused at present.
    pub fn is_shunned(&self, peer: &PeerId) -> bool {
        self.replacing.shuns.iter().any(|shun| shun.peer == *peer)
    }

    /// Sends a packet on the direct QUIC connection to a peer that has just connected through a relay.
    ///
    /// That peer may have given up the direct connection. Any packet then provokes a reset, whereas the next
    /// keep-alive is many seconds away.
    pub(super) fn nudge(&mut self, peer: PeerId, table: &ConnectionTable) {
        if let Some(connection) = quic_connections(table, peer).max()
            && self.tasks.has_room()
        {
            self.tasks.spawn(self.streams.open_on(peer, connection, PING).map(|_| None));
        }
    }

    /// Returns a peer as a witness, if this node has dialled it directly outside its local networks. The
    /// result has the peer with its IP address, and its addresses for QUIC and for TCP.
    fn witness(&self, peer: PeerId, connections: &Connections) -> Option<((PeerId, IpAddr), Witness)> {
        let book = &connections.book;
        let (ip, dialled) = self.direct_dialled_address(peer, connections)?;
        if !self.has_tcp || book.networks().is_neighbour(ip) {
            return None;
        }
        let was_dialled_by_quic = scope::is_quic(&dialled);
        // For the other transport, prefer a known address of the peer to a guess at the same port.
        let is_other_transport =
            |addr: &Multiaddr| scope::ip_of(addr) == Some(ip) && scope::is_quic(addr) != was_dialled_by_quic;
        let other =
            book.dialable(peer).into_iter().find(is_other_transport).or_else(|| other_transport(&dialled))?;
        let (quic, tcp) = if was_dialled_by_quic { (dialled, other) } else { (other, dialled) };
        let has_quic = was_dialled_by_quic || book.is_confirmed(peer, &quic);
        Some(((peer, ip), Witness { quic, tcp, has_quic }))
    }
}

impl Replacing {
    pub(super) fn new(handshakes: Handshakes, now: Instant) -> Self {
        Replacing {
            timed_out: None,
            trial: None,
            pauses: SymptomPauses::new(now),
            shuns: Vec::new(),
            handshakes,
        }
    }

    /// Carries out the verdict of the running trial. Returns the TCP address to dial if the witness loses its
    /// QUIC connection.
    pub(super) fn on_verdict(
        &mut self,
        verdict: Verdict,
        table: &ConnectionTable,
        network: &mut dyn Network,
        now: Instant,
    ) -> Option<Multiaddr> {
        let Trial { report, connection, witness, tcp } = self.trial.take()?;
        match verdict {
            Verdict::TcpIsBetter => {
                logs::info!("QUIC carries far less than TCP: replacing the connection to {}", report.peer);
                for (peer, ip) in [Some((report.peer, report.ip)), witness].into_iter().flatten() {
                    if self.shuns.len() == limits::ENTRIES {
                        self.shuns.remove(0);
                    }
                    self.shuns.push(Shun {
                        peer,
                        ip,
                        until: now + SHUN_DURATION,
                        next_check_at: now + SHUN_CHECK,
                    });
                    for id in quic_connections(table, peer) {
                        network.close(id);
                    }
                }
                self.update_transport();
                let (witness, _) = witness?;
                if quic_connections(table, witness).next().is_some() {
                    return tcp;
                }
            }
            // `Silent` means that the probes got nothing back. The transport keeps `is_void` true for as long
            // as the connection's packets vanish.
            Verdict::Silent if report.is_void.load(Relaxed) => {
                logs::info!("no data reaches {} any more: closing that connection", report.peer);
                if let Some(id) = connection {
                    network.close(id);
                }
            }
            // `Slow` means that TCP is no remedy, so no further trial is started for a while.
            Verdict::Slow => self.pauses.pause_all_symptoms(now),
            Verdict::Silent | Verdict::Keep => self.pauses.pause_symptom(report.symptom, now),
        }
        None
    }

    /// Forgets what was found out about the former network.
    pub(super) fn on_moved(&mut self, now: Instant) {
        self.pauses = SymptomPauses::new(now);
        self.shuns.clear();
        self.update_transport();
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.shuns.iter().map(|shun| shun.next_check_at).min()
    }

    /// Lifts the shuns that have expired, or whose peer is not connected.
    pub(super) fn poll(&mut self, table: &ConnectionTable, now: Instant) {
        while let Some(at) = self.shuns.iter().position(|shun| shun.next_check_at <= now) {
            let shun = &mut self.shuns[at];
            shun.next_check_at = now + SHUN_CHECK;
            let is_lost = !table.has(&shun.peer);
            if is_lost || now >= shun.until {
                self.shuns.remove(at);
                self.update_transport();
            }
            // The peer is not connected at all, so shunning has not helped, and the next trial must wait.
            if is_lost {
                self.pauses.pause_all_symptoms(now);
            }
        }
    }

    fn update_transport(&self) {
        self.handshakes.set_quic_blocked(self.shuns.iter().map(|shun| shun.ip).collect());
    }
}

/// Returns the direct QUIC connections to a peer.
fn quic_connections(table: &ConnectionTable, peer: PeerId) -> impl Iterator<Item = ConnectionId> {
    let all = table.peers.get(&peer).into_iter().flat_map(|entry| &entry.connections);
    all.filter(|(_, connection)| connection.is_direct_quic()).map(|(id, _)| *id)
}
