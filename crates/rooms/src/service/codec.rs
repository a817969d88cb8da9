//! Reads a room's stored messages for the database's thread, with a copy of the room's keys. The database
//! needs that to index subjects, and to leave out what a reader does not want.

use std::sync::Arc;

use warren_history::Codec;
use warren_model::{
    Room,
    envelope::{self, Body, peek},
    leaf,
    words::Words,
};
use warren_private::StoredKeys;

use super::privacy::Privacy;

struct RoomCodec {
    /// `None` in a public room.
    keys: Option<StoredKeys>,
}

/// Returns the codec of a room, or `None` if the room is private and this node cannot read it.
pub(super) fn codec_of(room: &Room, privacy: &Privacy) -> Option<Arc<dyn Codec>> {
    let keys = if privacy.is_private(room) { Some(privacy.private_rooms.stored_keys(room)?) } else { None };
    Some(Arc::new(RoomCodec { keys }))
}

impl RoomCodec {
    fn envelope<'a>(&self, data: &'a [u8], buffer: &'a mut Vec<u8>) -> Option<&'a [u8]> {
        match &self.keys {
            Some(keys) => keys.envelope(data, buffer),
            None => Some(data),
        }
    }
}

impl Codec for RoomCodec {
    fn subjects(&self, data: &[u8]) -> Option<Vec<String>> {
        let envelope = envelope::read(self.envelope(data, &mut Vec::new())?).ok()?.trust();
        let Body::Said(content) = envelope.body else { return None };
        // A page of the history lists attachments under any pattern.
        if content.attachment().is_some() {
            return None;
        }
        let data = content.data()?;
        let mut subjects = vec![data.subject.as_str().to_owned()];
        for value in data.values() {
            if subjects.last().is_none_or(|last| last != value.subject) {
                subjects.push(value.subject.into());
            }
        }
        // A report of messages that were lost between a leaf and its hub becomes a gap for every reader.
        if subjects.iter().any(|subject| subject.ends_with(leaf::GAP)) { None } else { Some(subjects) }
    }

    fn lacks_words(&self, data: &[u8], words: &Words) -> bool {
        self.envelope(data, &mut Vec::new()).is_some_and(|envelope| !peek::has_words(envelope, words))
    }

    fn seal(&self, block: Vec<u8>) -> Option<Vec<u8>> {
        match &self.keys {
            Some(keys) => keys.seal_index(block),
            None => Some(block),
        }
    }

    fn open(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        match &self.keys {
            Some(keys) => keys.open_index(sealed),
            None => Some(sealed.into()),
        }
    }
}
