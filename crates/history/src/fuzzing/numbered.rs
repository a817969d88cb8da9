//! The fuzz target of `tests/fuzz` for the comparison by numbers, and for the stored state of a ledger.

use warren_net::internal::fuzzing::round_trip;

use crate::{
    ledger::{Counts, Ledger},
    numbers::{self, Interest},
    query::Query,
};

/// Decodes the input as a stored state and as each part of the comparison. Checks that a node wants only
/// messages that were offered.
pub fn part(input: &[u8]) -> bool {
    let ledger = Ledger::restore(Counts::default(), input, Vec::new());
    assert_eq!(ledger.writes(Counts::default(), None).count(), 1);
    let (request, runs) = (numbers::decode_request(input, &ledger, 0), numbers::decode_runs(input, 0));
    let wants = numbers::wants(&runs, 1000, &|_| Interest {
        received_messages: None,
        needed_from_number: 5,
        since: 0,
    });
    for want in &wants {
        let mut offered =
            runs.iter().filter(|run| run.id == want.run).flat_map(|run| run.received_messages.iter());
        assert!(
            offered
                .any(|span| span.numbers().start <= want.numbers.start
                    && want.numbers.end <= span.numbers().end)
        );
    }
    let has_wants = round_trip(input, &|bytes| match numbers::decode_wants(bytes, 1000, 0)? {
        Query::Messages { wants, after, .. } if !wants.is_empty() => {
            Some(numbers::encode_wants(&wants, after, 0))
        }
        _ => None,
    });
    request.is_some() && (has_wants || !wants.is_empty())
}

pub fn parts() -> Vec<Vec<u8>> {
    let (runs, wants) = (vec![1, 2, 0, 7, 9, 50, 0xff, 0x7f, 20, 2, 0, 4, 6, 9], vec![0, 7, 9, 0, 4, 1, 50]);
    vec![runs, wants, vec![0x0a, 3, 1, 2, 3, 0x12, 3, 4, 5, 6, 0x18, 2]]
}
