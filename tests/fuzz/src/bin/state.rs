//! The files of the state directory.
#![no_main]

use warren::fuzzing::STATE;

#[path = "../parsers.rs"]
mod parsers;

libfuzzer_sys::fuzz_target!(init: parsers::write_samples(&STATE), |input: &[u8]| {
    parsers::run(&STATE, input);
});
