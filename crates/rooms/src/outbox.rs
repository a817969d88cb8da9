//! Stores this node's chat messages until another member has them. `service/sending/dispatch.rs` sends them,
//! and `service/sending/receipts.rs` finds out when they have arrived.
//!
//! A message is signed only when a member is online. So it is encrypted with the room's latest key, which a
//! device that was removed meanwhile lacks. Its envelope is stored before it is sent. After a crash the same
//! envelope is sent again, and a member that already has it drops the copy.

mod file;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
pub(crate) mod limits;

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use async_channel::{Receiver, Sender};
use libp2p::identity::Keypair;
use smol::future;
use warren_base::{
    faults::FaultList,
    files,
    rate_limit::Bucket,
    store::{StateFile, Written},
};
use warren_gossip::internal::{message_id, spans::SequenceNumber};
use warren_model::{
    Content, DELETED_TEXT, MessageId, MessageRef, Room, Timestamp,
    event::{OutboxMessage, OutboxState},
};

use crate::{
    answer::{RoomAnswer, RoomReply},
    error::RoomError,
};

/// Maximum bytes of the texts of all waiting messages. An edit rewrites the whole file.
const MAX_TEXT_BYTES: usize = 512 * 1024;

/// Maximum size of the file, in bytes. A signed message's text is stored twice: as text, and in its envelope.
/// The 16 kB for each message cover the rest even of a deletion, which has the most signatures. The sum is
/// doubled, since changes are appended and half of the file may be outdated.
const FILE_BYTES: u64 = 2 * (2 * MAX_TEXT_BYTES + 16 * 1024 * limits::MESSAGES) as u64;

/// How long new messages wait for the receipts of older ones when a member returns. It is long enough for
/// [`limits::EXCHANGES_WITHOUT_RECEIPT`] exchanges, in which this node compares histories with that member.
const RECEIPT_WAIT: Duration = Duration::from_secs(20);

/// The unconfirmed chat messages of all rooms, and the file that stores them.
pub(crate) struct Outbox {
    /// One queue of messages for each room.
    pub queues: Vec<RoomQueue>,
    pub file: StateFile,
    /// What the file contains, which decides whether a change can be appended.
    contents: file::Contents,
    /// The two ends of a channel which signals that an append has failed, so that the whole file has to be
    /// written.
    failure_sender: Sender<()>,
    failure_receiver: Receiver<()>,
    /// The file is encrypted to this identity.
    key: Keypair,
    /// The ID of the message that the publisher is sending.
    pub current: Option<u64>,
    /// Completes when the envelope of the current message is stored.
    pub writing: Option<Written>,
    /// While the disk fails: when to check it again. Until it works, the unsigned messages in the file are
    /// held back, since a restart would send them a second time.
    pub(crate) disk_retry_at: Option<Instant>,
    /// The state of [`limits::QUESTIONS`], the rate limit for asking neighbours which messages they have.
    pub(crate) questions: Option<Bucket>,
}

/// The room for which a message was typed. The name alone is not enough, since it may later mean another
/// room.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Destination {
    pub room: Room,
    pub is_private: bool,
    /// Identifies a private room. `None` if the node had lost everything about the room but its name.
    pub meeting_point: Option<Room>,
}

/// The queue of messages for one room.
pub(crate) struct RoomQueue {
    pub to: Destination,
    /// Oldest first.
    pub messages: Vec<Unsent>,
    /// Why the messages wait, as last reported to the frontends.
    pub reason: Option<&'static str>,
    /// Since when a member has been reachable.
    pub(crate) reachable_since: Option<Instant>,
    /// No message is signed before this time.
    pub(crate) paused_until: Option<Instant>,
    /// When to ask a neighbour which messages it has.
    pub(crate) next_question_at: Option<Instant>,
    /// Number of such questions since the latest receipt.
    pub(crate) questions_asked: u32,
}

