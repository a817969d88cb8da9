//! Sends offers: lists of large payloads, which a peer answers with its status for each.
//!
//! A node stays in a room that its user has joined, and only visits a room that it has joined for one client.
//!
//! Offers have two uses. A keeper stores a private room's history but cannot read it, so it learns from
//! offers which large payloads to fetch. And a publisher learns from the answers when a neighbour has its
//! large payload, so that it may exit.

use std::time::{Duration, Instant};

use libp2p::PeerId;
use warren_model::Room;
use warren_rooms::{RoomError, limits::CONFIRM_PATIENCE};

use super::{
    Blobs, Reply, View,
    cache::{Entry, Rank},
    fetching::Call,
    limits,
    wire::{self, Offered, Question},
};
use crate::{
    api::{Refusal, reply},
    logs,
};

/// Maximum number of neighbours that are asked at once whether they have a publisher's large payloads.
const MAX_NEIGHBOURS_ASKED: usize = 8;

/// A request to wait until each of the large payloads that this node has published is at some neighbour.
pub(super) struct Confirmation {
    room: Room,
    /// The sequence number of the first message that the request covers.
    first_message: u32,
    /// The number of messages that the request covers.
    message_count: u32,
    /// The client's channel, or `None` if the node itself waits before it shuts down.
    answer: Option<Reply>,
    /// Whether the request comes from a client of a node that stays in the room. Such a node keeps the large
    /// payload for members that come later, so it waits only briefly, and a timeout is no failure.
    node_stays: bool,
    /// How long to wait while no neighbour is fetching a large payload.
    patience: Duration,
    /// When a neighbour last reported that it has or is fetching a large payload.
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
    /// Starts waiting until each large payload among this node's latest `message_count` messages is at some
    /// neighbour. [`Self::next_confirmed`] then returns the request, unless it is refused.
    pub(crate) fn confirm(&mut self, room: Room, message_count: u32, answer: Option<Reply>, view: &View<'_>) {
        let now = view.now;
        let first_message = view.rooms.next_message_number(&room).saturating_sub(message_count);
        let node_stays = answer.is_some() && !view.rooms.membership().is_visited(&room);
        let patience = if node_stays { limits::PAYLOAD_GRACE_PERIOD } else { CONFIRM_PATIENCE };
        let deadline = now + limits::PAYLOAD_PATIENCE_MOST;
        self.confirmations.push(Confirmation {
            room,
            first_message,
            message_count,
            answer,
            node_stays,
            patience,
            last_activity: now,
            deadline,
            due: now,
        });
        self.due = Some(now);
    }

    /// Whether the node's shutdown still waits for a neighbour to fetch a large payload.
    pub(crate) fn is_confirming(&self) -> bool {
        self.confirmations.iter().any(|confirmation| confirmation.answer.is_none())
    }

    /// Returns the next request of [`Self::confirm`] that no longer waits for a large payload. Requests that
    /// have timed out are refused here.
    pub(crate) fn next_confirmed(&mut self, view: &View<'_>) -> Option<(Room, u32, Reply)> {
        loop {
            let is_unconfirmed = |confirmation: &Confirmation| {
                self.cache.entries.iter().any(|entry| confirmation.awaits(entry, view))
            };
            // The wait ends at a timeout, or when each large payload is at a neighbour. It also ends early if
            // no neighbour can be asked: a shunned peer is one that has recently failed to answer properly.
            let is_over = |confirmation: &Confirmation| {
                let is_idle_for = |time: Duration| view.now >= confirmation.last_activity + time;
                if view.now >= confirmation.deadline || is_idle_for(confirmation.patience) {
                    return true;
                }
                let are_all_shunned =
                    view.neighbours(&confirmation.room).iter().all(|peer| self.is_shunned(peer));
                are_all_shunned && is_idle_for(limits::PAYLOAD_GRACE_PERIOD) || !is_unconfirmed(confirmation)
            };
            let at = self.confirmations.iter().position(is_over)?;
            let confirmation = self.confirmations.remove(at);
            let is_unconfirmed = is_unconfirmed(&confirmation);
            let node_stays = confirmation.node_stays;
            if !node_stays {
                // A large payload that no neighbour has fetched is reported once, and not again at shutdown.
                for entry in &mut self.cache.entries {
                    if confirmation.awaits(entry, view) {
                        entry.unshared_message = None;
                    }
                }
            }
            let Confirmation { room, message_count, answer, .. } = confirmation;
            let why = "no neighbour has taken a large value: each was built without them, or needs more --keep-bytes";
            match answer {
                // A node that stays in the room keeps the large payload for members that come later.
                Some(answer) if !is_unconfirmed || node_stays => {
                    return Some((room, message_count, answer));
                }
                Some(answer) => reply(&answer, Err(Refusal::from(RoomError::Undelivered(why.into())))),
                None if is_unconfirmed => logs::warn!("{why}"),
                None => {}
            }
        }
    }

    /// Sends the offers that are due, for pending confirmations and to keepers.
    pub(super) fn poll_offers(&mut self, view: &View<'_>) {
        self.poll_confirmations(view);
        self.poll_keepers(view);
    }

