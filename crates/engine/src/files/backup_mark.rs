//! Recognises a backup by its first line.

use std::{fs::File, os::unix::fs::FileExt};

/// The first line of a backup in the present format.
pub(crate) const FIRST_LINE: &[u8; 16] = b"warren backup 1\n";

/// Whether these are the first bytes of a backup of any version.
pub(crate) fn is_backup(start: &[u8]) -> bool {
    start.starts_with(b"warren backup ")
}

/// Whether an open file is a backup of any version. The version number is checked too, because a script may
/// begin with the words "warren backup".
pub fn is_backup_file(file: &File) -> bool {
    let mut line = [0; FIRST_LINE.len()];
    file.read_exact_at(&mut line, 0).is_ok() && is_backup(&line) && matches!(line, [.., b'1'..=b'9', b'\n'])
}
