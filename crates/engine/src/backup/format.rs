//! The format of a backup, with its [`Writer`] and [`Reader`]. Neither seeks, so both work on a pipe.
//!
//! ```text
//! backup = "warren backup 1\n", time, entry*, end, the SHA-256 of all before it
//! time   = milliseconds since 1970, in 8 bytes, big-endian
//! ```
//! An entry is a file or a folder, encoded as in an [archive](crate::files::archive). `end` is an entry
//! with an empty path. Paths begin with `state/` or `history/`. Only SQLite's write-ahead log may occur
//! twice, and then the later copy replaces the earlier one.

use std::io::{self, BufRead, Read, Write};

use sha2::{Digest, Sha256};

use super::{Contents, Result, names};
use crate::{
    files::{
        archive::{Entry, Head},
        backup_mark::{FIRST_LINE, is_backup},
        exceptions::printable,
        traits::{FileMetadata, Kind},
    },
    limits::{FILE_PATH_BYTES, FOLDER_DEPTH},
};

/// Number of bytes that are copied at a time. It is the capacity of a pipe.
const PIECE_BYTES: usize = 64 * 1024;

/// Writes a backup, and builds its summary on the way.
pub(super) struct Writer<'a> {
    output: &'a mut dyn Write,
    summary: RunningSummary,
}

/// Reads and verifies a backup, and builds its summary on the way.
pub(super) struct Reader<'a> {
    input: &'a mut dyn BufRead,
    summary: RunningSummary,
}

/// The header of an entry whose path has been validated.
pub(super) struct Item {
    /// The entry's kind and modification time.
    pub(super) metadata: FileMetadata,
    head: Head,
}

/// The hash and the summary of the bytes that have been read or written so far.
#[derive(Default)]
struct RunningSummary {
    hash: Sha256,
    contents: Contents,
}

impl<'a> Writer<'a> {
    pub(super) fn new(output: &'a mut dyn Write, time_ms: u64) -> Result<Self> {
        let mut writer = Writer { output, summary: RunningSummary::default() };
        writer.summary.contents.time_ms = time_ms;
        writer.write(FIRST_LINE)?;
        writer.write(&time_ms.to_be_bytes())?;
        Ok(writer)
    }

    /// Adds an entry whose contents are the next `size` bytes of `source`.
    pub(super) fn add(
        &mut self,
        path: &[u8],
        metadata: FileMetadata,
        size: u64,
        source: &mut dyn Read,
    ) -> Result<()> {
        if !is_valid(path) {
            return Err(format!(
                "the path '{}' is too long or too deep for a backup; move it elsewhere",
                printable(path)
            ));
        }
        self.write(&Head { entry: Entry::Present(metadata), size, path: path.into() }.encode())?;
        in_pieces(size, &mut |piece| {
            source.read_exact(piece).map_err(|e| match e.kind() {
                io::ErrorKind::UnexpectedEof => {
                    format!("'{}' has shrunk during the backup; try again", printable(path))
                }
                _ => format!("cannot read '{}': {e}", printable(path)),
            })?;
            self.summary.contents.on_piece(piece);
            self.write(piece)
        })?;
        self.summary.contents.on_file(path);
        Ok(())
    }

    pub(super) fn contents(&mut self) -> &mut Contents {
        &mut self.summary.contents
    }

    /// Writes the end marker and the hash, and returns the summary.
    pub(super) fn finish(mut self) -> Result<Contents> {
        self.write(
            &Head { entry: Entry::Present(FileMetadata::default()), size: 0, path: Vec::new() }.encode(),
        )?;
        self.write(&self.summary.hash.clone().finalize())?;
        Ok(self.summary.contents)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.summary.add(bytes);
        self.output.write_all(bytes).map_err(|e| format!("cannot write the backup: {e}"))
    }
}

impl<'a> Reader<'a> {
    pub(super) fn new(input: &'a mut dyn BufRead) -> Result<Self> {
        let mut reader = Reader { input, summary: RunningSummary::default() };
        let mut line = [0; FIRST_LINE.len()];
        let mut time = [0; 8];
        reader.read(&mut line)?;
        if line != *FIRST_LINE {
            if is_backup(&line) {
                return Err("the backup is of a later warren; upgrade this one".into());
            }
            return Err(format!(
                "this is no backup of warren, for it begins with '{}'; if it is encrypted or compressed, undo that first",
                printable(&line)
            ));
        }
        reader.read(&mut time)?;
        reader.summary.contents.time_ms = u64::from_be_bytes(time);
        Ok(reader)
    }

