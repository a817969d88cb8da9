//! The traffic counters that the broker publishes as statistics under `$SYS` (see `broker/system.rs`).

use super::packet::{DISCONNECT, PUBACK, PUBCOMP, PUBLISH};

/// The quantities that are counted since the start. In mosquitto's topic names, every packet is called a
/// message.
#[derive(Clone, Copy)]
pub(super) enum Count {
    PacketsIn,
    PacketsOut,
    BytesIn,
    BytesOut,
    MessagesIn,
    MessagesOut,
    Dropped,
    PayloadIn,
    PayloadOut,
}

#[derive(Default)]
pub(super) struct Counts(pub(super) [u64; Count::PayloadOut as usize + 1]);

impl Counts {
    pub(super) fn add(&mut self, count: Count, amount: usize) {
        self.0[count as usize] += amount as u64;
    }

    /// Counts a received packet with the first byte `first`, and also its answer if it gets one.
    pub(super) fn on_packet(&mut self, first: u8, length: usize) {
        let is_answered = !matches!(first, PUBACK | PUBCOMP | DISCONNECT) && first & 0xf6 != PUBLISH;
        self.add(Count::PacketsIn, 1);
        self.add(Count::BytesIn, length);
        self.add(Count::PacketsOut, is_answered.into());
    }
}
