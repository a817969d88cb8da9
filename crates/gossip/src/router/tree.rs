//! Broadcast trees: a message is pushed over few links of the mesh, and only announced on the others.
//!
//! This extension of gossipsub works between peers that both support [`Note`]s. Each author has its own tree
//! within the mesh, made of the paths on which its messages arrived first. A node has one *parent* for each
//! author. When another peer's copy arrives later, the node *chokes* that peer, which from then on only
//! announces the author's messages. The author itself pushes to its mesh and to a limited number of other
//! neighbours, and is never choked. The idea is that of Plumtree (Leitão, Pereira, Rodrigues, 2007).
//!
//! For example, this node gets a message of the author A from B, and then again from C. B becomes its parent
//! for A, and it chokes C. From then on, B pushes A's messages, and C sends only 8 bytes for each.
//!
//! A tree is repaired in three ways:
//! - A node that loses a parent unchokes its other peers at once.
//! - A node requests a message that was announced but does not arrive, which also unchokes the peer that it
//!   asks. So if another mesh peer has the message, a dead or silent parent delays it by at most the sum of
//!   [`NOTE_INTERVAL`], [`NOTE_DELAY`] and [`limits::REQUEST_DELAY`], plus the time in transit. A hostile
//!   parent that announces the message and then withholds it can make the last of these waits
//!   `SECOND_REQUEST_DELAY` instead. A periodic message can take longer: see `cadence.rs`.
//! - Now and then a message is pushed in spite of a choke. If that copy arrives first, its sender becomes the
//!   parent, unless the present one was chosen less than `MIN_PARENT_TIME` ago.
//!
//! Notes name a message by its short ID, and an author by its tag. The tables combine either with the topic:
//! see [`TopicId::key`].
//!
//! While packets get lost, a second peer stays unchoked as a spare: see `spares.rs`.
//!
//! Pushed messages use the ordinary queues, so a slow peer slows down its parent, and in the end the author.

use std::time::{Duration, Instant};

use libp2p::PeerId;

use super::{NO_AUTHOR_TAG, NO_PEER, Router, author_tag, cadence::Cadence, spares::Spare};
use crate::{
    MessageId,
    branch::{Awaited, WaitingNote},
    limits,
    message::short_id,
    peer::Peer,
    queue::Origin,
    score::Score,
    seen::Seen,
    store::StoredMessage,
    topics::{TopicId, Topics},
    wire::{self, Note},
};

/// Maximum number of authors, across all topics, for which a node remembers its parent, at about 80 bytes
/// each. A peer can choke [`limits::PEER_IDS`] authors. Beyond either limit, the oldest entry is forgotten. A
/// peer whose choke is forgotten is pushed that author's messages again.
const MAX_TREES: usize = 2 * limits::PEER_IDS;

/// Minimum time before a faster peer other than the author replaces a parent. It exceeds the time that a
/// message takes to spread, because two nodes could otherwise choose each other.
const MIN_PARENT_TIME: Duration = Duration::from_secs(1);

/// Maximum time for which a timer lets notes wait, so that they can share a packet with other bytes. The
/// actual delay is at least half of it, and notes that are queued meanwhile share the running timer. If the
/// peer was written to recently, its notes wait for a further round: see `NOTE_INTERVAL`.
pub(super) const NOTE_DELAY: Duration = Duration::from_millis(500);

/// Minimum time since the last write before the timer sends notes to a mesh peer on their own. For other
/// peers it is one heartbeat. Urgent notes do not wait for it. A separate packet costs as much as 17 notes,
/// and wakes both ends.
pub(super) const NOTE_INTERVAL: Duration = Duration::from_secs(1);

/// How long a node waits before requesting an announced message that it has already requested from another
/// peer.
pub(super) const SECOND_REQUEST_DELAY: Duration = Duration::from_secs(1);

/// Maximum number of one peer's announcements that are waited for, at 32 bytes each. Beyond it, the oldest
/// messages are requested at once.
pub(super) const MAX_AWAITED: usize = 128;

/// Maximum number of unconfirmed messages that are tracked for one peer, at 16 bytes each. Beyond it, the
/// peer counts as lacking some. See `Router::on_recovered`.
const MAX_UNCONFIRMED: usize = 32;

/// Waiting notes are sent at once when the messages that they refer to have this total size. Otherwise, in a
/// flood, the announced messages would be gone from the cache before the peer could request them.
const URGENT_NOTE_WEIGHT: usize = limits::STORE_BYTES / 32;

