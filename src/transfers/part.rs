//! An incomplete file with the hashes of its pieces, or an incomplete folder with a checkpoint. Both are hidden, in the directory
//! of the complete one. All functions block.
//!
//! A checkpoint is written when all before it is synced. It has [`CHECKPOINT`], then the offset, the state of the [`Unpacker`]
//! (bytes written, length of the head), each in 8 bytes and big-endian, the head, and what has arrived of the next piece.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt},
    path::Path,
};

use rustix::{
    fs::{CWD, Mode, OFlags, RenameFlags},
    io::Errno,
};

use super::{
    record::Record,
    unpacker::{self, Unpacker},
    wire::{self, HASH_BYTES, PIECE},
};
use crate::{
    api::TransferState,
    files::name,
    files::{self, durable, traits::Kind},
    limits, store,
};

const SYNC_BYTES: u64 = limits::PIECES_PER_SYNC * PIECE;

const CHECKPOINT: &[u8] = b"warren folder 1\n";

pub(super) struct PartialFile {
    /// The file or the folder.
    data: File,
    contents: Contents,
    size: u64,
    /// The bits of a mode that the group gets: those that it has in a directory that hands its group down, or none.
    group: u32,
    /// Bytes that are verified and written: whole pieces.
    pub(super) offset: u64,
    /// Bytes of the next piece that are in the worker's buffer, and not verified yet.
    pub(super) begun: usize,
}

enum Contents {
    /// With the file of hashes.
    File(File),
    /// With the path of the checkpoint.
    Archive(Unpacker, String),
}

impl PartialFile {
    /// Opens or creates it, and puts what has arrived of the next piece into `buffer`.
    pub(super) fn open(record: &Record, buffer: &mut [u8]) -> io::Result<Self> {
        files::make_private_dir(Path::new(record.dir()))?;
        let mode = fs::metadata(record.dir())?.mode();
        let group = if mode & Mode::SGID.bits() == 0 { 0 } else { mode & 0o070 };
        let (path, beside, size) = (record.beside("part"), record.beside("hashes"), record.transfer.size);
        let (data, contents) = if record.traits.kind.is_archive() {
            let mut unpacker = Unpacker::default();
            unpacker.is_repeating = match rustix::fs::mkdirat(CWD, path.as_bytes(), Mode::RWXU) {
                Err(Errno::EXIST) => true,
                made => made.map(|()| false)?,
            };
            if !unpacker.is_repeating {
                // A user may have removed the folder, and left its checkpoint.
                let _ = fs::remove_file(&beside);
            }
            let flags = (OFlags::NOFOLLOW | OFlags::DIRECTORY).bits().cast_signed();
            (File::options().read(true).custom_flags(flags).open(path)?, Contents::Archive(unpacker, beside))
        } else {
            (create(&path)?, Contents::File(create(&beside)?))
        };
        let mut part = PartialFile { data, contents, size, group, offset: 0, begun: 0 };
        part.restore(buffer)?;
        check_space(&part.data, size - part.offset)?;
        Ok(part)
    }

    /// Finds out how far it is. A file ends before the first damaged one of the pieces that may not have been synced.
    fn restore(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        let hashes = match &mut self.contents {
            Contents::File(hashes) => hashes,
            Contents::Archive(unpacker, path) => {
                let Ok(bytes) = store::read(Path::new(path), 2 * PIECE) else { return Ok(()) };
                let mut read = || {
                    let (numbers, rest) = bytes.strip_prefix(CHECKPOINT)?.split_at_checked(24)?;
                    let (head, begun) = rest.split_at_checked(wire::number(&numbers[16..]) as usize)?;
                    self.offset = Some(wire::number(&numbers[..8])).filter(|offset| *offset <= self.size)?;
                    (unpacker.written, unpacker.head) = (wire::number(&numbers[8..16]), head.into());
                    self.begun = begun.len();
                    let data = &mut wire::piece(buffer, self.offset, self.size)[HASH_BYTES..];
                    data.get_mut(..begun.len()).map(|data| data.copy_from_slice(begun))
                };
                return read().ok_or_else(|| io::ErrorKind::InvalidData.into());
            }
        };
        let length = self.data.metadata()?.len().min(self.size);
        // A byte behind a multiple of `SYNC_BYTES` is written only after all before it are synced.
        self.offset = length.saturating_sub(1) / SYNC_BYTES * SYNC_BYTES;
        while self.offset < length {
            let (hash, data) = wire::piece(buffer, self.offset, self.size).split_at_mut(HASH_BYTES);
            let count = (length - self.offset).min(PIECE) as usize;
            let is_read = self.data.read_exact_at(&mut data[..count], self.offset).is_ok();
            if is_read && count < data.len() {
                self.begun = count;
                break;
            }
            if !is_read
                || hashes.read_exact_at(hash, hash_offset(self.offset)).is_err()
                || *hash != wire::hash(data)
            {
                break;
            }
            self.offset += count as u64;
        }
        self.data.set_len(self.offset)
    }

