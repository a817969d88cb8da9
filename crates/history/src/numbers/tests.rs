use super::*;
use crate::runs::Run;

const RUN: u64 = 7 << 16;

fn spans(ranges: &[(u32, u32)]) -> Spans {
    let mut spans = Spans::default();
    spans.set_run(RUN);
    for &(number, end) in ranges {
        spans.cover(Span { first: SequenceNumber { run: RUN, number }, messages: end - number }, u32::MAX);
    }
    spans
}

/// A run as it comes out of the wire.
fn offered(had: &[(u32, u32)], bytes: [u64; 2]) -> Vec<Offered> {
    let runs =
        vec![Run { received_messages: spans(had), bytes, ..Run::new(libp2p::PeerId::random(), RUN, 0) }];
    decode_runs(&encode_runs(&Found { runs, ..Found::default() }, Checkpoint::default(), 0, 0), 0)
}

fn ranges(wants: &[Want]) -> Vec<(u32, u32, bool)> {
    wants.iter().map(|want| (want.numbers.start, want.numbers.end, want.only_chat)).collect()
}

#[test]
fn exactly_the_messages_are_wanted_that_only_the_neighbour_has_had() {
    for seed in 0..200 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut draw =
            || Vec::from_iter((0..6).map(|_| random.u32(..60)).map(|start| (start, start + 1 + start % 5)));
        let (theirs, own) = (draw(), draw());
        let had = spans(&own);
        let wants = wants(&offered(&theirs, [1, 1]), 100, &|_| Interest {
            received_messages: Some(&had),
            needed_from_number: 30,
            since: -5,
        });
        let Some(Query::Messages { wants, .. }) =
            decode_wants(&encode_wants(&wants, Timestamp::default(), 0), 1, 0)
        else {
            panic!("no query")
        };
        let has = |ranges: &[(u32, u32)], number| {
            ranges.iter().any(|(start, end)| (*start..*end).contains(&number))
        };
        let expected: Vec<u32> =
            (0..70).filter(|number| has(&theirs, *number) && !has(&own, *number)).collect();
        assert_eq!(Vec::from_iter(wants.iter().flat_map(|want| want.numbers.clone())), expected, "{seed}");
        assert!(wants.iter().all(|want| (want.since == -5) == (want.numbers.start < 30)), "{seed}");
    }
}

#[test]
fn a_small_budget_takes_the_latest_data_and_all_chat_unless_more_would_be_missed() {
    let runs = offered(&[(0, 1000)], [500, 1_000_000]);
    let wanted = |needed_from_number| {
        ranges(&wants(&runs, 100_500, &|_| Interest {
            received_messages: None,
            needed_from_number,
            since: 0,
        }))
    };
    assert_eq!(wanted(u32::MAX), [(0, 900, true), (900, 1000, false)]);
    assert_eq!(wanted(40), [(0, 40, true), (40, 1000, false)]);
}

#[test]
fn any_numbers_from_a_neighbour_give_sorted_wants_within_their_bounds() {
    for seed in 0..2000 {
        let (mut random, mut bytes) = (fastrand::Rng::with_seed(seed), Vec::new());
        let edges = [0, 1, 2, 3, 40, u32::MAX.into(), u64::from(u32::MAX) - 1, 1 << 63, u64::MAX];
        write_varints(&mut bytes, &Vec::from_iter((0..40).filter_map(|_| random.choice(edges))));
        let own = wants(&decode_runs(&bytes, 9), 4 << 20, &|_| Interest {
            received_messages: None,
            needed_from_number: 2,
            since: Steady::MIN,
        });
        let Some(Query::Messages { wants: theirs, .. }) = decode_wants(&bytes, 1, 9) else {
            panic!("no query")
        };
        for wants in [own, theirs] {
            assert!(
                wants.is_sorted_by(|one, next| (one.run, one.numbers.end) <= (next.run, next.numbers.start)),
                "{seed}"
            );
        }
    }
}

#[test]
fn holes_that_a_list_has_closed_are_no_receipts() {
    let even = Vec::from_iter((0..61).step_by(2).map(|number| (number, number + 1)));
    let run = Run { received_messages: spans(&even), ..Run::new(libp2p::PeerId::random(), RUN, 0) };
    let author = run.id().0;
    let list = encode_runs(&Found { runs: vec![run], ..Found::default() }, Checkpoint::default(), author, 0);
    let confirmed =
        Vec::from_iter(decode_receipts(&list, author, 0)[0].received_messages.iter().flat_map(Span::numbers));
    assert_eq!(confirmed, Vec::from_iter((30..61).step_by(2)));
}
