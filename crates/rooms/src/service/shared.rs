//! The state that intake, recovery, sending and the readers all borrow from `Rooms`, and the few operations
//! that touch several of its parts.

#[cfg(test)]
mod tests;

use std::time::Instant;

use libp2p::PeerId;
use warren_base::logs;
use warren_gossip::internal::Router;
use warren_history::{Entry, Exchanges, Shortcuts, Sieve, Wanted, schedule::delay};
use warren_model::{
    Room,
    batch::Batch,
    dating::Steady,
    envelope::{Class, Key},
    features, leaf,
};

use super::{Context, clocks::Clocks, codec::codec_of, membership::Membership, room_log::RoomLog};
use crate::{error::RoomError, paging::Earlier, replay::Echoes};

pub(crate) struct Shared {
    pub(super) clocks: Clocks,
    /// The joined rooms, with their members and keys.
    pub(super) membership: Membership,
    pub(super) log: RoomLog,
    /// The schedule and the streams of history exchanges. Any part may request an exchange, and `Recovery`
    /// carries it out.
    pub(super) exchanges: Exchanges,
    /// The open challenges by which the author of a stale message proves that the message is no replay. The
    /// intake opens and checks them, and this node's announcements carry them.
    pub(super) echoes: Echoes,
}

impl Shared {
    /// Returns the shortcuts for a query whose reader needs only the `wanted` entries.
    pub(super) fn shortcuts(&self, room: &Room, wanted: Option<Wanted>) -> Shortcuts {
        let mut sieve = None;
        // A disk that has failed may lack the edit by which a message is wanted.
        if features::HISTORY.is_built
            && let Some(wanted) = wanted
            && self.log.has_working_disk()
        {
            sieve = codec_of(room, self.membership.privacy()).map(|codec| Sieve { codec, wanted });
        }
        Shortcuts { since: Steady::MIN, sieve }
    }

    /// Gives a valid batch to the ordering stage, and acknowledges it. `is_new` is set if this node has not
    /// had the batch before.
    pub(super) fn push_batch(&mut self, room: &Room, batch: Batch, is_new: bool, cx: &mut Context<'_>) {
        let author = batch.author;
        if batch.is_own() && !self.has_come_from_hub(room, &batch) {
            self.log.keep_until_delivered(room, batch.written.at, &self.membership);
        }
        if is_new {
            self.log.keep_for_members(room, &batch, &self.membership, &self.clocks);
        }
        self.log.push(room, batch, is_new, &self.clocks);
        self.acknowledge(room, &author, cx.mesh);
    }

    /// Whether this node is a leaf, and has only published a batch on behalf of its hub.
    fn has_come_from_hub(&self, room: &Room, batch: &Batch) -> bool {
        let data = batch.message.as_ref().and_then(|message| message.content.data());
        self.membership.leaf(room).is_some()
            && data.is_some_and(|data| leaf::is_downward(data.subject.as_str()))
    }

    /// Acknowledges the messages that this node has of an author, if the author is in the room only to send.
    pub(super) fn acknowledge(&mut self, room: &Room, author: &PeerId, mesh: &mut Router) {
        let state = self.membership.joined().get(room).filter(|state| state.is_sender(author));
        if let Some(topic) = state.and_then(|state| state.topic()) {
            self.log.acknowledge_when_stored(room, (author, topic), mesh, &self.clocks);
        }
    }

    /// Hurries the deferred commit of a room's small values to the disk, unless the commit can safely wait.
    /// It can wait if a member besides their author has the values too, and no reader is a follower. A
    /// follower's cursor would count values that a crash could still lose.
    pub(super) fn hurry_commit_if_needed(&mut self, room: &Room) {
        if self.log.stores_before_acknowledging() {
            let state = self.membership.joined().get(room);
            // Neighbours that are in the room only to send do not count, and one more may be the author.
            let mut may_wait =
                state.is_some_and(|state| state.members().neighbours() > 1 + state.presence.senders().len());
            self.membership.event_bus().each_feed(room, &mut |feed| {
                if feed.is_follower() {
                    may_wait = false;
                }
            });
            if !may_wait {
                self.log.hurry_commit();
            }
        }
    }

    /// Drops the content of a valid message. Its ID and numbers are stored, so that neighbours do not send it
    /// again.
    pub(super) fn ignore(&mut self, mut batch: Batch, room: &Room, cx: &mut Context<'_>) {
        cx.stats.ignored = cx.stats.ignored.wrapping_add(batch.messages.max(1));
        logs::debug!("a message of {} is ignored", batch.author);
        if let Some(message) = batch.message.take() {
            let class = if message.content.is_chat() { Class::Chat } else { Class::Data };
            let key = Key { class, ..Key::new(&batch.author, batch.time, message.id) };
            self.log.store_batch(room, &batch, Entry::new(key, None), &self.clocks);
        }
        // The emptied batch still goes to the ordering stage, so that its author's next message does not wait
        // for this one.
        if !self.membership.moderation().denies(&batch.author) {
            let is_new = false;
            self.push_batch(room, batch, is_new, cx);
        }
    }

    /// Makes this node fetch the messages from before it joined. Returns `true` if it did not want them yet.
    pub(super) fn want_history(&mut self, room: &Room) -> bool {
        let is_new = self.log.begin_wanting_history(room);
        if is_new {
            self.compare_from_start(room);
            self.doubt_values(room);
        }
        is_new
    }

    /// Returns the room whose history a command reads: a joined one, or one that was left with its history.
    /// Retained messages need a joined room, since they have to be current.
    pub(super) fn resolve_readable_room(
        &self,
        room: Option<Room>,
        wanted: &Earlier,
    ) -> Result<Room, RoomError> {
        match room {
            Some(room) if self.log.has_left(&room) && !matches!(wanted, Earlier::Retained(_)) => Ok(room),
            room => self.membership.resolve_room(room),
        }
    }

    /// Compares a room with all neighbours from the beginning, because this node wants messages that it has
    /// skipped.
    pub(super) fn compare_from_start(&mut self, room: &Room) {
        self.log.reset_checkpoints(room, &self.clocks);
        self.compare_room(room, self.clocks.now());
    }

    /// Schedules an exchange with each neighbour in a room for the time `at`.
    pub(super) fn compare_room(&mut self, room: &Room, at: Instant) {
        let Some(members) = self.membership.members(room) else { return };
        for peer in members.iter_neighbours() {
            self.exchanges.request(room, *peer, at);
        }
    }

    /// Compares all rooms again. A sleep or a jump of the clock changes which messages are young enough to
    /// fetch.
    pub(super) fn compare_all(&mut self) {
        for room in self.membership.room_names().to_vec() {
            self.compare_room(&room, self.clocks.now() + delay());
        }
    }

    /// Checks that this node can queue a message for members to fetch later. Fails with the reason if a
    /// message that no member receives now would be lost.
    pub(super) fn check_queue(&self, room: &Room) -> Result<(), &'static str> {
        if self.membership.is_plain() {
            Err("plain rooms have no history; start the node without --plain")
        } else if self.log.keep().bytes == 0 {
            Err("the node keeps no history; raise its --keep-bytes")
        } else if self.membership.is_visited(room) {
            Err("the node only visits the room; join it first")
        } else {
            Ok(())
        }
    }
}
