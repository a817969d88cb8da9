//! Limits of hubs and leaves that several files share.

use std::time::Duration;

use crate::base::{backoff::Backoff, model::limits::TEXT_BYTES, rate_limit::Rate};

/// Maximum number of leaves of one hub. Each commit of the hub stores about 50 bytes for each leaf.
pub(super) const LEAVES: usize = 4096;

/// Bytes of the memory budget that a leaf needs, most of them for its connection.
pub(super) const LEAF_BYTES: usize = 96 * 1024;

/// Maximum number of enrolled and removed leaves together. A removal never expires, so a hub that reaches this
/// number enrols no more leaves.
pub(super) const RECORDS: usize = 4 * LEAVES;

/// Maximum number of invitations that a hub knows, and of former invitations that a leaf remembers. A hub evicts
/// the oldest closed or expired invitation.
pub(super) const INVITATIONS: usize = 64;

/// Maximum number of former names of renamed leaves that a hub withholds from new devices. Beyond one for each
/// leaf, the oldest name becomes free.
pub(super) const FORMER_NAMES: usize = LEAVES;

/// Maximum size of the file `leaves`. No line has more than 256 bytes.
pub(super) const REGISTRY_BYTES: u64 = 256 * (RECORDS + FORMER_NAMES + INVITATIONS + 1) as u64;

/// Maximum number of addresses that a leaf stores besides those of its invitation. A hub with two transports and
/// two IP versions has four, so this covers both locations of a hub that moves.
pub(super) const HUB_ADDRESSES: usize = 8;

/// Maximum size of the file `hub`, which has an invitation, the hub's addresses and the IDs of former invitations.
pub(super) const UPLINK_BYTES: u64 = 8 * 1024;

/// Maximum number of devices that wait for approval. The one whose latest call is oldest is evicted, and returns
/// with its next call.
pub(super) const MAX_APPLICANTS: usize = 64;

/// Maximum number of greetings that a hub reads at once. Each takes one round trip.
pub(super) const CONCURRENT_GREETINGS: usize = 64;

/// Maximum size of a greeting, whose longest part is the reason for a refusal.
pub(super) const GREETING_BYTES: usize = 1024;

/// Timeout for a greeting or for one piece of a large payload. A piece takes 14 s at 9.6 kbit/s.
pub(super) const IO_TIMEOUT: Duration = Duration::from_secs(30);

/// Pauses between a leaf's calls to a hub that refuses it.
pub(super) const CALL_BACKOFF: Backoff =
    Backoff { first: Duration::from_millis(500), most: Duration::from_secs(30) };

/// The send window: a sender pauses when its unacknowledged messages cost this many bytes. That allows about 300
/// sensor readings for each round trip.
pub(super) const WINDOW_BYTES: usize = 16 * 1024;

/// Maximum size of a frame, and of the messages that a receiver buffers for one sender: a window plus the largest
/// message with its overhead.
pub(super) const FRAME_BYTES: usize = WINDOW_BYTES + TEXT_BYTES + 2048;

/// Maximum number of frames queued for a stream. A window has fewer messages, so only a peer that does not read
/// reaches this limit.
pub(super) const QUEUED_FRAMES: usize = 1024;

/// Maximum number of received frames, of all streams together, that wait for the node's loop.
pub(super) const QUEUED_INPUTS: usize = 64;

/// Maximum number of log entries that one link reads in a turn of the node's loop.
pub(super) const READS_PER_TURN: usize = 256;

/// Interval between two rounds (commits of received messages), so that the messages of many leaves share an
/// envelope.
pub(super) const ROUND_INTERVAL: Duration = Duration::from_secs(1);

/// Interval between two rounds while a sender waits for its acknowledgement. The node's own clients publish in
/// between.
pub(super) const URGENT_ROUND_INTERVAL: Duration = Duration::from_millis(20);

/// A round accepts no further sender once its messages cost this many bytes. That limits a round to about 200
/// signatures.
pub(super) const ROUND_BYTES: usize = 64 * 1024;

/// Delay of an acknowledgement that the sender is not waiting for. Acknowledging each reading would double a
/// leaf's traffic.
pub(super) const ACKNOWLEDGEMENT_DELAY: Duration = Duration::from_secs(60);

/// Age from which a message counts as part of a backlog, and is acknowledged without delay.
pub(super) const BACKLOG_AGE_MS: u64 = 2000;

/// Interval at which all links are polled while messages wait for their acknowledgement, or for a disk.
pub(super) const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// Rate limit for the bytes that a hub accepts from one leaf: 4 KiB/s, with a burst that covers two weeks of one
/// reading every 10 s. All leaves share the hub's part of each history.
pub(super) const LEAF_RATE: Rate = Rate { burst: 8 * 1024 * 1024, interval: Duration::from_micros(244) };

/// Maximum total size of the retained messages of one leaf.
pub(super) const RETAINED_BYTES: usize = 64 * 1024;

/// Minimum size that a retained message counts for, which is the smallest frame of a private room.
pub(super) const MIN_RETAINED_COST: usize = 512;

/// Maximum number of large payloads that a hub sends at once. Each needs the buffers of a fast connection.
pub(super) const CONCURRENT_BODIES: usize = 8;

/// Maximum number of large payloads that are remembered as missed by one leaf.
pub(super) const MISSED_PAYLOADS: usize = 4;

/// Number of random bytes in the seed of an invitation. They only distinguish a hub's invitations; the other 12
/// bytes prove who has created the invitation.
pub(super) const NONCE_BYTES: usize = 4;

/// A hub sends its clock to an idle leaf after at least this interval, and at most twice this interval. The
/// allowance for drift then hides less than 4 s of a frame's delay.
pub(super) const CLOCK_INTERVAL: Duration = Duration::from_secs(30 * 60);
