//! An incomplete file, and beside it the hashes of its pieces. Both are hidden, in the directory of the complete one. All
//! functions block.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::Path,
};

use rustix::{
    fs::{CWD, OFlags, RenameFlags},
    io::Errno,
};

use super::{
    record::Record,
    wire::{self, HASH_BYTES, PIECE},
};
use crate::{api::TransferState, files, limits};

const SYNC_BYTES: u64 = limits::PIECES_PER_SYNC * PIECE;

pub(super) struct PartialFile {
    data: File,
    hashes: File,
    size: u64,
    /// Bytes that are verified and written: whole pieces.
    pub(super) offset: u64,
}

impl PartialFile {
    /// Opens or creates it, and verifies the pieces that may not have been synced. It ends before the first damaged one.
    pub(super) fn open(record: &Record, buffer: &mut [u8]) -> io::Result<Self> {
        files::make_private_dir(Path::new(record.dir()))?;
        let (data, hashes) = (create(&record.beside("part"))?, create(&record.beside("hashes"))?);
        let size = record.transfer.size;
        // A byte behind a multiple of `SYNC_BYTES` is written only after all before it are synced.
        let offset = data.metadata()?.len().min(size).saturating_sub(1) / SYNC_BYTES * SYNC_BYTES;
        let mut part = PartialFile { data, hashes, size, offset };
        while part.offset < size {
            let (hash, data) = wire::piece(buffer, part.offset, size).split_at_mut(HASH_BYTES);
            let is_read = part.data.read_exact_at(data, part.offset).is_ok()
                && part.hashes.read_exact_at(hash, part.hash_offset()).is_ok();
            if !is_read || *hash != wire::hash(data) {
                break;
            }
            part.offset += data.len() as u64;
        }
        part.data.set_len(part.offset)?;
        check_space(&part.data, size - part.offset)?;
        Ok(part)
    }

    /// Appends a verified piece.
    pub(super) fn append(&mut self, hash: &[u8], data: &[u8]) -> io::Result<()> {
        if self.offset.is_multiple_of(SYNC_BYTES) {
            self.data.sync_all()?;
        }
        // Other transfers fill the same file system.
        check_space(&self.data, self.size - self.offset)?;
        self.hashes.write_all_at(hash, self.hash_offset())?;
        self.data.write_all_at(data, self.offset)?;
        self.offset += data.len() as u64;
        Ok(())
    }

    /// Gives the complete file its name, or `name-2.ext` and so on. It replaces no other file.
    pub(super) fn finish(&self, record: &mut Record) -> io::Result<()> {
        self.data.sync_all()?;
        let (part, name) = (record.beside("part"), record.transfer.name.clone());
        let (stem, extension) = name.split_at(name.find('.').unwrap_or(name.len()));
        for attempt in 1..=limits::FILE_NAME_TRIES {
            let number = if attempt == 1 { String::new() } else { format!("-{attempt}") };
            let path = format!("{}/{stem}{number}{extension}", record.dir());
            if fs::symlink_metadata(&path).is_ok() {
                continue;
            }
            // In the other order, a crash between the two steps would have the file received twice.
            record.transfer.path.clone_from(&path);
            record.set(TransferState::Done, "");
            record.save();
            match rustix::fs::renameat_with(CWD, &part, CWD, &path, RenameFlags::NOREPLACE) {
                Err(Errno::EXIST) => continue,
                // NFS and old kernels do not know the flag.
                Err(Errno::INVAL | Errno::NOSYS) => {
                    File::create_new(&path)?;
                    fs::rename(&part, &path)?;
                }
                result => result?,
            }
            // Some file systems cannot sync a directory.
            let _ = File::open(record.dir()).and_then(|dir| dir.sync_all());
            return Ok(());
        }
        Err(io::ErrorKind::AlreadyExists.into())
    }

    fn hash_offset(&self) -> u64 {
        self.offset / PIECE * HASH_BYTES as u64
    }
}

/// Opens or creates a file, but follows no link: other users may write to the directory.
pub(super) fn create(path: &str) -> io::Result<File> {
    let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
    File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .custom_flags(flags)
        .open(path)
}

/// Fails unless the file system of `file` has room for so many bytes more, and some to spare.
pub(super) fn check_space(file: &File, bytes: u64) -> io::Result<()> {
    let system = rustix::fs::fstatvfs(file)?;
    let [all, free] = [system.f_blocks, system.f_bavail].map(|blocks| blocks.saturating_mul(system.f_frsize));
    // Some file systems report no size.
    let fits = all == 0 || free.saturating_sub(limits::FILE_SPARE_BYTES.min(all / 10)) >= bytes;
    if fits { Ok(()) } else { Err(Errno::NOSPC.into()) }
}
