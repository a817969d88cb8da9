//! Where dials by name have connected. The swarm knows such a connection only by the name.

use std::sync::Arc;

use libp2p::{Multiaddr, PeerId};

use crate::{base::mutex::Mutex, net::limits};

/// Addresses with a name, each with the IP address that answered, the latest first. Clones share them.
#[derive(Clone, Default)]
pub struct ResolvedNames(Arc<Mutex<Vec<(Multiaddr, Multiaddr)>>>);

impl ResolvedNames {
    pub(crate) fn insert(&self, named: Multiaddr, answered: Multiaddr) {
        let mut pairs = self.0.lock();
        pairs.retain(|(other, _)| *other != named);
        pairs.insert(0, (named, answered));
        pairs.truncate(limits::DNS_RESOLVED);
    }

    /// Where the latest dial of `named` has connected. Both addresses end with `peer`, which the dial need not have named.
    pub(crate) fn get(&self, named: &Multiaddr, peer: PeerId) -> Option<Multiaddr> {
        let of_peer = |addr: &Multiaddr| addr.clone().with_p2p(peer).ok();
        of_peer(&self.0.lock().iter().find(|(other, _)| of_peer(other).as_ref() == Some(named))?.1)
    }
}
