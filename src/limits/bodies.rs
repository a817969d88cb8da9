//! Limits of large values, and of the bodies that a node holds for them.

use std::time::Duration;

/// Bytes of a large value: a photograph, or the description of a house's devices. A node's budget may allow fewer.
pub(crate) const LARGE_BYTES: usize = 16 * 1024 * 1024;

/// Bytes of the media type of a large value, and of its name: what a file system allows.
pub(crate) const LARGE_LABEL_BYTES: usize = 255;

/// Bytes of a piece of a body, which is verified by itself. It delays chat by 13 ms at 10 Mbit/s. Peers depend on this number.
pub(crate) const BODY_PIECE_BYTES: usize = 16 * 1024;

/// One body takes at most this part of the budget for bodies, so that a value and its successor fit at once. The budget is as
/// large as `--keep-bytes`.
pub(crate) const BODY_SHARE: usize = 2;

/// Bodies of which a node knows, at some 300 bytes each, whether it holds them or not.
pub(crate) const BODIES: usize = 1024;

/// A body is not evicted for so long after it has arrived, so that clients and neighbours can ask for it.
pub(crate) const BODY_FRESH: Duration = Duration::from_secs(2);

/// The same while neighbours are fetching it, or those that this node published before it.
pub(crate) const BODY_SPARED: Duration = Duration::from_secs(60);

/// How often a node looks again while a publisher waits for room in the budget, or for a neighbour to have its body.
pub(crate) const BODY_LOOK: Duration = Duration::from_millis(200);

/// How often old bodies are dropped, and the least time between two warnings of one kind.
pub(crate) const BODY_TIDY: Duration = Duration::from_secs(60);
