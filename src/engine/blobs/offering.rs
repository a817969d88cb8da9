//! Sends offers: lists of bodies, which a peer answers with its status for each.
//!
//! A *body* is the payload of a large message, which peers fetch separately. A *neighbour* is a connected
//! peer in the room. A node *stays* in a room that its user has joined, and only *visits* a room that it has
//! joined for one client.
//!
//! Offers have two uses. A keeper stores a private room's history but cannot read it, so it learns from
//! offers which bodies to fetch. And a publisher learns from the answers when a neighbour has its body, so
//! that it may exit.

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

/// Maximum number of neighbours that are asked at once whether they have a publisher's bodies.
const MAX_NEIGHBOURS_ASKED: usize = 8;

/// A request to wait until each of the bodies that this node has published is at some neighbour.
pub(super) struct Confirmation {
    room: Room,
    /// The sequence number of the first message that the request covers.
    first_message: u32,
    /// The number of messages that the request covers.
    lines: u32,
    /// The client's channel, or `None` if the node itself waits before it shuts down.
    answer: Option<Reply>,
    /// How long to wait while no neighbour is fetching a body.
    patience: Duration,
    /// When a neighbour last reported that it has or is fetching a body.
    last_activity: Instant,
    /// When to stop waiting, even if neighbours are still fetching.
    deadline: Instant,
    /// When the neighbours are asked next.
    due: Instant,
}

/// The state of the offers to one keeper in one room.
pub(super) struct KeeperOffers {
    room: Room,
    pub(super) keeper: PeerId,
    /// All entries up to this serial have been offered. An entry gets a higher serial with each change.
    serial: u32,
    /// The earliest time for the next offer.
    due: Instant,
}

impl Blobs {
    /// Starts waiting until each body among this node's latest `lines` messages is at some neighbour.
    /// [`Self::next_confirmed`] then returns the request, unless it is refused.
    pub(crate) fn confirm(&mut self, room: Room, lines: u32, answer: Option<Reply>, view: &View<'_>) {
        let now = view.now;
        let first_message = view.rooms.next_line_number(&room).saturating_sub(lines);
        let stays = answer.is_some() && !view.rooms.membership().is_visited(&room);
        let patience = if stays { limits::BODY_GRACE_PERIOD } else { CONFIRM_PATIENCE };
        let deadline = now + limits::BODY_PATIENCE_MOST;
        self.confirmations.push(Confirmation {
            room,
            first_message,
            lines,
            answer,
            patience,
            last_activity: now,
            deadline,
            due: now,
        });
        self.due = Some(now);
    }

    /// Whether the node's shutdown still waits for a neighbour to fetch a body.
    pub(crate) fn is_confirming(&self) -> bool {
        self.confirmations.iter().any(|confirmation| confirmation.answer.is_none())
    }

    /// Returns the next request of [`Self::confirm`] that no longer waits for a body. Requests that have
    /// timed out are refused here.
    pub(crate) fn next_confirmed(&mut self, view: &View<'_>) -> Option<(Room, u32, Reply)> {
        loop {
            let is_unconfirmed = |confirmation: &Confirmation| {
                self.cache.entries.iter().any(|entry| confirmation.awaits(entry, view))
            };
            // The wait ends at a timeout, or when each body is at a neighbour. It also ends early if no
            // neighbour can be asked: a *shunned* peer has recently failed to answer properly.
            let is_over = |confirmation: &Confirmation| {
                view.now >= confirmation.deadline.min(confirmation.last_activity + confirmation.patience)
                    || view.neighbours(&confirmation.room).iter().all(|peer| self.is_shunned(peer))
                        && view.now >= confirmation.last_activity + limits::BODY_GRACE_PERIOD
                    || !is_unconfirmed(confirmation)
            };
            let at = self.confirmations.iter().position(is_over)?;
            let confirmation = self.confirmations.remove(at);
            let is_unconfirmed = is_unconfirmed(&confirmation);
            // `confirm` gives the shorter patience only to a client of a node that stays in the room.
            let stays = confirmation.patience < CONFIRM_PATIENCE;
            if !stays {
                // A body that no neighbour has fetched is reported once, and not again at shutdown.
                for entry in &mut self.cache.entries {
                    if confirmation.awaits(entry, view) {
                        entry.unshared_message = None;
                    }
                }
            }
            let Confirmation { room, lines, answer, .. } = confirmation;
            let why =
                "no neighbour has taken a large value: each is too old for that, or needs more --keep-bytes";
            match answer {
                // A node that stays in the room keeps the body for members that come later.
                Some(answer) if !is_unconfirmed || stays => {
                    return Some((room, lines, answer));
                }
                Some(answer) => reply(&answer, Err(Refusal::Undelivered(why.into()))),
                None if is_unconfirmed => logs::warn!("{why}"),
                None => {}
            }
        }
    }

