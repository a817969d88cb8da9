//! Unpacks a received [archive](crate::files::archive) into a folder as its bytes arrive.
//!
//! `part` feeds it the verified pieces and saves its state in checkpoints, and `placer` chooses the names on
//! the disk. All functions block.
//!
//! Each entry of the archive is a file or a folder, and begins with a head: a part of fixed size that ends
//! with the length of the path, and then the path. An entry's traits are its type and its modification time.

use std::{fs::File, io, num::NonZeroU64, os::unix::fs::FileExt};

use rustix::fs::{Advice, Mode, Timespec, Timestamps};

use super::{
    limits,
    placer::{Created, OpenEntry, Placer},
    wire::{malformed, number},
};
use crate::{
    files::{
        archive::{Entry, FIXED_BYTES, Head},
        exceptions::{Exceptions, Reason},
        packer::Mark,
        traits::{FileMetadata, Kind},
    },
    limits::FILE_PATH_BYTES,
};

/// The state of unpacking, which may pause anywhere within an entry.
#[derive(Default)]
pub(super) struct Unpacker {
    /// The bytes of the current entry's head that have arrived.
    pub(super) head: Vec<u8>,
    /// The number of bytes of the current entry's contents that have been processed.
    pub(super) written: u64,
    /// Why the current file is to be removed once all of its bytes have passed.
    pub(super) drop_reason: Option<Reason>,
    /// The earlier entries that were left out or renamed.
    pub(super) exceptions: Exceptions,
    /// Whether an earlier attempt of this transfer may have created the next files already.
    pub(super) is_resuming: bool,
    pub(super) placer: Placer,
    /// The current file, while its contents are incomplete.
    open_entry: Option<OpenEntry>,
}

impl Unpacker {
    /// Unpacks a piece, and drops the files that the sender has marked in it because they have changed or
    /// vanished. Each mark has the index of a byte of such a file's entry, and the reason.
    pub(super) fn write_piece(
        &mut self,
        root: &File,
        group_mode: u32,
        piece: &[u8],
        marks: &[Mark],
    ) -> io::Result<()> {
        let mut unpacked = 0;
        for &(at, reason) in marks {
            if at < unpacked || at >= piece.len() {
                return Err(malformed());
            }
            self.write(root, group_mode, &piece[unpacked..at])?;
            self.drop_reason = Some(reason);
            unpacked = at;
        }
        self.write(root, group_mode, &piece[unpacked..])
    }

    /// Unpacks the next bytes of the archive below `root`. `group_mode` is passed to [`apply_traits`].
    pub(super) fn write(&mut self, root: &File, group_mode: u32, mut bytes: &[u8]) -> io::Result<()> {
        loop {
            // The last two bytes of the head's fixed part are the length of the path. Until they have
            // arrived, the path counts as empty.
            let path_bytes = self.head.get(FIXED_BYTES - 2..FIXED_BYTES).map_or(0, number) as usize;
            let head_bytes = FIXED_BYTES + path_bytes;
            if path_bytes > FILE_PATH_BYTES {
                return Err(malformed());
            }
            if self.head.len() < head_bytes {
                let (part, rest) = bytes.split_at(bytes.len().min(head_bytes - self.head.len()));
                if part.is_empty() {
                    return Ok(());
                }
                self.head.extend_from_slice(part);
                bytes = rest;
                continue;
            }
            let Head { entry, size, path } =
                Head::read(&mut &*self.head).ok().flatten().ok_or_else(malformed)?;
            let left = size.checked_sub(self.written).ok_or_else(malformed)?;
            let (part, rest) = bytes.split_at(left.min(bytes.len() as u64) as usize);
            match entry {
                // A file. Here `is_archive` means a folder or a bundle.
                Entry::Present(traits) if !traits.kind.is_archive() => {
                    let open_entry = self.add_to_file(root, &path, part)?;
                    if self.written < size {
                        self.open_entry = Some(open_entry);
                        return Ok(());
                    }
                    self.end_file(open_entry, &path, traits, group_mode)?;
                }
                // Only a file has contents, or can be dropped.
                _ if size > 0 || self.drop_reason.is_some() => return Err(malformed()),
                Entry::Present(FileMetadata { kind: Kind::Bundle, .. }) => return Err(malformed()),
                // A folder has two entries. The first has no time, and creates it. The second (the next arm)
                // sets its time and mode. The mode waits because the folder has to keep its setgid bit
                // meanwhile.
                Entry::Present(FileMetadata { modified: None, .. }) => {
                    if !self.is_resuming {
                        // An archive from another program may name a folder more than once. The placer's
                        // cached directory listings would then lack a folder that it has just created.
                        self.placer.forget_listings();
                    }
                    let open_entry = self.placer.open(root, &path, true, Created::Perhaps)?;
                    self.record_if_renamed(&open_entry, &path);
                }
                Entry::Present(traits) => {
                    apply_traits(&self.placer.open(root, &path, true, Created::Yes)?.file, traits, group_mode)
                }
                Entry::LeftOut(reason) => self.exceptions.on_left_out(&path, reason),
                Entry::Retracted(reason) => {
                    // The sender retracts the preceding file.
                    self.placer.forget_listings();
                    self.placer.open(root, &path, false, Created::Perhaps)?.remove_file()?;
                    self.exceptions.on_left_out(&path, reason);
                }
            }
            self.head.clear();
            self.written = 0;
            bytes = rest;
        }
    }

