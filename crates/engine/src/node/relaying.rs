//! Handles relays: this node as a relay for others, and the peers that offer to relay for this node.
//!
//! The circuits themselves are in `net/relay`. [`Relaying`] owns the services that a relay offers beside
//! circuits. An ordinary member can relay too, but only for the members of its private rooms. With
//! `--relay-members`, it is a family's relay, which has no quota, and also serves its contacts.
//!
//! A relay's attestation tells a peer the IP addresses at the other ends of its circuits.

use std::time::Instant;

use libp2p::{Multiaddr, PeerId, Stream, swarm::ConnectionId};
use warren_base::{
    faults::{FaultList, Kind, faults},
    optional::Optional,
};
use warren_model::features;
use warren_net::internal::{
    connections::table::{AGENT, ConnectionTable},
    introduction::Introduction,
    nat::autonat::AutoNat,
    protocols::{Caller, Streams},
    relay::{Attestor, RelayLimits, attestation, rendezvous},
    scope::{self, Networks},
};
use warren_peers::{
    Connections,
    relay_services::{Refusals, RelayServices, ServiceRequest},
};

use super::behaviour::Behaviour;
use crate::settings::Config;

/// Whether this build can relay for the members of private rooms.
pub(super) const RELAYS_FOR_MEMBERS: bool = features::RELAY_SERVER.is_built && features::PRIVATE.is_built;

/// Whether this build can use a relay that serves only its members and contacts.
const USES_MEMBER_RELAYS: bool = features::PRIVATE.is_built || features::PAIRING.is_built;

/// The services of a relay beside its circuits: attestation, a rendezvous point, and AutoNAT v1.
pub(super) struct Relaying {
    attestor: Optional<Attestor, { features::RELAY_SERVER.is_built as usize }>,
    services: Optional<RelayServices, { features::RELAY_SERVER.is_built as usize }>,
    /// Whether the node runs as `warren relay`. Otherwise the services are not offered.
    is_relay: bool,
    /// For a family's relay, the numbers of refused reservations and circuits at the latest review.
    family_refusals: Option<[u32; 2]>,
}

impl Relaying {
    pub(super) fn new(streams: &Streams, config: &Config) -> Self {
        let is_relay = config.is_relay;
        let is_family_relay = config.is_family_relay();
        Relaying {
            attestor: Optional::new(|| Attestor::new(streams, is_relay || is_family_relay)),
            services: Optional::new(|| RelayServices::new(streams, is_relay)),
            is_relay,
            family_refusals: is_family_relay.then_some([0; 2]),
        }
    }

    /// Returns futures for the next request for an attestation, and for the next request to another service.
    ///
    /// They are separate because the node's loop gives them different priorities.
    pub(super) fn next(
        &mut self,
    ) -> (impl Future<Output = (Caller, Stream)>, impl Future<Output = ServiceRequest>) {
        (self.attestor.next(Attestor::next), self.services.next(RelayServices::next))
    }

    /// Answers a peer that asks for the IP addresses at the other ends of its circuits through this relay.
    pub(super) fn on_attestation(
        &mut self,
        caller: Caller,
        stream: Stream,
        behaviour: &Behaviour,
        table: &ConnectionTable,
    ) {
        let Some(attestor) = self.attestor.get_mut() else { return };
        let partner_ips = table.ips(|peer| behaviour.has_circuit_between(caller.peer, *peer)).collect();
        attestor.answer(caller, stream, partner_ips);
    }

    /// Answers a request to the rendezvous point, or for a dial-back.
    pub(super) fn on_service(
        &mut self,
        request: ServiceRequest,
        limits: &RelayLimits,
        autonat: &mut AutoNat,
        connections: &Connections,
    ) {
        let Some(services) = self.services.get_mut() else { return };
        let now = Instant::now();
        match request {
            ServiceRequest::Rendezvous(request) => services.on_rendezvous(request, limits, now),
            ServiceRequest::DialBack(request) => {
                services.on_dial_back(request, autonat, &connections.table, connections.book.networks(), now);
            }
        }
    }

    /// Reports a fault if the relay has refused requests since the last call.
    ///
    /// `refused` are the total numbers of refused reservations and circuits.
    pub(super) fn review_refusals(&mut self, refused: [u32; 2], faults: &FaultList) {
        if self.is_relay {
            self.services.with(|services| services.review(refused, faults));
        }
        if RELAYS_FOR_MEMBERS
            && let Some(reported) = &mut self.family_refusals
            && std::mem::replace(reported, refused) != refused
        {
            let message = "this relay has refused a member or an invited peer, which has reached a limit of \
                           circuits or requests; for higher limits, run 'warren relay'";
            faults!(faults, Kind::OverBudget).report_intermittent(&"relay", message.into());
        }
    }

    /// Returns the number of registrations at the rendezvous point, and the refusals of each kind of request.
    pub(super) fn counters(&self, refused: [u32; 2]) -> Option<(usize, Refusals)> {
        let services = self.services.get()?;
        Some((services.registrations(Instant::now()), services.refusals(refused)))
    }
}

