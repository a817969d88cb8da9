//! Generates the bytes of an [archive](super::archive) for the sender of a transfer. It does blocking I/O.
//!
//! An entry's header fixes its size. If the file then changes or cannot be read, it is *spoiled*: the rest of
//! the entry is filled with zeros, so that all other entries keep their offsets. [`Heads`] describes how the
//! receiver learns to discard such a file.

use std::{
    ffi::OsStr,
    fs::{self, File},
    io::{self, BufReader, Read},
    os::unix::{ffi::OsStrExt, fs::FileExt},
    path::PathBuf,
};

use rustix::fs::OFlags;
use warren_history::locked;

use super::{
    archive::{Entry, Head, changed, name_of, open_in},
    exceptions::{Exceptions, Reason},
    os_text,
    traits::{FileMetadata, Kind},
    walk::{Walk, reason_of},
};

/// Reads a folder or a bundle as an archive.
pub struct Packer {
    /// The folder. It is empty for a bundle.
    root: PathBuf,
    heads: Heads,
    current: Option<CurrentEntry>,
    /// The spoiled files within the output of the latest [`Self::advance`].
    pub marks: Vec<Mark>,
    /// The files that were omitted so far.
    pub exceptions: Exceptions,
}

/// Marks a spoiled file: the index of a byte of its entry in the output buffer, and the reason.
pub(crate) type Mark = (usize, Reason);

/// The source of the entries' headers.
enum Heads {
    /// A live traversal of the folder. A spoiled file is retracted by an additional entry.
    Walk(Walk),
    /// The stored listing of the folder as it was offered to the receiver. The size of the archive is fixed
    /// by that offer, so no entry can be added, and the caller sends [`Packer::marks`] separately.
    Listed(BufReader<File>),
    /// The paths of a bundle that are still to come, the next one last. A spoiled file is an error.
    Bundle(Vec<String>),
}

/// The entry that is being packed.
struct CurrentEntry {
    head: Head,
    /// The part of the encoded header that has not been output yet.
    pending_header: Vec<u8>,
    /// Number of content bytes that have not been output yet.
    remaining_bytes: u64,
    /// The entry's file, which is opened by the first read at the latest.
    file: Option<File>,
    /// Why the file is spoiled, if it is.
    spoiled: Option<Reason>,
}

impl Packer {
    pub fn folder(root: PathBuf) -> io::Result<Self> {
        Ok(Self::new(Heads::Walk(Walk::new(&root)?), root))
    }

    /// Creates a packer from `heads`, a file with the concatenated headers of an earlier [`Walk`].
    pub(crate) fn listed(root: PathBuf, heads: BufReader<File>) -> Self {
        Self::new(Heads::Listed(heads), root)
    }

    pub fn bundle(paths: Vec<String>) -> Self {
        Self::new(Heads::Bundle(paths), PathBuf::new())
    }

    fn new(heads: Heads, root: PathBuf) -> Self {
        Packer { root, heads, current: None, marks: Vec::new(), exceptions: Exceptions::default() }
    }

    /// Advances by `max_bytes` or to the end of the archive, and returns the number of bytes. The bytes are
    /// written to `buffer`, or skipped if `buffer` is empty.
    pub fn advance(&mut self, max_bytes: u64, buffer: &mut [u8]) -> io::Result<u64> {
        self.marks.clear();
        let mut done = 0;
        while done < max_bytes {
            let Some(mut current) = self.take_unfinished_entry()? else { break };
            let head_bytes = (max_bytes - done).min(current.pending_header.len() as u64) as usize;
            let content_bytes = (max_bytes - done - head_bytes as u64).min(current.remaining_bytes);
            if !buffer.is_empty() {
                let (head, rest) = buffer[done as usize..].split_at_mut(head_bytes);
                head.copy_from_slice(&current.pending_header[..head_bytes]);
                self.fill(&mut current, &mut rest[..content_bytes as usize])?;
                if let Some(reason) = current.spoiled {
                    self.marks.push((done as usize, reason));
                }
            }
            current.pending_header.drain(..head_bytes);
            current.remaining_bytes -= content_bytes;
            done += head_bytes as u64 + content_bytes;
            self.current = Some(current);
        }
        Ok(done)
    }

