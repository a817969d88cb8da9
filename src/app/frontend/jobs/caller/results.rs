//! Writes the result files that a board returns.
//!
//! Any member can claim to be a board, so only the files that the user has named are written, and no link is
//! followed on the way to them. A file appears under its name when it is complete.

use std::{
    fs::File,
    io::{self, Write},
    path::Path,
};

use rustix::{
    fs::{AtFlags, FileType, Mode, OFlags},
    io::Errno,
};
use warren_base::files;
use warren_model::label;
use warren_runner::wire;

pub(super) struct Results<'a> {
    /// The values of `--fetch`.
    named: &'a [Vec<u8>],
    /// The directory that the paths are relative to.
    base: &'a Path,
    /// A folder in `base` that gets the files instead, if several boards return the same ones.
    folder: Option<String>,
    current: Option<PartialFile>,
}

/// A file that is being received. Dropping it removes its temporary name.
struct PartialFile {
    dir: File,
    file: File,
    temporary_name: String,
    name: Vec<u8>,
}

impl<'a> Results<'a> {
    pub(super) fn new(named: &'a [Vec<u8>], folder: Option<String>) -> Self {
        Results { named, base: Path::new("."), folder, current: None }
    }

    pub(super) fn begin(&mut self, path: &[u8]) -> io::Result<()> {
        self.current = None;
        let covers =
            |named: &Vec<u8>| if named.ends_with(b"/") { path.starts_with(named) } else { path == named };
        if !wire::is_inner_path(path) || !self.named.iter().any(covers) {
            return Err(io::Error::other("--fetch does not name it"));
        }
        let mut names: Vec<&[u8]> = self.folder.iter().map(String::as_bytes).collect();
        names.extend(path.split(|byte| *byte == b'/'));
        let name = names.pop().unwrap_or_default().to_vec();
        let mut dir = File::open(self.base)?;
        for name in names {
            // The folder usually exists. Any other failure shows when it is opened.
            let _ = rustix::fs::mkdirat(&dir, name, Mode::from_raw_mode(0o777));
            dir = files::open_in(&dir, name, OFlags::DIRECTORY).map_err(|e| match e {
                Errno::LOOP | Errno::NOTDIR => {
                    io::Error::other("its path here has a link or a file in place of a folder")
                }
                e => e.into(),
            })?;
        }
        let temporary_name = format!(".warren-{}", fastrand::u64(..));
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        // A file that replaces another one gets its permissions, and is no more open than that meanwhile.
        let replaced_mode = rustix::fs::statat(&dir, &name[..], AtFlags::SYMLINK_NOFOLLOW)
            .ok()
            .filter(|status| FileType::from_raw_mode(status.st_mode).is_file())
            .map(|status| Mode::from_raw_mode(status.st_mode & 0o777));
        let mode = replaced_mode.unwrap_or(Mode::from_raw_mode(0o666));
        let file = rustix::fs::openat(&dir, temporary_name.as_bytes(), flags, mode)?.into();
        if let Some(mode) = replaced_mode {
            // The umask may have taken some away. A file system such as FAT has no permissions to set.
            let _ = rustix::fs::fchmod(&file, mode);
        }
        self.current = Some(PartialFile { dir, file, temporary_name, name });
        Ok(())
    }

    /// Appends to the current file. After a failure, the rest of that file is ignored.
    pub(super) fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let Some(mut partial) = self.current.take() else { return Ok(()) };
        partial.file.write_all(bytes)?;
        self.current = Some(partial);
        Ok(())
    }

    /// Gives the current file its name. A link of that name is replaced, and not followed.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        let Some(PartialFile { dir, temporary_name, name, .. }) = &self.current.take() else { return Ok(()) };
        Ok(rustix::fs::renameat(dir, temporary_name.as_bytes(), dir, &name[..])?)
    }

    pub(super) fn cancel(&mut self) {
        self.current = None;
    }
}

impl Drop for PartialFile {
    fn drop(&mut self) {
        // The name is gone if the file was completed.
        let _ = rustix::fs::unlinkat(&self.dir, self.temporary_name.as_bytes(), AtFlags::empty());
    }
}

/// Returns the folder for the results of one of several boards. A board may have chosen its own name, so the
/// folder's name ends with a part of the peer ID.
pub(super) fn folder_of(name: &str, peer: &str) -> String {
    let name = name.replace(|c: char| !c.is_alphanumeric() && c != '-', "_");
    format!("{name}-{}", label::short(&peer).trim_start_matches('…'))
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::symlink};

    use warren_base::testing::TestDir;

    use super::*;

    fn receive(dir: &Path, named: &str, path: &str) -> io::Result<()> {
        let named = [named.as_bytes().to_vec()];
        let mut results = Results { base: dir, ..Results::new(&named, None) };
        results.begin(path.as_bytes())?;
        results.write(b"new").and_then(|()| results.finish())
    }

    #[test]
    fn a_board_cannot_write_a_file_that_was_not_named() {
        let dir = TestDir::new();
        for (named, path) in [
            ("a", "b"),
            ("a", "a/b"),
            ("a", "ab"),
            ("a/", "a"),
            ("a/", "ab/c"),
            ("a/", "a/../b"),
            ("a/", "/a/b"),
        ] {
            assert!(receive(&dir.0, named, path).is_err(), "{named} {path}");
        }
        assert_eq!(fs::read_dir(&dir.0).expect("a folder").count(), 0);
        receive(&dir.0, "a/", "a/b/c").expect("named");
        assert_eq!(fs::read(dir.0.join("a/b/c")).expect("written"), b"new");
    }

    #[test]
    fn no_link_is_followed() {
        let dir = TestDir::new();
        let outside = TestDir::new();
        fs::write(outside.0.join("file"), "old").expect("written");
        symlink(&outside.0, dir.0.join("folder")).expect("a link");
        symlink(outside.0.join("file"), dir.0.join("file")).expect("a link");
        assert!(receive(&dir.0, "folder/", "folder/file").is_err());
        receive(&dir.0, "file", "file").expect("the link is replaced");
        assert_eq!(fs::read(outside.0.join("file")).expect("there"), b"old");
        assert_eq!(fs::read(dir.0.join("file")).expect("there"), b"new");
    }

    #[test]
    fn an_interrupted_file_leaves_nothing() {
        let dir = TestDir::new();
        let named = [b"a".to_vec()];
        let mut results = Results { base: &dir.0, ..Results::new(&named, None) };
        results.begin(b"a").and_then(|()| results.write(b"half")).expect("written");
        drop(results);
        assert_eq!(fs::read_dir(&dir.0).expect("a folder").count(), 0);
    }

    #[test]
    fn a_board_cannot_choose_its_folder() {
        assert_eq!(folder_of("../.git", "16Uiu2HAmabcdef"), "____git-abcdef");
    }
}
