//! Command lines, configuration files and the values in them.
#![no_main]

use warren::fuzzing::SETTINGS;

#[path = "../parsers.rs"]
mod parsers;

libfuzzer_sys::fuzz_target!(init: parsers::write_samples(&SETTINGS), |input: &[u8]| {
    parsers::run(&SETTINGS, input);
});
