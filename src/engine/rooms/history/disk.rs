//! The files in which 0.2 and 0.3 keep a history. A node only imports them into its database. [`Disk`] still writes them for
//! programs that use that released type.
//!
//! A write adds to the latest file of this run while that is small, and otherwise makes a new one, which is complete or
//! missing whenever the power goes. When there are many files, or much in them is forgotten (`limits::HISTORY_TIDY`), fewer
//! with all that is remembered take their place.
//!
//! The directory may have other files. Only those count as warren's that have both its kind of name and its first line, and no
//! other is replaced or removed. A damaged message is left out, and its file is set aside where it would be removed.
//!
//! ```text
//!   00000007.log     "warren history 1\n", then each message:
//!                    length (4 bytes, of what follows), SHA-256 of the rest (its first 8 bytes),
//!                    length of the room's name (1 byte), the name, the envelope
//! ```

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Instant,
};

use futures::channel::oneshot::Receiver;

use super::{limits, log::History};
use crate::{
    base::{
        faults::{FaultList, Kind, faults},
        files,
        hash::sha256,
        logs,
        model::{Room, limits::ROOM_NAME_BYTES},
        on_thread,
        store::{self, Retry},
    },
    engine::{limits::HISTORY_BYTES_MOST, rooms::limits::ENVELOPE_BYTES},
};

const MAGIC: &[u8] = b"warren history 1\n";

/// Bytes before a room's name.
const HEADER_BYTES: usize = 4 + 8 + 1;

/// A message and its room.
pub type Stored = (Room, Arc<[u8]>);

/// The directory, and what is to be written there.
pub struct Disk {
    dir: PathBuf,
    /// New messages.
    pending: Vec<Stored>,
    pending_bytes: usize,
    /// The next file has all that is remembered, and replaces the others.
    is_whole: bool,
    due: Option<Instant>,
    /// When the latest write began.
    written: Option<Instant>,
    /// The files that a whole one replaces: their numbers, and whether they are damaged.
    files: Vec<(u32, bool)>,
    /// Bytes of the envelopes in those files.
    stored_bytes: usize,
    /// When they are next compared with what is remembered.
    tidy: Option<Instant>,
    /// The number of the latest file.
    latest: Option<u32>,
    /// Bytes that may still be added to it. 0 also if its end is in doubt.
    slack: usize,
    /// The write under way.
    saving: Option<Receiver<Saved>>,
    /// It replaces the other files.
    is_replacing: bool,
    /// The latest write has failed.
    retry: Option<Retry>,
    /// No node uses this type, so its faults reach only the log.
    faults: FaultList,
}

/// A write that has ended.
#[derive(Debug)]
pub struct Saved {
    result: io::Result<()>,
    /// The new files.
    numbers: Vec<u32>,
}

impl Disk {
    /// Reads the files of earlier runs, one after the other, and hands over each message. Creates a missing directory.
    ///
    /// # Errors
    /// The directory cannot be created or read.
    pub fn open(dir: PathBuf, found: &mut dyn FnMut(Room, &[u8])) -> io::Result<Self> {
        Self::load(dir, &mut |room, data| {
            found(room, data);
            false
        })
    }

    /// The same. `found` returns `true` for a message that this node cannot read now, and may later: its file is not removed.
    pub(crate) fn load(dir: PathBuf, found: &mut dyn FnMut(Room, &[u8]) -> bool) -> io::Result<Self> {
        files::make_private_dir(&dir)?;
        let mut files = Vec::new();
        let mut stored_bytes = 0;
        let faults = FaultList::default();
        for number in own_files(&dir, &faults)? {
            let path = path(&dir, number);
            let Some(bytes) = read(&path, &faults) else { continue };
            let mut is_spared = false;
            let mut size = 0;
            let damaged = decode(&bytes, &mut |room, data| {
                size += data.len();
                is_spared |= found(room, data);
            });
            report_damage(&path, damaged, &faults);
            if !is_spared {
                files.push((number, damaged > 0));
                stored_bytes += size;
            }
        }
        Ok(Self::new(dir, files, stored_bytes, faults))
    }

