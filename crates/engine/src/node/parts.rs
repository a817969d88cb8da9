//! Lends the subsystems that every build has to those that stand on the rooms.

use libp2p::{Multiaddr, PeerId, Swarm};
use warren_base::optional::Optional;
use warren_model::{features, grantee::Grantee};
use warren_net::internal::{nat::Traversal, scope};
use warren_peers::{Connections, meeting::Meeting};
use warren_tunnels::Tunnels;

use super::{
    Api,
    behaviour::Behaviour,
    browsers::Browsers,
    choice::Choices,
    connectivity::Connectivity,
    contact_hooks::ContactHooks,
    contacts::{self, Contacts},
    dht::Dht,
    exposure::Exposure,
};
use crate::{
    api::Refusal,
    settings::{self, Config},
};

/// The fields of a [`Node`](super::Node) that the rooms use, borrowed for one event.
pub(super) struct Parts<'a> {
    pub(super) config: &'a mut Config,
    pub(super) swarm: &'a mut Swarm<Behaviour>,
    pub(super) browsers: &'a Browsers,
    pub(super) connections: &'a mut Connections,
    pub(super) contacts: &'a mut Contacts,
    pub(super) meeting: &'a mut Meeting,
    pub(super) traversal: &'a mut Traversal,
    pub(super) dht: &'a mut Dht,
    pub(super) tunnels: &'a mut Optional<Tunnels, { features::HAS_TUNNELS as usize }>,
    pub(super) choices: &'a mut Choices,
    pub(super) exposure: &'a Exposure,
    pub(super) api: &'a mut Api,
}

impl Parts<'_> {
    pub(super) fn connectivity(&self) -> Connectivity<'_> {
        Connectivity::new(self.swarm, self.connections, self.traversal, self.exposure)
    }

    /// Runs an operation of the contacts, with the subsystems that it needs.
    pub(super) fn with_contacts<T>(
        &mut self,
        rooms: &mut dyn ContactHooks,
        run: impl FnOnce(&mut Contacts, &mut contacts::Context<'_>) -> T,
    ) -> T {
        let Parts { config, tunnels, connections, swarm, .. } = self;
        run(self.contacts, &mut contacts::Context { config, rooms, tunnels, connections, swarm })
    }

    /// Whether a peer or a room has a permission here, from the configuration, the stored list or a running
    /// client.
    pub(super) fn has_permissions(&self, grantee: &Grantee) -> bool {
        self.tunnels.get().is_some_and(|tunnels| tunnels.has_grants_to(grantee))
            || self.config.file_rules.iter().any(|rule| rule.from == *grantee)
            || self.contacts.stored().has_grants(grantee)
    }

    pub(super) fn connect(&mut self, addr: Multiaddr) -> Result<(), Refusal> {
        settings::dialable(&addr)
            .map_err(String::from)
            .and_then(|()| self.connections.dial(addr.clone(), self.swarm))
            .map_err(|why| Refusal::Dial { addr, why })
    }

    /// Sends STUN requests to the bootstrap peers and the relays, to learn the address at which they see this
    /// node.
    pub(super) fn ask_peers_for_stun(&mut self) {
        let Parts { swarm, connections, traversal, .. } = self;
        let reservations = swarm.behaviour().relay_client.reservations();
        // An ordinary member that relays for its private rooms does not count.
        let is_stun_server = |peer: &PeerId| {
            connections.bootstraps.has(peer)
                || (reservations.is_used(peer) && !reservations.is_for_members(peer))
        };
        // A connection by name or by IPv6 does not reveal the external IPv4 address, so the IPv4 addresses of
        // such servers are asked too.
        let by_ipv4 = traversal.uplinks().map(|uplinks| uplinks.stun_servers()).unwrap_or_default();
        let connected = connections.table.addresses(is_stun_server).map(|(_, addr)| addr);
        // A peer that is connected by TCP has announced its QUIC addresses. Only those at the IP address of
        // its connection are trusted.
        let announced = connections.table.ips(is_stun_server).flat_map(|(peer, ip)| {
            let addrs = connections.book.addresses(peer).map(|(addr, _)| addr);
            addrs.filter(move |addr| scope::ip_of(addr) == Some(ip))
        });
        let by_name = connections.table.quic_by_name(is_stun_server);
        traversal.stun.ask_peers(connected.chain(&by_ipv4).chain(announced).chain(&by_name));
    }
}
