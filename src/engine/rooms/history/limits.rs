//! Limits of what members remember, and of how they compare it.

use std::time::Duration;

use crate::{
    base::{backoff::Backoff, limits::STORE_RETRY, model::limits::ROOMS},
    engine::rooms::limits::{ENVELOPE_BYTES, HISTORY_SYNC_BYTES},
    net::{
        connections::limits::CONNECTION_YOUNG, gossip::limits::PUBLISH_PATIENCE, limits::STREAMS_PER_PEER,
        relay::limits::CONNECTIONS,
    },
};

/// Messages of a room that 0.2 remembers, and so the most that one exchange compares.
pub const HISTORY_ENTRIES: usize = 5000;

/// Messages and retained values in one window of a history.
pub(crate) const HISTORY_WINDOW: usize = HISTORY_ENTRIES - RETAINED_SUBJECTS;

/// Bytes that a remembered message costs beside its own: its entry, a reserve for more, and what the allocator adds.
pub(crate) const HISTORY_ENTRY_BYTES: usize = 128;

/// A full room drops this part of its messages at once.
pub(crate) const HISTORY_EVICTED: usize = 32;

/// Authors without a remembered message of which a room knows that it has dropped some, at 40 bytes each.
pub(crate) const HISTORY_FORMER_AUTHORS: usize = 2048;

/// Subjects of a room of which 0.2 keeps a retained value, and so the most that are compared with it. Here only bytes limit them.
pub const RETAINED_SUBJECTS: usize = 1000;

/// Neighbours that a writer asks for the version of a subject. Some may be older nodes, or have just started themselves.
pub(crate) const INQUIRY_PEERS: usize = 8;

/// Such questions that are served at once: cron starts the jobs of many machines in the same second.
pub(crate) const INQUIRIES: usize = 16;

/// Bytes of a question, with a topic and a proof.
pub(crate) const INQUIRY_BYTES: usize = 1024;

/// How long a value waits for the first answer: two round trips on a bad mobile link ...
pub(crate) const INQUIRY_PATIENCE: Duration = Duration::from_secs(3);

/// ... and from then on for the others.
pub(crate) const INQUIRY_GRACE: Duration = Duration::from_millis(500);

/// For so long the answers also serve further values of the subject, so that a pipe does not wait at each line.
pub(crate) const INQUIRY_VALID: Duration = INQUIRY_PATIENCE.saturating_add(INQUIRY_GRACE);

/// A neighbour that gave no answer is not asked for so long, so that it does not delay each value.
pub(crate) const INQUIRY_PAUSE: Duration = Duration::from_secs(60);

/// Bytes of the retained values that a node wrote alone in a room, and may have to repeat: the states of 500 devices ...
pub(crate) const LONE_BYTES: usize = 256 * 1024;

/// ... each of which takes up to so many beside its payload.
pub(crate) const LONE_VALUE_BYTES: usize = 448;

/// Such a value counts as later than one of unknown age for as long as a node may take to connect after its start.
pub(crate) const LONE_RECENT: Duration = Duration::from_secs(60);

/// The least time between two warnings that retained values were evicted.
pub(crate) const RETAINED_REPORT: Duration = Duration::from_secs(10);

/// Bytes of the number that each side of an exchange draws, so that no message can be made to fit a fingerprint.
pub const HISTORY_NONCE_BYTES: usize = 16;

/// Bytes of the ranges in one step of an exchange. `negentropy` demands 4096 at least.
pub const HISTORY_RANGE_BYTES: u64 = 32 * 1024;

/// Messages that one step asks for, at 32 bytes each.
pub const HISTORY_WANTED: usize = 1024;

/// Bytes of the messages in one step: most of a window of yamux.
pub const HISTORY_STEP_BYTES: usize = 192 * 1024;

