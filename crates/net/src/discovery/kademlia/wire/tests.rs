//! Messages as prost writes them, and as no honest peer does.

use futures::io::Cursor;
use proptest::prelude::*;
use prost::Message as _;

use super::*;
use crate::tests::{Loop, addr};

#[derive(Clone, PartialEq, prost::Message)]
struct Whole {
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(bytes = "vec", tag = "2")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    record: Vec<u8>,
    #[prost(message, repeated, tag = "8")]
    closer: Vec<Peer>,
    #[prost(message, repeated, tag = "9")]
    providers: Vec<Peer>,
    #[prost(int32, tag = "10")]
    cluster: i32,
    #[prost(fixed64, tag = "700")]
    later: u64,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Peer {
    #[prost(bytes = "vec", tag = "1")]
    id: Vec<u8>,
    #[prost(bytes = "vec", repeated, tag = "2")]
    addrs: Vec<Vec<u8>>,
    #[prost(int32, tag = "3")]
    connection: i32,
}

fn peer(id: PeerId, addrs: impl IntoIterator<Item = String>) -> Peer {
    Peer {
        id: id.to_bytes(),
        addrs: addrs.into_iter().map(|text| addr(&text).to_vec()).collect(),
        connection: 1,
    }
}

fn read(bytes: Vec<u8>, wanted: Wanted) -> io::Result<Option<Message>> {
    smol::block_on(exchange(&mut Loop(Cursor::new(bytes)), Vec::new(), wanted))
}

fn answer(whole: &Whole) -> Message {
    let read = read(whole.encode_length_delimited_to_vec(), Wanted::Dialable(Networks::default()));
    read.expect("well-formed").expect("a message")
}

#[test]
fn of_an_answer_of_megabytes_the_useful_addresses_are_kept() {
    let useful = "/ip4/192.0.2.1/tcp/4001";
    let addrs = (0..300).flat_map(|n| {
        let name = format!("/dns4/{}.example/tcp/{n}/tls/ws", "a".repeat(200));
        [name, format!("/ip4/172.17.0.1/tcp/{n}"), format!("/ip6/2001:db8::{n}/udp/1/quic-v1")]
    });
    let mut server = peer(PeerId::random(), addrs.chain([useful.into()]));
    server.addrs.insert(0, vec![0xff; 5]);
    let closer = (0..20).map(|_| Peer { id: PeerId::random().to_bytes(), ..server.clone() }).collect();
    let whole =
        Whole { kind: 4, record: vec![7; 600_000], closer, cluster: -1, later: 1, ..Whole::default() };
    assert!(whole.encoded_len() > 2 << 20);
    let message = answer(&whole);
    assert_eq!((message.kind, message.closer.len()), (FIND_NODE, 20));
    for ((id, addrs), sent) in message.closer.iter().zip(&whole.closer) {
        assert_eq!((id.to_bytes(), addrs.len()), (sent.id.clone(), limits::DHT_ADDRESSES));
        assert!(addrs.contains(&addr(useful)) && addrs.iter().all(|addr| Networks::default().may_dial(addr)));
    }
}

#[test]
fn providers_without_a_useful_address_make_way_and_the_last_of_many_has_a_chance() {
    let providers =
        |ip: &str| (0..100).map(|_| peer(PeerId::random(), [format!("/ip4/{ip}/tcp/1")])).collect();
    let last = PeerId::random();
    let is_found = |mut providers: Vec<Peer>| {
        providers.push(peer(last, [format!("/ip4/192.0.2.1/tcp/1/p2p/{last}")]));
        let kept = answer(&Whole { providers, ..Whole::default() }).providers;
        assert_eq!(kept.len(), limits::DHT_PROVIDERS_PER_KEY);
        kept.contains(&(last, vec![addr("/ip4/192.0.2.1/tcp/1")]))
    };
    assert!(is_found(providers("10.0.0.1")));
    assert!((0..100).any(|_| is_found(providers("192.0.2.9"))));
}

#[test]
fn a_request_keeps_only_the_record_of_its_sender_and_leaves_the_next_one_unread() {
    let (sender, home) = (PeerId::random(), "/ip4/192.168.1.2/tcp/1");
    let names = (0..20).map(|n| format!("/dns4/a.example/tcp/{n}"));
    let providers = vec![peer(PeerId::random(), [home.into()]), peer(sender, names.chain([home.into()]))];
    let frame =
        Whole { kind: 2, key: vec![1; 34], providers, ..Whole::default() }.encode_length_delimited_to_vec();
    let mut stream = Loop(Cursor::new(frame.repeat(2)));
    let mut next =
        || smol::block_on(exchange(&mut stream, Vec::new(), Wanted::Sender(sender))).expect("reads");
    for _ in 0..2 {
        let Message { kind, key, providers, .. } = next().expect("a request");
        assert_eq!((kind, key, providers.len()), (ADD_PROVIDER, vec![1; 34], 1));
        assert_eq!((providers[0].0, &providers[0].1[0]), (sender, &addr(home)));
    }
    assert!(next().is_none());
}

#[test]
fn a_message_that_is_too_long_or_cut_is_refused_with_the_reason() {
    let fault = |bytes: &[u8]| read(bytes.to_vec(), Wanted::Sender(PeerId::random())).err().expect("refused");
    let mut length = Vec::new();
    write_varint(&mut length, DHT_REQUEST_BYTES as u64 + 1);
    assert!(fault(&length).to_string().contains(&format!("{} KiB", DHT_REQUEST_BYTES >> 10)));
    length.clear();
    write_varint(&mut length, DHT_ANSWER_BYTES as u64 + 1);
    let refusal = read(length, Wanted::Dialable(Networks::default())).err().expect("refused");
    assert!(refusal.to_string().contains(&format!("{} MiB", DHT_ANSWER_BYTES >> 20)));
    assert_eq!(fault(&[5, 8, 4]).kind(), io::ErrorKind::UnexpectedEof);
    // A field, a peer and an address that reach beyond what has them; a group; a number without end.
    for bytes in [&[3, 18, 2, 0][..], &[2, 66, 1], &[6, 66, 2, 18, 2, 0, 0], &[1, 11], &[0x80; 12]] {
        assert_eq!(fault(bytes).kind(), io::ErrorKind::InvalidData, "{bytes:?}");
    }
}

#[test]
fn the_largest_answer_fits_older_nodes_and_has_all_providers() {
    let long = addr(&format!("/dns4/{}/tcp/1", "a".repeat(120)));
    let peers =
        |count| (0..count).map(|_| (PeerId::random(), vec![long.clone(); limits::DHT_ADDRESSES])).collect();
    let (closer, providers) = (peers(limits::DHT_CLOSER), peers(limits::DHT_REPLICATION));
    let frame = Message { kind: GET_PROVIDERS, key: vec![1; 34], closer, providers }.encode();
    let whole = Whole::decode_length_delimited(&*frame).expect("well-formed");
    assert!(frame.len() <= 16 * 1024 && !whole.closer.is_empty());
    assert_eq!((whole.kind, whole.key, whole.providers.len()), (3, vec![1; 34], limits::DHT_REPLICATION));
    assert_eq!(whole.providers[0].addrs[0], long.to_vec());
}

proptest! {
    #[test]
    fn no_bytes_make_it_panic(body in prop::collection::vec(prop_oneof![0u8..4, Just(18), Just(66), any::<u8>()], 0..100)) {
        let frame = [&[body.len() as u8], &body[..]].concat();
        let read = read(frame, Wanted::Dialable(Networks::default()));
        prop_assert!(read.map_or_else(|e| e.kind() == io::ErrorKind::InvalidData, |message| message.is_some()));
    }
}
