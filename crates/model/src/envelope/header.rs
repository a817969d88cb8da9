//! The header of an envelope: message numbers, clock data, and links to other messages.

use std::{mem::take, sync::Arc, time::Duration};

use warren_base::protobuf::{Fields, varint, write_bytes};

use super::{Content, KIND_ACTION, KIND_DATA, KIND_HERE, KIND_TEXT, Unverified};
use crate::{OfflineAfter, Timestamp, cursor::SequenceNumber, features, version::Version};

/// An envelope's metadata, which can be read before the signature is checked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Header {
    /// The run and number of the envelope's first message, or of the author's next message if the envelope
    /// has none.
    pub place: SequenceNumber,
    /// Milliseconds since the run began, or 0 if the timestamp implies that age.
    pub run_age: u64,
    /// Milliseconds since the run's latest message, or 0 if not stated. Messages state only a long pause, to
    /// save bytes.
    pub pause: u64,
    /// Seconds by which the timestamp is ahead of the time that readers are shown.
    pub lead: u32,
    /// Whether the author took the shown time from its neighbours rather than from its own clock. Such a time
    /// cannot confirm another node's clock.
    pub is_borrowed: bool,
    /// Liveness challenges and their answers, as `replay/echoes.rs` encodes them.
    pub echoes: Vec<u8>,
    /// How the author's latest runs have ended, as `endings.rs` encodes them.
    pub endings: Vec<u8>,
    /// Whether the envelope announces its author as an MQTT broker of the room.
    pub is_broker: bool,
    /// The version of a retained value, which decides which message members keep as the current one of its
    /// subject.
    pub version: Version,
    /// Links to other messages, as `links.rs` encodes them.
    pub links: Vec<u8>,
    /// When each message was first published, as varints, if the messages were passed between a leaf and its
    /// hub.
    pub taken: Vec<u8>,
    /// Where such messages come from, as `provenance.rs` encodes it.
    pub provenance: Vec<u8>,
    /// The author's version of warren, or `page` for a member page. Only announcements in private rooms have
    /// this field and the next.
    pub release: String,
    /// Number of the author's messages that no other member is known to have.
    pub backlog: u64,
    /// The `--offline-after` of an announcement's author, if the author sends heartbeats.
    pub offline_after: Option<OfflineAfter>,
    /// The encoded profile of an announcement's author, if the room is private and the author has `exec`.
    pub profile: Option<Vec<u8>>,
}

/// The tag of the field `reply` within [`Header::links`].
pub(super) const REPLY: u64 = 1;

/// Returns the links that count for an attachment. It can answer a message, but is never a correction or a
/// replacement: members before 0.7 ignore its links, and all members must agree on a message's version.
fn only_reply(links: &[u8]) -> Vec<u8> {
    let mut kept = Vec::new();
    let reply = Fields(links).bytes(REPLY);
    if !reply.is_empty() {
        write_bytes(&mut kept, REPLY, reply);
    }
    kept
}

impl Header {
    /// Moves the header's fields out of a decoded `Content`.
    pub(super) fn take_from(content: &mut Content) -> Self {
        let links = match content.kind {
            KIND_TEXT | KIND_ACTION => take(&mut content.links),
            KIND_DATA if !content.large.is_empty() => only_reply(&content.links),
            _ => Vec::new(),
        };
        Header {
            place: SequenceNumber::decode(&content.place),
            run_age: content.run_age,
            pause: content.pause,
            taken: take(&mut content.taken),
            provenance: take(&mut content.provenance),
            release: take(&mut content.release),
            backlog: content.backlog,
            offline_after: OfflineAfter::new(content.offline_after.into()),
            profile: if features::EXEC.is_built { content.profile.take() } else { None },
            lead: content.lead,
            is_borrowed: content.borrowed,
            echoes: take(&mut content.echoes),
            endings: take(&mut content.endings),
            // In an announcement, the `retain` flag means that the author is an MQTT broker.
            is_broker: content.kind == KIND_HERE && content.retain,
            version: Version(content.value_version),
            links,
        }
    }

    /// Decodes [`Self::taken`] into milliseconds since 1970.
    pub(super) fn decode_taken(&self) -> Option<Arc<[u64]>> {
        let mut bytes = &self.taken[..];
        if !features::LEAVES.is_built || bytes.is_empty() {
            return None;
        }
        Some(std::iter::from_fn(|| Some(varint(&mut bytes)?.min(Timestamp::END.ms()))).collect())
    }

    /// Returns the time to show for an envelope with the timestamp `time`: the timestamp minus the lead.
    pub fn shown_time(&self, time: Timestamp) -> Timestamp {
        time.back(Duration::from_secs(self.lead.into()))
    }

    /// Returns [`Self::shown_time`], or the timestamp if the author did not know the time. The author's
    /// permission to write is checked for this time.
    pub fn permission_time(&self, time: Timestamp) -> Timestamp {
        let shown_time = self.shown_time(time);
        if shown_time.is_plausible() { shown_time } else { time }
    }
}

impl From<SequenceNumber> for Header {
    fn from(place: SequenceNumber) -> Self {
        Header { place, ..Header::default() }
    }
}

impl Unverified {
    /// Returns the run and number of the first message, or `None` if the envelope has no numbered messages.
    pub fn first_message_number(&self) -> Option<SequenceNumber> {
        let place = self.header.place;
        let has_messages = matches!(self.content.kind, KIND_TEXT | KIND_ACTION | KIND_DATA);
        // A run of 0 means that the author does not number its messages.
        (has_messages && place.run != 0).then_some(place)
    }
}
