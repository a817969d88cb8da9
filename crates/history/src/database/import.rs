//! Imports the history files of 0.2 and 0.3 into the database when it is opened. `disk.rs` reads the files.
//!
//! The files have their messages in the order of arrival, but those releases delivered them in the order of
//! their timestamps. So the import reads ahead, and always stores the oldest message that it has read.
//!
//! A file is removed only after its messages are committed, and a message that the database has already is
//! skipped. So the import may be interrupted at any point. A file stays if some of its messages cannot be
//! decrypted yet. The database then records which of its messages are done, so that those are not imported
//! again after they have expired.

use std::{cmp::Reverse, fs, io, path::Path};

use libp2p::PeerId;
use warren_base::{
    faults::{Kind, faults},
    files::durable,
    hash::sha256,
    logs, store,
};
use warren_model::{
    DiskKeep, Nick, Room, Timestamp,
    batch::Origin,
    dating::{Dating, Steady},
};

use super::{Database, Writer, failure::Result, rows::time_column, space::Space, sql::value_of};
use crate::{Entry, disk, record::Import, runs::Run};

/// The default size limit of an imported history, as a multiple of `--keep-bytes`. 0.3 allowed 8 times
/// `--keep-bytes` for its large values, and 4 times for its messages.
const IMPORTED_LIMIT_FACTOR: u64 = 8;

/// Maximum memory for the messages that an import reads ahead, unless `--keep-bytes` is less. They are sorted
/// again after each file.
const IMPORT_AHEAD_BYTES: u64 = 4 << 20;

/// Decides what to do with an envelope from a file.
type Describe<'a> = &'a mut dyn FnMut(&Room, &[u8]) -> Import;

/// A message that was read from a file.
struct OldMessage {
    /// The [`Source::number`] of its file.
    source: usize,
    room: Room,
    entry: Entry,
    author: PeerId,
    nick: Option<Nick>,
}

/// A file that was read.
struct Source<'a> {
    number: usize,
    path: &'a Path,
    /// The SHA-256 of the file, by which the table `imports` identifies it.
    hash: [u8; 32],
    /// A bit for each message of the file, set if only a later start can import that message. The table
    /// `imports` stores these bits in its column `open`.
    postponed: Vec<u8>,
    /// Whether the database has the bits of `postponed` already.
    is_postponed_stored: bool,
    is_damaged: bool,
}

/// The files and messages that were read, but are not in the database yet.
#[derive(Default)]
struct ReadAhead<'a> {
    sources: Vec<Source<'a>>,
    /// Sorted by timestamp, the oldest last.
    messages: Vec<OldMessage>,
    /// The memory that the messages take.
    bytes: u64,
}

impl OldMessage {
    fn bytes(&self) -> u64 {
        (size_of::<OldMessage>() + self.entry.size()) as u64
    }
}

impl<'a> ReadAhead<'a> {
    /// Removes and returns the oldest message, if the messages take more than `max_bytes` bytes.
    fn take_oldest_beyond(&mut self, max_bytes: u64) -> Option<OldMessage> {
        if self.bytes <= max_bytes {
            return None;
        }
        let message = self.messages.pop()?;
        self.bytes -= message.bytes();
        Some(message)
    }

    /// Removes and returns a file that has no message left here.
    fn take_finished_source(&mut self) -> Option<Source<'a>> {
        let is_done =
            |source: &Source<'_>| self.messages.iter().rev().all(|message| message.source != source.number);
        let at = self.sources.iter().position(is_done)?;
        Some(self.sources.remove(at))
    }
}

