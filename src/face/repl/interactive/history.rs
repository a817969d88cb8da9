//! The file that keeps typed lines over restarts.

use std::{
    fs,
    io::{Read, Seek, SeekFrom, Write},
    os::unix::fs::OpenOptionsExt,
    path::PathBuf,
};

use rustix::fs::OFlags;

use crate::{files, limits, rooms::Invitation};

pub(super) struct LineHistory {
    /// `None`: nothing is kept.
    path: Option<PathBuf>,
}

impl LineHistory {
    /// Opens the file. Returns the latest lines, too, the oldest of them first.
    pub(super) fn load(path: Option<PathBuf>) -> (Self, Vec<String>) {
        let history = LineHistory { path };
        let lines = history.read().unwrap_or_default();
        (history, lines)
    }

    fn read(&self) -> Option<Vec<String>> {
        let path = self.path.as_ref()?;
        let mut file = files::open(path).ok()?;
        let size = file.metadata().ok()?.len();
        let limit = limits::EDITOR_BYTES as u64;
        file.seek(SeekFrom::Start(size.saturating_sub(limit))).ok()?;
        let mut bytes = Vec::new();
        file.take(limit).read_to_end(&mut bytes).ok()?;
        let text = String::from_utf8_lossy(&bytes);
        // The first line may have lost its beginning.
        let lines: Vec<&str> = text.lines().skip(usize::from(size > limit)).collect();
        let kept = &lines[lines.len().saturating_sub(limits::EDITOR_LINES)..];
        if size > limit {
            // Otherwise it would grow without end. If this fails, the next start tries again.
            let _ = files::write_atomically(path, (kept.join("\n") + "\n").as_bytes());
        }
        Some(kept.iter().map(|line| (*line).to_owned()).collect())
    }

    /// Adds a line. One that cannot be written is only in memory, and so is the key of a private room.
    pub(super) fn append(&self, line: &str) {
        let is_kept = !line.trim().is_empty() && Invitation::hide_secrets(line) == line;
        let Some(path) = self.path.as_ref().filter(|_| is_kept) else { return };
        // To open a pipe would wait for its reader.
        let flags = OFlags::NONBLOCK.bits().cast_signed();
        let file =
            fs::OpenOptions::new().append(true).create(true).mode(0o600).custom_flags(flags).open(path);
        let _ = file.and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::TestDir;

    #[test]
    fn the_latest_lines_are_kept() {
        let dir = TestDir::new();
        let path = dir.0.join("history");
        let (history, lines) = LineHistory::load(Some(path.clone()));
        assert!(lines.is_empty());
        let long = "x".repeat(1000);
        for number in 0..limits::EDITOR_BYTES / 1000 + 10 {
            history.append(&format!("{number} {long}"));
        }
        history.append("last");
        history.append("  ");
        history.append("/join warren:den?a=x#SECRET");
        let (_, lines) = LineHistory::load(Some(path.clone()));
        assert_eq!(lines.last().map(String::as_str), Some("last"));
        assert!(lines.len() > 10 && lines.iter().rev().skip(1).all(|line| line.ends_with(&long)));
        assert!(fs::metadata(&path).expect("there").len() <= limits::EDITOR_BYTES as u64);
    }
}
