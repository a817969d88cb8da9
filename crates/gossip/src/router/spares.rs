//! Spare parents: while messages arrive late, a node leaves a second peer unchoked for each busy author.
//!
//! With the single parent of `tree.rs`, a lost packet delays a whole subtree until it is retransmitted, which
//! takes TCP a round trip and 200 ms. Requesting the message from another peer would save little of that
//! time, so a second copy has to be in flight already. The *spare* is the peer whose copy arrives second.
//!
//! The receiving node decides alone, with the ordinary choke and unchoke messages. A message is late if the
//! parent delivers it well after another peer has announced it, or well after the spare has delivered it. A
//! late message earns [`SPARES_PER_LATE_MESSAGE`] spare copies, unless it closely follows another one that
//! did, so the cost follows the losses and ends with them. There is no spare where a copy would do harm: for
//! a large message, during bulk traffic, on a congested link, and if either end is metered.

use std::time::{Duration, Instant};

use libp2p::PeerId;

use super::{NO_PEER, Router, author_tag};
use crate::{limits, peer::Peer, store::StoredMessage, wire::Note};

/// Number of spare copies that each late message earns. Spares therefore stay while more than one message in
/// 256 (0.4 %) is late.
pub(super) const SPARES_PER_LATE_MESSAGE: u16 = 256;

/// Maximum number of spare copies that can be saved up. Losses come at random intervals.
const MAX_SPARES: u16 = 3 * SPARES_PER_LATE_MESSAGE;

/// Size of the largest message that gets a spare copy: one packet.
pub(super) const MAX_SPARE_BYTES: usize = 1200;

/// Bytes from one peer within a heartbeat above which traffic counts as bulk. In bulk traffic, the following
/// packets soon reveal a lost one.
const BULK_BYTES: usize = 32 * 1024;

/// How long no spare copies are earned after bulk traffic or congestion.
const SPARE_SUSPENSION: Duration = Duration::from_secs(10);

/// Maximum pause between the messages of an author that gets a spare. Finding a spare costs a copy from each
/// mesh peer, which is not worthwhile for an author that only announces its presence.
pub(super) const BUSY_AUTHOR_PAUSE: Duration = Duration::from_secs(12);

/// Number of consecutive messages without a second copy after which another spare is sought.
pub(super) const MAX_SPARE_MISSES: u8 = 4;

/// Number of messages after which the search for a spare is repeated. It is rare, since there may be no
/// second path.
const SPARE_SEARCH_INTERVAL: u8 = 32;

/// This node's budget of spare copies, for all authors together.
pub(super) struct SpareBudget {
    /// Number of messages that may still get a spare copy.
    remaining_copies: u16,
    /// Until this time, a late message earns nothing. It is set after a late message, because one lost packet
    /// delays several messages, and for longer after bulk traffic or congestion.
    suspended_until: Instant,
    /// Whether this node pays for its traffic.
    is_metered: bool,
}

/// The spare in the tree of one author.
#[derive(Clone, Copy)]
pub(super) struct Spare {
    /// The spare's [`Peer::number`], or `NO_PEER` if there is no spare.
    pub(super) peer: u32,
    /// Number of consecutive messages for which a second copy was wanted and has not arrived.
    pub(super) misses: u8,
    /// When the author's latest message arrived.
    last_message_at: Option<Instant>,
}

impl Spare {
    pub(super) const NONE: Self = Spare { peer: NO_PEER, misses: 0, last_message_at: None };
}

impl SpareBudget {
    pub(super) fn new(now: Instant) -> Self {
        SpareBudget { remaining_copies: 0, suspended_until: now, is_metered: false }
    }

