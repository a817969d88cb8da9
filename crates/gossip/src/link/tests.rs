use std::sync::Arc;

use fastrand::Rng;

use super::{
    fuzzing::{Pair, acknowledged, published},
    *,
};

const TOPICS: [&str; 3] = ["a topic with a long name", "attic", "den"];

/// Messages with 100 bytes of names and 20 of counters.
struct Thirds;

impl Abridger for Thirds {
    fn proof(&self, prover: &PeerId, _: &PeerId) -> Option<Proof> {
        prover.to_bytes().last_chunk().copied()
    }

    fn split(&self, data: &[u8]) -> Option<Parts> {
        let rest = data.get(120..)?.to_vec();
        Some(Parts { names: data[..100].to_vec(), counters: data[100..120].to_vec(), rest })
    }

    fn join(&self, parts: &Parts) -> Option<Vec<u8>> {
        Some([&parts.names[..], &parts.counters, &parts.rest].concat())
    }
}

fn subscribed() -> Pair {
    let mut pair = Pair::new();
    TOPICS.iter().for_each(|topic| pair.subscribe(topic, Arc::new(Thirds), Some(Arc::new(Thirds))));
    pair
}

fn message(topic: &str, author: u8, number: u32, length: usize) -> Vec<u8> {
    published(topic, &[vec![author; 116], number.to_be_bytes().to_vec(), vec![7; length]].concat())
}

fn any_rpc(random: &mut Rng, authors: u8) -> Vec<u8> {
    let topic = *TOPICS.get(random.usize(..4)).unwrap_or(&"not offered");
    match random.u8(..10) {
        0 => acknowledged(topic, &random.u128(..).to_be_bytes()),
        1 => published(topic, b"too short to split"),
        2 => message(topic, 0, 0, RPC_BYTES - random.usize(..300)),
        _ => message(topic, random.u8(..authors), random.u32(..1000), random.usize(..50)),
    }
}

#[test]
fn all_is_restored_while_streams_break_and_topics_are_left() {
    for seed in 0..40 {
        let (mut random, mut pair) = (Rng::with_seed(seed), subscribed());
        let (authors, mut shortened) = (random.u8(1..30), 0);
        for _ in 0..300 {
            let rpcs: Vec<u8> = (0..random.u8(1..4)).flat_map(|_| any_rpc(&mut random, authors)).collect();
            match random.u8(..60) {
                0 => {
                    let stream = pair.writer.abridge(rpcs, pair.now);
                    pair.read(&stream[..random.usize(..stream.len())]);
                    pair.writer.restart_outbound();
                    pair.reader.restart_inbound();
                }
                1..4 => {
                    pair.reader.abridgers.set("den", None);
                    pair.reader.restore(pair.writer.abridge(rpcs, pair.now));
                    pair.subscribe("den", Arc::new(Thirds), random.bool().then(|| Arc::new(Thirds) as _));
                }
                _ => shortened += usize::from(pair.carry(&rpcs).len() < rpcs.len()),
            }
        }
        assert!(shortened > 20, "seed {seed}: {shortened}");
    }
}

#[test]
fn names_and_topics_travel_once() {
    let mut pair = subscribed();
    pair.carry(&[message("den", 1, 1, 2), acknowledged(TOPICS[0], &[1; 16])].concat());
    assert_eq!(pair.carry(&message("den", 1, 2, 2)), [10, MESSAGE_RECORD, 0, 0, 20, 0, 0, 0b1000, 2, 7, 7]);
    assert_eq!(pair.carry(&acknowledged(TOPICS[0], &[2; 16])).len(), 25);
}

#[test]
fn a_size_does_not_depend_on_what_other_authors_and_rooms_have_sent() {
    let size_after = |earlier: &[u8]| {
        let mut pair = subscribed();
        pair.carry(earlier);
        pair.carry(&message("den", 1, 5, 30)).len()
    };
    assert_eq!(size_after(&message("attic", 1, 5, 30)), size_after(&[]));
    assert_eq!(size_after(&message("den", 2, 5, 30)), size_after(&[]));
}

#[test]
fn a_message_with_further_fields_travels_whole() {
    let (rpc, _) =
        RawMessage { data: &[1; 130], topic: b"den", seqno: b"1", ..RawMessage::default() }.frame();
    assert_eq!(subscribed().carry(&rpc), *rpc);
}

#[test]
fn long_messages_and_floods_are_not_even_copied() {
    let mut pair = subscribed();
    let mut is_untouched = |length| {
        let rpc = message("den", 1, 1, length);
        let place = rpc.as_ptr();
        let stream = pair.writer.abridge(rpc, pair.now);
        stream.as_ptr() == place
    };
    assert!(is_untouched(RPC_BYTES));
    assert_eq!((0..1000).filter(|_| !is_untouched(4)).count(), ABRIDGING_RATE.burst as usize);
}

#[test]
fn a_peer_fills_only_so_many_slots_and_offers() {
    let (mut slots, mut pair) = (Slots::default(), Pair::new());
    assert_eq!((0..=255).filter_map(|at| slots.read(&mut &[at, 1, 0, 7][..])).count(), slots::SLOTS);
    (0..2 * crate::limits::TOPICS)
        .for_each(|n| pair.subscribe(&n.to_string(), Arc::new(Thirds), Some(Arc::new(Thirds))));
    assert_eq!(pair.writer.offers.len(), crate::limits::TOPICS);
}
