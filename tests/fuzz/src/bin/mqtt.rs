//! Clients of MQTT 3.1 to 5, the envelopes of other brokers, and the WebSocket of MQTT and libp2p.
#![no_main]

use warren::fuzzing::MQTT;

#[path = "../samples.rs"]
mod samples;

libfuzzer_sys::fuzz_target!(init: samples::write(&MQTT), |input: &[u8]| {
    MQTT.run(input);
});
