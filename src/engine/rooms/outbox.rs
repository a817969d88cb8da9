//! The chat lines of this node that no other member has yet. `service/sending/dispatch.rs` sends them, and
//! `service/sending/receipts.rs` finds out when they have arrived.
//!
//! A line is signed only when a member is there. So it has the room's latest key, which a device that was removed meanwhile
//! lacks, and it is never too old for a history. Its envelope is stored before it leaves. After a crash the same envelope
//! goes out again, and a member that has it already drops the copy.

mod file;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
pub(super) mod limits;

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Instant,
};

use async_channel::{Receiver, Sender};
use libp2p::identity::Keypair;
use smol::future;

use crate::{
    base::{
        faults::FaultList,
        files,
        model::{
            Content, MessageId, Room, Timestamp,
            cursor::Place,
            links::{DELETED_TEXT, LineRef},
        },
        rate_limit::Bucket,
        store::{StateFile, Written},
    },
    engine::api::{Answer, LineState, OutboxLine, Refusal, reply},
    net::gossip::message_id,
};

pub(super) struct Outbox {
    pub(super) trays: Vec<Tray>,
    pub(super) file: StateFile,
    contents: file::Contents,
    /// Tells that an append has failed, so that the whole file has to be written.
    failures: (Sender<()>, Receiver<()>),
    /// The file is encrypted to this identity.
    key: Keypair,
    /// The line that the publisher has.
    pub(super) current: Option<u64>,
    /// Tells when the envelope of that line is stored.
    pub(super) writing: Option<Written>,
    /// When to look at a failing disk again. Until it works, unsigned lines that the file has stay: a restart would repeat them.
    pub(super) held: Option<Instant>,
    /// For [`limits::QUESTIONS`].
    pub(super) questions: Option<Bucket>,
}

/// The room for which a line was typed. Its name alone may come to mean another room.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Destination {
    pub(super) room: Room,
    pub(super) is_private: bool,
    /// Identifies a private room, unless the node had lost all of it but its name.
    pub(super) meeting_point: Option<Room>,
}

/// The lines for one room.
pub(super) struct Tray {
    pub(super) to: Destination,
    /// The oldest first.
    pub(super) lines: Vec<Line>,
    /// Why they wait, as frontends were last told.
    pub(super) reason: Option<&'static str>,
    /// Since when a member has been there.
    pub(super) contact: Option<Instant>,
    /// No line is signed before then.
    pub(super) pause: Option<Instant>,
    /// When to ask a neighbour which lines it has.
    pub(super) question: Option<Instant>,
    /// Questions since the latest receipt.
    pub(super) asked: u32,
}

pub(super) struct Line {
    pub(super) id: u64,
    /// The client that has typed it, unless that was before a restart.
    pub(super) client: Option<u32>,
    pub(super) time_ms: u64,
    pub(super) content: Content,
    /// The line that it answers.
    pub(super) reply: Option<LineRef>,
    /// The line that it edits or deletes.
    pub(super) corrects: Option<LineRef>,
    /// The envelope of that line, until this one has left.
    pub(super) corrected: Vec<u8>,
    /// Its ID in the room, which an edit does not change.
    message: Option<MessageId>,
    /// Signed and encrypted. Empty: the line is not signed yet.
    envelope: Vec<u8>,
    /// `None`: this run has not put the envelope into the history yet.
    pub(super) sent: Option<Sent>,
    /// Its part of the file, so that a write encrypts only what has changed. Empty: that is outdated.
    record: Vec<u8>,
    /// This run has stored it without an envelope.
    is_stored: Arc<AtomicBool>,
}

#[derive(Clone, Copy)]
pub(super) struct Sent {
    pub(super) at: Instant,
    pub(super) place: Place,
    pub(super) time: Timestamp,
    /// Complete exchanges that have brought no receipt.
    pub(super) misses: u32,
}

impl Outbox {
    pub(super) fn open(path: Option<&Path>, key: &Keypair, faults: &FaultList) -> Self {
        path.into_iter().for_each(files::remove_leftovers);
        let (file, bytes) = StateFile::open(path, limits::FILE_BYTES, faults);
        let mut outbox = Outbox {
            trays: Vec::new(),
            file,
            contents: file::Contents::default(),
            failures: async_channel::bounded(1),
            key: key.clone(),
            current: None,
            writing: None,
            held: None,
            questions: None,
        };
        bytes.into_iter().for_each(|bytes| outbox.read(&bytes));
        outbox
    }

