//! What abridging may cost a connection. With all slots and offers in use, that is 24 kB of memory.

use std::time::Duration;

use warren_base::rate_limit::Rate;

/// Labels that a stream remembers: one for each author in each room, and one for a room's control entries. With more of them,
/// the oldest is replaced, and is sent again when it is needed. Unit: slots.
pub(super) const SLOTS: usize = 32;

/// Bytes of a label, whose length is one byte. With the longest names of a room and an author, it has 222.
pub(super) const LABEL_BYTES: usize = u8::MAX as usize;

/// Bytes of a message's counters. Those of an envelope from MQTT have 35.
pub(super) const COUNTER_BYTES: usize = 40;

/// Bytes of the longest RPC that is abridged: a private room's frame of 4 KiB. The batches of a pipe are longer.
pub(super) const RPC_BYTES: usize = 4096 + 256;

/// RPCs that are abridged for one connection. Further ones go whole, so that a fast stream pays next to no CPU time.
pub(super) const ABRIDGED: Rate = Rate { burst: 128, interval: Duration::from_millis(20) };
