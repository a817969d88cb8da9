//! Limits of the frontends.

use std::time::Duration;

use crate::{
    base::model::limits::{CURSOR_CHARS, TEXT_BYTES},
    engine::{
        api::limits::PART_BYTES,
        limits::GRANTS,
        rooms::limits::{ENVELOPE_BYTES, HISTORY_SYNC_BYTES},
        tunnels::limits::{TUNNEL_CHANNELS, UDP_FLOWS},
    },
};

/// Bytes of the client's file, which is in memory once for each response. Several times its size.
pub const PAGE_BYTES: u64 = 512 * 1024;

const _: () = assert!(PART_BYTES / 3 * 4 + 256 < LINE_BYTES);

const _: () = assert!(CURSOR_CHARS < LINE_BYTES && CURSOR_CHARS <= u16::MAX as usize);

/// Messages from before that a terminal shows after joining a room.
pub const HISTORY_JOINED: usize = 20;

/// How long a code works, and the longest time that any pairing waits.
pub(crate) const PAIRING_CODE_AGE: Duration = Duration::from_secs(10 * 60);

/// How long the end that was given a code looks for the other one: guessing the port of a NAT takes up to a minute.
pub(crate) const PAIRING_SEARCH: Duration = Duration::from_secs(60);

/// Clients of the control socket that forward, serve, or wait for a channel. Unit: clients, each a file descriptor.
pub const CONTROL_UPGRADES: usize = 2 * TUNNEL_CHANNELS;

/// How long a scrape waits for a node of the fleet. Unit: time. Prometheus gives up after 10 s, and should learn the reason.
pub const FLEET_SCRAPE: Duration = Duration::from_secs(8);

/// The metrics of one node of a fleet. Unit: bytes. One with all its rooms has less than half.
pub const FLEET_METRICS_BYTES: usize = 512 * 1024;

/// Operators' connections that a node serves at once. Unit: clients, each as costly as one of the control socket.
pub const FLEET_CLIENTS: usize = 8;

const _: () = assert!(FLEET_SCRAPE.as_secs() < HTTP_ANSWER_TIME.as_secs() && UDP_FLOWS < TUNNEL_CHANNELS);

// ---- input, output and the control socket -------------------------------------------------------

/// Bytes of one line of input: a command with the longest text, every byte escaped as `\u00xx`.
pub const LINE_BYTES: usize = 6 * TEXT_BYTES + 4096;

/// Nesting of arrays and objects in a JSON line: commands are flat, and the parser recurses.
pub const JSON_DEPTH: usize = 16;

/// Commas between the fields of a JSON command, which has six fields at most; programs may add their own. Arrays and
/// objects in a command are kept only up to as many values, and are merely checked beyond. A static binary takes some
/// 17 µs to parse a number of 17 digits, four times that with an exponent, and a router 20 times as long (`cross/build`
/// says why); a line has room for 5,000 of them.
pub const COMMAND_COMMAS: usize = 256;

const _: () = assert!(GRANTS <= COMMAND_COMMAS, "the peers of an upgrade are kept");

/// A count, a size or a time in a command is below this. Numbers are parsed as `f64`, which lacks some integers from
/// 2^53 on.
pub const ID_NUMBER: f64 = (1_u64 << 53) as f64;

/// Commands of a frontend, other than short messages, that wait for the node. The frontend waits when there are more.
pub const COMMANDS: usize = 32;

/// How long after its start a terminal says why no peer is there. Peers need a few seconds to find each other.
pub const SOLITUDE: Duration = Duration::from_secs(15);

/// Lines that the line editor remembers.
pub const EDITOR_LINES: usize = 500;

/// Bytes of the file that keeps them.
pub const EDITOR_BYTES: usize = 64 * 1024;

/// Nicknames to which the line editor completes a word, the latest ones.
pub const COMPLETED_NICKS: usize = 64;

/// Clients of the control socket. One more gets an error.
pub const CONTROL_CLIENTS: usize = 8;

/// Further clients, which are served for [`CONTROL_VISIT`] only: a question is answered although all places are taken.
pub const CONTROL_VISITORS: usize = 4;

/// See [`CONTROL_VISITORS`].
pub const CONTROL_VISIT: Duration = Duration::from_secs(10);

/// Responses queued for one client of the control socket; while the queue is full, nothing is read from the client. The
/// longest response, of `ROOMS` with `MEMBERS` each, has some MB.
pub const CONTROL_ANSWERS: usize = 4;

/// Pause after some kB read from one client, so that the node and the other clients are served: each client may send 16
/// MB/s. A line that does not end is paced in the same way.
pub const READ_PAUSE: Duration = Duration::from_millis(1);