    /// Takes the lines of a file that could not be read at the start.
    pub(super) fn take_returned(&mut self) {
        if let Some(bytes) = self.file.take_returned() {
            bytes.into_iter().for_each(|bytes| self.read(&bytes));
            self.rewrite();
        }
    }

    /// Puts the lines of the file before those in memory.
    fn read(&mut self, bytes: &[u8]) {
        let recent = std::mem::take(&mut self.trays);
        let (lines, is_whole) = self.contents.decode(bytes, &self.key);
        lines.into_iter().for_each(|(to, line)| self.tray(to).lines.push(line));
        recent.into_iter().for_each(|tray| self.tray(tray.to).lines.extend(tray.lines));
        if !is_whole {
            self.file.set_damaged();
        }
    }

    /// The tray for a room, which may be new.
    pub(super) fn tray(&mut self, to: Destination) -> &mut Tray {
        let at = self.trays.iter().position(|tray| tray.to.allows(&to)).unwrap_or(self.trays.len());
        match self.trays.get_mut(at) {
            Some(tray) => tray.to = to,
            None => self.trays.push(Tray {
                to,
                lines: Vec::new(),
                reason: None,
                contact: None,
                pause: None,
                question: None,
                asked: 0,
            }),
        }
        &mut self.trays[at]
    }

    /// The tray of a line, and its position there.
    pub(super) fn find(&mut self, id: u64) -> Option<(&mut Tray, usize)> {
        self.trays
            .iter_mut()
            .find_map(|tray| tray.lines.iter().position(|line| line.id == id).map(|at| (tray, at)))
    }

    pub(super) fn has_room(&self, content: &Content) -> bool {
        let mut count = 1;
        let mut bytes = content.size();
        for line in self.trays.iter().flat_map(|tray| &tray.lines) {
            count = count + 1;
            bytes = bytes + line.content.size() + line.corrected.len();
        }
        count <= limits::LINES && bytes <= limits::BYTES
    }

    /// Begins to write what has changed.
    pub(super) fn save(&mut self) {
        if !self.file.is_on_disk() {
            return;
        }
        let Some(bytes) = self.contents.encode_changes(&mut self.trays, &self.key) else {
            return self.rewrite();
        };
        let failures = self.failures.0.clone();
        self.file.append(bytes);
        self.file.when_written(Box::new(move |failure| {
            if failure.is_some() {
                // A full channel has the same news.
                let _ = failures.try_send(());
            }
        }));
    }

    /// Begins to write the whole file, so that no text stays there that the user has taken back.
    pub(super) fn rewrite(&mut self) {
        if self.file.is_on_disk() {
            self.file.write(self.contents.encode(&mut self.trays, &self.key));
        }
    }

    /// The same if the file has outdated records, or lacks an append.
    pub(super) fn compact(&mut self) {
        if self.failures.1.try_recv().is_ok() || self.contents.has_outdated {
            self.rewrite();
        }
    }

    /// Waits until all is written. The file then has each line once, as 0.4 expects.
    pub(super) async fn flush(&mut self) {
        self.file.flush().await;
        self.compact();
        self.file.flush().await;
    }

    /// Answers a command when its change is stored. `needs_disk`: the command fails if the write does.
    pub(super) fn answer_when_written(
        &self,
        done: Answer,
        needs_disk: bool,
        answer: Sender<Result<Answer, Refusal>>,
    ) {
        self.file.when_written(Box::new(move |failure| {
            let failure = failure.filter(|_| needs_disk);
            reply(&answer, failure.map_or(Ok(done), |why| Err(Refusal::NotStored(why.into()))));
        }));
    }

    /// Marks a line when the writes so far have succeeded.
    pub(super) fn note_when_stored(&mut self, id: u64) {
        if let Some(is_stored) = self.find(id).map(|(tray, at)| tray.lines[at].is_stored.clone()) {
            self.file
                .when_written(Box::new(move |failure| is_stored.store(failure.is_none(), Ordering::Relaxed)));
        }
    }

    /// Updates [`Self::held`]. Returns whether the current line has to be taken back.
    pub(super) fn review_disk(&mut self, now: Instant) -> bool {
        self.held = (!self.trays.is_empty() && self.file.is_failing()).then_some(now + limits::RETRY);
        let current = self.current.filter(|_| self.held.is_some());
        current.and_then(|id| self.find(id)).is_some_and(|(tray, at)| tray.lines[at].is_in_file())
    }

