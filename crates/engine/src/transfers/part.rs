//! A file or folder that is being received, with the data that is needed to resume it.
//!
//! An incomplete file is accompanied by the hashes of its pieces, and an incomplete folder by a checkpoint.
//! All of these are hidden files in the destination directory. All functions block.
//!
//! A folder, or a bundle of loose files, arrives as one archive.
//!
//! A checkpoint is written once everything before it is synced. It has [`CHECKPOINT_MAGIC`], and six
//! big-endian numbers of 8 bytes. The first is the offset. The others are the state of the [`Unpacker`]: the
//! bytes written, the length of the head, the reason to drop the file or 0, the count of unnamed exceptions,
//! and the length of the named ones. Then follow the head, the named exceptions, and what has arrived of the
//! next piece. Version 1 has only the first three numbers. The first few exceptions are named in a text, and
//! the others are only counted.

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
use warren_base::{files::space::check_space, hash::sha256, memory, store};
use warren_model::{event::TransferState, file_name};

use super::{
    placer::{self, Placer},
    record::Record,
    unpacker::{self, Unpacker},
    wire::{self, HASH_BYTES, PIECE},
};
use crate::{
    files::{
        self, durable,
        exceptions::{Exceptions, Reason},
        os_text,
        packer::Mark,
        traits::Kind,
    },
    limits::FILE_NAME_TRIES,
};

/// Number of bytes between two syncs.
const SYNC_BYTES: u64 = PIECES_PER_SYNC * PIECE;

/// The first line of a checkpoint.
const CHECKPOINT_MAGIC: &[u8] = b"warren folder 2\n";

/// Number of pieces between two syncs of an incomplete file: 8 MiB. No more than that is lost in a power cut,
/// or verified again when a transfer resumes.
const PIECES_PER_SYNC: u64 = 32;

/// The first line of a checkpoint of version 1, which is still read.
const CHECKPOINT_MAGIC_V1: &[u8] = b"warren folder 1\n";

/// An incompletely received file or folder.
pub(super) struct PartialFile {
    /// The file or the folder.
    data: File,
    contents: Contents,
    /// The size of the complete file or archive.
    size: u64,
    /// The permission bits that the group gets: those that it has on the directory if that is setgid, and
    /// otherwise none.
    group_mode: u32,
    /// The number of bytes that are verified and written. Only whole pieces count.
    pub(super) offset: u64,
    /// The number of bytes of the next piece that are in the worker's buffer, and not verified yet.
    pub(super) unverified_bytes: usize,
}

/// What is being received, with the file that allows it to be resumed.
enum Contents {
    /// A single file, with the file that has the hashes of its pieces.
    File(File),
    /// A folder or a bundle of files, with the path of its checkpoint.
    Archive(Box<Unpacker>, PathBuf),
}

impl PartialFile {
    /// Opens or creates the incomplete file or folder, and puts what has arrived of the next piece into
    /// `buffer`.
    pub(super) fn open(record: &Record, buffer: &mut [u8]) -> io::Result<Self> {
        let dir = os_text::decode(record.dir());
        files::make_private_dir(&dir)?;
        let mode = fs::metadata(dir)?.mode();
        let is_setgid = mode & Mode::SGID.bits() != 0;
        let group_mode = if is_setgid { mode & 0o070 } else { 0 };
        let path = record.partial_path();
        let resume_path = record.resume_path();
        let size = record.transfer.size;
        let mut offset = 0;
        let mut unverified_bytes = 0;
        let (data, contents) = if record.traits.kind.is_archive() {
            let checkpoint = match store::read(&resume_path, 2 * PIECE) {
                Err(e) if e.kind() == io::ErrorKind::NotFound => Vec::new(),
                bytes => bytes?,
            };
            let mut unpacker = Box::<Unpacker>::default();
            // A user may have removed the folder, and left its checkpoint.
            if let Some((restored, restored_offset, restored_unverified_bytes)) =
                read_checkpoint(&checkpoint, size, buffer)
                && store::exists(&path)
            {
                *unpacker = restored;
                offset = restored_offset;
                unverified_bytes = restored_unverified_bytes;
            } else {
                // Without a checkpoint, leftovers are useless. Usually there are none, and if they cannot be
                // removed, the next call fails.
                let _ = fs::remove_file(&resume_path);
                let _ = fs::remove_dir_all(&path);
                rustix::fs::mkdirat(CWD, &path, Mode::RWXU)?;
                files::owner::inherit(&path);
            }
            unpacker.placer = Placer::new(record.token, record.traits.kind == Kind::Bundle);
            // An earlier attempt may have stored entries under substitutes for names that the file system
            // refused.
            unpacker.placer.has_substitutes = unpacker.is_resuming;
            let flags = (OFlags::NOFOLLOW | OFlags::DIRECTORY).bits().cast_signed();
            (
                File::options().read(true).custom_flags(flags).open(path)?,
                Contents::Archive(unpacker, resume_path),
            )
        } else {
            (create(&path)?, Contents::File(create(&resume_path)?))
        };
        let mut part = PartialFile { data, contents, size, group_mode, offset, unverified_bytes };
        part.find_resume_offset(buffer)?;
        check_space(&part.data, size - part.offset)?;
        Ok(part)
    }

