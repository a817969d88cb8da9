//! Reads that cannot hang, and atomic writes.

pub mod durable;
pub mod mounts;
pub mod os_text;
pub mod owner;

use std::{
    env, fs,
    io::{self, Read, Write},
    os::{
        fd::AsFd,
        unix::fs::{FileTypeExt, OpenOptionsExt},
    },
    path::Path,
};

use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    fs::{Mode, OFlags},
};

use crate::{limits, spelling::is_quote};

/// Opens a regular file for reading. Anything else could stop the node until something writes to it.
///
/// # Errors
/// Those of the file system; [`io::ErrorKind::InvalidInput`] if it is not a regular file.
pub fn open(path: &Path) -> io::Result<fs::File> {
    let file = open_any(path)?;
    match file.metadata()?.is_file() {
        true => Ok(file),
        false => Err(irregular()),
    }
}

/// Reads a file, or what is written to a pipe or device, as `/dev/stdin` or a shell's `<(...)` may be. Reads little more than
/// `most` bytes.
///
/// # Errors
/// Those of the file system; [`io::ErrorKind::TimedOut`] if nothing more is written to a pipe for [`limits::PIPE_WAIT`], and
/// [`io::ErrorKind::UnexpectedEof`] if it was empty: it can be read only once.
pub fn read_any(path: &Path, most: u64) -> io::Result<Vec<u8>> {
    let mut file = open_any(path)?;
    let kind = file.metadata()?.file_type();
    let mut bytes = Vec::new();
    if kind.is_file() || kind.is_dir() {
        file.take(most + 1).read_to_end(&mut bytes)?;
        return Ok(bytes);
    }
    let mut buffer = [0; 4096];
    while bytes.len() as u64 <= most {
        // A named pipe without a writer would be at its end.
        let wait = Timespec { tv_sec: limits::PIPE_WAIT.as_secs().cast_signed(), tv_nsec: 0 };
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

/// A file of `/proc` or `/sys`; empty if the system has none or hides it. Names in such files need not be UTF-8, so both the
/// path and the result are [`os_text`].
pub fn system_text(path: &str) -> String {
    os_text::with_mark(&fs::read(os_text::decode(path)).unwrap_or_default(), os_text::MARK)
}

/// The path of this program, as a word of a command line.
pub fn own_program() -> String {
    env::current_exe().map_or("warren".into(), os_text::encode)
}

/// The name of this machine, without its domain.
pub fn host_name() -> Option<String> {
    system_text("/proc/sys/kernel/hostname")
        .trim()
        .split('.')
        .next()
        .filter(|name| !name.is_empty())
        .map(os_text::shown)
}

/// The word behind a name in a file of `/proc` or `/sys`.
pub fn system_field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.split_once(name)?.1.split_whitespace().next()
}

/// Opens a file for reading, and does not wait for a writer of a named pipe.
pub fn open_any(path: &Path) -> io::Result<fs::File> {
    fs::OpenOptions::new().read(true).custom_flags(OFlags::NONBLOCK.bits().cast_signed()).open(path)
}

fn irregular() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, "it is not a regular file")
}

/// Writes a temporary file beside the target, syncs it and renames it. Its mode is 0600; a missing directory is
/// created.
///
/// # Errors
/// Those of the file system, and [`io::ErrorKind::InvalidInput`] if there is something else than a regular file, such as
/// `/dev/null`; it is then unchanged.
pub fn write_atomically(path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace(path, bytes, None)
}

/// The same. `make_way` moves the old file away, once the new one is complete.
pub(crate) fn replace(
    path: &Path,
    bytes: &[u8],
    make_way: Option<fn(&Path) -> io::Result<()>>,
) -> io::Result<()> {
    let mut fill = |file: &mut fs::File, temporary: &Path| {
        owner::succeed(temporary, fs::symlink_metadata(path).ok());
        file.write_all(bytes)
    };
    replace_with(path, &mut fill, make_way)
}

/// The same for contents that `fill` writes, which also gets the temporary path. The file stays this user's.
pub fn replace_with(
    path: &Path,
    fill: &mut dyn FnMut(&mut fs::File, &Path) -> io::Result<()>,
    make_way: Option<fn(&Path) -> io::Result<()>>,
) -> io::Result<()> {
    if fs::metadata(path).is_ok_and(|there| !there.is_file()) {
        return Err(irregular());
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
        make_way.map_or(Ok(()), |make_way| make_way(path))?;
        durable::rename(&temporary, path)
    };
    write().inspect_err(|_| {
        // Only the first error is reported.
        let _ = fs::remove_file(&temporary);
    })
}

/// Removes the temporary files that interrupted writes of `path` left behind, since flash is small. To be called only
/// while no other process writes `path`.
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

/// The name of the file for which [`write_atomically`] makes a temporary one of this name.
pub fn target_of(temporary: &str) -> Option<&str> {
    let (name, id) = temporary.strip_suffix(".tmp")?.rsplit_once('.')?;
    (!id.is_empty() && id.bytes().all(|b| b.is_ascii_digit())).then_some(name)
}

/// Creates a directory and its missing parents, for the owner only.
///
/// # Errors
/// Those of the file system.
pub fn make_private_dir(dir: &Path) -> io::Result<()> {
    durable::make_dirs(dir)
}

/// The path with the home directory in place of `~` or `$HOME`. An absolute one loses the quotes around it.
pub fn expanded(text: &str) -> String {
    let is_edge = |c: char| c.is_whitespace() || is_quote(c);
    let path = if text.starts_with(is_edge) { text.trim_matches(is_edge) } else { text };
    match (path.split_at(path.find('/').unwrap_or(path.len())), env::var_os("HOME").map(os_text::encode)) {
        (("~" | "$HOME" | "${HOME}", rest), Some(home)) if !home.is_empty() => home + rest,
        (("", rest), _) if !rest.is_empty() => path.into(),
        _ => text.into(),
    }
}

/// Opens one name in a folder, unless it is a link. A path that is opened in such steps does not lead out of its folder.
pub fn open_in(folder: impl AsFd, name: &[u8], flags: OFlags) -> rustix::io::Result<fs::File> {
    let flags = flags | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    rustix::fs::openat(folder, name, flags, Mode::RUSR | Mode::WUSR).map(fs::File::from)
}

#[cfg(test)]
mod tests;
