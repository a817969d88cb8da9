//! The writer of the history files of 0.2 and 0.3. A node stores its history in a database, so only programs
//! that use the released type [`Disk`] write such files. [`disk`] describes the format and reads it.
//! A *history* is the earlier messages of the rooms that a node keeps.
//!
//! A write appends to the latest file of this process while that file is small. Otherwise it creates a new
//! file atomically, so that the file is either complete or missing after a power cut. When there are many
//! files, or much of their content has expired, they are compacted: new files with the whole history replace
//! them. A damaged file is set aside at that point instead of being removed. Files of other programs are
//! never touched.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use futures::channel::oneshot::Receiver;

use crate::{
    base::{
        faults::{FaultList, Kind},
        files,
        hash::sha256,
        model::Room,
        on_thread,
        store::{self, Retry},
    },
    engine::rooms::history::{
        History,
        disk::{self, HEADER_BYTES, MAGIC, Saved},
        limits,
    },
};

/// The released log target of failed writes.
const LOG_TARGET: &str = "warren::rooms::history::disk";

/// Maximum bytes of messages in one file. A whole file is in memory while it is written or read.
const FILE_BYTES: usize = 3 * limits::HISTORY_SAVE_BYTES;

/// Interval between checks for expired messages in the files. Without them, a quiet room would be compacted
/// only after months, when it has filled [`limits::HISTORY_FILES`].
const CHECK_INTERVAL: Duration = Duration::from_secs(24 * 60 * 60);

/// A check compacts the files if they hold more than `kept + kept / EXPIRED_PART` bytes, where `kept` is the
/// size of the unexpired messages. So retained values, which never expire, are not rewritten daily for the
/// sake of a few expired messages.
const EXPIRED_PART: usize = 8;

/// A room, and the envelope of one of its messages: the signed bytes as they travel.
pub type Stored = (Room, Arc<[u8]>);

/// A file in the directory.
#[derive(Clone, Copy)]
struct HistoryFile {
    /// The number in the file's name.
    number: u32,
    is_damaged: bool,
}

/// A directory of history files, and the messages that wait to be written there.
pub struct Disk {
    dir: PathBuf,
    /// Messages that have not been written yet.
    pending: Vec<Stored>,
    pending_bytes: usize,
    /// Whether the next write has to store the whole history and replace the existing files.
    needs_compaction: bool,
    /// When the next write is due.
    write_due_at: Option<Instant>,
    /// When [`Self::poll`] last began a write.
    write_began_at: Option<Instant>,
    /// The existing files, which a compaction replaces.
    files: Vec<HistoryFile>,
    /// Bytes of the envelopes in `files`.
    stored_bytes: usize,
    /// When the files are next checked for expired messages.
    next_check: Option<Instant>,
    /// The number of the latest file.
    latest_number: Option<u32>,
    /// Bytes that may still be appended to the latest file. 0 for a file of an earlier process, whose end may
    /// be incomplete.
    appendable_bytes: usize,
    /// The result of the write that is under way.
    saving: Option<Receiver<Saved>>,
    /// Whether the write that is under way is a compaction.
    is_compacting: bool,
    /// The backoff, if the latest write has failed.
    retry: Option<Retry>,
    /// The current problems with the files. No node reads this list, so they reach only the log.
    faults: FaultList,
}

impl Disk {
    /// Reads the existing files in order, and calls `found` for each message. Creates the directory if it is
    /// missing.
    ///
    /// # Errors
    /// The directory cannot be created or read.
    pub fn open(dir: PathBuf, found: &mut dyn FnMut(Room, &[u8])) -> io::Result<Self> {
        files::make_private_dir(&dir)?;
        let mut files = Vec::new();
        let mut stored_bytes = 0;
        let faults = FaultList::default();
        for number in disk::own_files(&dir, &faults)? {
            let path = disk::path(&dir, number);
            let Some(bytes) = disk::read(&path, &faults) else { continue };
            let damaged = disk::decode(&bytes, &mut |room, data| {
                stored_bytes += data.len();
                found(room, data);
            });
            disk::report_damage(&path, damaged, &faults);
            files.push(HistoryFile { number, is_damaged: damaged > 0 });
        }
        Ok(Self::new(dir, files, stored_bytes, faults))
    }

