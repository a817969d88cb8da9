//! The list of a folder's entries at the time when it is offered.
//!
//! A folder is sent as an [archive](crate::files::archive). The list keeps the archive's offsets the
//! same in each attempt, whatever happens to the folder. Its file is beside the transfer's record, and has
//! [`MAGIC`] followed by the archive without the contents of its files. All functions block.
//!
//! A packer generates the archive's bytes.

use std::{
    fs::{self, File},
    io::{self, BufReader, BufWriter, Read, Seek, SeekFrom, Write},
    sync::Arc,
};

use rustix::{fs::MemfdFlags, io::Errno};
use sha2::{Digest, Sha256};
use warren_base::files::space::check_space;

use super::{part, record::Record, wire};
use crate::files::{
    self,
    archive::{Entry, Head, changed},
    durable,
    exceptions::Exceptions,
    packer::Packer,
    walk::Walk,
};

/// Maximum size of the list of a folder's entries if it is held in memory because the state directory cannot
/// store it. It is enough for a million files.
const FOLDER_LIST_MEMORY_BYTES: u64 = 64 * 1024 * 1024;

const MAGIC: &[u8] = b"warren folder list 1\n";

/// The totals of a list.
#[derive(Default)]
pub(super) struct Summary {
    /// The size of the archive in bytes.
    pub(super) size: u64,
    /// A hash of the heads of all entries. Stored records have it, so its computation must not change.
    pub(super) fingerprint: u64,
    /// The entries that are left out of the archive.
    pub(super) exceptions: Exceptions,
}

/// Walks the folder, and stores the list in the state directory, or in memory if that fails.
pub(super) fn make(record: &mut Record) -> io::Result<Summary> {
    if let Some(path) = record.list_path() {
        let mut store = || {
            files::make_private_dir(durable::dir_of(&path))?;
            let file = part::create(&path)?;
            file.set_len(0)?;
            let summary = write(record, &file, &|_| check_space(&file, 0))?;
            // Sync the file and its directory.
            durable::settle(&file, &path).map(|()| summary)
        };
        match store() {
            Ok(summary) => return Ok(summary),
            // The file may not have been created. An error in the folder itself occurs again below.
            Err(_) => drop(fs::remove_file(&path)),
        }
    }
    let file = File::from(rustix::fs::memfd_create("folder list", MemfdFlags::CLOEXEC)?);
    let summary = write(record, &file, &|bytes| match bytes {
        0..=FOLDER_LIST_MEMORY_BYTES => Ok(()),
        _ => Err(io::Error::other(
            "the list of its files needs room in a state directory; make some, or send less",
        )),
    })?;
    record.list = Some(Arc::new(file));
    Ok(summary)
}

/// Returns a packer for the folder as it was offered.
///
/// A list that is damaged or missing is rebuilt. That works if the folder has not changed.
pub(super) fn open(record: &mut Record) -> io::Result<Packer> {
    match read(record) {
        // Out of file descriptors. The list may be intact, and could not be rebuilt if the folder has
        // changed.
        Err(e) if matches!(Errno::from_io_error(&e), Some(Errno::MFILE | Errno::NFILE)) => Err(e),
        result => result.or_else(|_| make(record).and_then(|_| read(record))),
    }
}

/// Writes the list to `file`. Before each write to the disk, `check_size` is called with the size so far.
fn write(
    record: &mut Record,
    file: &File,
    check_size: &dyn Fn(u64) -> io::Result<()>,
) -> io::Result<Summary> {
    let mut walk = Walk::new(&record.source())?;
    let mut output = BufWriter::new(file);
    let mut summary = Summary::default();
    let mut length = 0;
    output.write_all(MAGIC)?;
    while let Some(head) = walk.next_head()? {
        let bytes = summary.add(&head);
        length += bytes.len() as u64;
        if output.buffer().len() + bytes.len() > output.capacity() {
            check_size(length)?;
        }
        output.write_all(&bytes)?;
    }
    record.skipped = walk.skipped();
    output.flush().map(|()| summary)
}

/// Opens the stored list, and fails unless it matches the size and the fingerprint in the record. For a
/// folder, the record keeps the fingerprint as its `source_version`.
fn read(record: &Record) -> io::Result<Packer> {
    let mut input = BufReader::new(match &record.list {
        Some(file) => file.try_clone()?,
        None => files::open(&record.list_path().ok_or(io::ErrorKind::NotFound)?)?,
    });
    let mut magic = [0; MAGIC.len()];
    let mut summary = Summary::default();
    input.rewind()?;
    input.read_exact(&mut magic)?;
    while let Some(head) = Head::read(&mut input)? {
        summary.add(&head);
    }
    if magic != MAGIC || (summary.size, summary.fingerprint) != (record.transfer.size, record.source_version)
    {
        return Err(changed());
    }
    input.seek(SeekFrom::Start(MAGIC.len() as u64))?;
    Ok(Packer::listed(record.source(), input))
}

impl Summary {
    /// Adds an entry to the totals, and returns its encoded head.
    fn add(&mut self, head: &Head) -> Vec<u8> {
        let bytes = head.encode();
        let digest =
            Sha256::new().chain_update(self.fingerprint.to_be_bytes()).chain_update(&bytes).finalize();
        self.fingerprint = wire::number(&digest[..8]);
        self.size = self.size.saturating_add(head.size).saturating_add(bytes.len() as u64);
        if let Entry::LeftOut(reason) = head.entry {
            self.exceptions.on_left_out(&head.path, reason);
        }
        bytes
    }
}
