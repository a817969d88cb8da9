//! Limits of the MQTT server.

use std::time::Duration;

use warren_history::limits::{ENVELOPE_OVERHEAD_BYTES, FRAME_OVERHEAD_BYTES, HISTORY_SYNC_BYTES};
use warren_model::limits::TEXT_BYTES;

/// Maximum number of client connections. It leaves the node more than half of the usual 1,024 file
/// descriptors.
pub const MQTT_CONNECTIONS: usize = 400;

/// Maximum number of sessions, with or without a connection.
pub const MQTT_SESSIONS: usize = MQTT_CONNECTIONS + 112;

/// First series number for a server that could not load its stored sessions. Messages of such a series are
/// not in the stored queues, so the sessions get them from the room once the sessions are loaded, even after
/// a restart.
pub const MQTT_UNQUEUED_SERIES: u32 = 0xffff_0000;

/// Lower and upper bound of the budget for the messages of stored sessions, which is a share of
/// `--keep-bytes`. Beyond the budget, the longest queue loses its latest messages.
pub const MQTT_STORED_BYTES: [usize; 2] = [1024 * 1024, 16 * 1024 * 1024];

/// Maximum size of the session file. It holds the messages, all subscriptions, and each session's will and
/// unreleased packet identifiers.
pub const MQTT_STORED_FILE_BYTES: u64 = 48 * 1024 * 1024;

/// Number of envelopes with QoS 2 that are remembered to detect duplicates: all that four brokers can have in
/// flight when they crash.
pub const MQTT_KNOWN_ENVELOPES: usize = 4 * MQTT_ENVELOPES;

/// Longest pause between attempts to write to a full disk. A client whose message can neither be
/// acknowledged nor refused is disconnected after this time, since only that makes it send the message again.
pub const MQTT_STORE_FAILURE_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum size of a packet with a will, or with a message that fits into an envelope together with the
/// headers of a series. A large payload is transferred separately.
pub const MQTT_PACKET_BYTES: usize = TEXT_BYTES - 32;

/// Maximum size of the reference that replaces a large payload.
pub const MQTT_REFERENCE_BYTES: usize = 128;

/// How long a client may stall in the middle of a large packet, in either direction. The packet holds memory
/// that other clients need.
pub const MQTT_STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Size of one read from a client, and of one write unless a packet extends beyond it.
pub const MQTT_CHUNK_BYTES: usize = 16 * 1024;

/// Maximum total size of the incomplete packets of all connections. Beyond it, the connection that holds most
/// is closed.
pub const MQTT_INPUT_BYTES: usize = 1024 * 1024;

/// Maximum number of unacknowledged messages in each direction of a connection: several envelopes full of
/// small messages.
pub const MQTT_IN_FLIGHT: usize = 512;

/// Maximum number of QoS 2 messages that an MQTT 3.1.1 client has not released: 8 kB of identifiers. That
/// version has no way to announce [`MQTT_IN_FLIGHT`] to the client.
pub const MQTT_UNRELEASED: usize = 4096;

/// Overhead that is accounted for each queued message or subscription.
pub const MQTT_ITEM_BYTES: usize = 80;

/// Maximum size of the messages queued for one session: all that a room remembers by default. Later messages
/// are dropped, and the loss is logged.
pub const MQTT_QUEUE_BYTES: usize = 2 * HISTORY_SYNC_BYTES;

/// Maximum size of the queues of all sessions, counting a shared message once for each. Beyond it, the
/// longest queue loses its latest messages.
pub const MQTT_QUEUE_BYTES_ALL: usize = 4 * MQTT_QUEUE_BYTES;

/// Queue size at which a connected client counts as congested, so that publishers are slowed down for it.
pub const MQTT_CONGESTED_BYTES: usize = 256 * 1024;

/// How long publishers wait for a congested client to catch up.
pub const MQTT_CONGESTED: Duration = Duration::from_millis(500);

/// After publishers have waited for a client in vain, they wait neither for that connection nor for a new one
/// for this long. As one wait lasts `MQTT_CONGESTED`, waiting costs them a twentieth of their time.
pub const MQTT_IMPATIENT: Duration = Duration::from_secs(10);

/// Maximum bytes that are queued or compared in one turn (one poll of the server's task), before the broker
/// yields to the node and to its writes.
pub const MQTT_TURN_BYTES: usize = 512 * 1024;

/// Number of full envelopes of 16 kB that may wait for the room. Publishers are slowed down while there are
/// more.
pub const MQTT_OUTBOX: usize = 8;

/// Number of small envelopes that may wait for the room, and can share one write to disk: half of the
/// commands that the node queues.
pub const MQTT_ENVELOPES: usize = 64;

/// Pause after the room refuses an envelope, after a failed accept, and for an address that sent a wrong
/// password.
pub const MQTT_RETRY: Duration = Duration::from_secs(1);

/// Overhead of a retained message in a private room, which pads its messages to fixed sizes. The first number
/// is added before padding, for the envelope and the author's admission to the room. The second is added
/// after padding, for the frame.
pub const MQTT_RETAINED_EXTRA_BYTES: [usize; 2] = [ENVELOPE_OVERHEAD_BYTES, FRAME_OVERHEAD_BYTES];

/// The end of the budget for retained messages is a reserve, of which a modest connection may use more than
/// others. A connection is modest if the retained bytes that it has added are at most
/// `max(MQTT_RETAINED_MODEST_BYTES, budget / 32)`.
pub const MQTT_RETAINED_MODEST_BYTES: usize = 8 * 1024;

/// Minimum interval between two warnings about clients. Reports in between are logged at the level info.
pub const MQTT_REPORT: Duration = Duration::from_secs(10);

const _: () = assert!(MQTT_CONGESTED_BYTES + MQTT_TURN_BYTES < MQTT_QUEUE_BYTES);
