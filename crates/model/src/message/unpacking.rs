//! Unpacks a batch, for frontends that show one payload at a time.

use crate::{Content, Data, Message, MessageId};

impl Message {
    /// Calls `visit` with one message for each payload of a batch, or with this message if it is not a batch.
    /// See [`Self::id_of`] for their IDs.
    pub fn unpack(&self, visit: &mut dyn FnMut(&Message)) {
        let Some(batch) = self.content.batch() else { return visit(self) };
        let mut single = self.clone();
        let is_chat = self.content.is_chat();
        // `single` is reused for all payloads. While the subject stays the same, only its bytes are replaced.
        for (index, value) in batch.values().enumerate() {
            match &mut single.content {
                content if is_chat => {
                    let text = str::from_utf8(value.bytes)
                        .map_or_else(|_| String::from_utf8_lossy(value.bytes), Into::into);
                    *content = Content::Text(text.into());
                }
                Content::Data(data) if index > 0 && data.subject.as_str() == value.subject => {
                    value.bytes.clone_into(&mut data.bytes);
                }
                content => {
                    let Ok(subject) = value.subject.parse() else { break };
                    *content = Content::Data(Data::new(subject, value.bytes.to_vec(), false));
                }
            }
            single.id = self.id_of(index);
            // `taken_ms` lists when each payload was first published. Keep only this payload's time.
            single.taken_ms = self.taken_ms.as_ref().and_then(|all| all.get(index..=index)).map(Into::into);
            visit(&single);
        }
        // `single` still holds the batch only if the loop has found no valid payload. The batch is then
        // delivered as one message.
        if single.content.batch().is_some() {
            visit(self);
        }
    }

    /// Returns the ID of one payload of a batch.
    pub fn id_of(&self, index: usize) -> MessageId {
        let own = self.ids.as_ref().and_then(|ids| ids.get(index));
        own.copied().unwrap_or_else(|| id_in_batch(self.id, index))
    }
}

/// Returns the ID of a message in a batch: the ID of the whole batch, with `index` XORed into the last two
/// bytes.
pub fn id_in_batch(mut id: MessageId, index: usize) -> MessageId {
    id[30] ^= (index >> 8) as u8;
    id[31] ^= index as u8;
    id
}
