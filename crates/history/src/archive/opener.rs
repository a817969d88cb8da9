//! Opens the database, at the start and after each failure that has closed it, and rebuilds it if it is
//! damaged. No new database is created while the disk of the old one is missing.
//!
//! The node's loop makes the first call. After that the database's thread owns the [`Opener`].
//!
//! The callback `describe` decodes a message of the files that are imported. During a rebuild, the callback
//! `identify` returns the room and the author of a stored message. Both may need the keys of private rooms.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::mpsc::{self, Receiver, RecvTimeoutError, TryRecvError},
    time::{Duration, Instant},
};

use warren_base::{
    backoff::Backoff,
    faults::FaultList,
    files::{self, mounts::Mount},
    limits::DISK_SILENCE,
    logs, on_thread,
    store::{self, MountNote},
};
use warren_model::{DiskKeep, Room, Timestamp};

use crate::{
    database::Database,
    disk, limits,
    record::{Identify, Import, Opened},
};

/// The pauses between two rebuilds of the database, each of which reads and writes all of it.
const REBUILD_PAUSES: Backoff =
    Backoff { first: Duration::from_secs(10), most: Duration::from_secs(24 * 60 * 60) };

/// The number of steps in which a node waits for its disk at the start. A pause of the whole process ends only one.
const SILENCE_STEPS: u32 = 6;

/// The settings for opening the database, and the state that lasts from one attempt to the next.
pub struct Opener {
    pub(super) dir: PathBuf,
    /// The options for how long and how much history is kept.
    pub(super) keep: DiskKeep,
    pub(super) faults: FaultList,
    /// See [`Database::set_jobs_dir`].
    pub jobs_dir: Option<PathBuf>,
    /// The file `history-disk`, which records on which mounted disk the history is.
    mount_note: MountNote,
    /// Whether a database has been opened since the node started.
    has_opened: bool,
    /// When the latest rebuild finished, and the pause before the next one.
    rebuilt_at: Instant,
    rebuild_pause: Duration,
    /// The first attempt, if the node has started without waiting for its end. Nothing else touches the disk
    /// until it has finished.
    pending_attempt: Option<Receiver<Attempt>>,
}

/// The outcome of opening the database on a thread of its own.
struct Attempt {
    /// The thread's copy of the opener.
    opener: Box<Opener>,
    /// `None` if the database needs an import or a rebuild, for which only the node's loop has the keys.
    result: Option<io::Result<(Database, Opened)>>,
}

impl Opener {
    pub fn new(dir: &Path, mount_note: Option<PathBuf>, keep: DiskKeep, faults: &FaultList) -> Self {
        Opener {
            dir: dir.into(),
            keep,
            faults: faults.clone(),
            jobs_dir: None,
            mount_note: MountNote::read(mount_note),
            has_opened: false,
            rebuilt_at: Instant::now(),
            rebuild_pause: Duration::ZERO,
            pending_attempt: None,
        }
    }

    /// Opens the database for a node that starts. Fails with `TimedOut` if the disk does not answer, so that
    /// the node can start without it. [`Self::open`] returns the database once the disk has answered.
    pub fn open_at_start(
        &mut self,
        now: Timestamp,
        describe: &mut dyn FnMut(&Room, &[u8]) -> Import,
        identify: Identify<'_>,
    ) -> io::Result<(Database, Opened)> {
        // If the system refuses a thread, the node waits for the disk itself.
        if let Ok(receiver) = self.begin_attempt(now) {
            let mut results = (0..SILENCE_STEPS).map(|_| receiver.recv_timeout(DISK_SILENCE / SILENCE_STEPS));
            let result = results.find(|result| !matches!(result, Err(RecvTimeoutError::Timeout)));
            match result.unwrap_or(Err(RecvTimeoutError::Timeout)) {
                Ok(Attempt { opener, result }) => {
                    *self = *opener;
                    if let Some(result) = result {
                        return result;
                    }
                }
                Err(RecvTimeoutError::Timeout) => {
                    self.pending_attempt = Some(receiver);
                    return Err(no_answer_error(&self.dir));
                }
                Err(RecvTimeoutError::Disconnected) => {}
            }
        }
        self.open(now, describe, Some(identify))
    }

    /// Whether the first attempt has timed out, and its result has not been collected yet.
    pub(super) fn has_pending_attempt(&self) -> bool {
        self.pending_attempt.is_some()
    }

    /// Opens the database as [`Database::open`] does, and rebuilds it if it is damaged.
    pub(super) fn open(
        &mut self,
        now: Timestamp,
        describe: &mut dyn FnMut(&Room, &[u8]) -> Import,
        identify: Option<Identify<'_>>,
    ) -> io::Result<(Database, Opened)> {
        match self.pending_attempt.as_ref().map(Receiver::try_recv) {
            Some(Err(TryRecvError::Empty)) => return Err(no_answer_error(&self.dir)),
            Some(Ok(Attempt { opener, result })) => {
                *self = *opener;
                if let Some(Ok(opened)) = result {
                    return Ok(opened);
                }
            }
            Some(Err(TryRecvError::Disconnected)) | None => self.pending_attempt = None,
        }
        match self.open_without_rebuild(now, describe) {
            Err(e) if self.needs_rebuild(&e) => {
                self.rebuild(identify)?;
                let opened = Database::open(&self.dir, self.keep, now, describe, &self.faults)?;
                self.on_opened();
                Ok(opened)
            }
            result => result,
        }
    }

