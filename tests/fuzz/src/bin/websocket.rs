//! A WebSocket of the page: what a client sends, in pieces, to a node that answers it.
#![no_main]

#[path = "../websocket.rs"]
mod websocket;

libfuzzer_sys::fuzz_target!(|script: &[u8]| websocket::feed(script));
