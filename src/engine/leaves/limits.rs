//! Limits of hubs and leaves.

use std::time::Duration;

use crate::base::{backoff::Backoff, model::limits::TEXT_BYTES, rate_limit::Rate};

/// Leaves of one hub. Each commit of the hub stores some 50 bytes for each.
pub(super) const LEAVES: usize = 4096;

/// Bytes of the memory budget that a leaf needs, most of them for its connection.
pub(super) const LEAF_BYTES: usize = 96 * 1024;

/// Present and removed leaves together. A removal never expires, so a hub with so many enrols no more.
pub(super) const RECORDS: usize = 4 * LEAVES;

/// Invitations that a hub knows, and that a leaf has moved away from. At a hub, the oldest closed one makes way.
pub(super) const INVITATIONS: usize = 64;

/// Former names of renamed leaves that a hub keeps from new boards. Beyond one for each leaf, the oldest becomes free.
pub(super) const FORMER_NAMES: usize = LEAVES;

/// Bytes of the file `leaves`. No line has more than 256.
pub(super) const REGISTRY_BYTES: u64 = 256 * (RECORDS + FORMER_NAMES + INVITATIONS + 1) as u64;

/// Addresses that a leaf stores beside those of its invitation. A hub with two transports and two IP versions has four, so
/// this suffices for both places of a hub that moves.
pub(super) const HUB_ADDRESSES: usize = 8;

/// Bytes of the file `hub`: an invitation, the hub's addresses, and the IDs of former invitations.
pub(super) const UPLINK_BYTES: u64 = 8 * 1024;

/// Boards that wait for approval. The one that has asked longest ago makes way, and is back with its next attempt.
pub(super) const WAITING: usize = 64;

/// Greetings that a hub reads at once. Each takes one round trip.
pub(super) const GREETINGS: usize = 64;

/// Bytes of a greeting, whose longest part is the sentence of a refusal.
pub(super) const GREETING_BYTES: usize = 1024;

/// How long a greeting or a piece of a large value may take. A piece needs 14 s at 9.6 kbit/s.
pub(super) const PATIENCE: Duration = Duration::from_secs(30);

/// Between a leaf's attempts at a hub that refuses it.
pub(super) const RETRY: Backoff =
    Backoff { first: Duration::from_millis(500), most: Duration::from_secs(30) };

/// A sender stops when its unacknowledged lines cost this much. Unit: bytes. Some 300 readings for each round trip.
pub(super) const WINDOW_BYTES: usize = 16 * 1024;

/// What a receiver holds of one sender, and the bytes of a frame: a window, and the largest line with its overhead.
pub(super) const FRAME_BYTES: usize = WINDOW_BYTES + TEXT_BYTES + 2048;

/// Frames that wait for a stream. A window has fewer lines, so only a peer that does not read gets there.
pub(super) const QUEUED_FRAMES: usize = 1024;

/// Frames of all streams that wait for the node's loop.
pub(super) const INPUTS: usize = 64;

/// Entries of the log that one link reads in a turn of the loop.
pub(super) const READS_PER_TURN: usize = 256;

/// Time between two commits of received lines, so that the lines of many leaves share an envelope ...
pub(super) const ROUND: Duration = Duration::from_secs(1);

/// ... and the same while a sender waits. The node's own clients publish in between.
pub(super) const URGENT_ROUND: Duration = Duration::from_millis(20);

/// A round takes no further sender once its lines cost this much. Unit: bytes. That bounds its signatures at some 200.
pub(super) const ROUND_BYTES: usize = 64 * 1024;

/// How long an acknowledgement waits if the sender does not. One for each reading would double a leaf's traffic.
pub(super) const ACKNOWLEDGEMENT: Duration = Duration::from_secs(60);

/// A line of this age is part of a backlog, whose acknowledgement does not wait. Unit: milliseconds.
pub(super) const BACKLOG_AGE_MS: u64 = 2000;

/// Time between two looks at the links while lines wait for their acknowledgement, or for a disk.
pub(super) const SWEEP: Duration = Duration::from_secs(10);

/// The bytes that a hub takes from one leaf: 4 KiB a second, after the backlog of two weeks at a reading every 10 s. All leaves
/// share the hub's part of each history.
pub(super) const RATE: Rate = Rate { burst: 8 * 1024 * 1024, interval: Duration::from_micros(244) };

/// Bytes of the retained values of one leaf, and the least that a value counts, which is the smallest frame of a private room.
pub(super) const RETAINED_BYTES: [usize; 2] = [64 * 1024, 512];

/// Large values that a hub sends at once. Each has the buffers of a fast connection.
pub(super) const BODIES: usize = 8;

/// Large values of which a hub remembers that a leaf could not take them.
pub(super) const MISSED: usize = 4;

/// Random bytes in the seed of an invitation. They only tell a hub's invitations apart; the other 12 prove who has made it.
pub(super) const NONCE_BYTES: usize = 4;

/// A hub sends its clock to an idle leaf after at least this long, and at most twice as long. The allowance for drift then hides
/// less than 4 s of a frame's delay.
pub(super) const CLOCK_INTERVAL: Duration = Duration::from_secs(30 * 60);