impl Database {
    /// Imports the files in a directory. Returns whether there were any.
    pub(super) fn import(
        &mut self,
        dir: &Path,
        keep: DiskKeep,
        now: Timestamp,
        describe: Describe<'_>,
    ) -> io::Result<bool> {
        let numbers =
            disk::own_files(dir, &self.file.faults).map_err(|e| super::Failure::from(e).explain(dir))?;
        let paths: Vec<_> = numbers.into_iter().map(|number| disk::path(dir, number)).collect();
        // The age of a message is counted back from `reference_time`. That is normally `now`. If the clock is
        // behind the messages in the files, it is the time of the newest message.
        let mut reference_time = now;
        for bytes in paths.iter().rev().filter_map(|path| disk::read(path, &self.file.faults)) {
            disk::decode(&bytes, &mut |room, data| {
                if let Import::Message(entry, ..) = describe(&room, data) {
                    reference_time = reference_time.max(entry.time);
                }
            });
            // The files are read from the last one back. If the clock is not behind that one, it is trusted.
            if reference_time == now && now.is_plausible() {
                break;
            }
        }
        let may_raise_limit = self.metadata.globals.size_limit.is_none();
        // Without `--keep-disk`, a new database (start number 1) derives its size limit from `--keep-bytes`.
        // One that an earlier start has written keeps its limit.
        let derives_limit = may_raise_limit && self.metadata.globals.start_number == 1 && !paths.is_empty();
        if derives_limit {
            self.metadata
                .set_size_limit(self.metadata.size_limit().min(keep.memory_bytes * IMPORTED_LIMIT_FACTOR));
            self.space = Space::new(&self.file, self.metadata.size_limit()).map_err(|e| e.explain(dir))?;
        }
        let mut read_ahead = ReadAhead::default();
        for (number, path) in paths.iter().enumerate() {
            // After the last file, nothing is held back.
            let max_bytes =
                if number + 1 < paths.len() { keep.memory_bytes.min(IMPORT_AHEAD_BYTES) } else { 0 };
            let read = self.read_source(number, path, reference_time, describe, &mut read_ahead);
            match read.and_then(|()| self.import_until_left(max_bytes, may_raise_limit, &mut read_ahead)) {
                Ok(()) => {}
                // A damaged database has to be rebuilt. After any other error, the node starts without the
                // rest.
                Err(e) if e.kind() == io::ErrorKind::InvalidData => return Err(e),
                Err(e) => {
                    let path = read_ahead.sources.first().map_or(&**path, |source| source.path);
                    let name = path.display();
                    let file = path.to_owned();
                    let message = format!("the next start imports '{name}' and the later files, since {e}");
                    faults!(self.file.faults, Kind::Unreadable)
                        .begin_while(&name, message, move || store::exists(&file));
                    break;
                }
            }
        }
        if derives_limit {
            let name = dir.display();
            let bytes = self.metadata.size_limit();
            logs::warn!("the imported history '{name}' keeps up to {bytes} bytes; --keep-disk changes that");
        }
        Ok(!paths.is_empty())
    }

    /// Reads the messages of a file into `read_ahead`, except those that an earlier start has dealt with.
    fn read_source<'a>(
        &mut self,
        number: usize,
        path: &'a Path,
        reference_time: Timestamp,
        describe: Describe<'_>,
        read_ahead: &mut ReadAhead<'a>,
    ) -> io::Result<()> {
        let Some(bytes) = disk::read(path, &self.file.faults) else { return Ok(()) };
        let hash = sha256(&bytes);
        let steady = self.metadata.globals.steady;
        let text = "SELECT open FROM imports WHERE hash = ?";
        let stored_postponed: Option<Vec<u8>> =
            self.read(|view, _| view.sql.first(text, &[&hash], |row| value_of(row, 0)))?;
        let mut postponed = Vec::new();
        let mut message_index = 0_usize;
        let damaged = disk::decode(&bytes, &mut |room, data| {
            let byte = message_index / 8;
            let bit = 1_u8 << (message_index % 8);
            message_index += 1;
            // If an earlier start has read this file, only the messages that it has postponed are left.
            if let Some(stored_bits) = &stored_postponed {
                let was_postponed = stored_bits.get(byte).is_some_and(|bits| bits & bit != 0);
                if !was_postponed {
                    return;
                }
            }
            match describe(&room, data) {
                Import::Message(mut entry, author, nick) => {
                    // The message's age is converted to steady time, this node's count of its running time.
                    let at = steady - reference_time.ms().saturating_sub(entry.time.ms()) as Steady;
                    entry.said = Dating { at, is_exact: false, is_shown_time_trusted: true };
                    entry.arrived = steady;
                    let message = OldMessage { source: number, room, entry, author, nick };
                    read_ahead.bytes += message.bytes();
                    read_ahead.messages.push(message);
                }
                Import::Later => {
                    postponed.resize(byte + 1, 0);
                    postponed[byte] |= bit;
                }
                Import::Never => {}
            }
        });
        disk::report_damage(path, damaged, &self.file.faults);
        read_ahead.messages.sort_unstable_by_key(|message| Reverse((message.entry.time, message.entry.id)));
        let is_postponed_stored = stored_postponed.as_ref() == Some(&postponed);
        read_ahead.sources.push(Source {
            number,
            path,
            hash,
            postponed,
            is_postponed_stored,
            is_damaged: damaged > 0,
        });
        Ok(())
    }

    /// Imports messages until only `max_bytes` bytes of them are left. Each file is removed as early as
    /// possible, since the disk may be small.
    fn import_until_left(
        &mut self,
        max_bytes: u64,
        may_raise_limit: bool,
        read_ahead: &mut ReadAhead<'_>,
    ) -> io::Result<()> {
        loop {
            while let Some(source) = read_ahead.take_finished_source() {
                self.finish_source(source)?;
            }
            if read_ahead.bytes <= max_bytes {
                return Ok(());
            }
            self.commit(self.metadata.globals.steady)?;
            self.change(|writer| {
                writer.import_some(&mut || read_ahead.take_oldest_beyond(max_bytes), may_raise_limit)
            })?;
        }
    }

    /// Commits the messages of a file, and removes the file unless a later start needs it.
    fn finish_source(
        &mut self,
        Source { path, hash, postponed, is_postponed_stored, is_damaged, .. }: Source<'_>,
    ) -> io::Result<()> {
        if !is_postponed_stored {
            self.change(|writer| {
                writer.sql.change("REPLACE INTO imports VALUES(?, ?)", &[&hash, &postponed])
            })?;
        }
        self.commit(self.metadata.globals.steady)?;
        if postponed.is_empty() {
            let removed = if is_damaged { store::set_aside(path) } else { fs::remove_file(path) };
            match removed.and_then(|()| durable::sync_path(durable::dir_of(path))) {
                Ok(()) => {
                    self.change(|writer| writer.sql.change("DELETE FROM imports WHERE hash = ?", &[&hash]))?;
                }
                Err(e) => logs::warn!("cannot remove '{}', which is imported: {e}", path.display()),
            }
        }
        Ok(())
    }
}

