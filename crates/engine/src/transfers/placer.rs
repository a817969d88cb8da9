//! Creates the file or folder for each entry of a received archive, so that no two entries share one. The
//! unpacker then writes the contents. All functions block.
//!
//! A file system may refuse a name, as FAT refuses `12:00`, or treat two names as one, such as `Notes` and
//! `NOTES`. Such an entry gets a substitute name, such as `12_00~5f3a9c1d`. The substitute depends only on
//! the name and the transfer, so it is found again after a crash.
//!
//! Each component of a path is opened relative to the one before it, and none may be a symbolic link. So
//! nothing is created outside the folder.
//!
//! A run is one attempt to receive the archive. A resumed transfer may find entries of an earlier run.

use std::{
    fs::File,
    hash::{BuildHasher, RandomState},
    io,
};

use rustix::{
    fs::{AtFlags, Dir, FileType, Mode, OFlags},
    io::Errno,
};
use warren_base::hash::sha256;
use warren_model::file_name;

use super::wire::{self, malformed};
use crate::{
    files::{archive::open_in, os_text, owner},
    limits::FOLDER_DEPTH,
};

/// Maps the paths of one archive to files and folders on the disk.
#[derive(Default)]
pub(super) struct Placer {
    /// The random number that identifies the transfer. It keeps substitutes distinct from those of an earlier
    /// transfer that are in the folder.
    token: u64,
    /// Whether the archive is a bundle: loose files, each named with a unique number, a space and its own
    /// name.
    is_bundle: bool,
    /// Whether any entry may have a substitute. Until then, none is looked for.
    pub(super) has_substitutes: bool,
    /// A cache for `is_listed`. It covers each folder along the current path in which a name already existed,
    /// and has the folder's path and the sorted hashes of the names in it.
    listings: Vec<(Vec<u8>, Vec<u64>)>,
    hasher: RandomState,
}

/// Whether an entry has been created on the disk already.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Created {
    No,
    /// The entry may exist, as after a crash. An existing name counts only in exactly the same spelling.
    Perhaps,
    Yes,
}

/// The open file or folder for an entry of the archive.
pub(super) struct OpenEntry {
    pub(super) file: File,
    parent: File,
    /// The entry's name on the disk, which may be a substitute.
    pub(super) name: Vec<u8>,
    /// Whether the name is a substitute that must be reported to the user.
    pub(super) is_renamed: bool,
}

impl Placer {
    pub(super) fn new(token: u64, is_bundle: bool) -> Self {
        Placer { token, is_bundle, ..Self::default() }
    }

    /// Opens or creates the file or folder for a path of the archive.
    pub(super) fn open(
        &mut self,
        root: &File,
        path: &[u8],
        is_folder: bool,
        created: Created,
    ) -> io::Result<OpenEntry> {
        let names: Vec<&[u8]> = path.split(|byte| *byte == b'/').collect();
        let is_invalid = |name: &&[u8]| matches!(*name, b"" | b"." | b"..") || name.contains(&0);
        if names.len() > FOLDER_DEPTH || names.iter().any(is_invalid) {
            return Err(malformed());
        }
        let (&entry_name, folders) = names.split_last().ok_or_else(malformed)?;
        let mut parent = root.try_clone()?;
        for (depth, name) in folders.iter().enumerate() {
            let substitute = self.find_substitute(&parent, name, depth);
            parent = match open_in(&parent, substitute.as_deref().unwrap_or(name), OFlags::DIRECTORY) {
                // The archive lacks this folder. Unlike a missing disk, that is not worth waiting for.
                Err(Errno::NOENT) => return Err(malformed()),
                result => result?,
            };
        }
        let depth = folders.len();
        let folder = &path[..path.len() - entry_name.len()];
        let open_existing =
            |name: &[u8]| open_in(&parent, name, if is_folder { OFlags::DIRECTORY } else { OFlags::WRONLY });
        let substitute =
            if created == Created::No { None } else { self.find_substitute(&parent, entry_name, depth) };
        let (file, name) = match substitute {
            Some(name) => (open_existing(&name)?, name),
            None => match create(&parent, entry_name, is_folder) {
                Err(Errno::EXIST) if type_of(&parent, entry_name) == Some(FileType::Symlink) => {
                    return Err(malformed());
                }
                // The existing name is this entry itself, and not another entry that the file system confuses
                // with it.
                Err(Errno::EXIST)
                    if created == Created::Yes
                        || created == Created::Perhaps && self.is_listed(&parent, folder, entry_name)? =>
                {
                    (open_existing(entry_name)?, entry_name.into())
                }
                Err(e) if is_name_error(e) => {
                    self.create_substitute(&parent, entry_name, depth, is_folder)?
                }
                file => (file?, entry_name.into()),
            },
        };
        Ok(OpenEntry { file, parent, is_renamed: name != entry_name && !self.is_bundled(depth), name })
    }