/// A chat message in the outbox.
pub(crate) struct Unsent {
    /// A random ID that identifies the message within the outbox.
    pub id: u64,
    /// The client that has typed the message, or `None` if it was typed before a restart.
    pub client: Option<u32>,
    /// When the message was typed, in milliseconds since 1970.
    pub time_ms: u64,
    pub content: Content,
    /// The message that it answers.
    pub reply: Option<MessageRef>,
    /// The message that it edits or deletes.
    pub corrects: Option<MessageRef>,
    /// The envelope of the message in `corrects`, until this message is sent.
    pub(crate) corrected_envelope: Vec<u8>,
    /// The message's message ID in the room, which an edit does not change.
    message: Option<MessageId>,
    /// The signed and encrypted message. Empty if the message is not signed yet.
    envelope: Vec<u8>,
    /// `None` if the envelope has not been put into the history since the node started.
    pub sent: Option<Sent>,
    /// The message's record in the file, cached so that a write encrypts only what has changed. Empty if
    /// outdated.
    record: Vec<u8>,
    /// Whether the message has been stored without an envelope since the node started.
    is_stored: Arc<AtomicBool>,
}

/// When and under which number a message was sent.
#[derive(Clone, Copy)]
pub(crate) struct Sent {
    pub at: Instant,
    /// The message's number in this node's sequence of messages.
    pub place: SequenceNumber,
    pub time: Timestamp,
    /// Number of complete history exchanges that have brought no receipt.
    pub(crate) misses: u32,
}

impl Outbox {
    pub(crate) fn open(path: Option<&Path>, key: &Keypair, faults: &FaultList) -> Self {
        if let Some(path) = path {
            files::remove_leftovers(path);
        }
        let (file, bytes) = StateFile::open(path, FILE_BYTES, faults);
        let (failure_sender, failure_receiver) = async_channel::bounded(1);
        let mut outbox = Outbox {
            queues: Vec::new(),
            file,
            contents: file::Contents::default(),
            failure_sender,
            failure_receiver,
            key: key.clone(),
            current: None,
            writing: None,
            disk_retry_at: None,
            questions: None,
        };
        if let Some(bytes) = bytes {
            outbox.read(&bytes);
        }
        outbox
    }

    /// Merges in the messages of the file, if it was unreadable at the start and has become readable.
    pub(crate) fn take_recovered(&mut self) {
        if let Some(bytes) = self.file.take_recovered() {
            if let Some(bytes) = bytes {
                self.read(&bytes);
            }
            self.rewrite();
        }
    }

    /// Decodes the file, and puts its messages before those in memory.
    fn read(&mut self, bytes: &[u8]) {
        let queues_in_memory = std::mem::take(&mut self.queues);
        let (messages, is_intact) = self.contents.decode(bytes, &self.key);
        for (to, unsent) in messages {
            self.queue(to).messages.push(unsent);
        }
        for queue in queues_in_memory {
            self.queue(queue.to).messages.extend(queue.messages);
        }
        if !is_intact {
            self.file.set_damaged();
        }
    }

    /// Returns the queue for a room, and creates it if necessary.
    pub(crate) fn queue(&mut self, to: Destination) -> &mut RoomQueue {
        let at = self.queues.iter().position(|queue| queue.to.allows(&to)).unwrap_or(self.queues.len());
        match self.queues.get_mut(at) {
            Some(queue) => queue.to = to,
            None => self.queues.push(RoomQueue {
                to,
                messages: Vec::new(),
                reason: None,
                reachable_since: None,
                paused_until: None,
                next_question_at: None,
                questions_asked: 0,
            }),
        }
        &mut self.queues[at]
    }

    /// Returns the queue of the message with this ID, and the message's index in that queue.
    pub(crate) fn find(&mut self, id: u64) -> Option<(&mut RoomQueue, usize)> {
        self.queues
            .iter_mut()
            .find_map(|queue| queue.messages.iter().position(|unsent| unsent.id == id).map(|at| (queue, at)))
    }

