//! Shuts the server down, while the node waits for it.
//!
//! First the wills are published, the room gets all *envelopes* (the signed messages that carry what clients
//! have published), and clients get their last messages and acknowledgements. Then the connections are
//! closed, and the sessions are stored.

use std::{
    task::{Context, Poll},
    time::Duration,
};

use super::{Server, SessionFile, packet::Reason};
use crate::base::logs;

/// How long a stopping server waits for its clients' acknowledgements, and for the room to accept the next
/// envelope.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

impl Server {
    /// Drives the shutdown once the node wants to stop. Returns `Ready` when the server has finished, and the
    /// node may continue its own shutdown.
    pub(super) fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let broker = &mut self.broker;
        // A router takes seconds to sign a few hundred wills, so each envelope that the room accepts extends
        // the deadline.
        let next = (broker.now.after(STOP_TIMEOUT), broker.outbox.position.number);
        // `stop` is `None` until the shutdown begins. It then has the deadline, and the number of the
        // envelope that the room has to accept next. `is_awaited` is whether the node wants to stop.
        match broker.stop {
            None if !self.room.events.is_awaited() => return Poll::Pending,
            None => broker.begin_stop(next, self.stored.as_ref().is_some_and(SessionFile::is_on_disk)),
            Some((_, number)) if number != next.1 => broker.stop = Some(next),
            // Wait until the deadline while the broker has just done some `work`, or has more to send.
            Some((until, _)) if broker.now < until && (broker.work > 0 || !broker.is_drained()) => {}
            Some(_) => {
                if !broker.outbox.is_empty() {
                    logs::warn!("MQTT: the room accepts no messages; the last ones reach no other node");
                }
                while !self.clients.is_empty() {
                    self.close(0, Reason::Stopping, cx);
                }
                if let Some(stored) = &mut self.stored {
                    stored.save(&mut self.broker, &self.room);
                }
                // This lets the node, which has been waiting for the server, continue its shutdown.
                self.room.events.release();
                self.room.client.stop_node();
                return Poll::Ready(());
            }
        }
        Poll::Pending
    }
}
