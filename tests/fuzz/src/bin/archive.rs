//! The archive of a folder, as its receiver unpacks it.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| warren::fuzzing::archive(input));
