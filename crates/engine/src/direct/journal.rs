//! The state file that stores direct messages and the peers that the directory has seen.
//!
//! The *journal* is the state file of the direct messages.
//!
//! Each change appends a record, which supersedes earlier records of the same direct message or peer. So
//! storing a direct message writes only that direct message to flash memory, not the whole file. The file is
//! rewritten when enough of it may be obsolete.
//!
//! A field is its length in two bytes, big-endian, and its bytes. A record is a field, followed by the first
//! four bytes of its SHA-256. It contains five fields:
//!
//! | | | | | |
//! |---|---|---|---|---|
//! | a [`MailState`] | sender | recipient | ID | envelope |
//! | 0, for a seen peer | peer ID | nickname | 1 if it is addressed | card |
//!
//! If there is nothing to store, the file gets one record that names the node itself. A valid file is thus
//! never empty, and an empty one counts as damaged.

use std::{io, path::Path};

use libp2p::PeerId;
use warren_base::{
    faults::FaultList,
    hash::sha256,
    store::{StateFile, Written},
};
use warren_model::{Nick, event::MailState};

use super::{
    limits,
    store::{Store, StoredMessage},
};
use crate::directory::Seen;

/// Length of the checksum after each record.
const CHECK_BYTES: usize = 4;

/// The first field of a seen peer's record. In a direct message's record, that field has a [`MailState`],
/// from 1 up.
const SEEN_PEER: u8 = 0;

/// Number of bytes that are appended to the journal before it is rewritten without its obsolete records.
const MAIL_JOURNAL_SLACK_BYTES: usize = 128 * 1024;

pub(super) struct Journal {
    pub(super) file: StateFile,
    /// The number of bytes that may still be appended before the file is rewritten. It is 0 if the file is
    /// missing or its end is in doubt.
    appendable_bytes: usize,
    /// The write in progress.
    writing: Option<Written>,
    /// Whether the last write failed, or the file cannot be read.
    has_failed: bool,
}

impl Journal {
    /// Opens the file, and loads its direct messages into `store` and its peers into `seen`.
    pub(super) fn open(path: Option<&Path>, store: &mut Store, seen: &mut Seen, faults: &FaultList) -> Self {
        let (file, bytes) = StateFile::open(path, limits::MAIL_JOURNAL_BYTES, faults);
        let mut appendable_bytes = 0;
        match bytes {
            Some(bytes) if load(&bytes, store, seen) => {
                // The file may be larger than its rewritten form by the slack.
                let max_bytes = encode(store, seen, true).len() + MAIL_JOURNAL_SLACK_BYTES;
                appendable_bytes = max_bytes.saturating_sub(bytes.len());
            }
            Some(_) => {
                file.set_damaged();
                file.write_now(encode(store, seen, true));
            }
            None => {}
        }
        // `obstacle` is set while the file rejects all writes, as it does while it cannot be read.
        Journal { has_failed: file.obstacle().is_some(), file, appendable_bytes, writing: None }
    }

    /// Loads the file if it was unreadable at the start and has just become readable, and returns whether it
    /// has. The changes since the start are kept, and the next write includes all direct messages.
    pub(super) fn take_recovered(&self, store: &mut Store, seen: &mut Seen) -> bool {
        let Some(bytes) = self.file.take_recovered() else { return false };
        let since_start = encode(store, seen, true);
        store.messages.clear();
        if bytes.is_some_and(|bytes| !load(&bytes, store, seen)) {
            self.file.set_damaged();
        }
        decode(&since_start, store, seen);
        true
    }

    pub(super) fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    pub(super) fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Whether direct messages survive a restart.
    pub(super) fn is_persistent(&self) -> bool {
        self.file.is_on_disk() && !self.has_failed
    }

    /// Trims the store, and starts writing the changes, or everything after a failure. Must not be called
    /// during a write.
    pub(super) fn write(&mut self, store: &mut Store, seen: &mut Seen) {
        let bytes = encode(store, seen, false);
        store.trim();
        let is_up_to_date = !self.has_failed && bytes.is_empty();
        if !self.file.is_on_disk() || is_up_to_date {
            return;
        }
        if !self.has_failed && bytes.len() <= self.appendable_bytes {
            self.appendable_bytes -= bytes.len();
            self.file.append(bytes);
        } else {
            self.appendable_bytes = MAIL_JOURNAL_SLACK_BYTES;
            self.file.write(encode(store, seen, true));
        }
        self.writing = Some(self.file.written());
    }

    /// Waits until the write in progress has finished. Never completes if there is none.
    pub(super) async fn written(&mut self) -> io::Result<()> {
        match &mut self.writing {
            // The result is missing only if the writing thread has panicked.
            Some(writing) => writing.await.unwrap_or_else(|_| Err(io::ErrorKind::BrokenPipe.into())),
            None => std::future::pending().await,
        }
    }

    /// Records the result of a write. Returns whether it is the first failure after a success.
    pub(super) fn on_written(&mut self, is_written: bool) -> bool {
        self.writing = None;
        let is_new_failure = !is_written && !self.has_failed;
        self.has_failed = !is_written;
        is_new_failure
    }
}

