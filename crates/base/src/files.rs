//! File system helpers: reads that do not hang on pipes or devices, atomic writes, and access to `/proc` and
//! `/sys`. All of them do blocking I/O.

pub mod durable;
pub mod mounts;
pub mod os_text;
pub mod owner;
pub mod space;

use std::{
    env, fs,
    io::{self, Read, Write},
    os::{
        fd::AsFd,
        unix::fs::{FileTypeExt, OpenOptionsExt},
    },
    path::Path,
    time::Duration,
};

use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    fs::{Mode, OFlags},
};

use crate::spelling::is_quote;

/// How long to wait for more data from a configuration file that is a pipe. Its writer may be fetching a
/// secret.
const PIPE_WAIT: Duration = Duration::from_secs(10);

/// Opens a regular file for reading. Other kinds of files are rejected, since they could block the node until
/// something writes to them.
///
/// # Errors
/// Those of the file system; [`io::ErrorKind::InvalidInput`] if it is not a regular file.
pub fn open(path: &Path) -> io::Result<fs::File> {
    let file = open_any(path)?;
    if file.metadata()?.is_file() { Ok(file) } else { Err(not_regular_error()) }
}

/// Reads a file, or a pipe or device such as `/dev/stdin` or a shell's `<(...)`. Stops soon after
/// `max_bytes`, so a longer result means that the input is too large.
///
/// # Errors
/// Any error of the file system. [`io::ErrorKind::TimedOut`] if nothing more is written to a pipe for
/// `PIPE_WAIT`, and [`io::ErrorKind::UnexpectedEof`] if the pipe was empty: it can be read only
/// once.
pub fn read_any(path: &Path, max_bytes: u64) -> io::Result<Vec<u8>> {
    let mut file = open_any(path)?;
    let kind = file.metadata()?.file_type();
    let mut bytes = Vec::new();
    if kind.is_file() || kind.is_dir() {
        file.take(max_bytes + 1).read_to_end(&mut bytes)?;
        return Ok(bytes);
    }
    let mut buffer = [0; 4096];
    while bytes.len() as u64 <= max_bytes {
        // Poll first: reading a named pipe that has no writer yet would report the end of the file.
        let wait = Timespec { tv_sec: PIPE_WAIT.as_secs().cast_signed(), tv_nsec: 0 };
        if poll(&mut [PollFd::new(&file, PollFlags::IN)], Some(&wait))? == 0 {
            let why = format!("it is a pipe, to which nothing was written for {} s", wait.tv_sec);
            return Err(io::Error::new(io::ErrorKind::TimedOut, why));
        }
        match file.read(&mut buffer) {
            Ok(0) if bytes.is_empty() && kind.is_fifo() => {
                let why = "it is an empty pipe; what is in a pipe can be read only once";
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, why));
            }
            Ok(0) => break,
            Ok(count) => bytes.extend_from_slice(&buffer[..count]),
            Err(e) if matches!(e.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted) => {}
            Err(e) => return Err(e),
        }
    }
    Ok(bytes)
}

/// Reads a file in `/proc` or `/sys`. The result is empty if the file is missing or hidden. Names in such
/// files need not be UTF-8, so both the path and the result are [`os_text`].
pub fn system_text(path: &str) -> String {
    os_text::with_mark(&fs::read(os_text::decode(path)).unwrap_or_default(), os_text::MARK)
}

/// Returns the path of this program, for use in a command line.
pub fn own_program() -> String {
    env::current_exe().map_or("warren".into(), os_text::encode)
}

/// Returns the name of this machine, without its domain.
pub fn host_name() -> Option<String> {
    system_text("/proc/sys/kernel/hostname")
        .trim()
        .split('.')
        .next()
        .filter(|name| !name.is_empty())
        .map(os_text::shown)
}

/// Returns the word that follows `name` in the text of a file in `/proc` or `/sys`.
pub fn system_field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.split_once(name)?.1.split_whitespace().next()
}

/// Opens any kind of file for reading, without waiting for the writer of a named pipe.
pub fn open_any(path: &Path) -> io::Result<fs::File> {
    fs::OpenOptions::new().read(true).custom_flags(OFlags::NONBLOCK.bits().cast_signed()).open(path)
}

fn not_regular_error() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, "it is not a regular file")
}

/// Replaces a file atomically, by writing a temporary file beside it, syncing that and renaming it. The mode
/// is 0600, and a missing directory is created.
///
/// # Errors
/// Those of the file system, and [`io::ErrorKind::InvalidInput`] if `path` is not a regular file, such as
/// `/dev/null`. It is then left unchanged.
pub fn write_atomically(path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace(path, bytes, None)
}