    /// Sends the offers that are due, for pending confirmations and to keepers.
    pub(super) fn poll_offers(&mut self, view: &View<'_>) {
        let now = view.now;
        for at in 0..self.confirmations.len() {
            let confirmation = &mut self.confirmations[at];
            if confirmation.due <= now {
                confirmation.due = now + limits::BODY_LOOK;
                // Only peers that stay or read are asked. Another publisher may have the same body, but will
                // leave with it.
                let topic = view.rooms.membership().subscription(&confirmation.room);
                let mut peers: Vec<PeerId> =
                    topic.into_iter().flat_map(|topic| view.mesh.receivers(topic).copied()).collect();
                fastrand::shuffle(&mut peers);
                for peer in peers.into_iter().take(MAX_NEIGHBOURS_ASKED) {
                    let confirmation = &self.confirmations[at];
                    let (bodies, _) = self.offer(&|entry| confirmation.awaits(entry, view));
                    self.send_offer(peer, confirmation.room.clone(), bodies, view);
                }
            }
            self.wake_at(self.confirmations[at].due);
        }
        let mut previous_offers = std::mem::take(&mut self.keepers);
        for room in view
            .rooms
            .membership()
            .room_names()
            .iter()
            .filter(|room| view.rooms.membership().has_keeper(room))
        {
            // A connected peer that is not known as a member is treated as a keeper.
            let is_member = |peer: &PeerId| {
                view.rooms.membership().members(room).is_some_and(|all| all.is_neighbour(peer))
            };
            for keeper in view.neighbours(room).into_iter().filter(|peer| !is_member(peer)) {
                let known =
                    previous_offers.iter().position(|offers| offers.keeper == keeper && offers.room == *room);
                let offers = match known {
                    Some(at) => previous_offers.swap_remove(at),
                    None => KeeperOffers { room: room.clone(), keeper, serial: 0, due: now },
                };
                self.offer_to_keeper(offers, view);
            }
        }
    }

    /// Offers a keeper the bodies that are new or replaced since the last offer.
    fn offer_to_keeper(&mut self, mut offers: KeeperOffers, view: &View<'_>) {
        // A body of rank `Spare`, such as a replaced value, is offered even if this node lacks some of it.
        let is_news = |entry: &Entry| {
            entry.room == offers.room
                && entry.serial > offers.serial
                && entry.source.is_some()
                && (entry.is_complete() || entry.rank() == Rank::Spare)
        };
        let (bodies, serial) = self.offer(&is_news);
        if !bodies.is_empty() {
            let is_sent =
                offers.due <= view.now && self.send_offer(offers.keeper, offers.room.clone(), bodies, view);
            if is_sent {
                offers.serial = serial;
            } else {
                self.wake_at(offers.due.max(view.now + limits::BODY_GRACE_PERIOD));
            }
        }
        self.keepers.push(offers);
    }

    /// Returns as many of the selected bodies as fit in an offer, in the order of their serials, and the
    /// serial of the last one.
    fn offer(&self, selects: &dyn Fn(&Entry) -> bool) -> (Vec<Offered>, u32) {
        let mut entries: Vec<&Entry> = self.cache.entries.iter().filter(|entry| selects(entry)).collect();
        entries.sort_by_key(|entry| entry.serial);
        entries.truncate(limits::BODY_OFFERED);
        let offered = |entry: &&Entry| Offered { id: entry.id, time: entry.time, rank: entry.rank() };
        (entries.iter().map(offered).collect(), entries.last().map_or(0, |entry| entry.serial))
    }

    /// Sends an offer, unless it is empty or the peer cannot be asked now. Returns whether it was sent.
    fn send_offer(&mut self, peer: PeerId, room: Room, bodies: Vec<Offered>, view: &View<'_>) -> bool {
        let is_free = !self.is_shunned(&peer) && !self.is_busy(&peer) && self.protocol.has_room();
        let is_sent = is_free && !bodies.is_empty();
        if is_sent {
            self.call(peer, room, Question::Offer(bodies), view);
        }
        is_sent
    }

    /// Handles the answer to an offer. `statuses` is `None` if the peer has not answered.
    pub(super) fn on_offer_answered(&mut self, call: &Call, statuses: Option<&[u8]>, now: Instant) {
        let (Question::Offer(bodies), Some(statuses)) = (&call.question, statuses) else {
            for offers in self.keepers.iter_mut().filter(|offers| offers.keeper == call.peer) {
                // The peer may be a stranger, or a keeper that has yet to get the room's new key. All bodies
                // are offered again after a pause: 2 s if the last pause ended over 10 s ago, or else 30 s.
                let pause = if offers.due + limits::BODY_SILENCE < now {
                    limits::BODY_GRACE_PERIOD
                } else {
                    limits::BODY_TURN
                };
                offers.serial = 0;
                offers.due = now + pause;
            }
            return;
        };
        for (body, status) in bodies.iter().zip(statuses) {
            let Some(at) = self.cache.find(&call.room, body.id) else { continue };
            let entry = &mut self.cache.entries[at];
            if *status == wire::HOLDS {
                entry.unshared_message = None;
            }
            if *status != wire::LACKS && entry.is_complete() {
                for confirmation in self.confirmations.iter_mut().filter(|other| other.room == call.room) {
                    confirmation.last_activity = now;
                }
            }
        }
    }
}

impl Confirmation {
    /// Whether this request still waits for a neighbour to have the body.
    fn awaits(&self, entry: &Entry, view: &View<'_>) -> bool {
        // `unshared_message` is the number of the message that published the body, or `None` once a neighbour
        // has it. Nobody fetches a replaced value, whose rank is `Spare`. At shutdown (no `answer`), only
        // bodies that are recent or being served are worth waiting for.
        entry.unshared_message >= Some(self.first_message)
            && entry.room == self.room
            && entry.rank() > Rank::Spare
            && (self.answer.is_some() || entry.is_served() || entry.is_young(view))
    }
}