    fn new(dir: PathBuf, files: Vec<(u32, bool)>, stored_bytes: usize, faults: FaultList) -> Self {
        Disk {
            dir,
            pending: Vec::new(),
            pending_bytes: 0,
            // The first write sets damaged files aside.
            is_whole: files.iter().any(|(_, is_damaged)| *is_damaged),
            due: None,
            written: None,
            latest: files.last().map(|(number, _)| *number),
            files,
            stored_bytes,
            tidy: None,
            slack: 0,
            saving: None,
            is_replacing: false,
            retry: None,
            faults,
        }
    }

    /// A message is to be written.
    pub fn add(&mut self, room: &Room, data: &[u8], now: Instant) {
        self.due.get_or_insert(now + limits::HISTORY_SAVE);
        // The disk is slow or full. The list does not grow, and the next file has all that is remembered.
        if self.pending_bytes > 2 * limits::HISTORY_SAVE_BYTES {
            self.is_whole = true;
            return;
        }
        self.pending_bytes += data.len();
        self.pending.push((room.clone(), data.into()));
        if self.pending_bytes > limits::HISTORY_SAVE_BYTES && self.retry.is_none() {
            self.due = Some(now);
        }
    }

    /// When [`Self::poll`] has something to write.
    pub fn next_timeout(&self) -> Option<Instant> {
        self.due.filter(|_| self.saving.is_none())
    }

    /// Writes what is due.
    pub fn poll(&mut self, history: &History, now: Instant) {
        if self.tidy.is_some_and(|tidy| tidy <= now) {
            let kept: usize = history.stored().map(|(_, data)| data.len()).sum();
            self.tidy = None;
            if self.stored_bytes > kept + kept / limits::HISTORY_FORGOTTEN {
                self.is_whole = true;
                self.due = Some(now);
            }
        }
        self.tidy.get_or_insert(now + limits::HISTORY_TIDY);
        if self.due.is_some_and(|due| due <= now) {
            if let Some(retry) = &mut self.retry
                && !retry.is_due(&self.dir, history.stored().map(|(_, data)| data.len()).sum(), now)
            {
                self.due = Some(retry.next);
                return;
            }
            self.written = Some(now);
            self.save(history);
        }
    }

    /// Waits until a write has ended.
    pub async fn saved(&mut self) -> Saved {
        let saved = match &mut self.saving {
            Some(saving) => saving.await.ok(),
            None => std::future::pending().await,
        };
        // Without a result the thread has panicked, and nothing is written.
        saved.unwrap_or(Saved { result: Err(io::ErrorKind::BrokenPipe.into()), numbers: Vec::new() })
    }

    pub fn on_saved(&mut self, Saved { result, numbers }: Saved, now: Instant) {
        self.saving = None;
        if result.is_ok() && std::mem::take(&mut self.is_replacing) {
            self.files.clear();
        }
        for number in numbers {
            self.files.push((number, false));
            self.latest = Some(number);
        }
        let dir = self.dir.display();
        let failure = result.err().map(|e| format!("cannot write the history in '{dir}': {e}"));
        let earlier = self.retry.take();
        if failure.is_some() {
            let retry = Retry::after(earlier, now);
            self.is_whole = true;
            self.due = Some(retry.next);
            self.retry = Some(retry);
        }
        faults!(self.faults, Kind::NotStored).set(&dir, failure);
    }

    /// Writes what is new, and waits until it is written.
    pub async fn end(&mut self, history: &History) {
        self.finish().await;
        self.save(history);
        self.finish().await;
    }

    async fn finish(&mut self) {
        if self.saving.is_some() {
            let saved = self.saved().await;
            self.on_saved(saved, Instant::now());
        }
    }

