//! Reads the transfers of earlier runs.

use super::{Record, Slot, State, limits};
use crate::base::{
    faults::FaultList,
    files::os_text,
    store::{self, StateFile},
};

/// The files that this node could neither read nor set aside, with their numbers and paths. No slot gets one of them.
#[derive(Default)]
pub(super) struct Spared(Vec<(usize, String, StateFile)>);

pub(super) fn read(dir: &str, faults: &FaultList) -> (Vec<Slot>, Spared) {
    let (mut slots, mut spared) = (Vec::new(), Vec::new());
    if os_text::decode(dir).exists() {
        for number in 0..limits::TRANSFERS {
            let path = format!("{dir}/{number}");
            match Record::load(path.clone(), faults) {
                Ok(record) => slots.push(slot_of(record)),
                Err(file) if store::exists(&os_text::decode(&path)) => spared.push((number, path, file)),
                Err(_) => {}
            }
        }
    }
    (slots, Spared(spared))
}

impl Spared {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn has(&self, number: usize) -> bool {
        self.0.iter().any(|(other, ..)| *other == number)
    }

    /// A transfer whose file has become readable. It gets a new number if one of the `others` has taken its own.
    pub(super) fn take_returned(&mut self, others: &[Slot], faults: &FaultList) -> Option<Slot> {
        let (at, mut record) = self.0.iter().enumerate().find_map(|(at, (_, path, file))| {
            Some((at, Record::restore(&file.take_returned()??, file, path.clone(), faults)?))
        })?;
        self.0.remove(at);
        let numbers = || others.iter().map(|slot| slot.record.transfer.number);
        if numbers().any(|number| number == record.transfer.number) {
            record.transfer.number = numbers().max()?.saturating_add(1);
        }
        Some(slot_of(record))
    }
}

fn slot_of(record: Record) -> Slot {
    let mut slot = Slot::new(record);
    if slot.state() == State::Preparing {
        slot.end(State::Failed, "a broken upload");
    }
    slot.shown = Some(slot.state());
    slot
}
