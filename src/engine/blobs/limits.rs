//! Limits on the bodies of large values that several modules share.

use std::time::Duration;

/// One body may use at most the budget divided by this number, so that a value and its successor fit at the
/// same time. The memory budget equals `--keep-bytes`.
pub(crate) const BODY_SHARE: usize = 2;

/// The disk budget for bodies if `--keep-disk` is not given.
pub(crate) const BODY_DISK_BYTES: usize = 1024 * 1024 * 1024;

/// Upper bound on the disk budget that `--keep-disk` can set, so that no sum of sizes overflows.
pub(crate) const BODY_DISK_BYTES_MOST: usize = usize::MAX / 4;

/// How long a body is kept while the message that refers to it has not been delivered. It is longer than a
/// message waits for its predecessors.
pub(crate) const BODY_AWAITED: Duration = Duration::from_secs(15 * 60);

/// Bytes of budget for each entry of the cache, within the bounds of [`limits::BODIES`]. An entry takes about
/// 300 bytes, and at most half of the entries have their bodies stored.
pub(crate) const BODY_ENTRY_BYTES: usize = 8 * 1024;

/// Lower and upper bound on the number of entries in the cache. Each event of a transfer scans all entries.
pub(crate) const BODIES: (usize, usize) = (64, 4096);

/// Maximum number of retained values with the same body that are tracked to keep it from being evicted.
pub(crate) const BODY_CLAIMS: usize = 16;

/// How long a body is safe from eviction after it has arrived or a client has read it, so that clients and
/// neighbours can ask for it.
pub(crate) const BODY_FRESH: Duration = Duration::from_secs(2);

/// Replaces [`BODY_FRESH`] while neighbours are fetching the body, or bodies that this node published before
/// it.
pub(crate) const BODY_SPARED: Duration = Duration::from_secs(60);

/// Interval between checks while a node waits for space in the budget, or for a neighbour to have its body.
pub(crate) const BODY_LOOK: Duration = Duration::from_millis(200);

/// Interval at which expired bodies are dropped, and minimum interval between two warnings of one kind.
pub(crate) const BODY_TIDY: Duration = Duration::from_secs(60);

/// Delay before a node with lazy storage writes an important body (see [`Entry::is_important`]) to disk. Other
/// bodies wait as long as messages do, so that most of a camera's snapshots are gone before they wear the
/// flash.
pub(crate) const BODY_SAVE: Duration = Duration::from_secs(3);

/// Size from which a body is written soon and requested from each new neighbour, even if it is not retained.
pub(crate) const BODY_PRECIOUS_BYTES: usize = 1024 * 1024;

/// How long a file is not verified again as a whole, because clients ask for a body once for each of its
/// parts.
pub(crate) const BODY_VERIFIED: Duration = Duration::from_secs(10);

/// Maximum number of bodies that are fetched at once. The limit is doubled for bodies that clients wait for.
pub(crate) const BODY_FETCHES: usize = 3;

/// Maximum number of streams that are served at once. Each needs memory for two pieces.
pub(crate) const BODY_STREAMS: usize = 16;

/// Maximum number of neighbours that are asked at once whether they have a publisher's bodies.
pub(crate) const BODY_ASKED: usize = 8;

/// The pause after the first round of a search. It doubles [`BODY_ROUNDS`] times, which takes seven minutes
/// in all. After that, only a new neighbour or a client makes the node ask again.
pub(crate) const BODY_RETRY: Duration = Duration::from_millis(100);

/// Number of rounds in which a node searches for a body on its own. They outlast the reboot of a router that
/// has the body.
pub(crate) const BODY_ROUNDS: u32 = 12;

/// Number of rounds, ten minutes in all, for which a node waits for a neighbour that claims to be fetching
/// the body. Other members are dialled after [`BODY_ROUNDS`] of them.
pub(crate) const BODY_ROUNDS_NEAR: u32 = 300;

/// Timeout for connecting to a peer and getting its answer, and for one piece. A piece then needs 13 kbit/s.
pub(crate) const BODY_SILENCE: Duration = Duration::from_secs(10);

/// How long a node pulls from one peer before it tries the next, so that a slow peer cannot hold a body back.
pub(crate) const BODY_TURN: Duration = Duration::from_secs(30);

/// How long a peer is not asked after it sent invalid data, lacked the protocol, or could not be reached. A
/// neighbour that timed out is skipped only for [`limits::BODY_SILENCE`].
pub(crate) const BODY_SHUNNED: Duration = Duration::from_secs(60);

/// How long a client waits for a body that makes no progress.
pub(crate) const BODY_PATIENCE: Duration = Duration::from_secs(15);

/// How long a client waits for a body that does make progress, or for a neighbour to fetch the client's own
/// body. It allows for the largest body at 224 kbit/s.
pub(crate) const BODY_PATIENCE_MOST: Duration = Duration::from_secs(10 * 60);

/// Maximum number of pieces that have been requested and have not arrived. It is enough for 80 Mbit/s at 100
/// ms.
pub(crate) const BODY_WINDOW: usize = 64;

/// Target for the queueing delay of pieces on the network path. Fewer are requested while they wait longer,
/// because chat messages would wait behind them.
pub(crate) const BODY_QUEUE: Duration = Duration::from_millis(20);

/// Maximum number of bodies in one offer, at 45 bytes each.
pub(crate) const BODY_OFFERED: usize = 512;

/// Maximum number of messages with the same body that are tracked, at 16 bytes each. A body that was sent
/// this often stays until it expires.
pub(super) const BODY_REFERRERS: usize = 8;

/// Timeout for one operation on the disk. A hard disk takes up to 10 s to spin up.
pub(super) const BODY_DISK_SILENCE: Duration = Duration::from_secs(16);
