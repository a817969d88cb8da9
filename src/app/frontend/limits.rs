//! Limits and timeouts that several files of the frontends share.

use std::time::Duration;

use warren_engine::api::limits::PART_BYTES;
use warren_model::limits::{CURSOR_CHARS, ENVELOPE_BYTES, TEXT_BYTES};

/// Maximum size of the member page's HTML file. Each response holds a copy of the file in memory. The limit
/// is several times the file's actual size.
pub(crate) const PAGE_BYTES: u64 = 512 * 1024;

// A part of a large payload fits into an input line as base64, with 256 bytes to spare for the other fields.
const _: () = assert!(PART_BYTES / 3 * 4 + 256 < LINE_BYTES);

// A cursor fits into an input line, and into a string of the MQTT broker's journal.
const _: () = assert!(CURSOR_CHARS < LINE_BYTES && CURSOR_CHARS <= u16::MAX as usize);

/// Number of earlier messages that a terminal shows after joining a room.
pub const HISTORY_JOINED: usize = 20;

/// How long a scrape waits for a node of the fleet. Prometheus gives up after 10 s, and should get the reason
/// for a failure before that.
pub(crate) const FLEET_SCRAPE: Duration = Duration::from_secs(8);

const _: () = assert!(FLEET_SCRAPE.as_secs() < HTTP_ANSWER_TIME.as_secs());

// ---- input, output and the control socket -------------------------------------------------------

/// Maximum length of an input line. It fits a command with the longest text, with every byte escaped as
/// `\u00xx`.
pub const LINE_BYTES: usize = 6 * TEXT_BYTES + 4096;

/// Maximum nesting of arrays and objects in a JSON line. Commands are flat, and the parser is recursive.
pub const JSON_DEPTH: usize = 16;

/// Exclusive upper bound for a count, size or time in a command. Numbers are parsed as `f64`, which cannot
/// represent all integers from 2^53 on.
pub(crate) const ID_NUMBER: f64 = (1_u64 << 53) as f64;

/// Maximum number of a frontend's commands, other than short messages, that wait for the node. Beyond that,
/// the frontend waits.
pub(crate) const COMMANDS: usize = 32;

/// Maximum number of lines in the line editor's history.
pub(crate) const EDITOR_LINES: usize = 500;

/// Number of clients of the control socket that every node serves. A node with more memory serves more.
pub const CONTROL_CLIENTS: usize = 8;

/// Maximum number of additional clients, each served for a few seconds. A brief query thus works
/// even when all regular slots are taken. Any further client gets an error.
pub const CONTROL_VISITORS: usize = 4;

/// Maximum number of responses queued for one client of the control socket. While the queue is full, nothing
/// is read from the client. The longest response, which lists `ROOMS` rooms with `MEMBERS` members each, has
/// some MB.
pub(crate) const CONTROL_ANSWERS: usize = 4;

/// Pause after reading some kB from one client, so that the node and the other clients get their turn. It
/// limits each client to 16 MB/s, except for messages and uploads. A line that never ends is paced in the same
/// way.
pub(crate) const READ_PAUSE: Duration = Duration::from_millis(1);

/// Pause after a failed accept on the control socket, as when no file descriptors are left.
pub(crate) const CONTROL_PAUSE: Duration = Duration::from_secs(1);

// ---- HTTP ---------------------------------------------------------------------------------------

/// Maximum number of HTTP connections. A further one displaces another, preferably an idle one: scrapers
/// reconnect, and idle clients must not block others.
///
/// Even in a flood it takes some milliseconds to open this many, which is enough for an honest client to send
/// its request. With [`HTTP_HEAD_BYTES`] and a response of some 20 kB each, they need 1.3 MB.
pub(crate) const HTTP_CONNECTIONS: usize = 48;

/// Maximum size of a request's head. Scrapers and browsers send about 500 bytes.
pub(crate) const HTTP_HEAD_BYTES: usize = 8 * 1024;

/// Maximum number of header fields in a request.
pub(crate) const HTTP_HEADERS: usize = 64;

/// How long a response may take, from the request to its last byte.
pub(crate) const HTTP_ANSWER_TIME: Duration = Duration::from_secs(10);

/// How long the node may take to return a snapshot before it counts as hung. Shorter than [`HTTP_ANSWER_TIME`], so that
/// the response can report it.
pub(crate) const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(5);

const _: () = assert!(SNAPSHOT_TIMEOUT.as_secs() < HTTP_ANSWER_TIME.as_secs());

// ---- the web page -------------------------------------------------------------------------------

/// Maximum number of WebSockets. A further one is refused with status 503.
pub const WEB_CLIENTS: usize = 8;

/// Maximum size of the events queued for one WebSocket, measured by their texts as for a client of the
/// control socket: about 3,000 chat lines. All clients together may hold 8 MB.
pub const WEB_EVENT_BYTES: usize = 1024 * 1024;

/// Size of a WebSocket's read buffer. A message of up to [`WEB_MESSAGE_BYTES`] is assembled separately.
pub(crate) const WEB_READ_BYTES: usize = 4096;

/// Maximum size of a WebSocket message. A message above [`LINE_BYTES`] is answered with an error, but one
/// above this limit closes the connection, because tungstenite cannot skip a message. Its fragments and the
/// next frame may use twice this much memory.
pub const WEB_MESSAGE_BYTES: usize = 3 * LINE_BYTES;

/// Bytes read from one WebSocket before a pause of [`READ_PAUSE`]: 16 MB/s.
pub(crate) const WEB_TURN_BYTES: usize = 16 * 1024;

/// How long a WebSocket may be silent before it is pinged. A laptop that is shut does not close its connections.
pub const WEB_PING: Duration = Duration::from_secs(30);

/// How long the silence may last after a ping before the connection is closed.
pub const WEB_PONG: Duration = Duration::from_secs(30);

/// Number of random bytes in the access token. 16 would be enough.
pub(crate) const WEB_TOKEN_BYTES: usize = 20;

const _: () = assert!(WEB_EVENT_BYTES > 16 * ENVELOPE_BYTES && WEB_TOKEN_BYTES >= 16);

const _: () = assert!(WEB_READ_BYTES <= WEB_TURN_BYTES && WEB_TURN_BYTES < LINE_BYTES);

/// Maximum number of characters of an unknown command's name that an error quotes. No real name is longer,
/// and the error goes on to list all names.
pub(super) const COMMAND_NAME_CHARS: usize = 20;
