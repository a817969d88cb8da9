//! The dictionary that both ends of a stream keep, so that a record need not repeat earlier bytes.
//!
//! A record has a *label*, which is the same for all messages of an author in a topic, and *counters*, which
//! change a little with each message. A slot remembers a label and its latest counters. Later records name
//! the slot, and carry only the counter bytes that have changed.

use warren_base::protobuf::take;

/// Number of labels that a stream remembers. Each author in each topic needs one, and so do a topic's
/// gossipsub control messages, such as IHAVE. Beyond this number, the oldest label is replaced, and is sent
/// again when it is needed.
pub(super) const SLOTS: usize = 32;

/// Maximum size of a label, whose length has to fit into one byte. With warren's longest names, a label has
/// 222 bytes.
const LABEL_BYTES: usize = u8::MAX as usize;

/// Maximum size of a message's counters. Those of a warren message from MQTT have 35 bytes.
const COUNTER_BYTES: usize = 40;

/// The slots of one stream. The writer and the reader update their copies in the same way.
#[derive(Default)]
pub(super) struct Slots {
    slots: Vec<Slot>,
    /// The index of the slot that the writer assigns to the next new label.
    next_index: usize,
}

struct Slot {
    /// The sender's proof that it may read the topic, the topic, and the bytes that all messages of the
    /// author have in common. A label matches as a whole or not at all.
    label: Vec<u8>,
    /// The counters after the latest record with this label.
    counters: [u8; COUNTER_BYTES],
}

impl Slots {
    /// Appends to `record` what the reader lacks of a label and its counters. Returns `None`, and changes
    /// nothing, if either is too long.
    pub(super) fn write(&mut self, label: &[u8], counters: &[u8], record: &mut Vec<u8>) -> Option<()> {
        if label.len() > LABEL_BYTES || counters.len() > COUNTER_BYTES {
            return None;
        }
        let known_index = self.slots.iter().position(|slot| slot.label == label);
        // An empty label tells the reader that the slot keeps its label.
        let (slot_index, new_label) = match known_index {
            Some(slot_index) => (slot_index, &[][..]),
            None => {
                let slot_index = self.next_index;
                self.next_index = (slot_index + 1) % SLOTS;
                (slot_index, label)
            }
        };
        record.extend_from_slice(&[slot_index as u8, new_label.len() as u8, counters.len() as u8]);
        record.extend_from_slice(new_label);
        let slot = self.prepare_slot(slot_index, new_label)?;
        // The counters are sent in groups of 8 bytes: a mask with one bit for each byte that has changed,
        // and then only those bytes. For example, if only bytes 0 and 2 have changed, a group is `0b101` and
        // these two bytes.
        let mut mask_position = 0;
        for (index, byte) in counters.iter().enumerate() {
            if index % 8 == 0 {
                mask_position = record.len();
                record.push(0);
            }
            if slot.counters[index] != *byte {
                slot.counters[index] = *byte;
                record[mask_position] |= 1 << (index % 8);
                record.push(*byte);
            }
        }
        Some(())
    }

    /// Consumes what [`Self::write`] has appended, and returns the label and the counters. Returns `None` if
    /// the record is malformed.
    pub(super) fn read(&mut self, record: &mut &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
        let &[slot_index, label_length, counters_length] = take(record, 3)? else { return None };
        let slot = self.prepare_slot(slot_index.into(), take(record, label_length.into())?)?;
        let counters = slot.counters.get_mut(..counters_length.into())?;
        let mut mask = 0;
        for (index, byte) in counters.iter_mut().enumerate() {
            if index % 8 == 0 {
                mask = *record.split_off_first()?;
            }
            if mask & (1 << (index % 8)) != 0 {
                *byte = *record.split_off_first()?;
            }
        }
        Some((slot.label.clone(), counters.to_vec()))
    }

    /// Returns the slot at an index. Unless `new_label` is empty, the slot first gets that label and zeroed
    /// counters.
    fn prepare_slot(&mut self, slot_index: usize, new_label: &[u8]) -> Option<&mut Slot> {
        if !new_label.is_empty() {
            let slot = Slot { label: new_label.to_vec(), counters: [0; COUNTER_BYTES] };
            if slot_index == self.slots.len() && slot_index < SLOTS {
                self.slots.push(slot);
            } else {
                *self.slots.get_mut(slot_index)? = slot;
            }
        }
        self.slots.get_mut(slot_index)
    }
}
