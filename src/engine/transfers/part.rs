//! An incomplete file with the hashes of its pieces, or an incomplete folder with a checkpoint. Both are hidden, in the directory
//! of the complete one. All functions block.
//!
//! A checkpoint is written when all before it is synced. It has [`CHECKPOINT`], and six numbers of 8 bytes, big-endian: the
//! offset, and of the [`Unpacker`] the bytes written, the length of the head, the reason to drop the file or 0, the count of
//! unnamed exceptions, and the length of the named ones. Then follow the head, the named exceptions, and what has arrived of
//! the next piece. Version 1 has only the first three numbers.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use rustix::{
    fs::{CWD, Mode, OFlags, RenameFlags},
    io::Errno,
};

use super::{
    limits,
    placer::{self, Placer},
    record::Record,
    unpacker::{self, Unpacker},
    wire::{self, HASH_BYTES, PIECE},
};
use crate::{
    base::{
        files::{
            self, durable,
            exceptions::{Exceptions, Reason},
            name, os_text,
            packer::Mark,
            traits::Kind,
        },
        hash::sha256,
        memory, store,
    },
    engine::{api::TransferState, limits::FILE_NAME_TRIES},
};

const SYNC_BYTES: u64 = limits::PIECES_PER_SYNC * PIECE;

const CHECKPOINT: &[u8] = b"warren folder 2\n";
const CHECKPOINT_1: &[u8] = b"warren folder 1\n";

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
    Archive(Box<Unpacker>, PathBuf),
}

impl PartialFile {
    /// Opens or creates it, and puts what has arrived of the next piece into `buffer`.
    pub(super) fn open(record: &Record, buffer: &mut [u8]) -> io::Result<Self> {
        let dir = os_text::decode(record.dir());
        files::make_private_dir(&dir)?;
        let mode = fs::metadata(dir)?.mode();
        let group = if mode & Mode::SGID.bits() == 0 { 0 } else { mode & 0o070 };
        let path = record.beside("part");
        let beside = record.beside("hashes");
        let size = record.transfer.size;
        let mut offset = 0;
        let mut begun = 0;
        let (data, contents) = if record.traits.kind.is_archive() {
            let checkpoint = match store::read(&beside, 2 * PIECE) {
                Err(e) if e.kind() == io::ErrorKind::NotFound => Vec::new(),
                bytes => bytes?,
            };
            let mut unpacker = Box::<Unpacker>::default();
            // A user may have removed the folder, and left its checkpoint.
            if let Some(found) = read_checkpoint(&checkpoint, size, buffer).filter(|_| store::exists(&path)) {
                (*unpacker, offset, begun) = found;
            } else {
                // Nothing is known about what is there. Usually that is nothing, and otherwise the next call fails.
                let _ = (fs::remove_file(&beside), fs::remove_dir_all(&path));
                rustix::fs::mkdirat(CWD, &path, Mode::RWXU)?;
                files::owner::inherit(&path);
            }
            unpacker.placer = Placer::new(record.token, record.traits.kind == Kind::Bundle);
            unpacker.placer.has_substitutes = unpacker.is_repeating;
            let flags = (OFlags::NOFOLLOW | OFlags::DIRECTORY).bits().cast_signed();
            (File::options().read(true).custom_flags(flags).open(path)?, Contents::Archive(unpacker, beside))
        } else {
            (create(&path)?, Contents::File(create(&beside)?))
        };
        let mut part = PartialFile { data, contents, size, group, offset, begun };
        part.restore(buffer)?;
        check_space(&part.data, size - part.offset)?;
        Ok(part)
    }