/// A weight for [`Peer::queue_note`] that makes the note go out at once.
const AT_ONCE: usize = URGENT_NOTE_WEIGHT;

/// This node's position in the tree of one author in one topic.
pub(super) struct AuthorTree {
    pub(super) topic: TopicId,
    /// The author's tag.
    author: u64,
    /// The parent's [`Peer::number`].
    pub(super) parent: u32,
    /// Whether the parent is the author itself, which need not be in the mesh.
    pub(super) is_parent_author: bool,
    /// Until this time, only the author can replace the parent. In a burst, each message may come first on
    /// another path.
    parent_fixed_until: Instant,
    pub(super) spare: Spare,
    pub(super) cadence: Cadence,
}

impl AuthorTree {
    /// Whether the message has this tree's topic and author.
    pub(super) fn is_for(&self, entry: &StoredMessage) -> bool {
        self.topic == entry.topic && self.author == entry.author_tag
    }
}

impl Router {
    /// Considers the peer that has delivered a new message as the parent for its author. `is_from_author` is
    /// true if the peer is the author. Returns whether the peer is the parent afterwards.
    pub(super) fn choose_parent(
        &mut self,
        from: &PeerId,
        is_from_author: bool,
        entry: &StoredMessage,
        now: Instant,
    ) -> bool {
        let StoredMessage { topic, author_tag: author, origin: Origin::Peer(candidate), .. } = *entry else {
            return false;
        };
        let tree_index = self.trees.iter().position(|tree| tree.is_for(entry));
        if let Some(tree) = tree_index.and_then(|index| self.trees.get(index)) {
            if tree.parent == candidate {
                return true;
            }
            if !is_from_author && now < tree.parent_fixed_until {
                return false;
            }
        }
        // A message without a known author has no tree. A requested message does not show that its sender is
        // on the fastest path: the next message will show whether the parent has failed.
        if author == NO_AUTHOR_TAG || self.requested_keys.contains(&entry.key()) {
            return false;
        }
        let Some(peer) = self.peers.get_mut(from) else { return false };
        if !is_from_author && !peer.mesh.contains(topic) {
            return false;
        }
        // If the spare was faster than the parent, the two swap roles. Both are pushing already, so no
        // unchoke is needed.
        let is_swap = entry.overtaken_parent != NO_PEER;
        // Any other successor of a parent may be choked, unless it is the author.
        let may_be_choked = tree_index.is_some() && !is_from_author;
        if may_be_choked && !is_swap {
            peer.queue_note(Note::Unchoke, topic, author, AT_ONCE, &self.topics);
        }
        let (mut spare, cadence) = match tree_index {
            Some(tree_index) => {
                let former = self.trees.remove(tree_index);
                (former.spare, former.cadence)
            }
            None => (Spare::NONE, Cadence::new(now)),
        };
        if is_swap {
            spare.peer = entry.overtaken_parent;
        }
        if self.trees.len() >= MAX_TREES {
            self.trees.remove(0);
        }
        let parent_fixed_until = now + MIN_PARENT_TIME;
        self.trees.push(AuthorTree {
            topic,
            author,
            parent: candidate,
            is_parent_author: is_from_author,
            parent_fixed_until,
            spare,
            cadence,
        });
        if is_from_author && !is_swap {
            // This node may now be a better parent than the ones that its peers have, so drop their chokes.
            for peer in self.peers.values_mut() {
                peer.branch.choked.remove(topic.key(author));
            }
        }
        true
    }

