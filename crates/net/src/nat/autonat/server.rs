//! The AutoNAT server's policy: which clients may request a dial, how often, and to which addresses. It does
//! no I/O; [`super::AutoNat`] performs the dials.
//!
//! A dial for a client sends packets to a third party, so there are rate limits: for each peer, for each
//! owner ([`Prefix::of_owner`]), and for all together. The server dials only an IP address of the client, or
//! one for which the client has sent enough dial data. It also dials only addresses that this node would dial
//! for any peer ([`Networks::may_dial`]).

use std::{net::IpAddr, time::Instant};

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use warren_base::{
    flat::FlatMap,
    rate_limit::{self, Bucket, Rate},
};

use super::limits;
use crate::{
    limits::ADDRESS_BYTES,
    scope::{self, Networks, Prefix},
};

/// The token buckets of the server's rate limits.
#[derive(Debug, Default)]
pub struct Server {
    peers: FlatMap<PeerId, Bucket>,
    owners: FlatMap<Prefix, Bucket>,
    all: Option<Bucket>,
}

const PEER: Rate = Rate { burst: limits::AUTONAT_BURST_PER_PEER, interval: limits::AUTONAT_RATE_PER_PEER };
const OWNER: Rate = Rate { burst: limits::AUTONAT_BURST_PER_OWNER, interval: limits::AUTONAT_RATE_PER_OWNER };
const ALL: Rate = Rate { burst: limits::AUTONAT_BURST, interval: limits::AUTONAT_RATE };

impl Server {
    /// Counts a request from `peer` at `ip` against the rate limits. Returns `false` if it must be rejected.
    pub fn admit(&mut self, peer: PeerId, ip: IpAddr, now: Instant) -> bool {
        let owner = Prefix::of_owner(ip);
        // `take` changes nothing: it returns the bucket as it would be without one token. The buckets are
        // stored only if all three limits allow the request.
        let charged_peer = PEER.after_taking(self.peers.get(&peer).copied(), now);
        let owner_bucket = self.owners.get(&owner).copied();
        // When few shared tokens are left, they are kept for the owners that have used the fewest.
        if !rate_limit::has_share((&OWNER, owner_bucket), (&ALL, self.all), now) {
            return false;
        }
        let charged_owner = OWNER.after_taking(owner_bucket, now);
        let (Some(charged_peer), Some(charged_owner), Some(all)) =
            (charged_peer, charged_owner, ALL.after_taking(self.all, now))
        else {
            return false;
        };
        self.all = Some(all);
        rate_limit::store(&mut self.peers, limits::AUTONAT_CLIENTS, peer, charged_peer);
        rate_limit::store(&mut self.owners, limits::AUTONAT_CLIENTS, owner, charged_owner);
        true
    }
}

/// Decides which addresses the server dials for one client.
pub struct DialPolicy {
    pub client: PeerId,
    /// The IP addresses of the client's connections.
    pub observed: Vec<IpAddr>,
    /// The networks of this machine, in which private addresses are valid.
    pub networks: Networks,
}

/// The address to dial for a client.
#[derive(Debug, PartialEq)]
pub struct DialTarget {
    pub addr: Multiaddr,
    /// The index of the address in the client's request.
    pub index: u32,
    /// Whether the client must send dial data first, because the IP address is not its own.
    pub needs_data: bool,
}

impl DialPolicy {
    /// Returns the first requested address that is allowed and has a route. An address that is not public
    /// must be the client's own.
    pub fn choose(&self, requested: &[Vec<u8>], has_route: impl Fn(IpAddr) -> bool) -> Option<DialTarget> {
        let target = |(index, bytes): (u32, &Vec<u8>)| {
            let addr = Multiaddr::try_from(bytes.clone()).ok()?;
            let ip = scope::ip_of(&addr)?;
            let needs_data = !self.observed.contains(&ip);
            let stated_peer = addr.iter().find_map(|part| match part {
                Protocol::P2p(peer) => Some(peer),
                _ => None,
            });
            let is_for_client = stated_peer.is_none_or(|peer| peer == self.client);
            let is_foreign_private_ip = needs_data && !scope::is_public(ip);
            let is_allowed = self.networks.may_dial(&addr) && is_for_client && !is_foreign_private_ip;
            (is_allowed && has_route(ip)).then_some(DialTarget { addr, index, needs_data })
        };
        // The client identifies the tested address by its index, so number the addresses before filtering
        // them.
        let requested = (0..).zip(requested).take(limits::AUTONAT_ADDRESSES);
        requested.filter(|(_, addr)| addr.len() <= ADDRESS_BYTES).find_map(target)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::tests::peer;

    const HOME: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(203, 0, 113, 7));

    fn admit(server: &mut Server, n: u8, ip: impl Into<IpAddr>, now: Instant) -> bool {
        server.admit(peer(n.into()), ip.into(), now)
    }

    #[test]
    fn a_peer_has_a_burst_and_a_rate() {
        let (mut server, now) = (Server::default(), Instant::now());
        for _ in 0..limits::AUTONAT_BURST_PER_PEER {
            assert!(admit(&mut server, 1, HOME, now));
        }
        assert!(!admit(&mut server, 1, HOME, now));
        assert!(admit(&mut server, 2, HOME, now), "another peer");
        let later = now + limits::AUTONAT_RATE_PER_PEER;
        assert!(admit(&mut server, 1, HOME, later));
        assert!(!admit(&mut server, 1, HOME, later));
    }

