//! Parts of a room's log that the MQTT server reads again, for sessions that are behind.

use std::ops::Range;

use warren_model::Pattern;

use super::WholeEnvelope;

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
}
