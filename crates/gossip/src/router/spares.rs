//! Spare parents: while messages arrive late, a node leaves a second peer unchoked for each busy author.
//!
//! In the trees of `tree.rs`, a lost packet delays a whole subtree until it is retransmitted, which takes TCP
//! a round trip and 200 ms. A request would save little of that time, so a second copy has to be in flight
//! already. The *spare* is the peer whose copy arrives second.
//!
//! The receiving node decides alone, using the ordinary choke and unchoke notes. A message is *late* if the
//! parent delivers it well after another peer has announced it, or after the spare has delivered it. Each
//! late message earns [`limits::SPARED`] spare copies, so the cost follows the losses and ends with them.
//! There is no spare where a copy would do harm: for a large message, during bulk traffic, on a congested
//! link, and if either end is metered.

use std::time::{Duration, Instant};

use libp2p::PeerId;

use super::{Router, tag_of};
use crate::{limits, peer::Peer, store::StoredMessage, wire::Note};

/// This node's budget of spare copies, for all authors together.
pub(super) struct Allowance {
    /// Number of messages that may still get a spare copy.
    messages: u16,
    /// Until this time, a late message earns nothing, because one lost packet delays several messages.
    closed: Instant,
    is_metered: bool,
}

/// The spare of one route.
#[derive(Clone, Copy)]
pub(super) struct Spare {
    /// The spare's [`Peer::number`], or 0 if there is no spare.
    pub(super) peer: u32,
    /// Number of consecutive messages for which a second copy was wanted and has not arrived.
    pub(super) single: u8,
    /// When the author's latest message arrived.
    latest: Option<Instant>,
}

impl Spare {
    pub(super) const NONE: Self = Spare { peer: 0, single: 0, latest: None };
}

impl Allowance {
    pub(super) fn new(now: Instant) -> Self {
        Allowance { messages: 0, closed: now, is_metered: false }
    }

    /// Records that a parent has delivered a message `delay` after another peer had it.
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

    /// Decides whether a new message should get a second copy, and looks for a spare if no such copy has
    /// arrived lately.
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
            // Unless the parent is the author, the announcing peer may just be some hops closer to the
            // author, so its lead counts half.
            allowance.on_delay(if route.is_direct { delay } else { delay / 2 }, now);
        }
        let previous = route.spare.latest.replace(now);
        let is_busy = previous.is_some_and(|previous| now < previous + limits::BUSY_AUTHOR);
        if !is_small || !is_busy || allowance.messages == 0 {
            // The former spare is choked when its next copy arrives.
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
            // Let these peers race with the next message. `on_duplicate` chokes all but the one that comes
            // second.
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
