//! Parses and writes the DNS messages of mDNS discovery.
//!
//! A node queries `_p2p._udp.local PTR`. The answer is such a record, which points to a random name, and in addition
//! the TXT record of that name, whose strings are `dnsaddr=MULTIADDR`, each with the peer ID at its end.
//! go-libp2p ignores an answer unless an SRV record leads from that name to a host with an A or AAAA record.

use std::net::IpAddr;

use libp2p::{Multiaddr, PeerId, multiaddr::Protocol};
use simple_dns::{
    CLASS, Name, Packet, PacketFlag, ParsingOptions, QTYPE, Question, ResourceRecord, TYPE, WritingOptions,
    rdata::{PTR, RData, SRV, TXT},
};

use crate::{discovery::limits, dns, scope};

/// The service name of libp2p.
const SERVICE: &str = "_p2p._udp.local";

/// The name for queries that enumerate services (RFC 6763, section 9).
const SERVICES: &str = "_services._dns-sd._udp.local";

/// The key of an address in a TXT record.
const KEY: &str = "dnsaddr";

/// A parsed datagram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Message {
    Query(Query),
    Answer(PeerAnswer),
}

/// A query for peers or services.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Query {
    pub(super) id: u16,
    /// Whether the query asks for libp2p peers.
    pub(super) asks_for_peers: bool,
    /// Whether the query asks for the list of services.
    pub(super) asks_for_services: bool,
    /// Names of the peers that the sender knows, and their remaining seconds (RFC 6762, section 7.1).
    pub(super) known: Vec<(String, u32)>,
}

/// A peer's announcement or goodbye.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PeerAnswer {
    pub(super) peer: PeerId,
    /// The addresses, without the peer ID. Some programs list those of all their interfaces.
    pub(super) addrs: Vec<Multiaddr>,
    /// Lifetime in seconds; 0 is a goodbye.
    pub(super) ttl: u32,
}

/// Parses a datagram. Returns `None` if it is malformed, or about other services such as printers.
pub(super) fn read(bytes: &[u8]) -> Option<Message> {
    // Rejects most datagrams before the parser allocates. On the wire, each label of a name follows its
    // length.
    let has = |part: &[u8]| bytes.windows(part.len()).any(|window| window.eq_ignore_ascii_case(part));
    if !has(b"\x04_p2p\x04_udp") && !has(b"\x07_dns-sd\x04_udp") {
        return None;
    }
    let bytes = dns::bounded(bytes)?;
    let packet = decode(&bytes)?;
    if packet.has_flags(PacketFlag::RESPONSE) {
        parse_answer(&packet).map(Message::Answer)
    } else {
        parse_query(&packet).map(Message::Query)
    }
}

/// Parses by the rules of mDNS, which allow several questions, and give the top bit of a class another meaning.
pub(super) fn decode(bytes: &[u8]) -> Option<Packet<'_>> {
    Packet::parse_with(bytes, ParsingOptions::new().mdns(true).with_derived_budget(bytes.len())).ok()
}

pub(super) fn encode(packet: &Packet<'_>) -> Option<Vec<u8>> {
    packet.build_bytes_vec_with(WritingOptions::new().mdns(true).compression(true)).ok()
}

fn parse_query(packet: &Packet<'_>) -> Option<Query> {
    let [asks_for_peers, asks_for_services] = [SERVICE, SERVICES].map(Name::new_unchecked).map(|name| {
        let is_pointer = |kind| matches!(kind, QTYPE::TYPE(TYPE::PTR) | QTYPE::ANY);
        packet.questions.iter().any(|question| question.qname == name && is_pointer(question.qtype))
    });
    let label = |name: &Name<'_>| String::from_utf8(name.as_bytes().next()?.to_ascii_lowercase()).ok();
    let known = pointed_peers(packet).filter_map(|(name, ttl)| Some((label(name)?, ttl))).collect();
    (asks_for_peers || asks_for_services).then_some(Query {
        id: packet.id(),
        asks_for_peers,
        asks_for_services,
        known,
    })
}