    fn new(dir: PathBuf, files: Vec<HistoryFile>, stored_bytes: usize, faults: FaultList) -> Self {
        Disk {
            dir,
            pending: Vec::new(),
            pending_bytes: 0,
            // The first write sets damaged files aside.
            needs_compaction: files.iter().any(|file| file.is_damaged),
            write_due_at: None,
            write_began_at: None,
            latest_number: files.last().map(|file| file.number),
            files,
            stored_bytes,
            next_check: None,
            appendable_bytes: 0,
            saving: None,
            is_compacting: false,
            retry: None,
            faults,
        }
    }

    /// Queues a message for writing.
    pub fn add(&mut self, room: &Room, data: &[u8], now: Instant) {
        self.write_due_at.get_or_insert(now + limits::HISTORY_SAVE);
        // The disk is slow or full. The queue stops growing, and the next write stores the whole history.
        if self.pending_bytes > 2 * limits::HISTORY_SAVE_BYTES {
            self.needs_compaction = true;
            return;
        }
        self.pending_bytes += data.len();
        self.pending.push((room.clone(), data.into()));
        if self.pending_bytes > limits::HISTORY_SAVE_BYTES && self.retry.is_none() {
            self.write_due_at = Some(now);
        }
    }

    /// Returns when [`Self::poll`] has something to write.
    pub fn next_timeout(&self) -> Option<Instant> {
        if self.saving.is_none() { self.write_due_at } else { None }
    }

    /// Begins a write if one is due.
    pub fn poll(&mut self, history: &History, now: Instant) {
        if self.next_check.is_some_and(|check| check <= now) {
            let kept: usize = history.stored().map(|(_, data)| data.len()).sum();
            self.next_check = None;
            if self.stored_bytes > kept + kept / EXPIRED_PART {
                self.needs_compaction = true;
                self.write_due_at = Some(now);
            }
        }
        self.next_check.get_or_insert(now + CHECK_INTERVAL);
        if self.write_due_at.is_some_and(|write_due_at| write_due_at <= now) {
            if let Some(retry) = &mut self.retry
                && !retry.is_due(&self.dir, history.stored().map(|(_, data)| data.len()).sum(), now)
            {
                self.write_due_at = Some(retry.next);
                return;
            }
            self.write_began_at = Some(now);
            self.save(history);
        }
    }

    /// Waits until a write has finished. Pass the result to [`Self::on_saved`].
    pub async fn saved(&mut self) -> Saved {
        let saved = match &mut self.saving {
            Some(saving) => saving.await.ok(),
            None => std::future::pending().await,
        };
        // Without a result the thread has panicked, and nothing is written.
        saved.unwrap_or(Saved { result: Err(io::ErrorKind::BrokenPipe.into()), numbers: Vec::new() })
    }

    /// Handles the result of a write. A failed write is retried later, as a compaction.
    pub fn on_saved(&mut self, Saved { result, numbers }: Saved, now: Instant) {
        self.saving = None;
        if result.is_ok() && self.is_compacting {
            self.is_compacting = false;
            self.files.clear();
        }
        for number in numbers {
            self.files.push(HistoryFile { number, is_damaged: false });
            self.latest_number = Some(number);
        }
        let dir = self.dir.display();
        let failure = result.err().map(|e| format!("cannot write the history in '{dir}': {e}"));
        let previous_retry = self.retry.take();
        if failure.is_some() {
            let retry = Retry::after(previous_retry, now);
            self.needs_compaction = true;
            self.write_due_at = Some(retry.next);
            self.retry = Some(retry);
        }
        self.faults.reporter(Kind::NotStored, LOG_TARGET).set(&dir, failure);
    }

    /// Writes the queued messages, and waits until the write has finished.
    pub async fn end(&mut self, history: &History) {
        self.finish().await;
        self.save(history);
        self.finish().await;
    }

    /// Waits for the write that is under way, if any, and handles its result.
    async fn finish(&mut self) {
        if self.saving.is_some() {
            let saved = self.saved().await;
            self.on_saved(saved, Instant::now());
        }
    }