    /// Finds the offset at which a single file resumes. It verifies the pieces that may not have been synced,
    /// and truncates the file before the first damaged one.
    fn find_resume_offset(&mut self, buffer: &mut [u8]) -> io::Result<()> {
        let Contents::File(hashes) = &self.contents else { return Ok(()) };
        let length = self.data.metadata()?.len().min(self.size);
        // A byte after a multiple of `SYNC_BYTES` is written only when all bytes before that multiple are
        // synced.
        self.offset = length.saturating_sub(1) / SYNC_BYTES * SYNC_BYTES;
        while self.offset < length {
            let (hash, data) = wire::piece(buffer, self.offset, self.size).split_at_mut(HASH_BYTES);
            let count = (length - self.offset).min(PIECE) as usize;
            let is_read = self.data.read_exact_at(&mut data[..count], self.offset).is_ok();
            // The file ends within this piece, which cannot be verified before the rest has arrived.
            if is_read && count < data.len() {
                self.unverified_bytes = count;
                break;
            }
            let has_hash = is_read && hashes.read_exact_at(hash, hash_offset(self.offset)).is_ok();
            if !has_hash || *hash != sha256(data) {
                break;
            }
            self.offset += count as u64;
        }
        self.data.set_len(self.offset)
    }

    /// Appends a verified piece. `marks` point to the files in an archive that have changed or vanished at
    /// the sender, and have to be dropped.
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
                unpacker.write_piece(&self.data, self.group_mode, data, marks)?;
                // `is_resuming` means that files of an earlier attempt may be in the way. That attempt cannot
                // have written beyond the next checkpoint, so the flag is cleared there.
                if (self.offset + PIECE).is_multiple_of(SYNC_BYTES) {
                    unpacker.is_resuming = false;
                }
            }
        }
        self.offset += data.len() as u64;
        self.unverified_bytes = 0;
        Ok(())
    }

    /// Makes all verified pieces survive a power cut, and saves `piece_start`, which is what has arrived of
    /// the next piece.
    pub(super) fn sync(&self, piece_start: &[u8]) -> io::Result<()> {
        match &self.contents {
            Contents::File(_) => {
                durable::sync(&self.data)?;
                memory::drop_cached(&self.data);
                self.data.write_all_at(piece_start, self.offset)
            }
            Contents::Archive(unpacker, path) => {
                durable::sync_file_system(&self.data)?;
                let Unpacker {
                    head, written, drop_reason, exceptions: Exceptions { named, unnamed }, ..
                } = &**unpacker;
                let drop_reason = drop_reason.map_or(0, |reason| reason as u64);
                let numbers =
                    [self.offset, *written, head.len() as u64, drop_reason, *unnamed, named.len() as u64];
                let numbers = numbers.map(u64::to_be_bytes);
                files::write_atomically(
                    path,
                    &[CHECKPOINT_MAGIC, numbers.as_flattened(), head, named.as_bytes(), piece_start].concat(),
                )
            }
        }
    }

    /// Moves the complete file or folder, or each file of a bundle, to its final name.
    pub(super) fn finish(&self, record: &mut Record) -> io::Result<()> {
        // A head that is left over means that the archive has ended in the middle of an entry.
        if matches!(&self.contents, Contents::Archive(unpacker, _) if !unpacker.head.is_empty()) {
            return Err(wire::malformed());
        }
        unpacker::apply_traits(&self.data, record.traits, self.group_mode);
        self.sync(&[])?;
        let part = record.partial_path();
        let dir = record.dir().to_owned();
        let kind = record.traits.kind;
        let name = record.transfer.name.clone();
        // The record is saved before the rename. In the other order, a crash between the two would make the
        // node receive the file twice.
        let mut save = |path: &str| {
            record.transfer.path = path.into();
            match &self.contents {
                Contents::Archive(unpacker, _) if !unpacker.exceptions.is_empty() => {
                    record.set_partial(&unpacker.exceptions.to_string())
                }
                _ => record.set_state(TransferState::Done, ""),
            }
            record.save();
        };
        if kind == Kind::Bundle {
            save(&format!("{dir}/"));
            // A listing may miss entries while others are moved away, so repeat until the folder is empty.
            while fs::remove_dir(&part).is_err_and(|e| e.kind() == io::ErrorKind::DirectoryNotEmpty) {
                for entry in fs::read_dir(&part)? {
                    let (from, is_folder) =
                        entry.and_then(|entry| Ok((entry.path(), entry.file_type()?.is_dir())))?;
                    let name = from.file_name().unwrap_or_default().to_string_lossy();
                    // In a bundle, each name is preceded by a unique number and a space.
                    let (_number, name) = name.split_once(' ').unwrap_or_default();
                    let name = file_name::safe(name);
                    rename(&from, &dir, &name, is_folder, &mut |_| {})?;
                }
            }
            // The folder is gone, but its descriptor still identifies the file system.
            durable::sync_file_system(&self.data)?;
            durable::sync_path(&os_text::decode(dir))
        } else {
            rename(&part, &dir, &name, kind == Kind::Folder, &mut save)?;
            durable::settle(&self.data, &os_text::decode(&record.transfer.path))
        }
    }
}

