//! Envelopes behind their signatures, with batches, marks and attachments, and the windows of histories.
#![no_main]

use warren::fuzzing::ROOMS;

#[path = "../parsers.rs"]
mod parsers;

libfuzzer_sys::fuzz_target!(init: parsers::write_samples(&ROOMS), |input: &[u8]| {
    parsers::run(&ROOMS, input);
});
