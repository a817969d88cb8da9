use proptest::prelude::*;
use warren_base::testing::hex;

use super::*;
use crate::limits::SUBJECT_BYTES;

fn key(seed: u8) -> Keypair {
    Keypair::ed25519_from_bytes([seed; 32]).expect("32 bytes are a key")
}

fn sealed(body: &Body) -> Vec<u8> {
    let (room, nick) = ("lobby".parse().expect("valid"), "ada".parse().expect("valid"));
    seal(&key(1), &room, &nick, Timestamp::from_bits(0x0001_0203_0405_0607), body).expect("signs")
}

/// The test vector for other implementations: ed25519 key from 32 bytes of 0x01, room "lobby", nick
/// "ada", time 0x0001020304050607, text "hi".
#[test]
fn test_vector() {
    let data = sealed(&Body::text("hi"));
    assert_eq!(
        hex(&data),
        concat!(
            "0a430801122408011220",
            "8a88e3dd7409f195fd52db2d3cba5d72ca6709bf1d94121bf3748801b40f6f5c",
            "1a056c6f6262792203616461290706050403020100",
            "30013a026869",
            "1240",
            "fd0f7b54f84e39bce1da268575a008f7d8bb442290e5cd99652b64005095c79e",
            "a2c7920e12680bff1d9be7158536cb804d824d1acba7ae47da6717b12b267800",
        )
    );
    let opened = open(&data).expect("opens");
    assert_eq!(opened.author, key(1).public().to_peer_id());
    assert_eq!(opened.body, Body::text("hi"));
    assert_eq!(opened.time.bits(), 0x0001_0203_0405_0607);
}

#[test]
fn both_kinds_of_key_sign() {
    let (room, nick) = ("r".parse().expect("valid"), "n".parse().expect("valid"));
    for key in [Keypair::generate_ed25519(), Keypair::generate_secp256k1()] {
        let data = seal(&key, &room, &nick, Timestamp::from_ms(7), &Body::Gone).expect("signs");
        assert_eq!(open(&data).map(|e| (e.author, e.body)), Ok((key.public().to_peer_id(), Body::Gone)));
    }
}

#[test]
fn another_authors_signature_is_forged() {
    let (mine, theirs) = (sealed(&Body::Gone), {
        let (room, nick) = ("lobby".parse().expect("valid"), "ada".parse().expect("valid"));
        seal(&key(2), &room, &nick, Timestamp::from_ms(1), &Body::Gone).expect("signs")
    });
    let mut mixed = Sealed::decode(&*mine).expect("decodes");
    mixed.signature = Sealed::decode(&*theirs).expect("decodes").signature;
    assert_eq!(open(&mixed.encode_to_vec()), Err(OpenError::Forged));
}

#[test]
fn a_later_kind_opens_and_a_later_version_does_not() {
    assert_eq!(open(&sealed(&Body::Unknown(99))).map(|e| e.body), Ok(Body::Unknown(99)));
    let mut later = Sealed::decode(&*sealed(&Body::Gone)).expect("decodes");
    let mut content = Content::decode(&*later.content).expect("decodes");
    content.version = 2;
    later.content = content.encode_to_vec();
    assert_eq!(open(&later.encode_to_vec()), Err(OpenError::Version(2)));
}

#[test]
fn the_longest_text_fits_and_nothing_larger_is_decoded() {
    let text = "x".repeat(TEXT_BYTES);
    assert_eq!(open(&sealed(&Body::text(text.clone()))).map(|e| e.body), Ok(Body::text(text)));
    let huge = vec![0; limits::ENVELOPE_BYTES + 1];
    assert_eq!(open(&huge), Err(OpenError::Oversized(huge.len())));
}

#[test]
fn data_has_a_subject() {
    let data = |subject: &str, bytes: &[u8]| {
        let subject = subject.parse().expect("valid");
        Body::Said(Said::Data(Data::new(subject, bytes.to_vec(), true)))
    };
    for body in [data("kitchen/temp", b"21.5"), data("x", &[0xff; 1000]), data("x", b"")] {
        assert_eq!(open(&sealed(&body)).map(|envelope| envelope.body), Ok(body));
    }
    let longest = data(&"s".repeat(SUBJECT_BYTES), &vec![7; TEXT_BYTES - SUBJECT_BYTES]);
    assert!(sealed(&longest).len() <= limits::ENVELOPE_BYTES);
    // Without a valid subject it is a message of the future.
    assert_eq!(open(&sealed(&Body::Unknown(5))).map(|envelope| envelope.body), Ok(Body::Unknown(5)));
}

#[test]
fn only_valid_addresses_are_kept() {
    let addrs: Vec<Multiaddr> = (1..=PRESENCE_ADDRESSES + 1)
        .map(|port| format!("/ip4/192.0.2.1/udp/{port}/quic-v1").parse().expect("valid"))
        .collect();
    let few = &addrs[..PRESENCE_ADDRESSES];
    assert_eq!(
        open(&sealed(&Body::Here(addrs.clone(), vec![7]))).map(|e| e.body),
        Ok(Body::Here(few.to_vec(), vec![7]))
    );
    let odd = vec![vec![0xff; 9], addrs[0].to_vec(), vec![4; ADDRESS_BYTES + 1]];
    assert_eq!(addresses(odd), addrs[..1]);
}

#[test]
fn a_second_encoding_of_the_same_message_is_malformed() {
    let mut data = sealed(&Body::Gone);
    data.extend([0x18, 0x00]); // an unknown field 3
    assert_eq!(open(&data), Err(OpenError::Malformed("not the one valid encoding")));
}

proptest! {
    #[test]
    fn any_bytes_give_a_message_or_an_error(data in proptest::collection::vec(any::<u8>(), 0..400)) {
        let _ = open(&data);
    }

    #[test]
    fn what_is_sealed_opens(
        room in "[a-z#é]{1,30}", nick in "[A-Za-z]{1,30}", text in ".{0,200}", time: u64, action: bool,
    ) {
        let body = if action { Body::Said(Said::Action(text)) } else { Body::text(text) };
        let (room, nick): (Room, Nick) = (room.parse().expect("valid"), nick.parse().expect("valid"));
        let data = seal(&key(3), &room, &nick, Timestamp::from_bits(time), &body).expect("signs");
        let author = key(3).public().to_peer_id();
        let time = Timestamp::from_bits(time);
        prop_assert_eq!(open(&data), Ok(Envelope { author, room, nick, time, header: Header::default(), body }));
    }

    #[test]
    fn a_flipped_bit_never_opens(text in ".{0,40}", bit: proptest::sample::Index) {
        let mut data = sealed(&Body::text(text));
        let bit = bit.index(data.len() * 8);
        data[bit / 8] ^= 1 << (bit % 8);
        prop_assert!(open(&data).is_err());
    }

    #[test]
    fn a_cut_message_never_opens(text in ".{0,40}", at: proptest::sample::Index) {
        let data = sealed(&Body::text(text));
        prop_assert!(open(&data[..at.index(data.len())]).is_err());
    }
}
