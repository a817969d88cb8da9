//! The address book's file: read at the start, and written by a thread of its own when the book has changed.

use std::{io, path::PathBuf, time::Instant};

use async_channel::Receiver;
use libp2p::PeerId;

use super::{
    Book,
    file::{self, SaveSchedule},
};
use crate::{config::current::Config, on_thread::on_thread};

/// The file of the book, and when to write it.
pub struct Store {
    /// `None`: the book is not stored.
    path: Option<PathBuf>,
    schedule: SaveSchedule,
    /// The write under way.
    saving: Option<Receiver<io::Result<()>>>,
}

impl Store {
    /// Fills the book from the file of an earlier run. Returns its peers, the best first.
    pub(crate) fn from_config(config: &Config, book: &mut Book, now: Instant) -> (Self, Vec<PeerId>) {
        let path = config.kept.as_ref().filter(|_| !config.no_discovery).map(|kept| kept.peers.clone());
        let contents = path.as_deref().map(file::load).transpose().unwrap_or_else(|e| {
            log::warn!("cannot read the address book, so this node starts without one: {e}");
            None
        });
        let contents = contents.unwrap_or_default();
        if contents.skipped > 0 {
            log::warn!("skipped {} malformed lines of the address book", contents.skipped);
        }
        let peers = contents.peers.iter().map(|saved| saved.peer).collect();
        book.restore(contents.peers, now);
        let mut schedule = SaveSchedule::default();
        schedule.note(book.generation(), now);
        (Store { path, schedule, saving: None }, peers)
    }

    /// When [`Self::poll`] has something to write.
    pub fn next_timeout(&self) -> Option<Instant> {
        self.schedule.due().filter(|_| self.path.is_some() && self.saving.is_none())
    }

    pub fn poll(&mut self, book: &Book, now: Instant) {
        self.schedule.note(book.generation(), now);
        if self.schedule.due().is_some_and(|due| due <= now) {
            self.save(book);
        }
    }

    /// Waits until the book is written.
    pub async fn saved(&mut self) -> io::Result<()> {
        match &mut self.saving {
            // Without a result the thread has panicked, and nothing is written.
            Some(saving) => saving.recv().await.unwrap_or_else(|_| Err(io::ErrorKind::BrokenPipe.into())),
            None => std::future::pending().await,
        }
    }

    pub fn on_saved(&mut self, result: io::Result<()>) {
        self.saving = None;
        if let Err(e) = result
            && self.schedule.failed(Instant::now())
        {
            log::warn!("cannot write the address book, the node goes on: {e}");
        }
    }

    /// Writes the book if it has changed, and waits until it is written.
    pub async fn end(&mut self, book: &Book) {
        self.finish().await;
        self.schedule.note(book.generation(), Instant::now());
        if self.schedule.is_changed() {
            self.save(book);
            self.finish().await;
        }
    }

    async fn finish(&mut self) {
        if self.saving.is_some() {
            let result = self.saved().await;
            self.on_saved(result);
        }
    }

    fn save(&mut self, book: &Book) {
        let Store { path: Some(path), saving: saving @ None, schedule } = self else { return };
        let (path, peers) = (path.clone(), book.saved());
        schedule.saved(Instant::now());
        // A write to flash may take a second.
        match on_thread(move || file::save(&path, &peers)) {
            Ok(receiver) => *saving = Some(receiver),
            Err(e) => self.on_saved(Err(e)),
        }
    }
}
