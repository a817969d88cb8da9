//! The journal: the file in which sessions survive a crash.
//!
//! It consists of commits, each of which has the changes of the MQTT sessions since the previous one, and the
//! broker's cursor. `broker/commits.rs` encodes a commit, and it is stored in an encrypted frame. A thread
//! appends and syncs one commit at a time, and all changes during that write share the next commit. When the
//! file has grown too large, it is rewritten.

pub(crate) mod frames;

use std::{
    path::Path,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use libp2p::identity::Keypair;
use warren_base::{
    backoff::Backoff,
    faults::FaultList,
    files, random,
    store::{StateFile, Written},
};

use self::frames::{FIRST_LINE, Frames};
use crate::{Uptime, broker::Broker, limits, room::RoomLink};

/// Size at which the journal is rewritten. If twice the size of the latest rewrite is more, that applies.
const MQTT_JOURNAL_BYTES: usize = 1024 * 1024;

/// How long a change of a session waits for further changes if no acknowledgement depends on it. After a
/// crash, QoS 1 messages that a client acknowledged within this time are sent again.
const COMMIT_DELAY: Duration = Duration::from_millis(250);

/// Delay of a commit if only the cursor has moved. Such a commit merely saves some reading at the next start.
const CURSOR_COMMIT_DELAY: Duration = Duration::from_secs(10);

/// The delays between commits while writes fail.
const RETRY_DELAYS: Backoff = Backoff { first: limits::MQTT_RETRY, most: limits::MQTT_STORE_FAILURE_TIMEOUT };

pub struct Journal {
    pub file: StateFile,
    /// Whether the file was found damaged when it was opened.
    pub(crate) was_damaged: bool,
    key: Keypair,
    /// The encryption state of the file, or `None` if the next commit rewrites the file.
    frames: Option<Frames>,
    /// The size in bytes beyond which the file is rewritten.
    max_bytes: usize,
    /// Whether the file has no commit.
    is_empty: bool,
    /// Receives the result of the commit that is being written.
    pending_write: Option<Written>,
    /// When the next commit is made, unless something requests it earlier.
    pub due: Option<Uptime>,
    /// The current delay between failing commits, or zero after a success.
    retry_delay: Duration,
}

impl Journal {
    /// Opens the journal, and returns it with the commits that it has.
    pub fn open(path: &Path, key: &Keypair, faults: &FaultList) -> (Self, Vec<Vec<u8>>) {
        files::remove_leftovers(path);
        let (mut file, bytes) = StateFile::open(Some(path), 3 * limits::MQTT_STORED_FILE_BYTES, faults);
        // The journal is beside the room's history, whose disk may be mounted only later. At its first start,
        // the node cannot know that such a disk is still to come. So allow writes to a disk that is later
        // mounted over the directory.
        file.follow_later_mounts();
        let (commits, is_damaged) = frames::read(key, bytes.as_deref().unwrap_or(FIRST_LINE));
        if is_damaged {
            file.set_damaged();
        }
        let key = key.clone();
        let is_empty = commits.is_empty() && !is_damaged;
        let retry_delay = Duration::ZERO;
        (
            Journal {
                file,
                was_damaged: is_damaged,
                key,
                frames: None,
                max_bytes: 0,
                is_empty,
                pending_write: None,
                due: None,
                retry_delay,
            },
            commits,
        )
    }

    /// Notifies the broker if the pending write has finished. Returns whether that write has stored a commit.
    pub(crate) fn poll_written(&mut self, broker: &mut Broker, cx: &mut Context<'_>) -> bool {
        let Some(Poll::Ready(result)) = self.pending_write.as_mut().map(|write| Pin::new(write).poll(cx))
        else {
            return false;
        };
        self.pending_write = None;
        let is_stored = matches!(result, Ok(Ok(())));
        self.on_written(is_stored, broker);
        is_stored
    }

    /// Begins to write a commit, if one is due.
    pub(crate) fn commit_if_due(&mut self, broker: &mut Broker, room: &mut RoomLink) {
        if !broker.commits.is_enabled || self.pending_write.is_some() || room.cursor.is_none() {
            return;
        }
        let delay = if !self.retry_delay.is_zero() {
            self.retry_delay
        } else if broker.commits.is_requested() {
            Duration::ZERO
        } else if broker.has_changes() {
            COMMIT_DELAY
        } else if room.has_cursor_advanced && broker.commits.has_sessions() {
            CURSOR_COMMIT_DELAY
        } else {
            self.due = None;
            return;
        };
        self.due = Uptime::earliest(self.due, Some(broker.now.after(delay)));
        if self.due.take_if(|due| *due <= broker.now).is_some() {
            room.has_cursor_advanced = false;
            match self.start_commit(broker, room) {
                Some(()) => self.pending_write = Some(self.file.written()),
                None => self.on_written(false, broker),
            }
            // Nonzero `turn_work` makes the server run another turn, in which the broker sees the new state.
            broker.turn_work += 1;
        }
    }

    /// Rewrites the file with all sessions, and blocks until that has finished. Returns whether the sessions
    /// are stored.
    pub fn write_now(&mut self, broker: &mut Broker, room: &RoomLink) -> bool {
        self.frames = None;
        self.pending_write = None;
        let is_stored = self.start_commit(broker, room).is_some() && wait_until_written(&self.file);
        self.on_written(is_stored, broker);
        is_stored
    }

    /// Empties the file, and blocks until that has finished.
    pub fn clear(&mut self) {
        self.frames = None;
        if !self.is_empty {
            self.is_empty = true;
            self.file.write_now(FIRST_LINE.to_vec());
        }
    }

    /// Encodes and encrypts the next commit, and starts writing it. Returns `None` if no write was started.
    fn start_commit(&mut self, broker: &mut Broker, room: &RoomLink) -> Option<()> {
        let frames = self.frames.take().filter(|frames| frames.bytes <= self.max_bytes);
        let mut frames = frames.or_else(|| Frames::new(&self.key, random::bytes().ok()?))?;
        // New `Frames` begin a new file. Its first commit has all sessions, and replaces the old file.
        let is_first = frames.bytes == 0;
        let bytes = frames.seal(broker.commit(&room.client.room, room.cursor.as_ref()?, is_first))?;
        if is_first {
            self.max_bytes = MQTT_JOURNAL_BYTES.max(2 * bytes.len());
            self.file.write(bytes);
        } else {
            self.file.append(bytes);
        }
        self.frames = Some(frames);
        self.is_empty = false;
        Some(())
    }

    fn on_written(&mut self, is_stored: bool, broker: &mut Broker) {
        // After a failure, the end of the file is unknown, so the next commit rewrites the file.
        if !is_stored {
            self.frames = None;
        }
        self.retry_delay = if is_stored { Duration::ZERO } else { RETRY_DELAYS.after(self.retry_delay) };
        broker.commits.on_written(is_stored);
        broker.turn_work += 1;
    }
}

/// Blocks until all writes to a file have finished. Returns whether the latest write succeeded.
pub(crate) fn wait_until_written(file: &StateFile) -> bool {
    matches!(smol::future::block_on(file.written()), Ok(Ok(())))
}
