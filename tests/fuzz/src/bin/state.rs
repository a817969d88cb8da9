//! The files of the state directory.
#![no_main]

use warren::fuzzing::STATE;

#[path = "../samples.rs"]
mod samples;

libfuzzer_sys::fuzz_target!(init: samples::write(&STATE), |input: &[u8]| {
    STATE.run(input);
});
