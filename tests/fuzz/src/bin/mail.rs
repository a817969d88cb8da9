//! Requests of the mail protocol, and what a node stores of them.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| warren::fuzzing::mail(input));