    #[test]
    fn peers_in_one_network_share_a_rate_limit() {
        let (mut server, now) = (Server::default(), Instant::now());
        let admitted = (0..=255).filter(|n| admit(&mut server, *n, [203, 0, 113, *n], now)).count();
        assert_eq!(admitted as u32, limits::AUTONAT_BURST_PER_OWNER);
        assert!(admit(&mut server, 1, [198, 51, 100, 1], now), "another network is not limited");
    }

    #[test]
    fn some_networks_leave_requests_for_others() {
        let (mut server, now) = (Server::default(), Instant::now());
        for network in 1..=4 {
            (0..=255).for_each(|n| _ = server.admit(PeerId::random(), [198, 51, network, n].into(), now));
        }
        assert!(server.admit(PeerId::random(), HOME, now));
    }

    #[test]
    fn there_is_a_rate_limit_for_all_together() {
        let (mut server, now) = (Server::default(), Instant::now());
        let flood = |server: &mut Server, at| {
            (0..1000u16)
                .filter(|n| {
                    let [high, low] = n.to_be_bytes();
                    let (peer, ip) = (PeerId::random(), IpAddr::from([20 + high, low, 0, 1]));
                    server.admit(peer, ip, at)
                })
                .count() as u32
        };
        assert_eq!(flood(&mut server, now), limits::AUTONAT_BURST);
        let mut at = now;
        for _ in 0..100 {
            at += limits::AUTONAT_RATE * limits::AUTONAT_BURST;
            flood(&mut server, at);
        }
        assert!(
            server.peers.len() <= limits::AUTONAT_CLIENTS && server.owners.len() <= limits::AUTONAT_CLIENTS
        );
    }

    fn policy(local_networks: &[([u8; 4], u8)]) -> DialPolicy {
        let networks = Networks::new(local_networks.iter().map(|(ip, len)| ((*ip).into(), *len)), &[]);
        DialPolicy { client: peer(1), observed: vec![HOME, [192, 168, 1, 9].into()], networks }
    }

    fn choose(policy: &DialPolicy, requested: &[&str]) -> Option<(u32, bool)> {
        let requested: Vec<_> =
            requested.iter().map(|addr| addr.parse::<Multiaddr>().expect("valid").to_vec()).collect();
        policy.choose(&requested, |ip| ip.is_ipv4()).map(|target| (target.index, target.needs_data))
    }

    #[test]
    fn a_client_has_to_send_data_for_a_foreign_address() {
        let policy = policy(&[]);
        let [own, other] = ["/ip4/203.0.113.7/tcp/4001", "/ip4/198.51.100.1/udp/4001/quic-v1"];
        assert_eq!(choose(&policy, &[own, other]), Some((0, false)));
        assert_eq!(choose(&policy, &[other, own]), Some((0, true)));
        assert_eq!(choose(&policy, &[&format!("{own}/p2p/{}", peer(1))]), Some((0, false)));
        assert_eq!(choose(&policy, &[&format!("{own}/p2p/{}", peer(2))]), None);
        let wrong = ["/dns4/example.org/tcp/1", "/ip4/203.0.113.7/udp/53", "/ip4/203.0.113.7/tcp/0"];
        assert_eq!(choose(&policy, &wrong), None);
        assert_eq!(choose(&policy, &["/ip6/2001:db8::1/tcp/1"]), None, "there is no route to it");
        assert_eq!(choose(&policy, &["/ip6/2001:db8::1/tcp/1", own]), Some((1, false)));
        let long = format!("/dns4/{}/tcp/1", "a".repeat(ADDRESS_BYTES));
        assert_eq!(choose(&policy, &[&long, own]), Some((1, false)));
    }

    #[test]
    fn private_and_loopback_addresses_are_not_dialled_for_others() {
        let lan = policy(&[([192, 168, 1, 1], 24)]);
        assert_eq!(choose(&lan, &["/ip4/192.168.1.8/tcp/80"]), None, "another host in the local network");
        assert_eq!(
            choose(&lan, &["/ip4/192.168.1.9/tcp/80"]),
            Some((0, false)),
            "the client's own local address"
        );
        for requested in
            ["/ip4/127.0.0.1/tcp/22", "/ip4/10.0.0.1/tcp/80", "/ip4/169.254.0.1/tcp/80", "/ip6/fe80::1/tcp/1"]
        {
            assert_eq!(choose(&lan, &[requested]), None, "{requested}");
        }
        let elsewhere = policy(&[([10, 0, 0, 1], 24)]);
        assert_eq!(choose(&elsewhere, &["/ip4/192.168.1.9/tcp/80"]), None);
    }

    #[test]
    fn nothing_is_dialled_through_a_relay() {
        let circuit = format!("/ip4/203.0.113.7/tcp/1/p2p/{}/p2p-circuit", peer(3));
        assert_eq!(choose(&policy(&[]), &[&circuit, &format!("{circuit}/p2p/{}", peer(1))]), None);
    }

    proptest! {
        #[test]
        fn no_forbidden_address_is_ever_chosen(requested: Vec<Vec<u8>>) {
            let policy = policy(&[([192, 168, 1, 1], 24)]);
            if let Some(target) = policy.choose(&requested, |_| true) {
                prop_assert!(policy.networks.may_dial(&target.addr));
            }
        }
    }
}
