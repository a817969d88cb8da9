use std::time::Duration;

use libp2p::PeerId;
use proptest::prelude::*;
use prost::Message as _;
use warren_base::hash::sha256;
use warren_model::{Keep, MessageId, envelope::Key};

use super::*;
use crate::log::History;

const NOON: u64 = 1_790_000_000_000;
const KEEP: Keep = Keep { age: Duration::from_secs(3600), bytes: 64 << 20 };

fn den() -> Room {
    "den".parse().expect("a room")
}

/// A log with some of the messages 0, 1, 2 ..., of `bytes` each.
fn log(numbers: impl IntoIterator<Item = usize>, bytes: usize) -> (History, PeerId) {
    let (mut history, author) = (History::new(KEEP), PeerId::random());
    for n in numbers {
        let data = data(n, bytes);
        // Several messages have the same time.
        let time = Timestamp::from_ms(NOON + n as u64 / 3);
        let id: MessageId = sha256(&data);
        history.put(&den(), Entry::new(Key::new(&author, time, id), Some(data.into())));
    }
    (history, author)
}

fn data(n: usize, bytes: usize) -> Vec<u8> {
    let mut data = vec![0; bytes.max(8)];
    data[..8].copy_from_slice(&n.to_be_bytes());
    data
}

/// The cost of an exchange, and what each side received.
struct Exchange {
    round_trips: usize,
    bytes: usize,
    received: [Vec<usize>; 2],
}

fn exchange(initiator: &History, responder: &History) -> Exchange {
    let now = Timestamp::from_ms(NOON);
    let hello = Hello::new(&den(), initiator.since(now), true, &Pass::default());
    let mut answer = Hello::new(&den(), responder.since(now), true, &Pass::default());
    let common = hello.common(&answer);
    let mut right = Responder::new(&mut answer, &hello, responder.entries(&den(), common).cloned().collect())
        .expect("valid");
    let mut cost = Exchange {
        round_trips: 1,
        bytes: hello.encoded_len() + answer.encoded_len(),
        received: [const { Vec::new() }; 2],
    };
    let numbers = |envelopes: Vec<Vec<u8>>| {
        let number = |data: Vec<u8>| usize::from_be_bytes(data[..8].try_into().expect("8 bytes"));
        let mut numbers: Vec<usize> = envelopes.into_iter().map(number).collect();
        numbers.sort_unstable();
        numbers
    };
    let mut received = [const { Vec::new() }; 2];
    if let Some(mut left) =
        Initiator::new(&hello, &answer, initiator.entries(&den(), common).cloned().collect()).expect("valid")
    {
        while let Some(step) = left.next_step() {
            cost.round_trips += 1;
            cost.bytes += step.encoded_len();
            assert!(step.encoded_len() <= limits::HISTORY_MESSAGE_BYTES);
            let (response, envelopes) = right.respond(step).expect("valid");
            received[1].extend(envelopes);
            cost.bytes += response.encoded_len();
            assert!(response.encoded_len() <= limits::HISTORY_MESSAGE_BYTES);
            received[0].extend(left.receive(response).expect("valid"));
        }
    }
    cost.received = received.map(numbers);
    cost
}

#[test]
fn equal_logs_cost_one_round_trip() {
    let (one, other) = (log(0..5000, 200).0, log(0..5000, 200).0);
    let cost = exchange(&one, &other);
    assert_eq!((cost.round_trips, cost.received), (1, [vec![], vec![]]));
    assert!(cost.bytes < 150, "{}", cost.bytes);
}

#[test]
fn one_missing_message_of_5000_costs_little() {
    for missing in [0, 2500, 4999] {
        let (all, most) = (log(0..5000, 200).0, log((0..5000).filter(|n| *n != missing), 200).0);
        for (initiator, responder, received) in
            [(&most, &all, [vec![missing], vec![]]), (&all, &most, [vec![], vec![missing]])]
        {
            let cost = exchange(initiator, responder);
            assert_eq!(cost.received, received);
            assert!(cost.round_trips <= 5 && cost.bytes <= 10_000, "{}, {}", cost.round_trips, cost.bytes);
        }
    }
}

#[test]
fn a_newcomer_gets_all_in_few_round_trips() {
    let (all, nothing) = (log(0..5000, 200).0, log(0..0, 0).0);
    let cost = exchange(&nothing, &all);
    assert_eq!(cost.received[0], (0..5000).collect::<Vec<_>>());
    assert!(cost.round_trips <= 16, "{}", cost.round_trips);
    assert!(cost.bytes <= 5000 * (200 + 80), "{}", cost.bytes);
}

#[test]
fn more_than_one_exchange_carries_comes_with_the_next() {
    let (all, nothing) = (log(0..400, 16_000).0, log(0..0, 0).0);
    let first = exchange(&nothing, &all).received[0].clone();
    assert!((65..85).contains(&first.len()), "{}", first.len());
    let second = exchange(&log(first.iter().copied(), 16_000).0, &all).received[0].clone();
    assert!(second.len() >= 65 && second.iter().all(|n| !first.contains(n)));
    let pushed = exchange(&all, &nothing).received[1].clone();
    assert!((16..32).contains(&pushed.len()), "{}: the other side asks for the rest", pushed.len());
}

