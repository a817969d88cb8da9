//! Finds the state files that belong to a key. A backup that looked in the wrong place would have the key
//! alone, and its user would notice only when the original is gone.

use std::path::{Path, PathBuf};

use libp2p::PeerId;
use warren_base::store;
use warren_model::identity;

use super::{
    Result, names,
    places::{self, ExternalPaths},
    shown,
};
use crate::{
    files::durable::dir_of,
    settings::{IdentitySource, Kept},
};

/// Returns the state files of the node that uses `key`. `usual_dirs` are the state directories to try if the
/// node has not recorded its own.
pub fn state_of_key(key: &Path, usual_dirs: &[PathBuf]) -> Result<Kept> {
    if let Some(dir) = places::recorded_state_dir(key) {
        return Ok(Kept::in_dir(&dir));
    }
    let peer = identity::load(key).map_err(|e| e.to_string())?.public().to_peer_id();
    let mut dirs: Vec<PathBuf> =
        usual_dirs.iter().map(PathBuf::as_path).chain([dir_of(key)]).flat_map(Path::canonicalize).collect();
    dirs.sort();
    dirs.dedup();
    let mut found = Vec::from_iter(Kept::new(&IdentitySource::File(key.into()), None));
    found.extend(dirs.iter().map(|dir| Kept::in_dir(dir)).filter(|kept| user_of(kept) == Some(peer)));
    found.retain(has_state);
    match &found[..] {
        [kept] => Ok(kept.clone()),
        [] => Err(format!("no node's state is beside the key '{}'; give its --state-dir, too", shown(key))),
        [first, second, ..] => Err(format!(
            "both '{}' and '{}' are from a node with this key; give --state-dir, or remove the files that are not in use",
            shown(&first.clock),
            shown(&second.clock)
        )),
    }
}

/// Whether a node has run with these state files, or they were restored.
pub fn has_state(kept: &Kept) -> bool {
    [&kept.clock, &kept.private_rooms, &kept.contacts()].into_iter().any(|path| store::exists(path))
}

/// Returns the key file that the node with these state files has used last.
pub fn key_of(kept: &Kept) -> PathBuf {
    ExternalPaths::read(kept).key.unwrap_or_else(|| kept.named(names::KEY))
}

/// Fails unless `kept` has the state of the node `peer`, whose key is the file `key`.
pub(super) fn check_belongs(kept: &Kept, key: &Path, peer: PeerId) -> Result<()> {
    let (dir, prefix) = places::directory(kept);
    match user_of(kept) {
        // Files that are named after a key belong to it.
        _ if !prefix.is_empty() => Ok(()),
        Some(other) if other != peer => Err(format!(
            "the node of '{}' has another key than '{}'; correct --state-dir or --identity",
            shown(dir),
            shown(key)
        )),
        None if !has_state(kept) => Err(format!(
            "'{}' has no node's state; give the right --state-dir, or mount its disk",
            shown(dir)
        )),
        _ if !has_state(kept) && state_of_key(key, &[]).is_ok() => {
            Err(format!("'{}' has only the node's key; give --identity '{}' alone", shown(dir), shown(key)))
        }
        _ => Ok(()),
    }
}

/// Returns the node that has used these state files last, if its key can be read.
fn user_of(kept: &Kept) -> Option<PeerId> {
    identity::load(&key_of(kept)).ok().map(|key| key.public().to_peer_id())
}
