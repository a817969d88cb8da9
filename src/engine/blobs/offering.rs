//! Offers: they tell keepers which bodies to fetch, and tell a publisher whether a neighbour has its body.

use std::time::{Duration, Instant};

use libp2p::PeerId;

use super::{
    Blobs, Reply, View,
    cache::{Entry, Rank},
    fetching::Call,
    limits,
    wire::{self, Offered, Question},
};
use crate::{
    base::{logs, model::Room},
    engine::{
        api::{Refusal, reply},
        rooms::limits::CONFIRM_PATIENCE,
    },
};

/// A client that waits until a neighbour has each of its bodies.
pub(super) struct Confirmation {
    room: Room,
    /// The number of its first line.
    first: u32,
    lines: u32,
    /// `None`: the node waits before it ends.
    answer: Option<Reply>,
    /// How long it waits while no neighbour is fetching one, and when the latest said that it was.
    patience: Duration,
    active: Instant,
    give_up: Instant,
    /// When neighbours are asked next.
    due: Instant,
}

/// What a keeper was offered.
pub(super) struct Told {
    room: Room,
    pub(super) keeper: PeerId,
    /// All bodies up to this serial.
    serial: u32,
    /// No offer is made before.
    due: Instant,
}

impl Blobs {
    /// Waits until a neighbour has each body among the latest `lines` of this node. Then [`Self::next_confirmed`] returns the
    /// request, unless it is refused.
    pub(crate) fn confirm(&mut self, room: Room, lines: u32, answer: Option<Reply>, view: &View<'_>) {
        let now = view.now;
        let first = view.rooms.lines_sent(&room).saturating_sub(lines);
        let stays = answer.is_some() && !view.rooms.membership().is_visited(&room);
        let patience = if stays { limits::BODY_FRESH } else { CONFIRM_PATIENCE };
        let give_up = now + limits::BODY_PATIENCE_MOST;
        self.confirmations.push(Confirmation {
            room,
            first,
            lines,
            answer,
            patience,
            active: now,
            give_up,
            due: now,
        });
        self.due = Some(now);
    }

    pub(crate) fn is_confirming(&self) -> bool {
        self.confirmations.iter().any(|confirmation| confirmation.answer.is_none())
    }

    /// The next request of [`Self::confirm`] that waits for no body any more.
    pub(crate) fn next_confirmed(&mut self, view: &View<'_>) -> Option<(Room, u32, Reply)> {
        loop {
            let is_open = |confirmation: &Confirmation| {
                self.cache.entries.iter().any(|entry| confirmation.awaits(entry, view))
            };
            let is_over = |confirmation: &Confirmation| {
                view.now >= confirmation.give_up.min(confirmation.active + confirmation.patience)
                    || view.neighbours(&confirmation.room).iter().all(|peer| self.is_shunned(peer))
                        && view.now >= confirmation.active + limits::BODY_FRESH
                    || !is_open(confirmation)
            };
            let at = self.confirmations.iter().position(is_over)?;
            let confirmation = self.confirmations.remove(at);
            let is_open = is_open(&confirmation);
            let stays = confirmation.patience < CONFIRM_PATIENCE;
            // It is told once, and not again at the end of the node.
            for entry in
                self.cache.entries.iter_mut().filter(|entry| !stays && confirmation.awaits(entry, view))
            {
                entry.unshared = None;
            }
            let Confirmation { room, lines, answer, .. } = confirmation;
            let why =
                "no neighbour has taken a large value: each is too old for that, or needs more --keep-bytes";
            match answer {
                // A node that stays holds the body for those that come later.
                Some(answer) if !is_open || stays => {
                    return Some((room, lines, answer));
                }
                Some(answer) => reply(&answer, Err(Refusal::Undelivered(why.into()))),
                None if is_open => logs::warn!("{why}"),
                None => {}
            }
        }
    }

