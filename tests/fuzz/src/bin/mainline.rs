//! Answers of the mainline DHT: bencoding, KRPC, and what the client makes of them.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| warren_net::internal::discovery::mainline_answers(input));
