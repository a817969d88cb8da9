//! Looks up the addresses of a name like `printer.local` by multicast DNS (RFC 6762).
//!
//! Queries leave from the port of mDNS, so that the answers go to the group. A firewall would drop a unicast
//! answer to a query that was sent to the group.

use std::{
    future::poll_fn,
    net::IpAddr,
    task::Poll,
    time::{Duration, Instant},
};

use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, TYPE, rdata::RData};
use warren_base::{flat::FlatSet, timeout::timeout};

use super::{
    core::{PORT, Segment},
    message,
    socket::Socket,
};
use crate::{
    address::needs_zone,
    dns,
    scope::{Prefix, is_local},
    transport::{
        limits::DNS_ADDRESSES,
        netlink::{Assignment, assignments},
    },
};

/// Number of queries of one lookup. Wi-Fi does not repeat a lost multicast datagram.
const QUERIES: u8 = 3;

/// Time that each query waits for an answer. It is the minimum interval of RFC 6762, section 5.2.
const QUERY_INTERVAL: Duration = Duration::from_secs(1);

/// How long a lookup waits for further addresses after the first useful one. Each IP family may have its own answer.
const LINGER: Duration = Duration::from_millis(150);

/// Maximum number of sockets of one lookup: both IP families on eight interfaces.
const SEGMENTS: usize = 16;

/// Maximum number of datagrams that one lookup reads, so that a flood cannot hold up the node.
const DATAGRAMS: usize = 1024;

/// Maximum size of a datagram (RFC 6762, section 17).
const DATAGRAM_BYTES: usize = 9000;

/// Returns the addresses that devices announce for `name`, or an empty list after three seconds.
///
/// It asks only on the interfaces that lead into `networks`, so that a neighbour on the uplink neither learns
/// the name nor answers for it. If there is no such interface, it asks on those with a private IPv4 address.
pub async fn addresses(name: &str, networks: &[Prefix]) -> Vec<IpAddr> {
    let name = Name::new_unchecked(name);
    let mut query = Packet::new_query(0);
    for kind in [TYPE::A, TYPE::AAAA] {
        let wants_unicast = false;
        query.questions.push(Question::new(name.clone(), kind.into(), CLASS::IN.into(), wants_unicast));
    }
    let query = message::encode(&query).unwrap_or_default();
    let segments = segments(&assignments(), networks);
    let mut sockets: Vec<Socket> =
        segments.iter().filter_map(|segment| Socket::open(*segment).ok()).take(SEGMENTS).collect();
    let mut buffer = vec![0; DATAGRAM_BYTES];
    let mut found = Vec::new();
    // The answer with a device's other IP family may be lost or late.
    let is_useful = |ip: &IpAddr| networks.is_empty() || networks.iter().any(|network| network.contains(*ip));
    let mut queries_left = if sockets.is_empty() { 0 } else { QUERIES };
    let mut due = Instant::now();
    for _ in 0..DATAGRAMS {
        let now = Instant::now();
        if due <= now {
            if queries_left == 0 {
                break;
            }
            queries_left -= 1;
            due = now + QUERY_INTERVAL;
            for socket in &sockets {
                // An interface may be down, while the others work.
                let _ = socket.send(None, &query);
            }
        }
        let receive = poll_fn(|cx| {
            for socket in &mut sockets {
                if let Poll::Ready(received) = socket.poll(cx, &mut buffer) {
                    return Poll::Ready(received);
                }
            }
            Poll::Pending
        });
        // Answers from other ports must be ignored (RFC 6762, section 6).
        if let Some(Ok((length, from))) = timeout(due - now, receive).await
            && from.port() == PORT
        {
            let had_useful = found.iter().any(is_useful);
            add_addresses(&buffer[..length], &name, &mut found);
            if !had_useful && found.iter().any(is_useful) {
                queries_left = 0;
                due = Instant::now() + LINGER;
            }
        }
    }
    found
}

/// Selects the segments on which to ask, from the addresses of this machine.
fn segments(own: &[Assignment], networks: &[Prefix]) -> FlatSet<Segment> {
    let leads_into_networks = |address: &Assignment| {
        let link = Prefix::of(address.ip, address.prefix);
        !address.ip.is_loopback()
            && networks.iter().any(|network| network.includes(&link) || link.includes(network))
    };
    let has_match = own.iter().any(leads_into_networks);
    let is_wanted = |address: &Assignment| {
        if has_match { leads_into_networks(address) } else { address.ip.is_ipv4() && is_local(address.ip) }
    };
    let mut segments = FlatSet::default();
    for address in own {
        if own.iter().any(|other| other.index == address.index && is_wanted(other)) {
            segments.insert(Segment { index: address.index, v6: address.ip.is_ipv6() });
        }
    }
    segments
}

/// Adds the addresses of `name` in a datagram to `found`, if the datagram is an answer.
pub(super) fn add_addresses(datagram: &[u8], name: &Name<'_>, found: &mut Vec<IpAddr>) {
    let Some(bytes) = dns::bounded(datagram) else { return };
    let Some(packet) = message::decode(&bytes) else { return };
    if !packet.has_flags(PacketFlag::RESPONSE) {
        return;
    }
    for record in packet.answers.iter().chain(&packet.additional_records) {
        let ip: IpAddr = match &record.rdata {
            RData::A(data) => data.address.to_be_bytes().into(),
            RData::AAAA(data) => data.address.to_be_bytes().into(),
            _ => continue,
        };
        // A lifetime of 0 withdraws the address.
        let is_usable = record.name == *name && record.ttl > 0 && !needs_zone(ip);
        if is_usable && !found.contains(&ip) && found.len() < DNS_ADDRESSES {
            found.push(ip);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;
    use crate::discovery::mdns::fuzzing::{host_answer, host_response};

    #[test]
    fn only_the_interfaces_of_the_networks_are_asked() {
        let own = [(1, "127.0.0.1", 8), (2, "203.0.113.1", 24), (3, "192.168.1.1", 24), (3, "fe80::1", 64)]
            .into_iter()
            .chain([(4, "192.168.9.1", 24)])
            .map(|(index, ip, prefix)| Assignment { ip: ip.parse().expect("an address"), index, prefix });
        let own = Vec::from_iter(own);
        for (network, expected) in [
            ("192.168.1.0/24", &[(3, false), (3, true)][..]),
            ("192.168.9.20", &[(4, false)]),
            ("0.0.0.0/0", &[(2, false), (3, false), (3, true), (4, false)]),
            ("10.0.0.0/8", &[(3, false), (3, true), (4, false)]),
        ] {
            let segments = segments(&own, &[network.parse().expect("a network")]);
            let asked = Vec::from_iter(segments.iter().map(|segment| (segment.index, segment.v6)));
            assert_eq!(asked, expected, "{network}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn only_live_records_of_the_name_count(ip: IpAddr, ttl in 0..3u32, owner in "(printer|PRINTER|nas)\\.local") {
            let mut found = Vec::new();
            add_addresses(&host_response(&owner, ip, ttl), &Name::new_unchecked("printer.local"), &mut found);
            let counts = ttl > 0 && owner != "nas.local" && !needs_zone(ip);
            prop_assert_eq!(found, if counts { vec![ip] } else { vec![] });
        }

        #[test]
        fn a_damaged_answer_is_read_without_a_panic(ip: IpAddr, at: prop::sample::Index, byte: u8) {
            let mut datagram = host_response("printer.local", ip, 120);
            *at.get_mut(&mut datagram) = byte;
            host_answer(&datagram);
        }
    }
}