    /// Begins an append, a new file or a compaction on another thread, unless a write is under way or nothing
    /// is waiting to be written.
    fn save(&mut self, history: &History) {
        if self.saving.is_some() || self.write_due_at.take().is_none() {
            return;
        }
        let mut messages = std::mem::take(&mut self.pending);
        self.pending_bytes = 0;
        // The `appendable_bytes` that is left after appending the messages, or `None` if they cannot be
        // appended.
        let bytes_left_after_append = if self.needs_compaction {
            None
        } else {
            self.appendable_bytes.checked_sub(encoded_bytes(&messages))
        };
        // The files are compacted once they hold `max_stored_bytes` bytes. With this bound, no message is
        // written more than twice on average, however long the history is.
        let max_stored_bytes = 2 * history.bytes().max(FILE_BYTES);
        // Their number is bounded too, because each process begins a file, which may stay small.
        let max_files = limits::HISTORY_FILES.max(2 * max_stored_bytes / limits::HISTORY_SAVE_BYTES);
        let is_full = self.stored_bytes >= max_stored_bytes || self.files.len() >= max_files;
        self.is_compacting = self.needs_compaction || (bytes_left_after_append.is_none() && is_full);
        self.needs_compaction = false;
        let mut replaced = Vec::new();
        if self.is_compacting {
            messages = history.stored().collect();
            replaced = self.files.clone();
            self.stored_bytes = 0;
        }
        self.stored_bytes += messages.iter().map(|(_, data)| data.len()).sum::<usize>();
        self.appendable_bytes = bytes_left_after_append
            .unwrap_or(limits::HISTORY_SAVE_BYTES.saturating_sub(encoded_bytes(&messages)));
        let dir = self.dir.clone();
        let latest_number = self.latest_number;
        // A write to flash may take a second.
        let write = move || match latest_number {
            Some(latest_number) if bytes_left_after_append.is_some() => {
                let result =
                    store::append(&disk::path(&dir, latest_number), &encode(&messages)[MAGIC.len()..]);
                Saved { result, numbers: Vec::new() }
            }
            _ => write_new(&dir, latest_number, &messages, &replaced),
        };
        match on_thread::begin(write) {
            Ok(receiver) => self.saving = Some(receiver),
            Err(e) => self.on_saved(
                Saved { result: Err(e), numbers: Vec::new() },
                self.write_began_at.unwrap_or_else(Instant::now),
            ),
        }
    }
}

/// Writes the messages to new files with the first free numbers after `latest_number`, and then removes the
/// `replaced` files.
fn write_new(
    dir: &Path,
    latest_number: Option<u32>,
    mut messages: &[Stored],
    replaced: &[HistoryFile],
) -> Saved {
    let mut number = latest_number.map_or(0, |latest_number| latest_number.wrapping_add(1));
    let mut numbers = Vec::new();
    // At least one file is written, even without messages.
    while numbers.is_empty() || !messages.is_empty() {
        while store::exists(&disk::path(dir, number)) {
            number = number.wrapping_add(1);
        }
        let mut bytes = 0;
        let is_fitting = |(_, data): &&Stored| {
            bytes += data.len();
            bytes <= FILE_BYTES
        };
        let count = messages.iter().take_while(is_fitting).count().max(1);
        let file = messages.split_off(..count).unwrap_or_default();
        if let result @ Err(_) = files::write_atomically(&disk::path(dir, number), &encode(file)) {
            return Saved { result, numbers };
        }
        numbers.push(number);
    }
    for old in replaced.iter().filter(|old| !numbers.contains(&old.number)) {
        let path = disk::path(dir, old.number);
        // If an old file stays, its messages are read twice and recognised as duplicates.
        let _ = if old.is_damaged { store::set_aside(&path) } else { fs::remove_file(path) };
    }
    Saved { result: Ok(()), numbers }
}

fn encoded_bytes(messages: &[Stored]) -> usize {
    messages.iter().map(|(room, data)| HEADER_BYTES + room.as_str().len() + data.len()).sum()
}

/// Returns the content of a file with these messages.
fn encode(messages: &[Stored]) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.reserve_exact(encoded_bytes(messages));
    for (room, data) in messages {
        let name = room.as_str().as_bytes();
        let rest = [&[name.len() as u8], name, data].concat();
        // The length includes the checksum that follows it, which is the first 8 bytes of the hash.
        bytes.extend((rest.len() as u32 + 8).to_be_bytes());
        bytes.extend(&sha256(&rest)[..8]);
        bytes.extend(rest);
    }
    bytes
}