/// Bytes of a whole step, with 2 before each message.
pub const HISTORY_MESSAGE_BYTES: usize =
    HISTORY_STEP_BYTES + HISTORY_RANGE_BYTES as usize + (32 + 2) * HISTORY_WANTED + 2 * HISTORY_ENTRIES;

/// Bytes of the messages that the peer that begins an exchange sends. The other one asks for more in an exchange of its own, so
/// that no stranger can fill a node's memory.
pub const HISTORY_PUSH_BYTES: usize = 256 * 1024;

/// Steps of one exchange. To find one message among [`HISTORY_ENTRIES`] takes 3, to send them all 20.
pub const HISTORY_STEPS: usize = 64;

/// How long a message may wait until it is written to disk: at most six small files an hour, and none in a silent room.
pub const HISTORY_SAVE: Duration = Duration::from_secs(10 * 60);

/// Bytes of messages that are written earlier.
pub const HISTORY_SAVE_BYTES: usize = 256 * 1024;

/// Files after which fewer with everything take their place, or four times as many as the history would fill.
pub const HISTORY_FILES: usize = 32;

/// Lines by which a page may exceed its limit, to end a millisecond. An author chooses its times, and could have a whole history
/// unpacked at once; these take some 8 MB, beside their texts ...
pub(crate) const HISTORY_PAGE_SURPLUS: usize = 16 * 1024;

/// ... or one line for so many of `--keep-bytes`, if that is more.
pub(crate) const HISTORY_PAGE_LINE_BYTES: usize = 256;

/// Exchanges that this node begins at once. Unit: streams, each with a task. One has up to 2 MB: the IDs of a room, and
/// [`HISTORY_SYNC_BYTES`].
pub const HISTORY_OWN: usize = 2;

/// Exchanges that peers begin, and are served at once. One has up to 1 MB: the IDs, and [`HISTORY_PUSH_BYTES`].
pub const HISTORY_EXCHANGES: usize = 4;

/// One peer cannot keep others out.
const _: () = assert!(HISTORY_EXCHANGES > STREAMS_PER_PEER);

/// Exchanges whose messages wait to be validated. While there are as many, no other one begins.
pub const HISTORY_RECEIVED: usize = 2;

/// An exchange that a peer has begun makes way for another one after this, if all slots are taken. Unit: time.
pub const HISTORY_SLOT: Duration = Duration::from_secs(5);

/// How long an exchange may take: as long as 1 MB at 128 kbit/s.
pub const HISTORY_TIMEOUT: Duration = Duration::from_secs(64);

/// How long a peer may take for one step. One that takes longer has the next exchange tried with another.
pub const HISTORY_PATIENCE: Duration = Duration::from_secs(15);

/// After an exchange that took longer, the next window has 32 kB: twice that passes in time at 64 kbit/s.
pub(crate) const HISTORY_HALVINGS: u8 = 5;

/// While memory is short, a window has 128 kB.
pub(crate) const SHORT_HALVINGS: u8 = 3;

const _: () = assert!((HISTORY_SYNC_BYTES - 2 * HISTORY_ENTRIES) >> HISTORY_HALVINGS > ENVELOPE_BYTES);

/// After an exchange that took less than this, the next window is twice as large.
pub(crate) const HISTORY_QUICK: Duration = Duration::from_secs(4);

/// How long a node that has nothing of a room yet takes it from one neighbour only: others would send it the same.
pub const HISTORY_FIRST: Duration = Duration::from_secs(10);

/// The longest random delay before histories are compared with a new neighbour.
pub const HISTORY_DELAY: Duration = Duration::from_secs(1);

/// One of two neighbours begins. The other one does so after this, if the first did not: it may be besieged.
pub const HISTORY_SECOND: Duration = Duration::from_secs(5);

/// A node with more than `ROOM_LINKS` neighbours waits this much longer: by then most such connections are pruned.
pub(crate) const HISTORY_SPARE: Duration = CONNECTION_YOUNG.saturating_add(HISTORY_SECOND);

