//! A network behaviour that enforces the connection limits: it accepts or refuses connections, and evicts
//! handshakes. It exchanges no messages.
//!
//! It replaces `libp2p-connection-limits`, which remembers every peer that was ever connected.
//!
//! The limits are shared among networks: IPv4 /24 or IPv6 /48 ranges.

use std::{
    collections::HashMap,
    convert::Infallible,
    fmt,
    net::{IpAddr, Ipv4Addr},
    task::{Context, Poll},
};

use futures::future::AbortHandle;
use libp2p::{
    Multiaddr, PeerId,
    core::{Endpoint, transport::PortUse},
    swarm::{
        ConnectionDenied, ConnectionId, FromSwarm, NetworkBehaviour, THandler, THandlerInEvent,
        THandlerOutEvent, ToSwarm, behaviour::ConnectionEstablished, dummy,
    },
};
use warren_base::flat::{FlatMap, FlatSet};

use super::{access::AccessLists, limits};
use crate::{
    limits::{PENDING_INBOUND, PENDING_OUTBOUND},
    scope::{self, Networks, Prefix},
    shares::{self, Origin},
    transport::handshakes::Handshakes,
};

/// Accepts or refuses connections. A refusal is a [`Denied`] within a `Denied` error of the swarm.
///
/// At a limit, a connection is admitted only if another network has more connections than the newcomer's (see
/// `shares::displaced`). A handshake is evicted here. An established connection is evicted by the connection
/// manager, which knows each connection's value. A peer with a reservation or a circuit at this relay has one
/// connection that is exempt from eviction, since the relay has its own limits for such peers.
pub struct Admission {
    /// State that is shared with the transports, through which their handshakes can be aborted.
    handshakes: Handshakes,
    /// The connections in both directions, during their handshake and afterwards, the oldest first.
    connections: FlatMap<ConnectionId, Connection>,
    /// Peers with a reservation or a circuit at this relay, each with its exempt connection.
    served: HashMap<PeerId, Option<ConnectionId>>,
    /// Maximum number of established connections.
    max_established: usize,
    /// The connected leaves. Each has one exempt connection in addition to `max_established`.
    leaves: FlatSet<PeerId>,
    access: AccessLists,
}

struct Connection {
    /// The IP address of the peer or its relay. `None` if the peer is local or this node dialled; such a
    /// connection is not evicted.
    origin: Origin,
    stage: Stage,
}

enum Stage {
    Dialing,
    /// In its inbound handshake, which the handle can abort.
    Handshake(Option<AbortHandle>),
    Established(PeerId),
}

/// Why a connection is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denied {
    /// The limit is reached, and no network has more connections than this one.
    Share(Prefix),
    /// The limit is exceeded, and too many connections are still waiting to be closed.
    Full,
    /// The handshake was evicted for another one, but completed before it could be aborted.
    Displaced,
    /// The limit of connections to this peer is reached.
    Peer,
    /// Too many dials are under way.
    Dials,
    /// The access lists do not admit this peer.
    Access,
}

impl Admission {
    /// Creates the behaviour with a limit of `most` established connections.
    pub fn new(handshakes: Handshakes, most: usize) -> Self {
        Admission {
            handshakes,
            connections: FlatMap::default(),
            served: HashMap::new(),
            max_established: most,
            leaves: FlatSet::default(),
            access: AccessLists::default(),
        }
    }

    pub fn set_most(&mut self, most: usize) {
        self.max_established = most;
    }

    /// Replaces the access lists. Existing connections stay open, and the peers that were found at bootstrap
    /// addresses without a peer ID are carried over.
    pub fn set_access(&mut self, access: AccessLists) {
        self.access = access.after(&self.access);
    }

    /// Whether the access lists admit `peer`.
    pub fn admits(&self, peer: &PeerId) -> bool {
        self.access.admits(peer)
    }

    /// Returns the number of established connections above the limit, which the connection manager has to
    /// close.
    pub fn excess(&self) -> usize {
        self.established().count().saturating_sub(self.max_established + self.leaves.len())
    }

    /// Sets the networks of this machine. Peers in them are exempt from eviction.
    pub fn set_networks(&mut self, networks: Networks) {
        self.handshakes.set_networks(networks);
    }

    /// Exempts one connection of a peer that has a reservation or a circuit at this relay.
    pub fn hold(&mut self, peer: PeerId) {
        self.served.entry(peer).or_insert(None);
        self.exempt(peer);
    }

