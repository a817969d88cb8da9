//! The parts of the event bus that serve the MQTT server, which the code also calls the broker.
//!
//! Unlike other readers, the broker receives whole envelopes, and can delay the node's shutdown until it has
//! finished.

use std::time::Instant;

use warren_model::Room;

use super::{EventBus, EventReader};
use crate::queue::ShutdownWait;

impl EventBus {
    /// Announces that the node is about to stop. Returns whether the node must wait for a reader. That reader
    /// asks the node to stop again when it has finished.
    pub fn announce_end(&self) -> bool {
        let mut must_wait = false;
        self.visit_readers(&mut |reader| {
            if reader.queue.shutdown_wait != ShutdownWait::None {
                reader.queue.shutdown_wait = ShutdownWait::Waiting;
                must_wait = true;
                reader.queue.wake();
            }
        });
        must_wait
    }
}

impl EventReader {
    /// Makes this the broker's reader for `room`. Once it follows the room, it receives each message as a
    /// `WholeEnvelope`, including those of its own client.
    pub fn serve_broker(&self, room: Room) {
        let queue = &mut self.0.lock().queue;
        queue.is_listening = true;
        queue.wants_own_messages = true;
        queue.skips_earlier = false;
        queue.room = Some(room);
        queue.is_broker = true;
    }

    /// Whether the node wants to stop and is waiting for this reader. From the first call on, the node does not
    /// stop before [`Self::release`].
    pub fn is_awaited(&self) -> bool {
        let shutdown_wait = &mut self.0.lock().queue.shutdown_wait;
        if *shutdown_wait == ShutdownWait::None {
            *shutdown_wait = ShutdownWait::Wanted;
        }
        *shutdown_wait == ShutdownWait::Waiting
    }

    /// Whether the room's log has gained an earlier message, from a history, since the previous call. The
    /// room's retained messages may then have changed without an event.
    pub fn take_earlier(&self) -> bool {
        std::mem::take(&mut self.0.lock().queue.has_new_earlier_message)
    }

    /// Records whether the server has clean sessions. They get new messages [ahead of the log](crate::overtaking),
    /// as one reader that began with the first of them.
    pub fn set_has_clean_sessions(&self, has_clean_sessions: bool) {
        let began = &mut self.0.lock().queue.lead.began;
        *began = has_clean_sessions.then(|| began.unwrap_or_else(Instant::now));
    }

    /// Lets the node stop without waiting for this reader.
    pub fn release(&self) {
        self.0.lock().queue.shutdown_wait = ShutdownWait::None;
    }
}
