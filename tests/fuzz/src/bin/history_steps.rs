//! Both sides of an exchange of histories, and what their peer may send them.
#![no_main]

libfuzzer_sys::fuzz_target!(|script: &[u8]| warren::fuzzing::history_exchange(script));