    /// Describes the links and special files that the traversal has skipped. See [`Walk::skipped`].
    pub fn skipped(&self) -> String {
        if let Heads::Walk(walk) = &self.heads { walk.skipped() } else { String::new() }
    }

    /// Takes the current entry, or the next entry if the current one is complete. Returns `None` at the end.
    fn take_unfinished_entry(&mut self) -> io::Result<Option<CurrentEntry>> {
        let mut file = None;
        let head = match (self.current.take(), &mut self.heads) {
            (Some(current), _) if !current.pending_header.is_empty() || current.remaining_bytes > 0 => {
                return Ok(Some(current));
            }
            (Some(CurrentEntry { head, spoiled: Some(reason), .. }), Heads::Walk(_)) => {
                Some(Head { entry: Entry::Retracted(reason), size: 0, ..head })
            }
            (_, Heads::Walk(walk)) => walk.next_head()?,
            (_, Heads::Listed(heads)) => Head::read(heads)?,
            (_, Heads::Bundle(paths)) => {
                let Some(path) = paths.pop() else { return Ok(None) };
                let opened = super::open(&os_text::decode(&path))?;
                let metadata = opened.metadata()?;
                file = Some(opened);
                // In a bundle, a unique number precedes each name. The count of remaining paths serves as
                // one.
                let path = format!("{} {}", paths.len(), name_of(&path)).into();
                Some(Head { entry: Entry::Present(FileMetadata::of(&metadata)), size: metadata.len(), path })
            }
        };
        if let Some(Head { entry: Entry::LeftOut(reason), path, .. }) = &head {
            self.exceptions.on_left_out(path, *reason);
        }
        Ok(head.map(|head| CurrentEntry {
            pending_header: head.encode(),
            remaining_bytes: head.size,
            head,
            file,
            spoiled: None,
        }))
    }

    /// Fills a buffer with the next bytes of an entry's contents, or with zeros if its file is spoiled.
    fn fill(&mut self, current: &mut CurrentEntry, buffer: &mut [u8]) -> io::Result<()> {
        let is_file = matches!(current.head.entry, Entry::Present(traits) if traits.kind != Kind::Folder);
        if is_file
            && current.spoiled.is_none()
            && let Err(e) = self.read_file(current, buffer)
        {
            if let Heads::Bundle(_) = self.heads {
                return Err(e);
            }
            // If the whole folder is gone, fail instead of omitting every file: its disk may come back.
            fs::read_dir(&self.root)?;
            let reason = reason_of(e)?;
            current.spoiled = Some(reason);
            self.exceptions.on_left_out(&current.head.path, reason);
        }
        if current.spoiled.is_some() {
            buffer.fill(0);
        }
        Ok(())
    }

    /// Reads the next part of an entry's file. The size and modification time are checked after the read, so
    /// the receiver never keeps a mix of two versions.
    fn read_file(
        &self,
        CurrentEntry { head, remaining_bytes, file, .. }: &mut CurrentEntry,
        buffer: &mut [u8],
    ) -> io::Result<()> {
        let file = match file {
            Some(file) => file,
            None => {
                // SQLite may have locked the file after the listing was made. Opening and closing it here
                // would release that lock.
                locked::check(&self.root.join(OsStr::from_bytes(&head.path)))?;
                let root = super::open_any(&self.root)?;
                let mut names = head.path.split(|byte| *byte == b'/');
                file.insert(names.try_fold(root, |folder, name| open_in(folder, name, OFlags::RDONLY))?)
            }
        };
        let read = file.read_exact_at(buffer, head.size - *remaining_bytes);
        let metadata = file.metadata()?;
        let is_unchanged =
            metadata.len() == head.size && Entry::Present(FileMetadata::of(&metadata)) == head.entry;
        if is_unchanged { read } else { Err(changed()) }
    }
}

impl Read for Packer {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.advance(buffer.len() as u64, buffer).map(|count| count as usize)
    }
}
