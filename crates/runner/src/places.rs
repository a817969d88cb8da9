//! Decides where a job sees the caller's files.
//!
//! A *place* is an absolute path in a job's view of the files. A file's place is its path at the caller, because
//! tests find their data, programs and libraries by the paths that the compiler has put into them. The exception
//! is a file of a system folder, which must not replace the board's own.

use std::{
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

use crate::wire;

/// The folder that has the caller's system files, each under its whole path.
const OWN_DIR: &str = "/.warren";

/// The job's `$HOME`.
pub(crate) const HOME: &str = "/.warren/home";

/// The job's `$TMPDIR`.
pub(crate) const TEMPORARY: &str = "/tmp";

/// The job's other temporary folder, which programs prefer for large files.
pub(crate) const LASTING_TEMPORARY: &str = "/var/tmp";

/// The working directory of a job whose caller names none.
pub(crate) const DEFAULT_WORK_DIR: &str = "/.warren/work";

/// Tells the caller of a confined job that has failed what may be missing.
pub const SHARING_HINT: &str = "a job sees only its own files and the board's system and devices; the board's option --share-with-jobs adds a folder";

const SYSTEM_DIRS: [&str; 14] = [
    "/bin", "/boot", "/dev", "/etc", "/lib", "/lib32", "/lib64", "/libx32", "/nix", "/proc", "/run", "/sbin",
    "/sys", "/usr",
];

/// The parts of system folders in which people build programs.
const SOURCE_DIRS: [&str; 2] = ["/usr/src", "/usr/local/src"];

/// Returns the place of a file, given its absolute path at the caller.
pub fn place_of(path: &Path) -> PathBuf {
    if is_system_path(path) { under(Path::new(OWN_DIR), path) } else { path.into() }
}

/// Whether a normalised absolute path belongs to the operating system.
pub fn is_system_path(path: &Path) -> bool {
    // Bytes compare many times faster than components, and each file of a project comes here at both ends.
    let path = path.as_os_str().as_bytes();
    let is_in = |dir: &&str| matches!(path.strip_prefix(dir.as_bytes()), Some([] | [b'/', ..]));
    path == b"/" || (SYSTEM_DIRS.iter().any(is_in) && !SOURCE_DIRS.iter().any(is_in))
}

/// Whether a caller may put a file at this path.
pub(crate) fn is_place(path: &Path) -> bool {
    path.as_os_str().as_bytes().strip_prefix(b"/").is_some_and(wire::is_inner_path) && !is_system_path(path)
}

/// Returns the path of a place, if the job's files are in the folder `root`.
pub fn under(root: &Path, place: &Path) -> PathBuf {
    let mut path = root.to_owned();
    path.extend(place.iter().skip(1));
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_system_files_move() {
        for (path, place) in [
            ("/builds/ada/test", "/builds/ada/test"),
            ("/var/lib/ci/test", "/var/lib/ci/test"),
            ("/usr/src/app/test", "/usr/src/app/test"),
            ("/library/test", "/library/test"),
            ("/usr/lib/libz.so.1", "/.warren/usr/lib/libz.so.1"),
            ("/", "/.warren"),
        ] {
            assert_eq!(place_of(Path::new(path)), Path::new(place));
            assert!(is_place(Path::new(place)), "{place}");
        }
        for path in ["/", "/etc/ld.so.preload", "/lib/ld-linux.so.3", "/srv/../etc/passwd", "home", "//etc"] {
            assert!(!is_place(Path::new(path)), "{path}");
        }
    }
}