#[test]
fn a_message_without_data_is_neither_sent_nor_waited_for() {
    let (mut small, author) = (History::new(KEEP), PeerId::random());
    for n in 0..100 {
        let data = data(n, 100);
        let id = sha256(&data);
        let time = Timestamp::from_ms(NOON + n as u64 / 3);
        small.put(&den(), Entry::new(Key::new(&author, time, id), Some(data.into())));
    }
    small.drop_data(|_, data| data[7] < 90);
    assert_eq!(exchange(&log(0..0, 0).0, &small).received[0], (90..100).collect::<Vec<_>>());
    let cost = exchange(&small, &log(0..100, 100).0);
    assert_eq!((cost.round_trips, cost.received[0].len()), (1, 0), "the IDs are equal");
}

#[test]
fn a_peer_that_does_not_follow_the_protocol_is_left() {
    let (history, _) = log(0..100, 100);
    let entries = history.entries(&den(), Timestamp::default());
    let (hello, mut answer) = (
        Hello::new(&den(), Timestamp::default(), true, &Pass::default()),
        Hello::new(&den(), Timestamp::default(), true, &Pass::default()),
    );
    let mut responder =
        Responder::new(&mut answer, &hello, entries.clone().cloned().collect()).expect("valid");
    let step = |ranges: &[u8], wanted: usize| Step {
        ranges: ranges.to_vec(),
        wanted: vec![7; wanted],
        ..Step::default()
    };
    assert!(responder.respond(step(&[0x61, 0, 0, 9], 0)).is_err());
    assert!(responder.respond(step(&[], 33)).is_err());
    assert!(responder.respond(step(&[], 32 * (limits::HISTORY_WANTED + 1))).is_err());
    assert_eq!(responder.respond(step(&[], 32 * 3)).map(|(step, _)| step.handled), Ok(3), "unknown ones");
    let endless = (0..=limits::HISTORY_STEPS).map(|_| responder.respond(step(&[], 0)));
    assert!(endless.last().is_some_and(|last| last.is_err()));
    let message = |bytes: usize| [&(bytes as u16).to_be_bytes(), &vec![7; bytes][..]].concat();
    let received = |envelopes: Vec<u8>| {
        let mut responder =
            Responder::new(&mut answer.clone(), &hello, entries.clone().cloned().collect()).expect("valid");
        responder.respond(Step { envelopes, ..step(&[], 0) }).map(|(_, received)| received.len())
    };
    assert_eq!(received(message(9).repeat(3)), Ok(3));
    let bad = [message(0), vec![0], vec![0, 3, 7], message(1).repeat(limits::HISTORY_ENTRIES + 1)];
    assert!(bad.into_iter().all(|envelopes| received(envelopes).is_err()));
    assert!(received(message(50_000).repeat(10)).is_err(), "more than an initiator sends");
    let mut responder =
        Responder::new(&mut answer, &hello, entries.clone().cloned().collect()).expect("valid");
    // A range is a millisecond, and its fingerprint is wrong: each costs some work.
    let ranges =
        [&[0x61][..], &[2, 0, 1, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7].repeat(2000)].concat();
    assert!(responder.respond(step(&ranges, 0)).is_err(), "longer than those of honest peers");
    answer.digest.clear();
    let mut initiator = Initiator::new(&hello, &answer, entries.clone().cloned().collect())
        .expect("valid")
        .expect("not equal");
    initiator.next_step().expect("ranges");
    assert!(initiator.receive(Step { handled: 1, ..step(&[], 0) }).is_err());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn afterwards_both_have_all(
        one in prop::collection::btree_set(0..600_usize, 0..400),
        other in prop::collection::btree_set(0..600_usize, 0..400),
    ) {
        let received = exchange(&log(one.clone(), 20).0, &log(other.clone(), 20).0).received;
        prop_assert_eq!(&received[0], &other.difference(&one).copied().collect::<Vec<_>>());
        prop_assert_eq!(&received[1], &one.difference(&other).copied().collect::<Vec<_>>());
    }

    #[test]
    fn any_bytes_give_an_answer_or_an_error(
        ranges in prop::collection::vec(any::<u8>(), 0..200), wanted in prop::collection::vec(any::<u8>(), 0..200),
    ) {
        let (history, _) = log(0..50, 20);
        let entries = history.entries(&den(), Timestamp::default());
        let (hello, mut answer) = (Hello::new(&den(), Timestamp::default(), true, &Pass::default()), Hello::new(&den(), Timestamp::default(), true, &Pass::default()));
        let mut responder = Responder::new(&mut answer, &hello, entries.clone().cloned().collect()).expect("valid");
        let step = Step { ranges, wanted, ..Step::default() };
        let _ = responder.respond(step.clone());
        answer.digest.clear();
        let mut initiator = Initiator::new(&hello, &answer, entries.clone().cloned().collect()).expect("valid").expect("not equal");
        let _ = initiator.receive(step);
    }
}
