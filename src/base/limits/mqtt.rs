//! Limits of the MQTT server.

use std::time::Duration;

use super::{HISTORY_SYNC_BYTES, TEXT_BYTES};

// ---- MQTT ---------------------------------------------------------------------------------------

/// Connections of clients. They leave the node more than half of the usual 1,024 file descriptors.
pub const MQTT_CONNECTIONS: usize = 400;

/// Sessions, with or without a connection.
pub const MQTT_SESSIONS: usize = MQTT_CONNECTIONS + 112;

/// Seconds for which a session outlasts its connection, at most: a week. MQTT 3.1.1 has no end of its own.
pub const MQTT_SESSION_SECONDS: u32 = 7 * 24 * 60 * 60;

/// How long a server that stops waits for its clients' acknowledgements, and for the room to take the next envelope.
pub(crate) const MQTT_STOP: Duration = Duration::from_secs(1);

/// How long the node then waits until its peers have the last messages. OpenWrt kills a service 5 s after it has stopped it.
pub(crate) const MQTT_DELIVERY: Duration = Duration::from_millis(2500);

/// The messages of stored sessions may take this part of `--keep-bytes`, which is 1 MB of a router's flash ...
pub(crate) const MQTT_STORED_SHARE: usize = 4;

/// ... but at least and at most so many bytes. Beyond it, the longest queue loses its latest messages.
pub(crate) const MQTT_STORED_BYTES: [usize; 2] = [1024 * 1024, 16 * 1024 * 1024];

/// Bytes of their file: the messages, all subscriptions, and a will and the unreleased identifiers of each session.
pub(crate) const MQTT_STORED_FILE_BYTES: u64 = 48 * 1024 * 1024;

/// The age at which a message of another home with QoS 0 that is not retained is dropped: long enough to replace a connection.
pub(crate) const MQTT_STALE: Duration = Duration::from_secs(15);

/// When an author's live messages have been this late ...
pub(crate) const AUTHOR_CLOCK_DELAY: Duration = Duration::from_secs(8);

/// ... for so long, its line is slow or its clock was set back. Together they stay below [`MQTT_STALE`].
pub(crate) const AUTHOR_CLOCK_DOUBT: Duration = Duration::from_secs(3);

/// An author's clock may have fallen behind by one in so many seconds since its last message.
pub(crate) const AUTHOR_CLOCK_DECAY: u32 = 128;

/// How often the figures under `$SYS` are published while a client has subscribed to them: mosquitto's `sys_interval`.
pub(crate) const MQTT_FIGURES: Duration = Duration::from_secs(10);

/// Other brokers of the room whose state is under `$SYS`.
pub(crate) const MQTT_HOMES: usize = 64;

/// Values under `$SYS` beyond which the state of a further bridge is dropped. Each has at most 400 bytes.
pub(crate) const MQTT_SYSTEM_VALUES: usize = 256;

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

/// How long a large packet waits while those of other connections take the largest payload's bytes and [`MQTT_INPUT_BYTES`].
/// Then it is refused.
pub(crate) const MQTT_UPLOAD_WAIT: Duration = Duration::from_secs(10);

/// How long a client may stall within a large packet, in either direction. It holds memory that others need.
pub(crate) const MQTT_STALLED: Duration = Duration::from_secs(30);

/// The pause before the body of a retained value is asked for again.
pub(crate) const MQTT_REFETCH: Duration = Duration::from_secs(5);

/// Topics of one connection that wait for a body while others go on ...
pub(crate) const MQTT_FETCHES: usize = 64;

/// ... and the messages of these topics that are overtaken. Each is looked at for each message that is sent.
pub(crate) const MQTT_OVERTAKEN: usize = 1024;

/// Bytes of unacknowledged messages up to which a client is sent more retained values. Publishers never wait for those.
pub(crate) const MQTT_REPLAY_BYTES: usize = MQTT_CONGESTED_BYTES / 2;

/// Retained values that are compared with a client's filters in one turn, without a match.
pub(crate) const MQTT_REPLAY_PASSED: usize = 256;

/// Bytes of a SUBSCRIBE or UNSUBSCRIBE: 500 filters of 128 bytes.
pub const MQTT_FILTERS_BYTES: usize = 64 * 1024;

/// Bytes of one read from a client, and of one write unless a packet goes beyond it.
pub const MQTT_CHUNK_BYTES: usize = 16 * 1024;

/// For how long a subscriber gets each message at once after one has waited a millisecond for others in vain. So a
/// publisher that waits for its subscriber loses at most a twentieth of its rate.
pub(crate) const MQTT_EAGER: Duration = Duration::from_millis(20);

/// Bytes of TLS without plain text, which a client makes the server hold: a handshake, and a whole record behind it.
pub(crate) const MQTT_TLS_BYTES: usize = 28 * 1024;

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

/// A session may have this part of the budget for retained values if that is more, and all sessions twice as much.
pub(crate) const MQTT_SUBSCRIPTION_SHARE: usize = 8;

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

/// Envelopes that wait for the room, of up to 16 kB. Publishers are slowed down while there are more.
pub const MQTT_OUTBOX: usize = 8;

/// The pause after the room refused an envelope, after a failed accept, and for an address after a wrong password.
pub const MQTT_RETRY: Duration = Duration::from_secs(1);

/// Addresses that pause after a wrong password. While there are as many, all do that never gave a right one.
pub const MQTT_SUSPECTS: usize = 16;

/// Bytes of the password file, and of the server's other files: 20,000 users with the long salts of mosquitto 2.1.
pub const MQTT_USERS_BYTES: u64 = 4 * 1024 * 1024;

/// Iterations of PBKDF2 for a password. The node does nothing else meanwhile; `mosquitto_passwd` 2.0 uses 101.
pub const MQTT_ITERATIONS: u32 = 20_000;

/// Bytes that a retained message costs a private room beside its own: envelope and admission before it is padded, and the frame after.
pub const MQTT_RETAINED_EXTRA_BYTES: [usize; 2] = [400, 128];

/// Bytes of retained messages that a connection may have added if it is to use the last sixteenth of their budget, or a
/// 32nd of the budget if that is more.
pub const MQTT_RETAINED_MODEST_BYTES: usize = 8 * 1024;

/// A node's clients may have this part of that budget even if other members have filled it. Those that have most make way then.
pub(crate) const MQTT_RETAINED_OWN_SHARE: usize = 4;

/// The least time between two warnings about clients. Those in between have the level info.
pub const MQTT_REPORT: Duration = Duration::from_secs(10);

const _: () = assert!(MQTT_CONGESTED_BYTES + MQTT_TURN_BYTES < MQTT_QUEUE_BYTES);
