//! Shuts the server down, while the node waits for it.
//!
//! First the wills are published, the room gets all envelopes, and clients get their last messages and
//! acknowledgements. Then the connections are closed, and the sessions are stored.

use std::{
    task::{Context, Poll},
    time::Duration,
};

use warren_base::logs;

use crate::{
    Server, SessionFile,
    broker::{Broker, Stopping},
    packet::Reason,
};

/// How long a stopping server waits for its clients' acknowledgements, and for the room to accept the next
/// envelope.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

impl Server {
    /// Drives the shutdown once the node wants to stop. Returns `Ready` when the server has finished, and the
    /// node may continue its own shutdown.
    pub(crate) fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let broker = &mut self.broker;
        // A router takes seconds to sign a few hundred wills, so each envelope that the room accepts extends
        // the deadline.
        let extended = Stopping {
            deadline: broker.now.after(STOP_TIMEOUT),
            first_envelope: broker.outbox.position.number,
        };
        let is_busy = |broker: &Broker| broker.turn_work > 0 || !broker.is_drained();
        match broker.stopping {
            // `is_awaited` becomes true when the node wants to stop, and waits for the server.
            None if !self.room.events.is_awaited() => return Poll::Pending,
            None => {
                broker.begin_stop(extended, self.session_file.as_ref().is_some_and(SessionFile::is_on_disk))
            }
            // The room has accepted an envelope since the deadline was set.
            Some(stopping) if stopping.first_envelope != extended.first_envelope => {
                broker.stopping = Some(extended)
            }
            Some(stopping) if broker.now < stopping.deadline && is_busy(broker) => {}
            Some(_) => {
                if !broker.outbox.is_empty() {
                    logs::warn!("MQTT: the room accepts no messages; the last ones reach no other node");
                }
                while !self.clients.is_empty() {
                    self.close(0, Reason::Stopping, cx);
                }
                if let Some(session_file) = &mut self.session_file {
                    session_file.save(&mut self.broker, &self.room);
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
