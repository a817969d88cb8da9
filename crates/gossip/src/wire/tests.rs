use proptest::prelude::*;

use super::*;
use crate::limits;

const ID: [u8; 32] = [7; 32];

/// The RPC behind its length.
fn rpc(frame: &[u8]) -> Fields<'_> {
    let mut rest = frame;
    let rpc = next_rpc(&mut rest, frame.len()).expect("short").expect("whole");
    assert!(rest.is_empty());
    Fields::read(rpc).expect("well-formed")
}

/// From the specification's protobuf: RPC field 2, with data as field 2 and topic as field 4.
#[test]
fn a_message_has_the_specified_bytes() {
    let message = RawMessage { data: b"hi", topic: b"den", ..RawMessage::default() };
    let (frame, data) = message.frame();
    assert_eq!(&*frame, b"\x0b\x12\x09\x12\x02hi\x22\x03den");
    assert_eq!(&frame[data], b"hi");
    assert_eq!(messages(rpc(&frame)).collect::<Vec<_>>(), [message]);
}

#[test]
fn control_messages_are_read_as_they_were_written() {
    let (mut subscriptions, mut control, mut bytes) = (Vec::new(), Vec::new(), Vec::new());
    write_subscription(&mut subscriptions, true, "den");
    write_subscription(&mut subscriptions, false, "old");
    write_ihave(&mut control, "den", [&ID, &[8; 32]].into_iter());
    write_iwant(&mut control, [&ID[..]].into_iter());
    write_graft(&mut control, "den");
    write_prune(&mut control, "den", Duration::from_secs(60));
    write_idontwant(&mut control, &ID);
    write_rpc(&mut bytes, &subscriptions, &control);
    let rpc = rpc(&bytes);
    assert!(super::subscriptions(rpc).eq([(true, &b"den"[..]), (false, &b"old"[..])]));
    let read: Vec<String> = controls(rpc)
        .map(|control| match control {
            ControlMessage::IHave(topic, ids) => format!("ihave {topic:?} {}", ids.count()),
            ControlMessage::IWant(ids) => format!("iwant {}", ids.filter(|id| *id == ID).count()),
            ControlMessage::Graft(topic) => format!("graft {topic:?}"),
            ControlMessage::Prune(topic, backoff) => format!("prune {topic:?} {backoff:?}"),
            ControlMessage::IDontWant(ids) => format!("idontwant {}", ids.filter(|id| *id == ID).count()),
            ControlMessage::Notes(note, topic, ids) => format!("{note:?} {} {}", topic.len(), ids.len()),
            ControlMessage::Acknowledgement(topic, span) => format!("acknowledgement {topic:?} {span:?}"),
        })
        .collect();
    let den = format!("{:?}", b"den");
    assert_eq!(
        read,
        [
            format!("ihave {den} 2"),
            "iwant 1".into(),
            format!("graft {den}"),
            format!("prune {den} Some(60s)"),
            "idontwant 1".into()
        ]
    );
}

#[test]
fn unknown_fields_are_skipped_and_malformed_ones_end_an_rpc() {
    // Fields 9 of each wire type, then a subscription whose number is longer than necessary.
    let unknown = b"\x48\x05\x49\0\0\0\0\0\0\0\0\x4a\x01x\x4d\0\0\0\0\x0a\x08\x08\x81\x80\0\x12\x02ab";
    let fields = Fields::read(unknown).expect("well-formed");
    assert!(subscriptions(fields).eq([(true, &b"ab"[..])]));
    for malformed in [&b"\x0a\x09\x08"[..], b"\x0b", b"\x08", b"\x12\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"]
    {
        assert!(Fields::read(malformed).is_none(), "{malformed:?}");
    }
}

#[test]
fn an_rpc_is_split_off_when_it_is_whole() {
    let bytes = [&[3][..], b"abc", &[200, 1], &[0; 200]].concat();
    let mut rest = &bytes[..];
    assert_eq!(next_rpc(&mut rest, 200), Ok(Some(&b"abc"[..])));
    for end in 0..rest.len() {
        assert_eq!(next_rpc(&mut &rest[..end], 200), Ok(None));
    }
    assert_eq!(next_rpc(&mut &*rest, 199), Err(TooLong));
    assert_eq!(next_rpc(&mut rest, 200).map(|rpc| rpc.map(<[u8]>::len)), Ok(Some(200)));
    assert_eq!(next_rpc(&mut &[0xff; 10][..], usize::MAX), Err(TooLong));
}

fn framed(rpc: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_varint(&mut bytes, rpc.len() as u64);
    [&bytes, rpc].concat()
}

/// A field of an RPC: a message with so many bytes of data.
fn published(size: usize) -> Vec<u8> {
    let (mut message, mut field) = (Vec::new(), Vec::new());
    RawMessage { data: &vec![0; size], topic: b"den", ..RawMessage::default() }.encode(&mut message);
    write_bytes(&mut field, 2, &message);
    field
}

