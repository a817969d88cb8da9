//! The archive format, in which a transfer to a peer streams a folder or a *bundle*: several separate files.
//! An archive is generated on the fly, and is a sequence of entries. Numbers are big-endian, and the sizes
//! below are in bytes.
//!
//! ```text
//! kind (1)  modified (8)  size (8)  length of the path (2)  path  contents (size)
//! ```
//!
//! The first two fields are the [`FileMetadata`]. A path consists of the raw bytes of its components, joined by
//! `/`. A folder has two entries without contents: one without a time before its children, and one with its
//! time after them. There are no links and no special files. In a bundle, each path is a unique number, a
//! space and a name.
//!
//! An entry whose kind is 128 plus a [`Reason`] has no contents, and names a file that the sender omits. With
//! 192 instead of 128, the entry retracts the preceding file.

use std::{
    fs,
    io::{self, BufRead},
    os::unix::ffi::OsStrExt,
    path::Path,
};

pub(crate) use super::open_in;
use super::{exceptions::Reason, os_text, traits::FileMetadata};

/// Size of an entry's fields before the path.
pub(crate) const FIXED_BYTES: usize = 19;

/// Added to a [`Reason`] to form the kind of an [`Entry::LeftOut`].
const LEFT_OUT: u8 = 128;
/// Added to a [`Reason`] to form the kind of an [`Entry::Retracted`].
const RETRACTED: u8 = 192;

/// The header of an entry: everything but the contents.
pub struct Head {
    pub entry: Entry,
    /// The size of the contents in bytes.
    pub size: u64,
    /// At most [`crate::limits::FILE_PATH_BYTES`] long.
    pub path: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Entry {
    /// A file or a folder.
    Present(FileMetadata),
    /// A file or folder that the sender omits.
    LeftOut(Reason),
    /// Retracts the preceding file, which the receiver must discard.
    Retracted(Reason),
}

impl Head {
    pub fn encode(&self) -> Vec<u8> {
        // The fields `kind` and `modified`.
        let mut start = [0; 9];
        match self.entry {
            Entry::Present(traits) => start = traits.encode(),
            Entry::LeftOut(reason) => start[0] = LEFT_OUT + reason as u8,
            Entry::Retracted(reason) => start[0] = RETRACTED + reason as u8,
        }
        [&start[..], &self.size.to_be_bytes(), &(self.path.len() as u16).to_be_bytes(), &self.path].concat()
    }

    /// Reads the next header. Returns `None` at the end of the input.
    pub fn read(input: &mut dyn BufRead) -> io::Result<Option<Self>> {
        if input.fill_buf()?.is_empty() {
            return Ok(None);
        }
        let mut start = [0; 9];
        let mut size = [0; 8];
        let mut length = [0; 2];
        for field in [&mut start[..], &mut size, &mut length] {
            input.read_exact(field)?;
        }
        let entry = match start[0] {
            kind @ RETRACTED.. => Reason::decode(kind - RETRACTED).map(Entry::Retracted),
            kind @ LEFT_OUT.. => Reason::decode(kind - LEFT_OUT).map(Entry::LeftOut),
            _ => FileMetadata::decode(start).map(Entry::Present),
        };
        let mut path = vec![0; u16::from_be_bytes(length).into()];
        input.read_exact(&mut path)?;
        Ok(Some(Head {
            entry: entry.ok_or(io::ErrorKind::InvalidData)?,
            size: u64::from_be_bytes(size),
            path,
        }))
    }
}

/// Returns the last component of a path, resolving a final `.` or `..`. The result is empty for the root. A
/// byte that is not UTF-8 is written like `%E9`.
pub fn name_of(path: &str) -> String {
    let name = |path: &Path| path.file_name().map(|name| os_text::with_mark(name.as_bytes(), "%"));
    let path = os_text::decode(path);
    name(&path).or_else(|| name(&fs::canonicalize(&path).ok()?)).unwrap_or_default()
}

/// Returns the error for a file that was modified while it was being sent.
pub fn changed() -> io::Error {
    io::Error::other("it has changed meanwhile; send it again, or a copy of it")
}
