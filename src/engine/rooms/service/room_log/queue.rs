//! Remembers where each client's input begins among this node's *queued* lines, which no other member has
//! yet. `RoomLog::check_queued_lines_kept` uses that to find out whether the history has dropped any of the
//! input.
//!
//! A *line* is one message, and a client's *input* is all the lines that it has queued. A *body* is the
//! payload of a large value, which is stored separately.

use crate::{
    base::{
        features,
        model::{
            Timestamp,
            cursor::{Author, SequenceNumber},
            dating::Steady,
            large::BodyId,
        },
    },
    engine::rooms::{
        envelope::Body,
        history::query::{Query, Want},
        limits,
    },
};

/// The inputs of the latest clients that have queued lines in a room, the latest first.
#[derive(Default)]
pub(super) struct Inputs(Vec<Input>);

/// The first line of a client, and the body of its first large value. The oldest data is dropped first, so a
/// node that has these two also has the rest.
#[derive(Clone, Copy)]
pub(super) struct Input {
    client: u32,
    line: SequenceNumber,
    pub(super) body: Option<BodyId>,
}

impl Inputs {
    /// Records a queued line of a client. Only the client's first line and first body are kept. `message` is
    /// the content of the line, which may refer to a body.
    pub(super) fn note(&mut self, client: u32, line: SequenceNumber, message: &Body) {
        let mut input = match self.0.iter().position(|input| input.client == client) {
            Some(index) => self.0.remove(index),
            None => Input { client, line, body: None },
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
        // Remember as many clients as the node does for keeping each client's lines in order.
        self.0.truncate(limits::CHAINED_CLIENTS);
    }

    pub(super) fn for_client(&self, client: u32) -> Option<Input> {
        self.0.iter().find(|input| input.client == client).copied()
    }
}

impl Input {
    /// Returns the query for the client's first line. A query returns its first match even with a
    /// `max_bytes` of 0.
    pub(super) fn query(self, author: Author) -> Query {
        let run = (author, self.line.run);
        let numbers = self.line.number..self.line.after(1).number;
        let wants = vec![Want { run, numbers, only_chat: false, since: Steady::MIN }];
        Query::Lines { wants, after: Timestamp::default(), max_bytes: 0 }
    }
}
