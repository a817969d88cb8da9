//! Makes the files of an [archive](crate::files::archive) as its bytes arrive. All functions block.
//!
//! Each name of a path is opened relative to the one before it, and none may be a link. So nothing is made outside the folder.

use std::{fs::File, io, num::NonZeroU64, os::unix::fs::FileExt};

use rustix::{
    fs::{Advice, Mode, OFlags, Timespec, Timestamps},
    io::Errno,
};

use super::wire::number;
use crate::{
    files::traits::{Kind, Traits},
    limits,
};

/// Bytes of an entry before its path.
const FIXED_BYTES: usize = 19;

#[derive(Default)]
pub(super) struct Unpacker {
    /// What has arrived of the current entry before its contents.
    pub(super) head: Vec<u8>,
    /// Bytes of its contents that are written.
    pub(super) written: u64,
    /// An earlier run may have made the next files already. Otherwise a name that is taken is an error.
    pub(super) is_repeating: bool,
    file: Option<File>,
}

impl Unpacker {
    /// `group`: as for [`apply`].
    pub(super) fn write(&mut self, root: &File, group: u32, mut bytes: &[u8]) -> io::Result<()> {
        loop {
            let length = FIXED_BYTES + self.head.get(FIXED_BYTES - 2..FIXED_BYTES).map_or(0, number) as usize;
            if length > FIXED_BYTES + limits::FILE_PATH_BYTES {
                return Err(malformed());
            }
            if self.head.len() < length {
                let (part, rest) = bytes.split_at(bytes.len().min(length - self.head.len()));
                if part.is_empty() {
                    return Ok(());
                }
                self.head.extend_from_slice(part);
                bytes = rest;
                continue;
            }
            let traits = self.head.first_chunk().copied().and_then(Traits::decode).ok_or_else(malformed)?;
            let left = number(&self.head[9..17]).checked_sub(self.written).ok_or_else(malformed)?;
            if traits.kind == Kind::Bundle || traits.kind == Kind::Folder && left > 0 {
                return Err(malformed());
            }
            let file = self.file.take().map_or_else(|| self.open(root, traits.kind), Ok)?;
            let (part, rest) = bytes.split_at(left.min(bytes.len() as u64) as usize);
            write_behind(&file, part, self.written)?;
            if (part.len() as u64) < left {
                self.written += part.len() as u64;
                self.file = Some(file);
                return Ok(());
            }
            // Until its second entry, a folder has to keep the bit by which it hands down its group.
            if traits.modified.is_some() || traits.kind != Kind::Folder {
                apply(&file, traits, group);
            }
            self.head.clear();
            (self.written, bytes) = (0, rest);
        }
    }

    /// Opens or makes the file or folder of the current entry.
    fn open(&self, root: &File, kind: Kind) -> io::Result<File> {
        let mut names = self.head[FIXED_BYTES..].split(|byte| *byte == b'/').enumerate().peekable();
        let mut opened: Option<File> = None;
        while let Some((depth, name)) = names.next() {
            if matches!(name, b"" | b"." | b"..") || depth >= limits::FOLDER_DEPTH {
                return Err(malformed());
            }
            let parent = opened.as_ref().unwrap_or(root);
            let flags = match (names.peek(), kind) {
                (Some(_), _) => OFlags::DIRECTORY,
                (None, Kind::Folder) => match rustix::fs::mkdirat(parent, name, Mode::RWXU) {
                    Ok(()) | Err(Errno::EXIST) => OFlags::DIRECTORY,
                    Err(e) => return Err(e.into()),
                },
                _ if self.is_repeating => OFlags::WRONLY | OFlags::CREATE,
                _ => OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL,
            };
            let flags = flags | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
            opened = Some(match rustix::fs::openat(parent, name, flags, Mode::RUSR | Mode::WUSR) {
                // Unlike a missing disk, a folder that the archive lacks does not come back.
                Err(Errno::NOENT) => return Err(malformed()),
                result => result?.into(),
            });
        }
        opened.ok_or_else(malformed)
    }
}

/// Gives a received file or folder its time and its mode. `group`: the bits of a mode that its group may have.
pub(super) fn apply(file: &File, traits: Traits, group: u32) {
    let most = if traits.kind == Kind::File { 0o660 } else { 0o770 };
    // FAT has no modes, and the contents matter more.
    let _ = rustix::fs::fchmod(file, Mode::from_raw_mode((0o700 | group) & most));
    if let Some(time) = traits.modified {
        let time =
            Timespec { tv_sec: time.div_euclid(1_000_000_000), tv_nsec: time.rem_euclid(1_000_000_000) as _ };
        let _ = rustix::fs::futimens(file, &Timestamps { last_access: time, last_modification: time });
    }
}

/// Writes bytes. The disk begins with a whole piece at once, so that the next sync does not hold up the stream.
pub(super) fn write_behind(file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
    file.write_all_at(bytes, offset)?;
    if bytes.len() == limits::PIECE_BYTES {
        // It is only advice.
        let _ = rustix::fs::fadvise(file, offset, NonZeroU64::new(bytes.len() as u64), Advice::DontNeed);
    }
    Ok(())
}

pub(super) fn malformed() -> io::Error {
    io::Error::other("the peer sent a malformed folder")
}
