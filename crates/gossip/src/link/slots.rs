//! What both ends of a stream remember of its records. Pure.

use warren_base::protobuf::take;

use super::limits;

#[derive(Default)]
pub(super) struct Slots {
    slots: Vec<Slot>,
    /// The slot that the writer gives to the next new label.
    next: usize,
}

struct Slot {
    /// Proof, topic and names. It matches as a whole or not at all.
    label: Vec<u8>,
    /// As the records with this label have left them.
    counters: [u8; limits::COUNTER_BYTES],
}

impl Slots {
    /// Appends what the reader lacks of a label and its counters. `None`: one of them is too long, and nothing has changed.
    pub(super) fn write(&mut self, label: &[u8], counters: &[u8], record: &mut Vec<u8>) -> Option<()> {
        if label.len() > limits::LABEL_BYTES || counters.len() > limits::COUNTER_BYTES {
            return None;
        }
        let known = self.slots.iter().position(|slot| slot.label == label);
        let (at, new_label) = known.map_or((self.next, label), |at| (at, &[]));
        self.next = (self.next + usize::from(known.is_none())) % limits::SLOTS;
        record.extend_from_slice(&[at as u8, new_label.len() as u8, counters.len() as u8]);
        record.extend_from_slice(new_label);
        let slot = self.open(at, new_label)?;
        let mut mask = 0;
        for (index, byte) in counters.iter().enumerate() {
            if index % 8 == 0 {
                mask = record.len();
                record.push(0);
            }
            if std::mem::replace(&mut slot.counters[index], *byte) != *byte {
                record[mask] |= 1 << (index % 8);
                record.push(*byte);
            }
        }
        Some(())
    }

    /// Takes what [`Self::write`] has appended, and returns label and counters. `None`: the record is malformed.
    pub(super) fn read(&mut self, record: &mut &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
        let &[at, label_length, count] = take(record, 3)? else { return None };
        let slot = self.open(at.into(), take(record, label_length.into())?)?;
        let counters = slot.counters.get_mut(..count.into())?;
        let mut mask = 0;
        for (index, byte) in counters.iter_mut().enumerate() {
            if index % 8 == 0 {
                mask = *record.split_off_first()?;
            }
            if mask & 1 << (index % 8) != 0 {
                *byte = *record.split_off_first()?;
            }
        }
        Some((slot.label.clone(), counters.to_vec()))
    }

    /// A slot, which begins anew unless `new_label` is empty.
    fn open(&mut self, at: usize, new_label: &[u8]) -> Option<&mut Slot> {
        if !new_label.is_empty() {
            let slot = Slot { label: new_label.to_vec(), counters: [0; limits::COUNTER_BYTES] };
            if at == self.slots.len() && at < limits::SLOTS {
                self.slots.push(slot);
            } else {
                *self.slots.get_mut(at)? = slot;
            }
        }
        self.slots.get_mut(at)
    }
}
