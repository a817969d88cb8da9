//! One end of a tunnel, and a script of what its peer and its users do.
#![no_main]

libfuzzer_sys::fuzz_target!(|script: &[u8]| warren::fuzzing::tunnel(script));
