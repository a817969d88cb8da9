//! The file of `warren sub --cursor`, which records how far a room has been read, so that the next
//! `warren sub` continues there.
//!
//! Each event carries a position, which advances the cursor past that event. The file has this format:
//!
//! ```text
//! warren cursor 1 ROOM
//! CURSOR
//! POSITION        one line for each event since, with a further word for a retained message
//! ```
//!
//! The position of each event is appended, but the file is not synced each time, so after a power cut the
//! latest messages are printed again. An incomplete last line is ignored. A file in any other format is
//! rejected.

use std::{
    fs::{self, File},
    io::{self, Read as _, Write as _},
    os::unix::fs::{MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use rustix::{fs::FlockOperation, io::Errno};
use warren_base::{
    faults::FaultList,
    files::{durable, os_text, owner},
    store::{self, MountNote, Watch},
};
use warren_engine::settings::home_state_dir;
use warren_model::{
    Room,
    cursor::saved::{RETAINED_CHARS, ReadValue, SavedCursor},
    error_stream::print_error,
    limits::{CURSOR_CHARS, CURSOR_WORD_CHARS},
};

use super::CtlError;

/// Bytes of appended lines at which a cursor file is compacted. That waits for the disk, so it happens only about every 5,000
/// lines.
const CURSOR_FILE_BYTES: usize = 256 * 1024;

/// Maximum size of a cursor file. It has space for the longest cursor, and twice the appended lines.
const MAX_FILE_BYTES: usize = CURSOR_CHARS + RETAINED_CHARS + 2 * CURSOR_FILE_BYTES;

/// An open cursor file, locked against other processes.
pub(in crate::app::frontend) struct CursorFile {
    path: PathBuf,
    /// The open file, which holds the lock.
    file: File,
    /// The first line, including its newline.
    header: String,
    /// The remaining lines: the cursor and the appended positions.
    cursor_lines: String,
    /// The length of `cursor_lines` after the latest compaction.
    compacted_bytes: usize,
}

impl CursorFile {
    /// Opens or creates the file, and returns it with its cursor. A new or empty file has no cursor.
    pub(in crate::app::frontend) fn open(
        path: String,
        room: &Room,
    ) -> Result<(Self, Option<SavedCursor>), CtlError> {
        let path = os_text::decode(path);
        // While this value lives, a disk that hangs is reported on standard error.
        let _watch = Watch::printing(&path, print_error);
        let did_exist = store::exists(&path);
        let file = check_disk(&path).and_then(|()| open_locked(&path)).map_err(|e| failure(&path, &e))?;
        if !did_exist {
            // If root has created the file in a user's directory, that user becomes its owner.
            owner::inherit(&path);
        }
        // Resolve symbolic links: the file is replaced from time to time, and a link to it must stay a link.
        let path = fs::canonicalize(&path).unwrap_or(path);
        let mut this = CursorFile {
            path,
            file,
            header: format!("warren cursor 1 {room}\n"),
            cursor_lines: String::new(),
            compacted_bytes: 0,
        };
        let cursor = this.read().map_err(|e| failure(&this.path, &e))?;
        if did_exist && cursor.is_none() {
            print_error(&format!(
                "--cursor '{}' is empty, so reading begins as with a new file",
                this.path.display()
            ));
        }
        Ok((this, cursor))
    }

    /// Replaces the content with the cursor from the node's answer.
    pub(super) fn begin(&mut self, cursor: &SavedCursor) -> Result<(), CtlError> {
        self.cursor_lines = cursor.to_string();
        self.rewrite().map_err(|e| failure(&self.path, &e))
    }

    /// Records that an event has been printed or skipped. Its `position` may be empty, and `value` is set for
    /// a retained message.
    pub(super) fn advance(&mut self, position: &str, value: Option<ReadValue>) -> Result<(), CtlError> {
        let old_length = self.cursor_lines.len();
        self.cursor_lines += position;
        match value {
            Some(value) => self.cursor_lines += &format!(" {value}"),
            None if position.is_empty() => return Ok(()),
            None => {}
        }
        self.cursor_lines.push('\n');
        let written = if self.cursor_lines.len() < self.compacted_bytes + CURSOR_FILE_BYTES {
            self.file.write_all(&self.cursor_lines.as_bytes()[old_length..])
        } else {
            self.rewrite()
        };
        written.map_err(|e| failure(&self.path, &e))
    }

    fn read(&mut self) -> io::Result<Option<SavedCursor>> {
        let mut bytes = Vec::new();
        self.file.try_clone()?.take(MAX_FILE_BYTES as u64).read_to_end(&mut bytes)?;
        let text = warren_base::text_input::decode(&bytes);
        match text.strip_prefix(self.header.as_str()) {
            _ if bytes.is_empty() => Ok(None),
            Some(_) if bytes.len() == MAX_FILE_BYTES => {
                Err(io::Error::other(format!("it has more than {} bytes", MAX_FILE_BYTES - 1)))
            }
            // Ignore a last line without a newline as incomplete, unless it is the cursor, which is never
            // appended.
            Some(cursor_lines) => {
                parse(cursor_lines.rsplit_once('\n').map_or(cursor_lines, |(whole, _)| whole)).map(Some)
            }
            None => {
                let first: String = text.chars().take_while(|c| *c != '\n').take(CURSOR_WORD_CHARS).collect();
                let header = self.header.trim_end();
                Err(io::Error::other(format!(
                    "it begins with '{first}', not with '{header}'; name another file"
                )))
            }
        }
    }

    /// Merges the positions into the cursor, and replaces the file. The new file is locked before it is
    /// renamed, so that no other process can take it in between.
    fn rewrite(&mut self) -> io::Result<()> {
        self.cursor_lines = format!("{}\n", parse(&self.cursor_lines)?);
        self.compacted_bytes = self.cursor_lines.len();
        let temporary = store::with_suffix(&self.path, ".warren-new");
        // A process that was killed may have left a temporary file.
        let _ = fs::remove_file(&temporary);
        let mut file = open_locked(&temporary)?;
        // Give the new file the owner of the one that it replaces.
        owner::inherit_from_replaced(&temporary, self.file.metadata().ok());
        file.write_all(format!("{}{}", self.header, self.cursor_lines).as_bytes())?;
        durable::sync(&file)?;
        durable::rename(&temporary, &self.path)?;
        self.file = file;
        Ok(())
    }
}

impl Drop for CursorFile {
    fn drop(&mut self) {
        // Sync the output first: if it is a file, it must have the messages before the cursor moves past
        // them. After a failure, messages are merely printed again.
        let _ = durable::sync(io::stdout()).and_then(|()| durable::sync(&self.file));
    }
}

fn parse(cursor_lines: &str) -> io::Result<SavedCursor> {
    cursor_lines.parse::<SavedCursor>().map_err(|e| io::Error::other(e.to_string()))
}

/// Fails if the file is missing because its disk is not mounted. A new cursor would skip the messages that
/// the old one has not reached.
fn check_disk(path: &Path) -> io::Result<()> {
    // This note in the state directory records on which mounted disk each cursor file was.
    let mut note = MountNote::read(home_state_dir().map(|dir| dir.join("cursor-disks")));
    let dir = durable::dir_of(path);
    if !store::exists(path)
        && let Some(mount_point) = note.missing_disk(dir)?
    {
        return Err(io::Error::other(format!(
            "its disk is missing; mount that at '{}', or make an empty file of that name to begin anew",
            mount_point.display()
        )));
    }
    if note.is_damaged && !store::exists(path) {
        return Err(io::Error::other(
            "its disk may be missing, since 'cursor-disks' in the state directory is damaged; check the disk, and remove that file",
        ));
    }
    note.update(dir, &FaultList::default());
    Ok(())
}

/// Opens or creates the file, and locks it. A file system without locks is not an error.
fn open_locked(path: &Path) -> io::Result<File> {
    let file = File::options().read(true).append(true).create(true).mode(0o600).open(path)?;
    let is_locked_by_other =
        rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive) == Err(Errno::WOULDBLOCK);
    let metadata = file.metadata()?;
    // A file without links has just been replaced by the process that uses it.
    if is_locked_by_other || metadata.nlink() == 0 {
        return Err(io::Error::other("another 'warren sub' uses it"));
    }
    if !metadata.is_file() {
        return Err(io::Error::other("it is not a regular file"));
    }
    Ok(file)
}

fn failure(path: &Path, why: &io::Error) -> CtlError {
    CtlError::Failed(format!("--cursor '{}' cannot be used: {why}", path.display()))
}

#[cfg(test)]
mod tests {
    use warren_base::testing::TestDir;

    use super::*;

    fn open(dir: &TestDir) -> Result<(CursorFile, Option<String>), String> {
        let path = dir.0.join("cursor").to_str().expect("text").into();
        let (file, cursor) =
            CursorFile::open(path, &"den".parse().expect("a name")).map_err(|e| e.to_string())?;
        Ok((file, cursor.map(|cursor| cursor.to_string())))
    }

    #[test]
    fn it_stays_small_and_locked_through_rewrites() {
        let dir = TestDir::new();
        let (mut file, cursor) = open(&dir).expect("new");
        assert_eq!(cursor, None);
        file.begin(&parse("7").expect("valid")).expect("writes");
        for number in 1..=0x10000 {
            file.advance(&format!("4.9.1.{number:x}"), None).expect("writes");
        }
        assert!(open(&dir).is_err_and(|why| why.contains("another 'warren sub'")));
        assert!(file.file.metadata().expect("there").len() < CURSOR_FILE_BYTES as u64);
        drop(file);
        assert_eq!(open(&dir).expect("free").1.as_deref(), Some("7 4.9.1.10000"));
        assert_eq!(fs::read_dir(&dir.0).expect("there").count(), 1);
    }

    #[test]
    fn a_torn_last_line_is_ignored() {
        let dir = TestDir::new();
        fs::write(dir.0.join("cursor"), "warren cursor 1 den\n7\n4.9.1.1f\n4.9.1.2").expect("writes");
        assert_eq!(open(&dir).expect("valid").1.as_deref(), Some("7 4.9.1.1f"));
        fs::write(dir.0.join("cursor"), "\u{feff}warren cursor 1 den\r\n7 4.9.1.2").expect("writes");
        assert_eq!(open(&dir).expect("as an editor saves it").1.as_deref(), Some("7 4.9.1.2"));
    }

    #[test]
    fn another_file_is_quoted_and_left_alone() {
        let dir = TestDir::new();
        for (text, quoted) in [
            ("warren cursor 1 dent\n7\n", "'warren cursor 1 dent'"),
            ("warren cursor 2 den\n7\n", "'warren cursor 2 den'"),
            ("milk", "'milk'"),
            ("warren cursor 1 den\n7\neggs\n", "'eggs'"),
            ("warren cursor 1 den\n", "''"),
        ] {
            fs::write(dir.0.join("cursor"), text).expect("writes");
            assert!(open(&dir).is_err_and(|why| why.contains(quoted)), "{text}");
            assert_eq!(fs::read_to_string(dir.0.join("cursor")).expect("there"), text);
        }
    }
}