/// Tells this node's relay client about a connected peer that offers to relay. It `is_known` if it is a contact,
/// or a member of a private room.
pub(super) fn on_relay_found(
    peer: PeerId,
    id: ConnectionId,
    info: &Introduction,
    is_known: bool,
    connections: &Connections,
    behaviour: &mut Behaviour,
) {
    let networks = connections.book.networks();
    let dialled = connections.table.dialled(&peer);
    if features::HAS_BROWSERS {
        // Remember the addresses at which browsers can reach this relay.
        behaviour.upkeep.browsers.on_relay(peer, &info.listen_addrs, networks, dialled);
    }
    let is_member = is_member_relay(info);
    if let Some(addr) = relay_address(dialled, &info.listen_addrs, is_member, networks)
        && let Ok(addr) = addr.clone().with_p2p(peer)
    {
        behaviour.relay_client.on_relay(peer, id, addr);
        // An ordinary member is a bootstrap peer because of its invitation, and was not chosen as a relay.
        behaviour.relay_client.set_bootstrap(&peer, !is_member && connections.bootstraps.has(&peer));
        if USES_MEMBER_RELAYS {
            behaviour.relay_client.set_for_members(&peer, is_member);
            // A stranger must not attract this node's connections by posing as a family's relay.
            let is_trusted = connections.bootstraps.has(&peer)
                || behaviour.relay_client.reservations().is_named(&peer)
                || is_known;
            behaviour.relay_client.set_for_family(&peer, is_trusted && is_family_relay(info));
        }
    }
}

/// Whether a peer that offers to relay is an ordinary member rather than a `warren relay`. Both report
/// warren's agent name, but an ordinary member does not offer the attestation protocol. A family's relay
/// offers it, so that all versions prefer that relay as they do a `warren relay`, and ask it for STUN.
fn is_member_relay(info: &Introduction) -> bool {
    USES_MEMBER_RELAYS
        && info.agent_version.starts_with(AGENT)
        && !info.protocols.contains(&attestation::PROTOCOL)
}

/// Whether a peer that offers to relay is a family's relay. Only a `warren relay` is a rendezvous point.
fn is_family_relay(info: &Introduction) -> bool {
    info.protocols.contains(&attestation::PROTOCOL) && !info.protocols.contains(&rendezvous::PROTOCOL)
}

/// Picks the address of a relay: the one that this node has `dialled`, or else one that the relay has
/// `reported`.
fn relay_address<'a>(
    dialled: Option<&'a Multiaddr>,
    reported: &'a [Multiaddr],
    is_member: bool,
    networks: &Networks,
) -> Option<&'a Multiaddr> {
    // Among a member's reported addresses, prefer a public one. The member may have dialled this node from a
    // home network that has the same private addresses as this one, so a private address may lead elsewhere.
    let is_preferred = |addr: &&Multiaddr| {
        is_member && !scope::is_circuit(addr) && scope::ip_of(addr).is_some_and(scope::is_public)
    };
    dialled
        .or_else(|| reported.iter().find(is_preferred))
        .or_else(|| reported.iter().find(|addr| networks.may_dial(addr)))
        .filter(|addr| !scope::is_circuit(addr))
}

#[cfg(feature = "relay-server")]
#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use warren_base::testing::{addr, peer};
    use warren_net::internal::protocols::streams;

    use super::*;
    use crate::{node::tests::config, settings::MemberRelaying};

    fn reports_refusals(config: &Config, refused: [u32; 2]) -> bool {
        let streams = Streams::new(streams::Behaviour::default().control(), Arc::default());
        let faults = FaultList::default();
        Relaying::new(&streams, config).review_refusals(refused, &faults);
        faults.has(Kind::OverBudget)
    }

    #[test]
    fn refusals_are_a_fault_of_a_relay_but_not_of_a_member() {
        let relay = Config { is_relay: true, ..config() };
        assert!(reports_refusals(&relay, [1, 0]));
        assert!(!reports_refusals(&relay, [0, 0]));
        assert!(!reports_refusals(&config(), [1, 0]));
        let family = Config { member_relaying: MemberRelaying::Family, ..config() };
        assert_eq!(reports_refusals(&family, [0, 1]), RELAYS_FOR_MEMBERS);
        assert!(!reports_refusals(&family, [0, 0]));
    }

    #[test]
    fn a_relay_is_used_at_its_dialled_address_and_never_through_another_relay() {
        let networks = Networks::default();
        let dialled = addr("/ip4/11.0.0.1/tcp/1");
        let circuit = addr(&format!("/ip4/11.0.0.3/tcp/1/p2p/{}/p2p-circuit", peer(1)));
        let reported = ["/ip4/192.168.1.2/tcp/1", "/ip4/11.0.0.2/tcp/1"].map(addr);
        assert_eq!(relay_address(Some(&dialled), &reported, true, &networks), Some(&dialled));
        assert_eq!(relay_address(None, &reported, true, &networks), Some(&reported[1]));
        assert_eq!(relay_address(None, &[circuit], true, &networks), None);
    }
}
