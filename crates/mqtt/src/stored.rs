//! Loads the MQTT sessions at the start, and stores them at the stop. Two files can hold them.
//!
//! The session file carries sessions over a clean restart. It has a first line, and then the record of
//! `broker/lasting.rs`, encrypted for the node's identity. To spare flash, it is written only at the stop,
//! and only if there is a session. It is emptied at the start, because after a crash it would repeat messages
//! that clients have acknowledged since.
//!
//! The [`Journal`] holds the sessions while the node runs, if the node stores messages before it acknowledges
//! them. It is beside the history, which may be on a disk that tolerates more writes. Sessions are removed
//! from one file only when the other has them. If both have sessions, the session file wins.
//!
//! Persistent clients are refused while a file cannot be read, or while the history's disk is missing or
//! unresponsive after a start. A new session would replace the stored one, with its subscriptions and its
//! messages.

use std::{
    path::{Path, PathBuf},
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use async_channel::Receiver;
use libp2p::identity::Keypair;
use warren_base::{
    errands,
    faults::FaultList,
    files,
    limits::DISK_SILENCE,
    logs, on_thread,
    store::{self, StateFile},
};
use warren_engine::{backup, node, settings::Config};
use warren_model::features;
use warren_private::sealed;

use crate::{
    broker::{Broker, HistoryKind},
    journal::{Journal, frames, wait_until_written},
    limits,
    room::RoomLink,
};

/// Interval between checks of whether a session file has become readable. A check does not touch the disk.
const UNREADABLE_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The messages of stored sessions may use a quarter of `--keep-bytes`, clamped to the range
/// [`limits::MQTT_STORED_BYTES`]. On a router that is 1 MB of flash.
const STORED_BUDGET_DIVISOR: usize = 4;

/// Identifies the session file and the version of its format.
const FIRST_LINE: &[u8] = b"warren mqtt sessions 1\n";

/// The session file and the journal of one server.
pub struct SessionFile {
    /// The path of the session file, or `None` if the node has no place for it.
    path: Option<PathBuf>,
    /// Whether loading has begun: the sessions are restored, or `background_read` is reading them.
    has_begun_loading: bool,
    /// The session file.
    file: StateFile,
    /// Whether the session file still has the sessions from before the start, because the journal has not
    /// stored them yet.
    has_old_sessions: bool,
    pub journal: Option<Journal>,
    /// `--sync lazy`: the journal is read at the start, but gets no commits.
    is_lazy: bool,
    pub key: Keypair,
    /// Maximum bytes of queued messages in the session file.
    budget: usize,
    /// The history's directory. Without it, there is no journal, and large payloads are not on disk.
    history_dir: Option<PathBuf>,
    /// Whether the node keeps messages at all.
    keeps_messages: bool,
    /// Whether the journal is not read, because the history's disk is missing or unresponsive and the
    /// sessions can do without it.
    skips_journal: bool,
    /// Reads the files on a thread, once the history's disk has appeared or an unreadable file has become
    /// readable.
    background_read: Option<Pin<Box<dyn Future<Output = Files> + Send + Sync>>>,
}

/// The two opened files, each with its contents.
pub struct Files {
    /// The session file, and its bytes if it has any.
    sessions: (StateFile, Option<Vec<u8>>),
    /// The journal and its commits.
    journal: Option<(Journal, Vec<Vec<u8>>)>,
}

impl Files {
    /// Returns a file that may have sessions, but could not be read. The journal counts only if
    /// `has_journal`.
    fn unreadable(&self, has_journal: bool) -> Option<&StateFile> {
        if has_journal
            && let Some((journal, _)) = &self.journal
            && journal.file.is_unreadable()
        {
            return Some(&journal.file);
        }
        let (file, _) = &self.sessions;
        file.is_unreadable().then_some(file)
    }
}

impl SessionFile {
    /// Places the session file in the state directory, or beside the history if the node has no state
    /// directory. Nothing is read yet.
    pub fn new(config: &Config, key: &Keypair) -> Self {
        let name = "mqtt-sessions";
        let path = config
            .kept
            .as_ref()
            .map(|kept| kept.named(name))
            .or_else(|| Some(config.history.as_ref()?.join(name)));
        let [min_budget, max_budget] = limits::MQTT_STORED_BYTES;
        let budget = (config.keep.bytes / STORED_BUDGET_DIVISOR).clamp(min_budget, max_budget);
        SessionFile {
            path,
            file: StateFile::default(),
            has_old_sessions: false,
            journal: None,
            is_lazy: node::settings::disk(config).is_lazy,
            key: key.clone(),
            budget,
            history_dir: config.history.clone(),
            keeps_messages: config.keep.bytes > 0 && !config.keep.age.is_zero(),
            skips_journal: false,
            background_read: None,
            has_begun_loading: false,
        }
    }

    /// Delays loading until the history's disk appears, if the sessions need a file there. `missing_disk` is
    /// a channel that closes then, or `None` if the disk is not missing.
    pub fn waiting_for_disk(mut self, missing_disk: Option<Receiver<()>>, faults: &FaultList) -> Self {
        if missing_disk.is_none() {
            return self;
        }
        let is_beside_history = self.path.as_deref().and_then(Path::parent) == self.history_dir.as_deref();
        if self.syncs() || is_beside_history {
            self.read_in_background(missing_disk, faults);
        } else {
            self.skips_journal = true;
        }
        self
    }

    /// Whether a node with this key can decrypt a session file with these bytes.
    pub fn is_intact(key: &Keypair, bytes: &[u8]) -> bool {
        bytes == FIRST_LINE || unseal(key, bytes).is_some()
    }

    /// Whether a node with this key can read a journal with these bytes without finding damage.
    pub fn is_journal_intact(key: &Keypair, bytes: &[u8]) -> bool {
        let (_commits, is_damaged) = frames::read(key, bytes);
        !is_damaged
    }

    /// Returns a closure that reads both files, and blocks while it does.
    fn reader(&self, faults: &FaultList) -> impl FnOnce() -> Files + Clone + use<> {
        let path = self.path.clone();
        let history_dir = if self.skips_journal { None } else { self.history_dir.clone() };
        let key = self.key.clone();
        let faults = faults.clone();
        move || {
            if let Some(path) = &path {
                files::remove_leftovers(path);
            }
            Files {
                sessions: StateFile::open(path.as_deref(), limits::MQTT_STORED_FILE_BYTES, &faults),
                journal: history_dir.map(|dir| Journal::open(&dir.join("mqtt-journal"), &key, &faults)),
            }
        }
    }

    /// Begins to read the files in the background, and retries until they are readable.
    fn read_in_background(&mut self, missing_disk: Option<Receiver<()>>, faults: &FaultList) {
        let read = self.reader(faults);
        let syncs = self.syncs();
        self.has_begun_loading = true;
        self.journal = None;
        self.background_read = Some(Box::pin(async move {
            if let Some(disk) = missing_disk {
                // Nothing is sent on the channel: it closes when the disk appears.
                let _ = disk.recv().await;
            }
            loop {
                let files = on_thread::run(read.clone()).await.unwrap_or_else(|_| read.clone()());
                let Some(file) = files.unreadable(syncs) else { return files };
                while file.take_recovered().is_none() {
                    async_io::Timer::after(UNREADABLE_CHECK_INTERVAL).await;
                }
            }
        }));
    }

    /// Whether sessions may be in files that are not read yet.
    pub(crate) fn is_waiting(&self) -> bool {
        self.background_read.is_some()
    }

    /// Returns the files once the background read has finished. The caller passes them to [`Self::restore`].
    pub(crate) fn poll_background_read(&mut self, cx: &mut Context<'_>) -> Option<Files> {
        let Poll::Ready(files) = self.background_read.as_mut()?.as_mut().poll(cx) else { return None };
        self.background_read = None;
        Some(files)
    }

    /// Whether the node syncs a message before it acknowledges it.
    pub(crate) fn syncs(&self) -> bool {
        self.history_dir.is_some() && !self.is_lazy
    }

    pub(crate) fn history_kind(&self) -> HistoryKind {
        match self.history_dir {
            _ if !self.keeps_messages => HistoryKind::Off,
            None => HistoryKind::Memory,
            Some(_) => HistoryKind::Disk { stored_bytes: self.budget },
        }
    }

    pub fn is_on_disk(&self) -> bool {
        self.file.is_on_disk()
    }

    /// Restores the sessions on the first call, unless they are being read in the background. Falls back to
    /// the background read if the disk does not respond in time, or a file is unreadable.
    pub fn load(&mut self, broker: &mut Broker, room: &mut RoomLink) {
        if std::mem::replace(&mut self.has_begun_loading, true) || self.path.is_none() {
            return;
        }
        // This reads on a thread, and returns `None` if the disk stays silent for too long.
        let files = errands::within(DISK_SILENCE, self.reader(&room.faults));
        let Some(files) = files.filter(|files| files.unreadable(self.syncs()).is_none()) else {
            return self.read_in_background(None, &room.faults);
        };
        self.restore(files, broker, room);
        if let Some(journal) = &mut self.journal {
            // Move the sessions to the journal, unless it gets no commits or none were restored. Both files
            // include the cursor, so `room.cursor` is set once sessions were restored.
            if !broker.commits.is_enabled || room.cursor.is_none() {
                journal.clear();
            } else if !journal.write_now(broker, room) {
                return;
            }
        }
        self.clear_session_file();
    }

    /// Restores the sessions into a new broker. They stay in the files until the journal's next commit.
    pub fn restore(&mut self, files: Files, broker: &mut Broker, room: &mut RoomLink) {
        let (file, bytes) = files.sessions;
        self.file = file;
        if let Some(bytes) = bytes.filter(|bytes| bytes != FIRST_LINE) {
            let record = unseal(&self.key, &bytes);
            match record.map(|record| broker.restore(&room.client.room, &record)) {
                Some(Ok(cursor)) => room.cursor = cursor,
                _ => self.file.set_damaged(),
            }
            self.has_old_sessions = true;
        }
        if let Some((journal, commits)) = files.journal {
            self.restore_journal(journal, &commits, broker, room);
        }
        // From now on, each session carries the mark itself.
        if let Some(mark) = self.path.as_ref().map(|path| path.with_file_name(backup::MQTT_MARK))
            && store::exists(&mark)
        {
            broker.on_backup_restored();
            // If the mark stays, the clients are only told again after the next start.
            let _ = std::fs::remove_file(mark);
        }
    }

    /// Notifies the broker when a write to the journal has finished. Empties the session file once it is no
    /// longer needed.
    pub(crate) fn poll_written(&mut self, broker: &mut Broker, cx: &mut Context<'_>) {
        let is_journaled = self.journal.as_mut().is_some_and(|journal| journal.poll_written(broker, cx));
        if (is_journaled || !broker.commits.is_enabled) && std::mem::take(&mut self.has_old_sessions) {
            self.file.write(FIRST_LINE.to_vec());
        }
    }

    /// Stores the sessions at the stop. They stay in the journal if the session file cannot hold all of them.
    pub fn save(&mut self, broker: &mut Broker, room: &RoomLink) {
        if !broker.commits.is_enabled {
            self.journal = None;
        }
        let Some(mut journal) = self.journal.take() else {
            return self.write_session_file(broker, room);
        };
        let is_journaled =
            (broker.commits.has_sessions() || broker.has_changes()) && journal.write_now(broker, room);
        if is_journaled {
            self.clear_session_file();
        }
        // The session file has no place for unsent envelopes, and only a budget for queued messages.
        let fits_session_file = broker.outbox.is_empty() && broker.queued_bytes() <= self.budget;
        if !is_journaled || fits_session_file {
            self.write_session_file(broker, room);
            if wait_until_written(&self.file) {
                journal.clear();
            }
        }
    }

    /// Adopts the journal, and restores its sessions unless the session file had some.
    fn restore_journal(
        &mut self,
        journal: Journal,
        commits: &[Vec<u8>],
        broker: &mut Broker,
        room: &mut RoomLink,
    ) {
        let journal = self.journal.insert(journal);
        // The cursor is set already if sessions were restored from the session file.
        if room.cursor.is_none() {
            // The lost end of a damaged journal may have had messages of this node's own clients.
            broker.may_lack_own_messages = journal.was_damaged;
            match broker.recover(&room.client.room, commits) {
                Ok(cursor) => room.cursor = cursor,
                Err(_) => journal.file.set_damaged(),
            }
        }

        broker.commits.is_enabled = !self.is_lazy && journal.file.is_on_disk();
    }

    /// Empties the session file if it still has the sessions from before the start.
    fn clear_session_file(&mut self) {
        if std::mem::take(&mut self.has_old_sessions) {
            self.file.write_now(FIRST_LINE.to_vec());
        }
    }

    /// Writes the session file, if there are sessions.
    fn write_session_file(&self, broker: &mut Broker, room: &RoomLink) {
        if self.is_on_disk()
            && let Some(cursor) = &room.cursor
            && let Some(record) = broker.sessions_record(&room.client.room, cursor, self.budget)
            && let Some(sealed) = self.seal(&record)
        {
            self.file.write_now([FIRST_LINE, &sealed].concat());
            let count = broker.queued_large_payloads();
            if self.history_dir.is_none() && count > 0 {
                logs::warn!(
                    "MQTT: {count} queued large payloads are lost unless another member has them; give --history"
                );
            }
        }
    }

    /// Encrypts a record. A build without private rooms does not encrypt the file, as it does not encrypt the
    /// history.
    fn seal(&self, record: &[u8]) -> Option<Vec<u8>> {
        if features::PRIVATE.is_built {
            sealed::seal(&self.key, &sealed::public_key(&self.key)?, record)
        } else {
            Some(record.to_vec())
        }
    }
}

/// Returns the decrypted record of a session file.
fn unseal(key: &Keypair, file: &[u8]) -> Option<Vec<u8>> {
    let bytes = file.strip_prefix(FIRST_LINE)?;
    if features::PRIVATE.is_built { sealed::open(key, bytes) } else { Some(bytes.to_vec()) }
}
