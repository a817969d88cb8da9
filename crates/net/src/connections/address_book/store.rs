//! Persists the address book: loads its file at startup, and writes it when the book has changed.

use std::{path::Path, time::Instant};

use libp2p::PeerId;
use warren_base::{faults::FaultList, logs, store::StateFile};

use super::{
    Book,
    file::{self, SaveSchedule},
};
use crate::connections::limits;

/// The file of the book, and when to write it.
pub struct Store {
    file: StateFile,
    schedule: SaveSchedule,
    /// The peers in the file.
    listed: Vec<PeerId>,
}

impl Store {
    /// Fills the book from the file of an earlier run. Returns its peers, the best first.
    pub fn load(
        path: Option<&Path>,
        book: &mut Book,
        now: Instant,
        faults: &FaultList,
    ) -> (Self, Vec<PeerId>) {
        let (file, bytes) = StateFile::open_cache(path, limits::SAVED_FILE_BYTES, faults);
        let peers = Self::read(&file, bytes, book, now);
        let mut schedule = SaveSchedule::default();
        schedule.note(book.generation(), now);
        (Store { file, schedule, listed: peers.clone() }, peers)
    }

    /// Fills the book like `load`, if the file was unreadable at the start and has just become readable.
    /// Returns `None` otherwise.
    pub fn take_recovered(&self, book: &mut Book, now: Instant) -> Option<Vec<PeerId>> {
        Some(Self::read(&self.file, self.file.take_recovered()?, book, now))
    }

    fn read(file: &StateFile, bytes: Option<Vec<u8>>, book: &mut Book, now: Instant) -> Vec<PeerId> {
        // Bytes that are not UTF-8 affect only their line.
        let contents = file::from_text(&warren_base::text_input::decode(&bytes.unwrap_or_default()));
        if contents.skipped > 0 {
            file.set_damaged();
            logs::warn!("skipped {} malformed lines of the address book", contents.skipped);
        }
        let peers = contents.peers.iter().map(|saved| saved.peer).collect();
        book.restore(contents.peers, now);
        peers
    }

    /// When [`Self::poll`] has something to write.
    pub fn next_timeout(&self) -> Option<Instant> {
        let due = self.schedule.due()?;
        self.file.is_on_disk().then_some(due)
    }

    pub fn poll(&mut self, book: &Book, now: Instant) {
        self.schedule.note(book.generation(), now);
        if self.schedule.due().is_some_and(|due| due <= now) {
            self.save(book);
        }
    }

    /// Writes the book if it has changed, and waits until it is written.
    pub async fn end(&mut self, book: &Book) {
        self.schedule.note(book.generation(), Instant::now());
        if self.schedule.is_changed() {
            self.save(book);
        }
        self.file.flush().await;
    }

    fn save(&mut self, book: &Book) {
        self.schedule.saved(Instant::now());
        self.write(book);
    }

    /// Writes the book at once. That does not put off the next regular write.
    pub fn write(&mut self, book: &Book) {
        if self.file.is_on_disk() {
            let peers = book.saved();
            self.listed = peers.iter().map(|saved| saved.peer).collect();
            self.file.write(file::to_text(&peers).into_bytes());
        }
    }

    /// Writes the book at once if that adds a peer to the file. A full file waits for the regular write, or its
    /// peers could displace each other all the time.
    pub fn write_if_unlisted(&mut self, peer: &PeerId, book: &Book) {
        if self.listed.len() < limits::SAVED_PEERS
            && !self.listed.contains(peer)
            && book.is_worth_saving(peer)
        {
            self.write(book);
        }
    }
}