/// Connections to the control socket that the kernel queues until they are accepted.
pub const CONTROL_BACKLOG: i32 = 64;

/// Time between two looks at whether the control socket still has its name. Each wakes an idle node.
pub(crate) const CONTROL_LOOK: Duration = Duration::from_secs(30);

/// Pause after the control socket failed to accept, as when there are no more file descriptors.
pub const CONTROL_PAUSE: Duration = Duration::from_secs(1);

// ---- HTTP ---------------------------------------------------------------------------------------

/// HTTP connections. For one more, another is closed, an idle one if possible: a scraper opens another, and idle clients
/// block no others. So many begin within some milliseconds even in a flood, time enough for an honest client to send its
/// request. At [`HTTP_HEAD_BYTES`] and a response of some 20 kB each: 1.3 MB.
pub const HTTP_CONNECTIONS: usize = 48;

/// Bytes of a request's head: scrapers and browsers send about 500.
pub const HTTP_HEAD_BYTES: usize = 8 * 1024;

/// Header fields of a request.
pub const HTTP_HEADERS: usize = 64;

/// How long a request's head may take from its first byte to its last.
pub const HTTP_HEAD_TIME: Duration = Duration::from_secs(5);

/// How long a connection may be idle before its first request, and between two: longer than a scraper's interval.
pub const HTTP_IDLE: Duration = Duration::from_secs(90);

/// How long a response may take, from the request to its last byte.
pub const HTTP_ANSWER_TIME: Duration = Duration::from_secs(10);

/// How long the node may take to return a snapshot before it counts as hung. Shorter than [`HTTP_ANSWER_TIME`], so that
/// the response can report it.
pub const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(5);

const _: () = assert!(SNAPSHOT_TIMEOUT.as_secs() < HTTP_ANSWER_TIME.as_secs());

/// Pause after a failed accept, as when there are no file descriptors left.
pub const HTTP_ACCEPT_PAUSE: Duration = Duration::from_secs(1);

const _: () = assert!(HTTP_IDLE.as_secs() > 60 && HTTP_HEAD_TIME.as_secs() < HTTP_IDLE.as_secs());

// ---- MQTT ---------------------------------------------------------------------------------------

/// Connections of clients. They leave the node more than half of the usual 1,024 file descriptors.
pub const MQTT_CONNECTIONS: usize = 400;

/// Sessions, with or without a connection.
pub const MQTT_SESSIONS: usize = MQTT_CONNECTIONS + 112;

/// Seconds for which a session outlasts its connection, at most: a week. MQTT 3.1.1 has no end of its own.
pub const MQTT_SESSION_SECONDS: u32 = 7 * 24 * 60 * 60;

/// A server that lacks its stored sessions uses a series from here on. When the sessions are back, even in a later run, they get
/// the messages of such a series from the room.
pub(crate) const MQTT_UNQUEUED_SERIES: u32 = 0xffff_0000;

/// ... but at least and at most so many bytes. Beyond it, the longest queue loses its latest messages.
pub(crate) const MQTT_STORED_BYTES: [usize; 2] = [1024 * 1024, 16 * 1024 * 1024];

/// Bytes of their file: the messages, all subscriptions, and a will and the unreleased identifiers of each session.
pub(crate) const MQTT_STORED_FILE_BYTES: u64 = 48 * 1024 * 1024;

/// Envelopes with QoS 2 that are known if they come again: all that four brokers can have in flight when they crash.
pub(crate) const MQTT_KNOWN_ENVELOPES: usize = 4 * MQTT_ENVELOPES;

/// How long a full disk is left alone, at most. A client before MQTT 5 whose message was not stored is disconnected after it,
/// since only that makes it send the message again.
pub(crate) const MQTT_UNSTORED: Duration = Duration::from_secs(30);

/// The age at which a message of another home with QoS 0 that is not retained is dropped: long enough to replace a connection.
pub(crate) const MQTT_STALE: Duration = Duration::from_secs(15);

/// How long a new connection may take to send its CONNECT.
pub const MQTT_CONNECT: Duration = Duration::from_secs(10);

/// How long a CONNECT waits for the packets of the connection that it takes over: longer than a subscriber can hold them up.
pub const MQTT_TAKEOVER: Duration = Duration::from_secs(2);

/// Bytes of a client identifier. The specification demands 23.
pub const MQTT_NAME_BYTES: usize = 256;

/// Bytes of a packet with a will, or with a message that fits into an envelope with the headers of a series. A larger payload
/// becomes a body.
pub const MQTT_PACKET_BYTES: usize = TEXT_BYTES - 32;

/// Bytes of the reference that takes the place of a large payload, at most.
pub(crate) const MQTT_REFERENCE_BYTES: usize = 128;

