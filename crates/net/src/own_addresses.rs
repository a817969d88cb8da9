//! Selects which of its own addresses a node advertises.
//!
//! A container host has hundreds of addresses, most of them unreachable from other machines, and a message
//! has space for only a few. [`OwnAddresses`] filters the swarm's address events, so that a protocol sees
//! only the best addresses.

use libp2p::{
    Multiaddr,
    core::transport::ListenerId,
    multiaddr::Protocol,
    swarm::{
        ExpiredListenAddr, ExternalAddrExpired, FromSwarm, NewListenAddr, behaviour::ExternalAddrConfirmed,
    },
};

use super::{outward::Outward, scope};

/// The addresses of this node, ranked and limited for one protocol.
pub struct OwnAddresses {
    /// Maximum number of advertised addresses.
    max_count: usize,
    /// Maximum total size of the advertised addresses. Each counts three extra bytes for its encoding in a
    /// message.
    max_bytes: usize,
    /// All addresses, the best first.
    known: Vec<OwnAddress>,
}

#[derive(Debug)]
struct OwnAddress {
    addr: Multiaddr,
    /// Sort key, lower is better: the result of [`rank`], then whether this is not the source address of
    /// traffic to the Internet.
    rank: (u8, bool),
    /// Whether the node listens at the address.
    is_listener: bool,
    /// Whether the address is confirmed as external, or was configured by the user.
    is_external: bool,
    /// Whether the protocol has been notified of the address.
    is_advertised: bool,
}

/// Returns a sort key for an address of this node. Addresses that more peers can reach sort first.
pub fn rank(addr: &Multiaddr) -> u8 {
    // The circuit address at which this node made a reservation ends with this node's peer ID.
    let ends_with_peer_id = || matches!(addr.iter().last(), Some(Protocol::P2p(_)));
    // `ip_of` returns `None` for DNS names and for circuit addresses.
    match scope::ip_of(addr) {
        Some(ip) if scope::is_public(ip) => 0,
        Some(ip) if scope::is_local(ip) => 2,
        Some(_) => 4,
        // A DNS name, which the user has configured.
        None if !scope::is_circuit(addr) => 0,
        None if ends_with_peer_id() => 1,
        // A circuit address that a relay lists in addition to the one at which this node made its
        // reservation.
        None => 3,
    }
}

/// Returns a circuit address by which other networks can reach a `reservation` that was made at a non-public
/// address of the relay. Returns `None` for other reservations, or if `listeners` has no such address.
pub(crate) fn from_outside(reservation: &Multiaddr, listeners: &[Multiaddr]) -> Option<Multiaddr> {
    let is_non_public = |addr: &Multiaddr| scope::next_hop(addr).is_some_and(|ip| !scope::is_public(ip));
    let relay = scope::relay_of(reservation)?;
    if !is_non_public(reservation) {
        return None;
    }
    let Protocol::P2p(local) = reservation.iter().last()? else { return None };
    let listed = listeners.iter().filter(|addr| scope::relay_of(addr) == Some(relay));
    let mut outside = listed.filter(|addr| !is_non_public(addr) && !scope::is_for_browsers(addr));
    outside.next()?.clone().with_p2p(local).ok()
}

impl OwnAddresses {
    pub fn new(max_count: usize, max_bytes: usize) -> Self {
        OwnAddresses { max_count, max_bytes, known: Vec::new() }
    }

    /// Returns the best addresses, as many as fit the limits.
    pub fn iter(&self) -> impl Iterator<Item = &Multiaddr> {
        self.known.iter().take(self.fitting_count()).map(|own| &own.addr)
    }

    /// Returns the advertised addresses at which the node listens.
    pub(crate) fn listeners(&self) -> impl Iterator<Item = &Multiaddr> {
        self.known.iter().filter(|own| own.is_advertised && own.is_listener).map(|own| &own.addr)
    }

    /// Whether an address is advertised and confirmed as external.
    pub(crate) fn is_external(&self, addr: &Multiaddr) -> bool {
        self.known.iter().any(|own| own.is_advertised && own.is_external && own.addr == *addr)
    }

    /// Whether all addresses fit the limits.
    pub fn is_complete(&self) -> bool {
        self.fitting_count() == self.known.len()
    }

    /// Returns how many of the known addresses fit the limits.
    fn fitting_count(&self) -> usize {
        let mut bytes = 0;
        let fits = |own: &&OwnAddress| {
            bytes += own.addr.len() + 3;
            bytes <= self.max_bytes
        };
        self.known.iter().take(self.max_count).take_while(fits).count()
    }

    /// Filters a swarm event for the protocol. Events about this node's addresses are replaced by events
    /// about the selected addresses; all others are passed to `tell` unchanged.
    pub fn on_swarm_event(&mut self, event: FromSwarm<'_>, mut tell: impl FnMut(FromSwarm<'_>)) {
        let addr = match &event {
            FromSwarm::NewListenAddr(new) => new.addr,
            FromSwarm::ExpiredListenAddr(old) => old.addr,
            FromSwarm::ExternalAddrConfirmed(new) => new.addr,
            FromSwarm::ExternalAddrExpired(old) => old.addr,
            _ => return tell(event),
        };
        let at = self.known.iter().position(|own| own.addr == *addr).unwrap_or_else(|| {
            // Among local addresses, prefer the one that leads to the Internet: its network has the most
            // peers.
            let rank = (rank(addr), !scope::ip_of(addr).is_some_and(|ip| Outward::now().has(ip)));
            let at = self.known.partition_point(|own| own.rank <= rank);
            let addr = addr.clone();
            let own = OwnAddress { addr, rank, is_listener: false, is_external: false, is_advertised: false };
            self.known.insert(at, own);
            at
        });
        let Some(own) = self.known.get_mut(at) else { return };
        match &event {
            FromSwarm::NewListenAddr(_) => own.is_listener = true,
            FromSwarm::ExpiredListenAddr(_) => own.is_listener = false,
            FromSwarm::ExternalAddrConfirmed(_) => own.is_external = true,
            _ => own.is_external = false,
        }
        if own.is_advertised {
            tell(event);
        }
        self.known.retain(|own| own.is_listener || own.is_external);
        self.update_advertised(&mut tell);
    }

    /// Withdraws the addresses that no longer fit, and advertises those that fit now.
    fn update_advertised(&mut self, tell: &mut impl FnMut(FromSwarm<'_>)) {
        let fitting = self.fitting_count();
        for own in self.known.iter_mut().skip(fitting).filter(|own| own.is_advertised) {
            own.is_advertised = false;
            own.emit_events(tell);
        }
        for own in self.known.iter_mut().take(fitting).filter(|own| !own.is_advertised) {
            own.is_advertised = true;
            own.emit_events(tell);
        }
    }
}

