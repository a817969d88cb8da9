//! Streams of gossipsub: RPCs in any order, of several peers, while time passes.
#![no_main]

use warren::fuzzing::GOSSIP;

#[path = "../samples.rs"]
mod samples;

libfuzzer_sys::fuzz_target!(init: samples::write(&GOSSIP), |input: &[u8]| {
    GOSSIP.run(input);
});
