//! The counters behind the figures under `$SYS`. Pure.

use super::packet::{DISCONNECT, PUBACK, PUBCOMP, PUBLISH};

/// What is counted since the start. mosquitto calls every packet a message.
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

    /// A packet has arrived. Its answer counts, too.
    pub(super) fn on_packet(&mut self, first: u8, length: usize) {
        let is_answered = !matches!(first, PUBACK | PUBCOMP | DISCONNECT) && first & 0xf6 != PUBLISH;
        self.add(Count::PacketsIn, 1);
        self.add(Count::BytesIn, length);
        self.add(Count::PacketsOut, is_answered.into());
    }
}
