//! Stores large payloads in the folder `bodies` of the history's directory, one per file.
//!
//! A large payload is stored in pieces that each have their own hash. Its rank is its priority against
//! eviction.
//!
//! ```text
//!   NAME.body     "warren body 1\n", size u32, hash, time u64, rank u8, the end of the author's peer ID u64,
//!                 length of the room's name u8, the name, the hash of each piece, the pieces as peers exchange them
//! ```
//! NAME is the SHA-256 of the large payload's hash and the room's name, in URL-safe Base64. A file counts as
//! warren's only if it has both that name and that first line, and no other file is removed. A file is synced
//! when its last piece is written, and each piece is verified whenever it is read.

use std::{
    fs, io,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::BoxFuture;
use rustix::io::Errno;
use warren_base::{
    base64,
    faults::FaultList,
    hash::sha256,
    mutex::Mutex,
    store::{self, Drive, DriveFile},
};
use warren_model::{
    Room,
    cursor::Author,
    large::{PayloadId, read_short, write_short},
};

use super::{
    cache::{ATTACHMENT_BIT, Cache, Draft, Entry, Expiry, State},
    limits,
    wire::Offered,
};
use crate::{
    api::Pieces,
    files,
    limits::{LARGE_BYTES, PAYLOAD_PIECE_BYTES},
};

/// Timeout for one operation on the disk. A hard disk takes up to 10 s to spin up.
const PAYLOAD_DISK_TIMEOUT: Duration = Duration::from_secs(16);

const MAGIC: &[u8] = b"warren body 1\n";

/// An upper bound on the size of a header.
const HEADER_BYTES: u64 = 256;

/// A handle to the folder of large payloads. Clones share their state. After the start, only the thread of
/// the [`Drive`] touches the disk.
#[derive(Clone)]
pub(super) struct Folder {
    pub(super) path: Arc<Path>,
    drive: Drive,
    faults: FaultList,
    /// Files that have yet to be removed.
    unwanted: Arc<Mutex<Vec<PathBuf>>>,
}

/// The file of a large payload, which need not exist.
pub(super) struct PayloadFile {
    folder: Folder,
    path: PathBuf,
    header: Vec<u8>,
    id: PayloadId,
}

/// The result of a scan of the folder.
pub(super) struct Survey {
    /// The number of bytes that may still be written.
    pub(super) free_bytes: u64,
    /// The header and the length of each file, if a listing was requested.
    pub(super) files: Option<Vec<(Header, u64)>>,
}

/// The header of a large payload's file.
pub(super) struct Header {
    /// The large payload's size, hash, time and rank.
    payload: Offered,
    /// The short ID of the author, with [`ATTACHMENT_BIT`] if the large payload is an attachment.
    author: Author,
    room: Room,
}

impl Folder {
    pub(super) fn new(history: &Path, faults: &FaultList) -> Self {
        let drive = Drive::new(PAYLOAD_DISK_TIMEOUT);
        Folder {
            path: history.join("bodies").into(),
            drive,
            faults: faults.clone(),
            unwanted: Arc::default(),
        }
    }

    /// Measures the free space, and lists the files if `should_list` is set.
    pub(super) fn survey(&self, should_list: bool) -> BoxFuture<'static, io::Result<Survey>> {
        let folder = self.clone();
        Box::pin(async move {
            let free_bytes = folder.call(|folder| Ok(folder.free_bytes())).await?;
            Ok(Survey { free_bytes, files: if should_list { Some(folder.list().await?) } else { None } })
        })
    }

    /// Adds the stored large payloads that the cache lacks to it, and removes incomplete files.
    pub(super) fn add_to_cache(&self, files: Vec<(Header, u64)>, cache: &mut Cache, now: Instant) {
        for (Header { payload: Offered { id, time, rank }, author, room }, length) in files {
            let at = cache.find_or_insert(&room, id, author, now);
            let entry = &mut cache.entries[at];
            if entry.uses_space() {
                continue;
            }
            if id.size > LARGE_BYTES || length != self.file(entry).length() {
                // The node stopped while it was writing this file.
                self.remove(entry);
                continue;
            }
            if entry.expiry == Expiry::Immediate {
                entry.time = time;
                entry.base_rank = rank;
                // A keeper is offered only entries whose serial is above the last one offered to it, so the
                // serial must not stay 0.
                entry.serial = 1;
                entry.expiry = Expiry::Stored;
            }
            entry.state = State::Complete;
            entry.has_file = true;
            entry.search.due = None;
            // At its start the node reads only the latest messages that refer to large payloads, and may miss
            // the one that has this large payload as an attachment. So that message's author and time are
            // restored from the header.
            if author & ATTACHMENT_BIT != 0 {
                entry.add_referrer((author & !ATTACHMENT_BIT, time));
            }
        }
    }

    pub(super) fn file(&self, entry: &Entry) -> PayloadFile {
        PayloadFile {
            folder: self.clone(),
            path: self.path_of(entry.id, &entry.room),
            header: write_header(&Header {
                payload: Offered { id: entry.id, time: entry.time, rank: entry.base_rank },
                author: entry.author,
                room: entry.room.clone(),
            }),
            id: entry.id,
        }
    }

    /// Removes a large payload's file before any later operation on the folder. If the disk is missing, the
    /// removal waits for its return.
    pub(super) fn remove(&self, entry: &Entry) {
        let mut unwanted = self.unwanted.lock();
        let is_first = unwanted.is_empty();
        // If the list is full, the file stays. It only takes space, until it expires.
        let (_, max_entries) = limits::PAYLOAD_ENTRY_BOUNDS;
        if unwanted.len() < max_entries {
            unwanted.push(self.path_of(entry.id, &entry.room));
        }
        drop(unwanted);
        if is_first {
            let folder = self.clone();
            self.drive.detach(move || drop(folder.prepare()));
        }
    }

    /// Moves a damaged file out of the folder, to `bodies.damaged`.
    pub(super) fn set_aside(&self, entry: &Entry) {
        let folder = self.clone();
        let path = self.path_of(entry.id, &entry.room);
        self.drive.detach(move || {
            // If this fails, the file stays until an intact copy overwrites it.
            let _ = store::set_aside_as(&path, &folder.path);
            store::report_damaged_copy(&folder.path, &folder.faults);
        });
    }

    /// Waits until the unwanted files are removed, or the disk has failed.
    pub(super) async fn flush(&self) {
        // A removal in progress holds a clone. If there is nothing to remove, the disk is left alone, so that
        // a hanging disk does not delay the shutdown.
        if Arc::strong_count(&self.unwanted) > 1 || !self.unwanted.lock().is_empty() {
            // The next start finds the files that remain.
            let _ = self.call(|_| Ok(())).await;
        }
    }

    /// Runs `work` on the drive's thread, after [`Self::prepare`].
    fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Folder) -> io::Result<T> + Send + 'static,
    ) -> BoxFuture<'static, io::Result<T>> {
        let folder = self.clone();
        self.drive.call(move || folder.prepare().and_then(|()| work(&folder)))
    }

    /// Removes the unwanted files. Fails if the history's database is not there, which means that the disk is
    /// missing.
    fn prepare(&self) -> io::Result<()> {
        if !store::exists(&self.path.with_file_name("history.db")) {
            return Err(io::Error::new(
                io::ErrorKind::NotConnected,
                "the history's database is not beside it",
            ));
        }
        let unwanted = std::mem::take(&mut *self.unwanted.lock());
        for path in &unwanted {
            // If this fails, the file only takes space.
            let _ = fs::remove_file(path);
        }
        Ok(())
    }

    /// Returns the header and the length of each file. Each file is examined in a separate call, so that a
    /// slow disk with many files does not time out.
    async fn list(&self) -> io::Result<Vec<(Header, u64)>> {
        let paths = self.call(|folder| {
            store::report_damaged_copy(&folder.path, &folder.faults);
            // The folder does not exist until the first large payload is written.
            let entries = ignore_file_error(fs::read_dir(&folder.path))?.into_iter().flatten().flatten();
            Ok(entries.map(|entry| entry.path()).collect::<Vec<_>>())
        });
        let mut files = Vec::new();
        for path in paths.await? {
            files.extend(self.call(move |folder| folder.examine(&path)).await?);
        }
        Ok(files)
    }

    /// Returns the header and the length of a file, or `None` if it is not a large payload.
    fn examine(&self, path: &Path) -> io::Result<Option<(Header, u64)>> {
        let header =
            ignore_file_error(store::read(path, HEADER_BYTES))?.and_then(|bytes| read_header(&bytes));
        let header = header.filter(|header| path == self.path_of(header.payload.id, &header.room));
        Ok(header.zip(path.metadata().ok().map(|metadata| metadata.len())))
    }

    /// Returns how many bytes may still be written to the disk, or `u64::MAX` if that is unknown.
    fn free_bytes(&self) -> u64 {
        store::Disk::of(&self.path).map_or(u64::MAX, |disk| disk.allows(0))
    }

    fn path_of(&self, id: PayloadId, room: &Room) -> PathBuf {
        let name = sha256([&id.hash, room.as_str().as_bytes()].concat());
        self.path.join(base64::encode_url(&name) + ".body")
    }
}

