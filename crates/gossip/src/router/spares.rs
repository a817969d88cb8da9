//! Spare parents: while messages come late, a node leaves a second peer unchoked for each busy author.
//!
//! A packet that is lost in a tree delays a whole subtree until it is repeated, which takes TCP a round trip and 200 ms. A request
//! would save little of that, so a second copy has to be on its way already. The *spare* is the peer whose copy comes second.
//!
//! The receiver decides alone, with the notes of `tree.rs`. A message is *late* if the parent brings it well after another peer has
//! announced it, or after the spare has brought it. Each late message earns [`limits::SPARED`] messages with a spare, so the
//! cost follows the loss and ends with it. There is no spare where a copy would do harm: for a large message, during bulk traffic,
//! on a congested line, and if either end is metered.

use std::time::{Duration, Instant};

use libp2p::PeerId;

use super::{Router, tag_of};
use crate::{limits, peer::Peer, store::StoredMessage, wire::Note};

/// What this node may spend on spare copies.
pub(super) struct Allowance {
    /// Messages that may still come twice.
    messages: u16,
    /// Until then a late message earns nothing: one lost packet holds up several.
    closed: Instant,
    is_metered: bool,
}

/// The second source of an author's messages.
#[derive(Clone, Copy)]
pub(super) struct Spare {
    /// The number of the peer, or 0.
    pub(super) peer: u32,
    /// Messages that should have come twice since one did.
    pub(super) single: u8,
    /// When the author's latest message came.
    latest: Option<Instant>,
}

impl Spare {
    pub(super) const NONE: Self = Spare { peer: 0, single: 0, latest: None };
}

impl Allowance {
    pub(super) fn new(now: Instant) -> Self {
        Allowance { messages: 0, closed: now, is_metered: false }
    }

    /// A parent has brought a message this long after another peer had it.
    pub(super) fn on_delay(&mut self, delay: Duration, now: Instant) {
        if delay >= limits::CONGESTED {
            self.suspend(now);
        } else if delay >= limits::LATE && now >= self.closed && !self.is_metered {
            self.messages = (self.messages + limits::SPARED).min(limits::MOST_SPARED);
            self.closed = now + limits::AWAITED;
        }
    }

    fn suspend(&mut self, now: Instant) {
        self.messages = 0;
        self.closed = now + limits::SPARES_SUSPENDED;
    }
}

impl Router {
    /// Sets whether this node pays for its traffic. A metered node wants no spare copies.
    #[doc(hidden)]
    pub fn set_metered(&mut self, is_metered: bool) {
        self.allowance.is_metered = is_metered;
    }

    /// Sets whether a peer pays for its traffic. A metered peer is not asked for spare copies.
    #[doc(hidden)]
    pub fn set_peer_metered(&mut self, id: &PeerId, is_metered: bool) {
        if let Some(peer) = self.peers.get_mut(id) {
            peer.branch.is_metered = is_metered;
        }
    }

    /// A new message has come from a peer. Decides whether a second copy is welcome, and looks for a spare if none has come lately.
    pub(super) fn plan_spare(&mut self, from: &PeerId, entry: &mut StoredMessage, now: Instant) {
        let Self { peers, routes, allowance, topics, .. } = self;
        let Some(&Peer { number, budget, .. }) = peers.get(from) else { return };
        if budget.read > limits::BULK_BYTES {
            allowance.suspend(now);
        }
        let Some(route) = routes.iter_mut().find(|route| route.carries(entry)) else { return };
        let is_small = entry.message.frame().len() <= limits::SPARED_BYTES;
        if is_small && number == route.parent && now >= allowance.closed {
            let mut delay = Duration::ZERO;
            for awaited in peers.values().flat_map(|peer| &peer.branch.awaited) {
                if awaited.id == entry.short {
                    delay = delay.max((now + limits::AWAITED).duration_since(awaited.due));
                }
            }
            // A neighbour outside of the mesh may just be some hops nearer to the author, so its lead counts half.
            allowance.on_delay(if route.is_direct { delay } else { delay / 2 }, now);
        }
        let is_busy =
            route.spare.latest.replace(now).is_some_and(|latest| now < latest + limits::BUSY_AUTHOR);
        if !is_small || !is_busy || allowance.messages == 0 {
            // Its next copy chokes it.
            route.spare.peer = 0;
            return;
        }
        allowance.messages -= 1;
        entry.wants_copy = true;
        if number == route.spare.peer {
            entry.overdue = route.parent;
        }
        route.spare.single = route.spare.single.wrapping_add(1);
        let patience = if route.spare.peer == 0 { 1 } else { limits::SPARE_MISSED };
        if route.spare.single % limits::SPARE_SOUGHT == patience {
            // They race with the next message, and `on_duplicate` chokes all but the second.
            for (id, peer) in peers.iter_mut() {
                if id != from && tag_of(id) != entry.author && peer.may_be_spare(entry) {
                    peer.note(Note::Unchoke, entry.topic, entry.author, 0, topics);
                }
            }
            self.expect_notes(now);
        }
    }
}

impl Peer {
    pub(super) fn may_be_spare(&self, entry: &StoredMessage) -> bool {
        self.mesh.contains(entry.topic) && !self.branch.is_metered
    }
}