    pub(super) fn poll_offers(&mut self, view: &View<'_>) {
        let now = view.now;
        for at in 0..self.confirmations.len() {
            let confirmation = &mut self.confirmations[at];
            if confirmation.due <= now {
                confirmation.due = now + limits::BODY_LOOK;
                // Another publisher may hold the same body, and leaves with it.
                let topic = view.rooms.membership().subscription(&confirmation.room);
                let mut peers: Vec<PeerId> =
                    topic.into_iter().flat_map(|topic| view.mesh.receivers(topic).copied()).collect();
                fastrand::shuffle(&mut peers);
                for peer in peers.into_iter().take(limits::BODY_ASKED) {
                    let confirmation = &self.confirmations[at];
                    let (bodies, _) = self.offer(&|entry| confirmation.awaits(entry, view));
                    self.call_with(peer, confirmation.room.clone(), bodies, view);
                }
            }
            self.wake_at(self.confirmations[at].due);
        }
        let mut before = std::mem::take(&mut self.told);
        for room in
            view.rooms.membership().order().iter().filter(|room| view.rooms.membership().has_keeper(room))
        {
            let is_member = |peer: &PeerId| {
                view.rooms.membership().members(room).is_some_and(|all| all.is_neighbour(peer))
            };
            for keeper in view.neighbours(room).into_iter().filter(|peer| !is_member(peer)) {
                let known = before.iter().position(|told| told.keeper == keeper && told.room == *room);
                let new = || Told { room: room.clone(), keeper, serial: 0, due: now };
                let told = known.map_or_else(new, |at| before.swap_remove(at));
                self.tell(told, view);
            }
        }
    }

    /// Offers a keeper the bodies that are new or replaced.
    fn tell(&mut self, mut told: Told, view: &View<'_>) {
        let is_news = |entry: &Entry| {
            entry.room == told.room
                && entry.serial > told.serial
                && entry.source.is_some()
                && (entry.is_whole() || entry.rank() == Rank::Spare)
        };
        let (bodies, serial) = self.offer(&is_news);
        if !bodies.is_empty() {
            match told.due <= view.now && self.call_with(told.keeper, told.room.clone(), bodies, view) {
                true => told.serial = serial,
                false => self.wake_at(told.due.max(view.now + limits::BODY_FRESH)),
            }
        }
        self.told.push(told);
    }

    /// Some of the selected bodies, in the order of their serials, and the serial of the last one.
    fn offer(&self, selects: &dyn Fn(&Entry) -> bool) -> (Vec<Offered>, u32) {
        let mut entries: Vec<&Entry> = self.cache.entries.iter().filter(|entry| selects(entry)).collect();
        entries.sort_by_key(|entry| entry.serial);
        entries.truncate(limits::BODY_OFFERED);
        let offered = |entry: &&Entry| Offered { id: entry.id, time: entry.time, rank: entry.rank() };
        (entries.iter().map(offered).collect(), entries.last().map_or(0, |entry| entry.serial))
    }

    /// Returns whether the offer is made.
    fn call_with(&mut self, peer: PeerId, room: Room, bodies: Vec<Offered>, view: &View<'_>) -> bool {
        let is_free = !self.is_shunned(&peer) && !self.is_busy(&peer) && self.protocol.has_room();
        let is_made = is_free && !bodies.is_empty();
        if is_made {
            self.call(peer, room, Question::Offer(bodies), view);
        }
        is_made
    }

    /// `statuses`: `None` if the peer has not answered.
    pub(super) fn on_offer_answered(&mut self, call: &Call, statuses: Option<&[u8]>, now: Instant) {
        let (Question::Offer(bodies), Some(statuses)) = (&call.question, statuses) else {
            for told in self.told.iter_mut().filter(|told| told.keeper == call.peer) {
                // It may be a stranger, or a keeper that has yet to get the room's new key.
                let pause = if told.due + limits::BODY_SILENCE < now {
                    limits::BODY_FRESH
                } else {
                    limits::BODY_TURN
                };
                told.serial = 0;
                told.due = now + pause;
            }
            return;
        };
        for (body, status) in bodies.iter().zip(statuses) {
            let Some(at) = self.cache.find(&call.room, body.id) else { continue };
            let entry = &mut self.cache.entries[at];
            entry.unshared.take_if(|_| *status == wire::HOLDS);
            if *status != wire::LACKS && entry.is_whole() {
                let waiting = self.confirmations.iter_mut().filter(|other| other.room == call.room);
                waiting.for_each(|confirmation| confirmation.active = now);
            }
        }
    }
}

impl Confirmation {
    fn awaits(&self, entry: &Entry, view: &View<'_>) -> bool {
        // Nobody fetches a replaced value. Before the end of the node, only the latest ones are worth waiting for.
        entry.unshared >= Some(self.first)
            && entry.room == self.room
            && entry.rank() > Rank::Spare
            && (self.answer.is_some() || entry.is_served() || entry.is_young(view))
    }
}
