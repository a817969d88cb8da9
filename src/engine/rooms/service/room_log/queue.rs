//! The lines of this node that no other member has yet, and whether the history still has those of a client.

use async_channel::Sender;

use super::RoomLog;
use crate::{
    base::{
        features,
        model::{
            Room, Timestamp,
            cursor::{Place, author_of},
            dating::Steady,
            large::BodyId,
        },
    },
    engine::{
        api::{Answer, Refusal, reply},
        rooms::{
            envelope::Body,
            history::query::{Query, Want},
            limits,
            service::{Asker, clocks::Clocks},
        },
    },
};

/// The start of what a client has queued in a room. The oldest goes first, so the node has the rest if it has these.
pub(super) struct Input {
    client: u32,
    line: Place,
    body: Option<BodyId>,
}

impl RoomLog {
    /// This node has accepted lines of its own that no neighbour gets now.
    pub(crate) fn on_queued(&mut self, room: &Room, client: u32, line: Place, body: &Body, clocks: &Clocks) {
        let Some(state) = self.rooms.get_mut(room) else { return };
        state.order.ledger.queued += u64::from(body.lines());
        state.queued = clocks.now();
        if features::CONTROL.is_built {
            let known = state.inputs.iter().position(|input| input.client == client);
            let mut input = known.map_or(Input { client, line, body: None }, |at| state.inputs.remove(at));
            if let (None, Body::Said(content), true) = (input.body, body, features::HAS_LARGE) {
                // The next retained value replaces this one on purpose.
                input.body =
                    content.data().filter(|data| !data.is_retained).and_then(|data| Some(data.large()?.id()));
            }
            state.inputs.insert(0, input);
            state.inputs.truncate(limits::CHAINS);
        }
    }

    /// Answers whether the node still has all that a client has queued, and that no member has fetched.
    pub(crate) fn check_input(
        &mut self,
        room: &Room,
        client: u32,
        has_body: &dyn Fn(BodyId) -> bool,
        answer: Sender<Result<Answer, Refusal>>,
    ) {
        match self.logged(room).and_then(|state| state.inputs.iter().find(|input| input.client == client)) {
            Some(&Input { line, body, .. }) if body.is_none_or(has_body) => {
                let (run, numbers) = ((author_of(&self.local), line.run), line.number..line.after(1).number);
                let wants = vec![Want { run, numbers, is_chat: false, since: Steady::MIN }];
                self.query(
                    room,
                    Query::Lines { wants, after: Timestamp::default(), most: 0 },
                    Asker::Input(answer),
                );
            }
            input => self.answer_input(input.is_none(), &answer),
        }
    }

    pub(crate) fn answer_input(&self, is_whole: bool, answer: &Sender<Result<Answer, Refusal>>) {
        let bound = if self.has_disk() { "--keep-disk, or make room on its disk" } else { "--keep-bytes" };
        let why = format!(
            "the node has dropped the first of these messages, which no member has; raise its {bound}"
        );
        reply(answer, if is_whole { Ok(Answer::Done) } else { Err(Refusal::NotStored(why)) });
    }
}
