//! Remembers which IP address answered when a DNS name was dialled. The swarm knows such a connection only by
//! the name, but per-network limits and identify need the IP address.

use std::{net::IpAddr, sync::Arc};

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use warren_base::mutex::Mutex;

use crate::{limits, scope};

/// The results of successful dials by name, the latest first. Clones share the list.
#[derive(Clone, Default)]
pub struct ResolvedNames(Arc<Mutex<Vec<Resolution>>>);

/// The result of a successful dial by name.
#[derive(Clone, Debug)]
pub struct Resolution {
    /// The address that was dialled.
    pub named: Multiaddr,
    /// The address that answered, with an IP address in place of the name.
    pub answered: Multiaddr,
    /// The name's first address in the other IP family, which need not work.
    pub(crate) other_family: Option<IpAddr>,
}

impl ResolvedNames {
    pub(crate) fn insert(&self, resolution: Resolution) {
        let mut known = self.0.lock();
        known.retain(|other| other.named != resolution.named);
        known.insert(0, resolution);
        known.truncate(limits::DNS_RESOLVED);
    }

    /// Returns the address that answered the latest dial of `named`. The result ends with `peer`, even if the
    /// dialled address did not.
    pub fn get(&self, named: &Multiaddr, peer: PeerId) -> Option<Multiaddr> {
        Some(self.resolution(named, peer)?.answered)
    }

    /// Looks up the latest dial of `named`, which has reached `peer`. For a circuit, that is the dial of its relay.
    pub fn resolution(&self, named: &Multiaddr, peer: PeerId) -> Option<Resolution> {
        if !scope::has_name(named) {
            return None;
        }
        let host = scope::relay_of(named).unwrap_or(peer);
        let of_host = |addr: &Multiaddr| addr.clone().with_p2p(host).ok();
        let dialled = of_host(&named.iter().take_while(|part| *part != Protocol::P2pCircuit).collect())?;
        let known = self.0.lock();
        let found = known.iter().find(|one| of_host(&one.named).as_ref() == Some(&dialled))?;
        Some(Resolution {
            named: named.clone(),
            answered: scope::with_circuit_of(of_host(&found.answered)?, named),
            other_family: found.other_family,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::addr;

    #[test]
    fn a_name_and_its_circuits_lead_to_the_latest_address() {
        let resolved = ResolvedNames::default();
        let [relay, peer] = [(); 2].map(|()| PeerId::random());
        let named = addr("/dnsaddr/relay.example");
        for ip in ["192.0.2.1", "192.0.2.2"] {
            let answered = addr(&format!("/ip4/{ip}/tcp/1/p2p/{relay}"));
            resolved.insert(Resolution { named: named.clone(), answered, other_family: None });
        }
        let latest = format!("/ip4/192.0.2.2/tcp/1/p2p/{relay}");
        assert_eq!(resolved.get(&named, relay), Some(addr(&latest)));
        assert_eq!(resolved.get(&named, peer), None);
        let circuit = addr(&format!("{named}/p2p/{relay}/p2p-circuit/p2p/{peer}"));
        assert_eq!(resolved.get(&circuit, peer), Some(addr(&format!("{latest}/p2p-circuit/p2p/{peer}"))));
    }
}
