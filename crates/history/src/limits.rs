//! The limits of the history and of its exchanges that several modules share.

use std::time::Duration;

use warren_model::limits::ENVELOPE_BYTES;
use warren_net::internal::limits::STREAMS_PER_PEER;

/// Maximum number of messages that one exchange compares. Both sides must use the same number.
pub(crate) const HISTORY_ENTRIES: usize = 5000;

/// Maximum number of messages and retained values in one window.
pub(crate) const HISTORY_WINDOW: usize = HISTORY_ENTRIES - RETAINED_SUBJECTS;

/// Bytes that a message in memory costs beside its envelope: its entry, spare capacity, and the allocator's
/// overhead.
pub(crate) const HISTORY_ENTRY_BYTES: usize = 128;

/// Bytes of memory that a retained value takes beside its envelope, with its place in the index of subjects.
pub(crate) const INDEX_ENTRY_BYTES: usize = 256;

/// With a disk, the index of retained values may take this many bytes even if `--keep-bytes` allows less. It
/// is what a router has for retained values, and suffices for 12,288 subjects.
pub(crate) const MIN_INDEX_BYTES: usize = 3 * 1024 * 1024;

/// Maximum overhead of an envelope, with its author's admission to a private room.
pub const ENVELOPE_OVERHEAD_BYTES: usize = 400;

/// Maximum overhead that a private room adds after it has padded an envelope.
pub const FRAME_OVERHEAD_BYTES: usize = 128;

/// A full room evicts 1/32 of its size at once, since each eviction scans all its messages.
pub const EVICTION_DIVISOR: usize = 32;

/// Maximum number of authors without a remaining message for which a room remembers what it has evicted, at
/// 40 bytes each.
pub(crate) const HISTORY_FORMER_AUTHORS: usize = 2048;

/// Maximum number of retained values that are compared with a peer without terms.
pub const RETAINED_SUBJECTS: usize = 1000;

/// How long a retained value waits for the first answer about its version: two round trips on a bad mobile
/// link.
pub const INQUIRY_PATIENCE: Duration = Duration::from_secs(3);

/// Maximum bytes of the ranges in one step of an exchange. `negentropy` demands at least 4096.
pub(crate) const HISTORY_RANGE_BYTES: u64 = 32 * 1024;

/// Maximum number of messages that one step asks for, at 32 bytes each.
pub(crate) const HISTORY_WANTED: usize = 1024;

/// Maximum bytes of the messages in one step: most of yamux's receive window.
pub(crate) const HISTORY_STEP_BYTES: usize = 192 * 1024;

/// Maximum bytes of a whole step, with a length of 2 bytes before each message.
pub(crate) const HISTORY_MESSAGE_BYTES: usize =
    HISTORY_STEP_BYTES + HISTORY_RANGE_BYTES as usize + (32 + 2) * HISTORY_WANTED + 2 * HISTORY_ENTRIES;

/// Maximum bytes of messages that the initiator of an exchange sends. The responder fetches the rest in an
/// exchange of its own, so that no stranger can fill a node's memory.
pub(crate) const HISTORY_PUSH_BYTES: usize = 256 * 1024;

/// Maximum number of steps in one exchange. Finding one message among [`HISTORY_ENTRIES`] takes 3, and
/// sending them all takes 20.
pub(crate) const HISTORY_STEPS: usize = 64;

/// How long a message may wait before it is written to disk with `--sync lazy`. That makes at most six small
/// writes an hour, and none in a silent room.
pub const HISTORY_SAVE: Duration = Duration::from_secs(10 * 60);

/// Maximum number of concurrent exchanges that peers begin. Each takes up to 1 MB: the IDs, and
/// [`HISTORY_PUSH_BYTES`].
pub const HISTORY_EXCHANGES: usize = 4;

/// One peer cannot take all slots.
const _: () = assert!(HISTORY_EXCHANGES > STREAMS_PER_PEER);

/// Maximum duration of an exchange: enough for 1 MB at 128 kbit/s.
pub const HISTORY_TIMEOUT: Duration = Duration::from_secs(64);

/// How long a paced exchange lets one burst of messages occupy the link, which is how long it can delay a new
/// message.
pub(crate) const BURST_TIME: Duration = Duration::from_secs(1);