/// Like [`write_atomically`], but calls `move_old_file` once the new file is complete, so that the caller can
/// keep the old one under another name.
pub(crate) fn replace(
    path: &Path,
    bytes: &[u8],
    move_old_file: Option<fn(&Path) -> io::Result<()>>,
) -> io::Result<()> {
    let mut fill = |file: &mut fs::File, temporary: &Path| {
        // If root runs this, the new file gets the owner of the old file, or else that of the directory.
        owner::inherit_from_replaced(temporary, fs::symlink_metadata(path).ok());
        file.write_all(bytes)
    };
    replace_with(path, &mut fill, move_old_file)
}

/// Replaces a file atomically with the contents that `fill` writes. `fill` also gets the temporary path, and
/// `move_old_file` can move the old file away before the rename. The new file is owned by the current user.
pub fn replace_with(
    path: &Path,
    fill: &mut dyn FnMut(&mut fs::File, &Path) -> io::Result<()>,
    move_old_file: Option<fn(&Path) -> io::Result<()>>,
) -> io::Result<()> {
    if fs::metadata(path).is_ok_and(|existing| !existing.is_file()) {
        return Err(not_regular_error());
    }
    let dir = durable::dir_of(path);
    if !dir.exists() {
        make_private_dir(dir)?;
    }
    let name =
        path.file_name().ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, "not a file name"))?;
    let mut temporary = name.to_os_string();
    temporary.push(format!(".{}.tmp", std::process::id()));
    let temporary = dir.join(temporary);
    let mut write = || {
        // An earlier process with the same process ID may have left one.
        let _ = fs::remove_file(&temporary);
        let mut file = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
        fill(&mut file, &temporary)?;
        durable::sync(&file)?;
        if let Some(move_old_file) = move_old_file {
            move_old_file(path)?;
        }
        durable::rename(&temporary, path)
    };
    write().inspect_err(|_| {
        // Only the first error is reported.
        let _ = fs::remove_file(&temporary);
    })
}

/// Removes the temporary files that interrupted writes of `path` have left, since a small device has little
/// storage. Call this only while no other process writes `path`.
pub fn remove_leftovers(path: &Path) {
    let (Some(dir), Some(name)) = (path.parent(), path.file_name().map(os_text::encode)) else {
        return;
    };
    // Nothing can be removed from an unreadable directory.
    let Ok(entries) = fs::read_dir(dir) else { return };
    for entry in entries.flatten() {
        if target_of(&os_text::encode(entry.file_name())) == Some(&name) {
            // If this fails, the file only takes space.
            let _ = fs::remove_file(entry.path());
        }
    }
}

/// If this is the name of a temporary file of [`write_atomically`], returns the name of its target.
pub fn target_of(temporary: &str) -> Option<&str> {
    // The name has the form `TARGET.PID.tmp`.
    let (target, process_id) = temporary.strip_suffix(".tmp")?.rsplit_once('.')?;
    let is_number = !process_id.is_empty() && process_id.bytes().all(|b| b.is_ascii_digit());
    is_number.then_some(target)
}

/// Creates a directory and its missing parents, accessible only to the owner.
///
/// # Errors
/// Those of the file system.
pub fn make_private_dir(dir: &Path) -> io::Result<()> {
    durable::make_dirs(dir)
}

/// Expands a leading `~` or `$HOME` to the home directory, and strips the quotes around an absolute path.
pub fn expanded(text: &str) -> String {
    let is_edge = |c: char| c.is_whitespace() || is_quote(c);
    let path = if text.starts_with(is_edge) { text.trim_matches(is_edge) } else { text };
    let (first_component, rest) = path.split_at(path.find('/').unwrap_or(path.len()));
    if matches!(first_component, "~" | "$HOME" | "${HOME}")
        && let Some(home) = env::var_os("HOME").map(os_text::encode)
        && !home.is_empty()
    {
        return home + rest;
    }
    // Any other relative path is returned as it was given, with its quotes.
    if path.starts_with('/') { path.into() } else { text.into() }
}

/// Opens one name in a directory, without following a symbolic link. Opening each component of a path in this
/// way keeps links from leading out of the directory.
pub fn open_in(folder: impl AsFd, name: &[u8], flags: OFlags) -> rustix::io::Result<fs::File> {
    let flags = flags | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    rustix::fs::openat(folder, name, flags, Mode::RUSR | Mode::WUSR).map(fs::File::from)
}

#[cfg(test)]
mod tests;
