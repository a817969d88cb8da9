//! The traffic counters that the broker publishes as statistics under `$SYS` (see `broker/system.rs`).

use crate::packet::{DISCONNECT, PUBACK, PUBCOMP, PUBLISH};

/// The quantities that are counted since the start. The `$SYS` topics have mosquitto's names, which say
/// "messages" for what is called packets here.
#[derive(Clone, Copy)]
pub enum Count {
    PacketsIn,
    PacketsOut,
    BytesIn,
    BytesOut,
    /// Published messages that clients have sent, as opposed to packets of any kind.
    MessagesIn,
    MessagesOut,
    /// Messages that were dropped from the queues of sessions.
    Dropped,
    /// The payload bytes of `MessagesIn`.
    PayloadIn,
    PayloadOut,
}

/// The counters, indexed by `Count`.
#[derive(Default)]
pub struct Counts(pub [u64; Count::PayloadOut as usize + 1]);

impl Counts {
    pub fn add(&mut self, count: Count, amount: usize) {
        self.0[count as usize] += amount as u64;
    }

    /// Counts a received packet by its first byte, and also its answer if it gets one.
    pub(crate) fn on_packet(&mut self, first_byte: u8, length: usize) {
        // The mask clears the DUP and retain flags but keeps the QoS bits. So the last test excludes a
        // PUBLISH with QoS 0, which gets no answer.
        let is_answered =
            !matches!(first_byte, PUBACK | PUBCOMP | DISCONNECT) && first_byte & 0xf6 != PUBLISH;
        self.add(Count::PacketsIn, 1);
        self.add(Count::BytesIn, length);
        self.add(Count::PacketsOut, is_answered.into());
    }
}