/// Parses an answer. It describes only one peer, since each peer answers for itself.
fn parse_answer(packet: &Packet<'_>) -> Option<PeerAnswer> {
    let (target, ttl) = pointed_peers(packet).next()?;
    // Addresses belong into the additional section; js-libp2p puts them into the answer section.
    let texts =
        packet.answers.iter().chain(&packet.additional_records).filter_map(|record| match &record.rdata {
            RData::TXT(text) if record.name == *target => Some(text),
            _ => None,
        });
    // The peer of the first address. Addresses of other peers are ignored.
    let mut first_peer = None;
    let mut addrs = Vec::new();
    for (_, value) in
        texts.flat_map(TXT::iter_raw).filter(|(key, _)| key.eq_ignore_ascii_case(KEY.as_bytes()))
    {
        let Some((peer, addr)) = value.and_then(dnsaddr) else { continue };
        if *first_peer.get_or_insert(peer) == peer {
            addrs.push(addr);
        }
    }
    Some(PeerAnswer { peer: first_peer?, addrs, ttl })
}

/// The names of the peers to which the answers point, with their lifetimes.
fn pointed_peers<'a>(packet: &'a Packet<'a>) -> impl Iterator<Item = (&'a Name<'a>, u32)> {
    let service = Name::new_unchecked(SERVICE);
    packet.answers.iter().filter_map(move |record| match &record.rdata {
        RData::PTR(PTR(target)) if record.name == service => Some((target, record.ttl)),
        _ => None,
    })
}

/// `/ip4/192.0.2.1/tcp/4001/p2p/PEER`, split into peer and address.
fn dnsaddr(value: &[u8]) -> Option<(PeerId, Multiaddr)> {
    let mut addr: Multiaddr = std::str::from_utf8(value).ok()?.parse().ok()?;
    match addr.pop()? {
        Protocol::P2p(peer) => Some((peer, addr)),
        _ => None,
    }
}

/// The query for peers. Its ID is zero (RFC 6762, section 18.1).
pub(super) fn peer_query() -> Vec<u8> {
    let mut packet = Packet::new_query(0);
    packet.questions.push(question(SERVICE));
    encode(&packet).unwrap_or_default()
}

fn question(name: &str) -> Question<'_> {
    Question::new(Name::new_unchecked(name), TYPE::PTR.into(), CLASS::IN.into(), false)
}

/// This node's announcement, which can be written in several forms.
pub(super) struct Announcement<'a> {
    /// The random name of [`peer_name`].
    pub(super) name: &'a str,
    pub(super) peer: PeerId,
    pub(super) addrs: &'a [Multiaddr],
    /// Seconds; 0 is a goodbye.
    pub(super) ttl: u32,
}

