//! The file that keeps the line editor's history across restarts. The secrets of invitations are not written
//! to it, and the texts of edited or deleted messages are removed from it.

use std::{
    fs,
    io::{self, Read, Seek, SeekFrom, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::{Arc, LazyLock},
};

use rustix::fs::OFlags;
use warren_base::{
    errands::{self, Errands},
    files,
    limits::DISK_PATIENCE,
    logs,
};
use warren_engine::api::Handle;
use warren_model::{event::Event, redaction::hide_keys};
use warren_rooms::Item;

use crate::app::frontend::limits;

/// Size to which the line editor's history file is limited when it is loaded.
const EDITOR_BYTES: usize = 64 * 1024;

/// A queue with a thread that runs the file operations. The node's own thread serves the terminals, and must
/// not block on a hanging disk.
static ERRANDS: LazyLock<Arc<Errands>> = LazyLock::new(|| Errands::new(DISK_PATIENCE));

/// Returns the path of the history file.
///
/// The path is `former` with `.typed` appended. `former` is the path that version 0.2 used, which may now be
/// the directory of `--history`. If a file is there, it is renamed to the new path. If that fails, as on a
/// read-only disk, the file is used where it is.
pub(crate) fn history_file(former: PathBuf) -> PathBuf {
    let mut path = former.clone().into_os_string();
    path.push(".typed");
    let path = PathBuf::from(path);
    files::remove_leftovers(&path);
    // Examine `former` with a timeout, since the directory of `--history` may be on a disk of its own that
    // hangs. Anything but a directory counts as a file, so that a link to /dev/null keeps the history off.
    let examined = former.clone();
    let is_file = errands::within(DISK_PATIENCE, move || {
        fs::metadata(examined).is_ok_and(|metadata| !metadata.is_dir())
    });
    // After a downgrade both files exist, and neither may replace the other.
    let should_rename = is_file == Some(true) && !path.exists();
    if should_rename && files::durable::rename(&former, &path).is_err() && !path.exists() {
        former
    } else {
        path
    }
}

/// Removes the text of each message that the user edits or deletes from the file, even while no terminal is
/// attached.
pub(crate) fn forget_withdrawn(path: Option<PathBuf>, node: &Handle) -> impl Future<Output = ()> + use<> {
    let (_, events) = node.subscribe_to(|event| matches!(event, Event::Withdrawn(_)));
    async move {
        while let Some(item) = events.recv().await {
            if let (Item::Event(event), Some(path)) = (item, &path)
                && let Event::Withdrawn(text) = &*event
            {
                let path = path.clone();
                let text = text.clone();
                ERRANDS.run(Box::new(move || {
                    if let Err(e) = forget(&path, &text) {
                        logs::warn!(
                            "cannot remove a deleted text from '{}': {e}; delete that file",
                            path.display()
                        );
                    }
                }));
            }
        }
    }
}

/// Whether a typed line may reveal a withdrawn text: the line has sent it, or may refer to it by one of its
/// words.
pub(super) fn may_reveal(line: &str, text: &str) -> bool {
    let line = line.trim();
    let text = text.trim();
    let is_command = ["/me ", "/reply ", "/edit ", "//"].iter().any(|command| line.starts_with(command));
    let has_sent_text = line == text || (is_command && line.ends_with(text));
    has_sent_text || may_quote_own_message(line)
}

/// Whether a line is a command that may select one of the user's messages by a word from its text.
fn may_quote_own_message(line: &str) -> bool {
    line.starts_with("/delete ") || line.starts_with("/edit ^")
}

/// Rewrites the file without the lines that may reveal `text`.
fn forget(path: &Path, text: &str) -> io::Result<()> {
    // Nothing was typed yet, or the path leads to /dev/null.
    if !path.is_file() {
        return Ok(());
    }
    let bytes = fs::read(path)?;
    let before = String::from_utf8_lossy(&bytes);
    let after: String = before.split_inclusive('\n').filter(|line| !may_reveal(line, text)).collect();
    if after == before { Ok(()) } else { files::write_atomically(&path.canonicalize()?, after.as_bytes()) }
}

pub(super) struct LineHistory {
    /// The history file, or `None` if no history is saved.
    path: Option<PathBuf>,
}

impl LineHistory {
    /// Opens the history, and returns it with its latest lines, the oldest first.
    pub(super) fn load(path: Option<PathBuf>) -> (Self, Vec<String>) {
        // `fetch` waits for a limited time. If the disk has not answered by then, the history starts empty.
        let lines =
            path.clone().and_then(|path| ERRANDS.fetch(move || Self::read(&path)).try_recv().ok()??);
        (LineHistory { path }, lines.unwrap_or_default())
    }

    /// Reads the latest lines of the file, and trims the file if it has grown too large.
    fn read(path: &Path) -> Option<Vec<String>> {
        let mut file = files::open(path).ok()?;
        let size = file.metadata().ok()?.len();
        let limit = EDITOR_BYTES as u64;
        file.seek(SeekFrom::Start(size.saturating_sub(limit))).ok()?;
        let mut bytes = Vec::new();
        file.take(limit).read_to_end(&mut bytes).ok()?;
        let text = String::from_utf8_lossy(&bytes);
        // The first line may have lost its beginning.
        let lines: Vec<&str> = text.lines().skip(usize::from(size > limit)).collect();
        let kept = &lines[lines.len().saturating_sub(limits::EDITOR_LINES)..];
        if size > limit {
            // Trim the file, which would otherwise grow without end. If this fails, the next start tries
            // again.
            let _ = files::write_atomically(path, (kept.join("\n") + "\n").as_bytes());
        } else if !text.is_empty() && !text.ends_with('\n') {
            // The file was cut short, and the next line must not continue its last one.
            Self::write(path, "");
        }
        Some(kept.iter().map(|line| (*line).to_owned()).collect())
    }

    /// Appends a line to the file, and ignores errors. Skips multi-line pastes, lines with a key or a code,
    /// and commands that may quote a withdrawn text.
    pub(super) fn append(&self, line: &str) {
        let line = line.trim_end_matches('\n');
        if line.trim().is_empty() || line.contains('\n') {
            return;
        }
        if may_quote_own_message(line) || hide_keys(line) != line {
            return;
        }
        if let Some(path) = self.path.clone() {
            let line = line.to_owned();
            ERRANDS.run(Box::new(move || Self::write(&path, &line)));
        }
    }

    fn write(path: &Path, line: &str) {
        // Opening a pipe would otherwise wait for its reader.
        let flags = OFlags::NONBLOCK.bits().cast_signed();
        let file =
            fs::OpenOptions::new().append(true).create(true).mode(0o600).custom_flags(flags).open(path);
        // A new file gets the owner of its directory.
        files::owner::inherit(path);
        let _ = file.and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()));
    }
}