/// How long a peer may take for one step. If it takes longer, the next exchange is tried with another peer.
pub(crate) const HISTORY_PATIENCE: Duration = Duration::from_secs(15);

/// How many times a window's size in bytes, normally about 1 MB, is halved after a slow exchange. It then has
/// 32 kB, and twice that passes in time at 64 kbit/s.
pub(crate) const HISTORY_HALVINGS: u8 = 5;

const _: () = assert!((HISTORY_SYNC_BYTES - 2 * HISTORY_ENTRIES) >> HISTORY_HALVINGS > ENVELOPE_BYTES);

/// After an exchange that took less than this, a halved window is doubled again.
pub(crate) const QUICK_EXCHANGE_TIME: Duration = Duration::from_secs(4);

/// The pause before a neighbour that had nothing new is asked for more, so that no neighbour can keep this
/// node busy.
pub(crate) const FRUITLESS_PAUSE: Duration = Duration::from_millis(500);

/// How long a node that has nothing of a room yet fetches from one neighbour only. Others would send it the
/// same messages.
pub const HISTORY_FIRST: Duration = Duration::from_secs(10);

/// Maximum random delay before histories are compared with a new neighbour.
pub const HISTORY_DELAY: Duration = Duration::from_secs(1);

/// Maximum number of fetched messages that are validated before other events get their turn. Each costs a
/// check of a signature.
pub const HISTORY_PER_TURN: usize = 8;

/// How long an exchange counts against the share of its peer's network.
pub const HISTORY_PACE_PER_OWNER: Duration = Duration::from_secs(10);

const _: () = assert!(HISTORY_MESSAGE_BYTES < 1 << 21);

const _: () = assert!(HISTORY_STEP_BYTES > ENVELOPE_BYTES && HISTORY_RANGE_BYTES >= 4096);

const _: () = assert!(HISTORY_SYNC_BYTES / HISTORY_STEP_BYTES < HISTORY_STEPS / 2);

/// Maximum number of versions of one message whose IDs are kept: twice what an honest author makes. In a
/// private room any member can wrap a version in a new envelope, and those IDs count in the author's share.
pub(crate) const VERSIONS: usize = 28;

/// Maximum number of entries in a page of a query: as many as a reader decodes before other events get their
/// turn.
pub const QUERY_ENTRIES: usize = 256;

/// Maximum bytes of envelopes in a page: enough to fill a reader's queue.
pub const QUERY_BYTES: usize = 128 * 1024;

/// Maximum number of runs in a page, and so in one exchange, at some 50 bytes each.
pub const QUERY_RUNS: usize = 256;

/// The number of runs of a room that stay in memory even if none of their messages does.
pub const RUNS: usize = 2 * QUERY_RUNS;

/// Stack size of the database's thread. SQLite's parser is recursive, and only the pages that are used take
/// memory.
pub(crate) const DATABASE_STACK_BYTES: usize = 512 * 1024;

/// The number of checks without an answer after which a stopping node gives up on its disk. The node has 10 s
/// in all to stop.
pub(crate) const MAX_MISSED_CHECKS_AT_STOP: u32 = 3;

/// Maximum value of `--keep-bytes`, which is the size of the remembered messages of all rooms.
pub const HISTORY_BYTES_MOST: u64 = 256 * 1024 * 1024;

/// The default of `--keep-bytes` on a small machine: about 11,000 messages in all rooms together.
pub const HISTORY_BYTES: usize = 4 * 1024 * 1024;

/// Time within which a message has spread by gossip, and each neighbour has sent or announced it. An exchange
/// in a busy room nearly always fetches a message that is still spreading. If each such message led to
/// exchanges with all other neighbours, the exchanges would never end.
pub const GOSSIP_SPREAD_TIME: Duration = Duration::from_secs(3);

/// Interval between the history exchanges that one peer may begin, once its burst is spent.
pub const HISTORY_PACE: Duration = Duration::from_secs(2);

/// Maximum bytes of messages that one exchange carries in each direction. If more remain, another exchange
/// follows at once.
pub const HISTORY_SYNC_BYTES: usize = 1024 * 1024;

/// How long gossip may fill a hole before neighbours are asked, and how often waiting messages are checked.
/// Messages that take different paths overtake each other by less.
pub const ORDER_TICK: Duration = Duration::from_millis(100);
