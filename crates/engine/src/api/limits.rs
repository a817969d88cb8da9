//! Limits of the queues between a node and its clients.

use std::time::Duration;

use crate::limits::PAYLOAD_PIECE_BYTES;

/// Maximum size of a large payload's media type, and of its name, in bytes. File systems allow no longer names.
pub(crate) const LARGE_LABEL_BYTES: usize = 255;

/// Maximum number of bytes of a large payload in one JSON line. Such a payload is stored in pieces of a fixed
/// size, and this limit is a whole number of pieces. In base64, it still fits into a JSON line.
pub const PART_BYTES: usize = 4 * PAYLOAD_PIECE_BYTES;

/// Maximum number of messages that a frontend sends before it waits for an answer. This is also the length of
/// the node's command queue.
pub const SENDS: usize = 128;

/// Maximum size of a message that a frontend sends without waiting for earlier answers, in bytes. A few
/// longer messages already fill an envelope.
pub const SEND_BYTES: usize = 1024;

/// Maximum number of messages in the answer to a request for history.
pub const HISTORY_SHOWN_MOST: usize = 1000;

/// Maximum size of the words of a search, in bytes: a long sentence. Each word costs a pass over each text.
pub const SEARCH_WORD_BYTES: usize = 256;

/// How long a ping waits for its answer by default. That is enough for a dial through a relay.
pub(crate) const PING_WAIT: Duration = Duration::from_secs(10);

/// The longest timeout that a client may give a ping. The ping occupies the client's connection for that long,
/// even if the client has been interrupted.
pub const PING_WAIT_MOST: Duration = Duration::from_secs(120);