    /// Whether another message with this content fits into the outbox.
    pub(crate) fn has_space_for(&self, content: &Content) -> bool {
        let mut count = 1;
        let mut bytes = content.size();
        for unsent in self.queues.iter().flat_map(|queue| &queue.messages) {
            count += 1;
            bytes += unsent.content.size() + unsent.corrected_envelope.len();
        }
        count <= limits::MESSAGES && bytes <= MAX_TEXT_BYTES
    }

    /// Starts writing the changes, by appending to the file if possible.
    pub(crate) fn save(&mut self) {
        if !self.file.is_on_disk() {
            return;
        }
        let Some(bytes) = self.contents.encode_changes(&mut self.queues, &self.key) else {
            return self.rewrite();
        };
        let failures = self.failure_sender.clone();
        self.file.append(bytes);
        self.file.when_written(Box::new(move |failure| {
            if failure.is_some() {
                // If the channel is full, a failure is signalled already.
                let _ = failures.try_send(());
            }
        }));
    }

    /// Starts rewriting the whole file, which also erases any text that the user has withdrawn.
    pub(crate) fn rewrite(&mut self) {
        if self.file.is_on_disk() {
            self.file.write(self.contents.encode(&mut self.queues, &self.key));
        }
    }

    /// Rewrites the file if it has outdated records, or if an append has failed.
    pub(crate) fn compact(&mut self) {
        if self.failure_receiver.try_recv().is_ok() || self.contents.has_outdated {
            self.rewrite();
        }
    }

    /// Waits until everything is written. The file then has no outdated version of a message.
    pub(crate) async fn flush(&mut self) {
        self.file.flush().await;
        self.compact();
        self.file.flush().await;
    }

    /// Answers a command once its change is stored. If `needs_disk`, a failed write makes the command fail.
    pub(crate) fn answer_when_written(&self, done: RoomAnswer, needs_disk: bool, answer: RoomReply) {
        self.file.when_written(Box::new(move |failure| {
            let result = match failure {
                Some(why) if needs_disk => Err(RoomError::NotStored(why.into())),
                _ => Ok(done),
            };
            answer.send(result);
        }));
    }

    /// Marks a message as stored once the pending writes have succeeded.
    pub(crate) fn note_when_stored(&mut self, id: u64) {
        if let Some(is_stored) = self.find(id).map(|(queue, at)| queue.messages[at].is_stored.clone()) {
            self.file
                .when_written(Box::new(move |failure| is_stored.store(failure.is_none(), Ordering::Relaxed)));
        }
    }

    /// Updates [`Self::disk_retry_at`]. Returns whether the sending of the current message has to be
    /// cancelled, because the disk fails and a restart would load the message again.
    pub(crate) fn check_disk_failure(&mut self, now: Instant) -> bool {
        self.disk_retry_at =
            (!self.queues.is_empty() && self.file.is_failing()).then_some(now + limits::RETRY);
        if self.disk_retry_at.is_none() {
            return false;
        }
        let Some(id) = self.current else { return false };
        self.find(id).is_some_and(|(queue, at)| queue.messages[at].is_in_file())
    }

    /// Whether the current message may be sent in this envelope. If the envelope is not stored yet, this
    /// starts storing it.
    pub(crate) fn ensure_stored(&mut self, envelope: &[u8]) -> bool {
        if let Some((queue, at)) = self.current.and_then(|id| self.find(id))
            && queue.messages[at].envelope != envelope
        {
            queue.messages[at].set_envelope(envelope);
            self.save();
            self.writing = self.file.is_on_disk().then(|| self.file.written());
        }
        self.writing.is_none()
    }

    /// Waits until the envelope of the current message is stored, or an append has failed.
    pub(crate) async fn written(&mut self) {
        // Both futures return whether an append has failed.
        let written = async {
            match &mut self.writing {
                // `check_disk_failure` decides what a failure means for the message.
                Some(writing) => drop(writing.await),
                None => future::pending().await,
            }
            false
        };
        let has_failed = future::or(async { self.failure_receiver.recv().await.is_ok() }, written).await;
        if has_failed { self.rewrite() } else { self.writing = None }
    }

