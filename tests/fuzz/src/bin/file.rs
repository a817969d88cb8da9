//! An offer of a file or folder, and its pieces over streams that are cut.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| warren::fuzzing::file(input));
