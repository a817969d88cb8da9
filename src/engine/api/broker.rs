//! What the event bus does for the MQTT server: that reader gets whole envelopes, and the node does not end before it.

use std::ops::Range;

use async_channel::Receiver;

use super::{
    Handle,
    event_bus::{EventBus, EventReader},
    log_page::{LogPage, LogRequest},
    queue::Hold,
};
use crate::base::{
    model::{Room, leaf::LinkState},
    task::wake,
};

impl EventBus {
    /// The node is to end. Returns whether it has to wait for a reader, which then stops it again.
    pub(crate) fn announce_end(&self) -> bool {
        let mut is_held = false;
        self.each(&mut |reader| {
            if reader.queue.hold != Hold::None {
                reader.queue.hold = Hold::Waiting;
                is_held = true;
                reader.queue.wake();
            }
        });
        is_held
    }

    /// Returns the request of [`EventReader::read_log`], if there is one.
    pub(crate) fn take_log_request(&self) -> Option<LogRequest> {
        let mut request = None;
        self.each(&mut |reader| {
            if request.is_none() {
                request = reader.queue.log_request.take();
            }
        });
        request.map(|request| *request)
    }
}

impl Handle {
    /// Returns the states of the links to leaves or to the hub, if they may have changed since the previous call.
    pub(crate) fn take_links(&self) -> Option<Vec<LinkState>> {
        self.event_bus.take_links()
    }
}

impl EventReader {
    /// This reader shows the messages of one room to its users. Once it follows the room, it gets each message as a
    /// `WholeEnvelope`, also its client's own.
    pub(crate) fn attend(&self, room: Room) {
        let queue = &mut self.0.lock().queue;
        queue.is_listening = true;
        queue.has_own = true;
        queue.is_live = false;
        queue.room = Some(room);
        queue.is_broker = true;
    }

    /// Whether the node is to end. From the first call on, it waits for [`Self::release`] before it does.
    pub(crate) fn is_awaited(&self) -> bool {
        let hold = &mut self.0.lock().queue.hold;
        if *hold == Hold::None {
            *hold = Hold::Wanted;
        }
        *hold == Hold::Waiting
    }

    /// Whether retained values of its room may have changed without an event, since the previous call.
    pub(crate) fn take_earlier(&self) -> bool {
        std::mem::take(&mut self.0.lock().queue.has_earlier)
    }

    /// Asks for a page of a room's log. A request that the node has not taken yet is dropped.
    pub(crate) fn read_log(&self, room: Room, offsets: Range<u64>) -> Receiver<LogPage> {
        let (answer, page) = async_channel::bounded(1);
        let queue = &mut self.0.lock().queue;
        queue.log_request = Some(Box::new(LogRequest { room, offsets, answer }));
        wake(&mut queue.log_waker);
        page
    }

    pub(crate) fn release(&self) {
        self.0.lock().queue.hold = Hold::None;
    }
}
