//! Command lines, configuration files and the values in them.
#![no_main]

use warren::fuzzing::SETTINGS;

#[path = "../samples.rs"]
mod samples;

libfuzzer_sys::fuzz_target!(init: samples::write(&SETTINGS), |input: &[u8]| {
    SETTINGS.run(input);
});
