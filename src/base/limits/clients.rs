//! Limits of the commands that are clients of a node.

use std::time::Duration;

use super::{BODY_PIECE_BYTES, CURSOR_AUTHORS, CURSOR_WORD_CHARS, LINE_BYTES};

/// How long a terminal may be silent before it says what it waits for.
pub(crate) const SILENT_WAIT: Duration = Duration::from_secs(2);

/// Bytes at which a cursor file is rewritten. That waits for the disk, so it is done once in some 5,000 lines.
pub(crate) const CURSOR_FILE_BYTES: usize = 256 * 1024;

const _: () = assert!(4 * CURSOR_AUTHORS * CURSOR_WORD_CHARS < CURSOR_FILE_BYTES);

/// Bytes that a pipe takes without blocking once poll(2) has said that it has room: `PIPE_BUF`.
pub(crate) const OUTPUT_PIECE_BYTES: usize = 4096;

/// How long a signal waits for a reader that has got only a part of a line. Service managers kill after 5 s or more.
pub(crate) const OUTPUT_GRACE: Duration = Duration::from_secs(3);

/// Bytes of a large value in one JSON line: whole pieces, whose base64 is no longer than the lines of 0.2.
pub(crate) const PART_BYTES: usize = 4 * BODY_PIECE_BYTES;

const _: () = assert!(PART_BYTES / 3 * 4 + 256 < LINE_BYTES);

/// Commands `read` of one client that wait at once, each with at most one line. Further commands wait behind them.
pub(crate) const READS: usize = 8;

/// How long `warren sub` waits for the next part of a value beyond its `--timeout`. A node that has it takes milliseconds.
pub(crate) const PART_GRACE: Duration = Duration::from_secs(2);