    fn save(&mut self, history: &History) {
        if self.saving.is_some() || self.due.take().is_none() {
            return;
        }
        let mut messages = std::mem::take(&mut self.pending);
        self.pending_bytes = 0;
        let left = self.slack.checked_sub(encoded_bytes(&messages)).filter(|_| !self.is_whole);
        // So no message is written more than twice on average, however long the history is.
        let most = 2 * history.bytes().max(limits::HISTORY_FILE_BYTES);
        // Each run begins a file, which may stay small.
        let files = limits::HISTORY_FILES.max(2 * most / limits::HISTORY_SAVE_BYTES);
        let is_full = self.stored_bytes >= most || self.files.len() >= files;
        self.is_replacing = std::mem::take(&mut self.is_whole) || left.is_none() && is_full;
        let mut replaced = Vec::new();
        if self.is_replacing {
            messages = history.stored().collect();
            replaced = self.files.clone();
            self.stored_bytes = 0;
        }
        self.stored_bytes += messages.iter().map(|(_, data)| data.len()).sum::<usize>();
        self.slack = left.unwrap_or(limits::HISTORY_SAVE_BYTES.saturating_sub(encoded_bytes(&messages)));
        let dir = self.dir.clone();
        let latest = self.latest;
        // A write to flash may take a second.
        let write = move || match latest.filter(|_| left.is_some()) {
            Some(latest) => {
                let result = store::append(&path(&dir, latest), &encode(&messages)[MAGIC.len()..]);
                Saved { result, numbers: Vec::new() }
            }
            None => write_new(&dir, latest, &messages, &replaced),
        };
        match on_thread::begin(write) {
            Ok(receiver) => self.saving = Some(receiver),
            Err(e) => self.on_saved(
                Saved { result: Err(e), numbers: Vec::new() },
                self.written.unwrap_or_else(Instant::now),
            ),
        }
    }
}

/// Whether a directory has a file that is named like those of 0.2 and 0.3.
pub(crate) fn has_numbered_files(dir: &Path) -> bool {
    let mut entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.any(|entry| entry.file_name().to_str().and_then(number_of).is_some())
}

/// The numbers of warren's files in a directory, in ascending order. Removes what interrupted writes have left.
pub(crate) fn own_files(dir: &Path, faults: &FaultList) -> io::Result<Vec<u32>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        let Some(name) = name.to_str() else { continue };
        if let Some(number) = number_of(name) {
            numbers.push(number);
        } else if files::target_of(name).and_then(number_of).is_some() {
            remove_leftover(&dir.join(name));
        }
    }
    numbers.sort_unstable();
    let mut own = Vec::new();
    let mut has_foreign = false;
    for number in numbers {
        let path = path(dir, number);
        let name = path.display();
        // A user's file may be large.
        let head = store::read(&path, MAGIC.len() as u64);
        if !head.as_ref().is_ok_and(|head| head == MAGIC) {
            if let Some(e) = head.err().filter(|_| path.is_file()) {
                report_unreadable(&path, &e, faults);
            } else if !std::mem::replace(&mut has_foreign, true) {
                logs::warn!(
                    "'{name}' is another program's, or a later warren's, or begins with damaged bytes; such files are left alone"
                );
            }
            continue;
        }
        own.push(number);
    }
    Ok(own)
}

/// `None`: the file is unreadable, and a fault says so.
pub(crate) fn read(path: &Path, faults: &FaultList) -> Option<Vec<u8>> {
    store::read(path, 2 * HISTORY_BYTES_MOST).inspect_err(|e| report_unreadable(path, e, faults)).ok()
}

/// Reports the damaged bytes of a file, if it has any.
pub(super) fn report_damage(path: &Path, damaged: usize, faults: &FaultList) {
    if damaged > 0 {
        let name = path.display();
        let message = format!(
            "left out {damaged} damaged bytes of '{name}'; the node keeps the file as '{name}.damaged' \
             until you remove that"
        );
        store::report_damage(&faults!(faults, Kind::Damaged), path, message);
    }
}

fn report_unreadable(path: &Path, error: &io::Error, faults: &FaultList) {
    let name = path.display();
    let file = path.to_owned();
    let message = format!("cannot read '{name}': {error}; the next start reads it again");
    faults!(faults, Kind::Unreadable).begin_while(&name, message, move || store::exists(&file));
}