    /// Cancels the sending of the current message, if there is one. The message is signed again after a
    /// pause.
    pub(crate) fn cancel_current(&mut self, now: Instant) {
        self.writing = None;
        if let Some((queue, at)) = self.current.take().and_then(|id| self.find(id)) {
            queue.paused_until = Some(now + limits::RETRY);
            if !queue.messages[at].envelope.is_empty() {
                queue.messages[at].set_envelope(&[]);
                self.save();
            }
        }
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        self.queues
            .iter()
            .flat_map(|queue| [queue.paused_until, queue.next_question_at])
            .chain([self.disk_retry_at])
            .flatten()
            .min()
    }
}

impl Destination {
    /// Whether a message for this destination may go to `present`, the room that currently has its name.
    pub(crate) fn allows(&self, present: &Destination) -> bool {
        self.room == present.room
            && self.is_private == present.is_private
            && (self.meeting_point.is_none() || self.meeting_point == present.meeting_point)
    }
}

impl RoomQueue {
    /// Returns the message at index `at` as frontends see it.
    pub(crate) fn view(&self, at: usize) -> OutboxMessage {
        let unsent = &self.messages[at];
        OutboxMessage {
            id: unsent.id,
            room: self.to.room.clone(),
            is_private: self.to.is_private,
            content: unsent.content.clone(),
            time_ms: unsent.time_ms,
            message: unsent.message,
            reply: unsent.reply,
            corrects: unsent.corrects,
            state: OutboxState::Waiting(self.reason),
        }
    }

    /// Schedules a question for receipts shortly, if a member is reachable.
    pub(crate) fn ask_soon(&mut self, now: Instant) {
        let soon = now + limits::FIRST_QUESTION_DELAY;
        let due = self.next_question_at.map_or(soon, |due| due.min(soon));
        self.next_question_at = self.reachable_since.is_some().then_some(due);
    }

    /// Records whether a member is reachable. A member that has just appeared gets the messages that were
    /// sent earlier before any new message.
    pub(crate) fn set_reachable(&mut self, is_reachable: bool, now: Instant) {
        self.paused_until.take_if(|until| *until <= now);
        if is_reachable != self.reachable_since.is_some() {
            let awaits_receipts = is_reachable && self.messages.iter().any(|unsent| unsent.sent.is_some());
            self.reachable_since = is_reachable.then_some(now);
            self.questions_asked = 0;
            self.next_question_at = awaits_receipts.then_some(now + limits::FIRST_QUESTION_DELAY);
            self.paused_until = awaits_receipts.then_some(now + RECEIPT_WAIT);
        }
    }
}

impl Unsent {
    pub(crate) fn new(client: Option<u32>, time_ms: u64, content: Content) -> Self {
        Unsent {
            id: fastrand::u64(..),
            client,
            time_ms,
            content,
            reply: None,
            corrects: None,
            corrected_envelope: Vec::new(),
            message: None,
            envelope: Vec::new(),
            sent: None,
            record: Vec::new(),
            is_stored: Arc::default(),
        }
    }

    /// Whether the file has the message, so that a restart would load it again.
    pub(crate) fn is_in_file(&self) -> bool {
        self.client.is_none() || self.is_stored.load(Ordering::Relaxed)
    }

    /// Whether the user has deleted the message since it was signed.
    pub(crate) fn is_deleted(&self) -> bool {
        let (text, _is_action) = self.content.text();
        self.corrects.is_none() && text == DELETED_TEXT
    }

    /// Replaces the message by another version of itself.
    pub(crate) fn replace(&mut self, content: Content, envelope: &[u8]) {
        self.content = content;
        self.envelope = envelope.into();
        self.record = Vec::new();
    }

    pub(crate) fn envelope(&self) -> Option<&[u8]> {
        (!self.envelope.is_empty()).then_some(&self.envelope)
    }

    /// Sets the signed envelope. An empty envelope means that the message has to be signed again.
    pub(crate) fn set_envelope(&mut self, envelope: &[u8]) {
        self.envelope = envelope.into();
        self.sent = None;
        self.record = Vec::new();
        self.message = self.envelope().map(message_id);
    }
}