impl Announcement<'_> {
    /// Encodes the announcement for the multicast group. If `with_services` is set, it also answers a query
    /// for services.
    pub(super) fn multicast(&self, with_services: bool) -> Vec<u8> {
        self.write(&Query { asks_for_services: with_services, ..Query::default() }, self.ttl, true)
    }

    /// Encodes the answer to a query from a port other than 5353, whose sender is a resolver without mDNS. It
    /// needs its question repeated, no cache-flush bit, and a short lifetime (RFC 6762, section 6.7).
    pub(super) fn legacy(&self, query: &Query) -> Vec<u8> {
        const LEGACY_TTL_SECONDS: u32 = 10;
        self.write(query, self.ttl.min(LEGACY_TTL_SECONDS), false)
    }

    /// Encodes as many addresses as fit into [`limits::MDNS_DATAGRAM_BYTES`]. The result is empty if there
    /// are none.
    fn write(&self, query: &Query, ttl: u32, flush: bool) -> Vec<u8> {
        let strings = self.addrs.iter().map(|addr| format!("{KEY}={addr}/p2p/{}", self.peer));
        let mut text = TXT::new();
        let mut message = Vec::new();
        for string in strings.filter_map(|string| string.try_into().ok()).take(limits::MDNS_OWN_ADDRESSES) {
            let longer = text.clone().with_char_string(string);
            if let Some(bytes) = self.datagram(query, ttl, flush, longer.clone()) {
                text = longer;
                message = bytes;
            }
        }
        message
    }

    /// Encodes the message with this TXT record, if it fits. With `flush`, its records replace cached ones
    /// (RFC 6762, section 10.2). Without `flush`, it is a legacy answer, which repeats the questions.
    fn datagram(&self, query: &Query, ttl: u32, flush: bool, text: TXT<'_>) -> Option<Vec<u8>> {
        let instance = format!("{}.{SERVICE}", self.name);
        let host = format!("{}.local", self.name);
        let record = |name, data| ResourceRecord::new(Name::new_unchecked(name), CLASS::IN, ttl, data);
        let mut packet = Packet::new_reply(query.id);
        packet.set_flags(PacketFlag::AUTHORITATIVE_ANSWER);
        for (name, is_asked) in [(SERVICE, query.asks_for_peers), (SERVICES, query.asks_for_services)] {
            if is_asked && !flush {
                packet.questions.push(question(name));
            }
        }
        if query.asks_for_services {
            // This record comes first, since js-libp2p reads only the last PTR record.
            packet.answers.push(record(SERVICES, RData::PTR(PTR(Name::new_unchecked(SERVICE)))));
        }
        packet.answers.push(record(SERVICE, RData::PTR(PTR(Name::new_unchecked(&instance)))));
        let mut add = |name, data| packet.additional_records.push(record(name, data).with_cache_flush(flush));
        if let Some((ip, port)) = self.addrs.iter().find_map(ip_and_port) {
            // Priority and weight are zero (RFC 6763, section 5).
            add(
                &instance,
                RData::SRV(SRV { priority: 0, weight: 0, port, target: Name::new_unchecked(&host) }),
            );
            match ip {
                IpAddr::V4(ip) => add(&host, RData::A(ip.into())),
                IpAddr::V6(ip) => add(&host, RData::AAAA(ip.into())),
            }
        }
        add(&instance, RData::TXT(text));
        encode(&packet).filter(|bytes| bytes.len() <= limits::MDNS_DATAGRAM_BYTES)
    }
}

fn ip_and_port(addr: &Multiaddr) -> Option<(IpAddr, u16)> {
    let (Protocol::Tcp(port) | Protocol::Udp(port)) = addr.iter().nth(1)? else { return None };
    Some((scope::ip_of(addr)?, port))
}