    /// Whether the current line may leave in this envelope. If that is not stored yet, this begins to store it.
    pub(super) fn has_stored(&mut self, envelope: &[u8]) -> bool {
        if let Some((tray, at)) = self.current.and_then(|id| self.find(id))
            && tray.lines[at].envelope != envelope
        {
            tray.lines[at].set_envelope(envelope);
            self.save();
            self.writing = self.file.is_on_disk().then(|| self.file.written());
        }
        self.writing.is_none()
    }

    /// Waits until the envelope of the current line is stored, or an append has failed.
    pub(super) async fn written(&mut self) {
        let written = async {
            match &mut self.writing {
                // `review_disk` decides what a failure means for the line.
                Some(writing) => drop(writing.await),
                None => future::pending().await,
            }
            false
        };
        let has_failed = future::or(async { self.failures.1.recv().await.is_ok() }, written).await;
        if has_failed { self.rewrite() } else { self.writing = None }
    }

    /// The current line, if there is one, has not left. It is signed again after a pause.
    pub(super) fn take_back(&mut self, now: Instant) {
        self.writing = None;
        if let Some((tray, at)) = self.current.take().and_then(|id| self.find(id)) {
            tray.pause = Some(now + limits::RETRY);
            if !tray.lines[at].envelope.is_empty() {
                tray.lines[at].set_envelope(&[]);
                self.save();
            }
        }
    }

    pub(super) fn next_timeout(&self) -> Option<Instant> {
        self.trays.iter().flat_map(|tray| [tray.pause, tray.question]).chain([self.held]).flatten().min()
    }
}

impl Destination {
    /// Whether a line for this room may go to the room that has its name at present.
    pub(super) fn allows(&self, present: &Destination) -> bool {
        self.room == present.room
            && self.is_private == present.is_private
            && (self.meeting_point.is_none() || self.meeting_point == present.meeting_point)
    }
}

impl Tray {
    /// A line as frontends see it.
    pub(super) fn view(&self, at: usize) -> OutboxLine {
        let line = &self.lines[at];
        OutboxLine {
            id: line.id,
            room: self.to.room.clone(),
            is_private: self.to.is_private,
            content: line.content.clone(),
            time_ms: line.time_ms,
            message: line.message,
            reply: line.reply,
            corrects: line.corrects,
            state: LineState::Waiting(self.reason),
        }
    }

    pub(super) fn ask_soon(&mut self, now: Instant) {
        let soon = now + limits::FIRST_QUESTION;
        self.question = self.contact.map(|_| self.question.map_or(soon, |due| due.min(soon)));
    }

    /// Notes whether a member is there. One that has just come gets the lines of an earlier contact before any new one.
    pub(super) fn set_contact(&mut self, has_contact: bool, now: Instant) {
        self.pause.take_if(|until| *until <= now);
        if has_contact != self.contact.is_some() {
            let is_behind = has_contact && self.lines.iter().any(|line| line.sent.is_some());
            self.contact = has_contact.then_some(now);
            self.asked = 0;
            self.question = is_behind.then_some(now + limits::FIRST_QUESTION);
            self.pause = is_behind.then_some(now + limits::ORDER_PATIENCE);
        }
    }
}

impl Line {
    pub(super) fn new(client: Option<u32>, time_ms: u64, content: Content) -> Self {
        let [corrected, envelope, record] = Default::default();
        let id = fastrand::u64(..);
        let message = None;
        let sent = None;
        Line {
            id,
            client,
            time_ms,
            content,
            reply: None,
            corrects: None,
            corrected,
            message,
            envelope,
            sent,
            record,
            is_stored: Arc::default(),
        }
    }

    pub(super) fn is_in_file(&self) -> bool {
        self.client.is_none() || self.is_stored.load(Ordering::Relaxed)
    }

    /// Whether it makes sense as a new line, if its envelope reaches nobody.
    pub(super) fn can_be_repeated(&self) -> bool {
        self.corrects.is_none() && self.content.text().0 != DELETED_TEXT
    }

    /// Takes another version of the same line.
    pub(super) fn replace(&mut self, content: Content, envelope: &[u8]) {
        self.content = content;
        self.envelope = envelope.into();
        self.record = Vec::new();
    }

    pub(super) fn envelope(&self) -> Option<&[u8]> {
        (!self.envelope.is_empty()).then_some(&self.envelope)
    }

    /// With an empty one, the line is to be signed again.
    pub(super) fn set_envelope(&mut self, envelope: &[u8]) {
        self.envelope = envelope.into();
        self.sent = None;
        self.record = Vec::new();
        self.message = self.envelope().map(message_id);
    }
}
