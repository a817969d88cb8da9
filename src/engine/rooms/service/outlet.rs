//! What the rooms tell the frontends, and the rest of the node.

use std::collections::VecDeque;

use super::RoomEvent;
use crate::{
    base::logs,
    engine::api::{Event, EventBus},
};

pub(super) struct Outlet {
    event_bus: EventBus,
    /// For the connection manager and the DHT.
    events: VecDeque<RoomEvent>,
    /// Warnings for the frontends.
    problems: Vec<String>,
    /// No person reads the events, so warnings go to the log, too.
    logs_problems: bool,
}

impl Outlet {
    pub(super) fn new(event_bus: EventBus, logs_problems: bool) -> Self {
        Outlet { event_bus, events: VecDeque::new(), problems: Vec::new(), logs_problems }
    }

    pub(super) fn faces(&self) -> &EventBus {
        &self.event_bus
    }

    pub(super) fn push(&mut self, event: RoomEvent) {
        self.events.push_back(event);
    }

    pub(super) fn next_event(&mut self) -> Option<RoomEvent> {
        self.events.pop_front()
    }

    pub(super) fn is_read_by_person(&self) -> bool {
        !self.logs_problems
    }

    /// Tells the frontends, and the log if no person reads them.
    pub(super) fn report(&mut self, problem: String) {
        if self.logs_problems && !self.problems.contains(&problem) {
            logs::warn!("{problem}");
        }
        self.tell(problem);
    }

    /// Tells only the frontends, as for a standing fault. They may not have subscribed yet, so the event waits for the next poll.
    pub(super) fn tell(&mut self, problem: String) {
        if !self.problems.contains(&problem) {
            self.problems.push(problem);
        }
    }

    pub(super) fn poll(&mut self) {
        for problem in std::mem::take(&mut self.problems) {
            self.event_bus.emit(Event::Problem(problem));
        }
    }
}
