//! A file of the history on disk.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| warren::fuzzing::history_file(bytes));
