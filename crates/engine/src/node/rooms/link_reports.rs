//! Reports to the MQTT server which links are up: those between a hub and its leaves, or that of a leaf to
//! its hub.

use std::time::{Duration, Instant};

use warren_rooms::{EventBus, Rooms};

use crate::leaves::{Event, Leaves};

/// Minimum interval between two reports. Each report lists all leaves, and thousands of them connect at once
/// when a hub starts.
const REPORT_INTERVAL: Duration = Duration::from_millis(250);

/// Decides when the next report is due.
#[derive(Default)]
pub(super) struct LinkReports {
    /// The summary at the latest poll. `None`: a report is needed whatever the summary is.
    summary: Option<Summary>,
    /// When the latest report was made.
    reported_at: Option<Instant>,
    /// When the next report is made, if one is needed.
    next_report_at: Option<Instant>,
}

/// A few facts that are cheap to compare at each poll. At least one of them changes when a link closes or the
/// list of leaves changes.
#[derive(PartialEq, Eq)]
struct Summary {
    /// The number of links that are up.
    links: usize,
    /// A number that changes when the hub's list of leaves is loaded or saved.
    registry_revision: u64,
    /// Whether this node knows the MQTT server's room as a private room.
    is_in_room: bool,
    /// Whether this node is a leaf in that room.
    is_leaf: bool,
}

impl LinkReports {
    /// Requests a report after an event that may open a link. The summary could miss that, if another link
    /// closes at the same time.
    pub(super) fn on_event(&mut self, event: &Event) {
        // `Input` comes from a link that exists already, and so cannot open one.
        if !matches!(event, Event::Input(_)) {
            self.summary = None;
        }
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.next_report_at
    }

    /// Reports the states of the links if they may have changed, and if this node runs an MQTT server.
    pub(super) fn poll(&mut self, leaves: &Leaves, rooms: &Rooms, event_bus: &EventBus, now: Instant) {
        // The broker's room is the room that the MQTT server serves.
        let Some(room) = rooms.membership().broker_room() else { return };
        let summary = Some(Summary {
            links: leaves.links.count(),
            registry_revision: leaves.registry_revision(),
            is_in_room: rooms.membership().knows_private_room(room),
            is_leaf: leaves.leaf.is_in(room),
        });
        if summary != self.summary {
            self.summary = summary;
            self.next_report_at =
                Some(self.reported_at.map_or(now, |reported_at| reported_at + REPORT_INTERVAL));
        }
        if self.next_report_at.is_some_and(|due| due <= now) {
            self.next_report_at = None;
            self.reported_at = Some(now);
            event_bus.set_links(leaves.link_states(room, rooms));
        }
    }
}