/// An exchange that failed is repeated after about this, then after twice as long ...
pub const HISTORY_RETRY: Duration = Duration::from_secs(2);

/// ... this many times.
pub const HISTORY_TRIES: u32 = 12;

/// The first of them follow eight times as soon if messages wait for the exchange.
pub(crate) const HISTORY_QUICK_TRIES: u32 = 2;

/// How often a room's history is compared with any neighbour's. It costs 2 to 4 kB if they are equal.
pub const HISTORY_INTERVAL: Duration = Duration::from_secs(10 * 60);

/// While no message and no neighbour comes, only one in so many of these comparisons is made. A missed message still
/// shows in the number that its author's next announcement has.
pub(crate) const HISTORY_IDLE_ROUNDS: u8 = 18;

/// How far behind a time may be that is taken from a neighbour's message: so long can that wait for this node after it was dated.
pub(crate) const BORROWED_TIME_LAG: Duration = PUBLISH_PATIENCE;

/// Received messages that are validated before other events: each costs a check of a signature.
pub const HISTORY_PER_TURN: usize = 8;

/// Exchanges that one peer may begin at once: one for each room that two nodes share. Each sorts up to [`HISTORY_ENTRIES`] IDs.
pub const HISTORY_BURST: u32 = ROOMS as u32;

/// Exchanges that all peers may begin at once. Networks share them ...
pub const HISTORY_BURST_ALL: u32 = 2 * HISTORY_BURST;

/// ... and one more is allowed after this.
pub const HISTORY_PACE_ALL: Duration = Duration::from_secs(2);

/// For so long an exchange counts in the share of its network.
pub const HISTORY_PACE_PER_OWNER: Duration = Duration::from_secs(10);

/// Exchanges that a network may begin beyond that share, out of a second [`HISTORY_BURST_ALL`] ...
pub(crate) const HISTORY_RESERVE: u32 = 12;

/// ... and one more after this: so slowly that the networks of all connections together leave some of that.
pub(crate) const HISTORY_PACE_RESERVE: Duration = HISTORY_PACE_ALL.saturating_mul(CONNECTIONS + 20);

/// Peers whose next exchange does not count in that share, since it goes on where a full window has ended.
pub(crate) const HISTORY_SWEEPS: usize = 16;

const _: () = assert!(HISTORY_MESSAGE_BYTES < 1 << 21);

const _: () = assert!(HISTORY_STEP_BYTES > ENVELOPE_BYTES && HISTORY_RANGE_BYTES >= 4096);

const _: () = assert!(HISTORY_SYNC_BYTES / HISTORY_STEP_BYTES < HISTORY_STEPS / 2);

/// How long a retained value waits for others before it is written to `--history` ...
pub(crate) const RETAINED_SAVE: Duration = Duration::from_secs(2);

/// ... and the least time between two such writes: at most 8,640 a day, each of the new messages alone.
pub(crate) const RETAINED_SAVE_EVERY: Duration = Duration::from_secs(10);

/// Versions of one line whose IDs are remembered: twice what an honest author makes. In a private room any member can wrap a
/// version anew, and those IDs count in the author's share.
pub(crate) const VERSIONS: usize = 28;

/// Bytes of replacements that wait for a disk that cannot be written: about a thousand deletions.
pub(crate) const UNSTORED_REPLACEMENT_BYTES: usize = 1 << 20;

/// Entries in a page of a query: as many as a reader decodes before other events have their turn.
pub(crate) const QUERY_ENTRIES: usize = 256;

/// Bytes of their data: what fills a reader's queue.
pub(crate) const QUERY_BYTES: usize = 128 * 1024;

/// Runs in a page, and so in one exchange, at some 50 bytes each.
pub(crate) const QUERY_RUNS: usize = 256;

/// Runs of a room that stay in memory although none of their messages does, at [`RUN_BYTES`] each.
pub(crate) const RUNS: usize = 2 * QUERY_RUNS;