impl PayloadFile {
    /// Opens the file of a complete large payload. Its pieces are verified when they are read.
    pub(super) fn open(self) -> BoxFuture<'static, io::Result<Arc<Pieces>>> {
        let PayloadFile { folder, path, header, id } = self;
        folder.call(move |folder| {
            let file = files::open(&path)?;
            let mut hashes = vec![0; Pieces::hash_bytes(id)];
            file.read_exact_at(&mut hashes, header.len() as u64)?;
            let file = Some(folder.drive.adopt(file, (header.len() + hashes.len()) as u64));
            Ok(Arc::new(Pieces { file, ..Pieces::new(id, hashes).ok_or(io::ErrorKind::InvalidData)? }))
        })
    }

    /// Returns a draft whose pieces are written to this file.
    pub(super) fn draft(self, pieces: Pieces) -> Draft {
        let path = Some(self.path.clone());
        let hashes = pieces.hashes.clone();
        Draft {
            path,
            creation: Some(Box::pin(async move { self.create(&hashes).await })),
            ..Draft::new(pieces)
        }
    }

    /// Creates the file, and writes everything that precedes the pieces.
    fn create(&self, hashes: &[u8]) -> BoxFuture<'static, io::Result<DriveFile>> {
        let path = self.path.clone();
        let length = self.length();
        let head = [&self.header, hashes].concat();
        self.folder.call(move |folder| {
            files::make_private_dir(&folder.path)?;
            // If a value is published again, its file is overwritten in place with the same bytes, so that a
            // power cut cannot lose the earlier copy.
            let exists = fs::symlink_metadata(&path).is_ok_and(|file| file.is_file() && file.len() == length);
            if !exists {
                // Usually there is no such file. If one cannot be removed, creating the new one fails below.
                let _ = fs::remove_file(&path);
                if folder.free_bytes() < length {
                    return Err(io::Error::new(
                        io::ErrorKind::StorageFull,
                        "a tenth of the disk has to stay free",
                    ));
                }
            }
            let file =
                fs::OpenOptions::new().read(true).write(true).create_new(!exists).mode(0o600).open(&path)?;
            files::owner::inherit(&path);
            file.write_all_at(&head, 0)?;
            Ok(folder.drive.adopt(file, head.len() as u64))
        })
    }

    /// Returns the length of the complete file.
    fn length(&self) -> u64 {
        self.header.len() as u64 + Pieces::hash_bytes(self.id) as u64 + self.id.size as u64
    }
}

