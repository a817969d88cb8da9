//! A node whose key or history is outside its state directory notes where, so that a backup needs none of the node's options.
//!
//! ```text
//! the file `places` = "warren places 1\n", the key's path, NUL, the history's path     either may be empty
//! ```

use std::{
    ffi::OsStr,
    os::unix::ffi::OsStrExt,
    path::{self, Path, PathBuf},
};

use super::{limits, names};
use crate::{
    base::{
        errands,
        faults::FaultList,
        files::durable,
        limits::DISK_PATIENCE,
        store::{self, StateFile},
    },
    engine::settings::{IdentitySource, Kept},
};

const FIRST_LINE: &[u8] = b"warren places 1\n";

#[derive(Default, PartialEq)]
pub(super) struct Places {
    pub(super) key: Option<PathBuf>,
    pub(super) history: Option<PathBuf>,
}

/// Writes the file if it has to change. A start without a history, as that of a single command, keeps the noted one.
/// A failed write is tried again until the result is dropped.
pub(crate) fn note(
    kept: &Kept,
    identity: &IdentitySource,
    history: Option<&Path>,
    faults: &FaultList,
) -> Option<StateFile> {
    let (IdentitySource::File(key) | IdentitySource::State(key)) = identity else { return None };
    let outside = |path: &Path| path::absolute(path).ok().filter(|path| !is_history_among(kept, path));
    let has_usual_key = *key == kept.named(names::KEY) || store::with_suffix(key, ".peers") == kept.peers;
    let old = Places::read(kept);
    let new = Places {
        key: path::absolute(key).ok().filter(|_| !has_usual_key),
        history: history.map_or(old.history.clone(), outside),
    };
    (new != old).then(|| {
        let [key, history] = [new.key, new.history].map(|path| path.unwrap_or_default().into_os_string());
        let (file, _) =
            StateFile::open_cache(Some(&kept.named(names::PLACES)), limits::PLACES_FILE_BYTES, faults);
        file.write_now([FIRST_LINE, key.as_bytes(), b"\0", history.as_bytes()].concat());
        file
    })
}

/// Like [`is_among`], but goes by the absolute path alone if the history's disk does not answer.
fn is_history_among(kept: &Kept, history: &Path) -> bool {
    let owned = (kept.clone(), history.to_owned());
    errands::within(DISK_PATIENCE, move || is_among(&owned.0, &owned.1)).unwrap_or_else(|| {
        let (dir, prefix) = directory(kept);
        let rest = path::absolute(dir).ok().and_then(|dir| history.strip_prefix(dir).ok());
        rest.is_some_and(|rest| rest.as_os_str().as_bytes().starts_with(prefix))
    })
}

impl Places {
    pub(super) fn read(kept: &Kept) -> Self {
        let bytes = store::read(&kept.named(names::PLACES), limits::PLACES_FILE_BYTES).unwrap_or_default();
        let mut paths = bytes.strip_prefix(FIRST_LINE).unwrap_or_default().split(|byte| *byte == 0);
        let mut next =
            || paths.next().filter(|path| !path.is_empty()).map(|path| OsStr::from_bytes(path).into());
        Places { key: next(), history: next() }
    }
}

/// The directory of a node's files, and how their names begin: with `KEY.` beside a key file, and otherwise with nothing.
pub(super) fn directory(kept: &Kept) -> (&Path, &[u8]) {
    let name = kept.peers.file_name().unwrap_or_default().as_bytes();
    (durable::dir_of(&kept.peers), name.strip_suffix(b"peers").unwrap_or_default())
}

/// Whether a listing of the node's files leads to a path, which need not exist yet.
pub(super) fn is_among(kept: &Kept, path: &Path) -> bool {
    let (dir, prefix) = directory(kept);
    below(dir, path).is_some_and(|rest| rest.starts_with(prefix))
}

/// The part of a path that follows an existing directory, by whatever links either names that directory.
pub(super) fn below(dir: &Path, path: &Path) -> Option<Vec<u8>> {
    let dir = dir.canonicalize().ok()?;
    let path = path::absolute(path).ok()?;
    let top = path.ancestors().find(|top| top.canonicalize().is_ok_and(|top| top == dir))?;
    let rest = path.strip_prefix(top).ok()?.as_os_str().as_bytes();
    (rest.is_empty() || names::is_contained(rest)).then(|| rest.into())
}