    /// Appends a verified piece.
    pub(super) fn append(&mut self, hash: &[u8], data: &[u8]) -> io::Result<()> {
        if self.offset > 0 && self.offset.is_multiple_of(SYNC_BYTES) {
            self.sync(&[])?;
        }
        // Other transfers fill the same file system.
        check_space(&self.data, self.size - self.offset)?;
        match &mut self.contents {
            Contents::File(hashes) => {
                hashes.write_all_at(hash, hash_offset(self.offset))?;
                unpacker::write_behind(&self.data, data, self.offset)?;
            }
            Contents::Archive(unpacker, _) => {
                unpacker.write(&self.data, self.group, data)?;
                // An earlier run has written nothing behind the next checkpoint.
                unpacker.is_repeating &= !(self.offset + PIECE).is_multiple_of(SYNC_BYTES);
            }
        }
        (self.offset, self.begun) = (self.offset + data.len() as u64, 0);
        Ok(())
    }

    /// Has all verified pieces outlast a power cut, and keeps the beginning of the next one.
    pub(super) fn sync(&self, begun: &[u8]) -> io::Result<()> {
        match &self.contents {
            Contents::File(_) => {
                durable::sync(&self.data).and_then(|()| self.data.write_all_at(begun, self.offset))
            }
            Contents::Archive(Unpacker { head, written, .. }, path) => {
                durable::sync_file_system(&self.data)?;
                let numbers = [self.offset, *written, head.len() as u64].map(u64::to_be_bytes);
                files::write_atomically(
                    Path::new(path),
                    &[CHECKPOINT, numbers.as_flattened(), head, begun].concat(),
                )
            }
        }
    }

    /// Gives the complete file or folder its name, or the files of a bundle theirs.
    pub(super) fn finish(&self, record: &mut Record) -> io::Result<()> {
        if matches!(&self.contents, Contents::Archive(unpacker, _) if !unpacker.head.is_empty()) {
            return Err(unpacker::malformed());
        }
        unpacker::apply(&self.data, record.traits, self.group);
        self.sync(&[])?;
        let (part, dir, kind) = (record.beside("part"), record.dir().to_owned(), record.traits.kind);
        let name = record.transfer.name.clone();
        // Before the renaming: in the other order, a crash between the two steps would have the file received twice.
        let mut save = |path: &str| {
            record.transfer.path = path.into();
            record.set(TransferState::Done, "");
            record.save();
        };
        if kind == Kind::Bundle {
            save(&format!("{dir}/"));
            // A listing may miss entries while others leave.
            while fs::remove_dir(&part).is_err_and(|e| e.kind() == io::ErrorKind::DirectoryNotEmpty) {
                for entry in fs::read_dir(&part)? {
                    let (from, is_folder) =
                        entry.and_then(|entry| Ok((entry.path(), entry.file_type()?.is_dir())))?;
                    let name = from.file_name().unwrap_or_default().to_string_lossy();
                    let name = name::safe(name.split_once(' ').unwrap_or_default().1);
                    rename(&from, &dir, &name, is_folder, &mut |_| {})?;
                }
            }
            // The folder is gone, but its descriptor still names the file system.
            durable::sync_file_system(&self.data)?;
            durable::sync_path(Path::new(&dir))
        } else {
            rename(Path::new(&part), &dir, &name, kind == Kind::Folder, &mut save)?;
            durable::settle(&self.data, Path::new(&record.transfer.path))
        }
    }
}

fn hash_offset(offset: u64) -> u64 {
    offset / PIECE * HASH_BYTES as u64
}

/// Moves something to `name` in `dir`, or to `name-2.ext` and so on. It replaces nothing. `before` gets the new path.
fn rename(
    from: &Path,
    dir: &str,
    name: &str,
    is_folder: bool,
    before: &mut dyn FnMut(&str),
) -> io::Result<()> {
    let parts = if is_folder { (name, "") } else { name::split(name) };
    for attempt in 1..=limits::FILE_NAME_TRIES {
        let path = name::numbered(dir, parts, attempt);
        if fs::symlink_metadata(&path).is_ok() {
            continue;
        }
        before(&path);
        return match rustix::fs::renameat_with(CWD, from, CWD, &path, RenameFlags::NOREPLACE) {
            Err(Errno::EXIST) => continue,
            // NFS and old kernels do not know the flag.
            Err(Errno::INVAL | Errno::NOSYS) => {
                if is_folder { fs::create_dir(&path) } else { File::create_new(&path).map(drop) }?;
                fs::rename(from, &path)
            }
            result => Ok(result?),
        };
    }
    Err(io::ErrorKind::AlreadyExists.into())
}

/// Fails if nothing can be received in a directory. One that is missing is not made yet: its disk may be mounted later.
pub(super) fn check_writable(dir: &str) -> io::Result<()> {
    let nearest = Path::new(dir).ancestors().find(|dir| store::exists(dir)).unwrap_or(Path::new("/"));
    let probe = nearest.join(format!(".warren-{}", fastrand::u64(..)));
    fs::create_dir(&probe).and_then(|()| fs::remove_dir(&probe))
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
    let has_inodes = system.f_ffree >= limits::FILE_SPARE_INODES.min(system.f_files / 10);
    if fits && has_inodes { Ok(()) } else { Err(Errno::NOSPC.into()) }
}
