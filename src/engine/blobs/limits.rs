//! Limits of large values, and of the blobs that a node holds for them.

use std::time::Duration;

/// One body takes at most this part of a budget, so that a value and its successor fit at once. The budget of memory is as large
/// as `--keep-bytes`.
pub(crate) const BODY_SHARE: usize = 2;

/// Bytes of the bodies on disk without `--keep-disk`.
pub(crate) const BODY_DISK_BYTES: usize = 1024 * 1024 * 1024;

/// The most with it, so that no sum of sizes overflows.
pub(crate) const BODY_DISK_BYTES_MOST: usize = usize::MAX / 4;

/// How long a body stays whose reference has not had its turn: longer than a message waits for earlier ones.
pub(crate) const BODY_AWAITED: Duration = Duration::from_secs(15 * 60);

/// A node knows of one body for so many bytes of its budget, at some 300 bytes each, and holds at most half of them ...
pub(crate) const BODY_ENTRY_BYTES: usize = 8 * 1024;

/// ... within these numbers. Each event of a transfer looks at all.
pub(crate) const BODIES: (usize, usize) = (64, 4096);

/// Retained values with the same body that keep it from being evicted.
pub(crate) const BODY_CLAIMS: usize = 16;

/// A body is not evicted for so long after it has arrived or a client has read it, so that clients and neighbours can ask for it.
pub(crate) const BODY_FRESH: Duration = Duration::from_secs(2);

/// The same while neighbours are fetching it, or those that this node has published before it.
pub(crate) const BODY_SPARED: Duration = Duration::from_secs(60);

/// How often a node looks again while it waits for room in the budget, or for a neighbour to have its body.
pub(crate) const BODY_LOOK: Duration = Duration::from_millis(200);

/// How often old bodies are dropped, and the least time between two warnings of one kind.
pub(crate) const BODY_TIDY: Duration = Duration::from_secs(60);

/// When a retained body is written to disk, or one of [`BODY_PRECIOUS_BYTES`]. Others wait as long as messages do, so most
/// snapshots of a camera are gone before they wear the flash.
pub(crate) const BODY_SAVE: Duration = Duration::from_secs(3);

/// A body of this size is written soon, and looked for at each new neighbour, even if it is not retained.
pub(crate) const BODY_PRECIOUS_BYTES: usize = 1024 * 1024;

/// A file is not verified again as a whole within this time, since clients ask for a body once for each of its parts.
pub(crate) const BODY_VERIFIED: Duration = Duration::from_secs(10);

/// Bodies that are fetched at once. Twice as many if clients wait for them.
pub(crate) const BODY_FETCHES: usize = 3;

/// Streams that are served at once, at two pieces of memory each.
pub(crate) const BODY_STREAMS: usize = 16;

/// Neighbours that are asked at once whether they have the bodies of a publisher.
pub(crate) const BODY_ASKED: usize = 8;

/// The pause after the first round. It doubles [`BODY_ROUNDS`] times, which takes seven minutes. Then only a new neighbour or a
/// client makes the node ask again.
pub(crate) const BODY_RETRY: Duration = Duration::from_millis(100);

/// Rounds in which a node asks for a body by itself. They outlast the reboot of a router that has it.
pub(crate) const BODY_ROUNDS: u32 = 12;

/// Rounds for which a neighbour is believed that says it is fetching the body: ten minutes. Other members are dialled after
/// [`BODY_ROUNDS`] of them.
pub(crate) const BODY_ROUNDS_NEAR: u32 = 300;

/// How long a peer may take for a connection and its answer, or for one piece. That needs 13 kbit/s.
pub(crate) const BODY_SILENCE: Duration = Duration::from_secs(10);

/// After this time the next holder gets its turn, so that a slow one cannot keep a body back.
pub(crate) const BODY_TURN: Duration = Duration::from_secs(30);

/// A peer that has lied, knows no bodies, or was dialled in vain is not asked for so long. A silent neighbour: for [`BODY_SILENCE`].
pub(crate) const BODY_SHUNNED: Duration = Duration::from_secs(60);

/// How long a client waits for a body that makes no progress.
pub(crate) const BODY_PATIENCE: Duration = Duration::from_secs(15);

/// How long it waits for one that does, or for a neighbour to take its own: the largest body at 224 kbit/s.
pub(crate) const BODY_PATIENCE_MOST: Duration = Duration::from_secs(10 * 60);

/// Pieces that are asked for and have not arrived: enough for 80 Mbit/s at 100 ms.
pub(crate) const BODY_WINDOW: usize = 64;

/// They are fewer while they wait longer than this in the queues of the path, where chat would wait behind them.
pub(crate) const BODY_QUEUE: Duration = Duration::from_millis(20);

/// Bodies in one offer, at 45 bytes each.
pub(crate) const BODY_OFFERED: usize = 512;

/// Lines with the same body that are told apart, at 16 bytes each. A body that was sent so often stays until it expires.
pub(super) const BODY_REFERRERS: usize = 8;

/// How long the disk may take for a call before it counts as failed. A hard disk takes up to 10 s to spin up.
pub(super) const BODY_DISK_SILENCE: Duration = Duration::from_secs(16);