    /// Reads the header of the next entry, or returns `None` at the end. [`Self::copy`] must be called for
    /// each item.
    pub(super) fn next_item(&mut self) -> Result<Option<Item>> {
        let head = Head::read(self.input)
            .and_then(|head| head.ok_or(io::ErrorKind::UnexpectedEof.into()))
            .map_err(unreadable)?;
        self.summary.add(&head.encode());
        // A file transfer sends a folder, or a bundle of several files, as one archive. A backup has no
        // archives: a folder's entry has no contents, since each file in the folder has an entry of its own.
        let is_file_or_folder = |kind: Kind| !kind.is_archive() || kind == Kind::Folder && head.size == 0;
        match head.entry {
            _ if head.path.is_empty() => Ok(None),
            Entry::Present(metadata) if is_valid(&head.path) && is_file_or_folder(metadata.kind) => {
                Ok(Some(Item { metadata, head }))
            }
            _ => Err(unreadable(io::ErrorKind::InvalidData.into())),
        }
    }

    /// Reads the contents of the latest item, and passes them to `consume` piece by piece.
    pub(super) fn copy(&mut self, item: &Item, consume: &mut dyn FnMut(&[u8]) -> Result<()>) -> Result<()> {
        in_pieces(item.head.size, &mut |piece| {
            self.read(piece)?;
            self.summary.contents.on_piece(piece);
            consume(piece)
        })?;
        self.summary.contents.on_file(&item.head.path);
        Ok(())
    }

    /// Verifies the hash, and returns the summary. Nothing that was read can be trusted until this has
    /// succeeded.
    pub(super) fn finish(mut self) -> Result<Contents> {
        let expected: [u8; 32] = self.summary.hash.clone().finalize().into();
        let mut hash = [0; 32];
        self.read(&mut hash)?;
        let has_ended = self.input.fill_buf().map_err(unreadable)?.is_empty();
        let has_node_key = self.summary.contents.peer.is_some();
        if hash != expected || !has_ended || !has_node_key {
            return Err(unreadable(io::ErrorKind::InvalidData.into()));
        }
        Ok(self.summary.contents)
    }

    fn read(&mut self, bytes: &mut [u8]) -> Result<()> {
        self.input.read_exact(bytes).map_err(unreadable)?;
        self.summary.add(bytes);
        Ok(())
    }
}

impl Item {
    /// Whether the entry belongs to a history that was outside the state directory.
    pub(super) fn is_external_history(&self) -> bool {
        self.head.path.starts_with(names::HISTORY.as_bytes())
    }

    /// Returns the entry's path without the leading `state/` or `history/`.
    pub(super) fn path(&self) -> &[u8] {
        self.head.path.splitn(2, |byte| *byte == b'/').last().unwrap_or_default()
    }
}

impl RunningSummary {
    fn add(&mut self, bytes: &[u8]) {
        self.hash.update(bytes);
        self.contents.bytes += bytes.len() as u64;
    }
}

/// Whether a backup may contain an entry with this path.
fn is_valid(path: &[u8]) -> bool {
    let text = String::from_utf8_lossy(path);
    let mut parts = text.split('/');
    let is_known = match (parts.next(), parts.next()) {
        (Some(names::STATE), Some(name)) => !names::is_foreign(name) && !names::is_transient(name),
        (Some(names::HISTORY), Some(name)) => names::belongs_to_history(name),
        _ => false,
    };
    // One more level is allowed for the name of a received folder, whose contents may have the full depth.
    is_known
        && parts.count() <= FOLDER_DEPTH + 1
        && path.len() <= FILE_PATH_BYTES
        && names::is_contained(path)
}

/// Calls `step` repeatedly with a buffer, such that the lengths of the buffers add up to `size`.
fn in_pieces(mut size: u64, step: &mut dyn FnMut(&mut [u8]) -> Result<()>) -> Result<()> {
    let mut piece = Vec::new();
    while size > 0 {
        piece.resize(size.min(PIECE_BYTES as u64) as usize, 0);
        step(&mut piece)?;
        size -= piece.len() as u64;
    }
    Ok(())
}

/// Formats the message for a failure to read a backup.
fn unreadable(error: io::Error) -> String {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => "the backup is empty or cut short; use another copy".into(),
        io::ErrorKind::InvalidData => "the backup is damaged; use another copy".into(),
        _ => format!("cannot read the backup: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use crate::backup::{examine, fuzzing};

    #[test]
    fn every_cut_every_changed_bit_and_an_added_byte_are_noticed() {
        let whole = fuzzing::backup();
        assert_eq!(examine(&mut &whole[..]).expect("whole").bytes, whole.len() as u64);
        assert!(examine(&mut &[&whole[..], b"\n"].concat()[..]).is_err());
        for at in 0..whole.len() {
            assert!(examine(&mut &whole[..at]).is_err_and(|why| why.contains("cut short")), "{at}");
            for bit in 0..8 {
                let mut changed = whole.clone();
                changed[at] ^= 1 << bit;
                assert!(examine(&mut &changed[..]).is_err(), "{at}");
            }
        }
    }
}
