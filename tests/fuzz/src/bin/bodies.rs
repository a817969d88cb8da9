//! References to large values, the files of their bodies, and what both sides of a transfer may send.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| warren::fuzzing::bodies(bytes));
