//! What `tests/fuzz` sends to either end of a WebSocket of libp2p or MQTT.

use std::net::SocketAddr;

use futures::AsyncReadExt;
use smol::future::block_on;

use super::{frames::Framed, handshake};
use crate::{fuzzing::script, transport::Unsecured};

const KEY: &str = "AAAAAAAAAAAAAAAAAAAAAA==";

/// Reads the input as the head of a request and of a response, and what follows that as the frames of both ends.
///
/// # Panics
/// If a request puts lines into the head of its response, or frames have more than their bytes.
pub fn stream(input: &[u8]) -> bool {
    let length = input.windows(4).position(|end| end == b"\r\n\r\n").map_or(0, |at| at + 4);
    let (head, frames) = input.split_at(length);
    let answer = handshake::answer(head, Some(&["https://example.org".into()]), &handshake::MQTT);
    let response =
        answer.as_ref().map_or_else(handshake::UpgradeRefusal::response, handshake::Accepted::response);
    assert!(response.lines().take_while(|line| !line.is_empty()).count() <= 5, "{response}");
    let is_open = answer.is_ok() | handshake::check_response(head, KEY).is_ok();
    let mut bytes = Vec::new();
    for is_client in [false, true] {
        // What was read before an error counts.
        let _ = block_on(
            Framed::new(Unsecured::new(script(frames)), is_client, u32::MAX).read_to_end(&mut bytes),
        );
    }
    assert!(bytes.len() <= frames.len());
    is_open && !bytes.is_empty()
}

/// Each has a message in two frames, with a ping between them.
pub fn samples() -> Vec<Vec<u8>> {
    let fields = "\r\nSec-WebSocket-Protocol: x, mqtt\r\nOrigin: http://[::1]:80\r\n\r\n";
    let request = handshake::request(SocketAddr::from(([192, 0, 2, 1], 1)), KEY).replace("\r\n\r\n", fields);
    let accepted = handshake::answer(request.as_bytes(), None, &handshake::MQTT);
    let response = accepted.map(|accepted| accepted.response()).unwrap_or_default();
    vec![
        [request.as_bytes(), b"\x02\x81maska\x89\x80mask\x80\xfe\0\x01maskb\x88\x80mask"].concat(),
        [response.as_bytes(), b"\x02\x01a\x89\x01p\x80\x7f\0\0\0\0\0\0\0\x01b\x88\0"].concat(),
    ]
}