    /// Treats a connected peer as a leaf of this hub until its last connection closes.
    pub fn add_leaf(&mut self, peer: PeerId) {
        self.leaves.insert(peer);
        self.hold(peer);
    }

    pub fn leaves(&self) -> &FlatSet<PeerId> {
        &self.leaves
    }

    /// Removes the exemption of a peer that no longer has a reservation or a circuit.
    pub fn lose(&mut self, peer: PeerId) {
        self.served.remove(&peer);
    }

    /// Exempts one connection of a peer in `served`, unless one is exempt already.
    fn exempt(&mut self, peer: PeerId) {
        let Some(exempted @ None) = self.served.get_mut(&peer) else { return };
        let is_of_peer = |stage: &Stage| matches!(stage, Stage::Established(other) if *other == peer);
        *exempted =
            self.connections.iter().find(|(_, connection)| is_of_peer(&connection.stage)).map(|(id, _)| *id);
    }

    fn closed(&mut self, id: ConnectionId, peer: PeerId) {
        self.connections.remove(&id);
        if let Some(exempted) = self.served.get_mut(&peer)
            && *exempted == Some(id)
        {
            *exempted = None;
            self.exempt(peer);
        }
    }

    /// Decides whether an inbound handshake may begin, and evicts another one if the limit is reached.
    fn admit_handshake(&mut self, ip: IpAddr, origin: Origin) -> Result<(), Denied> {
        let network = Prefix::of_owner(ip);
        // The new connection counts as one towards the share of its network.
        let newcomer = (origin, 1);
        if self.established().count() >= self.max_established + self.leaves.len() {
            // The connection manager evicts a connection once the new one is established.
            shares::displaced(newcomer, self.evictable()).ok_or(Denied::Share(network))?;
        }
        if self.pending().count() >= PENDING_INBOUND as usize {
            let id = shares::displaced(newcomer, self.pending()).ok_or(Denied::Share(network))?;
            if let Some(Connection { stage: Stage::Handshake(Some(abort)), .. }) =
                self.connections.remove(&id)
            {
                abort.abort();
            }
        }
        Ok(())
    }

    /// The handshakes, each with its origin and a size of 1, as [`shares::displaced`] takes them.
    fn pending(&self) -> impl Iterator<Item = (ConnectionId, Origin, usize)> + Clone {
        let pending =
            self.connections.iter().filter(|(_, connection)| matches!(connection.stage, Stage::Handshake(_)));
        pending.map(|(id, connection)| (*id, connection.origin, 1))
    }

    fn established(&self) -> impl Iterator<Item = (ConnectionId, PeerId, Origin)> + Clone {
        self.connections.iter().filter_map(|(id, connection)| match connection.stage {
            Stage::Established(peer) => Some((*id, peer, connection.origin)),
            _ => None,
        })
    }

    /// The established connections that can be evicted.
    fn evictable(&self) -> impl Iterator<Item = (ConnectionId, Origin, usize)> + Clone {
        let is_evictable =
            |(id, peer, _): &(ConnectionId, PeerId, Origin)| self.served.get(peer) != Some(&Some(*id));
        self.established().filter(is_evictable).map(|(id, _, origin)| (id, origin, 1))
    }

    /// Checks whether a connection that has completed its handshake may stay. The limit can be exceeded
    /// temporarily, until the connection manager has closed another connection.
    fn check_established(&self, peer: PeerId) -> Result<THandler<Self>, ConnectionDenied> {
        if !self.admits(&peer) {
            return Err(ConnectionDenied::new(Denied::Access));
        }
        let of_peer = self.established().filter(|(_, other, _)| *other == peer).count();
        if of_peer >= limits::CONNECTIONS_PER_PEER as usize {
            return Err(ConnectionDenied::new(Denied::Peer));
        }
        if self.excess() >= limits::CLOSING_CONNECTIONS {
            return Err(ConnectionDenied::new(Denied::Full));
        }
        Ok(dummy::ConnectionHandler)
    }
}

impl NetworkBehaviour for Admission {
    type ConnectionHandler = dummy::ConnectionHandler;
    type ToSwarm = Infallible;

