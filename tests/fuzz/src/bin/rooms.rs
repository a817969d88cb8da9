//! Envelopes behind their signatures, with batches, marks and attachments, and the windows of histories.
#![no_main]

use warren::fuzzing::ROOMS;

#[path = "../samples.rs"]
mod samples;

libfuzzer_sys::fuzz_target!(init: samples::write(&ROOMS), |input: &[u8]| {
    ROOMS.run(input);
});
