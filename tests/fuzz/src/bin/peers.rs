//! The negotiation of protocols, identify, Kademlia, cards and calls, pairing, and the datagrams of tunnels.
#![no_main]

use warren::fuzzing::PEERS;

#[path = "../samples.rs"]
mod samples;

libfuzzer_sys::fuzz_target!(init: samples::write(&PEERS), |input: &[u8]| {
    PEERS.run(input);
});
