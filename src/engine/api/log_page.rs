//! Parts of a room's log that the MQTT server reads again, for sessions that are behind.

use std::ops::Range;

use super::WholeEnvelope;
use crate::base::model::Pattern;

/// The argument of [`Handle::log_page`](super::Handle::log_page).
#[derive(Debug)]
pub(crate) struct LogRequest {
    pub(crate) offsets: Range<u64>,
    /// If set, the page may omit the messages that match none of these patterns.
    pub(crate) patterns: Option<Vec<Pattern>>,
}

/// The result of [`Handle::log_page`](super::Handle::log_page).
#[derive(Debug)]
pub(crate) struct LogPage {
    /// The messages at these offsets, each as it was sent.
    pub(crate) envelopes: Vec<WholeEnvelope>,
    /// The offsets that the page covers. They begin where those of the request do, and may end earlier.
    pub(crate) offsets: Range<u64>,
    /// Whether the history lacks some of these offsets.
    pub(crate) has_hole: bool,
    pub(crate) repairs: Repairs,
}

/// The lost messages that have come back to a room's log.
#[derive(Debug)]
pub(crate) struct Repairs {
    /// The offsets among which they lie. Messages of different authors may have changed places there.
    pub(crate) offsets: Range<u64>,
    /// How many had come back in this start of the node when the page was requested.
    pub(crate) count: u32,
}