/// Parses a checkpoint. Returns the unpacker's state, the offset, and how many bytes of the next piece were
/// copied to `buffer`, or `None` if the checkpoint is damaged.
pub(super) fn read_checkpoint(bytes: &[u8], size: u64, buffer: &mut [u8]) -> Option<(Unpacker, u64, usize)> {
    // `count` is how many of the six numbers this version has.
    let (mut rest, count) = match bytes.strip_prefix(CHECKPOINT_MAGIC) {
        Some(rest) => (rest, 6),
        None => (bytes.strip_prefix(CHECKPOINT_MAGIC_V1)?, 3),
    };
    let mut numbers = [0; 6];
    let mut unpacker = Unpacker::default();
    for number in &mut numbers[..count] {
        *number = wire::number(rest.split_off(..8)?);
    }
    let [offset, written, head_bytes, drop_reason, unnamed, named_bytes] = numbers;
    unpacker.head = rest.split_off(..head_bytes as usize)?.into();
    let named = str::from_utf8(rest.split_off(..named_bytes as usize)?).ok()?.into();
    unpacker.exceptions = Exceptions { named, unnamed };
    unpacker.drop_reason = Reason::decode(drop_reason as u8);
    unpacker.written = written;
    unpacker.is_resuming = true;
    if offset > size {
        return None;
    }
    let piece = wire::piece(buffer, offset, size);
    piece[HASH_BYTES..].get_mut(..rest.len())?.copy_from_slice(rest);
    Some((unpacker, offset, rest.len()))
}

/// Returns the position in the file of hashes for the piece at `offset`.
fn hash_offset(offset: u64) -> u64 {
    offset / PIECE * HASH_BYTES as u64
}

/// Like [`rename_to`], but falls back to a plainer name if the file system refuses `name`.
fn rename(
    from: &Path,
    dir: &str,
    name: &str,
    is_folder: bool,
    before_attempt: &mut dyn FnMut(&str),
) -> io::Result<()> {
    match rename_to(from, dir, name, is_folder, before_attempt) {
        Err(e) if Errno::from_io_error(&e).is_some_and(placer::is_name_error) => {
            rename_to(from, dir, &file_name::plain(name), is_folder, before_attempt)
        }
        result => result,
    }
}

/// Moves `from` to `name` in `dir`, or to `name-2.ext` and so on, so that nothing is replaced.
/// `before_attempt` is called with each new path.
fn rename_to(
    from: &Path,
    dir: &str,
    name: &str,
    is_folder: bool,
    before_attempt: &mut dyn FnMut(&str),
) -> io::Result<()> {
    let parts = if is_folder { (name, "") } else { file_name::split(name) };
    for attempt in 1..=FILE_NAME_TRIES {
        let text = file_name::numbered(dir, parts, attempt);
        let path = os_text::decode(&text);
        if fs::symlink_metadata(&path).is_ok() {
            continue;
        }
        before_attempt(&text);
        return match rustix::fs::renameat_with(CWD, from, CWD, &path, RenameFlags::NOREPLACE) {
            Err(Errno::EXIST) => continue,
            // NFS and old kernels do not support the flag, so the name is reserved first.
            Err(Errno::INVAL | Errno::NOSYS) => {
                if is_folder {
                    fs::create_dir(&path)?;
                } else {
                    File::create_new(&path)?;
                }
                fs::rename(from, &path)
            }
            result => Ok(result?),
        };
    }
    Err(io::ErrorKind::AlreadyExists.into())
}

/// Opens or creates a file without following a symbolic link, because other users may write to the directory.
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