    /// Starts to open the database on a thread of its own, with a copy of this opener.
    fn begin_attempt(&self, now: Timestamp) -> io::Result<Receiver<Attempt>> {
        let mut opener = Box::new(Opener {
            dir: self.dir.clone(),
            faults: self.faults.clone(),
            jobs_dir: self.jobs_dir.clone(),
            mount_note: self.mount_note.clone(),
            pending_attempt: None,
            ..*self
        });
        let (sender, receiver) = mpsc::channel();
        let attempt = move || {
            let result = opener.open_without_keys(now);
            // The node may have stopped.
            let _ = sender.send(Attempt { opener, result });
        };
        on_thread::start(Box::new(attempt), limits::DATABASE_STACK_BYTES)?;
        Ok(receiver)
    }

    /// Opens the database, unless that needs the keys of rooms. See [`Attempt::result`].
    fn open_without_keys(&mut self, now: Timestamp) -> Option<io::Result<(Database, Opened)>> {
        // Numbered files are those of 0.2 and 0.3, which need an import.
        if disk::has_numbered_files(&self.dir) {
            return None;
        }
        match self.open_without_rebuild(now, &mut |_, _| Import::Later) {
            Err(e) if self.needs_rebuild(&e) => None,
            result => Some(result),
        }
    }

    fn open_without_rebuild(
        &mut self,
        now: Timestamp,
        describe: &mut dyn FnMut(&Room, &[u8]) -> Import,
    ) -> io::Result<(Database, Opened)> {
        self.check_may_create()?;
        let path = self.dir.join("history.db");
        // The mount note shows that there was a database here before this start. One in RAM is expected to
        // vanish.
        let was_removed = !store::exists(&path) && self.mount_note.has(&self.dir) && !self.has_opened;
        if was_removed && !is_in_memory(&self.dir) {
            logs::warn!("the history '{}' was removed, so a new one begins", path.display());
            // Create an empty file for the next step to set aside as damaged. That reports the loss and
            // protects the backup. An error is ignored, since opening then fails too.
            let _ = files::write_atomically(&path, &[]);
        }
        // Set an empty database aside, unless its disk is not mounted. In that case the user has made the
        // empty file to request a new history (see `check_may_create`), and it stays.
        let is_empty_at_start = is_empty(&path) && !self.has_opened;
        if is_empty_at_start && matches!(self.mount_note.missing_disk(&self.dir), Ok(None)) {
            // If this fails, so does opening.
            let _ = store::set_aside(&path);
        }
        let is_new = !store::exists(&path);
        let opened = match Database::open(&self.dir, self.keep, now, describe, &self.faults) {
            // The attempt has created the file, but could not write to it.
            Err(e) if is_new && is_empty(&path) => {
                // If the file stays, the next attempt treats it as damaged.
                let _ = fs::remove_file(&path);
                return Err(e);
            }
            result => result?,
        };
        self.on_opened();
        Ok(opened)
    }

    fn on_opened(&mut self) {
        self.has_opened = true;
        self.mount_note.record_always(&self.dir, &self.faults);
    }

    fn needs_rebuild(&self, error: &io::Error) -> bool {
        error.kind() == io::ErrorKind::InvalidData && self.may_rebuild()
    }

    /// Whether the pause after the latest rebuild is over, and the disk has space for another one.
    pub(super) fn may_rebuild(&self) -> bool {
        self.rebuilt_at.elapsed() >= self.rebuild_pause && Database::can_rebuild(&self.dir)
    }

    pub(super) fn rebuild(&mut self, identify: Option<Identify<'_>>) -> io::Result<()> {
        let result = Database::rebuild(&self.dir, identify, &self.faults);
        self.rebuilt_at = Instant::now();
        self.rebuild_pause = REBUILD_PAUSES.after(self.rebuild_pause);
        result
    }

    /// Fails with `NotFound` if no new database may be created, because the old one may come back.
    fn check_may_create(&mut self) -> io::Result<()> {
        let path = self.dir.join("history.db");
        if store::exists(&path) {
            return Ok(());
        }
        let remedy = match self.mount_note.missing_disk(&self.dir)? {
            Some(mount_point) => {
                format!("mount its disk at '{}'", mount_point.display())
            }
            _ if self.has_opened && !store::exists(&self.dir) => "put its directory back".into(),
            _ => return Ok(()),
        };
        let why = format!(
            "the history '{}' is missing; {remedy}, or make an empty file of that name to begin a new one",
            path.display()
        );
        Err(io::Error::new(io::ErrorKind::NotFound, why))
    }
}

/// Returns the error for a history whose disk hangs.
pub(super) fn no_answer_error(dir: &Path) -> io::Error {
    let why =
        format!("the disk of the history '{}' does not answer; check the disk and its cable", dir.display());
    io::Error::new(io::ErrorKind::TimedOut, why)
}

/// Whether a directory is in RAM, and so is empty after each boot.
fn is_in_memory(dir: &Path) -> bool {
    Mount::of(dir).is_some_and(|mount| matches!(mount.kind.as_str(), "tmpfs" | "ramfs"))
}

/// Whether a database file is empty, and its write-ahead log is empty or missing. A power cut can leave a
/// file on FAT like that.
fn is_empty(path: &Path) -> bool {
    let length = |path: &Path| path.symlink_metadata().ok().map(|file| file.len());
    length(path) == Some(0) && length(&store::with_suffix(path, "-wal")).unwrap_or(0) == 0
}
