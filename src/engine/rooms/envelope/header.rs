//! What an envelope says beside the fields of [`Envelope`](super::Envelope).

use std::{sync::Arc, time::Duration};

use super::Unverified;
use crate::{
    base::{
        features,
        model::{OfflineAfter, Timestamp, cursor::Place},
        protobuf::varint,
    },
    engine::rooms::history::version::Version,
};

#[derive(Clone, Debug, Default)]
pub(crate) struct Header {
    /// Of its first line, or of the author's next line if it has none.
    pub(crate) place: Place,
    /// Milliseconds since its run began. 0: its timestamp tells that.
    pub(crate) run_age: u64,
    /// Milliseconds since the latest line of its run. 0: not told, as in all lines, where the bytes would add up.
    pub(crate) pause: u64,
    /// Seconds by which its timestamp is ahead of the time to show.
    pub(crate) lead: u32,
    /// The author has that time from its neighbours, so it confirms nobody's clock.
    pub(crate) is_borrowed: bool,
    /// Questions and answers, as `replay/echoes.rs` encodes them.
    pub(crate) echoes: Vec<u8>,
    /// How the author's latest runs have ended, as `endings.rs` encodes them.
    pub(crate) endings: Vec<u8>,
    /// It announces an MQTT broker of its room.
    pub(crate) is_broker: bool,
    /// Of a retained value.
    pub(crate) version: Version,
    /// Its links to other lines, as `links.rs` encodes them.
    pub(crate) links: Vec<u8>,
    /// When its lines were first published, if they have crossed between a hub and a leaf.
    pub(crate) taken: Vec<u8>,
    /// The author's version of warren. Only announcements in private rooms have this field and the next.
    pub(crate) release: String,
    /// The author's lines that no other member is known to have.
    pub(crate) backlog: u64,
    /// The author of an announcement has a pulse.
    pub(crate) offline_after: Option<OfflineAfter>,
}

impl Header {
    pub(super) fn decode_taken(&self) -> Option<Arc<[u64]>> {
        let mut bytes = &self.taken[..];
        (features::LEAVES.is_built && !bytes.is_empty())
            .then(|| std::iter::from_fn(|| Some(varint(&mut bytes)?.min(Timestamp::END.ms()))).collect())
    }

    /// What time it was for the author of an envelope with the timestamp `time`.
    pub(crate) fn shown(&self, time: Timestamp) -> Timestamp {
        time.back(Duration::from_secs(self.lead.into()))
    }

    /// The same, or the timestamp if the author did not know the time. Rights are judged by it.
    pub(crate) fn written(&self, time: Timestamp) -> Timestamp {
        Some(self.shown(time)).filter(|shown| shown.is_plausible()).unwrap_or(time)
    }
}

impl From<Place> for Header {
    fn from(place: Place) -> Self {
        Header { place, ..Header::default() }
    }
}

impl Unverified {
    /// The place of its first line. `None`: it has no lines, or its author does not count.
    pub(crate) fn place_of_lines(&self) -> Option<Place> {
        Some(Place::decode(&self.content.place))
            .filter(|place| place.run != 0 && matches!(self.content.kind, 1 | 2 | 5))
    }

    pub(crate) fn header(&self) -> Header {
        let content = &self.content;
        Header {
            place: Place::decode(&content.place),
            run_age: content.run_age,
            pause: content.pause,
            taken: content.taken.clone(),
            release: content.release.clone(),
            backlog: content.backlog,
            offline_after: OfflineAfter::new(content.offline_after.into()),
            lead: content.lead,
            is_borrowed: content.borrowed,
            echoes: content.echoes.clone(),
            endings: content.endings.clone(),
            is_broker: content.kind == 3 && content.retain,
            version: Version(content.value_version),
            links: if matches!(content.kind, 1 | 2) { content.links.clone() } else { Vec::new() },
        }
    }
}