    /// Handles a second or later copy of a message. If the first copy came from the parent, the sender of
    /// this one is choked, unless it is the author, the parent or the spare.
    pub(super) fn on_duplicate(&mut self, from: &PeerId, key: u64, now: Instant) {
        let Some(peer) = self.peers.get_mut(from) else { return };
        if !peer.branch.supports_notes {
            return;
        }
        if !peer.charge_id(limits::PEER_ID_BUDGET, now) {
            return;
        }
        let Some(entry) = self.store.find(key) else { return };
        let Some(tree) = self.trees.iter_mut().find(|tree| tree.is_for(entry)) else { return };
        let delay = now.duration_since(entry.cached_at);
        // This is the parent's copy of a message that the spare has delivered first.
        if entry.overtaken_parent == peer.number {
            self.spare_budget.on_delay(delay, now);
        }
        // If this node wants a second copy as a guard against lost packets, the first suitable peer to send
        // one becomes or stays the spare. A spare that sends any other copy loses its role.
        let is_author = entry.author_tag == author_tag(from);
        let is_suitable = is_author || (peer.may_be_spare(entry) && delay < limits::CONGESTED_DELAY);
        let is_spare_copy = is_suitable && entry.wants_spare_copy;
        if is_spare_copy {
            entry.wants_spare_copy = false;
            tree.spare.misses = 0;
        }
        let was_parent_first = entry.origin == Origin::Peer(tree.parent);
        if !was_parent_first || tree.parent == peer.number {
            return;
        }
        let was_spare = tree.spare.peer == peer.number;
        if is_spare_copy {
            tree.spare.peer = peer.number;
        } else if was_spare {
            tree.spare.peer = NO_PEER;
        }
        let stays_spare = is_spare_copy && was_spare;
        if !is_author && !stays_spare {
            // A new spare needs an unchoke: it may be choked, and this may be one of the occasional messages
            // that are pushed in spite of a choke.
            let (note, weight) =
                if is_spare_copy { (Note::Unchoke, AT_ONCE) } else { (Note::Choke, entry.message.size()) };
            peer.queue_note(note, entry.topic, entry.author_tag, weight, &self.topics);
            self.needs_io_check = true;
            self.schedule_notes(now);
        }
    }

    /// Drops the trees whose parent has left the mesh or has disconnected, and unchokes the mesh for their
    /// authors. All mesh peers then push these authors' messages, until one of them becomes the parent. A
    /// parent that is the author itself only has to stay subscribed, in the mesh or not.
    pub(super) fn replace_parents(&mut self) {
        let Self { trees, peers, topics, .. } = self;
        trees.retain(|&AuthorTree { topic, author, parent, is_parent_author, .. }| {
            let is_parent = |peer: &Peer| {
                let topics = if is_parent_author { &peer.subscribed } else { &peer.mesh };
                peer.number == parent && topics.contains(topic)
            };
            if peers.values().any(is_parent) {
                return true;
            }
            for peer in peers.values_mut().filter(|peer| peer.mesh.contains(topic)) {
                peer.queue_note(Note::Unchoke, topic, author, AT_ONCE, topics);
            }
            false
        });
        self.needs_io_check = true;
    }

    /// Handles notes of one kind. `ids` has 8 bytes for each note: a short message ID, or an author's tag.
    pub(super) fn on_notes(&mut self, from: &PeerId, note: Note, topic: TopicId, ids: &[u8], now: Instant) {
        let Some(peer) = self.peers.get_mut(from) else { return };
        peer.branch.supports_notes = true;
        // Announcements get only half of the budget, so that they cannot crowd out the notes that repair a
        // tree.
        let max_ids = if note == Note::Have { limits::PEER_ID_BUDGET } else { 2 * limits::PEER_ID_BUDGET };
        let (whole_ids, _incomplete_id) = ids.as_chunks();
        for id in whole_ids.iter().map(|id| u64::from_be_bytes(*id)) {
            let key = topic.key(id);
            if !peer.charge_id(max_ids, now) {
                break;
            }
            match note {
                Note::Have => {
                    let is_new = peer.record_has_message(key);
                    if !self.seen.contains(key) {
                        peer.branch.awaited.push(Awaited {
                            topic,
                            id,
                            due: now + limits::REQUEST_DELAY,
                            has_been_due: false,
                        });
                    } else if is_new {
                        peer.score.on_forwarded();
                    }
                }
                Note::Want => {
                    peer.branch.last_request = Some(now);
                    if let Some(entry) = self.store.find(key)
                        && self.topics.is_open_to(entry.topic, from)
                    {
                        peer.branch.choked.remove(topic.key(entry.author_tag));
                        peer.queue_requested(entry, self.bounds.answer_bytes);
                    }
                }
                Note::Choke => {
                    peer.branch.choked.insert(key);
                }
                Note::Unchoke => {
                    let was_choked = peer.branch.choked.remove(key);
                    if was_choked {
                        // Send the waiting notes at once: the peer may have missed messages that are not
                        // announced yet.
                        peer.branch.note_weight = AT_ONCE;
                    }
                }
            }
        }
        self.needs_io_check |= note != Note::Have;
        if peer.branch.awaited.len() > MAX_AWAITED {
            // Too many announcements are waiting, so request the oldest messages without further delay.
            peer.request_overdue(MAX_AWAITED / 2, &self.seen, &mut self.requested_keys, &self.topics, now);
            self.needs_io_check = true;
            self.schedule_heartbeat(now);
        }
        if note == Note::Have && self.peers.get(from).is_some_and(|peer| !peer.branch.awaited.is_empty()) {
            self.wake_at(now + limits::REQUEST_DELAY);
        }
    }

