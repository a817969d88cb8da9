//! Replaces a damaged database by a new one with all its intact rows, which `pages.rs` finds. Indexes and
//! counters are computed again, and lost records of runs and rooms are restored from the messages. What else
//! is missing counts as [lost](super::losses).
//!
//! The new file is named `history.db.part` until it is complete. Only then is the old one set aside, so an
//! interruption at any point loses nothing.

use std::{
    fs, io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    time::Duration,
};

use rusqlite::{
    ToSql,
    types::Value::{self, Blob, Integer, Null},
};
use warren_base::{
    faults::{FaultList, Kind, faults},
    files::{self, durable},
    hash::sha256,
    logs, store,
};
use warren_model::DiskKeep;

use super::{
    Database, Writer,
    books::{Metadata, Share},
    failure::{Failure, Result},
    file, limits,
    pages::{Pages, read_big_endian},
    rows::{self, RoomId},
    sql::{Sql, numbers_of, value_of},
};
use crate::{Entry, record::Identify, runs::Run};

impl Database {
    /// Whether the disk has space for a second database.
    pub(crate) fn can_rebuild(dir: &Path) -> bool {
        let (path, new_path) = paths(dir);
        let needed = file::length(&path) + file::length(&file::wal_of(&path));
        store::Disk::of(&path).is_none_or(|disk| disk.free + file::length(&new_path) > needed)
    }

    /// Rebuilds the database in a directory. This process must not have it open. Fails for another program's
    /// file, or for that of a later warren. `identify` returns the room and the author of a stored message,
    /// from which lost names are restored.
    pub(crate) fn rebuild(dir: &Path, identify: Option<Identify<'_>>, faults: &FaultList) -> io::Result<()> {
        let (path, new_path) = paths(dir);
        let _lock = store::lock(&path, Duration::ZERO).map_err(|_| Failure::InUse.explain(&path))?;
        let discard = || {
            // Usually these files do not exist.
            let _ = fs::remove_file(file::wal_of(&new_path));
            let _ = fs::remove_file(&new_path);
        };
        discard();
        let copied = copy_intact_rows(&path, &new_path, identify, faults).inspect_err(|_| discard());
        let (copied_count, old_count) = copied.map_err(|failure| failure.explain(&path))?;
        store::set_aside(&path).and_then(|()| finish(dir)).map_err(|e| Failure::from(e).explain(&path))?;
        // A count below that of the copied messages is wrong, and is left out of the warning.
        let old_count = if old_count < copied_count { "its".into() } else { format!("its {old_count}") };
        logs::warn!(
            "the history '{}' was damaged, and is rebuilt with {copied_count} of {old_count} messages",
            path.display()
        );
        Ok(())
    }
}

/// Renames a finished new database to `history.db`, if the damaged one has been set aside.
pub(super) fn finish(dir: &Path) -> io::Result<()> {
    let (path, new_path) = paths(dir);
    if store::exists(&path) || !store::exists(&new_path) {
        return Ok(());
    }
    if file::length(&file::wal_of(&path)) > 0 {
        store::set_aside(&file::wal_of(&path))?;
    }
    durable::rename(&new_path, &path)
}

/// Reports a fault for as long as the damaged file that was set aside exists. Returns whether it does.
pub(super) fn report(dir: &Path, faults: &FaultList) -> bool {
    let (path, _) = paths(dir);
    let Some(copy) = store::damaged_copy(&path) else { return false };
    let name = path.display().to_string();
    let copy = copy.display();
    let message = format!(
        "'{name}' was damaged or lost, and is rebuilt from what was sound; check its disk, and remove '{copy}'"
    );
    faults!(faults, Kind::Damaged).begin_while(&name, message, move || store::damaged_copy(&path).is_some());
    true
}

/// Returns the path of the database, after following a symbolic link, and the path of its replacement.
fn paths(dir: &Path) -> (PathBuf, PathBuf) {
    let path = dir.join(fs::read_link(dir.join(file::NAME)).unwrap_or(file::NAME.into()));
    let new_path = store::with_suffix(&path, ".part");
    (path, new_path)
}

