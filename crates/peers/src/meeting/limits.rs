//! Limits of meeting in the mainline DHT that several files share.

use std::time::Duration;

/// How long an address record is valid. The DHT may forget an item after that (BEP 44).
pub(crate) const RECORD_LIFETIME: Duration = Duration::from_secs(2 * 60 * 60);

/// Maximum pause between reads of a peer's record during the first minutes in which a user waits for that
/// peer.
pub(crate) const QUICK_READ_MAX_PAUSE: Duration = Duration::from_secs(4);

/// How long a call may take, including the callee's poll, its answer and the hole punch.
pub(crate) const CALL_PATIENCE: Duration = Duration::from_secs(40);
