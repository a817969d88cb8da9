//! What the trees need of one peer: see `router/tree.rs`.

use std::time::Instant;

use super::{seen::Latest, topics::TopicId, wire::Note};

#[derive(Default)]
pub(super) struct Branch {
    /// The peer has shown that it knows notes.
    pub(super) is_known: bool,
    /// It pays for its bytes, and so is no spare parent.
    pub(super) is_metered: bool,
    /// The authors whose messages it gets from another peer, each with its topic.
    pub(super) choked: Latest,
    /// They ride along with the next bytes for the peer.
    pub(super) notes: Vec<(Note, TopicId, u64)>,
    /// Of the messages that they are about.
    pub(super) noted_bytes: usize,
    /// Until when the notes may wait, if all of them announce periodic messages: see `router/cadence.rs`.
    pub(super) deferred: Option<Instant>,
    /// When the peer last asked for an announced message.
    pub(super) asked: Option<Instant>,
    /// When it was last sent anything.
    pub(super) written: Option<Instant>,
    /// Messages that it has announced and this node lacks, the oldest first.
    pub(super) awaited: Vec<Awaited>,
    /// Messages that this node has from a history, and that the peer has not sent or announced since: see `Router::on_recovered`.
    pub(super) unconfirmed: Vec<(TopicId, u64)>,
}

pub(super) struct Awaited {
    pub(super) topic: TopicId,
    pub(super) id: u64,
    /// When to ask for it.
    pub(super) due: Instant,
    /// Another peer had its chance to answer.
    pub(super) is_postponed: bool,
}

impl Branch {
    /// This node has left a topic, whose number the next one may get.
    pub(super) fn give_up(&mut self, topic: TopicId) {
        self.notes.retain(|(_, other, _)| *other != topic);
        self.awaited.retain(|awaited| awaited.topic != topic);
    }
}
