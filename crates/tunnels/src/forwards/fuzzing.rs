//! The fuzz target for the files of saved forwards and of known networks, and its seeds.

use warren_net::internal::fuzzing::{round_trip, texts};

use super::networks;
use crate::forward_rule::ForwardRule;

/// Parses the input as both files, and checks their round trips. Returns whether either has an entry.
pub fn file(input: &[u8]) -> bool {
    let rewrite = |bytes: &[u8]| ForwardRule::file_text(&ForwardRule::parse_file(bytes).0).into_bytes();
    // The first pass drops the final dot of `localhost.`, which the second then takes for loopback.
    round_trip(&rewrite(input), &|bytes| Some(rewrite(bytes)));
    round_trip(input, &|bytes| Some(networks::text(&networks::parse(bytes)).into()));
    !ForwardRule::parse_file(input).0.is_empty() || !networks::parse(input).is_empty()
}

pub fn files() -> Vec<Vec<u8>> {
    texts(&[
        "warren forwards 1\nforward 53/udp PEER:10.0.0.9:53\nforward [::1]:80 PEER:nas.lan:80\n",
        "warren forwards 1\nsocks 1080 PEER all-users\nsocks 10.0.0.1:1080 PEER from 10.0.0.0/8\n",
        "warren proxy networks 1\nPEER 192.168.1.0/24 fd00::/64 .fritz.box\n",
    ])
}