/// How long a client may stall within a large packet, in either direction. It holds memory that others need.
pub(crate) const MQTT_STALLED: Duration = Duration::from_secs(30);

/// Bytes of a SUBSCRIBE or UNSUBSCRIBE: 500 filters of 128 bytes.
pub const MQTT_FILTERS_BYTES: usize = 64 * 1024;

/// Bytes of one read from a client, and of one write unless a packet goes beyond it.
pub const MQTT_CHUNK_BYTES: usize = 16 * 1024;

/// Bytes of incomplete packets of all connections. Beyond it, the connection with the most is closed.
pub const MQTT_INPUT_BYTES: usize = 1024 * 1024;

/// Unacknowledged messages in each direction of a connection: some envelopes full of small ones.
pub const MQTT_IN_FLIGHT: usize = 512;

/// Messages at QoS 2 that a client of MQTT 3.1.1 has not released: 8 kB of identifiers. It cannot be told [`MQTT_IN_FLIGHT`].
pub const MQTT_UNRELEASED: usize = 4096;

/// Bytes of the subscriptions of one session: some 3,000, as a large Home Assistant has one for each entity.
pub const MQTT_SUBSCRIPTION_BYTES: usize = 384 * 1024;

/// The same of all sessions. Beyond it, a session may still have its equal share.
pub const MQTT_SUBSCRIPTION_BYTES_ALL: usize = 1024 * 1024;

/// Subscriptions of one session with a wildcard, and such filters in one packet. Each message is compared with each.
pub const MQTT_WILDCARDS: usize = 256;

/// Bytes that a queued message or a subscription costs beside its own.
pub const MQTT_ITEM_BYTES: usize = 80;

/// Bytes of the messages that wait for one session: all that a room remembers by default. Later ones are dropped and logged.
pub const MQTT_QUEUE_BYTES: usize = 2 * HISTORY_SYNC_BYTES;

/// The same of all sessions, a shared message counted for each. Beyond it, the longest queue loses its latest messages.
pub const MQTT_QUEUE_BYTES_ALL: usize = 4 * MQTT_QUEUE_BYTES;

/// Bytes that wait for a connected client before publishers are slowed down for it ...
pub const MQTT_CONGESTED_BYTES: usize = 256 * 1024;

/// ... and how long it may take to read them.
pub const MQTT_CONGESTED: Duration = Duration::from_millis(500);

/// After publishers have waited in vain, they do not wait for that connection or a new one: it costs a twentieth of their time.
pub const MQTT_IMPATIENT: Duration = Duration::from_secs(10);

/// Bytes that are queued or compared in one turn, before the node and the writes have theirs.
pub const MQTT_TURN_BYTES: usize = 512 * 1024;

/// Full envelopes of 16 kB that wait for the room. Publishers are slowed down while there are more.
pub const MQTT_OUTBOX: usize = 8;

/// The same of small ones, which can share a commit: half of the commands that the node queues.
pub(crate) const MQTT_ENVELOPES: usize = 64;

/// The pause after the room refused an envelope, after a failed accept, and for an address after a wrong password.
pub const MQTT_RETRY: Duration = Duration::from_secs(1);

/// Addresses that pause after a wrong password. While there are as many, all do that never gave a right one.
pub const MQTT_SUSPECTS: usize = 16;

/// Bytes that a retained message costs a private room beside its own: envelope and admission before it is padded, and the frame after.
pub const MQTT_RETAINED_EXTRA_BYTES: [usize; 2] = [400, 128];

/// Bytes of retained messages that a connection may have added if it is to use the last sixteenth of their budget, or a
/// 32nd of the budget if that is more.
pub const MQTT_RETAINED_MODEST_BYTES: usize = 8 * 1024;

/// The least time between two warnings about clients. Those in between have the level info.
pub const MQTT_REPORT: Duration = Duration::from_secs(10);

const _: () = assert!(MQTT_CONGESTED_BYTES + MQTT_TURN_BYTES < MQTT_QUEUE_BYTES);

// ---- the web page -------------------------------------------------------------------------------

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

/// URLs with the token that are printed for a page that listens at all interfaces.
pub const WEB_URLS: usize = 4;

const _: () = assert!(WEB_EVENT_BYTES > 16 * ENVELOPE_BYTES && WEB_TOKEN_BYTES >= 16);

const _: () = assert!(WEB_READ_BYTES <= WEB_TURN_BYTES && WEB_TURN_BYTES < LINE_BYTES);

/// Characters of an unknown command's name that an error repeats. No name is longer, and the list of all names follows.
pub(super) const COMMAND_NAME_CHARS: usize = 20;