    /// Writes the next bytes of the current file, unless it is to be dropped.
    fn add_to_file(&mut self, root: &File, path: &[u8], bytes: &[u8]) -> io::Result<OpenEntry> {
        let created = if self.is_resuming { Created::Perhaps } else { Created::No };
        let open_entry = match self.open_entry.take() {
            Some(open_entry) => open_entry,
            None => self.placer.open(root, path, false, created)?,
        };
        // The file is shorter than the checkpoint says, so bytes from before the interruption are gone.
        if self.is_resuming && open_entry.file.metadata()?.len() < self.written {
            self.drop_reason.get_or_insert(Reason::Lost);
        }
        if self.drop_reason.is_none() {
            match write_behind(&open_entry.file, bytes, self.written) {
                // A file on FAT has less than 4 GiB.
                Err(e) if e.kind() == io::ErrorKind::FileTooLarge => {
                    self.drop_reason = Some(Reason::TooLarge)
                }
                result => result?,
            }
        }
        self.written += bytes.len() as u64;
        Ok(open_entry)
    }

    /// Sets the time and the mode of a complete file, or removes the file if it is to be dropped.
    fn end_file(
        &mut self,
        open_entry: OpenEntry,
        path: &[u8],
        traits: FileMetadata,
        group_mode: u32,
    ) -> io::Result<()> {
        if let Some(reason) = self.drop_reason.take() {
            self.exceptions.on_left_out(path, reason);
            return open_entry.remove_file();
        }
        apply_traits(&open_entry.file, traits, group_mode);
        self.record_if_renamed(&open_entry, path);
        Ok(())
    }

    /// Records an exception if the entry got a substitute name.
    fn record_if_renamed(&mut self, open_entry: &OpenEntry, path: &[u8]) {
        if open_entry.is_renamed {
            self.exceptions.on_renamed(path, &open_entry.name);
        }
    }
}

/// Sets the time and the mode of a received file or folder. `group_mode` has the permission bits that its
/// group may get.
pub(super) fn apply_traits(file: &File, traits: FileMetadata, group_mode: u32) {
    // Only folders and executables get the execute bits. Other users get no access.
    let mode_mask = if traits.kind == Kind::File { 0o660 } else { 0o770 };
    // Errors are ignored: FAT has no modes, and the contents matter more.
    let _ = rustix::fs::fchmod(file, Mode::from_raw_mode((0o700 | group_mode) & mode_mask));
    if let Some(time) = traits.modified {
        let time =
            Timespec { tv_sec: time.div_euclid(1_000_000_000), tv_nsec: time.rem_euclid(1_000_000_000) as _ };
        let _ = rustix::fs::futimens(file, &Timestamps { last_access: time, last_modification: time });
    }
}

/// Writes bytes to a file. For a whole piece, it starts the write-back at once, so that the next sync does
/// not hold up the stream.
pub(super) fn write_behind(file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
    file.write_all_at(bytes, offset)?;
    if bytes.len() == limits::PIECE_BYTES {
        // This is only advice, so an error does not matter.
        let _ = rustix::fs::fadvise(file, offset, NonZeroU64::new(bytes.len() as u64), Advice::DontNeed);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{fs, io::Read};

    use super::*;
    use crate::files::{TestDir, packer::Packer};

    /// The archive of a folder whose only file is changed by `change` while it is read.
    fn archive(change: fn(&File)) -> Vec<u8> {
        let dir = TestDir::new();
        let file = File::create(dir.0.join("log")).expect("made");
        file.write_all_at(&[7; 1000], 0).expect("written");
        let (mut packer, mut bytes) = (Packer::folder(dir.0.clone()).expect("a folder"), vec![0; 500]);
        packer.read_exact(&mut bytes).expect("packed");
        change(&file);
        packer.read_to_end(&mut bytes).expect("packed");
        bytes
    }

    #[test]
    fn a_file_that_changes_while_it_is_copied_is_taken_back() {
        let (dir, mut unpacker) = (TestDir::new(), Unpacker::default());
        let bytes = archive(|file| file.set_len(600).expect("cut"));
        unpacker.write(&File::open(&dir.0).expect("there"), 0, &bytes).expect("valid");
        assert_eq!(unpacker.exceptions.to_string(), "'log' is left out (it has changed)");
        assert_eq!(fs::read_dir(&dir.0).expect("there").count(), 0);
    }

    #[test]
    fn a_file_whose_beginning_is_gone_at_a_resumption_is_left_out() {
        let (dir, mut unpacker, bytes) = (TestDir::new(), Unpacker::default(), archive(|_| {}));
        let root = File::open(&dir.0).expect("there");
        unpacker.write(&root, 0, &bytes[..500]).expect("valid");
        (unpacker.open_entry, unpacker.is_resuming) = (None, true);
        fs::remove_file(dir.0.join("log")).expect("there");
        unpacker.write(&root, 0, &bytes[500..]).expect("valid");
        assert_eq!(unpacker.exceptions.to_string(), "'log' is left out (its beginning was lost)");
        assert_eq!(fs::read_dir(&dir.0).expect("there").count(), 0);
    }

    #[test]
    fn marks_outside_the_piece_or_out_of_order_are_refused() {
        let bytes = archive(|_| {});
        for (marks, is_valid) in [([0, 900], true), ([900, 0], false), ([0, bytes.len()], false)] {
            let (dir, marks) = (TestDir::new(), marks.map(|at| (at, Reason::Changed)));
            let result =
                Unpacker::default().write_piece(&File::open(&dir.0).expect("there"), 0, &bytes, &marks);
            assert_eq!(result.is_ok(), is_valid, "{marks:?}");
        }
    }
}
