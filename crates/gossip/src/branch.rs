//! The state that the broadcast trees keep for one peer.
//!
//! `router/tree.rs` explains the trees.

use std::time::Instant;

use super::{seen::RecentIds, topics::TopicId, wire::Note};

/// The link to one peer, seen as a branch of the trees: the peer's chokes and announcements, and the notes
/// that wait for it.
#[derive(Default)]
pub(super) struct Branch {
    /// Whether the peer has shown that it supports notes.
    pub(super) supports_notes: bool,
    /// Whether the peer pays for its traffic, and so must not be asked for spare copies of messages.
    pub(super) is_metered: bool,
    /// The keys (topic and author) that the peer has choked, because it gets those messages from another
    /// peer.
    pub(super) choked: RecentIds,
    /// Notes that wait to be sent with the next bytes for the peer.
    pub(super) notes: Vec<WaitingNote>,
    /// The total weight of `notes`, which is usually the size of the messages that they refer to. Once it is
    /// large, the notes are sent without further waiting.
    pub(super) note_weight: usize,
    /// The deadline of `notes`, if all of them announce periodic messages. See `router/cadence.rs`.
    pub(super) deferred_until: Option<Instant>,
    /// When the peer last requested an announced message.
    pub(super) last_request: Option<Instant>,
    /// When the peer was last sent anything.
    pub(super) last_write: Option<Instant>,
    /// Messages that the peer has announced and that this node lacks, the oldest first.
    pub(super) awaited: Vec<Awaited>,
    /// The keys of messages that this node has fetched outside gossip, from another peer's stored history,
    /// and that this peer may lack: it has not sent or announced them since. See `Router::on_recovered`.
    pub(super) unconfirmed: Vec<(TopicId, u64)>,
}

/// A note that has not been sent yet.
pub(super) struct WaitingNote {
    pub(super) kind: Note,
    pub(super) topic: TopicId,
    /// A message's short ID in an announcement or request, and an author's tag in a choke or unchoke.
    pub(super) id: u64,
}

/// An announced message that has not arrived yet.
pub(super) struct Awaited {
    pub(super) topic: TopicId,
    /// The message's short ID.
    pub(super) id: u64,
    /// When to request the message.
    pub(super) due: Instant,
    /// Whether the request has been due before. It is postponed at most once, to let another peer answer
    /// first.
    pub(super) has_been_due: bool,
}

impl Branch {
    /// Drops the notes and announcements of a topic that this node has left, because the next topic that it
    /// joins may get the same `TopicId`.
    pub(super) fn on_topic_left(&mut self, topic: TopicId) {
        self.notes.retain(|note| note.topic != topic);
        self.awaited.retain(|awaited| awaited.topic != topic);
    }
}