impl Draft {
    /// Appends the next piece, which the caller has verified. The last piece counts only when the file has
    /// been synced.
    pub(super) async fn add(&mut self, piece: &[u8]) -> io::Result<()> {
        if let Some(creation) = self.creation.take() {
            self.pieces.file = Some(creation.await?);
        }
        if let (Some(file), Some(path)) = (&self.pieces.file, &self.path) {
            file.write(self.piece_count * PAYLOAD_PIECE_BYTES, piece.into()).await?;
            if (self.piece_count + 1) * PAYLOAD_PIECE_BYTES >= self.pieces.id.size {
                file.settle(path.clone()).await?;
            }
        } else {
            self.pieces.bytes.extend_from_slice(piece);
        }
        self.piece_count += 1;
        Ok(())
    }
}

/// Whether a file has a valid header, and each piece matches its hash. A file that is still being written
/// counts as intact. This function blocks.
pub(crate) fn is_intact_file(file: &fs::File) -> bool {
    let read = |offset: usize, length| {
        let mut bytes = vec![0; length];
        file.read_exact_at(&mut bytes, offset as u64).map(|()| bytes)
    };
    let verify = || -> io::Result<bool> {
        let Some(header) = read_header(&read(0, HEADER_BYTES as usize)?)
            .filter(|header| header.payload.id.size <= LARGE_BYTES)
        else {
            return Ok(false);
        };
        let id = header.payload.id;
        let start = write_header(&header).len();
        let Some(pieces) = Pieces::new(id, read(start, Pieces::hash_bytes(id))?) else { return Ok(false) };
        let mut is_intact = true;
        for number in 0..pieces.count() {
            let piece =
                read(start + pieces.hashes.len() + number * PAYLOAD_PIECE_BYTES, pieces.length(number))?;
            is_intact = is_intact && pieces.verify_piece(number, &piece);
        }
        Ok(is_intact)
    };
    verify().unwrap_or_else(|e| e.kind() == io::ErrorKind::UnexpectedEof)
}

/// Whether an error is unrelated to the file: the disk is unresponsive or missing, or the process lacks
/// descriptors or memory.
pub(super) fn is_unavailable(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::TimedOut | io::ErrorKind::NotConnected)
        || matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM))
}

/// Turns an error about the file itself into `None`, and passes on the errors after which the node has to try
/// again.
fn ignore_file_error<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(e) if is_unavailable(&e) => Err(e),
        result => Ok(result.ok()),
    }
}

fn write_header(Header { payload, author, room }: &Header) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    payload.write(&mut bytes);
    bytes.extend_from_slice(&author.to_be_bytes());
    write_short(room.as_str().as_bytes(), &mut bytes);
    bytes
}

/// Parses a header, or returns `None` if it is malformed.
pub(super) fn read_header(bytes: &[u8]) -> Option<Header> {
    let mut bytes = bytes.strip_prefix(MAGIC)?;
    let payload = Offered::read(&mut bytes)?;
    let author = Author::from_be_bytes(*bytes.split_off(..8)?.first_chunk()?);
    let room = str::from_utf8(read_short(&mut bytes)?).ok()?.parse().ok()?;
    Some(Header { payload, author, room })
}