/// Copies the intact rows into a new database at `new_path`. Returns the number of messages that were copied,
/// and the number that the old database had counted.
fn copy_intact_rows(
    path: &Path,
    new_path: &Path,
    identify: Option<Identify<'_>>,
    faults: &FaultList,
) -> Result<(i64, i64)> {
    let main = files::open(path)?;
    let wal = files::open(&file::wal_of(path)).ok();
    let mut header = [0; 72];
    // An unreadable header is treated as a damaged one.
    let _ = main.read_exact_at(&mut header, 0);
    // SQLite's header has the page size at offset 16, the user version at 60, and the application ID at 68.
    let mut is_warren_file = read_big_endian(&header[68..]) == file::APPLICATION;
    if is_warren_file && read_big_endian(&header[60..64]) > file::VERSION {
        return Err(Failure::NewerVersion);
    }
    let mut new = Database::load(new_path, DiskKeep::default(), faults)?;
    let sql = Sql::new(&new.file.connection);
    sql.pragma("journal_mode=OFF")?;
    sql.batch("BEGIN")?;
    let sizes = [limits::PAGE_BYTES, limits::SMALL_PAGE_BYTES];
    // The room and the subject of each row of the index `by_subject`, which names the values that should be there.
    let mut indexed_subjects = Vec::new();
    let header_page_bytes = read_big_endian(&header[16..18]);
    // If the header names neither of warren's page sizes, both are tried.
    let is_header_valid = sizes.contains(&header_page_bytes);
    for page_bytes in sizes.into_iter().filter(|size| !is_header_valid || *size == header_page_bytes) {
        Pages::new(&main, wal.as_ref(), page_bytes)?.each_row(&mut |row| {
            // The other indexes with three numbers end with a `seq`.
            if let [Integer(room), Integer(subject), Integer(row_id)] = *row
                && row_id < rows::lane_start(1, 0)
            {
                indexed_subjects.push([room, subject]);
            } else if let Some(text) = insert_statement_for(row) {
                let values: Vec<_> = row.iter().map(|value| value as &dyn ToSql).collect();
                // An intact row identifies the file, even if its header is destroyed.
                if sql.change(text, &values)? {
                    is_warren_file = true;
                }
            }
            Ok(())
        })?;
    }
    if !is_warren_file {
        return Err(Failure::Foreign);
    }
    // If the globals are lost, so are the options for how much to keep. Their defaults might delete messages,
    // so the age is then unlimited, and the size is at least twice that of the old file.
    let has_globals = sql.number("SELECT 1 FROM books WHERE room = 0", &[])?.is_some();
    let twice_old_size = 2 * file::length(path);
    let bytes = if twice_old_size > file::default_size_limit(path) { Some(twice_old_size) } else { None };
    let cautious = DiskKeep { age: Some(Duration::MAX), bytes, ..DiskKeep::default() };
    new.metadata = Metadata::load(&sql, if has_globals { DiskKeep::default() } else { cautious }, new_path)?;
    let old_count = new.metadata.message_count();
    recount(&mut new.writer(), identify, &indexed_subjects)?;
    new.file.connection.execute_batch("COMMIT")?;
    durable::sync_path(new_path)?;
    Ok((new.metadata.message_count(), old_count))
}

/// Returns the statement that inserts a recovered row into its table, or `None` if the row is damaged or not
/// needed. The row's shape identifies the table, since no two tables or indexes have records of the same
/// shape.
fn insert_statement_for(row: &[Value]) -> Option<&'static str> {
    let has_valid_checksum = |record: &[u8]| rows::strip_checksum(record).is_some();
    let are_numbers = |values: &[Value]| values.iter().all(|value| matches!(value, Integer(_)));
    match row {
        [Integer(_), Blob(record)] if has_valid_checksum(record) => Some("REPLACE INTO books VALUES(?,?)"),
        [Blob(hash), Blob(_)] if hash.len() == 32 => Some("REPLACE INTO imports VALUES(?,?)"),
        [numbers @ .., _, Blob(record)]
            if numbers.len() == 6 && are_numbers(numbers) && has_valid_checksum(record) =>
        {
            Some("REPLACE INTO runs VALUES(?,?,?,?,?,?,NULL,?8)")
        }
        // The 24 columns of `messages` and `retained`: `seq` or `imported`, `room`, `kind`, `shown`, `wall`,
        // `size`, `time`, `id`, 15 more of which the first 11 are always numbers, and `data`.
        [
            Integer(first),
            Integer(room @ 1..),
            Integer(0..8),
            Integer(_),
            _,
            size,
            Integer(_),
            Blob(id),
            rest @ ..,
            data,
        ] if rest.len() == 15 && are_numbers(&rest[..11]) => {
            let is_sound = match data {
                Blob(data) => sha256(data) == id[..] && *size == Integer(data.len() as i64),
                _ => id.len() == 32 && (data, size) == (&Null, &Null),
            };
            if !is_sound {
                return None;
            }
            // A row of `retained` begins with a flag, and a row of `messages` with its key `seq`, whose high
            // bits must be the row's room.
            match first {
                0 | 1 => {
                    Some("REPLACE INTO retained VALUES(?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?)")
                }
                seq if seq / rows::lane_start(1, 0) == *room => {
                    Some("REPLACE INTO messages VALUES(?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?,?)")
                }
                _ => None,
            }
        }
        _ => None,
    }
}

