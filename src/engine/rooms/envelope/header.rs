//! What an envelope says beside the fields of [`Envelope`](super::Envelope).

use super::Unverified;
use crate::base::model::cursor::Place;

#[derive(Clone, Debug, Default)]
pub(crate) struct Header {
    /// Of its first line, or of the author's next line if it has none.
    pub(crate) place: Place,
    /// Seconds by which its timestamp is ahead of the time to show.
    pub(crate) lead: u32,
    /// How the author's latest runs have ended, as `endings.rs` encodes them.
    pub(crate) endings: Vec<u8>,
    /// It announces an MQTT broker of its room.
    pub(crate) is_broker: bool,
}

impl From<Place> for Header {
    fn from(place: Place) -> Self {
        Header { place, ..Header::default() }
    }
}

impl Unverified {
    pub(crate) fn header(&self) -> Header {
        let content = &self.content;
        Header {
            place: Place::decode(&content.place),
            lead: content.lead,
            endings: content.endings.clone(),
            is_broker: content.kind == 3 && content.retain,
        }
    }
}