impl Writer<'_> {
    /// Imports as many messages as fit into a transaction, and evicts nothing. `may_raise_limit`: the user
    /// has set no size limit, so the limit is raised if necessary.
    fn import_some(
        &mut self,
        next: &mut dyn FnMut() -> Option<OldMessage>,
        may_raise_limit: bool,
    ) -> Result<()> {
        while !self.space.is_commit_due()
            && let Some(message) = next()
        {
            self.import(message)?;
        }
        // Double the limit if the used pages exceed it: 0.3 may have run with a larger `--keep-bytes` than
        // this start has.
        if may_raise_limit && self.space.is_over_limit(&self.sql)? {
            self.metadata.globals.size_limit = Some(2 * self.metadata.size_limit());
        }
        Ok(())
    }

    /// Appends a message to its room's log. Skips a duplicate, and merges another version of a stored message
    /// with that message.
    fn import(&mut self, OldMessage { room, mut entry, author, nick, .. }: OldMessage) -> Result<()> {
        let room = self.metadata.find_or_add(&room);

        if self.find(room, entry.time, &entry.id)?.is_some() || self.replace(room, &entry)? {
            return Ok(());
        }
        let tally = self.metadata.tally_mut(room);
        entry.offset = Some((tally.log_length, Origin::Earlier));
        let length = tally.log_length + u64::from(entry.messages);
        let changes = tally.changes + 1;
        tally.log_length = length;
        tally.changes = changes;
        self.add(room, &entry)?;
        // This message becomes the retained value of its subject, unless the stored one is newer or was not
        // imported. Subject 0 means that the message is not retained.
        let text = "SELECT 1 FROM retained WHERE room = ? AND subject = ? AND (NOT imported OR (time, id) >= (?, ?))";
        let subject = entry.subject as i64;
        let time = time_column(entry.time);
        if subject != 0 && self.sql.number(text, &[&room, &subject, &time, &entry.id])?.is_none() {
            let is_imported = true;
            self.retain(room, &entry, is_imported)?;
        }
        // Run 0 means that the message belongs to no run.
        if entry.place.run == 0 {
            return Ok(());
        }
        let stored = self.view().run(room, entry.run())?;
        let mut run = stored.clone().unwrap_or_else(|| Run::new(author, entry.place.run, entry.said.at));
        run.add(&entry, changes);
        run.nick = nick;
        run.next_number = entry.span().numbers().end;
        run.time = entry.time;
        run.end_offset = length;
        self.merge_run(room, run, stored.as_ref())
    }
}
