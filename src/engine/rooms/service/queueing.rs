//! Whether a node takes messages in the [mode](SendMode) that their client asks for.

use super::Rooms;
use crate::{
    base::model::Room,
    engine::{
        api::{Answer, Refusal, SendMode},
        rooms::limits,
    },
};

impl Rooms {
    /// Fails with the reason if a message that no receiver takes would be lost at once.
    pub(crate) fn check_queue(&self, room: &Room) -> Result<(), &'static str> {
        if self.publisher.is_plain() {
            Err("plain rooms have no history; start the node without --plain")
        } else if self.keep().bytes == 0 {
            Err("the node keeps no history; raise its --keep-bytes")
        } else if self.joined.is_visited(room) {
            Err("the node only visits the room; join it first")
        } else {
            Ok(())
        }
    }

    /// The room for a client's messages, or else the answer to them. Its chain is broken until [`Self::extend_chain`].
    pub(super) fn admit_lines(
        &mut self,
        room: Option<Room>,
        mode: SendMode,
        client: u32,
    ) -> Result<Room, Box<Result<Answer, Refusal>>> {
        let chains = &mut self.publisher.chains;
        let chain = chains.iter().position(|other| *other == client).map(|at| chains.remove(at));
        let room = self.joined.named(room).map_err(Err)?;
        if mode.is_queued {
            self.check_queue(&room).map_err(|why| Err(Refusal::NoQueue(why)))?;
        }
        if mode.is_chained && chain.is_none() {
            return Err(Box::new(Ok(Answer::SentLines { room, ids: Vec::new(), refusal: None })));
        }
        Ok(room)
    }

    /// All lines of a client's command are sent.
    pub(super) fn extend_chain(&mut self, client: u32) {
        self.publisher.chains.insert(0, client);
        self.publisher.chains.truncate(limits::CHAINS);
    }
}
