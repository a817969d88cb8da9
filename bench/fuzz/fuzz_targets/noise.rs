//! Messages of Noise's handshake, and a script of what happens to an encrypted stream.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| warren::fuzzing::noise(input));