    fn handle_pending_inbound_connection(
        &mut self,
        id: ConnectionId,
        local: &Multiaddr,
        remote: &Multiaddr,
    ) -> Result<(), ConnectionDenied> {
        // Take the handle that can abort this connection's handshake.
        let abort = self.handshakes.take_abort_handle();
        // Through a relay, the remote address is only a peer ID, and the local one is the relay's, whose IP
        // address is used instead. Relays that have only a DNS name all get 0.0.0.0, and so share a network.
        let direct = scope::ip_of(remote);
        let ip = direct.or_else(|| scope::next_hop(local)).unwrap_or(Ipv4Addr::UNSPECIFIED.into());
        // A direct peer in one of this machine's networks gets no origin, which exempts it from eviction. A
        // relayed peer always gets one, since anybody may come through a relay, even a local one.
        let origin = direct.map_or(Some(ip), |ip| self.handshakes.origin(ip));
        self.admit_handshake(ip, origin).map_err(ConnectionDenied::new)?;
        self.connections.insert(id, Connection { origin, stage: Stage::Handshake(abort) });
        Ok(())
    }

    fn handle_pending_outbound_connection(
        &mut self,
        id: ConnectionId,
        peer: Option<PeerId>,
        _: &[Multiaddr],
        _: Endpoint,
    ) -> Result<Vec<Multiaddr>, ConnectionDenied> {
        if peer.is_some_and(|peer| !self.admits(&peer)) {
            return Err(ConnectionDenied::new(Denied::Access));
        }
        let dials =
            self.connections.values().filter(|connection| matches!(connection.stage, Stage::Dialing)).count();
        if dials >= PENDING_OUTBOUND as usize {
            return Err(ConnectionDenied::new(Denied::Dials));
        }
        self.connections.insert(id, Connection { origin: None, stage: Stage::Dialing });
        Ok(Vec::new())
    }

    fn handle_established_inbound_connection(
        &mut self,
        id: ConnectionId,
        peer: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        if !self.connections.contains_key(&id) {
            return Err(ConnectionDenied::new(Denied::Displaced));
        }
        self.check_established(peer)
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        peer: PeerId,
        addr: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        // If `addr` is a bootstrap address without a peer ID, this peer now counts as a bootstrap peer.
        self.access.found(addr, peer);
        self.check_established(peer)
    }

    fn on_swarm_event(&mut self, event: FromSwarm<'_>) {
        match event {
            FromSwarm::ConnectionEstablished(ConnectionEstablished { peer_id, connection_id, .. }) => {
                let new = Connection { origin: None, stage: Stage::Dialing };
                self.connections.get_or_insert(connection_id, new).stage = Stage::Established(peer_id);
                self.exempt(peer_id);
            }
            FromSwarm::ConnectionClosed(closed) => {
                self.closed(closed.connection_id, closed.peer_id);
                if closed.remaining_established == 0 && self.leaves.remove(&closed.peer_id) {
                    self.lose(closed.peer_id);
                }
            }
            // Another behaviour refused the connection, or its handshake failed.
            FromSwarm::ListenFailure(failure) => {
                self.connections.remove(&failure.connection_id);
            }
            FromSwarm::DialFailure(failure) => {
                self.connections.remove(&failure.connection_id);
            }
            _ => {}
        }
    }

    fn on_connection_handler_event(&mut self, _: PeerId, _: ConnectionId, event: THandlerOutEvent<Self>) {
        match event {}
    }

    fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<Self::ToSwarm, THandlerInEvent<Self>>> {
        Poll::Pending
    }
}

impl fmt::Display for Denied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Denied::Share(network) => write!(f, "no connection is free, and {network} has its share"),
            Denied::Full => write!(f, "no connection is free"),
            Denied::Displaced => write!(f, "it made way for another network"),
            Denied::Peer => write!(f, "there are {} connections to this peer", limits::CONNECTIONS_PER_PEER),
            Denied::Access => write!(f, "the lists of --allow and --deny do not admit this peer"),
            Denied::Dials => write!(f, "{} other dials are under way", PENDING_OUTBOUND),
        }
    }
}

