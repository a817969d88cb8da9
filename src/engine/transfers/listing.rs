//! The list of a folder's entries at the time of its offer. It keeps the offsets of the [archive](crate::base::files::archive) the same
//! in each attempt, whatever happens to the folder. All functions block.
//!
//! The file is beside the record. It has [`MAGIC`], and then the archive without the contents of its files.

use std::{
    fs::{self, File},
    io::{self, BufReader, BufWriter, Read, Seek, SeekFrom, Write},
    sync::Arc,
};

use rustix::{fs::MemfdFlags, io::Errno};
use sha2::{Digest, Sha256};

use super::{limits, part, record::Record, wire};
use crate::base::files::{
    self,
    archive::{Entry, Head, changed},
    durable,
    exceptions::Exceptions,
    packer::Packer,
    walk::Walk,
};

const MAGIC: &[u8] = b"warren folder list 1\n";

/// What a list comes to.
#[derive(Default)]
pub(super) struct Summary {
    /// Bytes of the archive.
    pub(super) size: u64,
    /// A hash of all heads. Records of 0.3 have it too, so it must stay the same in later builds.
    pub(super) fingerprint: u64,
    pub(super) exceptions: Exceptions,
}

/// Looks at each file of the folder, and stores the list: in the state directory if that has room, or else in memory.
pub(super) fn make(record: &mut Record) -> io::Result<Summary> {
    if let Some(path) = record.list_path() {
        let mut store = || {
            files::make_private_dir(durable::dir_of(&path))?;
            let file = part::create(&path)?;
            file.set_len(0)?;
            let summary = write(record, &file, &|_| part::check_space(&file, 0))?;
            durable::settle(&file, &path).map(|()| summary)
        };
        match store() {
            Ok(summary) => return Ok(summary),
            // It may not have been made. An error of the folder itself comes again below.
            Err(_) => drop(fs::remove_file(&path)),
        }
    }
    let file = File::from(rustix::fs::memfd_create("folder list", MemfdFlags::CLOEXEC)?);
    let summary = write(record, &file, &|bytes| match bytes {
        0..=limits::FOLDER_LIST_MEMORY_BYTES => Ok(()),
        _ => Err(io::Error::other(
            "the list of its files needs room in a state directory; make some, or send less",
        )),
    })?;
    record.list = Some(Arc::new(file));
    Ok(summary)
}

/// Returns what packs the folder as it was offered, and what was left out even then. A list that is damaged or missing, as
/// after an upgrade from 0.3, is made anew, which works if the folder has not changed.
pub(super) fn open(record: &mut Record) -> io::Result<(Packer, Exceptions)> {
    match read(record) {
        // The list may be sound, and is the only one that fits a folder that has changed.
        Err(e) if matches!(Errno::from_io_error(&e), Some(Errno::MFILE | Errno::NFILE)) => Err(e),
        result => result.or_else(|_| make(record).and_then(|_| read(record))),
    }
}

/// `check_room` gets the bytes so far, before each write.
fn write(
    record: &mut Record,
    file: &File,
    check_room: &dyn Fn(u64) -> io::Result<()>,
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
            check_room(length)?;
        }
        output.write_all(&bytes)?;
    }
    record.skipped = walk.skipped();
    output.flush().map(|()| summary)
}

fn read(record: &Record) -> io::Result<(Packer, Exceptions)> {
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
    if magic != MAGIC || (summary.size, summary.fingerprint) != (record.transfer.size, record.modified) {
        return Err(changed());
    }
    input.seek(SeekFrom::Start(MAGIC.len() as u64))?;
    Ok((Packer::listed(record.source(), input), summary.exceptions))
}

impl Summary {
    /// Returns the bytes of the head.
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
