//! Loads the transfers that the node has saved before its restart. Each record is a file with a number as its
//! name.
//!
//! Most records become slots at once. A record waits in [`PendingRecords`] if its file cannot be read yet, or
//! if the disk of its received file does not respond.

use std::{
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::{FutureExt, channel::oneshot};
use libp2p::PeerId;
use warren_base::{
    errands::Errands,
    faults::FaultList,
    store::{self, StateFile},
};
use warren_model::event::TransferState as State;

use super::{Record, Slot, limits};
use crate::files::os_text;

/// How long the starting node waits for the disk of a received file. If the disk takes longer, the node goes
/// on without the transfer, and lists it once the disk responds.
const INBOX_PATIENCE: Duration = Duration::from_secs(3);

/// The saved records that have no slot yet. No new slot gets the file of one of them.
pub(super) struct PendingRecords {
    /// The files that could be neither read nor set aside, with their numbers and paths.
    unreadable: Vec<(usize, String, StateFile)>,
    /// The records whose received files are still being checked, in the order of the checks.
    unchecked: Vec<Unchecked>,
    /// Runs those checks off the node's thread, since a disk may hang.
    errands: Arc<Errands>,
}

/// The record of a received file whose disk has not responded yet.
struct Unchecked {
    /// The number of the record's file.
    number: usize,
    peer: PeerId,
    /// The number that identifies the transfer between the two peers.
    token: u64,
    /// Receives the record when the check is done.
    checked: oneshot::Receiver<Record>,
}

/// Loads the records in `dir`. Returns the slots of those that are ready, and the others.
pub(super) fn read(dir: &str, faults: &FaultList) -> (Vec<Slot>, PendingRecords) {
    let mut slots = Vec::new();
    let mut pending = PendingRecords::default();
    if os_text::decode(dir).exists() {
        for number in 0..limits::TRANSFERS {
            let path = format!("{dir}/{number}");
            match Record::load(path.clone(), faults) {
                Ok(record) => {
                    let slot = pending.check(number, record).map(|record| slot_among(record, &slots));
                    slots.extend(slot);
                }
                Err(file) if store::exists(&os_text::decode(&path)) => {
                    pending.unreadable.push((number, path, file));
                }
                Err(_) => {}
            }
        }
    }
    (slots, pending)
}

impl Default for PendingRecords {
    fn default() -> Self {
        PendingRecords {
            unreadable: Vec::new(),
            unchecked: Vec::new(),
            errands: Errands::new(INBOX_PATIENCE),
        }
    }
}

impl PendingRecords {
    pub(super) fn len(&self) -> usize {
        self.unreadable.len() + self.unchecked.len()
    }

    /// Whether the record file with this number is one of these.
    pub(super) fn has(&self, number: usize) -> bool {
        self.unreadable.iter().any(|(other, ..)| *other == number)
            || self.unchecked.iter().any(|record| record.number == number)
    }

    /// Whether an offer repeats a transfer that waits for its disk. Treating it as new would store the file
    /// twice.
    pub(super) fn is_checking(&self, peer: PeerId, token: u64) -> bool {
        self.unchecked.iter().any(|record| record.peer == peer && record.token == token)
    }

    /// Returns the slot of a transfer whose record has become readable.
    pub(super) fn take_recovered(&mut self, others: &[Slot], faults: &FaultList) -> Option<Slot> {
        let (at, record) = self.unreadable.iter().enumerate().find_map(|(at, (_, path, file))| {
            Some((at, Record::restore(&file.take_recovered()??, file, path.clone(), faults)?))
        })?;
        let (number, ..) = self.unreadable.remove(at);
        self.check(number, record).map(|record| slot_among(record, others))
    }

    /// Returns the slot of a transfer whose disk has responded.
    pub(super) fn poll_checked(&mut self, others: &[Slot], cx: &mut Context<'_>) -> Option<Slot> {
        // The checks finish in order, so only the first needs polling.
        let Poll::Ready(Ok(record)) = self.unchecked.first_mut()?.checked.poll_unpin(cx) else { return None };
        self.unchecked.remove(0);
        Some(slot_among(record, others))
    }

    /// Checks that a received file is in place. Returns the record, unless it has to wait for that file's
    /// disk.
    fn check(&mut self, number: usize, mut record: Record) -> Option<Record> {
        if !record.claims_arrival() {
            return Some(record);
        }
        let peer = record.transfer.peer;
        let token = record.token;
        let mut checked = self.errands.fetch(move || {
            record.check_arrival();
            record
        });
        let record = checked.try_recv().ok()?;
        if record.is_none() {
            self.unchecked.push(Unchecked { number, peer, token, checked });
        }
        record
    }
}

/// Creates the slot for a saved record. The transfer gets a new number if one of the `others` has the same,
/// which it may have been given while this record could not be read.
fn slot_among(mut record: Record, others: &[Slot]) -> Slot {
    let numbers = || others.iter().map(|slot| slot.record.transfer.number);
    if numbers().any(|number| number == record.transfer.number) {
        record.renumber(numbers().max().unwrap_or_default().saturating_add(1));
        // A failure is reported as a fault, and the next start renumbers again.
        record.save();
    }
    slot_of(record)
}

/// Creates the slot for a saved record. The transfer fails if the node did not have the whole file to send
/// yet (`Preparing`) when it stopped.
fn slot_of(record: Record) -> Slot {
    let mut slot = Slot::new(record);
    if slot.state() == State::Preparing {
        slot.end(State::Failed, "a broken upload");
    }
    slot.reported_state = Some(slot.state());
    slot
}

#[cfg(test)]
mod tests {
    use warren_base::testing::peer;

    use super::*;
    use crate::files::TestDir;

    #[test]
    fn a_renumbered_download_keeps_its_partial_file_across_a_restart() {
        let dir = TestDir::new();
        std::fs::create_dir(dir.0.join("transfers")).expect("a directory");
        let file = os_text::encode(dir.0.join("transfers/0"));
        let faults = FaultList::default();
        let download = |token: u64| {
            let fields = format!("1|100|1|{token}|0|1|{}|waiting|photo|/inbox/photo||", peer(1));
            Record::decode(fields.replace('|', "\0").as_bytes(), &file, &faults).expect("a record")
        };
        let partial = download(7).partial_path();

        let late = slot_among(download(7), &[slot_of(download(8))]).record;
        assert_eq!((late.transfer.number, late.partial_path()), (2, partial.clone()));

        let loaded = Record::load(file.clone(), &faults).ok().expect("the saved record");
        assert_eq!((loaded.transfer.number, loaded.partial_path()), (2, partial));
    }

    #[test]
    fn two_records_with_one_number_get_a_number_each() {
        let dir = TestDir::new();
        let folder = os_text::encode(dir.0.clone());
        let faults = FaultList::default();
        for token in [0, 1] {
            let fields = format!("1|100|1|{token}|0|1|{}|waiting|photo|/inbox/photo||", peer(1));
            let file = format!("{folder}/{token}");
            let record = Record::decode(fields.replace('|', "\0").as_bytes(), &file, &faults);
            assert_eq!(record.expect("a record").save(), None);
        }
        let (slots, _) = read(&folder, &faults);
        let numbers: Vec<u64> = slots.iter().map(|slot| slot.record.transfer.number).collect();
        assert_eq!(numbers, [1, 2]);
    }
}