impl std::error::Error for Denied {}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, future::Abortable};
    use libp2p::{
        core::ConnectedPoint,
        swarm::behaviour::{ConnectionClosed, DialFailure, ListenFailure},
    };

    use super::*;
    use crate::tests::addr;

    /// An admission, and the handshakes that it may end.
    struct Gate {
        admission: Admission,
        handshakes: Vec<(usize, Abortable<futures::future::Pending<()>>)>,
        next: usize,
    }

    fn gate(most: usize) -> Gate {
        Gate { admission: Admission::new(Handshakes::default(), most), handshakes: Vec::new(), next: 0 }
    }

    impl Gate {
        /// A peer dials. Returns the number of the connection.
        fn dial_in(&mut self, from: &str) -> Result<usize, Denied> {
            let n = self.next;
            self.next += 1;
            let (handle, registration) = AbortHandle::new_pair();
            let from = from.parse().expect("an IP address");
            let origin = self.admission.handshakes.origin(from);
            self.admission.admit_handshake(from, origin)?;
            let inbound = Connection { origin, stage: Stage::Handshake(Some(handle)) };
            self.admission.connections.insert(ConnectionId::new_unchecked(n), inbound);
            self.handshakes.push((n, Abortable::new(futures::future::pending(), registration)));
            Ok(n)
        }

        /// The handshakes that were ended since the last call.
        fn ended(&mut self) -> Vec<usize> {
            let mut ended = Vec::new();
            self.handshakes.retain_mut(|(n, handshake)| {
                let is_ended = handshake.now_or_never().is_some();
                ended.extend(is_ended.then_some(*n));
                !is_ended
            });
            ended
        }

        fn establish(&mut self, n: usize, peer: PeerId) {
            self.admission.on_swarm_event(FromSwarm::ConnectionEstablished(ConnectionEstablished {
                peer_id: peer,
                connection_id: ConnectionId::new_unchecked(n),
                endpoint: &endpoint(),
                failed_addresses: &[],
                other_established: 0,
            }));
        }

        fn connect(&mut self, from: &str) -> Result<(usize, PeerId), Denied> {
            let (n, peer) = (self.dial_in(from)?, PeerId::random());
            self.establish(n, peer);
            Ok((n, peer))
        }

        fn close(&mut self, n: usize, peer: PeerId) {
            self.admission.on_swarm_event(FromSwarm::ConnectionClosed(ConnectionClosed {
                peer_id: peer,
                connection_id: ConnectionId::new_unchecked(n),
                endpoint: &endpoint(),
                cause: None,
                remaining_established: 0,
            }));
        }
    }

    fn endpoint() -> ConnectedPoint {
        let local_addr = addr("/ip4/203.0.113.1/tcp/1");
        ConnectedPoint::Listener { send_back_addr: local_addr.clone(), local_addr }
    }

    const HOME: &str = "198.51.100.7";

    #[test]
    fn a_newcomer_ends_a_handshake_of_the_network_with_most() {
        let mut gate = gate(100);
        let most = PENDING_INBOUND as usize;
        for n in 0..most {
            // Sixteen networks have two each.
            assert_eq!(gate.dial_in(&format!("45.10.{}.{}", n % 16, n)), Ok(n));
        }
        assert_eq!(gate.ended(), []);
        let denied = gate.dial_in("45.10.3.9").expect_err("its share");
        assert_eq!(denied.to_string(), "no connection is free, and 45.10.3.0/24 has its share");
        for n in 0..16 {
            gate.dial_in(&format!("198.51.{n}.1")).expect("a place");
            assert_eq!(gate.ended().len(), 1);
        }
        assert!(gate.dial_in("203.0.113.1").is_err(), "all networks have one");
        assert_eq!(gate.admission.pending().count(), most);
    }

    #[test]
    fn a_handshake_that_was_complete_already_makes_way_all_the_same() {
        let mut gate = gate(100);
        for _ in 0..PENDING_INBOUND {
            gate.dial_in(HOME).expect("a place");
        }
        gate.dial_in("203.0.113.1").expect("a place");
        let last = ConnectionId::new_unchecked(PENDING_INBOUND as usize - 1);
        let (local, remote) = (addr("/ip4/203.0.113.1/tcp/1"), addr("/ip4/198.51.100.7/tcp/9"));
        let mut established = |id| {
            let peer = PeerId::random();
            gate.admission.handle_established_inbound_connection(id, peer, &local, &remote)
        };
        let denied: Denied = established(last).err().expect("refused").downcast().expect("a Denied");
        assert_eq!(denied, Denied::Displaced);
        assert!(established(ConnectionId::new_unchecked(0)).is_ok());
    }

    #[test]
    fn a_full_node_begins_handshakes_only_of_networks_below_their_share() {
        let mut gate = gate(10);
        let all: Vec<_> = (0..10).map(|_| gate.connect(HOME).expect("a place")).collect();
        assert_eq!(
            gate.dial_in("198.51.100.8"),
            Err(Denied::Share(Prefix::of_owner([198, 51, 100, 0].into())))
        );
        assert_eq!(gate.admission.excess(), 0);
        let newcomer = gate.connect("203.0.113.1").expect("a place");
        assert_eq!(gate.admission.excess(), 1, "for the manager");
        gate.close(all[9].0, all[9].1);
        assert_eq!(gate.admission.excess(), 0);
        for (n, peer) in all.into_iter().take(9).chain([newcomer]) {
            gate.close(n, peer);
        }
        assert!(gate.admission.connections.is_empty());
    }

    #[test]
    fn connections_that_do_not_close_have_a_limit() {
        let mut gate = gate(1);
        for _ in 0..=limits::CLOSING_CONNECTIONS {
            assert!(gate.admission.check_established(PeerId::random()).is_ok());
            gate.establish(gate.next, PeerId::random());
            gate.next += 1;
        }
        assert!(gate.admission.check_established(PeerId::random()).is_err());
    }

    #[test]
    fn one_connection_of_a_served_peer_does_not_make_way() {
        let mut gate = gate(100);
        let (first, peer) = gate.connect(HOME).expect("a place");
        let second = gate.dial_in(HOME).expect("a place");
        gate.establish(second, peer);
        gate.admission.hold(peer);
        gate.admission.hold(peer);
        let evictable = |gate: &Gate| gate.admission.evictable().map(|(id, ..)| id).collect::<Vec<_>>();
        assert_eq!(evictable(&gate), [ConnectionId::new_unchecked(second)]);
        gate.close(first, peer);
        assert_eq!(evictable(&gate), [], "the other one");
        gate.admission.lose(peer);
        assert_eq!(evictable(&gate).len(), 1);
        gate.admission.hold(peer);
        gate.close(second, peer);
        gate.admission.lose(peer);
        assert!(gate.admission.connections.is_empty() && gate.admission.served.is_empty());
    }

    #[test]
    fn circuits_count_for_their_relay_and_neighbours_do_not_make_way() {
        let mut admission = Admission::new(Handshakes::default(), 100);
        admission.set_networks(Networks::new([([192, 168, 1, 1].into(), 24)], &[]));
        let peer = addr("/p2p/12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN");
        let relay = "/ip4/198.51.100.7/tcp/1/p2p/12D3KooWDpJ7As7BWAwRMfu1VU2WCqNjvq387JEYKDBj4kx6nXTN";
        let relayed = addr(&format!("{relay}/p2p-circuit"));
        let (here, near) = (addr("/ip4/192.168.1.1/tcp/1"), addr("/ip4/192.168.1.8/tcp/1"));
        let mut next = (0..).map(ConnectionId::new_unchecked);
        let mut dial_in = |local, remote| {
            admission.handle_pending_inbound_connection(next.next().expect("more"), local, remote)
        };
        let most = PENDING_INBOUND as usize;
        assert_eq!((0..most).filter(|_| dial_in(&relayed, &peer).is_ok()).count(), most);
        assert!(dial_in(&relayed, &peer).is_err(), "the relay has its share");
        assert_eq!((0..2 * most).filter(|_| dial_in(&here, &near).is_ok()).count(), most);
        admission.on_swarm_event(FromSwarm::ListenFailure(ListenFailure {
            local_addr: &here,
            send_back_addr: &near,
            error: &libp2p::swarm::ListenError::Aborted,
            connection_id: ConnectionId::new_unchecked(most + 1),
            peer_id: None,
        }));
        assert_eq!(admission.connections.len(), most - 1);
    }

    #[test]
    fn dials_and_connections_to_one_peer_are_limited() {
        let (mut gate, peer) = (gate(100), PeerId::random());
        let dial = |gate: &mut Gate, n| {
            let id = ConnectionId::new_unchecked(n);
            gate.admission.handle_pending_outbound_connection(id, Some(peer), &[], Endpoint::Dialer)
        };
        let most = PENDING_OUTBOUND as usize;
        assert!((0..most).all(|n| dial(&mut gate, n).is_ok()) && dial(&mut gate, most).is_err());
        for n in 0..limits::CONNECTIONS_PER_PEER as usize {
            assert!(gate.admission.check_established(peer).is_ok());
            gate.establish(n, peer);
        }
        assert!(gate.admission.check_established(peer).is_err());
        assert!(dial(&mut gate, most).is_ok());
        gate.admission.on_swarm_event(FromSwarm::DialFailure(DialFailure {
            peer_id: Some(peer),
            error: &libp2p::swarm::DialError::Aborted,
            connection_id: ConnectionId::new_unchecked(most),
        }));
        assert_eq!(gate.admission.connections.len(), most);
    }
}
