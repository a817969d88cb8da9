//! Lines of a chat, of the control socket, and of `pub` and `sub`.
#![no_main]

use warren::fuzzing::TYPED;

#[path = "../samples.rs"]
mod samples;

libfuzzer_sys::fuzz_target!(init: samples::write(&TYPED), |input: &[u8]| {
    TYPED.run(input);
});