/// Recomputes the counters, and restores the records of runs, from the copied messages.
fn recount(
    writer: &mut Writer<'_>,
    identify: Option<Identify<'_>>,
    indexed_subjects: &[[i64; 2]],
) -> Result<()> {
    let reader = Sql::new(&writer.file.connection);
    let rooms_with_tally = writer.metadata.clear_counts();
    reader.each("SELECT room, author, run, changed FROM runs NOT INDEXED", &[], &mut |row| {
        let [room, author, run, changed] = numbers_of(row)?;
        let tally = writer.metadata.tally_mut(room);
        tally.changes = tally.changes.max(changed as u64);
        // The latest messages may be lost together with the tally, and their offsets must not be used again.
        let end_offset =
            writer.view().run(room, (author as u64, run as u64))?.map_or(0, |run| run.end_offset);
        let tally = writer.metadata.tally_mut(room);
        tally.log_length = tally.log_length.max(end_offset);
        writer.update_emptied([room, author, run])?;
        Ok(true)
    })?;
    for (text, is_message) in [("SELECT * FROM messages", true), ("SELECT * FROM retained", false)] {
        reader.each(text, &[], &mut |row| {
            let [seq, room, kind] = numbers_of(row)?;
            let is_nameless =
                writer.metadata.tally_mut(room).name.is_empty() && !rooms_with_tally.contains(&room);
            let Some(entry) = writer.view().entry(room, row) else { return Ok(true) };
            // If the room's tally is lost, its name is read from a message. A room that stays without a name
            // counts as forgotten.
            if is_nameless
                && let Some(data) = &entry.data
                && let Some((name, _)) = identify.ok_or(Failure::Nameless)?(data)
                && writer.metadata.find(name.as_str()).is_none()
            {
                writer.metadata.tally_mut(room).name = name.as_str().into();
            }
            writer.metadata.tally_mut(room).has_masked_rows |= entry.is_subject_masked;
            writer.metadata.advance_steady_time(entry.arrived);
            if is_message {
                let tally = writer.metadata.tally_mut(room);
                tally.messages_added = tally.messages_added.max(rows::arrival_of(seq));
                tally.kinds |= 1 << kind;
                tally.log_length = tally.log_length.max(end_offset_of(&entry));
                tally.oldest_ms = Some(tally.oldest_ms.unwrap_or(u64::MAX).min(entry.shown_ms()));
                let size: Option<i64> = value_of(row, rows::Column::Size as usize)?;
                let cost = rows::cost_of(size.unwrap_or(0));
                writer.metadata.add_to_share(
                    &writer.sql,
                    room,
                    Share { id: entry.author as i64, count: 1, cost },
                )?;
                restore_run(writer, room, &entry, identify)?;
            }
            Ok(true)
        })?;
    }
    if writer.metadata.all_rooms().any(|(_, tally)| tally.has_masked_rows) {
        file::raise_version(&writer.sql)?;
    }
    note_losses(writer, indexed_subjects)?;
    // The globals keep the start number of the latest commit, so that a running node recognises its database.
    writer.metadata.globals.start_number -= 1;
    writer.metadata.save(&writer.sql, writer.metadata.globals.steady)
}

/// Records which retained values each room has lost, and that it has to be searched for lost messages.
fn note_losses(writer: &mut Writer<'_>, indexed_subjects: &[[i64; 2]]) -> Result<()> {
    let now = writer.metadata.globals.steady;
    for room in Vec::from_iter(writer.metadata.all_rooms().map(|(room, _)| room)) {
        let mut lost_subjects = Vec::new();
        for [_, subject] in indexed_subjects.iter().filter(|[other, _]| *other == room) {
            let text = "SELECT 1 FROM retained WHERE room = ? AND subject = ?";
            if writer.sql.number(text, &[&room, subject])?.is_none() {
                lost_subjects.push(*subject);
            }
        }
        let value_count = writer.stored_value_count(room)?;
        writer.metadata.tally_mut(room).losses.on_rebuilt(value_count, &lost_subjects, now);
    }
    Ok(())
}

/// Adds a message to the record of its run if it is missing there. Members learn of a message only from that
/// record.
fn restore_run(
    writer: &mut Writer<'_>,
    room: RoomId,
    entry: &Entry,
    identify: Option<Identify<'_>>,
) -> Result<()> {
    let stored = writer.view().run(room, entry.run())?;
    let is_unnumbered = entry.place.run == 0;
    let has_entry = |run: &Run| run.received_messages.missing(entry.span()) == 0;
    if is_unnumbered || stored.as_ref().is_some_and(has_entry) {
        return Ok(());
    }
    // A lost record needs the author's peer ID, which only the message's data has.
    let new_record = || {
        let identify = identify?;
        let (_, author) = identify(entry.data.as_ref()?)?;
        Some(Run::new(author, entry.place.run, entry.said.at))
    };
    let Some(mut run) = stored.clone().or_else(new_record) else { return Ok(()) };
    let tally = writer.metadata.tally_mut(room);
    tally.changes += 1;
    run.add(entry, tally.changes);
    if entry.offset.is_some() {
        run.next_number = entry.span().numbers().end;
        run.time = entry.time;
        run.end_offset = end_offset_of(entry);
    }
    writer.merge_run(room, run, stored.as_ref())
}

/// Returns the offset (the position in the room's order of delivery) after the entry's last message, or 0 if
/// the entry has no offset.
fn end_offset_of(entry: &Entry) -> u64 {
    entry.offset.map_or(0, |(offset, _)| offset.saturating_add(entry.messages.into()))
}