    /// Requests the announced messages that have not arrived in time, and schedules the next check.
    pub(super) fn request_overdue(&mut self, now: Instant) {
        let mut next_check = None;
        for peer in self.peers.values_mut().filter(|peer| !peer.branch.awaited.is_empty()) {
            peer.request_overdue(MAX_AWAITED, &self.seen, &mut self.requested_keys, &self.topics, now);
            next_check = peer.branch.awaited.iter().map(|awaited| awaited.due).chain(next_check).min();
        }
        if let Some(next_check) = next_check {
            // Check in batches, so that a peer cannot cause a separate pass for each ID.
            self.wake_at(next_check.max(now + limits::REQUEST_DELAY / 8));
        }
        if !self.requested_keys.is_empty() {
            self.schedule_heartbeat(now);
        }
    }

    /// Records that the caller has fetched a missed message outside gossip, from the history of the peer
    /// `from`. Gossip may then never bring it here. The message counts as unconfirmed for each other
    /// subscriber until that peer shows that it has the message.
    #[doc(hidden)]
    pub fn on_recovered(&mut self, from: &PeerId, topic: TopicId, id: &MessageId) {
        let key = topic.key(short_id(id));
        for (_, peer) in
            self.peers.iter_mut().filter(|(id, peer)| *id != from && peer.subscribed.contains(topic))
        {
            let unconfirmed = &mut peer.branch.unconfirmed;
            // Beyond the limit, the key 0 stands for all further messages. No peer can confirm it.
            let entry = (topic, if unconfirmed.len() < MAX_UNCONFIRMED { key } else { 0 });
            if !peer.known_messages.contains(key) && !unconfirmed.contains(&entry) {
                unconfirmed.push(entry);
            }
        }
    }

    /// Returns whether a peer may lack a message that was passed to [`Self::on_recovered`] since the last
    /// call.
    #[doc(hidden)]
    pub fn take_unconfirmed(&mut self, id: &PeerId, topic: TopicId) -> bool {
        let Some(peer) = self.peers.get_mut(id) else { return true };
        let before = peer.branch.unconfirmed.len();
        peer.branch.unconfirmed.retain(|(other, _)| *other != topic);
        peer.branch.unconfirmed.len() < before
    }

    /// Records that the caller has fetched a recent message from a history, while its gossip copy may still
    /// wait in a queue. The caller forwards that copy like a new message. Otherwise the peers behind this
    /// node would get nothing until a whole history exchange has crossed their link.
    #[doc(hidden)]
    pub fn on_overtaken(&mut self, id: &MessageId, now: Instant) {
        self.overtaken.insert(short_id(id), now);
    }

    /// Returns whether a message was passed to [`Self::on_overtaken`], and forgets it.
    #[doc(hidden)]
    pub fn take_overtaken(&mut self, id: &MessageId) -> bool {
        self.overtaken.remove(short_id(id))
    }

    /// Schedules the sending of waiting notes. The delay is random: of two peers that both have a message,
    /// the first to announce it saves the other one a packet.
    pub(super) fn schedule_notes(&mut self, now: Instant) {
        // From half of `NOTE_DELAY` to all of it, in steps of 1/64.
        let delay = NOTE_DELAY / 64 * self.rng.u32(32..=64);
        let due = *self.notes_due.get_or_insert(now + delay);
        self.wake_at(due);
    }

    /// Sends the waiting notes on their own, except to peers that were written to recently, and except notes
    /// that are deferred because they only announce periodic messages (see `cadence.rs`).
    pub(super) fn send_notes(&mut self, now: Instant) {
        let mut has_waiting_notes = false;
        for peer in self.peers.values_mut() {
            if peer.branch.notes.is_empty() || peer.branch.deferred_until.is_some() {
                continue;
            }
            let min_interval = if peer.mesh.is_empty() { limits::GOSSIP_HEARTBEAT } else { NOTE_INTERVAL };
            if peer.branch.last_write.is_some_and(|written_at| now < written_at + min_interval) {
                has_waiting_notes = true;
            } else {
                peer.write_notes(&self.topics);
            }
        }
        if has_waiting_notes {
            self.schedule_notes(now);
        }
    }
}

