//! Limits of the transports for browsers, and of their client's file.

use std::time::Duration;

use super::*;

/// Addresses for browsers, of this node and of each relay: both transports at twelve IP addresses.
pub const BROWSER_ADDRESSES: usize = 24;

/// Bytes that they have in an identify message, beside what other addresses leave of [`IDENTIFY_ADDRESS_BYTES`].
pub const BROWSER_ADDRESS_BYTES: usize = 512;

/// Bytes of the client's file, which is in memory once for each response. Several times its size.
pub const PAGE_BYTES: u64 = 512 * 1024;

/// Bytes of the request or response that opens a WebSocket. A browser sends 500, and the cookies of the host.
pub const WEBSOCKET_HEAD_BYTES: usize = 8 * 1024;

/// Its header fields. A browser sends 12, and a proxy adds some.
pub const WEBSOCKET_FIELDS: usize = 48;

/// Bytes of a received frame. No frame is held in memory, but a peer has no more than its windows to send at once.
pub const WEBSOCKET_FRAME_BYTES: u32 = YAMUX_STREAMS as u32 * YAMUX_WINDOW;

/// Bytes of a sent frame: one of yamux fits, with its encryption.
pub const WEBSOCKET_WRITE_BYTES: usize = YAMUX_FRAME_BYTES + 1024;

/// Bytes read ahead, so that a small frame takes one system call. Longer reads bypass the buffer.
pub const WEBSOCKET_READ_BYTES: usize = 512;

/// Reads before other connections have their turn: a peer can send frames without data for ever.
pub const WEBSOCKET_READS: usize = 256;

/// [`TCP_KEEP_IDLE`] for a browser. The usual one would cost 900 bytes a minute, and keep the radio of a phone awake.
pub const BROWSER_KEEP_IDLE: Duration = Duration::from_secs(60);

/// [`TCP_UNACKED`] for a browser: a phone that saves power answers late.
pub const BROWSER_UNACKED: Duration = Duration::from_secs(75);

/// [`PING_INTERVAL`] for a browser. A page that misses two pings has slept for a week, and loses its connection.
pub const BROWSER_PING_INTERVAL: Duration = Duration::from_secs(7 * 24 * 3600);

/// Bytes of the request that opens a session of WebTransport. A browser sends 150, and no cookies.
pub const WEBTRANSPORT_REQUEST_BYTES: usize = 4096;

/// Unidirectional streams of a client: the least that HTTP/3 allows (RFC 9114, section 6.2).
pub const WEBTRANSPORT_UNI_STREAMS: u32 = 3;

/// Streams of a session that this node has dropped, and whose end it still waits for. They count among the browser's streams.
pub(crate) const WEBTRANSPORT_LINGERING: usize = 8;

/// Bytes of a datagram frame. WebTransport requires that they are accepted; they are discarded at once.
pub const WEBTRANSPORT_DATAGRAM_BYTES: usize = 1500;

/// [`QUIC_IDLE`] as a listener offers it. The shorter time of both ends counts, so nothing changes between warrens.
/// Chromium gives up a second early, which would be before [`QUIC_KEEP_ALIVE_ACCEPTED`].
/// A dead link to a browser, or to another program that offers as much, can take longer than [`DEAD_LINK`] to be noticed.
pub const WEBTRANSPORT_IDLE: Duration = Duration::from_secs(30);

/// Days for which one certificate is used. With a day more at each end, these are the 14 that browsers accept.
pub const CERTIFICATE_DAYS: u64 = 12;

const _: () = assert!(WEBSOCKET_WRITE_BYTES <= u16::MAX as usize);
const _: () =
    assert!(IDENTIFY_ADDRESS_BYTES + BROWSER_ADDRESS_BYTES + 25 * 48 + KEY_BYTES + 256 < IDENTIFY_BYTES);
