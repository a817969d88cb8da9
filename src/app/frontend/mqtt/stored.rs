//! The file in which sessions outlast a clean restart: a first line, and then the record of `broker/lasting.rs`, sealed to the
//! node's identity.
//!
//! To spare flash, it is written at the stop alone, and only if there is a session. The start empties it: after a crash it would
//! repeat what clients have acknowledged since. If the node stores before it acknowledges, the [`Journal`] has the sessions
//! meanwhile. That is beside the history, which may be on a disk that bears more writes. Sessions leave one file only when the other
//! has them, and this one counts if both do.
//!
//! While the history's disk is missing after a start, the sessions stay unread, and their clients are refused. A new session would
//! take the place of the stored one, with its subscriptions and its messages.

use std::{path::PathBuf, pin::Pin, task::Context};

use async_channel::Receiver;
use futures::StreamExt;
use libp2p::identity::Keypair;

use super::{
    broker::Broker,
    journal::{Journal, is_written},
    room::RoomLink,
};
use crate::{
    app::frontend::limits,
    base::{features, files, logs, store::StateFile},
    engine::{node, rooms::private::sealed, settings::Config},
};

const FIRST_LINE: &[u8] = b"warren mqtt sessions 1\n";

pub(crate) struct SessionFile {
    /// Until the file is read.
    path: Option<PathBuf>,
    file: StateFile,
    /// It still has the sessions of the previous run, since the journal could not take them.
    is_outdated: bool,
    pub(super) journal: Option<Journal>,
    /// The journal is only read.
    is_lazy: bool,
    pub(super) key: Keypair,
    /// Bytes of messages that it may hold.
    budget: usize,
    /// Without it, there is no journal, and large payloads are not on disk.
    history: Option<PathBuf>,
    /// Ends when the history's disk has come.
    missing_disk: Option<Pin<Box<Receiver<()>>>>,
}

impl SessionFile {
    /// In the state directory, or beside the history of a node that has none.
    pub(crate) fn new(config: &Config, key: &Keypair) -> Self {
        let name = "mqtt-sessions";
        let path = config
            .kept
            .as_ref()
            .map(|kept| kept.named(name))
            .or_else(|| Some(config.history.as_ref()?.join(name)));
        let budget = (config.keep.bytes / limits::MQTT_STORED_SHARE)
            .clamp(limits::MQTT_STORED_BYTES[0], limits::MQTT_STORED_BYTES[1]);
        SessionFile {
            path,
            file: StateFile::default(),
            is_outdated: false,
            journal: None,
            is_lazy: node::settings::rooms(config).disk.is_lazy,
            key: key.clone(),
            budget,
            history: config.history.clone(),
            missing_disk: None,
        }
    }

    /// Has the sessions wait for the history's disk, if they need the journal there.
    pub(crate) fn awaiting(self, missing_disk: Option<Receiver<()>>) -> Self {
        SessionFile { missing_disk: missing_disk.filter(|_| self.syncs()).map(Box::pin), ..self }
    }

    /// Returns whether the disk is still missing.
    pub(super) fn poll_disk(&mut self, cx: &mut Context<'_>) -> bool {
        self.missing_disk.take_if(|disk| disk.poll_next_unpin(cx).is_ready());
        self.missing_disk.is_some()
    }

    /// Whether the node syncs a message before it acknowledges it.
    pub(super) fn syncs(&self) -> bool {
        self.history.is_some() && !self.is_lazy
    }

    pub(super) fn is_on_disk(&self) -> bool {
        self.file.is_on_disk()
    }

    /// The first call restores the sessions.
    pub(super) fn load(&mut self, broker: &mut Broker, room: &mut RoomLink) {
        let Some(path) = self.path.take() else { return };
        files::remove_leftovers(&path);
        let bytes;
        (self.file, bytes) = StateFile::open(Some(&path), limits::MQTT_STORED_FILE_BYTES, &room.faults);
        if let Some(bytes) = bytes.filter(|bytes| bytes != FIRST_LINE) {
            let record = bytes.strip_prefix(FIRST_LINE).and_then(|rest| self.unseal(rest));
            match record.map(|record| broker.restore(&room.client.room, &record)) {
                Some(Ok(cursor)) => room.cursor = cursor,
                _ => self.file.set_damaged(),
            }
            self.is_outdated = true;
        }
        if self.load_journal(broker, room) {
            self.empty();
        }
    }

    /// Tells the broker when the journal has ended a write.
    pub(super) fn poll_written(&mut self, broker: &mut Broker, cx: &mut Context<'_>) {
        if self.journal.as_mut().is_some_and(|journal| journal.poll_written(broker, cx))
            && std::mem::take(&mut self.is_outdated)
        {
            self.file.write(FIRST_LINE.to_vec());
        }
    }

    /// Stores the sessions at the stop. They stay in the journal if this file cannot have all of them.
    pub(super) fn save(&mut self, broker: &mut Broker, room: &RoomLink) {
        let Some(mut journal) = self.journal.take().filter(|_| broker.commits.is_on) else {
            return self.write(broker, room);
        };
        let is_journaled =
            (broker.commits.has_sessions() || broker.has_changes()) && journal.write_now(broker, room);
        if is_journaled {
            self.empty();
        }
        if !is_journaled || broker.outbox.is_empty() && broker.queued_bytes() <= self.budget {
            self.write(broker, room);
            if is_written(&self.file) {
                journal.clear();
            }
        }
    }

    /// Returns `false` if the journal is to have the sessions, and has not.
    fn load_journal(&mut self, broker: &mut Broker, room: &mut RoomLink) -> bool {
        let Some(dir) = &self.history else { return true };
        let (journal, commits) = Journal::open(&dir.join("mqtt-journal"), &self.key, &room.faults);
        let journal = self.journal.insert(journal);
        if room.cursor.is_none() {
            broker.lacks_own = journal.was_damaged;
            match broker.recover(&room.client.room, &commits) {
                Ok(cursor) => room.cursor = cursor,
                Err(_) => journal.file.set_damaged(),
            }
        }
        drop(commits);
        broker.commits.is_on = !self.is_lazy && journal.file.is_on_disk();
        if broker.commits.is_on && room.cursor.is_some() {
            return journal.write_now(broker, room);
        }
        journal.clear();
        true
    }

    fn empty(&mut self) {
        if std::mem::take(&mut self.is_outdated) {
            self.file.write_now(FIRST_LINE.to_vec());
        }
    }

    fn write(&self, broker: &mut Broker, room: &RoomLink) {
        if self.is_on_disk()
            && let Some(cursor) = &room.cursor
            && let Some(record) = broker.sessions_record(&room.client.room, cursor, self.budget)
            && let Some(sealed) = self.seal(&record)
        {
            self.file.write_now([FIRST_LINE, &sealed].concat());
            if let (None, count @ 1..) = (&self.history, broker.queued_references()) {
                logs::warn!(
                    "MQTT: {count} queued large payloads are lost unless another member has them; give --history"
                );
            }
        }
    }

    /// A build without private rooms does not encrypt the file, as it does not encrypt the history.
    fn seal(&self, record: &[u8]) -> Option<Vec<u8>> {
        match features::PRIVATE.is_built {
            true => sealed::seal(&self.key, &sealed::public_key(&self.key)?, record),
            false => Some(record.to_vec()),
        }
    }

    fn unseal(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        if features::PRIVATE.is_built { sealed::open(&self.key, bytes) } else { Some(bytes.to_vec()) }
    }
}
