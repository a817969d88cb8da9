//! A folder as one stream of bytes, made on the fly. It is a row of entries; numbers are big-endian.
//!
//! ```text
//! kind (1)  modified (8)  size (8)  length of the path (2)  path  contents (size)
//! ```
//!
//! The first two are [`Traits`]. A path is the bytes of its names, joined by `/`. A folder has two entries without contents: one
//! without a time before all that is in it, and one with its time behind that. There are no links and no special files. In a
//! bundle, each path is a number that makes it unique, a space, and a name.

use std::{
    fs::{self, File, ReadDir},
    io::{self, Read},
    os::unix::{ffi::OsStrExt, fs::FileExt},
    path::{Path, PathBuf},
};

use sha2::{Digest, Sha256};

use super::traits::Traits;
use crate::limits;

/// Makes an archive. A folder that does not change gives the same bytes each time, in the order of the file system. Blocks.
#[derive(Default)]
pub(crate) struct Packer {
    root: PathBuf,
    /// The files of a bundle that are still to come, the next one last.
    listed: Vec<String>,
    /// The folders that are being read, the innermost last, with their paths in the archive.
    folders: Vec<(ReadDir, PathBuf)>,
    /// The path of the current entry.
    path: PathBuf,
    /// The part of that entry before its contents, as far as it is not taken yet.
    head: Vec<u8>,
    /// Its file, as it was when the head was made.
    file: Option<(File, u64, Traits)>,
    /// Bytes of that file that are not taken yet.
    left: u64,
    /// A hash of all heads so far. It is stored with a transfer, so it must stay the same in later builds, which the standard
    /// library's does not promise.
    heads: u64,
    skipped: u64,
    first_skipped: PathBuf,
}

impl Packer {
    pub(crate) fn folder(root: &str) -> io::Result<Self> {
        Ok(Packer {
            root: root.into(),
            folders: vec![(fs::read_dir(root)?, PathBuf::new())],
            ..Self::default()
        })
    }

    pub(crate) fn bundle(listed: Vec<String>) -> Self {
        Packer { listed, ..Self::default() }
    }

    /// Goes on by `most` bytes, or to the end, and returns by how many. They are put into `buffer`, unless that is empty.
    pub(crate) fn advance(&mut self, most: u64, buffer: &mut [u8]) -> io::Result<u64> {
        let mut done = 0;
        while done < most {
            match self.step(most - done, buffer.get_mut(done as usize..).unwrap_or_default()) {
                Ok(0) => break,
                Ok(count) => done += count,
                Err(e) => return Err(io::Error::other(format!("'{}' in it: {e}", self.path.display()))),
            }
        }
        Ok(done)
    }

    /// Differs if any name, size or time so far does.
    pub(crate) fn fingerprint(&self) -> u64 {
        self.heads
    }

    /// Says what was left out so far. Empty: nothing.
    pub(crate) fn skipped(&self) -> String {
        match self.skipped {
            0 => String::new(),
            count => format!(
                "links and special files are skipped: {count}, such as '{}'",
                self.first_skipped.display()
            ),
        }
    }

    /// The same within one head, or the contents of one file.
    fn step(&mut self, most: u64, buffer: &mut [u8]) -> io::Result<u64> {
        while self.head.is_empty() && self.left == 0 {
            if !self.next_entry()? {
                return Ok(0);
            }
        }
        let count = most.min(if self.head.is_empty() { self.left } else { self.head.len() as u64 });
        let buffer = if buffer.is_empty() { buffer } else { &mut buffer[..count as usize] };
        if let (Some((file, size, traits)), true) = (&self.file, self.head.is_empty()) {
            let read = file.read_exact_at(buffer, size - self.left);
            let about = file.metadata()?;
            if (about.len(), Traits::of(&about)) != (*size, *traits) {
                return Err(changed());
            }
            read?;
            self.left -= count;
        } else {
            buffer.copy_from_slice(&self.head[..buffer.len()]);
            self.head.drain(..count as usize);
        }
        Ok(count)
    }

    /// Looks at one more name, and makes its head unless it is skipped. Returns `false` at the end.
    fn next_entry(&mut self) -> io::Result<bool> {
        let mut traits;
        if let Some(listed) = self.listed.pop() {
            self.path = format!("{} {}", self.listed.len(), name_of(&listed)).into();
            return self.begin_file(Path::new(&listed));
        }
        let Some((entries, folder)) = self.folders.last_mut() else { return Ok(false) };
        self.path = folder.clone();
        if let Some(entry) = entries.next().transpose()? {
            self.path.push(entry.file_name());
            let (source, kind) = (self.root.join(&self.path), entry.file_type()?);
            if kind.is_file() {
                return self.begin_file(&source);
            }
            if !kind.is_dir() {
                if self.skipped == 0 {
                    self.first_skipped = self.path.clone();
                }
                self.skipped += 1;
                return Ok(true);
            }
            if self.folders.len() >= limits::FOLDER_DEPTH {
                return Err(io::Error::other("it is nested too deeply; send that folder by itself"));
            }
            traits = Traits::of(&fs::metadata(&source)?);
            traits.modified = None;
            self.folders.push((fs::read_dir(source)?, self.path.clone()));
        } else {
            self.folders.pop();
            if self.folders.is_empty() {
                return Ok(false);
            }
            traits = Traits::of(&fs::metadata(self.root.join(&self.path))?);
        }
        self.begin(traits, 0)
    }

    fn begin_file(&mut self, source: &Path) -> io::Result<bool> {
        let file = super::open(source)?;
        let about = file.metadata()?;
        let traits = Traits::of(&about);
        self.file = Some((file, about.len(), traits));
        self.begin(traits, about.len())
    }

    /// The system has opened the path, so it has less than [`limits::FILE_PATH_BYTES`].
    fn begin(&mut self, traits: Traits, size: u64) -> io::Result<bool> {
        let path = self.path.as_os_str().as_bytes();
        self.head =
            [&traits.encode()[..], &size.to_be_bytes(), &(path.len() as u16).to_be_bytes(), path].concat();
        let digest = Sha256::new().chain_update(self.heads.to_be_bytes()).chain_update(&self.head).finalize();
        self.heads = digest.first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes));
        self.left = size;
        Ok(true)
    }
}

impl Read for Packer {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.advance(buffer.len() as u64, buffer).map(|count| count as usize)
    }
}

/// The last name of a path, also of one that ends with `.` or `..`. Empty for the root.
pub(crate) fn name_of(path: &str) -> String {
    let name = |path: &Path| path.file_name().map(|name| name.to_string_lossy().into_owned());
    name(Path::new(path)).or_else(|| name(&fs::canonicalize(path).ok()?)).unwrap_or_default()
}

pub(crate) fn changed() -> io::Error {
    io::Error::other("it has changed meanwhile; send it again, or a copy of it")
}
