//! Restricts whom a leaf connects to.
//!
//! If the node is nothing but a leaf, it looks for no other peers. If it also has a direct connection to the
//! hub, it does not need the other bootstrap peers either.

use libp2p::Multiaddr;
use warren_model::features;
use warren_net::internal::scope::peer_of;

/// How far a leaf has withdrawn from other peers. The default is that of a node that is no leaf.
#[derive(Default)]
pub(super) struct Seclusion {
    /// The addresses of the hub, while this node is in the hub's room.
    hub_addrs: Vec<Multiaddr>,
    /// Whether the node is in no other room, has no other contact, and is no relay.
    is_only_leaf: bool,
    /// Whether, in addition, the link to the hub is up and the hub is connected without a relay.
    is_direct: bool,
}

impl Seclusion {
    /// Whether the node is nothing but a leaf, and so looks for no peers.
    #[inline]
    pub(super) fn is_only_leaf(&self) -> bool {
        features::LEAVES.is_built && self.is_only_leaf
    }

    /// Whether the node needs no connection but the direct one to its hub.
    pub(super) fn is_direct(&self) -> bool {
        self.is_direct
    }

    /// Records the present state, and returns whether it has changed.
    ///
    /// This runs after every event, so `hub_addrs` are copied only after a change.
    pub(super) fn update<'a, I: Iterator<Item = &'a Multiaddr>>(
        &mut self,
        hub_addrs: impl Fn() -> I,
        is_only_leaf: bool,
        has_direct_link: bool,
    ) -> bool {
        let is_direct = is_only_leaf && has_direct_link;
        let has_same_flags = self.is_only_leaf == is_only_leaf && self.is_direct == is_direct;
        if has_same_flags && hub_addrs().eq(&self.hub_addrs) {
            return false;
        }
        *self = Seclusion { hub_addrs: hub_addrs().cloned().collect(), is_only_leaf, is_direct };
        true
    }

    /// Returns the addresses to stay connected to: those of the `configured` bootstrap peers that are
    /// still needed, and those of the hub.
    pub(super) fn bootstrap_addrs(
        &self,
        configured: impl Iterator<Item = Multiaddr>,
    ) -> impl Iterator<Item = Multiaddr> {
        let is_needed = |addr: &Multiaddr| {
            // The hub's addresses are appended below, and must not appear twice.
            if self.hub_addrs.contains(addr) {
                return false;
            }
            let leads_to_hub = peer_of(addr) == self.hub_addrs.first().and_then(peer_of);
            !self.is_direct || leads_to_hub
        };
        configured.filter(is_needed).chain(self.hub_addrs.iter().cloned())
    }
}

#[cfg(test)]
mod tests {
    use warren_base::testing::{addr, peer};

    use super::*;

    fn at(peer_number: usize, port: u16) -> Multiaddr {
        addr(&format!("/ip4/192.0.2.1/tcp/{port}/p2p/{}", peer(peer_number)))
    }

    #[test]
    fn only_a_change_is_reported() {
        let hub = [at(1, 1), at(1, 2)];
        let mut seclusion = Seclusion::default();
        assert!(seclusion.update(|| hub[..1].iter(), false, false));
        assert!(!seclusion.update(|| hub[..1].iter(), false, true), "it still needs its other peers");
        assert!(seclusion.update(|| hub.iter(), false, true));
        assert!(seclusion.update(|| hub.iter(), true, true));
        assert!(!seclusion.update(|| hub.iter(), true, true));
    }

    #[test]
    fn a_direct_link_makes_other_bootstrap_peers_unnecessary() {
        let hub = [at(1, 1)];
        let configured = [at(1, 1), at(1, 2), at(2, 3)];
        let mut seclusion = Seclusion::default();
        seclusion.update(|| hub.iter(), true, false);
        assert!(seclusion.bootstrap_addrs(configured.iter().cloned()).eq([at(1, 2), at(2, 3), at(1, 1)]));
        seclusion.update(|| hub.iter(), true, true);
        assert!(seclusion.bootstrap_addrs(configured.iter().cloned()).eq([at(1, 2), at(1, 1)]));
    }
}
