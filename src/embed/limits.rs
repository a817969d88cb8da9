//! Limits that the library shares with `warren pub`.

use std::time::Duration;

use crate::engine::tunnels::limits::TUNNEL_OPEN;

/// How long `warren pub`, and by default a [`Room`](crate::Room), waits for another member before sending fails.
pub const PUBLISH_WAIT: Duration = Duration::from_secs(30);

/// Minimum pause between attempts to send during [`PUBLISH_WAIT`].
pub const PUBLISH_RETRY: Duration = Duration::from_millis(100);

/// Bytes of stack for the thread of a node: as many as a main thread has, since debug builds need them.
pub(crate) const NODE_STACK_BYTES: usize = 8 * 1024 * 1024;

/// How long a peer that refuses a stream is asked again. It may learn of a new member a moment later than that member does.
pub(crate) const STREAM_REFUSED: Duration = Duration::from_secs(1);

/// The pause between these attempts.
pub(crate) const STREAM_RETRY: Duration = Duration::from_millis(250);

const _: () = assert!(STREAM_REFUSED.as_millis() < TUNNEL_OPEN.as_millis());

/// For how long tasks that are always ready, such as those of a download, run before the node has a turn.
pub(crate) const TASKS_AT_ONCE: Duration = Duration::from_micros(300);

/// The most that one turn of the node or the tasks counts for. In a longer one, the process has probably been stopped.
pub(super) const LONGEST_TURN: Duration = Duration::from_secs(1);
