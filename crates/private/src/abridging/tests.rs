use std::sync::Arc;

use fastrand::Rng;
use warren_gossip::internal::{RawMessage, link::fuzzing::published};
use warren_model::{envelope::Body, identity};
use warren_net::internal::fuzzing::{key, peer};

use super::{
    fuzzing::{EPOCH, epoch, framed, members, reading, signed},
    *,
};

fn line(number: u32, body: &Body) -> Vec<u8> {
    framed(number, &signed(&key(1), number, body))
}

/// Bytes on the stream for an author's second line.
fn size_of_second(first: &Body, second: &Body) -> usize {
    let mut pair = members();
    pair.carry(&line(1, first));
    pair.carry(&line(2, second)).len()
}

#[test]
fn any_envelope_is_abridged_and_restored_in_both_kinds_of_room() {
    let (mut random, mut pair) = (Rng::with_seed(1), members());
    let authors = [key(1), identity::from_seed(2)];
    for round in 0..200 {
        let (number, most) = (random.u32(..), [10, 200, 3700][random.usize(..3)]);
        let text: String = (0..random.usize(..most)).map(|_| random.alphanumeric()).collect();
        let body = match random.u8(..4) {
            0 => Body::text(text),
            1 => Body::Here(Vec::new(), text.into()),
            2 => Body::Unknown(random.u32(7..100)),
            _ => reading(number, text.as_bytes()),
        };
        let envelope = signed(&authors[round % 2], number, &body);
        for rpc in [published("den", &envelope), framed(number, &envelope)] {
            assert!(pair.carry(&rpc).len() < rpc.len() || round < authors.len(), "round {round}");
        }
    }
}

#[test]
fn a_reading_takes_196_bytes_whether_it_has_changed_or_not() {
    for value in ["20.5", "19.0", "ON", "OFF", ""] {
        assert_eq!(size_of_second(&reading(1, b"20.5"), &reading(2, value.as_bytes())), 196, "{value}");
    }
    assert_eq!(size_of_second(&reading(1, b"20.5"), &reading(2, &[0; 36])), 196 + 32);
}

#[test]
fn texts_of_up_to_62_bytes_look_the_same() {
    let size = |length| size_of_second(&Body::text("x"), &Body::text("x".repeat(length)));
    assert_eq!([size(62), size(63), size(126)], [size(1), size(1) + 64, size(1) + 64]);
}

#[test]
fn a_peer_without_the_key_gets_frames_whole() {
    for stranger in [None, Some(epoch(2) as _), Some(Arc::new(Envelopes) as _)] {
        let (mut pair, rpc) = (members(), line(1, &Body::text("secret")));
        pair.subscribe(EPOCH.topic().as_str(), EPOCH.clone(), stranger);
        assert_eq!(pair.carry(&rpc), rpc);
    }
}

#[test]
fn a_record_needs_the_proof_of_this_very_peer_to_this_node() {
    let stream = members().carry(&line(1, &Body::text("hi")));
    for (prover, verifier, messages) in [(1, 2, 1), (2, 1, 0), (3, 2, 0), (1, 3, 0)] {
        let proof = EPOCH.proof(&peer(prover), &peer(verifier)).expect("a proof");
        assert_eq!(members().read(&[&stream[..6], &proof, &stream[22..]].concat()), messages);
    }
}

#[test]
fn a_frame_that_would_not_be_restored_travels_whole() {
    let with_another_time = framed(2, &signed(&key(1), 1, &Body::text("hi")));
    assert_eq!(members().carry(&with_another_time), with_another_time);
}

#[test]
fn changed_parts_give_no_other_valid_frame() {
    let rpc = line(1, &reading(1, b"20.5"));
    let data = RawMessage::read_all(&rpc).next().expect("a message").data;
    for at in 0.. {
        let mut parts = EPOCH.split(data).expect("parts");
        let mut bytes = parts.names.iter_mut().chain(&mut parts.counters).chain(&mut parts.rest);
        let Some(byte) = bytes.nth(at) else { break };
        *byte ^= 1;
        let frame = Frame::read(&EPOCH.join(&parts).unwrap_or_default());
        assert!(frame.and_then(|frame| frame.verify(EPOCH.topic())).is_err(), "byte {at}");
    }
}
