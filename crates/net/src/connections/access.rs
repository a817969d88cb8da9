//! Decides which peers may connect, according to the options `--allow` and `--deny`.

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use warren_base::flat::FlatSet;

use crate::{features, scope::peer_of};

/// The configured allow and deny lists. If both are empty, every peer may connect.
#[derive(Clone, Debug, Default)]
pub struct AccessLists {
    /// If this is not empty, only these peers, the bootstrap peers and the relays may connect.
    allowed: FlatSet<PeerId>,
    denied: FlatSet<PeerId>,
    /// Bootstrap peers and relays.
    named: FlatSet<PeerId>,
    /// Addresses of bootstrap peers without a peer ID, each with the peer that was last found there.
    anonymous: Vec<(Multiaddr, Option<PeerId>)>,
}

impl AccessLists {
    /// Builds the lists. Bootstrap peers and relays are implicitly allowed, since the user configured them.
    pub fn from_lists(
        allow: &[PeerId],
        deny: &[PeerId],
        bootstrap: &[Multiaddr],
        relays: &[(PeerId, Multiaddr)],
    ) -> Self {
        if !features::ACCESS_LISTS {
            return AccessLists::default();
        }
        let relays = relays.iter().map(|(peer, _)| *peer);
        let unknown = bootstrap.iter().filter(|addr| peer_of(addr).is_none());
        AccessLists {
            allowed: allow.iter().copied().collect(),
            denied: deny.iter().copied().collect(),
            named: bootstrap.iter().filter_map(peer_of).chain(relays).collect(),
            anonymous: unknown.map(|addr| (addr.clone(), None)).collect(),
        }
    }

    /// Completes new lists that replace `before`: carries over the peers that were found at bootstrap
    /// addresses without a peer ID.
    pub fn after(mut self, before: &AccessLists) -> Self {
        for (addr, peer) in &mut self.anonymous {
            *peer = before.anonymous.iter().find(|(other, _)| other == addr).and_then(|(_, peer)| *peer);
        }
        self
    }

    /// Whether a connection with `peer` is allowed.
    pub fn admits(&self, peer: &PeerId) -> bool {
        if !features::ACCESS_LISTS {
            return true;
        }
        let is_named = || {
            self.named.contains(peer) || self.anonymous.iter().any(|(_, found)| found.as_ref() == Some(peer))
        };
        !self.denied.contains(peer) && (self.allowed.is_empty() || self.allowed.contains(peer) || is_named())
    }

    /// Records that a dial of `addr` reached `peer`. If that is a bootstrap address without a peer ID, the
    /// peer counts as a bootstrap peer.
    pub fn found(&mut self, addr: &Multiaddr, peer: PeerId) {
        if !features::ACCESS_LISTS {
            return;
        }
        // `addr` matches if it is the bootstrap address, with or without `/p2p/PEER` at the end.
        let is_there = |bootstrap: &Multiaddr| {
            let mut parts = addr.iter();
            bootstrap.iter().all(|part| parts.next() == Some(part))
                && parts.all(|part| part == Protocol::P2p(peer))
        };
        if let Some((_, found)) = self.anonymous.iter_mut().find(|(bootstrap, _)| is_there(bootstrap)) {
            *found = Some(peer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{scope::peer_of, tests::addr};

    fn access(options: &[(&str, String)]) -> AccessLists {
        let values = |wanted| options.iter().filter(move |(name, _)| *name == wanted).map(|(_, value)| value);
        let peers = |name| values(name).map(|id| id.parse().expect("a peer ID")).collect::<Vec<PeerId>>();
        let bootstrap: Vec<Multiaddr> = values("bootstrap").map(|text| addr(text)).collect();
        let relay = |text: &String| (peer_of(&addr(text)).expect("a peer ID"), addr(text));
        let relays: Vec<_> = values("relay").map(relay).collect();
        AccessLists::from_lists(&peers("allow"), &peers("deny"), &bootstrap, &relays)
    }

    #[test]
    fn a_denied_peer_is_refused_and_others_are_not() {
        let (eve, ada) = (PeerId::random(), PeerId::random());
        assert!(access(&[]).admits(&eve));
        let access =
            access(&[("deny", eve.to_base58()), ("bootstrap", format!("/ip4/192.0.2.1/tcp/1/p2p/{eve}"))]);
        assert!(!access.admits(&eve), "also if it was named elsewhere");
        assert!(access.admits(&ada));
    }

    #[test]
    fn of_the_others_only_named_peers_are_admitted_beside_allowed_ones() {
        let [ada, bootstrap, relay, place, eve] = [(); 5].map(|()| PeerId::random());
        let options = [
            ("allow", ada.to_base58()),
            ("bootstrap", format!("/ip4/192.0.2.1/tcp/1/p2p/{bootstrap}")),
            ("bootstrap", "/dns4/meet.example.net/tcp/1".into()),
            ("relay", format!("/ip4/192.0.2.2/tcp/1/p2p/{relay}")),
        ];
        let mut lists = access(&options);
        assert!([ada, bootstrap, relay].iter().all(|peer| lists.admits(peer)));
        assert!(!lists.admits(&place) && !lists.admits(&eve));
        let found = |addr: &str, peer| (addr.parse::<Multiaddr>().expect("valid"), peer);
        for (addr, peer) in [
            found("/dns4/meet.example.net/tcp/2", eve),
            found("/dns4/meet.example.net", eve),
            found(&format!("/dns4/meet.example.net/tcp/1/p2p/{relay}/p2p-circuit/p2p/{eve}"), eve),
            found("/dns4/meet.example.net/tcp/1", place),
        ] {
            lists.found(&addr, peer);
        }
        assert!(lists.admits(&place) && !lists.admits(&eve));
        let again = access(&options).after(&lists);
        assert!(again.admits(&place), "a reload does not forget it");
        assert!(!access(&options[..2]).after(&lists).admits(&place), "unless it is not named any more");
    }
}