impl Peer {
    /// Queues a message for the peer if `is_pushed`, and otherwise an announcement of it. Returns whether the
    /// message was not pushed and notes are waiting, so that the caller has to schedule them.
    pub(super) fn push_or_announce(
        &mut self,
        entry: &StoredMessage,
        is_pushed: bool,
        topics: &Topics,
    ) -> bool {
        let StoredMessage { topic, ref message, origin, .. } = *entry;
        if is_pushed {
            // The queue tells authors apart by the lower half of their tags.
            self.queue.push(origin, entry.author_tag as u32, topic, message.clone());
        } else if self.subscribed.contains(topic) && self.is_usable() {
            self.queue_note(Note::Have, topic, entry.short_id, message.size(), topics);
        }
        !is_pushed && !self.branch.notes.is_empty()
    }

    /// Requests the messages that this peer has announced and that are overdue, and also all but the latest
    /// `max_awaited`. Of the peers that have announced a message, one is asked first, and all others later.
    fn request_overdue(
        &mut self,
        max_awaited: usize,
        seen: &Seen,
        requested_keys: &mut Vec<u64>,
        topics: &Topics,
        now: Instant,
    ) {
        let mut announcements = std::mem::take(&mut self.branch.awaited);
        let is_trusted = self.score.value(now) >= Score::GOSSIP;
        let mut newer_count = announcements.len();
        announcements.retain_mut(|awaited| {
            newer_count -= 1;
            let key = awaited.topic.key(awaited.id);
            if seen.contains(key) || !is_trusted {
                return false;
            }
            // If another peer has been asked already, wait `SECOND_REQUEST_DELAY` in all. `has_been_due` lets
            // that extension happen only once.
            if now >= awaited.due && !awaited.has_been_due {
                awaited.has_been_due = true;
                if requested_keys.contains(&key) {
                    awaited.due += SECOND_REQUEST_DELAY - limits::REQUEST_DELAY;
                }
            }
            let keeps_waiting = now < awaited.due && newer_count < max_awaited;
            if !keeps_waiting && self.budget(now).requested_messages < limits::WANTED_OF_PEER {
                self.budget.requested_messages += 1;
                self.queue_note(Note::Want, awaited.topic, awaited.id, AT_ONCE, topics);
                self.unanswered_since.get_or_insert(now);
                if requested_keys.len() < limits::WANTED {
                    requested_keys.push(key);
                }
            }
            keeps_waiting
        });
        announcements.shrink_to(2 * announcements.len());
        self.branch.awaited = announcements;
    }

    /// Queues a note, if the peer supports notes. `weight` is the note's weight, usually the size of the
    /// message that it refers to. Waiting notes are sent at once when their weights reach
    /// [`URGENT_NOTE_WEIGHT`].
    pub(super) fn queue_note(&mut self, note: Note, topic: TopicId, id: u64, weight: usize, topics: &Topics) {
        if self.branch.supports_notes {
            self.branch.notes.push(WaitingNote { kind: note, topic, id });
            self.branch.note_weight += weight;
            self.branch.deferred_until = None;
            if self.branch.notes.len() >= limits::IDS_PER_RPC {
                self.write_notes(topics);
            }
        }
    }

    /// Moves the waiting notes to the outbox if other bytes are about to be sent, or if the notes are urgent.
    pub(super) fn attach_notes(&mut self, topics: &Topics) {
        if self.branch.note_weight >= URGENT_NOTE_WEIGHT || self.is_ready_to_send() {
            self.write_notes(topics);
        }
    }

    /// Moves the waiting notes to the outbox, without announcements of messages that the peer is known to
    /// have.
    pub(super) fn write_notes(&mut self, topics: &Topics) {
        self.branch.note_weight = 0;
        self.branch.deferred_until = None;
        let mut notes = std::mem::take(&mut self.branch.notes);
        notes
            .retain(|note| note.kind != Note::Have || !self.known_messages.contains(note.topic.key(note.id)));
        // Group only adjacent notes. Their order matters, because an unchoke may cancel a choke.
        for group in notes.chunk_by(|one, other| one.kind == other.kind && one.topic == other.topic) {
            let WaitingNote { kind, topic, .. } = group[0];
            if let Some(topic) = topics.get(topic) {
                let ids = group.iter().map(|note| note.id);
                self.outbox.add_control(|control| wire::write_notes(control, kind, &topic.name, ids));
            }
        }
    }

    /// Charges one ID to the peer's budget for this heartbeat. Returns `false` if it has already used `max`.
    fn charge_id(&mut self, max: usize, now: Instant) -> bool {
        let budget = self.budget(now);
        if budget.charged_ids >= max {
            return false;
        }
        budget.charged_ids += 1;
        true
    }
}
