//! Queues what `Membership` reports to the outside: warnings for the frontends, and events for the connection
//! manager and the DHT.

use std::collections::VecDeque;

use warren_base::logs;
use warren_model::{event::Event, room_members::RoomEvent};

use crate::event_bus::EventBus;

pub(super) struct Outlet {
    event_bus: EventBus,
    /// Events for the connection manager and the DHT.
    events: VecDeque<RoomEvent>,
    /// Warnings that the frontends get at the next poll.
    problems: Vec<String>,
    /// Whether warnings also go to the log, because no person reads the events.
    logs_problems: bool,
}

impl Outlet {
    pub(super) fn new(event_bus: EventBus, logs_problems: bool) -> Self {
        Outlet { event_bus, events: VecDeque::new(), problems: Vec::new(), logs_problems }
    }

    pub(super) fn event_bus(&self) -> &EventBus {
        &self.event_bus
    }

    pub(super) fn push(&mut self, event: RoomEvent) {
        self.events.push_back(event);
    }

    pub(super) fn next_event(&mut self) -> Option<RoomEvent> {
        self.events.pop_front()
    }

    /// Whether a person reads the frontends' events.
    pub(super) fn is_read_by_person(&self) -> bool {
        !self.logs_problems
    }

    /// Queues a warning for the frontends, and also logs it if no person reads their events.
    pub(super) fn warn_and_log(&mut self, problem: String) {
        if self.logs_problems && !self.problems.contains(&problem) {
            logs::warn!("{problem}");
        }
        self.warn(problem);
    }

    /// Queues a warning for the frontends without logging it, for a problem that the node's list of faults
    /// reports anyway. The frontends may not have subscribed yet, so the event waits for the next poll.
    pub(super) fn warn(&mut self, problem: String) {
        if !self.problems.contains(&problem) {
            self.problems.push(problem);
        }
    }

    /// Sends the queued warnings to the frontends.
    pub(super) fn poll(&mut self) {
        for problem in std::mem::take(&mut self.problems) {
            self.event_bus.emit(Event::Problem(problem));
        }
    }
}