    /// Whether a folder contains a name in exactly this spelling. If a name exists but is not listed, the
    /// file system treats it as the name of another entry.
    fn is_listed(&mut self, folder: &File, path: &[u8], name: &[u8]) -> io::Result<bool> {
        self.listings.retain(|(listed, _)| path.starts_with(listed));
        // One listing of a folder is enough, because only the entries that an earlier run has created matter.
        if self.listings.last().is_none_or(|(listed, _)| listed != path) {
            let mut hashes = Vec::new();
            for entry in Dir::read_from(folder)? {
                hashes.try_reserve(1)?;
                hashes.push(self.hasher.hash_one(entry?.file_name().to_bytes()));
            }
            hashes.sort_unstable();
            self.listings.push((path.into(), hashes));
        }
        let hash = self.hasher.hash_one(name);
        Ok(self.listings.last().is_some_and(|(_, hashes)| hashes.binary_search(&hash).is_ok()))
    }

    /// Drops the cached listings, because the next [`Created::Perhaps`] concerns an entry that this run may
    /// have created.
    pub(super) fn forget_listings(&mut self) {
        self.listings.clear();
    }

    /// Returns the substitute for a name, if one exists in `parent`.
    fn find_substitute(&self, parent: &File, name: &[u8], depth: usize) -> Option<Vec<u8>> {
        if !self.has_substitutes {
            return None;
        }
        self.substitutes(name, depth).into_iter().find(|name| type_of(parent, name).is_some())
    }

    fn create_substitute(
        &mut self,
        parent: &File,
        name: &[u8],
        depth: usize,
        is_folder: bool,
    ) -> io::Result<(File, Vec<u8>)> {
        self.has_substitutes = true;
        let [safe, plain] = self.substitutes(name, depth);
        match create(parent, &safe, is_folder) {
            Err(e) if e != Errno::EXIST && is_name_error(e) => {
                Ok((create(parent, &plain, is_folder)?, plain))
            }
            file => Ok((file?, safe)),
        }
    }

    /// Returns the two possible substitutes for a name. The one that is closer to the name comes first.
    fn substitutes(&self, name: &[u8], depth: usize) -> [Vec<u8>; 2] {
        // The name as text, with `%` marking each byte that is not UTF-8.
        let text = os_text::with_mark(name, "%");
        if self.is_bundled(depth)
            && let Some((number, rest)) = text.split_once(' ')
        {
            let safe = file_name::safe(rest);
            return [&safe, &file_name::plain(&safe)].map(|name| format!("{number} {name}").into());
        }
        let tag = wire::number(&sha256([&self.token.to_be_bytes(), name].concat())[..4]);
        let safe = file_name::safe(text.trim_end_matches(['.', ' ']));
        [&safe, &file_name::plain(&safe)].map(|name| {
            let (stem, extension) = file_name::split(name);
            format!("{stem}~{tag:08x}{extension}").into()
        })
    }

    /// Whether an entry at this depth is a file of a bundle. Its number already makes its name unique. Its
    /// substitute is not reported, because the file gets a safe name in the end anyway, on any file system,
    /// as a file that is sent alone does.
    fn is_bundled(&self, depth: usize) -> bool {
        self.is_bundle && depth == 0
    }
}

impl OpenEntry {
    pub(super) fn remove_file(self) -> io::Result<()> {
        // NFS and FUSE would keep an open file under a hidden name.
        drop(self.file);
        Ok(rustix::fs::unlinkat(&self.parent, self.name, AtFlags::empty())?)
    }
}

/// Whether an error may be caused by the name, so that another name may work. File systems do not agree on
/// the error for a name that they refuse.
pub(super) fn is_name_error(error: Errno) -> bool {
    [Errno::EXIST, Errno::INVAL, Errno::ILSEQ, Errno::NAMETOOLONG, Errno::NOENT, Errno::PERM, Errno::ACCESS]
        .contains(&error)
}

/// Creates a new file or folder.
fn create(parent: &File, name: &[u8], is_folder: bool) -> Result<File, Errno> {
    // FAT silently drops the dots at the end of a name, and what remains may be the name of a later entry.
    // So if creating `a.` makes `a` appear, the new entry is removed, and the name counts as refused.
    let last_kept = name.iter().rposition(|byte| !b". ".contains(byte));
    let trimmed = &name[..last_kept.map_or(name.len(), |at| at + 1)];
    let may_be_trimmed = trimmed != name && type_of(parent, trimmed).is_none();
    let file = if is_folder {
        rustix::fs::mkdirat(parent, name, Mode::RWXU)?;
        open_in(parent, name, OFlags::DIRECTORY)?
    } else {
        open_in(parent, name, OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL)?
    };
    owner::inherit_in(parent, name);
    if may_be_trimmed && type_of(parent, trimmed).is_some() {
        drop(file);
        rustix::fs::unlinkat(parent, name, if is_folder { AtFlags::REMOVEDIR } else { AtFlags::empty() })?;
        return Err(Errno::INVAL);
    }
    Ok(file)
}

fn type_of(parent: &File, name: &[u8]) -> Option<FileType> {
    let metadata = rustix::fs::statat(parent, name, AtFlags::SYMLINK_NOFOLLOW).ok()?;
    Some(FileType::from_raw_mode(metadata.st_mode))
}
