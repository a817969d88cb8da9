//! What a node remembers of a transfer. Each slot of the list has one small file, which is written when a transfer begins, is
//! accepted, and ends. Progress is not in it: the incomplete file has that.

use std::{fs, path::Path};

use super::wire::OfferStatus;
use crate::{
    api::current::{Transfer, TransferState as State, obstacle},
    files::{
        self,
        traits::{Kind, Traits},
    },
    limits,
    store::{self, StateFile},
};

/// The cause to which faces get the cure.
pub(super) const NOT_ALLOWED: &str = "the peer takes no files from this node, or has muted it";

#[derive(Clone)]
pub(crate) struct Record {
    pub(super) transfer: Transfer,
    /// Names the transfer between the two peers.
    pub(super) token: u64,
    /// When the file to send was last modified, in nanoseconds. With another time it is another file. Of a folder, its
    /// fingerprint.
    pub(super) modified: u64,
    pub(super) traits: Traits,
    /// What is left out of a folder to send, in words.
    pub(super) skipped: String,
    /// The receiver has asked for pieces.
    pub(super) has_begun: bool,
    /// Where this is saved. Empty: the node has no state directory.
    pub(super) file: String,
}

impl Record {
    /// Reads a record as it is after a restart. `None`: there is none that this node can read. If the file is still there then,
    /// it must be left alone.
    pub(super) fn load(file: String) -> Option<Self> {
        let (stored, bytes) = StateFile::open(Some(Path::new(&file)), 8 * limits::FILE_PATH_BYTES as u64);
        let Some(mut record) = Self::decode(&String::from_utf8_lossy(&bytes?), &file) else {
            stored.set_damaged();
            // If this fails, the file stays.
            let _ = store::set_aside(Path::new(&file));
            return None;
        };
        files::remove_leftovers(Path::new(&file));
        let Transfer { state, is_inbound, size, .. } = record.transfer;
        match state {
            // The node ended just before it gave the file its name.
            State::Done if is_inbound && Path::new(&record.beside("part")).exists() => {
                record.set(State::Waiting, "")
            }
            State::Done => record.transfer.offset = size,
            State::Running => record.set(State::Waiting, ""),
            _ => {}
        }
        Some(record)
    }

    /// Fields end with NUL, which no path has.
    fn decode(text: &str, file: &str) -> Option<Self> {
        let mut fields = text.split('\0');
        let mut numbers = [0; 6];
        for number in &mut numbers {
            *number = fields.next()?.parse().ok()?;
        }
        let [number, size, is_inbound, token, modified, has_begun] = numbers;
        let (peer, word) = (fields.next()?.parse().ok()?, fields.next()?);
        let state = State::ALL.into_iter().find(|state| state.word() == word)?;
        let (name, path, cause) = (fields.next()?, fields.next()?, fields.next()?);
        // A field is whole if something is behind it. The records of 0.2 end here.
        let (mut traits, mut skipped) = (Traits::default(), String::new());
        if let word @ [_, ..] = fields.next()?.as_bytes() {
            traits.kind = Kind::ALL.into_iter().find(|kind| kind.word().as_bytes() == word)?;
            (traits.modified, skipped) = (fields.next()?.parse().ok(), fields.next()?.into());
            fields.next()?;
        }
        let (name, path, cause, is_inbound) = (name.into(), path.into(), cause.into(), is_inbound == 1);
        let transfer =
            Transfer { number, peer, nick: None, is_inbound, name, size, offset: 0, state, path, cause };
        Some(Record {
            transfer,
            token,
            modified,
            traits,
            skipped,
            has_begun: has_begun == 1,
            file: file.into(),
        })
    }

    /// Blocks, so it is for the transfer's own thread. After a failure the transfer goes on, but does not outlast a restart:
    /// that is logged, and returned for whoever began it.
    pub(super) fn save(&self) -> Option<String> {
        let Transfer { number, peer, is_inbound, name, size, state, path, cause, .. } = &self.transfer;
        let mut text = String::new();
        for number in [*number, *size, (*is_inbound).into(), self.token, self.modified, self.has_begun.into()]
        {
            text += &format!("{number}\0");
        }
        let time = self.traits.modified.map(|time| time.to_string()).unwrap_or_default();
        for field in [
            &*peer.to_string(),
            state.word(),
            name,
            path,
            cause,
            self.traits.kind.word(),
            &time,
            &self.skipped,
        ] {
            text = text + field + "\0";
        }
        if self.file.is_empty() {
            return None;
        }
        let e = files::write_atomically(Path::new(&self.file), text.as_bytes()).err()?;
        let why = format!("cannot save the transfer in '{}', so a restart forgets it: {e}", self.file);
        log::warn!("{why}");
        Some(why)
    }

    /// Removes the files that the node made for a transfer that has ended. Blocks.
    pub(super) fn clean(&self) {
        // They may never have been made.
        let remove = |path: String| drop(fs::remove_file(path));
        match (self.transfer.is_inbound, self.transfer.path.is_empty()) {
            (true, false) => {
                if self.traits.kind.is_archive() {
                    let _ = fs::remove_dir_all(self.beside("part"));
                }
                remove(self.beside("part"));
                remove(self.beside("hashes"));
            }
            (false, true) => remove(self.source()),
            _ => {}
        }
    }

    /// The path of the file to send.
    pub(super) fn source(&self) -> String {
        if self.transfer.path.is_empty() {
            format!("{}.upload", self.file)
        } else {
            self.transfer.path.clone()
        }
    }

    /// The directory of the file to receive.
    pub(super) fn dir(&self) -> &str {
        self.transfer.path.rsplit_once('/').unwrap_or_default().0
    }

    /// The path of a hidden file in it. No received file has such a name.
    pub(super) fn beside(&self, kind: &str) -> String {
        format!("{}/.warren-{}-{}.{kind}", self.dir(), self.transfer.number, self.token)
    }

    pub(super) fn set(&mut self, state: State, cause: &str) {
        self.transfer.state = state;
        self.transfer.cause = cause.into();
        if state == State::Done {
            self.transfer.offset = self.transfer.size;
        }
    }

    /// The receiver has replied with something else than a valid request for pieces.
    pub(super) fn on_verdict(&mut self, verdict: OfferStatus) {
        let (state, cause) = match verdict {
            OfferStatus::Done => (State::Done, ""),
            OfferStatus::Cancelled => (State::Cancelled, "by the peer"),
            // What has arrived is not given up for a mistake in the receiver's configuration.
            OfferStatus::NotAllowed => {
                (if self.has_begun { State::Waiting } else { State::Failed }, NOT_ALLOWED)
            }
            OfferStatus::TooLarge => (State::Failed, obstacle::TOO_LARGE),
            OfferStatus::Busy => (State::Waiting, "the peer has too many transfers"),
            OfferStatus::Failed => (State::Failed, "the peer cannot store the file"),
            OfferStatus::Send => (State::Failed, "the peer sent a malformed message"),
        };
        self.set(state, cause);
    }
}
