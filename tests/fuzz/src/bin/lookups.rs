//! Addresses and keys, DNS, mDNS, and the answers of gateways: PCP, NAT-PMP, SSDP and UPnP.
#![no_main]

use warren::fuzzing::LOOKUPS;

#[path = "../parsers.rs"]
mod parsers;

libfuzzer_sys::fuzz_target!(init: parsers::write_samples(&LOOKUPS), |input: &[u8]| {
    parsers::run(&LOOKUPS, input);
});
