//! Clients of MQTT 3.1 to 5, the envelopes of other brokers, and the WebSocket of MQTT and libp2p.
#![no_main]

use warren::fuzzing::MQTT;

#[path = "../parsers.rs"]
mod parsers;

libfuzzer_sys::fuzz_target!(init: parsers::write_samples(&MQTT), |input: &[u8]| {
    parsers::run(&MQTT, input);
});
