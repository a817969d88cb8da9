//! Limits on large payloads that several modules share.

use std::time::Duration;

/// One large payload may use at most half of the budget for large payloads, so that a value and its successor
/// fit at the same time. In memory, that budget equals `--keep-bytes`.
pub(crate) const PAYLOAD_BUDGET_DIVISOR: usize = 2;

/// The disk budget for large payloads if `--keep-disk` is not given.
pub(crate) const PAYLOAD_DISK_BYTES: usize = 1024 * 1024 * 1024;

/// Lower and upper bound on the number of entries in the cache. Each event of a transfer scans all entries.
pub(crate) const PAYLOAD_ENTRY_BOUNDS: (usize, usize) = (64, 4096);

/// How long a large payload is safe from eviction after it has arrived or a client has read it, so that
/// clients and neighbours can ask for it.
pub(crate) const PAYLOAD_GRACE_PERIOD: Duration = Duration::from_secs(2);

/// Replaces [`PAYLOAD_GRACE_PERIOD`] while neighbours are fetching the large payload. It also applies to a
/// payload that this node has published and that no neighbour has yet, while neighbours are fetching others.
pub(crate) const PAYLOAD_SERVING_GRACE_PERIOD: Duration = Duration::from_secs(60);

/// Interval between checks while a node waits for space in the budget, or for a neighbour to fetch a large
/// payload that this node has published.
pub(crate) const PAYLOAD_LOOK: Duration = Duration::from_millis(200);

/// Interval at which expired large payloads are dropped, and minimum interval between two warnings of one
/// kind.
pub(crate) const PAYLOAD_CLEANUP_INTERVAL: Duration = Duration::from_secs(60);

/// Timeout for connecting to a peer and getting its answer, and also for receiving one piece. A link has to
/// carry 13 kbit/s to deliver a piece within it.
pub(crate) const PAYLOAD_SILENCE: Duration = Duration::from_secs(10);

/// How long a node pulls from one peer before it tries the next, so that a slow peer cannot hold a large
/// payload back.
pub(crate) const PAYLOAD_TURN: Duration = Duration::from_secs(30);

/// How long a client waits for a large payload that does make progress, or for a neighbour to fetch the
/// client's own. It allows for the largest payload at 224 kbit/s.
pub const PAYLOAD_PATIENCE_MOST: Duration = Duration::from_secs(10 * 60);

/// Maximum number of large payloads in one offer (a list of large payloads that is sent to a peer), at 45
/// bytes each.
pub(crate) const PAYLOAD_OFFERED: usize = 512;
