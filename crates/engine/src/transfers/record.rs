//! The state of a transfer that survives a restart.
//!
//! The node has a bounded list of transfers. Each place in that list has one small file, which is written
//! when a transfer begins, is accepted, and ends. The progress is not in it, but follows from the incomplete
//! file.
//!
//! A transfer's cause is the text that explains its state.

use std::{
    fs::{self, File},
    io,
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use warren_base::{
    faults::{self, FaultList, faults},
    store::{self, StateFile, Watch},
};
use warren_model::event::{Transfer, TransferState as State};

use super::wire::OfferStatus;
use crate::{
    api::obstacle,
    files::{
        self, durable, os_text,
        traits::{FileMetadata, Kind},
    },
    limits::FILE_PATH_BYTES,
};

/// The cause of a transfer that the receiver does not allow. The service appends the remedy when it shows the
/// transfer.
pub(super) const NOT_ALLOWED: &str = "the peer takes no files from this node, or has muted it";

/// A transfer, with the details that frontends do not see.
#[derive(Clone)]
pub(crate) struct Record {
    /// The part that frontends see.
    pub(super) transfer: Transfer,
    /// The number that the transfer had before [`Self::renumber`]. Its hidden files keep that number.
    pub(super) first_number: Option<u64>,
    /// Identifies the transfer between the two peers.
    pub(super) token: u64,
    /// The modification time of the file to send in nanoseconds, or a hash of the list of a folder's entries.
    /// If it changes, the source counts as a different file.
    pub(super) source_version: u64,
    /// The type and the modification time that are sent with the offer. The type is a file, an executable, a
    /// folder, or a bundle of several loose files.
    pub(super) traits: FileMetadata,
    /// A description of what is skipped in a folder to send.
    pub(super) skipped: String,
    /// The [list](super::listing) of a folder to send, if it is only in memory.
    pub(super) list: Option<Arc<File>>,
    /// Whether the receiver has asked for pieces.
    pub(super) has_begun: bool,
    /// The path of the record's file, encoded with [`os_text`] like the path of the transfer. It is empty if
    /// the node has no state directory.
    pub(super) file: String,
    /// Where a failure to save the record is reported.
    pub(super) faults: FaultList,
}

impl Record {
    /// Loads a record after a restart. If there is no readable record, the error is the handle to its file.
    /// If that file still exists, it must not be overwritten.
    pub(super) fn load(file: String, faults: &FaultList) -> Result<Self, StateFile> {
        let (state_file, bytes) =
            StateFile::open(Some(&os_text::decode(&file)), 8 * FILE_PATH_BYTES as u64, faults);
        bytes.and_then(|bytes| Self::restore(&bytes, &state_file, file, faults)).ok_or(state_file)
    }

    /// Restores a record from the bytes of its file. A damaged file is set aside.
    pub(super) fn restore(
        bytes: &[u8],
        state_file: &StateFile,
        file: String,
        faults: &FaultList,
    ) -> Option<Self> {
        let path = os_text::decode(&file);
        let Some(mut record) = Self::decode(bytes, &file, faults) else {
            state_file.set_damaged();
            // If this fails, the file stays.
            let _ = store::set_aside(&path);
            return None;
        };
        files::remove_leftovers(&path);
        if record.transfer.state == State::Running {
            record.set_state(State::Waiting, "");
        } else if record.has_arrived() && !record.transfer.is_inbound {
            record.transfer.offset = record.transfer.size;
        }
        Some(record)
    }

    /// Whether a restored record says that a file was received, which [`Self::check_arrival`] must then
    /// verify.
    pub(super) fn claims_arrival(&self) -> bool {
        self.transfer.is_inbound && self.has_arrived()
    }

    /// Resumes the transfer if the node stopped before the received file got its final name. This blocks on
    /// the disk of the destination directory.
    pub(super) fn check_arrival(&mut self) {
        // While this guard lives, a disk that hangs raises a fault.
        let _watch =
            Watch::new(&os_text::decode(self.dir()), faults!(self.faults, faults::Kind::Unavailable));
        if self.is_in_place() {
            self.transfer.offset = self.transfer.size;
        } else {
            self.set_state(State::Waiting, "");
        }
    }

    /// Whether a complete file is on the disk under its final name. The record is saved before the rename, so
    /// a crash may have come in between.
    fn is_in_place(&self) -> bool {
        let path = os_text::decode(&self.transfer.path);
        // On FAT, a power cut between the rename and the sync leaves an empty entry.
        let has_contents = || {
            if self.traits.kind.is_archive() {
                fs::read_dir(&path).is_ok_and(|mut entries| entries.next().is_some_and(|entry| entry.is_ok()))
            } else {
                fs::metadata(&path).is_ok_and(|metadata| metadata.len() == self.transfer.size)
            }
        };
        // The partial file is renamed to the final name, so it exists only before the rename. The resume file
        // is removed after the sync, so its absence shows that the sync has happened.
        if self.partial_path().exists() {
            return false;
        }
        if !self.resume_path().exists() {
            return true;
        }
        if !has_contents() || File::open(&path).and_then(|file| durable::settle(&file, &path)).is_err() {
            return false;
        }
        self.remove_temporary_files();
        true
    }

    /// Parses a record. Each field ends with NUL, which no path contains.
    pub(super) fn decode(bytes: &[u8], file: &str, faults: &FaultList) -> Option<Self> {
        let mut fields = bytes.split(|byte| *byte == 0).map(|field| os_text::with_mark(field, os_text::MARK));
        let mut numbers = [0; 6];
        for number in &mut numbers {
            *number = fields.next()?.parse().ok()?;
        }
        let [number, size, is_inbound, token, source_version, has_begun] = numbers;
        let peer = fields.next()?.parse().ok()?;
        let word = fields.next()?;
        let state = State::ALL.into_iter().find(|state| state.word() == word)?;
        let name = fields.next()?;
        let path = fields.next()?;
        let cause = fields.next()?;
        // The records of version 0.2 end here, so their next field is the empty rest after the last NUL.
        // Reading that rest also proves that `cause` was not cut off.
        let mut traits = FileMetadata::default();
        let mut skipped = String::new();
        let mut first_number = None;
        if let word @ [_, ..] = fields.next()?.as_bytes() {
            traits.kind = Kind::ALL.into_iter().find(|kind| kind.word().as_bytes() == word)?;
            traits.modified = fields.next()?.parse().ok();
            skipped = fields.next()?;
            first_number = fields.next()?.parse().ok();
        }
        let is_inbound = is_inbound == 1;
        let transfer =
            Transfer { number, peer, nick: None, is_inbound, name, size, offset: 0, state, path, cause };
        Some(Record {
            transfer,
            first_number,
            token,
            source_version,
            traits,
            skipped,
            list: None,
            has_begun: has_begun == 1,
            file: file.into(),
            faults: faults.clone(),
        })
    }

    /// Saves the record. This blocks, so it must run on the transfer's thread.
    ///
    /// On failure, it reports a fault and returns the message for the client that began the transfer. The
    /// transfer continues, but does not survive a restart.
    pub(super) fn save(&self) -> Option<String> {
        let Transfer { number, peer, is_inbound, name, size, state, path, cause, .. } = &self.transfer;
        let mut bytes = Vec::new();
        for number in
            [*number, *size, (*is_inbound).into(), self.token, self.source_version, self.has_begun.into()]
        {
            bytes.extend(format!("{number}\0").bytes());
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
            bytes.extend(os_text::decode(field).as_os_str().as_bytes().iter().chain(&[0]));
        }
        if let Some(number) = self.first_number {
            bytes.extend(format!("{number}\0").bytes());
        }
        if self.file.is_empty() {
            return None;
        }
        let faults = faults!(self.faults, faults::Kind::NotCached);
        let name = os_text::shown(&self.file);
        let path = os_text::decode(&self.file);
        let _watch = Watch::new(&path, faults!(self.faults, faults::Kind::Unavailable));
        let written = check_state_dir(&path).and_then(|()| files::write_atomically(&path, &bytes));
        let Err(e) = written else {
            faults.end(&name);
            return None;
        };
        let why = format!("cannot save the transfer in '{name}', so a restart forgets it: {e}");
        faults.report_intermittent(&name, why.clone());
        Some(why)
    }

    /// Removes the temporary files of a transfer that has ended. This blocks.
    pub(super) fn remove_temporary_files(&self) {
        // The files may never have been created.
        let remove = |path: PathBuf| drop(fs::remove_file(path));
        let has_path = !self.transfer.path.is_empty();
        if !self.transfer.is_inbound {
            if !has_path {
                // This is an upload from a client, whose copy has to be removed.
                remove(self.source());
            } else if let Some(list) = self.list_path() {
                remove(list);
            }
            return;
        }
        // Without a path, there was no directory to receive anything in.
        if !has_path {
            return;
        }
        if self.traits.kind.is_archive() {
            let _ = fs::remove_dir_all(self.partial_path());
        }
        remove(self.partial_path());
        if fs::remove_file(self.resume_path()).is_ok() {
            // If a power cut brings that file back, the next start only checks the received file once more.
            let _ = durable::sync_path(&os_text::decode(self.dir()));
        }
    }

    /// Returns the path of the file to send. An empty `transfer.path` means that a client uploads the file,
    /// which is then stored beside the record.
    pub(super) fn source(&self) -> PathBuf {
        match &*self.transfer.path {
            "" => os_text::decode(format!("{}.upload", self.file)),
            path => os_text::decode(path),
        }
    }

    /// Returns the path of the list of a folder to send, or `None` without a state directory.
    pub(super) fn list_path(&self) -> Option<PathBuf> {
        (!self.file.is_empty()).then(|| os_text::decode(format!("{}.list", self.file)))
    }

    /// Returns the directory of the file to receive.
    pub(super) fn dir(&self) -> &str {
        let (dir, _name) = self.transfer.path.rsplit_once('/').unwrap_or_default();
        dir
    }

    /// Returns the path of the incomplete file or folder that is being received.
    pub(super) fn partial_path(&self) -> PathBuf {
        self.hidden_path("part")
    }

    /// Returns the path of the file that is needed to resume receiving. It has the hashes of a file's pieces,
    /// or the checkpoint of a folder.
    pub(super) fn resume_path(&self) -> PathBuf {
        self.hidden_path("hashes")
    }

    /// Returns the path of a hidden file in [`Self::dir`]. No received file has such a name.
    fn hidden_path(&self, extension: &str) -> PathBuf {
        let number = self.first_number.unwrap_or(self.transfer.number);
        os_text::decode(format!("{}/.warren-{number}-{}.{extension}", self.dir(), self.token))
    }

    /// Changes the number by which users know the transfer. What it has received so far stays in place.
    pub(super) fn renumber(&mut self, number: u64) {
        self.first_number.get_or_insert(self.transfer.number);
        self.transfer.number = number;
    }

    pub(super) fn set_state(&mut self, state: State, cause: &str) {
        self.transfer.state = state;
        self.transfer.cause = cause.into();
        if self.has_arrived() {
            self.transfer.offset = self.transfer.size;
        }
        if state.has_ended() {
            self.list = None;
        }
    }

    /// Marks a folder as transferred, except for the entries that were left out or renamed. `exceptions`
    /// describes those.
    pub(super) fn set_partial(&mut self, exceptions: &str) {
        self.set_state(State::Failed, &[Transfer::PARTIAL, exceptions].concat());
    }

    /// Whether the file or folder is on the receiver's disk, perhaps without some entries.
    pub(super) fn has_arrived(&self) -> bool {
        self.transfer.state == State::Done || self.transfer.exceptions().is_some()
    }

    /// Returns the encoded reply that tells the sender how the transfer has ended.
    pub(super) fn verdict(&self) -> Vec<u8> {
        match (self.transfer.state, self.transfer.exceptions()) {
            (_, Some(exceptions)) => OfferStatus::Partial.with_text(exceptions),
            (State::Done, _) => OfferStatus::Done.with_text(""),
            (State::Cancelled, _) => OfferStatus::Cancelled.with_text(""),
            _ => OfferStatus::Failed.with_text(""),
        }
    }

    /// Handles any reply of the receiver other than a valid request for pieces.
    pub(super) fn on_verdict(&mut self, verdict: OfferStatus, exceptions: &str) {
        let (state, cause) = match verdict {
            OfferStatus::Done => (State::Done, ""),
            OfferStatus::Partial => return self.set_partial(exceptions),
            OfferStatus::Cancelled => (State::Cancelled, "by the peer"),
            // A transfer that has begun keeps waiting, so that a mistake in the receiver's configuration does
            // not discard what has arrived.
            OfferStatus::NotAllowed => {
                (if self.has_begun { State::Waiting } else { State::Failed }, NOT_ALLOWED)
            }
            OfferStatus::TooLarge => (State::Failed, obstacle::TOO_LARGE),
            OfferStatus::Busy => (State::Waiting, "the peer has too many transfers"),
            OfferStatus::Failed => (State::Failed, "the peer cannot store the file"),
            OfferStatus::Send => (State::Failed, "the peer sent a malformed message"),
        };
        self.set_state(state, cause);
    }
}

/// Fails if the state directory, which is two levels above the file `record`, is missing or empty. That
/// happens when the directory's disk is not mounted.
fn check_state_dir(record: &Path) -> io::Result<()> {
    let mut files = fs::read_dir(durable::dir_of(durable::dir_of(record)))?;
    files.next().map(drop).ok_or_else(|| io::Error::other("the state directory is gone"))
}
