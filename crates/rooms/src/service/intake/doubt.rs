//! Handles a fetched message of a run that the ledger may have forgotten.
//!
//! Below its [floor](warren_history::ledger::Ledger::floor), such a message is refused, since
//! readers could get it twice. But it may never have arrived, so they get a gap, and its author keeps it.

use libp2p::PeerId;
use warren_history::{Checkpoint, Entry, UnreadableMessage, Window};
use warren_model::{Room, cursor::author_of};

use crate::service::shared::Shared;

/// A numbered message that is not known to have arrived before.
#[derive(Clone, Copy)]
pub(super) struct Doubt {
    message: UnreadableMessage,
    is_retained: bool,
    /// Whether the message is a reading, and comes from its author.
    is_own_reading: bool,
    is_queued: bool,
}

impl Doubt {
    /// Describes an entry from `peer`, whose greeting had this `window`.
    pub(super) fn of(
        room: &Room,
        entry: &Entry,
        peer: &PeerId,
        window: &Window,
        shared: &Shared,
    ) -> Option<Self> {
        let end = shared.log.logged(room)?.order.ledger.end_of_forgotten(entry.run());
        if entry.place.run == 0 || end.is_some_and(|end| entry.place.number < end) {
            return None;
        }
        let now = shared.clocks.steady();
        // A slow clock of the author must not hide the gap from a reader.
        let time = entry.time.max(shared.clocks.time().back(entry.said.age(now)));
        let is_from_author = entry.author() == author_of(peer);
        let may_be_retained = false;
        Some(Doubt {
            message: UnreadableMessage::new(&entry.id, time, may_be_retained, now),
            is_retained: entry.subject != 0,
            is_own_reading: is_from_author && !entry.is_chat(),
            is_queued: is_from_author && window.waiting_from.is_some_and(|from| entry.time >= from),
        })
    }

    /// Whether the message still waits at its author for a first receiver, which ends the doubt.
    pub(super) fn is_queued(self) -> bool {
        self.is_queued
    }

    /// Records that the message was refused. Returns whether readers have a new gap.
    pub(super) fn report_refusal(
        self,
        room: &Room,
        peer: &PeerId,
        is_by_numbers: bool,
        shared: &mut Shared,
    ) -> bool {
        // Each comparison by time repeats a message, and a retained one for ever.
        if self.is_retained && !is_by_numbers {
            return false;
        }
        if self.is_own_reading
            && is_by_numbers
            && let Some(ledger) = shared.log.ledger_mut(room)
        {
            let checkpoint = ledger.checkpoint(peer).unwrap_or_default();
            ledger.set_checkpoint(peer, Some(Checkpoint { has_refused: true, ..checkpoint }));
        }
        let now = shared.clocks.now();
        shared.log.change_unreadable(room, now, &|record| record.refuse(self.message) || is_by_numbers)
    }
}
