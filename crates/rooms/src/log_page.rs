//! Parts of a room's log that the MQTT server reads again, for sessions that are behind.

use std::ops::Range;

use warren_model::{Pattern, event::WholeEnvelope};

/// The argument of [`Rooms::log_page`](crate::Rooms::log_page).
#[derive(Debug)]
pub struct LogRequest {
    pub offsets: Range<u64>,
    /// If set, the page may omit the messages that match none of these patterns.
    pub patterns: Option<Vec<Pattern>>,
}

/// The result of [`Rooms::log_page`](crate::Rooms::log_page).
#[derive(Debug)]
pub struct LogPage {
    /// The messages at these offsets, each as it was sent.
    pub envelopes: Vec<WholeEnvelope>,
    /// The offsets that the page covers. They begin where those of the request do, and may end earlier.
    pub offsets: Range<u64>,
    /// Whether the history lacks some of these offsets.
    pub has_hole: bool,
    pub repairs: Repairs,
}

/// The lost messages that have come back to a room's log.
#[derive(Debug)]
pub struct Repairs {
    /// The offsets among which they lie. Messages of different authors may have changed places there.
    pub offsets: Range<u64>,
    /// How many had come back in this start of the node when the page was requested.
    pub count: u32,
}
