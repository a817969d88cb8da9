//! A STUN client that has sent a request, and a server: what comes from the network, to both.
#![no_main]

#[path = "../stun.rs"]
mod stun;

use warren_net::internal::nat::limits;

libfuzzer_sys::fuzz_target!(|data: &[u8]| stun::datagram(data));
