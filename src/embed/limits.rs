//! Limits that the library shares with `warren pub`.

use std::time::Duration;

/// How long `warren pub`, and by default a [`Room`](crate::Room), waits for another member before sending fails.
pub(crate) const PUBLISH_WAIT: Duration = Duration::from_secs(30);

/// Minimum pause between attempts to send during [`PUBLISH_WAIT`].
pub(crate) const PUBLISH_RETRY: Duration = Duration::from_millis(100);
