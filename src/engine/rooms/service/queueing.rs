//! Whether a node takes messages in the [mode](SendMode) that their client asks for.

use super::Rooms;
use crate::{
    base::model::Room,
    engine::{
        api::{Line, Refusal, SendMode},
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

    /// Whether messages can wait in the outbox. A keeper can never write, and receipts need a history.
    pub(super) fn may_keep(&self, room: &Room, lines: &[Line]) -> bool {
        lines.iter().all(|(content, answer)| content.is_chat() && answer.is_some())
            && self.check_queue(room).is_ok()
            && !self.privacy.is_kept(room)
    }

    /// The room for a client's messages.
    pub(super) fn admit_lines(&self, room: Option<Room>, mode: SendMode) -> Result<Room, Refusal> {
        let room = self.named(room)?;
        if mode.is_queued {
            self.check_queue(&room).map_err(Refusal::NoQueue)?;
        }
        Ok(room)
    }

    /// Breaks a client's chain until [`Self::extend_chain`]. Returns whether it was whole.
    pub(super) fn break_chain(&mut self, client: u32) -> bool {
        let chains = &mut self.publisher.chains;
        chains.iter().position(|other| *other == client).map(|at| chains.remove(at)).is_some()
    }

    /// All lines of a client's command are sent.
    pub(super) fn extend_chain(&mut self, client: u32) {
        self.publisher.chains.insert(0, client);
        self.publisher.chains.truncate(limits::CHAINS);
    }
}