/// Writes files under the first free numbers behind the latest one, and then removes those that they replace.
fn write_new(dir: &Path, latest: Option<u32>, mut messages: &[Stored], replaced: &[(u32, bool)]) -> Saved {
    let mut number = latest.map_or(0, |latest| latest.wrapping_add(1));
    let mut numbers = Vec::new();
    while numbers.is_empty() || !messages.is_empty() {
        while store::exists(&path(dir, number)) {
            number = number.wrapping_add(1);
        }
        let mut bytes = 0;
        let is_fitting = |(_, data): &&Stored| {
            bytes += data.len();
            bytes <= limits::HISTORY_FILE_BYTES
        };
        let count = messages.iter().take_while(is_fitting).count().max(1);
        let file = messages.split_off(..count).unwrap_or_default();
        if let result @ Err(_) = files::write_atomically(&path(dir, number), &encode(file)) {
            return Saved { result, numbers };
        }
        numbers.push(number);
    }
    for (old, is_damaged) in replaced.iter().filter(|(old, _)| !numbers.contains(old)) {
        let old = path(dir, *old);
        // What is left of it is read twice, and known.
        let _ = if *is_damaged { store::set_aside(&old) } else { fs::remove_file(old) };
    }
    Saved { result: Ok(()), numbers }
}

/// Removes what an interrupted write has left, if it begins as a file of warren does.
fn remove_leftover(path: &Path) {
    if store::read(path, MAGIC.len() as u64).is_ok_and(|head| MAGIC.starts_with(&head)) {
        logs::warn!("removed '{}', whose write was interrupted: what was new is lost", path.display());
        // If this fails, it only takes space.
        let _ = fs::remove_file(path);
    }
}

pub(crate) fn path(dir: &Path, number: u32) -> PathBuf {
    dir.join(name_of(number))
}

fn name_of(number: u32) -> String {
    format!("{number:08}.log")
}

fn number_of(name: &str) -> Option<u32> {
    name.strip_suffix(".log")?.parse().ok().filter(|number| name_of(*number) == name)
}

fn encoded_bytes(messages: &[Stored]) -> usize {
    messages.iter().map(|(room, data)| HEADER_BYTES + room.as_str().len() + data.len()).sum()
}

pub(super) fn encode(messages: &[Stored]) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.reserve_exact(encoded_bytes(messages));
    for (room, data) in messages {
        let name = room.as_str().as_bytes();
        let rest = [&[name.len() as u8], name, data].concat();
        bytes.extend((rest.len() as u32 + 8).to_be_bytes());
        bytes.extend(&sha256(&rest)[..8]);
        bytes.extend(rest);
    }
    bytes
}

/// A file with these bytes as one message, with a valid length and checksum: otherwise fuzzing would reach little.
#[cfg(any(test, feature = "fuzzing"))]
pub(super) fn framed(rest: &[u8]) -> Vec<u8> {
    let length = (rest.len() as u32 + 8).to_be_bytes();
    [MAGIC, &length, &sha256(rest)[..8], rest].concat()
}

/// Hands over the messages of a file. Returns the number of damaged bytes.
pub(crate) fn decode<'a>(bytes: &'a [u8], found: &mut dyn FnMut(Room, &'a [u8])) -> usize {
    let Some(mut rest) = bytes.strip_prefix(MAGIC) else { return bytes.len() };
    let mut damaged = 0;
    while let Some((length, behind)) = rest.split_first_chunk::<4>() {
        let length = u32::from_be_bytes(*length) as usize;
        // Without a true length the next message cannot be found.
        if length > ENVELOPE_BYTES + ROOM_NAME_BYTES + HEADER_BYTES || length > behind.len() {
            break;
        }
        let (message, next) = behind.split_at(length);
        match message_of(message) {
            Some((room, data)) => found(room, data),
            None => damaged += 4 + length,
        }
        rest = next;
    }
    damaged + rest.len()
}

/// `None`: it is damaged.
fn message_of(bytes: &[u8]) -> Option<(Room, &[u8])> {
    let (sum, rest) = bytes.split_first_chunk::<8>()?;
    let (length, behind) = rest.split_first()?;
    let (name, data) = behind.split_at_checked(usize::from(*length))?;
    let room = std::str::from_utf8(name).ok()?.parse().ok()?;
    (sha256(rest)[..8] == *sum).then_some((room, data))
}

#[cfg(test)]
mod tests;
