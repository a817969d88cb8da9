//! Limits of the queues between a node and its clients.

use std::time::Duration;

use crate::engine::limits::BODY_PIECE_BYTES;

/// Events queued for one slow reader; later ones are lost and counted.
pub const EVENTS: usize = 8192;

/// Bytes of events queued for one slow reader, by the size of their texts.
pub const EVENT_BYTES: usize = 4 * 1024 * 1024;

/// Bytes of the media type of a large value, and of its name: what a file system allows.
pub(crate) const LARGE_LABEL_BYTES: usize = 255;

/// Bytes of a large value in one JSON line: whole pieces, whose base64 is no longer than the lines of 0.2.
pub(crate) const PART_BYTES: usize = 4 * BODY_PIECE_BYTES;

/// Messages that a frontend gives the node before it waits for an answer, and commands that are queued for the node.
pub(crate) const SENDS: usize = 128;

/// Bytes of the longest line that counts among them. A few longer ones fill an envelope.
pub(crate) const SEND_BYTES: usize = 1024;

/// After so long, a command with several lines is answered with those that are sent, so that its client hears of the node.
pub(crate) const SEND_LINES_TIME: Duration = Duration::from_secs(5);

/// Messages that a frontend gets when it asks for history, unless it names a number ...
pub const HISTORY_SHOWN: usize = 50;

/// ... and at most.
pub const HISTORY_SHOWN_MOST: usize = 1000;

/// Bytes of the words of a search: a long sentence. Each word costs a pass over each text.
pub(crate) const SEARCH_WORD_BYTES: usize = 256;

/// Bytes of texts after which a search takes no further hit. JSON may take six times as many, which an operator's line still holds.
pub(crate) const SEARCH_HIT_BYTES: usize = 128 * 1024;
