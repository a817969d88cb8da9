//! The methods of a [`Handle`] that serve the MQTT server, which the code also calls the broker.

use warren_model::{Room, leaf::LinkState};
use warren_rooms::EventReader;

use super::Handle;

impl Handle {
    /// Creates the broker's reader for `room`.
    pub(crate) fn subscribe_as_broker(&self, room: Room) -> EventReader {
        let events = self.subscribe();
        events.serve_broker(room);
        events
    }

    /// Returns the states of this node's links to its hub or its leaves, if they may have changed since the
    /// previous call.
    pub fn take_links(&self) -> Option<Vec<LinkState>> {
        self.event_bus.take_links()
    }
}
