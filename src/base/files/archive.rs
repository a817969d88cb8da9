//! A folder as one stream of bytes, made on the fly. It is a row of entries; numbers are big-endian.
//!
//! ```text
//! kind (1)  modified (8)  size (8)  length of the path (2)  path  contents (size)
//! ```
//!
//! The first two are [`Traits`]. A path is the bytes of its names, joined by `/`. A folder has two entries without contents: one
//! without a time before all that is in it, and one with its time behind that. There are no links and no special files. In a
//! bundle, each path is a number that makes it unique, a space, and a name.
//!
//! An entry of the kind 128 plus a [`Reason`] has no contents, and names something that the sender leaves out. With 192 in place
//! of 128, it takes back the file before it. warren 0.3 refuses an archive that has either.

use std::{
    fs,
    io::{self, BufRead},
    os::unix::ffi::OsStrExt,
    path::Path,
};

pub(crate) use super::open_in;
use super::{exceptions::Reason, os_text, traits::Traits};

/// Bytes of an entry before its path.
pub(crate) const FIXED_BYTES: usize = 19;

const LEFT_OUT: u8 = 128;
const TAKEN_BACK: u8 = 192;

/// An entry without its contents.
pub(crate) struct Head {
    pub(crate) entry: Entry,
    pub(crate) size: u64,
    /// At most [`crate::base::limits::FILE_PATH_BYTES`].
    pub(crate) path: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Entry {
    /// A file or a folder.
    Present(Traits),
    LeftOut(Reason),
    TakenBack(Reason),
}

impl Head {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut start = [0; 9];
        match self.entry {
            Entry::Present(traits) => start = traits.encode(),
            Entry::LeftOut(reason) => start[0] = LEFT_OUT + reason as u8,
            Entry::TakenBack(reason) => start[0] = TAKEN_BACK + reason as u8,
        }
        [&start[..], &self.size.to_be_bytes(), &(self.path.len() as u16).to_be_bytes(), &self.path].concat()
    }

    /// Returns `None` at the end of the input.
    pub(crate) fn read(input: &mut dyn BufRead) -> io::Result<Option<Self>> {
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
            kind @ TAKEN_BACK.. => Reason::decode(kind - TAKEN_BACK).map(Entry::TakenBack),
            kind @ LEFT_OUT.. => Reason::decode(kind - LEFT_OUT).map(Entry::LeftOut),
            _ => Traits::decode(start).map(Entry::Present),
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

/// The last name of a path, also of one that ends with `.` or `..`. Empty for the root. A byte that is not UTF-8 becomes `%E9`.
pub(crate) fn name_of(path: &str) -> String {
    let name = |path: &Path| path.file_name().map(|name| os_text::with_mark(name.as_bytes(), "%"));
    let path = os_text::decode(path);
    name(&path).or_else(|| name(&fs::canonicalize(&path).ok()?)).unwrap_or_default()
}

pub(crate) fn changed() -> io::Error {
    io::Error::other("it has changed meanwhile; send it again, or a copy of it")
}