    /// Finds out how far a file is. It ends before the first damaged one of the pieces that may not have been synced.
    fn restore(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        let Contents::File(hashes) = &self.contents else { return Ok(()) };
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
                || *hash != sha256(data)
            {
                break;
            }
            self.offset += count as u64;
        }
        self.data.set_len(self.offset)
    }

    /// Appends a verified piece.
    pub(super) fn append(&mut self, hash: &[u8], data: &[u8], marks: &[Mark]) -> io::Result<()> {
        if self.offset > 0 && self.offset.is_multiple_of(SYNC_BYTES) {
            self.sync(&[])?;
        }
        // Other transfers fill the same file system.
        check_space(&self.data, self.size - self.offset)?;
        match &mut self.contents {
            Contents::File(_) if !marks.is_empty() => return Err(wire::malformed()),
            Contents::File(hashes) => {
                hashes.write_all_at(hash, hash_offset(self.offset))?;
                unpacker::write_behind(&self.data, data, self.offset)?;
            }
            Contents::Archive(unpacker, _) => {
                unpacker.write_piece(&self.data, self.group, data, marks)?;
                // An earlier run has written nothing behind the next checkpoint.
                unpacker.is_repeating &= !(self.offset + PIECE).is_multiple_of(SYNC_BYTES);
            }
        }
        self.offset = self.offset + data.len() as u64;
        self.begun = 0;
        Ok(())
    }

    /// Has all verified pieces outlast a power cut, and keeps the beginning of the next one.
    pub(super) fn sync(&self, begun: &[u8]) -> io::Result<()> {
        match &self.contents {
            Contents::File(_) => {
                durable::sync(&self.data)?;
                memory::drop_cached(&self.data);
                self.data.write_all_at(begun, self.offset)
            }
            Contents::Archive(unpacker, path) => {
                durable::sync_file_system(&self.data)?;
                let Unpacker { head, written, spoiled, exceptions: Exceptions { named, unnamed }, .. } =
                    &**unpacker;
                let spoiled = spoiled.map_or(0, |reason| reason as u64);
                let numbers =
                    [self.offset, *written, head.len() as u64, spoiled, *unnamed, named.len() as u64];
                let numbers = numbers.map(u64::to_be_bytes);
                files::write_atomically(
                    path,
                    &[CHECKPOINT, numbers.as_flattened(), head, named.as_bytes(), begun].concat(),
                )
            }
        }
    }

    /// Gives the complete file or folder its name, or the files of a bundle theirs.
    pub(super) fn finish(&self, record: &mut Record) -> io::Result<()> {
        if matches!(&self.contents, Contents::Archive(unpacker, _) if !unpacker.head.is_empty()) {
            return Err(wire::malformed());
        }
        unpacker::apply(&self.data, record.traits, self.group);
        self.sync(&[])?;
        let part = record.beside("part");
        let dir = record.dir().to_owned();
        let kind = record.traits.kind;
        let name = record.transfer.name.clone();
        // Before the renaming: in the other order, a crash between the two steps would have the file received twice.
        let mut save = |path: &str| {
            record.transfer.path = path.into();
            match &self.contents {
                Contents::Archive(unpacker, _) if !unpacker.exceptions.is_empty() => {
                    record.set_partial(&unpacker.exceptions.to_string())
                }
                _ => record.set(TransferState::Done, ""),
            }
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
            durable::sync_path(&os_text::decode(dir))
        } else {
            rename(&part, &dir, &name, kind == Kind::Folder, &mut save)?;
            durable::settle(&self.data, &os_text::decode(&record.transfer.path))
        }
    }
}

/// Returns the state at a checkpoint, its offset, and how many bytes of the next piece are now in `buffer`. `None`: it is damaged.
pub(super) fn read_checkpoint(bytes: &[u8], size: u64, buffer: &mut [u8]) -> Option<(Unpacker, u64, usize)> {
    let (mut rest, count) =
        bytes.strip_prefix(CHECKPOINT).zip(Some(6)).or(bytes.strip_prefix(CHECKPOINT_1).zip(Some(3)))?;
    let mut numbers = [0; 6];
    let mut unpacker = Unpacker::default();
    for number in &mut numbers[..count] {
        *number = wire::number(rest.split_off(..8)?);
    }
    let [offset, written, head_bytes, spoiled, unnamed, named_bytes] = numbers;
    unpacker.head = rest.split_off(..head_bytes as usize)?.into();
    let named = str::from_utf8(rest.split_off(..named_bytes as usize)?).ok()?.into();
    unpacker.exceptions = Exceptions { named, unnamed };
    unpacker.spoiled = Reason::decode(spoiled as u8);
    unpacker.written = written;
    unpacker.is_repeating = true;
    let piece = (offset <= size).then(|| wire::piece(buffer, offset, size))?;
    piece[HASH_BYTES..].get_mut(..rest.len())?.copy_from_slice(rest);
    Some((unpacker, offset, rest.len()))
}

fn hash_offset(offset: u64) -> u64 {
    offset / PIECE * HASH_BYTES as u64
}

/// As [`rename_to`], and to a plainer name if the disk refuses this one.
fn rename(
    from: &Path,
    dir: &str,
    name: &str,
    is_folder: bool,
    before: &mut dyn FnMut(&str),
) -> io::Result<()> {
    match rename_to(from, dir, name, is_folder, before) {
        Err(e) if Errno::from_io_error(&e).is_some_and(placer::is_about_name) => {
            rename_to(from, dir, &name::plain(name), is_folder, before)
        }
        result => result,
    }
}

/// Moves something to `name` in `dir`, or to `name-2.ext` and so on. It replaces nothing. `before` gets the new path.
fn rename_to(
    from: &Path,
    dir: &str,
    name: &str,
    is_folder: bool,
    before: &mut dyn FnMut(&str),
) -> io::Result<()> {
    let parts = if is_folder { (name, "") } else { name::split(name) };
    for attempt in 1..=FILE_NAME_TRIES {
        let text = name::numbered(dir, parts, attempt);
        let path = os_text::decode(&text);
        if fs::symlink_metadata(&path).is_ok() {
            continue;
        }
        before(&text);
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

/// Opens or creates a file, but follows no link: other users may write to the directory.
pub(super) fn create(path: &Path) -> io::Result<File> {
    let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
    File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .custom_flags(flags)
        .open(path)
        .inspect(|_| files::owner::inherit(path))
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
