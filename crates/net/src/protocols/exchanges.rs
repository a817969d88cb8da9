//! Tracks which connections may be carrying an unfinished exchange: a conversation on one stream, which a
//! task of the stream's protocol runs.
//!
//! libp2p does not report the end of a stream. So a connection counts as used from the opening of a stream until the
//! stream's protocol has no task left.

use libp2p::{StreamProtocol, swarm::ConnectionId};

/// The protocols that have tasks, each with the open connections that it has used since it was last idle.
#[derive(Default)]
pub(super) struct Exchanges(Vec<(StreamProtocol, Vec<ConnectionId>)>);

impl Exchanges {
    /// Records whether a protocol has tasks. When it has none left, its connections are forgotten.
    pub(super) fn set_busy(&mut self, name: &StreamProtocol, is_busy: bool) {
        match self.0.iter().position(|(other, _)| other == name) {
            None if is_busy => self.0.push((name.clone(), Vec::new())),
            Some(at) if !is_busy => drop(self.0.swap_remove(at)),
            _ => {}
        }
    }

    /// Records that a protocol has a new stream on a connection. This is ignored for a protocol without
    /// tasks: tunnels and file transfers move to the best connection by themselves.
    pub(super) fn on_stream(&mut self, name: &StreamProtocol, connection: ConnectionId) {
        for (other, used) in &mut self.0 {
            if other == name && !used.contains(&connection) {
                used.push(connection);
            }
        }
    }

    pub(super) fn on_closed(&mut self, connection: ConnectionId) {
        for (_, used) in &mut self.0 {
            used.retain(|other| *other != connection);
        }
    }

    /// Whether an exchange may still be running on this connection.
    pub(super) fn uses(&self, connection: ConnectionId) -> bool {
        self.0.iter().any(|(_, used)| used.contains(&connection))
    }
}
