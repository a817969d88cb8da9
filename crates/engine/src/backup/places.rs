//! The file `places`, which records where a node's key and history are if they are outside its state
//! directory, and where the files of its options are.
//!
//! The node writes the file at its start, so that `warren backup` works without the node's options. A
//! [`Kept`] holds the paths of the node's state files.
//!
//! ```text
//! the file `places` = "warren places 1\n", the key's path, NUL, the history's path, and perhaps
//!                     NUL and a path for each of the `OptionFiles`     any path may be empty
//! ```
//!
//! In the other direction, the file `KEY.state-dir` beside such a key has the path of the state directory.

use std::{
    ffi::OsStr,
    fs,
    os::unix::ffi::{OsStrExt, OsStringExt},
    path::{self, Path, PathBuf},
};

use warren_base::{
    errands,
    faults::FaultList,
    limits::DISK_PATIENCE,
    store::{self, StateFile},
};

use super::names;
use crate::{
    files::{self, durable},
    settings::{IdentitySource, Kept},
};

/// Maximum size of the file `places`: its first line and its paths.
const PLACES_FILE_BYTES: u64 = ((3 + names::OPTION_FILES.len()) * crate::limits::FILE_PATH_BYTES) as u64;

const FIRST_LINE: &[u8] = b"warren places 1\n";

/// The paths that the options [`names::OPTION_FILES`] give, in that order.
pub type OptionFiles = [Option<PathBuf>; names::OPTION_FILES.len()];

/// The contents of the file `places`. A path is `None` if it is with the node's other files.
#[derive(Default, PartialEq)]
pub(super) struct ExternalPaths {
    pub(super) key: Option<PathBuf>,
    pub(super) history: Option<PathBuf>,
    pub(super) option_files: OptionFiles,
}

/// Updates the file `places`, and returns its handle if the content had to change. A failed write is retried
/// until that handle is dropped.
///
/// A start without a history, such as that of a single command, keeps the recorded path of the history.
/// Each of the `option_files` is recorded in that way too, but an empty path clears its record.
pub fn note(
    kept: &Kept,
    identity: &IdentitySource,
    history: Option<&Path>,
    option_files: &OptionFiles,
    faults: &FaultList,
) -> Option<StateFile> {
    let (IdentitySource::File(key) | IdentitySource::State(key)) = identity else { return None };
    let if_external =
        |path: &Path| path::absolute(path).ok().filter(|path| !is_history_among_state_files(kept, path));
    // The key is in its usual place if it is one of the state files, or if those are named after it, as
    // `KEY.peers` is.
    let has_usual_key = *key == kept.named(names::KEY) || store::with_suffix(key, ".peers") == kept.peers;
    record_state_dir(key, if has_usual_key { None } else { path::absolute(directory(kept).0).ok() });
    let old = ExternalPaths::read(kept);
    let given_or_recorded = |index: usize| match &option_files[index] {
        Some(path) => path::absolute(path).ok(),
        None => old.option_files[index].clone(),
    };
    let new = ExternalPaths {
        option_files: std::array::from_fn(given_or_recorded),
        key: if has_usual_key { None } else { path::absolute(key).ok() },
        history: history.map_or(old.history.clone(), if_external),
    };
    if new == old {
        return None;
    }
    let mut paths = vec![new.key, new.history];
    if new.option_files.iter().any(Option::is_some) {
        paths.extend(new.option_files);
    }
    let paths: Vec<_> =
        paths.into_iter().map(|path| path.unwrap_or_default().into_os_string().into_vec()).collect();
    let (file, _) = StateFile::open_cache(Some(&kept.named(names::PLACES)), PLACES_FILE_BYTES, faults);
    file.write_now([FIRST_LINE, &paths.join(&0u8)].concat());
    Some(file)
}

/// Writes the file `KEY.state-dir`, or removes it if there is no `dir`.
fn record_state_dir(key: &Path, dir: Option<PathBuf>) {
    if recorded_state_dir(key) == dir {
        return;
    }
    let path = store::with_suffix(key, names::STATE_DIR_SUFFIX);
    // The key's folder may be read-only. A backup then asks for `--state-dir`.
    let _ = match dir {
        Some(dir) => files::write_atomically(&path, dir.as_os_str().as_bytes()),
        None => fs::remove_file(path),
    };
}

/// Returns the state directory that was last used with this key, if the key is outside that directory.
pub(super) fn recorded_state_dir(key: &Path) -> Option<PathBuf> {
    let bytes = store::read(&store::with_suffix(key, names::STATE_DIR_SUFFIX), PLACES_FILE_BYTES).ok()?;
    bytes.starts_with(b"/").then(|| OsStr::from_bytes(&bytes).into())
}

/// Like [`is_among_state_files`], but compares only the absolute paths if the history's disk does not
/// respond.
fn is_history_among_state_files(kept: &Kept, history: &Path) -> bool {
    let owned_kept = kept.clone();
    let owned_history = history.to_owned();
    // `errands::within` runs the check on another thread, and returns `None` after the timeout.
    let answer = errands::within(DISK_PATIENCE, move || is_among_state_files(&owned_kept, &owned_history));
    answer.unwrap_or_else(|| {
        let (dir, prefix) = directory(kept);
        let rest = path::absolute(dir).ok().and_then(|dir| history.strip_prefix(dir).ok());
        rest.is_some_and(|rest| rest.as_os_str().as_bytes().starts_with(prefix))
    })
}

impl ExternalPaths {
    /// Reads the file `places`. A missing or invalid file counts as empty.
    pub(super) fn read(kept: &Kept) -> Self {
        let bytes = store::read(&kept.named(names::PLACES), PLACES_FILE_BYTES).unwrap_or_default();
        let mut paths = bytes.strip_prefix(FIRST_LINE).unwrap_or_default().split(|byte| *byte == 0);
        let mut next =
            || paths.next().filter(|path| !path.is_empty()).map(|path| OsStr::from_bytes(path).into());
        ExternalPaths { key: next(), history: next(), option_files: std::array::from_fn(|_| next()) }
    }
}

/// Returns the directory of a node's files, and the prefix of their names. The prefix is `KEY.` for files
/// beside a key file named `KEY`, and otherwise empty.
pub(super) fn directory(kept: &Kept) -> (&Path, &[u8]) {
    let name = kept.peers.file_name().unwrap_or_default().as_bytes();
    (durable::dir_of(&kept.peers), name.strip_suffix(b"peers").unwrap_or_default())
}

/// Whether a path is one of the node's files or below one, so that a backup of those includes it. The path
/// need not exist yet.
pub(super) fn is_among_state_files(kept: &Kept, path: &Path) -> bool {
    let (dir, prefix) = directory(kept);
    relative_path(dir, path).is_some_and(|rest| rest.starts_with(prefix))
}

/// Returns `path` relative to the existing directory `dir`, or `None` if it is outside. Either may reach the
/// directory through symbolic links.
pub(super) fn relative_path(dir: &Path, path: &Path) -> Option<Vec<u8>> {
    let dir = dir.canonicalize().ok()?;
    let path = path::absolute(path).ok()?;
    let top = path.ancestors().find(|top| top.canonicalize().is_ok_and(|top| top == dir))?;
    let rest = path.strip_prefix(top).ok()?.as_os_str().as_bytes();
    (rest.is_empty() || names::is_contained(rest)).then(|| rest.into())
}
