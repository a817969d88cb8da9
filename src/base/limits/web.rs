//! Limits of the web page and its WebSockets.

use std::time::Duration;

use super::*;

/// WebSockets. One more is refused with status 503.
pub const WEB_CLIENTS: usize = 8;

/// Bytes of events queued for one WebSocket, by the size of their texts, as for a client of the control socket: about
/// 3,000 chat lines. All together may hold 8 MB.
pub const WEB_EVENT_BYTES: usize = 1024 * 1024;

/// Bytes of a WebSocket's read buffer. A message of up to [`WEB_MESSAGE_BYTES`] is assembled beside it.
pub const WEB_READ_BYTES: usize = 4096;

/// Bytes of a message on a WebSocket. One above [`LINE_BYTES`] is answered by an error, one above this closes the
/// connection: tungstenite cannot skip a message, only hold it. Its fragments and the next frame may take twice this.
pub const WEB_MESSAGE_BYTES: usize = 3 * LINE_BYTES;

/// Bytes read from one WebSocket before a pause of [`READ_PAUSE`]: 16 MB/s.
pub const WEB_TURN_BYTES: usize = 16 * 1024;

/// How long a WebSocket may be silent before it is pinged. A laptop that is shut does not close its connections.
pub const WEB_PING: Duration = Duration::from_secs(30);

/// How long the silence may last after a ping before the connection is closed.
pub const WEB_PONG: Duration = Duration::from_secs(30);

/// How long a WebSocket may take for what is written at once, some 32 kB or a long response. A browser that stalls for
/// longer finds its connection closed.
pub const WEB_WRITE: Duration = Duration::from_secs(60);

/// How long the closing of a WebSocket may take.
pub const WEB_CLOSE: Duration = Duration::from_secs(2);

/// Bytes of the token that clients need. 16 would do.
pub const WEB_TOKEN_BYTES: usize = 20;

/// Bytes of its file, to which an editor may have added a comment.
pub(crate) const WEB_TOKEN_FILE_BYTES: u64 = 1024;

/// URLs with the token that are printed for a page that listens at all interfaces.
pub const WEB_URLS: usize = 4;

const _: () = assert!(WEB_EVENT_BYTES > 16 * ENVELOPE_BYTES && WEB_TOKEN_BYTES >= 16);
const _: () = assert!(WEB_READ_BYTES <= WEB_TURN_BYTES && WEB_TURN_BYTES < LINE_BYTES);
