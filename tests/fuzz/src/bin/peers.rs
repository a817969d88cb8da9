//! The negotiation of protocols, identify, Kademlia, cards and calls, pairing, and the datagrams of tunnels.
#![no_main]

use warren::fuzzing::PEERS;

#[path = "../parsers.rs"]
mod parsers;

libfuzzer_sys::fuzz_target!(init: parsers::write_samples(&PEERS), |input: &[u8]| {
    parsers::run(&PEERS, input);
});
