//! A node's direct messages (letters) in memory: the inbox, the outbox, the letters that it holds as a
//! mailbox, and the archive of read and delivered ones. It does no I/O.
//!
//! A peer can never push out a letter that waits for its reader or its next hop: a full box refuses the new
//! letter, and its sender retries. When the archive is full, the peer with the most bytes in it loses its
//! oldest letter.
//!
//! A *mailbox* is a node that stores the letters for its *owners* while they are offline. A *box* is the
//! inbox, the outbox, or the letters held for one owner, and each box has its own size limit.

use libp2p::PeerId;

use super::limits;
use crate::{
    base::{flat::FlatMap, hash::sha256, model::MessageId},
    engine::{api::MailState, limits::MAILBOX_OWNERS},
    net::{scope::Prefix, shares::Origin},
};

/// A letter to this node, from it, or between two other peers.
pub(super) struct Letter {
    pub(super) id: MessageId,
    pub(super) from: PeerId,
    pub(super) to: PeerId,
    pub(super) state: MailState,
    /// The signed letter, which is encrypted if the letter is between two other peers. It is empty if only
    /// the ID is remembered.
    pub(super) data: Vec<u8>,
    /// The sender's IP address, for the limit on each network. It is not saved.
    pub(super) origin: Origin,
    /// Whether the state file lacks the letter's current state.
    pub(super) is_changed: bool,
}

impl Letter {
    pub(super) fn new(from: PeerId, to: PeerId, state: MailState, data: Vec<u8>) -> Self {
        Letter { id: sha256(&data), from, to, state, data, origin: None, is_changed: true }
    }

    pub(super) fn set_state(&mut self, state: MailState) {
        self.state = state;
        self.is_changed = true;
    }

    /// Returns the other peer of the conversation.
    pub(super) fn peer(&self) -> &PeerId {
        if self.state.is_received() { &self.from } else { &self.to }
    }

    /// Whether the letter is still offered to its recipient. That includes a letter that a mailbox holds,
    /// because the mailbox may lose it and sends no receipt.
    pub(super) fn is_pending(&self) -> bool {
        matches!(self.state, MailState::Sent | MailState::Held)
    }

    /// Returns the size that the letter counts as in the limits.
    fn bytes(&self) -> usize {
        self.data.len().max(limits::MAIL_LEAST_BYTES)
    }

    /// Returns the size that the letter counts as in the archive, or 0 if it is not in the archive.
    fn archived_bytes(&self) -> usize {
        let is_waiting = self.state == MailState::Unread || self.is_pending();
        if is_waiting || self.data.is_empty() { 0 } else { self.bytes() }
    }
}

pub(super) struct Store {
    /// This node's peer ID.
    pub(super) local: PeerId,
    /// All letters, in the order of their arrival.
    pub(super) letters: Vec<Letter>,
}

impl Store {
    pub(super) fn find(&mut self, id: &MessageId, to: &PeerId) -> Option<&mut Letter> {
        self.letters.iter_mut().find(|letter| letter.id == *id && letter.to == *to)
    }

    /// Whether a new letter, unread or sent, fits in its box. It must also fit in two smaller limits within
    /// that box: one for the letters from its sender's network, and one for those between the same two peers.
    pub(super) fn has_space_for(&self, new: &Letter) -> bool {
        let is_own = new.from == self.local;
        let network = new.origin.map(Prefix::of_owner);
        let [mut total_bytes, mut box_bytes, mut network_bytes, mut peer_bytes] = [new.bytes(); 4];
        for letter in &self.letters {
            // Only letters of the new one's kind count: those in the outbox, those in the inbox, or those
            // that this node holds as a mailbox.
            let is_in_same_state = if is_own { letter.is_pending() } else { letter.state == new.state };
            let is_letter_own = letter.from == self.local;
            if !is_in_same_state || is_letter_own != is_own {
                continue;
            }
            total_bytes += letter.bytes();
            if is_own || letter.to == new.to {
                box_bytes += letter.bytes();
                if network.is_some() && letter.origin.map(Prefix::of_owner) == network {
                    network_bytes += letter.bytes();
                }
                if letter.from == new.from && letter.to == new.to {
                    peer_bytes += letter.bytes();
                }
            }
        }
        // The total is limited too, because letters stay for owners that were configured in earlier runs.
        total_bytes <= MAILBOX_OWNERS * limits::MAIL_BOX_BYTES
            && box_bytes <= limits::MAIL_BOX_BYTES
            && network_bytes <= limits::MAIL_NETWORK_BYTES
            && peer_bytes <= limits::MAIL_SHARE_BYTES
    }

    /// Expires a letter in the outbox to make space for `new`, and returns its index. Only a letter that a
    /// mailbox holds can expire, since any other is the only copy. If the recipient's share of the outbox is
    /// what lacks space, only a letter to that recipient is chosen.
    pub(super) fn expire_for(&mut self, new: &Letter) -> Option<usize> {
        let is_in_outbox = |letter: &Letter| letter.is_pending() && letter.from == self.local;
        let to_peer = self.letters.iter().filter(|letter| is_in_outbox(letter) && letter.to == new.to);
        let fits_peer_share =
            to_peer.map(Letter::bytes).sum::<usize>() + new.bytes() <= limits::MAIL_SHARE_BYTES;
        let at = self.letters.iter().position(|letter| {
            let makes_space = is_in_outbox(letter) && (fits_peer_share || letter.to == new.to);
            makes_space && letter.state == MailState::Held
        })?;
        self.letters[at].set_state(MailState::Expired);
        Some(at)
    }

    /// Shrinks the archive and the remembered IDs to their limits, and drops the letters that this node has
    /// handed over as a mailbox.
    pub(super) fn trim(&mut self) {
        let local = self.local;
        self.letters.retain(|letter| letter.from == local || letter.state != MailState::Delivered);
        while let Some(at) = self.next_to_evict(Letter::archived_bytes, limits::MAIL_ARCHIVE_BYTES) {
            // A read letter loses only its content. Its ID stays, so that a repeated offer is recognised.
            match self.letters[at].state {
                MailState::Read => self.letters[at].data = Vec::new(),
                _ => drop(self.letters.remove(at)),
            }
        }
        // Each letter of which only the ID is left has the weight 1, so this limits their number.
        while let Some(at) = self.next_to_evict(|letter| letter.data.is_empty().into(), limits::MAIL_IDS) {
            self.letters.remove(at);
        }
    }

    /// If the total weight of the letters exceeds `max_weight`, returns the index of the oldest letter of the peer
    /// with the greatest weight.
    fn next_to_evict(&self, weight: fn(&Letter) -> usize, max_weight: usize) -> Option<usize> {
        if self.letters.iter().map(weight).sum::<usize>() <= max_weight {
            return None;
        }
        let mut sums = FlatMap::default();
        let mut greatest_sum = 0;
        let mut heaviest_peer = &self.local;
        for letter in &self.letters {
            let sum = sums.get_or_insert(*letter.peer(), 0);
            *sum += weight(letter);
            if *sum > greatest_sum {
                greatest_sum = *sum;
                heaviest_peer = letter.peer();
            }
        }
        self.letters.iter().position(|letter| weight(letter) > 0 && letter.peer() == heaviest_peer)
    }
}

#[cfg(test)]
mod tests;