    /// Records that a parent has delivered a message `delay` after another peer had it.
    pub(super) fn on_delay(&mut self, delay: Duration, now: Instant) {
        if delay >= limits::CONGESTED_DELAY {
            self.suspend(now);
        } else if delay >= limits::LATE && now >= self.suspended_until && !self.is_metered {
            self.remaining_copies = (self.remaining_copies + SPARES_PER_LATE_MESSAGE).min(MAX_SPARES);
            self.suspended_until = now + limits::REQUEST_DELAY;
        }
    }

    fn suspend(&mut self, now: Instant) {
        self.remaining_copies = 0;
        self.suspended_until = now + SPARE_SUSPENSION;
    }
}

impl Router {
    /// Sets whether this node pays for its traffic. A metered node wants no spare copies.
    #[doc(hidden)]
    pub fn set_metered(&mut self, is_metered: bool) {
        self.spare_budget.is_metered = is_metered;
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
        let Self { peers, trees, spare_budget, topics, .. } = self;
        let Some(&Peer { number: from_number, budget, .. }) = peers.get(from) else { return };
        if budget.useful_bytes > BULK_BYTES {
            spare_budget.suspend(now);
        }
        let Some(tree) = trees.iter_mut().find(|tree| tree.is_for(entry)) else { return };
        let is_small = entry.message.frame().len() <= MAX_SPARE_BYTES;
        let is_from_parent = from_number == tree.parent;
        if is_small && is_from_parent && now >= spare_budget.suspended_until {
            // Find out how long ago the first announcement of this message arrived.
            let mut delay = Duration::ZERO;
            for awaited in peers.values().flat_map(|peer| &peer.branch.awaited) {
                if awaited.id == entry.short_id {
                    // The announcement arrived `REQUEST_DELAY` before `due`. The result is too small if
                    // `Peer::request_overdue` has postponed `due`.
                    let since_announcement = (now + limits::REQUEST_DELAY).duration_since(awaited.due);
                    delay = delay.max(since_announcement);
                }
            }
            // Unless the parent is the author, the announcing peer may just be some hops closer to the
            // author, so its lead counts half.
            spare_budget.on_delay(if tree.is_parent_author { delay } else { delay / 2 }, now);
        }
        let previous = tree.spare.last_message_at.replace(now);
        let is_author_busy = previous.is_some_and(|previous| now < previous + BUSY_AUTHOR_PAUSE);
        let deserves_spare = is_small && is_author_busy;
        if !deserves_spare || spare_budget.remaining_copies == 0 {
            // The former spare is choked when its next copy arrives.
            tree.spare.peer = NO_PEER;
            return;
        }
        spare_budget.remaining_copies -= 1;
        entry.wants_spare_copy = true;
        if from_number == tree.spare.peer {
            // The spare has delivered this message before the parent.
            entry.overtaken_parent = tree.parent;
        }
        // Each message counts as a miss until its second copy arrives. A search starts at the first miss if
        // there is no spare, or else at `MAX_SPARE_MISSES`, and is repeated every `SPARE_SEARCH_INTERVAL`.
        tree.spare.misses = tree.spare.misses.wrapping_add(1);
        let misses_before_search = if tree.spare.peer == NO_PEER { 1 } else { MAX_SPARE_MISSES };
        if tree.spare.misses % SPARE_SEARCH_INTERVAL == misses_before_search {
            // Let these peers race with the next message. `on_duplicate` chokes all but the one that comes
            // second.
            for (id, peer) in peers.iter_mut() {
                let is_other_forwarder = id != from && author_tag(id) != entry.author_tag;
                if is_other_forwarder && peer.may_be_spare(entry) {
                    // The note is not urgent.
                    let weight = 0;
                    peer.queue_note(Note::Unchoke, entry.topic, entry.author_tag, weight, topics);
                }
            }
            self.schedule_notes(now);
        }
    }
}

impl Peer {
    /// Whether the peer may be asked for spare copies in the message's topic.
    pub(super) fn may_be_spare(&self, entry: &StoredMessage) -> bool {
        self.mesh.contains(entry.topic) && !self.branch.is_metered
    }
}
