//! What abridging may cost a connection. With all slots and offers in use, that is 24 kB of memory.

use std::time::Duration;

use warren_base::rate_limit::Rate;

/// Number of labels that a stream remembers. Each author in each topic needs one, and so do a topic's control
/// entries. Beyond this number, the oldest label is replaced, and is sent again when it is needed.
pub(super) const SLOTS: usize = 32;

/// Maximum size of a label, whose length has to fit into one byte. With warren's longest names, a label has
/// 222 bytes.
pub(super) const LABEL_BYTES: usize = u8::MAX as usize;

/// Maximum size of a message's counters. Those of a warren message from MQTT have 35 bytes.
pub(super) const COUNTER_BYTES: usize = 40;

/// Size of the largest RPC that is abridged. It fits a 4 KiB frame of warren's private rooms, but not a batch
/// from a pipe.
pub(super) const RPC_BYTES: usize = 4096 + 256;

/// Rate at which one connection abridges RPCs. Further RPCs are sent whole, so a fast stream costs almost no
/// CPU time.
pub(super) const ABRIDGING_RATE: Rate = Rate { burst: 128, interval: Duration::from_millis(20) };