/// Runs of one author whose order a node knows, at 48 bytes each. Each start of the author takes two, and its endings name eight.
pub(crate) const ORDERED_RUNS: usize = 32;

/// Words of 8 bytes for the order of runs whose IDs mislead. Each commit writes them, so they take no more than the floors do.
pub(crate) const STORED_ORDER_WORDS: usize = 256;

/// Authors of a room that have a floor of their own. Each commit writes the room's floors, and so many take up to 2 KiB.
pub(crate) const FLOORS: usize = 64;

/// Bytes that each further run takes of `--keep-bytes`, as measured with authors who say one line each.
pub(crate) const RUN_BYTES: usize = 450;

/// Ranges of lines that one exchange asks for, at up to 40 bytes each. They fit into a step.
pub(crate) const WANTS: usize = HISTORY_STEP_BYTES / 40;

/// Bytes of lines after which a step ends. It passes in time at 64 kbit/s, and is not lost if the exchange fails later.
pub(crate) const LINES_STEP_BYTES: usize = 32 * 1024;

const _: () = assert!(HISTORY_SYNC_BYTES / LINES_STEP_BYTES < HISTORY_STEPS);

/// The pause before a neighbour is asked for more, if it had nothing new. So none can keep this node busy.
pub(crate) const FRUITLESS_PAUSE: Duration = Duration::from_millis(500);

/// Neighbours in a room whose checkpoints are kept. With any other one, all runs are compared.
pub(crate) const CHECKPOINTS: usize = 32;

/// Earlier starts whose cursors and checkpoints hold, at 20 bytes each in every commit.
pub(crate) const STARTS: usize = 64;

/// Bytes of the latest messages that stay in memory beside a database, for readers that are a moment behind.
pub(crate) const CACHE_BYTES: usize = 1024 * 1024;

/// Bytes of messages that may wait for the database. Beyond them, the node takes no more from clients or neighbours.
pub(crate) const UNWRITTEN_BYTES: usize = 1024 * 1024;

/// How long a message for which nobody waits stays uncommitted, so that the next ones share its commit.
pub(crate) const COMMIT_DELAY: Duration = Duration::from_secs(1);

/// The same for another member's reading on which nothing depends. It then shares the commit of a sensor's own next reading. If all
/// members lose power at once, this much of an author without a disk is lost.
pub(crate) const COMMIT_DEFERRED: Duration = Duration::from_secs(30);

/// Bytes of the stack of the database's thread. SQLite's parser is recursive, and only pages that are used take memory.
pub(crate) const DATABASE_STACK_BYTES: usize = 512 * 1024;

/// When stored messages first expire after a start. By then a neighbour may have confirmed the clock.
pub(crate) const FIRST_EXPIRY: Duration = Duration::from_secs(15);

/// How often the loop looks whether the database's thread has answered. Counting looks ignores the time of a paused process.
pub(crate) const DISK_LOOK: Duration = Duration::from_secs(2);

/// Looks without an answer after which the disk counts as failed. A hard disk takes up to 10 s to spin up.
pub(crate) const SILENT_LOOKS: u32 = 8;

/// The same while the node ends, for which it has 10 s in all.
pub(crate) const LAST_LOOKS: u32 = 3;

/// How often a node that ends looks whether the database is closed. That takes a few syncs.
pub(crate) const CLOSE_LOOK: Duration = Duration::from_millis(1);

/// The pauses between attempts to use a failed disk, so that one that works again is in use within a minute.
pub(crate) const DISK_RETRY: Backoff = Backoff { first: STORE_RETRY, most: Duration::from_secs(30) };

/// The pauses between two rebuilds of the database, each of which reads and writes all of it.
pub(crate) const REBUILD_PAUSES: Backoff =
    Backoff { first: Duration::from_secs(10), most: Duration::from_secs(24 * 60 * 60) };
