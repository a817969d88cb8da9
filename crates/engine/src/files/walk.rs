//! Traverses a folder to list the entries of its [archive](super::archive), in the order in which the file
//! system returns them. It does blocking I/O.

use std::{
    fs::{self, DirEntry, ReadDir},
    io,
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

use rustix::io::Errno;

use super::{
    archive::{Entry, Head},
    exceptions::{Reason, printable},
    os_text, secrets,
    traits::FileMetadata,
};
use crate::limits::{FILE_PATH_BYTES, FOLDER_DEPTH};

/// A depth-first traversal of a folder.
pub(crate) struct Walk {
    /// The folders that are being read, the innermost last, with their paths in the archive.
    folders: Vec<(ReadDir, PathBuf, FileMetadata)>,
    /// Number of links, special files and working files (see `is_working_file`) that were skipped so far.
    skipped: u64,
    /// The path of the first skipped file, as an example for the user.
    first_skipped: String,
    /// Whether any of warren's own working files were skipped.
    has_skipped_working_file: bool,
}

impl Walk {
    pub(crate) fn new(root: &Path) -> io::Result<Self> {
        let folders = vec![(fs::read_dir(root)?, PathBuf::new(), FileMetadata::default())];
        Ok(Walk { folders, skipped: 0, first_skipped: String::new(), has_skipped_working_file: false })
    }

    /// Returns the header of the next entry, or `None` at the end. A folder below the root has two entries:
    /// one without a time before its children, and one with its time after them.
    pub(crate) fn next_head(&mut self) -> io::Result<Option<Head>> {
        while let Some((entries, folder, metadata)) = self.folders.last_mut() {
            let mut path = folder.clone();
            let metadata = *metadata;
            let found = match entries.next() {
                Some(Ok(entry)) => {
                    path.push(entry.file_name());
                    self.examine(&entry, &path)
                }
                Some(Err(e)) => {
                    // The rest of this folder is unknown, and is reported as one omitted entry, `FOLDER/*`.
                    path.push("*");
                    self.folders.pop();
                    Err(e)
                }
                None => {
                    self.folders.pop();
                    // The folder's second entry, which has its time. The root has no entries.
                    let was_root = self.folders.is_empty();
                    Ok(if was_root { None } else { Some((Entry::Present(metadata), 0)) })
                }
            };
            let found = match found {
                Ok(found) => found,
                Err(e) => Some((Entry::LeftOut(reason_of(e)?), 0)),
            };
            if let Some((entry, size)) = found {
                let mut path = path.as_os_str().as_bytes().to_vec();
                // The system cannot open a longer path, so this truncates only the paths of omitted files.
                path.truncate(FILE_PATH_BYTES);
                return Ok(Some(Head { entry, size, path }));
            }
        }
        Ok(None)
    }

    /// Describes the files that were skipped so far. The text is empty if there are none.
    pub(crate) fn skipped(&self) -> String {
        match self.skipped {
            0 => String::new(),
            count => {
                let own = if self.has_skipped_working_file {
                    "warren's keys, state, history and transfers, "
                } else {
                    ""
                };
                format!("{own}links and special files are skipped: {count}, such as '{}'", self.first_skipped)
            }
        }
    }

    /// Returns the archive entry and size for a directory entry, or `None` if it is skipped. Descends into a
    /// folder.
    fn examine(&mut self, entry: &DirEntry, path: &Path) -> io::Result<Option<(Entry, u64)>> {
        let kind = entry.file_type()?;
        let is_working = is_working_file(&entry.path());
        if kind.is_file() && !is_working {
            let metadata = super::open(&entry.path())?.metadata()?;
            return Ok(Some((Entry::Present(FileMetadata::of(&metadata)), metadata.len())));
        }
        if !kind.is_dir() || is_working {
            if self.skipped == 0 {
                self.first_skipped = printable(path.as_os_str().as_bytes());
            }
            self.has_skipped_working_file |= is_working;
            self.skipped += 1;
            return Ok(None);
        }
        if self.folders.len() >= FOLDER_DEPTH {
            return Ok(Some((Entry::LeftOut(Reason::TooDeep), 0)));
        }
        let metadata = FileMetadata::of(&fs::metadata(entry.path())?);
        self.folders.push((fs::read_dir(entry.path())?, path.into(), metadata));
        Ok(Some((Entry::Present(FileMetadata { modified: None, ..metadata }), 0)))
    }
}

/// Whether a path is one of a node's [secret files](secrets), or a partly received file.
fn is_working_file(path: &Path) -> bool {
    let name = os_text::encode(path.file_name().unwrap_or_default());
    let is_partly_received =
        name.starts_with(".warren-") && (name.ends_with(".part") || name.ends_with(".hashes"));
    is_partly_received || secrets::is_secret(path)
}

/// Converts an I/O error into the reason for omitting one file. Returns `Err` if the error would affect any
/// other file too.
pub(super) fn reason_of(error: io::Error) -> io::Result<Reason> {
    match Errno::from_io_error(&error) {
        Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM) => Err(error),
        Some(Errno::NOENT | Errno::NOTDIR) => Ok(Reason::Vanished),
        Some(Errno::NAMETOOLONG) => Ok(Reason::TooDeep),
        // An error without an errno is warren's own: the file has another size or time, or is no longer a
        // regular file. `LOOP` means that a symbolic link is in the way.
        Some(Errno::LOOP) | None => Ok(Reason::Changed),
        Some(_) => Ok(Reason::Unreadable),
    }
}