    /// Asks neighbours whether they have the large payloads that the pending confirmations wait for.
    fn poll_confirmations(&mut self, view: &View<'_>) {
        let now = view.now;
        for at in 0..self.confirmations.len() {
            let confirmation = &mut self.confirmations[at];
            if confirmation.due <= now {
                confirmation.due = now + limits::PAYLOAD_LOOK;
                // Only peers that stay or read are asked. Another publisher may have the same large payload,
                // but will leave with it.
                let topic = view.rooms.membership().topic_of(&confirmation.room);
                let mut peers: Vec<PeerId> =
                    topic.into_iter().flat_map(|topic| view.mesh.receivers(topic).copied()).collect();
                fastrand::shuffle(&mut peers);
                for peer in peers.into_iter().take(MAX_NEIGHBOURS_ASKED) {
                    let confirmation = &self.confirmations[at];
                    let (payloads, _) = self.build_offer(&|entry| confirmation.awaits(entry, view));
                    self.send_offer(peer, confirmation.room.clone(), payloads, view);
                }
            }
            self.wake_at(self.confirmations[at].due);
        }
    }

    /// Sends offers to the connected keepers, and forgets the keepers that are no longer connected.
    fn poll_keepers(&mut self, view: &View<'_>) {
        let now = view.now;
        let mut previous_offers = std::mem::take(&mut self.keeper_offers);
        for room in view.rooms.membership().room_names().iter() {
            if !view.rooms.membership().has_keeper(room) {
                continue;
            }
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

    /// Offers a keeper the large payloads that are new or replaced since the last offer.
    fn offer_to_keeper(&mut self, mut offers: KeeperOffers, view: &View<'_>) {
        // A large payload of rank `Spare`, such as a replaced value, is offered even if this node lacks some
        // of it.
        let is_new_to_keeper = |entry: &Entry| {
            let has_changed = entry.room == offers.room && entry.serial > offers.serial;
            let can_offer = entry.is_complete() || entry.rank() == Rank::Spare;
            has_changed && can_offer && entry.source.is_some()
        };
        let (payloads, serial) = self.build_offer(&is_new_to_keeper);
        if !payloads.is_empty() {
            let is_sent =
                offers.due <= view.now && self.send_offer(offers.keeper, offers.room.clone(), payloads, view);
            if is_sent {
                offers.serial = serial;
            } else {
                self.wake_at(offers.due.max(view.now + limits::PAYLOAD_GRACE_PERIOD));
            }
        }
        self.keeper_offers.push(offers);
    }

    /// Returns as many of the selected large payloads as fit in an offer, in the order of their serials, and
    /// the serial of the last one.
    fn build_offer(&self, selects: &dyn Fn(&Entry) -> bool) -> (Vec<Offered>, u32) {
        let mut entries: Vec<&Entry> = self.cache.entries.iter().filter(|entry| selects(entry)).collect();
        entries.sort_by_key(|entry| entry.serial);
        entries.truncate(limits::PAYLOAD_OFFERED);
        let offered = |entry: &&Entry| Offered { id: entry.id, time: entry.time, rank: entry.rank() };
        (entries.iter().map(offered).collect(), entries.last().map_or(0, |entry| entry.serial))
    }

    /// Sends an offer, unless it is empty or the peer cannot be asked now. Returns whether it was sent.
    fn send_offer(&mut self, peer: PeerId, room: Room, payloads: Vec<Offered>, view: &View<'_>) -> bool {
        let can_ask = !self.is_shunned(&peer) && !self.is_busy(&peer) && self.protocol.has_room();
        let is_sent = can_ask && !payloads.is_empty();
        if is_sent {
            self.call(peer, room, Question::Offer(payloads), view);
        }
        is_sent
    }

    /// Handles the answer to an offer. `statuses` is `None` if the peer has not answered.
    pub(super) fn on_offer_answered(&mut self, call: &Call, statuses: Option<&[u8]>, now: Instant) {
        let (Question::Offer(payloads), Some(statuses)) = (&call.question, statuses) else {
            for offers in self.keeper_offers.iter_mut().filter(|offers| offers.keeper == call.peer) {
                // The peer may be a stranger, or a keeper that has yet to get the room's new key. All large
                // payloads are offered again after a pause: 2 s if the last pause ended over 10 s ago, or
                // else 30 s.
                let has_failed_recently = now <= offers.due + limits::PAYLOAD_SILENCE;
                let pause =
                    if has_failed_recently { limits::PAYLOAD_TURN } else { limits::PAYLOAD_GRACE_PERIOD };
                offers.serial = 0;
                offers.due = now + pause;
            }
            return;
        };
        for (payload, status) in payloads.iter().zip(statuses) {
            let Some(at) = self.cache.find(&call.room, payload.id) else { continue };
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
    /// Whether this request still waits for a neighbour to have the large payload.
    fn awaits(&self, entry: &Entry, view: &View<'_>) -> bool {
        // `unshared_message` is the number of the message that published the large payload, or `None` once a
        // neighbour has the large payload.
        let is_covered = entry.unshared_message.is_some_and(|number| number >= self.first_message)
            && entry.room == self.room;
        // Nobody fetches a replaced value, whose rank is `Spare`.
        if !is_covered || entry.rank() == Rank::Spare {
            return false;
        }
        // At shutdown, only large payloads that are recent or being served are worth waiting for.
        let is_for_shutdown = self.answer.is_none();
        !is_for_shutdown || entry.is_served() || entry.is_young(view)
    }
}