/// Typing does not wait for the disk, so the lines are synced when the chat ends.
impl Drop for LineHistory {
    fn drop(&mut self) {
        if let Some(path) = self.path.take() {
            // Errors are ignored, since the file does not exist if no line was typed.
            ERRANDS.run(Box::new(move || {
                drop(files::open(&path).and_then(|file| files::durable::settle(&file, &path)))
            }));
        }
    }
}

#[cfg(test)]
mod tests {
    use warren_base::testing::TestDir;

    use super::*;

    #[test]
    fn the_latest_lines_are_kept() {
        let dir = TestDir::new();
        let path = dir.0.join("history");
        let (history, lines) = LineHistory::load(Some(path.clone()));
        assert!(lines.is_empty());
        let long = "x".repeat(1000);
        for number in 0..EDITOR_BYTES / 1000 + 10 {
            history.append(&format!("{number} {long}"));
        }
        history.append("last");
        history.append("  ");
        history.append("/join warren:den?a=x#SECRET");
        let (_, lines) = LineHistory::load(Some(path.clone()));
        assert_eq!(lines.last().map(String::as_str), Some("last"));
        assert!(lines.len() > 10 && lines.iter().rev().skip(1).all(|line| line.ends_with(&long)));
        assert!(fs::metadata(&path).expect("there").len() <= EDITOR_BYTES as u64);
    }

    #[test]
    fn a_file_that_is_empty_or_cut_short_loses_no_line() {
        let dir = TestDir::new();
        let path = dir.0.join("typed");
        for (bytes, lines) in [(&b""[..], &["new"][..]), (b"one\ntw\xc3", &["one", "tw\u{fffd}", "new"])] {
            fs::write(&path, bytes).expect("writes");
            LineHistory::load(Some(path.clone())).0.append("new");
            assert_eq!(LineHistory::load(Some(path.clone())).1, lines);
        }
    }

    #[test]
    fn only_a_file_is_taken_over_and_it_replaces_none() {
        let dir = TestDir::new();
        let former = dir.0.join("history");
        fs::create_dir(&former).expect("creates");
        let path = history_file(former.clone());
        assert!(former.is_dir() && !path.exists());
        fs::remove_dir(&former).expect("empty");
        for text in ["of 0.2\n", "after a downgrade\n"] {
            fs::write(&former, text).expect("writes");
            assert_eq!(history_file(former.clone()), path);
            assert_eq!(fs::read_to_string(&path).expect("there"), "of 0.2\n");
        }
        assert_eq!(fs::read_to_string(&former).expect("there"), "after a downgrade\n");
    }
}
