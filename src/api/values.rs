//! Messages with several values, for faces that show one value at a time.

use super::Message;
use crate::model::{Content, Data};

impl Message {
    /// Calls `each` with a message for each value of a [batch](crate::rooms::series), or else with this one. The ID of a value is
    /// that of the envelope, with its index XORed into the last two bytes.
    pub fn unpack(&self, each: &mut dyn FnMut(&Message)) {
        let Some(batch) = self.content.data().filter(|data| data.is_batch()) else { return each(self) };
        let mut single = self.clone();
        for (index, value) in batch.values().enumerate() {
            let Ok(subject) = value.subject.parse() else { break };
            single.content = Content::Data(Data::new(subject, value.bytes.to_vec(), false));
            single.id[30] = self.id[30] ^ (index >> 8) as u8;
            single.id[31] = self.id[31] ^ index as u8;
            each(&single);
        }
        // It has no valid value.
        if single.content.is_of_series() {
            each(self);
        }
    }
}
