//! Limits and timeouts that several files of the frontends share.

use std::time::Duration;

use warren_engine::api::limits::PART_BYTES;
use warren_history::limits::{ENVELOPE_OVERHEAD_BYTES, FRAME_OVERHEAD_BYTES, HISTORY_SYNC_BYTES};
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

// ---- MQTT ---------------------------------------------------------------------------------------

/// Maximum number of client connections. It leaves the node more than half of the usual 1,024 file
/// descriptors.
pub(crate) const MQTT_CONNECTIONS: usize = 400;

/// Maximum number of sessions, with or without a connection.
pub(crate) const MQTT_SESSIONS: usize = MQTT_CONNECTIONS + 112;

/// First series number for a server that could not load its stored sessions. Messages of such a series are
/// not in the stored queues, so the sessions get them from the room once the sessions are loaded, even after
/// a restart.
pub(crate) const MQTT_UNQUEUED_SERIES: u32 = 0xffff_0000;

/// Lower and upper bound of the budget for the messages of stored sessions, which is a share of
/// `--keep-bytes`. Beyond the budget, the longest queue loses its latest messages.
pub(crate) const MQTT_STORED_BYTES: [usize; 2] = [1024 * 1024, 16 * 1024 * 1024];

/// Maximum size of the session file. It holds the messages, all subscriptions, and each session's will and
/// unreleased packet identifiers.
pub(crate) const MQTT_STORED_FILE_BYTES: u64 = 48 * 1024 * 1024;

/// Number of envelopes with QoS 2 that are remembered to detect duplicates: all that four brokers can have in
/// flight when they crash.
pub(crate) const MQTT_KNOWN_ENVELOPES: usize = 4 * MQTT_ENVELOPES;

/// Longest pause between attempts to write to a full disk. A client whose message can neither be
/// acknowledged nor refused is disconnected after this time, since only that makes it send the message again.
pub(crate) const MQTT_STORE_FAILURE_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum size of a packet with a will, or with a message that fits into an envelope together with the
/// headers of a series. A large payload is transferred separately.
pub(crate) const MQTT_PACKET_BYTES: usize = TEXT_BYTES - 32;

/// Maximum size of the reference that replaces a large payload.
pub(crate) const MQTT_REFERENCE_BYTES: usize = 128;

/// How long a client may stall in the middle of a large packet, in either direction. The packet holds memory
/// that other clients need.
pub(crate) const MQTT_STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Size of one read from a client, and of one write unless a packet extends beyond it.
pub(crate) const MQTT_CHUNK_BYTES: usize = 16 * 1024;

/// Maximum total size of the incomplete packets of all connections. Beyond it, the connection that holds most
/// is closed.
pub(crate) const MQTT_INPUT_BYTES: usize = 1024 * 1024;

/// Maximum number of unacknowledged messages in each direction of a connection: several envelopes full of
/// small messages.
pub const MQTT_IN_FLIGHT: usize = 512;

/// Maximum number of QoS 2 messages that an MQTT 3.1.1 client has not released: 8 kB of identifiers. That
/// version has no way to announce [`MQTT_IN_FLIGHT`] to the client.
pub(crate) const MQTT_UNRELEASED: usize = 4096;

/// Overhead that is accounted for each queued message or subscription.
pub(crate) const MQTT_ITEM_BYTES: usize = 80;

/// Maximum size of the messages queued for one session: all that a room remembers by default. Later messages
/// are dropped, and the loss is logged.
pub(crate) const MQTT_QUEUE_BYTES: usize = 2 * HISTORY_SYNC_BYTES;

/// Maximum size of the queues of all sessions, counting a shared message once for each. Beyond it, the
/// longest queue loses its latest messages.
pub(crate) const MQTT_QUEUE_BYTES_ALL: usize = 4 * MQTT_QUEUE_BYTES;

/// Queue size at which a connected client counts as congested, so that publishers are slowed down for it.
pub(crate) const MQTT_CONGESTED_BYTES: usize = 256 * 1024;

/// How long publishers wait for a congested client to catch up.
pub(crate) const MQTT_CONGESTED: Duration = Duration::from_millis(500);

/// After publishers have waited for a client in vain, they wait neither for that connection nor for a new one
/// for this long. As one wait lasts `MQTT_CONGESTED`, waiting costs them a twentieth of their time.
pub(crate) const MQTT_IMPATIENT: Duration = Duration::from_secs(10);

/// Maximum bytes that are queued or compared in one turn (one poll of the server's task), before the broker
/// yields to the node and to its writes.
pub(crate) const MQTT_TURN_BYTES: usize = 512 * 1024;

/// Number of full envelopes of 16 kB that may wait for the room. Publishers are slowed down while there are
/// more.
pub(crate) const MQTT_OUTBOX: usize = 8;

/// Number of small envelopes that may wait for the room, and can share one write to disk: half of the
/// commands that the node queues.
pub(crate) const MQTT_ENVELOPES: usize = 64;

/// Pause after the room refuses an envelope, after a failed accept, and for an address that sent a wrong
/// password.
pub(crate) const MQTT_RETRY: Duration = Duration::from_secs(1);

/// Overhead of a retained message in a private room, which pads its messages to fixed sizes. The first number
/// is added before padding, for the envelope and the author's admission to the room. The second is added
/// after padding, for the frame.
pub(crate) const MQTT_RETAINED_EXTRA_BYTES: [usize; 2] = [ENVELOPE_OVERHEAD_BYTES, FRAME_OVERHEAD_BYTES];

/// The end of the budget for retained messages is a reserve, of which a modest connection may use more than
/// others. A connection is modest if the retained bytes that it has added are at most
/// `max(MQTT_RETAINED_MODEST_BYTES, budget / 32)`.
pub(crate) const MQTT_RETAINED_MODEST_BYTES: usize = 8 * 1024;

/// Minimum interval between two warnings about clients. Reports in between are logged at the level info.
pub(crate) const MQTT_REPORT: Duration = Duration::from_secs(10);

const _: () = assert!(MQTT_CONGESTED_BYTES + MQTT_TURN_BYTES < MQTT_QUEUE_BYTES);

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
