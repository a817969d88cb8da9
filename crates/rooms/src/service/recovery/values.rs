//! Fetches a room's retained values ahead of its past, when the
//! [schedule](warren_history::value_schedule) says so.
//!
//! The request is an ordinary comparison by time, from a node that claims to keep no messages. The values that it
//! brings are [early](warren_history::Early). The neighbour sends no further past meanwhile.

use std::time::Instant;

use libp2p::PeerId;
use warren_history::{Comparison, DataResponse, SWEEP_PATIENCE, Terms, Window};
use warren_model::{Room, Timestamp, metrics::Recall};

use super::{Recovery, WITHHELD_RETRY, is_withheld, own_terms};
use crate::service::{Context, shared::Shared};

impl Shared {
    /// Notes that a room's values have to be compared with a peer, if both of them want values.
    pub(crate) fn expect_values(&mut self, room: &Room, peer: PeerId) {
        if self.wants_values(room)
            && self.membership.joined().get(room).is_some_and(|state| !state.is_sender(&peer))
        {
            self.exchanges.values.on_neighbour(room, peer, self.clocks.now());
        }
    }

    fn wants_values(&self, room: &Room) -> bool {
        self.log.history().is_on()
            && self.log.logged(room).is_some_and(|state| state.wants_history)
            && !self.membership.privacy().is_keeper_of(room)
    }

    /// Whether this node knows that a room has other members, and has never fetched their values.
    pub(crate) fn has_unfetched_values(&self, room: &Room) -> bool {
        self.log.logged(room).is_some_and(|state| !state.has_fetched_values)
            && !self.exchanges.values.is_sure(room)
            && self.wants_values(room)
            && self.membership.has_permanent_members(room)
    }

    /// Makes this node unsure of a room's values, although it has kept its neighbours.
    pub(crate) fn doubt_values(&mut self, room: &Room) {
        self.exchanges.values.forget(room);
        let Some(members) = self.membership.members(room) else { return };
        for peer in Vec::from_iter(members.iter_neighbours().copied()) {
            self.expect_values(room, peer);
        }
    }
}

impl Recovery {
    /// Requests the values that are due, and lets the exchanges continue that need not wait for those.
    pub(crate) fn poll_values(&mut self, shared: &mut Shared, cx: &mut Context<'_>) {
        for room in shared.membership.room_names().to_vec() {
            self.poll_values_of(&room, shared, cx);
        }
        let running = shared.exchanges.values.running();
        while let Some(index) =
            self.paused.iter().position(|errand| errand.news.is_some() || running != Some(errand.peer))
        {
            // The exchange may have ended.
            let _ = self.paused.swap_remove(index).answer.send(DataResponse::default());
        }
    }

    fn poll_values_of(&self, room: &Room, shared: &mut Shared, cx: &mut Context<'_>) {
        if shared.exchanges.values.is_sure(room) {
            shared.log.on_values_fetched(room);
        }
        let Shared { membership, exchanges, .. } = shared;
        // In a private room, a subscriber becomes a neighbour only when it has proved that it is a member.
        let is_present = |peer: &PeerId| {
            let mut subscribers =
                membership.topic_of(room).into_iter().flat_map(|topic| cx.mesh.subscribers(topic));
            membership.members(room).is_some_and(|members| members.is_neighbour(peer))
                || (exchanges.schedule.has_work_with(room, peer) && subscribers.any(|other| other == peer))
        };
        exchanges.values.review(room, membership.receiving_neighbours(room) > 0, &is_present);

        let now = shared.clocks.now();
        while let Some(comparison) = shared.exchanges.values.next_due(room, now) {
            let due_at = self.request_values(room, comparison, shared, cx);
            shared.exchanges.values.postpone(room, &comparison.peer, due_at);
        }
    }

    /// Begins a request, unless it is needless or has to wait. Returns when to try again.
    fn request_values(
        &self,
        room: &Room,
        Comparison { peer, from, halvings, .. }: Comparison,
        shared: &mut Shared,
        cx: &mut Context<'_>,
    ) -> Option<Instant> {
        let now = shared.clocks.now();
        let schedule = &shared.exchanges.schedule;
        // The sweep was given up.
        if !schedule.has_work_with(room, &peer) {
            return None;
        }
        let has_begun = from > Timestamp::default();
        if !has_begun && !shared.exchanges.values.is_unsure(room) && !schedule.is_long(room, &peer, now) {
            return Some(now + SWEEP_PATIENCE);
        }
        // A neighbour serves only two streams of this node.
        if is_withheld(room, shared) || (schedule.is_running(room) && self.is_requesting_news()) {
            return Some(now + WITHHELD_RETRY);
        }
        let window = Window {
            from,
            until: Timestamp::END,
            needed_after: Timestamp::END,
            terms: Some(Terms { since: Timestamp::END, ..own_terms(room, shared) }),
            halvings,
            only_fetches: true,
            ..Window::default()
        };
        let mut offer = self.offer(room, &peer, window, shared.membership.pass(room, &peer), shared)?;
        offer.since = Timestamp::END;
        offer.own.window.waiting_from = None;
        let mut link = self.link(room, &peer, window.max_surplus_bytes(), shared);
        link.request.clear();
        link.has_compared_by_numbers = false;
        cx.metrics.recalled(Recall::Asked);
        shared.exchanges.request_values(room.clone(), peer, offer, link, now);
        None
    }
}
