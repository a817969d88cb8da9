//! Coalesces the messages of a fast stream into fewer socket writes.
//!
//! A write wakes the subscriber, whose PUBACK wakes the server. With ten subscribers, that costs more than
//! signing the messages for the room. So messages that follow a write within the same millisecond wait for
//! the next millisecond. A lone message does not wait, nor does an answer or a backlog.

use std::time::Duration;

use crate::{Uptime, limits};

/// If a message has waited a millisecond and no other came, the subscriber gets each message at once for this
/// long. A publisher that waits for its subscriber thus loses at most a twentieth of its rate.
const IMMEDIATE_WRITE_PERIOD: Duration = Duration::from_millis(20);

/// Decides whether one connection's output is written now, or waits for more messages.
#[derive(Default)]
pub(crate) struct Gathering {
    /// The end of the millisecond in which messages were last written.
    until: Uptime,
    /// Size of the output if it consists only of messages that may wait, and otherwise 0.
    delayable_bytes: usize,
    /// Size of the output when it began to wait, or 0 if it is not waiting.
    held_bytes: usize,
    /// Until this time, all output is written at once.
    immediate_until: Uptime,
}

impl Gathering {
    /// Notes that messages have grown the output from `before` to `after` bytes. `has_backlog` is true if
    /// more are queued.
    pub(crate) fn on_messages(&mut self, before: usize, after: usize, has_backlog: bool) {
        self.delayable_bytes = if before == self.delayable_bytes && !has_backlog { after } else { 0 };
    }

    /// Whether an output of `bytes` is to be written now.
    pub(crate) fn may_write(&mut self, bytes: usize, now: Uptime) -> bool {
        let is_delayable = bytes == self.delayable_bytes && bytes > 0;
        if is_delayable
            && bytes < limits::MQTT_CHUNK_BYTES
            && (self.immediate_until..self.until).contains(&now)
        {
            if self.held_bytes == 0 {
                self.held_bytes = bytes;
            }
            return false;
        }
        if is_delayable {
            self.until = Uptime(now.0 + 1);
            // No other message came, so the publisher may be waiting for this subscriber.
            if self.held_bytes == bytes {
                self.immediate_until = now.after(IMMEDIATE_WRITE_PERIOD);
            }
        }
        self.delayable_bytes = 0;
        self.held_bytes = 0;
        true
    }

    /// Returns when the waiting output is to be written.
    pub(crate) fn due(&self) -> Option<Uptime> {
        (self.held_bytes > 0).then_some(self.until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the output is written when a message has made it grow from `before` by 100 bytes.
    fn writes(gathering: &mut Gathering, before: usize, ms: u64) -> bool {
        gathering.on_messages(before, before + 100, false);
        gathering.may_write(before + 100, Uptime(ms))
    }

    #[test]
    fn lone_messages_wait_for_nothing() {
        let mut gathering = Gathering::default();
        assert!((0..10).all(|ms| writes(&mut gathering, 0, ms) && gathering.due().is_none()));
    }

    #[test]
    fn a_stream_has_one_write_in_a_millisecond() {
        let mut gathering = Gathering::default();
        assert!(writes(&mut gathering, 0, 7));
        for ms in 7..10 {
            assert!(!writes(&mut gathering, 0, ms) && !writes(&mut gathering, 100, ms));
            assert!(gathering.due() == Some(Uptime(ms + 1)));
            assert!(gathering.may_write(200, Uptime(ms + 1)) && gathering.due().is_none());
        }
    }

    #[test]
    fn an_answer_or_a_backlog_is_written_at_once() {
        let mut gathering = Gathering::default();
        assert!(writes(&mut gathering, 0, 7) && !writes(&mut gathering, 0, 7));
        assert!(gathering.may_write(104, Uptime(7)), "a PUBACK behind a message");
        assert!(writes(&mut gathering, 4, 7), "a message behind a PUBACK");
        gathering.on_messages(0, 100, true);
        assert!(gathering.may_write(100, Uptime(7)));
    }

    #[test]
    fn a_publisher_that_waits_for_its_subscriber_is_held_up_once() {
        let mut gathering = Gathering::default();
        assert!(writes(&mut gathering, 0, 7) && !writes(&mut gathering, 0, 7));
        assert!(gathering.may_write(100, Uptime(8)));
        let end = Uptime(8).after(IMMEDIATE_WRITE_PERIOD).0;
        assert!((8..end).flat_map(|ms| [ms; 5]).all(|ms| writes(&mut gathering, 0, ms)));
    }
}
