//! Bodies in the folder `bodies` of the history's directory, one in each file.
//!
//! ```text
//!   NAME.body     "warren body 1\n", size u32, hash, time u64, rank u8, the end of the author's peer ID u64,
//!                 length of the room's name u8, the name, the hash of each piece, the pieces as peers exchange them
//! ```
//! NAME is the SHA-256 of the body's hash and the room's name, in URL-safe Base64. Only a file with both that name and that first
//! line is warren's, and no other is removed. A file is synced with its last piece, and each piece is verified whenever it is read.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
    time::Instant,
};

use super::{
    cache::{Cache, Draft, Entry, Life, State},
    limits,
    wire::Offered,
};
use crate::{
    base::{
        base64, files,
        hash::sha256,
        memory,
        model::{
            Room,
            cursor::Author,
            large::{read_short, write_short},
        },
        on_thread::on_thread,
        store,
    },
    engine::{
        api::Pieces,
        limits::{BODY_PIECE_BYTES, LARGE_BYTES},
    },
};

const MAGIC: &[u8] = b"warren body 1\n";

/// More than a header has.
const HEADER_BYTES: u64 = 256;

pub(super) struct Folder(pub(super) PathBuf);

impl Folder {
    /// Enters the bodies of earlier runs.
    pub(super) fn open(history: &Path, cache: &mut Cache, now: Instant) -> Self {
        let folder = Folder(history.join("bodies"));
        cache.budget = limits::BODY_DISK_BYTES;
        // The folder is made for the first body.
        for file in fs::read_dir(&folder.0).into_iter().flatten().flatten() {
            let path = file.path();
            let head = store::read(&path, HEADER_BYTES).unwrap_or_default();
            let Some((Offered { id, time, rank }, author, room)) = read_header(&head) else { continue };
            let at = cache.enter(&room, id, author, now);
            let entry = &mut cache.entries[at];
            if path != folder.path(entry) {
                continue;
            }
            if id.size > LARGE_BYTES || file.metadata().is_ok_and(|file| file.len() != length(entry)) {
                // The node has ended while it wrote that.
                folder.remove(entry);
                continue;
            }
            (entry.time, entry.floor, entry.state, entry.has_file) = (time, rank, State::Whole, true);
            (entry.serial, entry.life) = (1, Life::Stored);
            // A start reads only the latest references.
            if author & 1 == 1 {
                entry.add_referrer((author & !1, time));
            }
        }
        folder
    }

    /// Bytes that may still be written.
    pub(super) fn space(&self) -> u64 {
        store::Disk::of(&self.0).map_or(u64::MAX, |disk| disk.allows(0))
    }

    /// Opens the file of a whole body. Its pieces are verified when they are read.
    pub(super) fn read(&self, entry: &Entry) -> io::Result<Pieces> {
        let (file, offset) = (files::open(&self.path(entry))?, header(entry).len() as u64);
        let mut hashes = vec![0; Pieces::hash_bytes(entry.id)];
        file.read_exact_at(&mut hashes, offset)?;
        let file = Some((file, offset + hashes.len() as u64));
        Ok(Pieces { file, ..Pieces::new(entry.id, hashes).ok_or(io::ErrorKind::InvalidData)? })
    }

    /// Begins the file of a body, and returns it with the offset of the first piece.
    pub(super) fn create(&self, entry: &Entry, hashes: &[u8]) -> io::Result<(File, u64)> {
        files::make_private_dir(&self.0)?;
        // A value that is published again gets the same bytes in place, so that a power cut cannot take the earlier one.
        let is_there = fs::symlink_metadata(self.path(entry))
            .is_ok_and(|file| file.is_file() && file.len() == length(entry));
        if !is_there {
            self.remove(entry);
            if self.space() < length(entry) {
                return Err(io::Error::new(
                    io::ErrorKind::StorageFull,
                    "a tenth of the disk has to stay free",
                ));
            }
        }
        let mut options = fs::OpenOptions::new();
        let file = options.read(true).write(true).create_new(!is_there).mode(0o600).open(self.path(entry))?;
        files::owner::inherit(&self.path(entry));
        let head = [&header(entry), hashes].concat();
        file.write_all_at(&head, 0).inspect_err(|_| self.remove(entry))?;
        Ok((file, head.len() as u64))
    }

    pub(super) fn remove(&self, entry: &Entry) {
        // If this fails, the file only takes space.
        let _ = fs::remove_file(self.path(entry));
    }

    pub(super) fn path(&self, entry: &Entry) -> PathBuf {
        let name = sha256([&entry.id.hash, entry.room.as_str().as_bytes()].concat());
        self.0.join(base64::encode_url(&name) + ".body")
    }
}

impl Draft {
    /// Adds the next piece, which is verified. The last one counts only when the file is on the disk.
    pub(super) async fn add(&mut self, piece: &[u8]) -> io::Result<()> {
        match &self.pieces.file {
            Some((file, offset)) => {
                write_on_thread(file, piece, offset + (self.count * BODY_PIECE_BYTES) as u64).await?;
                let is_last = (self.count + 1) * BODY_PIECE_BYTES >= self.pieces.id.size;
                if let Some(path) = self.path.as_ref().filter(|_| is_last) {
                    files::durable::settle_on_thread(file, path).await?;
                    memory::drop_cached(file);
                }
            }
            None => self.pieces.bytes.extend_from_slice(piece),
        }
        self.count += 1;
        Ok(())
    }
}

/// jffs2 has no cache for writes, so a piece would stop the node for as long as the flash takes.
async fn write_on_thread(file: &File, piece: &[u8], offset: u64) -> io::Result<()> {
    let (clone, bytes) = (file.try_clone()?, piece.to_vec());
    match on_thread(move || clone.write_all_at(&bytes, offset)) {
        Ok(result) => result.recv().await.map_err(io::Error::other)?,
        Err(_) => file.write_all_at(piece, offset),
    }
}

/// Bytes of a whole file.
fn length(entry: &Entry) -> u64 {
    header(entry).len() as u64 + Pieces::hash_bytes(entry.id) as u64 + entry.id.size as u64
}

fn header(entry: &Entry) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    Offered { id: entry.id, time: entry.time, rank: entry.floor }.write(&mut bytes);
    bytes.extend_from_slice(&entry.author.to_be_bytes());
    write_short(entry.room.as_str().as_bytes(), &mut bytes);
    bytes
}

/// Any input gives a header or `None`.
pub(super) fn read_header(bytes: &[u8]) -> Option<(Offered, Author, Room)> {
    let mut bytes = bytes.strip_prefix(MAGIC)?;
    let body = Offered::read(&mut bytes)?;
    let author = Author::from_be_bytes(*bytes.split_off(..8)?.first_chunk()?);
    Some((body, author, str::from_utf8(read_short(&mut bytes)?).ok()?.parse().ok()?))
}