/// Encodes the changed peers and direct messages, or all of them if `includes_all` is set, and clears their
/// `is_changed` flags.
pub(super) fn encode(store: &mut Store, seen: &mut Seen, includes_all: bool) -> Vec<u8> {
    let mut bytes = Vec::new();
    for known in &mut seen.all {
        let is_changed = std::mem::take(&mut known.is_changed);
        if is_changed || includes_all && known.is_worth_storing() {
            let nick = known.nick.as_ref().map_or("", Nick::as_str).as_bytes();
            put_record(
                &mut bytes,
                &[&[SEEN_PEER], &known.peer.to_bytes(), nick, &[known.is_addressed.into()], &known.card],
            );
        }
    }
    for StoredMessage { id, from, to, state, data, is_changed, .. } in &mut store.messages {
        if std::mem::take(is_changed) || includes_all {
            put_record(&mut bytes, &[&[*state as u8], &from.to_bytes(), &to.to_bytes(), id, data]);
        }
    }
    if includes_all && bytes.is_empty() {
        put_record(&mut bytes, &[&[SEEN_PEER], &store.local.to_bytes(), &[], &[0], &[]]);
    }
    bytes
}

fn put_record(bytes: &mut Vec<u8>, fields: &[&[u8]; 5]) {
    let mut record = Vec::new();
    for field in fields {
        put_field(&mut record, field);
    }
    put_field(bytes, &record);
    bytes.extend_from_slice(&sha256(&record)[..CHECK_BYTES]);
}

fn put_field(bytes: &mut Vec<u8>, field: &[u8]) {
    const { assert!(2 * limits::MAIL_REQUEST_BYTES < u16::MAX as usize) };
    bytes.extend_from_slice(&(field.len() as u16).to_be_bytes());
    bytes.extend_from_slice(field);
}

/// Applies all records to `store` and `seen`, and returns the number of damaged bytes.
///
/// A damaged record is skipped by its length, because a search for the next record could find one that a peer
/// has forged inside a direct message.
pub(super) fn decode(mut bytes: &[u8], store: &mut Store, seen: &mut Seen) -> usize {
    let mut damaged = 0;
    while !bytes.is_empty() {
        if let Some(rest) = apply_record(bytes, store, seen) {
            bytes = rest;
            continue;
        }
        let mut rest = bytes;
        let rest = take_field(&mut rest).and_then(|_| rest.get(CHECK_BYTES..)).unwrap_or_default();
        damaged += bytes.len() - rest.len();
        bytes = rest;
    }
    store.trim();
    damaged
}

/// Whether a node would be unable to read part of this file.
pub(crate) fn is_damaged(bytes: &[u8]) -> bool {
    !load(bytes, &mut Store { local: PeerId::random(), messages: Vec::new() }, &mut Seen::default())
}

/// Loads the contents of a file, and returns whether they are intact.
fn load(bytes: &[u8], store: &mut Store, seen: &mut Seen) -> bool {
    decode(bytes, store, seen) == 0 && !bytes.is_empty()
}

/// Applies the first record, and returns the bytes after it, or `None` if the record is damaged.
fn apply_record<'a>(mut bytes: &'a [u8], store: &mut Store, seen: &mut Seen) -> Option<&'a [u8]> {
    let mut record = take_field(&mut bytes)?;
    let rest = bytes.strip_prefix(&sha256(record)[..CHECK_BYTES])?;
    let mut field = || take_field(&mut record);
    let kind = *field()?.first()?;
    let peer = PeerId::from_bytes(field()?).ok()?;
    // This record only keeps the file from being empty.
    if kind == SEEN_PEER && peer == store.local {
        return Some(rest);
    }
    if kind == SEEN_PEER {
        let known = seen.see(peer, str::from_utf8(field()?).ok()?.parse().ok());
        let is_addressed = field()? == [1];
        let card = field()?.to_vec();
        known.is_addressed = is_addressed;
        known.card = card;
        return Some(rest);
    }
    let state = *MailState::ALL.get(usize::from(kind) - 1)?;
    let to = PeerId::from_bytes(field()?).ok()?;
    let id = field()?.try_into().ok()?;
    let data = field()?.to_vec();
    match store.find(&id, &to) {
        Some(message) => message.state = state,
        None => store.messages.push(StoredMessage {
            id,
            from: peer,
            to,
            state,
            data,
            origin: None,
            is_changed: false,
        }),
    }
    Some(rest)
}

fn take_field<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (field, rest) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
    *bytes = rest;
    Some(field)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_or_a_flipped_bit_spares_earlier_records() {
        let (local, seen) = (PeerId::random(), &mut Seen::default());
        let messages = vec![StoredMessage::new(local, PeerId::random(), MailState::Sent, b"hi".to_vec())];
        let mut store = Store { local, messages };
        let mut bytes = encode(&mut store, seen, false);
        let first = bytes.len();
        assert!(encode(&mut store, seen, false).is_empty());
        store.messages[0].set_state(MailState::Delivered);
        bytes.extend(encode(&mut store, seen, false));
        let mut read = |bytes: &[u8]| {
            let mut store = Store { local, messages: Vec::new() };
            let damaged = decode(bytes, &mut store, seen);
            (store.messages.iter().map(|message| message.state).collect::<Vec<_>>(), damaged)
        };
        assert_eq!(read(&bytes), (vec![MailState::Delivered], 0));
        for at in first..bytes.len() {
            assert_eq!(read(&bytes[..at]), (vec![MailState::Sent], at - first));
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            assert_eq!(read(&flipped), (vec![MailState::Sent], bytes.len() - first));
        }
    }
}
