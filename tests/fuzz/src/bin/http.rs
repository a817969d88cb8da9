//! The heads of HTTP requests, one behind the other, and a browser's request in HTTP/3.
#![no_main]

use warren::internal::frontend::take_request;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    take_all(bytes);
    warren::transport::quic::fuzzing::request(bytes);
});

/// Takes requests from the front of `bytes` until there is none, and calls each method that a handler uses.
fn take_all(bytes: &[u8]) {
    let mut buffer = bytes.to_vec();
    loop {
        let before = buffer.len();
        match take_request(&mut buffer) {
            Ok(Some(request)) => {
                assert!(buffer.len() < before && bytes.ends_with(&buffer));
                assert!(!request.path().contains('?'));
                let _ = (request.is_head(), request.keeps_alive(), request.is_for_this_machine());
            }
            Ok(None) => return assert_eq!(buffer.len(), before),
            Err(refusal) => return assert!(refusal.bytes(false, false).starts_with(b"HTTP/1.1 4")),
        }
    }
}
