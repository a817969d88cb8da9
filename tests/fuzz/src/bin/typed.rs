//! Lines of a chat, of the control socket, and of `pub` and `sub`.
#![no_main]

use warren::fuzzing::TYPED;

#[path = "../parsers.rs"]
mod parsers;

libfuzzer_sys::fuzz_target!(init: parsers::write_samples(&TYPED), |input: &[u8]| {
    parsers::run(&TYPED, input);
});
