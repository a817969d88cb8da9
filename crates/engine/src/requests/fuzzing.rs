//! The fuzz target for the heads of requests and responses, and its seeds.

use warren_net::internal::fuzzing::texts;

use super::{REQUEST_BYTES, RequestHead, parse_response};

/// Parses the input as either head. Asserts that an accepted length is within the limit.
pub fn head(input: &[u8]) -> bool {
    let line = String::from_utf8_lossy(input);
    let lengths = [RequestHead::parse(&line).map(|head| head.length), parse_response(&line)];
    assert!(lengths.iter().flatten().all(|length| *length <= REQUEST_BYTES));
    lengths.iter().any(Result::is_ok)
}

pub fn heads() -> Vec<Vec<u8>> {
    texts(&["128", "0128", "?1048576"])
}
