//! Tracks the addresses at which browsers can reach this node and its relays.
//!
//! Each is a TCP or QUIC address with a WebSocket or WebTransport suffix. The swarm does not know these
//! addresses, so they use no space in announcements, invitations, mDNS or the DHT. Only identify and the
//! frontends report them.

use libp2p::{
    Multiaddr, PeerId,
    core::transport::ListenerId,
    multiaddr::Protocol,
    swarm::{ExpiredListenAddr, FromSwarm, NewListenAddr},
};

use super::limits;
use crate::{
    features,
    limits::ADDRESS_BYTES,
    own_addresses::OwnAddresses,
    scope::{self, Networks, is_browser_suffix, is_for_browsers},
};

#[derive(Default)]
pub struct BrowserAddresses {
    /// The browser addresses of this node, the best first.
    pub(super) own: Vec<Multiaddr>,
    /// The browser addresses of the connected relays.
    relays: Vec<(PeerId, Multiaddr)>,
    /// The suffix that follows `/quic-v1` in WebTransport addresses. `None` if WebTransport is not offered.
    pub webtransport: Option<Multiaddr>,
}

impl BrowserAddresses {
    /// Recomputes this node's browser addresses from its `native` ones, those of plain TCP and QUIC. For each
    /// change, `tell` gets the event that the swarm would send for a new or expired listen address.
    pub fn update(&mut self, native: &OwnAddresses, tell: &mut dyn FnMut(FromSwarm<'_>)) {
        // In an identify message, each address takes up to 3 more bytes for its key and length.
        let mut bytes: usize = native.iter().map(|addr| addr.len() + 3).sum();
        let mut own = Vec::new();
        for addr in native.iter().filter_map(|addr| self.derive(addr)) {
            bytes += addr.len() + 3;
            if bytes > limits::IDENTIFY_ADDRESS_BYTES + limits::BROWSER_ADDRESS_BYTES
                || own.len() == limits::BROWSER_ADDRESSES
            {
                break;
            }
            own.push(addr);
        }
        // The events need a listener ID. Any will do, since the behaviours that get them ignore it.
        let listener_id = ListenerId::next();
        for addr in self.own.iter().filter(|addr| !own.contains(addr)) {
            tell(FromSwarm::ExpiredListenAddr(ExpiredListenAddr { listener_id, addr }));
        }
        for addr in own.iter().filter(|addr| !self.own.contains(addr)) {
            tell(FromSwarm::NewListenAddr(NewListenAddr { listener_id, addr }));
        }
        self.own = own;
    }

    /// Returns the browser address that belongs to an address of this node, if there is one.
    fn derive(&self, addr: &Multiaddr) -> Option<Multiaddr> {
        // A browser dials a URL, which cannot name an IPv6 zone.
        if scope::is_circuit(addr) || matches!(addr.iter().next()?, Protocol::Ip6zone(_)) {
            return None;
        }
        if is_for_browsers(addr) {
            return Some(addr.clone());
        }
        let addr = native_part(addr);
        match addr.iter().last()? {
            Protocol::Tcp(_) if features::WEB => Some(addr.with(Protocol::Ws("/".into()))),
            Protocol::QuicV1 => Some(self.webtransport.as_ref()?.iter().fold(addr, Multiaddr::with)),
            _ => None,
        }
    }

    /// Like [`Self::on_relay`], and accepts the host name by which this node has `dialled` the relay.
    pub fn on_relay(
        &mut self,
        relay: PeerId,
        addrs: &[Multiaddr],
        networks: &Networks,
        dialled: Option<&Multiaddr>,
    ) {
        self.forget(&relay);
        let name = dialled.filter(|addr| !scope::is_circuit(addr)).and_then(name_of);
        let is_acceptable = |addr: &&Multiaddr| {
            let has_dialled_name = || name.is_some() && name_of(addr) == name;
            let is_allowed = networks.may_dial(&native_part(addr)) || has_dialled_name();
            is_for_browsers(addr) && addr.len() <= ADDRESS_BYTES && is_allowed
        };
        for addr in addrs.iter().filter(is_acceptable).take(limits::BROWSER_ADDRESSES) {
            self.relays.push((relay, addr.clone()));
        }
    }

    pub fn forget(&mut self, peer: &PeerId) {
        self.relays.retain(|(relay, _)| relay != peer);
    }

    /// Returns the addresses of this node, then those of the relays for which `is_used` is true, each with
    /// `/p2p/PEER`.
    pub fn all(&self, local: PeerId, is_used: &dyn Fn(&PeerId) -> bool) -> Vec<Multiaddr> {
        let mut all = Vec::new();
        for addr in &self.own {
            all.extend(addr.clone().with_p2p(local).ok());
        }
        for (relay, addr) in &self.relays {
            if is_used(relay) {
                all.extend(addr.clone().with_p2p(*relay).ok());
            }
        }
        all
    }
}

fn name_of(addr: &Multiaddr) -> Option<String> {
    match addr.iter().next()? {
        Protocol::Dns(name) | Protocol::Dns4(name) | Protocol::Dns6(name) => Some(name.into_owned()),
        _ => None,
    }
}

/// Returns the TCP or QUIC address at the start of `addr`.
fn native_part(addr: &Multiaddr) -> Multiaddr {
    addr.iter().take_while(|part| !is_browser_suffix(part) && !matches!(part, Protocol::P2p(_))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::addr;

    #[test]
    fn a_browser_is_sent_to_a_relay_only_by_the_name_that_this_node_has_dialled() {
        let relay = PeerId::random();
        let reported = ["relay", "other"].map(|host| addr(&format!("/dns4/{host}.example/tcp/443/wss")));
        let dialled = addr("/dns4/relay.example/tcp/4001");
        let mut browsers = BrowserAddresses::default();
        browsers.on_relay(relay, &reported, &Networks::default(), Some(&dialled));
        let named = reported[0].clone().with(Protocol::P2p(relay));
        let expected = Vec::from_iter(features::WEB.then_some(named));
        assert_eq!(browsers.all(PeerId::random(), &|_| true), expected);
    }
}
