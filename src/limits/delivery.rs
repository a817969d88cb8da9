//! Limits of the order in which messages are delivered, and of the readers that follow it.

use super::{LINE_BYTES, MEMBERS};

/// Authors of a room of which a cursor has a position, at 40 bytes each.
pub(crate) const CURSOR_AUTHORS: usize = MEMBERS;

/// Characters of a position as text, with the space before it.
pub(crate) const CURSOR_WORD_CHARS: usize = 60;

const _: () = assert!((CURSOR_AUTHORS + 1) * CURSOR_WORD_CHARS < LINE_BYTES);
