//! Limits of hubs and leaves that several files share.

use std::time::Duration;

use warren_model::limits::TEXT_BYTES;

/// Maximum number of leaves of one hub. Each commit of the hub stores about 50 bytes for each leaf.
pub(super) const LEAVES: usize = 4096;

/// Maximum number of invitations that a hub knows, and of former invitations that a leaf remembers. A hub
/// evicts the oldest closed or expired invitation.
pub(super) const INVITATIONS: usize = 64;

/// Timeout for a greeting or for one piece of a large payload. A piece takes 14 s at 9.6 kbit/s.
pub(super) const IO_TIMEOUT: Duration = Duration::from_secs(30);

/// The send window: a sender pauses when its unacknowledged messages cost this many bytes. That allows about
/// 300 sensor readings for each round trip.
pub(super) const WINDOW_BYTES: usize = 16 * 1024;

/// Maximum size of a frame, and of the messages that a receiver buffers for one sender: a window plus the
/// largest message with its overhead.
pub(super) const FRAME_BYTES: usize = WINDOW_BYTES + TEXT_BYTES + 2048;

/// Interval between two rounds (commits of received messages), so that the messages of many leaves can be
/// published under one signature.
pub(super) const ROUND_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of large payloads that are remembered as missed by one leaf.
pub(super) const MISSED_PAYLOADS: usize = 4;

/// A hub sends its clock to an idle leaf after at least this interval, and at most twice this interval. The
/// leaf measures the delay of frames by that clock, and allows for drift since the previous reading. With
/// this interval, that allowance hides less than 4 s of a delay.
pub(super) const CLOCK_INTERVAL: Duration = Duration::from_secs(30 * 60);
