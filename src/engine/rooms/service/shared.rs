//! The parts that intake, recovery, sending and the readers all work on, and the few steps that take several of them.

use std::time::Instant;

use libp2p::PeerId;

use super::{Context, clocks::Clocks, membership::Membership, room_log::RoomLog};
use crate::{
    base::{
        logs,
        model::{Room, post::Post},
    },
    engine::rooms::history::{Class, Entry, Exchanges, Key, service::delay},
    net::gossip::Router,
};

pub(crate) struct Shared {
    pub(super) clocks: Clocks,
    pub(super) membership: Membership,
    pub(super) log: RoomLog,
    /// Any part may ask for a comparison with a neighbour. Recovery carries it out.
    pub(super) exchanges: Exchanges,
}

impl Shared {
    /// Gives a valid post to the ordering stage. `is_new`: it has not been here before.
    pub(super) fn post(&mut self, room: &Room, post: Post, is_new: bool, cx: &mut Context<'_>) {
        let author = post.author;
        self.log.push(room, post, is_new, &self.clocks);
        self.acknowledge(room, &author, cx.mesh);
    }

    /// Tells an author that only sends which of its lines this node has.
    pub(super) fn acknowledge(&mut self, room: &Room, author: &PeerId, mesh: &mut Router) {
        let state = self.membership.joined().get(room).filter(|state| state.senders.contains(author));
        if let Some(topic) = state.and_then(|state| state.topic) {
            self.log.acknowledge_when_stored(room, (author, topic), mesh, &self.clocks);
        }
    }

    /// Ignores a valid message. Neighbours remember it, and need not send it again.
    pub(super) fn ignore(&mut self, mut post: Post, room: &Room, cx: &mut Context<'_>) {
        cx.stats.ignored = cx.stats.ignored.wrapping_add(post.lines.max(1));
        logs::debug!("a message of {} is ignored", post.author);
        if let Some(message) = post.message.take() {
            let class = if message.content.is_chat() { Class::Chat } else { Class::Data };
            let key = Key { class, ..Key::new(&post.author, post.time, message.id) };
            self.log.store_post(room, &post, Entry::new(key, None), &self.clocks);
        }
        // Its author's next message need not wait for it.
        if !self.membership.moderation().denies(&post.author) {
            self.post(room, post, false, cx);
        }
    }

    /// Messages from before are wanted, too. Returns `true` if they were not, and neighbours are asked.
    pub(super) fn want_history(&mut self, room: &Room) -> bool {
        let is_new = self.log.begin_wanting_history(room);
        if is_new {
            self.compare_anew(room);
        }
        is_new
    }

    /// This node wants more than it did, and asks all neighbours again.
    pub(super) fn compare_anew(&mut self, room: &Room) {
        self.log.rewind(room, &self.clocks);
        self.compare_room(room, self.clocks.now());
    }

    /// Compares a room with all neighbours at a time.
    pub(super) fn compare_room(&mut self, room: &Room, at: Instant) {
        for peer in
            self.membership.joined().get(room).into_iter().flat_map(|state| state.members.iter_neighbours())
        {
            self.exchanges.request(room, *peer, at);
        }
    }

    /// This node has slept, or its time has changed much, and with it what of the neighbours' messages is young enough.
    pub(super) fn compare_all(&mut self) {
        for room in self.membership.order().to_vec() {
            self.compare_room(&room, self.clocks.now() + delay());
        }
    }

    /// Fails with the reason if a message that no receiver takes would be lost at once.
    pub(super) fn check_queue(&self, room: &Room) -> Result<(), &'static str> {
        if self.membership.is_plain() {
            Err("plain rooms have no history; start the node without --plain")
        } else if self.log.keep().bytes == 0 {
            Err("the node keeps no history; raise its --keep-bytes")
        } else if self.membership.joined().is_visited(room) {
            Err("the node only visits the room; join it first")
        } else {
            Ok(())
        }
    }
}
