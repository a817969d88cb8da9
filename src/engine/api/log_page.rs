//! Parts of a room's log that the MQTT server reads again, for sessions that are behind.

use std::ops::Range;

use async_channel::Sender;

use super::WholeEnvelope;
use crate::base::model::Room;

/// The MQTT server's request for a part of the log that has already been delivered to that server.
pub(crate) struct LogRequest {
    pub(crate) room: Room,
    pub(crate) offsets: Range<u64>,
    pub(crate) answer: Sender<LogPage>,
}

/// The answer to a [`LogRequest`].
pub(crate) struct LogPage {
    /// The messages at these offsets, each as it was sent.
    pub(crate) envelopes: Vec<WholeEnvelope>,
    /// The offsets that the page covers. They begin where those of the request do, and may end earlier.
    pub(crate) offsets: Range<u64>,
    /// Whether the history lacks some of these offsets.
    pub(crate) has_hole: bool,
}
