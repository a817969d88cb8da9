//! Guards this node's *queued* messages, which no other member has yet. It tells whether the disk has space
//! for another, and remembers where each client's input begins. `RoomLog::check_queued_messages_kept` uses
//! that to find out whether the history has dropped any of the input.

use std::time::Instant;

use warren_base::faults::{Kind, faults};
use warren_gossip::internal::spans::SequenceNumber;
use warren_history::{Query, QueueSpace, Want};
use warren_model::{
    Room, Timestamp,
    cursor::{Author, author_of},
    dating::Steady,
    envelope::Body,
    features,
    large::PayloadId,
};

use super::RoomLog;
use crate::{limits, service::clocks::Clocks};

/// The inputs of the latest clients that have queued messages in a room, the latest first.
#[derive(Default)]
pub(super) struct Inputs(Vec<Input>);

/// The first message of a client, and its first large payload. The oldest data is dropped first, so a node
/// that has these two also has the rest.
#[derive(Clone, Copy)]
pub(super) struct Input {
    client: u32,
    message: SequenceNumber,
    pub(super) body: Option<PayloadId>,
}

impl RoomLog {
    /// Checks whether the disk has space to queue an envelope of `bytes` bytes, which a client has given at the
    /// time `given_at`.
    pub(crate) fn queue_space(&mut self, bytes: usize, given_at: Instant) -> QueueSpace {
        self.store_mut().map_or(QueueSpace::Enough, |store| store.archive.queue_space(bytes, given_at))
    }

    /// Returns `true` once after [`QueueSpace::Measuring`], when it is time to ask again.
    pub(crate) fn take_queue_measured(&mut self) -> bool {
        self.store_mut().is_some_and(|store| store.archive.take_measured())
    }

    /// While the queue is full, reports that as a fault, and looks from time to time whether there is space.
    pub(super) fn poll_full_queue(&mut self, clocks: &Clocks) {
        let due = self.store().and_then(|store| store.archive.next_measurement());
        if due.is_none_or(|due| clocks.now() < due) {
            return;
        }
        let message =
            "the disk has no space for further queued messages, so they are refused; make room on it";
        faults!(self.faults, Kind::OverBudget).report_intermittent(&"queue", message.to_owned());
        // The disk has to learn of the latest deliveries, since delivered messages make space.
        self.review_undelivered(Steady::MIN, clocks);
        if let Some(store) = self.store_mut() {
            store.archive.measure();
        }
    }

    /// Returns how many of the `queued` messages that a room's ledger counts are still in the history.
    pub(super) fn remaining_queued(&self, room: &Room, queued: u64) -> u64 {
        if let Some(store) = self.store() {
            return store.archive.remaining_queued(room, queued);
        }
        if queued == 0 || self.history.reach(room).whole_since_ms.is_none() {
            return queued;
        }
        let local = author_of(&self.local);
        let own = self.history.entries(room, Timestamp::default()).filter(|entry| entry.author() == local);
        queued.min(own.map(|entry| u64::from(entry.messages)).sum())
    }
}

impl Inputs {
    /// Records a queued message of a client. Only the client's first message and first large payload are
    /// kept. `message` is the content of the message, which may refer to a large payload.
    pub(super) fn note(&mut self, client: u32, number: SequenceNumber, message: &Body) {
        let mut input = match self.0.iter().position(|input| input.client == client) {
            Some(index) => self.0.remove(index),
            None => Input { client, message: number, body: None },
        };
        if features::HAS_LARGE
            && input.body.is_none()
            && let Body::Said(content) = message
        {
            // A retained value does not count, since the next one replaces it on purpose.
            input.body =
                content.data().filter(|data| !data.is_retained).and_then(|data| Some(data.large()?.id()));
        }
        self.0.insert(0, input);
        // Remember as many clients as the node does for keeping each client's messages in order.
        self.0.truncate(limits::CHAINED_CLIENTS);
    }

    pub(super) fn for_client(&self, client: u32) -> Option<Input> {
        self.0.iter().find(|input| input.client == client).copied()
    }
}

impl Input {
    /// Returns the query for the client's first message. A query returns its first match even with a
    /// `max_bytes` of 0.
    pub(super) fn query(self, author: Author) -> Query {
        let run = (author, self.message.run);
        let numbers = self.message.number..self.message.after(1).number;
        let wants = vec![Want { run, numbers, only_chat: false, since: Steady::MIN }];
        Query::Messages { wants, after: Timestamp::default(), max_bytes: 0 }
    }
}