/// A random name, which does not identify its owner. The specification requires at least 32 lower-case letters and
/// digits, and a DNS label has at most 63.
pub(super) fn peer_name(random: &mut fastrand::Rng) -> String {
    const DIGITS: u32 = 36;
    (0..32).map(|_| random.digit(DIGITS).to_ascii_lowercase()).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::dns::COUNTS;

    fn pointer(own: &str, ttl: u32) -> ResourceRecord<'_> {
        let target = RData::PTR(PTR(Name::new_unchecked(own)));
        ResourceRecord::new(Name::new_unchecked("_p2p._udp.local"), CLASS::IN, ttl, target)
    }

    const NAME: &str = "abcdefghijklmnopqrstuvwxyz012345";

    fn addrs(count: usize) -> Vec<Multiaddr> {
        (1..=count)
            .map(|n| format!("/ip4/192.0.2.{n}/udp/40000/quic-v1").parse().expect("an address"))
            .collect()
    }

    fn multicast(peer: PeerId, addrs: &[Multiaddr], ttl: u32) -> Vec<u8> {
        Announcement { name: NAME, peer, addrs, ttl }.multicast(false)
    }

    #[test]
    fn a_query_looks_like_this() {
        let bytes = b"\0\0\0\0\0\x01\0\0\0\0\0\0\x04_p2p\x04_udp\x05local\0\0\x0c\0\x01";
        assert_eq!(peer_query(), bytes);
        assert_eq!(read(bytes), Some(Message::Query(Query { asks_for_peers: true, ..Query::default() })));
        assert_eq!(read(&bytes.to_ascii_uppercase()), read(bytes), "names have no case");
    }

    #[test]
    fn an_announcement_survives_a_round_trip() {
        let (peer, addrs) = (PeerId::random(), addrs(3));
        for ttl in [0, 360] {
            let read = read(&multicast(peer, &addrs, ttl));
            assert_eq!(read, Some(Message::Answer(PeerAnswer { peer, addrs: addrs.clone(), ttl })));
        }
        assert_eq!(multicast(peer, &[], 360), [], "no address");
    }

    #[test]
    fn an_announcement_leads_to_a_host_and_its_address() {
        let longest = "fd12:3456:789a:bcde:f012:3456:789a:bcde";
        for (family, ip) in [("ip4", "192.0.2.1"), ("ip6", longest)] {
            let of_port = |port| [format!("udp/{port}/quic-v1"), format!("tcp/{port}")];
            let addrs =
                (40_000..40_004).flat_map(of_port).map(|rest| format!("/{family}/{ip}/{rest}").parse());
            let (peer, addrs) = (PeerId::random(), addrs.collect::<Result<Vec<_>, _>>().expect("addresses"));
            let bytes = multicast(peer, &addrs, 360);
            let packet = decode(&bytes).expect("a message");
            let [service, host, text] = &packet.additional_records[..] else { panic!("{packet:?}") };
            let RData::SRV(data) = &service.rdata else { panic!("{service:?}") };
            assert_eq!(service.name.to_string(), format!("{NAME}._p2p._udp.local"));
            assert_eq!((data.port, &data.target, &text.name), (40_000, &host.name, &service.name));
            assert_eq!(host.name.to_string(), format!("{NAME}.local"));
            let address = match &host.rdata {
                RData::A(data) => IpAddr::from(data.address.to_be_bytes()),
                RData::AAAA(data) => IpAddr::from(data.address.to_be_bytes()),
                other => panic!("{other:?}"),
            };
            assert_eq!(address.to_string(), ip);
            assert_eq!(read(&bytes), Some(Message::Answer(PeerAnswer { peer, addrs, ttl: 360 })), "all fit");
        }
    }

    #[test]
    fn an_announcement_always_fits_a_datagram() {
        let long = format!("/dns4/{}/tcp/1", "a".repeat(160)).parse::<Multiaddr>().expect("an address");
        let bytes = multicast(PeerId::random(), &vec![long; 20], 360);
        assert!(!bytes.is_empty() && bytes.len() <= limits::MDNS_DATAGRAM_BYTES, "{}", bytes.len());
        let longer = format!("/dns4/{}/tcp/1", "a".repeat(250)).parse::<Multiaddr>().expect("an address");
        assert_eq!(multicast(PeerId::random(), &[longer], 360), [], "more than a string holds");
    }

    #[test]
    fn a_plain_resolver_gets_a_plain_answer() {
        let (peer, addrs) = (PeerId::random(), addrs(1));
        let query = Query { id: 7, asks_for_peers: true, ..Query::default() };
        let bytes = Announcement { name: NAME, peer, addrs: &addrs, ttl: 360 }.legacy(&query);
        let packet = decode(&bytes).expect("a message");
        assert_eq!((packet.id(), packet.questions.len()), (7, 1));
        assert!(packet.additional_records.iter().all(|record| !record.cache_flush && record.ttl == 10));
        assert_eq!(read(&bytes), Some(Message::Answer(PeerAnswer { peer, addrs, ttl: 10 })));
    }

    #[test]
    fn a_query_for_services_is_answered_with_libp2p() {
        let mut packet = Packet::new_query(0);
        packet.questions.push(question("_services._dns-sd._udp.local"));
        let bytes = packet.build_bytes_vec().expect("a message");
        assert_eq!(read(&bytes), Some(Message::Query(Query { asks_for_services: true, ..Query::default() })));
        let (peer, addrs) = (PeerId::random(), addrs(1));
        let bytes = Announcement { name: NAME, peer, addrs: &addrs, ttl: 360 }.multicast(true);
        assert_eq!(decode(&bytes).expect("a message").answers.len(), 2);
        assert_eq!(read(&bytes), Some(Message::Answer(PeerAnswer { peer, addrs, ttl: 360 })));
    }

    #[test]
    fn an_answer_is_about_one_peer() {
        let (peer, other) = (PeerId::random(), PeerId::random());
        let strings = [
            format!("dnsaddr=/ip4/192.0.2.1/tcp/1/p2p/{peer}"),
            format!("dnsaddr=/ip4/192.0.2.2/tcp/1/p2p/{other}"),
            "dnsaddr=/ip4/192.0.2.3/tcp/1".into(),
            "dnsaddr=nonsense".into(),
            "something=else".into(),
        ];
        let own = "x._p2p._udp.local";
        let text = strings.iter().fold(TXT::new(), |text, string| text.with_string(string).expect("short"));
        let mut packet = Packet::new_reply(0);
        // Where js-libp2p puts it.
        packet.answers = vec![
            pointer(own, 9),
            ResourceRecord::new(Name::new_unchecked(own), CLASS::IN, 9, RData::TXT(text)),
        ];
        let addrs = vec!["/ip4/192.0.2.1/tcp/1".parse().expect("an address")];
        let bytes = encode(&packet).expect("a message");
        assert_eq!(read(&bytes), Some(Message::Answer(PeerAnswer { peer, addrs, ttl: 9 })));
    }

    #[test]
    fn known_answers_are_read() {
        let own = format!("{NAME}._p2p._udp.local");
        let mut packet = Packet::new_query(0);
        packet.questions.push(question("_p2p._udp.local"));
        packet.answers.push(pointer(&own, 200));
        let known = vec![(NAME.to_owned(), 200)];
        let read = read(&packet.build_bytes_vec().expect("a message"));
        assert_eq!(read, Some(Message::Query(Query { asks_for_peers: true, known, ..Query::default() })));
    }

    #[test]
    fn record_counts_beyond_the_length_are_malformed() {
        let mut bytes = peer_query();
        bytes[COUNTS + 2..dns::HEADER].fill(0xff);
        assert_eq!([read(&bytes), read(&peer_query()[..dns::HEADER - 1])], [None, None]);
    }

    #[test]
    fn a_name_is_random_and_fits_a_label() {
        let mut random = fastrand::Rng::with_seed(1);
        let (one, two) = (peer_name(&mut random), peer_name(&mut random));
        assert!(
            one != two
                && one.len() == 32
                && one.bytes().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit())
        );
    }

    proptest! {
        #[test]
        fn any_bytes_are_read(bytes: Vec<u8>) {
            read(&bytes);
        }

        /// Past the first checks, where the parser works.
        #[test]
        fn any_sections_are_read(counts: [u8; 4], response: bool, tail: Vec<u8>) {
            let mut bytes = peer_query();
            bytes[2] = if response { 0x84 } else { 0 };
            for (i, count) in counts.into_iter().enumerate() {
                bytes[COUNTS + 2 * i + 1] = count % 8;
            }
            bytes.extend(tail);
            read(&bytes);
        }

        #[test]
        fn changed_bytes_are_survived(changes: Vec<(prop::sample::Index, u8)>, cut: prop::sample::Index) {
            let mut bytes = multicast(PeerId::random(), &addrs(4), 360);
            for (at, byte) in changes {
                let at = at.index(bytes.len());
                bytes[at] = byte;
            }
            read(&bytes);
            read(&bytes[..cut.index(bytes.len())]);
        }
    }
}