/// The sizes of the messages in a stream that arrives in pieces of `step` bytes, and the bytes of its malformed RPCs.
fn split(stream: &[u8], step: usize) -> Result<(Vec<usize>, usize), TooLong> {
    let (mut splitter, mut rpcs) = (Splitter::default(), Vec::new());
    for piece in stream.chunks(step) {
        splitter.push(piece, &mut rpcs)?;
        assert!(splitter.held() < limits::GOSSIP_RPC_BYTES + MOST_VARINT);
    }
    let (mut rest, mut malformed) = (&rpcs[..], 0);
    while let Some(rpc) = next_rpc(&mut rest, limits::GOSSIP_RPC_BYTES).expect("short") {
        malformed += if Fields::read(rpc).is_none() { rpc.len() } else { 0 };
    }
    assert!(rest.is_empty());
    Ok((RawMessage::read_all(&rpcs).map(|message| message.data.len()).collect(), malformed))
}

#[test]
fn a_long_rpc_is_read_field_by_field() {
    let unknown = b"\x48\x85\x01\x49\0\0\0\0\0\0\0\0\x4a\x01x\x4d\0\0\0\0";
    let long = [&published(12_000).repeat(87)[..], unknown, &published(2)].concat();
    let stream = [framed(&published(1)), framed(&long), framed(b""), framed(&published(3))].concat();
    let expected = [&[1][..], &[12_000; 87], &[2, 3]].concat();
    for step in [1, 7, 4096, stream.len()] {
        assert_eq!(split(&stream, step), Ok((expected.clone(), 0)), "in steps of {step}");
    }
}

#[test]
fn a_field_that_is_too_long_is_skipped_and_counted() {
    let long = [published(1), published(200_000), published(2)].concat();
    for step in [1, 4096, long.len()] {
        let (sizes, malformed) = split(&[framed(&long), framed(&published(3))].concat(), step).expect("read");
        assert!(sizes == [1, 2, 3] && malformed > 200_000, "{sizes:?}, {malformed} bytes");
    }
}

#[test]
fn a_malformed_field_ends_a_long_rpc_and_not_the_stream() {
    // No wire type; a length beyond the RPC; the longest length; a header that the RPC cuts off.
    for end in [&b"\x0f\x12\x00"[..], b"\x12\x7f", b"\x12\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", b"\x12"] {
        let long = [&published(40_000).repeat(2), end].concat();
        for step in [1, 4096] {
            let read = split(&[framed(&long), framed(&published(3))].concat(), step);
            assert_eq!(read.expect("read").0, [40_000, 40_000, 3], "{end:?}");
        }
    }
}

#[test]
fn a_stream_with_an_impossible_length_cannot_be_read() {
    let start = |length: usize| framed(&vec![0; length])[..MOST_VARINT].to_vec();
    assert!(split(&start(splitter::MAX_LONG_RPC_BYTES), 1).is_ok());
    assert_eq!(split(&start(splitter::MAX_LONG_RPC_BYTES + 1), 1), Err(TooLong));
    assert_eq!(split(&[0xff; MOST_VARINT], 1), Err(TooLong));
}

proptest! {
    #[test]
    fn any_long_rpc_ends_where_its_length_says(start in proptest::collection::vec(any::<u8>(), 0..40), step in 1..5000_usize) {
        let long = [start, published(30_000).repeat(3)].concat();
        let read = split(&[framed(&long), framed(&published(7))].concat(), step);
        prop_assert_eq!(read.expect("read").0.pop(), Some(7));
    }

    #[test]
    fn messages_survive_their_frames(parts in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..300), 6)) {
        let [from, seqno, signature, key, data, topic] = &parts[..] else { unreachable!() };
        let message = RawMessage { from, seqno, signature, key, data, topic };
        let (frame, range) = message.frame();
        prop_assert_eq!(RawMessage::in_frame(&frame), message);
        prop_assert_eq!(&frame[range], &data[..]);
    }

    #[test]
    fn any_bytes_are_read_without_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        let mut rest = &bytes[..];
        while let Ok(Some(rpc)) = next_rpc(&mut rest, 100) {
            if let Some(fields) = Fields::read(rpc) {
                messages(fields).for_each(|message| drop(message.frame()));
                subscriptions(fields).for_each(drop);
                for control in controls(fields) {
                    if let ControlMessage::IHave(_, ids) | ControlMessage::IWant(ids) | ControlMessage::IDontWant(ids) = control {
                        ids.for_each(drop);
                    }
                }
            }
        }
    }
}

/// `.cargo/config.toml` sets the seed for all crates of the workspace.
#[test]
fn property_tests_have_a_fixed_seed() {
    let seed = ProptestConfig::default().rng_seed;
    assert!(matches!(seed, proptest::test_runner::RngSeed::Fixed(_)), "PROPTEST_RNG_SEED is not set");
}
