//! Addresses and keys, DNS, mDNS, and the answers of gateways: PCP, NAT-PMP, SSDP and UPnP.
#![no_main]

use warren::fuzzing::LOOKUPS;

#[path = "../samples.rs"]
mod samples;

libfuzzer_sys::fuzz_target!(init: samples::write(&LOOKUPS), |input: &[u8]| {
    LOOKUPS.run(input);
});
