//! Accepts a WebTransport session on a QUIC connection whose TLS handshake is complete.
//!
//! It implements only as much of HTTP/3 (RFC 9114) as one session needs. The client is then authenticated by
//! Noise on the session's first stream, as libp2p specifies.

use std::{
    future::poll_fn,
    io,
    net::SocketAddr,
    sync::{Arc, Weak},
    time::SystemTime,
};

use futures::{AsyncReadExt, AsyncWriteExt};
use libp2p::{PeerId, core::muxing::StreamMuxerExt, multiaddr::Protocol};
use warren_base::mutex::Mutex;

use super::{Connection, connection::Session, webtransport::WebTransport};
use crate::{
    address::quic_multiaddr,
    transport::{Unsecured, limits, noise},
};

/// The content of the HTTP/3 control stream. Each draft of WebTransport has a different setting, and browsers
/// implement different drafts.
const CONTROL: &[u8] = &[
    0x00, 0x04, 58, // the type of the stream, SETTINGS, their length
    0x08, 1, // ENABLE_CONNECT_PROTOCOL
    0x33, 1, // H3_DATAGRAM
    0xab, 0x60, 0x37, 0x42, 1, // ENABLE_WEBTRANSPORT
    0xc0, 0, 0, 0, 0xc6, 0x71, 0x70, 0x6a, 1, // WEBTRANSPORT_MAX_SESSIONS
    0x94, 0xe9, 0xcd, 0x29, 1, // WT_MAX_SESSIONS
    0xac, 0x7c, 0xf0, 0x00, 1, // WT_ENABLED
    // Safari neither opens a stream nor sends without the next three. They are 2^60, so this node never has
    // to raise them with a flow control message (a capsule); QUIC enforces the real limits.
    0x6b, 0x61, 0xd0, 0, 0, 0, 0, 0, 0, 0, // WT_INITIAL_MAX_DATA
    0x6b, 0x64, 0xd0, 0, 0, 0, 0, 0, 0, 0, // WT_INITIAL_MAX_STREAMS_UNI
    0x6b, 0x65, 0xd0, 0, 0, 0, 0, 0, 0, 0, // WT_INITIAL_MAX_STREAMS_BIDI
];

/// The type of an HTTP/3 HEADERS frame.
const HEADERS: u8 = 1;

/// The response: a HEADERS frame of 3 bytes. The two zeros are QPACK's prefix for headers without a dynamic
/// table, and `0xd9` selects entry 25 of its static table, `:status 200`.
const OK: &[u8] = &[HEADERS, 3, 0, 0, 0xd9];

/// The path of the request, plain and Huffman-coded. Without a dynamic table, QPACK has no other way to
/// encode it.
const PATHS: [&[u8]; 2] = [
    b"/.well-known/libp2p-webtransport?type=noise",
    b"\x61\x7f\x05\xa2\x85\xba\xd4\x7f\x15\x31\x41\xa3\xac\x55\xad\xe0\
      \xb1\xa6\xc1\xd4\x8a\xcf\x62\x7f\xc4\xfa\xac\xb0\x54\x73\x20\xbf",
];

/// Answers the request of a client that has finished TLS, and authenticates it.
pub(super) async fn accept(
    server: Arc<WebTransport>,
    mut connection: Connection,
    remote: SocketAddr,
) -> io::Result<(PeerId, Connection)> {
    if !connection.open_control(CONTROL) {
        return Err(io::Error::other("it permits no control stream"));
    }
    let mut request = poll_fn(|cx| connection.poll_inbound_unpin(cx)).await?;
    let mut received = vec![0; limits::WEBTRANSPORT_REQUEST_BYTES];
    let mut filled = 0;
    while headers(&received[..filled]).is_none() {
        match request.read(&mut received[filled..]).await? {
            0 => return Err(io::Error::other("its request is incomplete or too long")),
            count => filled += count,
        }
    }
    if !headers(&received).is_some_and(has_path) {
        return Err(io::Error::other("its request is not for libp2p"));
    }
    request.write_all(OK).await?;
    // The stream is inbound, so it begins with a WebTransport header that has to be skipped. The empty `Weak`
    // gives it no list in which to linger after a drop: the session keeps this stream itself.
    let is_inbound = true;
    let stream = poll_fn(|cx| connection.poll_inbound_unpin(cx)).await?.in_session(is_inbound, Weak::new());
    let noise = server.noise(SystemTime::now()).map_err(io::Error::other)?;
    let is_initiator = false;
    let (peer, mut stream) =
        noise::secure(Unsecured::new(stream), &noise, is_initiator, Default::default()).await?;
    stream.close().await?;
    connection.session = Some(Session { request, _handshake: Mutex::new(stream), lingering: Arc::default() });
    server.handshakes.on_browser(quic_multiaddr(remote).with(Protocol::WebTransport));
    Ok((peer, connection))
}

/// Returns the payload of the first HEADERS frame, once it is complete. Other frames are skipped (RFC 9114,
/// section 9).
pub(super) fn headers(mut bytes: &[u8]) -> Option<&[u8]> {
    loop {
        let kind = varint(&mut bytes)?;
        let length = varint(&mut bytes)?;
        let payload = bytes.split_off(..usize::try_from(length).ok()?)?;
        if kind == u64::from(HEADERS) {
            return Some(payload);
        }
    }
}

/// Consumes a variable-length integer (RFC 9000, section 16).
fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let first = *bytes.split_off_first()?;
    // The top two bits select a length of 1, 2, 4 or 8 bytes. The other six begin the number.
    let length: usize = 1 << (first >> 6);
    let rest = bytes.split_off(..length - 1)?;
    Some(rest.iter().fold(u64::from(first & 0x3f), |number, byte| number << 8 | u64::from(*byte)))
}

/// Whether the encoded headers contain libp2p's path.
pub(super) fn has_path(headers: &[u8]) -> bool {
    PATHS.iter().any(|path| headers.windows(path.len()).any(|part| part == *path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_settings_fill_their_frame_and_give_safari_its_limits() {
        let (mut rest, mut settings) = (&CONTROL[3..], Vec::new());
        assert_eq!(rest.len(), usize::from(CONTROL[2]));
        while !rest.is_empty() {
            settings.push([(); 2].map(|()| varint(&mut rest).expect("a number")));
        }
        for wanted in
            [[0x14e9_cd29, 1], [0xc671_706a, 1], [0x2b61, 1 << 60], [0x2b64, 1 << 60], [0x2b65, 1 << 60]]
        {
            assert!(settings.contains(&wanted), "{wanted:x?}");
        }
    }

    #[test]
    fn a_request_is_found_behind_unknown_frames_once_it_is_complete() {
        let request = [&[0x40, 0x21, 2, 1, 1, HEADERS, 34, 0, 0], PATHS[1]].concat();
        assert!((0..request.len()).all(|end| headers(&request[..end]).is_none()));
        assert!(headers(&request).is_some_and(has_path));
        assert!(headers(OK).is_some_and(|headers| !has_path(headers)));
        assert_eq!(headers(&[&[HEADERS], &[0xff; 99][..]].concat()), None);
    }
}
