//! Streams of gossipsub: RPCs in any order, of several peers, while time passes.
#![no_main]

use warren::fuzzing::GOSSIP;

#[path = "../parsers.rs"]
mod parsers;

libfuzzer_sys::fuzz_target!(init: parsers::write_samples(&GOSSIP), |input: &[u8]| {
    parsers::run(&GOSSIP, input);
});
