//! A node's direct messages in memory: the inbox, the outbox, the direct messages that it holds as a mailbox,
//! and the archive of read and delivered ones. It does no I/O.
//!
//! A peer can never push out a direct message that waits for its reader or its next hop: a full box refuses
//! the new direct message, and its sender retries. When the archive is full, the peer with the most bytes in
//! it loses its oldest direct message.
//!
//! A box is the inbox, the outbox, or the direct messages held for one owner, and each box has its own size
//! limit.

use libp2p::PeerId;
use warren_base::{flat::FlatMap, hash::sha256};
use warren_model::{MessageId, event::MailState};
use warren_net::internal::{scope::Prefix, shares::Origin};

use super::limits;
use crate::limits::MAILBOX_OWNERS;

/// Maximum part of a box that all senders in one network may use together, because peer IDs cost nothing.
const MAIL_NETWORK_BYTES: usize = limits::MAIL_BOX_BYTES / 2;

/// A direct message to this node, from it, or between two other peers.
pub(super) struct StoredMessage {
    pub(super) id: MessageId,
    pub(super) from: PeerId,
    pub(super) to: PeerId,
    pub(super) state: MailState,
    /// The signed message, which is encrypted if it is between two other peers. It is empty if only the ID is
    /// remembered.
    pub(super) data: Vec<u8>,
    /// The sender's IP address, for the limit on each network. It is not saved.
    pub(super) origin: Origin,
    /// Whether the state file lacks the direct message's current state.
    pub(super) is_changed: bool,
}

impl StoredMessage {
    pub(super) fn new(from: PeerId, to: PeerId, state: MailState, data: Vec<u8>) -> Self {
        StoredMessage { id: sha256(&data), from, to, state, data, origin: None, is_changed: true }
    }

    pub(super) fn set_state(&mut self, state: MailState) {
        self.state = state;
        self.is_changed = true;
    }

    /// Returns the other peer of the conversation.
    pub(super) fn peer(&self) -> &PeerId {
        if self.state.is_received() { &self.from } else { &self.to }
    }

    /// Whether the direct message is still offered to its recipient. That includes a direct message that a
    /// mailbox holds, because the mailbox may lose it and sends no receipt.
    pub(super) fn is_pending(&self) -> bool {
        matches!(self.state, MailState::Sent | MailState::Held)
    }

    /// Returns the size that the direct message counts as in the limits.
    fn bytes(&self) -> usize {
        self.data.len().max(limits::MAIL_LEAST_BYTES)
    }

    /// Returns the size that the direct message counts as in the archive, or 0 if it is not in the archive.
    fn archived_bytes(&self) -> usize {
        let is_waiting = self.state == MailState::Unread || self.is_pending();
        if is_waiting || self.data.is_empty() { 0 } else { self.bytes() }
    }
}

pub(super) struct Store {
    /// This node's peer ID.
    pub(super) local: PeerId,
    /// All direct messages, in the order of their arrival.
    pub(super) messages: Vec<StoredMessage>,
}

impl Store {
    pub(super) fn find(&mut self, id: &MessageId, to: &PeerId) -> Option<&mut StoredMessage> {
        self.messages.iter_mut().find(|message| message.id == *id && message.to == *to)
    }

    /// Whether a new direct message, unread or sent, fits in its box. It must also fit in two smaller limits
    /// within that box: one for the direct messages from its sender's network, and one for those between the
    /// same two peers.
    pub(super) fn has_space_for(&self, new: &StoredMessage) -> bool {
        let is_own = new.from == self.local;
        let network = new.origin.map(Prefix::of_owner);
        let [mut total_bytes, mut box_bytes, mut network_bytes, mut peer_bytes] = [new.bytes(); 4];
        for message in &self.messages {
            // Only direct messages of the new one's kind count: those in the outbox, those in the inbox, or
            // those that this node holds as a mailbox.
            let is_in_same_state = if is_own { message.is_pending() } else { message.state == new.state };
            let is_message_own = message.from == self.local;
            if !is_in_same_state || is_message_own != is_own {
                continue;
            }
            total_bytes += message.bytes();
            if is_own || message.to == new.to {
                box_bytes += message.bytes();
                if network.is_some() && message.origin.map(Prefix::of_owner) == network {
                    network_bytes += message.bytes();
                }
                if message.from == new.from && message.to == new.to {
                    peer_bytes += message.bytes();
                }
            }
        }
        // The total is limited too, because direct messages stay for owners that were configured in earlier
        // runs.
        total_bytes <= MAILBOX_OWNERS * limits::MAIL_BOX_BYTES
            && box_bytes <= limits::MAIL_BOX_BYTES
            && network_bytes <= MAIL_NETWORK_BYTES
            && peer_bytes <= limits::MAIL_SHARE_BYTES
    }

    /// Expires a direct message in the outbox to make space for `new`, and returns its index. Only a direct
    /// message that a mailbox holds can expire, since any other is the only copy. If the recipient's share of
    /// the outbox is what lacks space, only a direct message to that recipient is chosen.
    pub(super) fn expire_for(&mut self, new: &StoredMessage) -> Option<usize> {
        let is_in_outbox = |message: &StoredMessage| message.is_pending() && message.from == self.local;
        let to_peer = self.messages.iter().filter(|message| is_in_outbox(message) && message.to == new.to);
        let fits_peer_share =
            to_peer.map(StoredMessage::bytes).sum::<usize>() + new.bytes() <= limits::MAIL_SHARE_BYTES;
        let at = self.messages.iter().position(|message| {
            let makes_space = is_in_outbox(message) && (fits_peer_share || message.to == new.to);
            makes_space && message.state == MailState::Held
        })?;
        self.messages[at].set_state(MailState::Expired);
        Some(at)
    }

    /// Shrinks the archive and the remembered IDs to their limits, and drops the direct messages that this
    /// node has handed over as a mailbox.
    pub(super) fn trim(&mut self) {
        let local = self.local;
        self.messages.retain(|message| message.from == local || message.state != MailState::Delivered);
        while let Some(at) = self.next_to_evict(StoredMessage::archived_bytes, limits::MAIL_ARCHIVE_BYTES) {
            // A read direct message loses only its content. Its ID stays, so that a repeated offer is
            // recognised.
            match self.messages[at].state {
                MailState::Read => self.messages[at].data = Vec::new(),
                _ => drop(self.messages.remove(at)),
            }
        }
        // Each direct message of which only the ID is left has the weight 1, so this limits their number.
        while let Some(at) = self.next_to_evict(|message| message.data.is_empty().into(), limits::MAIL_IDS) {
            self.messages.remove(at);
        }
    }

    /// If the total weight of the direct messages exceeds `max_weight`, returns the index of the oldest
    /// direct message of the peer with the greatest weight.
    fn next_to_evict(&self, weight: fn(&StoredMessage) -> usize, max_weight: usize) -> Option<usize> {
        if self.messages.iter().map(weight).sum::<usize>() <= max_weight {
            return None;
        }
        let mut sums = FlatMap::default();
        let mut greatest_sum = 0;
        let mut heaviest_peer = &self.local;
        for message in &self.messages {
            let sum = sums.get_or_insert(*message.peer(), 0);
            *sum += weight(message);
            if *sum > greatest_sum {
                greatest_sum = *sum;
                heaviest_peer = message.peer();
            }
        }
        self.messages.iter().position(|message| weight(message) > 0 && message.peer() == heaviest_peer)
    }
}

#[cfg(test)]
mod tests;