impl OwnAddress {
    /// Emits the events that advertise or withdraw this address.
    fn emit_events(&self, tell: &mut impl FnMut(FromSwarm<'_>)) {
        // Protocols do not distinguish listeners, so any new ID will do for the events.
        let addr = &self.addr;
        let listener_id = ListenerId::next();
        if self.is_listener {
            tell(if self.is_advertised {
                FromSwarm::NewListenAddr(NewListenAddr { listener_id, addr })
            } else {
                FromSwarm::ExpiredListenAddr(ExpiredListenAddr { listener_id, addr })
            });
        }
        if self.is_external {
            tell(if self.is_advertised {
                FromSwarm::ExternalAddrConfirmed(ExternalAddrConfirmed { addr })
            } else {
                FromSwarm::ExternalAddrExpired(ExternalAddrExpired { addr })
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{connections::limits, tests::addr};

    /// What a protocol knows that learns the addresses in this order, each at a listener.
    fn told(own: &mut OwnAddresses, told: &mut Vec<Multiaddr>, is_new: bool, addr: &Multiaddr) {
        let listener_id = ListenerId::next();
        let event = match is_new {
            true => FromSwarm::NewListenAddr(NewListenAddr { listener_id, addr }),
            false => FromSwarm::ExpiredListenAddr(ExpiredListenAddr { listener_id, addr }),
        };
        own.on_swarm_event(event, |event| match event {
            FromSwarm::NewListenAddr(new) => told.push(new.addr.clone()),
            FromSwarm::ExpiredListenAddr(old) => told.retain(|addr| addr != old.addr),
            _ => panic!("another event"),
        });
    }

    #[test]
    fn the_best_addresses_are_told_whenever_they_come() {
        let (mut own, mut known) = (OwnAddresses::new(8, 1000), Vec::new());
        told(&mut own, &mut known, true, &addr("/ip4/127.0.0.1/tcp/1"));
        for n in 0..200 {
            told(&mut own, &mut known, true, &addr(&format!("/ip4/172.17.{n}.1/tcp/1")));
        }
        let public = addr("/ip4/203.0.113.1/tcp/1");
        told(&mut own, &mut known, true, &public);
        assert!(known.len() == 8 && known.contains(&public), "{known:?}");
        told(&mut own, &mut known, false, &public);
        assert!(known.len() == 8 && !known.contains(&public), "another one takes its place");
        for n in 0..200 {
            told(&mut own, &mut known, false, &addr(&format!("/ip4/172.17.{n}.1/tcp/1")));
        }
        assert_eq!(known, [addr("/ip4/127.0.0.1/tcp/1")]);
    }

    #[test]
    fn an_address_that_is_both_takes_one_place() {
        let (mut own, addr) = (OwnAddresses::new(2, 1000), addr("/ip4/203.0.113.1/tcp/1"));
        let mut events = Vec::new();
        let mut pass = |event| own.on_swarm_event(event, |event| events.push(format!("{event:?}")));
        pass(FromSwarm::NewListenAddr(NewListenAddr { listener_id: ListenerId::next(), addr: &addr }));
        pass(FromSwarm::ExternalAddrConfirmed(ExternalAddrConfirmed { addr: &addr }));
        assert_eq!(events.len(), 2, "{events:?}");
        assert_eq!(own.iter().count(), 1);
    }

    #[test]
    fn a_message_with_the_addresses_of_a_container_host_can_be_read() {
        let (mut own, mut known) =
            (OwnAddresses::new(usize::MAX, limits::IDENTIFY_ADDRESS_BYTES), Vec::new());
        for n in 0..500u16 {
            told(&mut own, &mut known, true, &addr(&format!("/ip6/fd00::{n:x}/udp/4001/quic-v1")));
        }
        let bytes: usize = known.iter().map(|addr| addr.len() + 3).sum();
        assert!(bytes <= limits::IDENTIFY_ADDRESS_BYTES && known.len() > 64, "{} addresses", known.len());
        assert!(!own.is_complete());
    }

    #[test]
    fn a_relay_in_the_same_home_is_also_announced_by_its_name() {
        let (relay, local) = (libp2p::PeerId::random(), libp2p::PeerId::random());
        let listed = |host: &str| addr(&format!("/{host}/tcp/1/p2p/{relay}/p2p-circuit"));
        let reserved = |host: &str| listed(host).with(Protocol::P2p(local));
        let (inside, name) = ("ip4/192.168.1.2", "dns4/relay.example.net");
        let listeners = [inside, name].map(listed);
        assert_eq!(from_outside(&reserved(inside), &listeners), Some(reserved(name)));
        assert_eq!(from_outside(&reserved(inside), &listeners[..1]), None);
        assert_eq!(from_outside(&reserved(name), &listeners), None);
    }
}
