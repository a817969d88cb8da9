//! Opens the state directory when a node starts: loads or creates the node's key, locks it, and removes the
//! leftovers of interrupted writes.
//!
//! The directory belongs to the node that holds the lock of the key. If the default key cannot be used, the
//! node may fall back to a temporary identity without any files.

pub(crate) mod token_permissions;

use std::{fs, io, path::Path, time::Duration};

use libp2p::identity::Keypair;
use warren_base::{
    faults::{FaultList, Kind, faults},
    store::{self, Disk, InUse, Watch},
};
use warren_model::{
    features,
    identity::{self, IdentityError},
};

pub use self::token_permissions::{TokenPermissions, load};
use crate::{
    files::{self, durable::dir_of},
    logs,
    settings::{
        Config, IdentitySource, Kept,
        name_notes::{name_notes, notes_dir},
    },
};

/// Why a node has no key.
pub enum NoKey {
    /// The key file cannot be used.
    File(IdentityError),
    /// Another node holds the lock of this file.
    InUse(String),
}

/// Returns the node's key and its lock. The lock keeps a second node from using the same identity and files,
/// in which case each node would lose half of its peers to the other. The function waits up to
/// `lock_timeout` for another node to release the lock.
///
/// If the node falls back to a temporary identity, this clears `config.kept`, since the files belong to
/// another identity.
pub fn open_directory(
    config: &mut Config,
    lock_timeout: Duration,
) -> Result<(Keypair, Option<fs::File>), NoKey> {
    // A disk can hang. While a `Watch` exists, a fault then names the disk, and a signal can still stop the
    // program. The loop queries each disk under a watch only to detect that, and discards the result.
    let watch = |path: &Path| Watch::new(path, faults!(config.faults, Kind::Unavailable));
    let notes = notes_dir();
    for path in notes.iter().chain(config.kept.as_ref().map(|kept| &kept.clock)) {
        let _watch = watch(path);
        Disk::of(path);
    }
    // A key file that the user has set explicitly has no fallback.
    let (path, is_explicit) = match &config.identity {
        IdentitySource::Seed(seed) => {
            logs::warn!(
                "the identity comes from --secret-key-seed {seed}: anyone can derive it, so use this only for tests"
            );
            if let Some(kept) = &config.kept {
                // Record which permissions the access token of the web page has.
                token_permissions::store_if_missing(kept, config.web.is_some(), &config.faults);
            }
            return Ok((identity::from_seed(*seed), None));
        }
        IdentitySource::Temporary => {
            report_temporary(
                &config.faults,
                "no home directory: using a temporary identity (--identity sets a permanent one)".into(),
            );
            return Ok((identity::generate(), None));
        }
        IdentitySource::File(path) => (path, true),
        IdentitySource::State(path) => (path, false),
    };
    let _watch = watch(path);
    check_disk(path, config).map_err(NoKey::File)?;
    let loaded = identity::load_or_create_for(path, identity::generate, &config.faults);
    match loaded.map(|key| (key, store::lock(path, lock_timeout))) {
        Ok((key, Ok(lock))) => {
            files::remove_leftovers(path);
            if let Some(kept) = &config.kept {
                remove_leftovers(kept);
                token_permissions::store_if_missing(kept, config.web.is_some(), &config.faults);
            }
            return Ok((key, lock));
        }
        Ok((_, Err(InUse))) if is_explicit || must_remember(config) => {
            return Err(NoKey::InUse(path.display().to_string()));
        }
        Ok((_, Err(InUse))) => report_temporary(
            &config.faults,
            format!(
                "another warren uses '{}', perhaps a command such as 'warren ssh'; this one uses a temporary identity without \
             your contacts and rooms (start it again when the other has ended, or give it its own --state-dir)",
                path.display()
            ),
        ),
        // `ResourceBusy` means that a backup is being restored. In the middle of that, the node cannot know
        // which rooms are private, so it must not start.
        Err(IdentityError::Read(path, why)) if why.kind() == io::ErrorKind::ResourceBusy => {
            return Err(NoKey::File(IdentityError::Read(path, why)));
        }
        // A machine whose disk is full or read-only can still take part in rooms.
        Err(e @ (IdentityError::Read(..) | IdentityError::Write(..)))
            if !is_explicit && !config.needs_key_file =>
        {
            report_temporary(&config.faults, format!("{e}; using a temporary identity"));
        }
        Err(e) => return Err(NoKey::File(e)),
    }
    config.kept = None;
    Ok((identity::generate(), None))
}

/// Whether the user expects this very node to remember, which a temporary identity cannot. The user's default file
/// describes the node that holds the key, so its `remember` does not bind a pipe or a program beside that node.
fn must_remember(config: &Config) -> bool {
    config.remembers && !(config.source.inherits_remember && config.stdin)
}

/// Fails if the key seems to be on a disk that is not mounted, where a new key would hide the real one.
pub fn check_disk(key: &Path, config: &Config) -> Result<(), IdentityError> {
    let why =
        "its disk seems not to be mounted; mount that, or make a new key with 'warren id' and the same path";
    if is_on_absent_disk(key, config) {
        Err(IdentityError::Read(key.into(), io::Error::other(why)))
    } else {
        Ok(())
    }
}

/// Whether a key is missing because its disk is not mounted. That is assumed if a symbolic link to the key is
/// broken. It is also assumed if the key's directory looks like an empty mount point, although the node has
/// run before: its clock file exists, or its note in the user's home directory.
fn is_on_absent_disk(key: &Path, config: &Config) -> bool {
    if !matches!(key.try_exists(), Ok(false)) {
        return false;
    }
    let has_run = name_notes(config)
        .in_home
        .iter()
        .chain(config.kept.as_ref().map(|kept| &kept.clock))
        .any(|file| file.exists());
    let dir = dir_of(key);
    // The key's directory or its parent is empty, or both are missing.
    let listing = fs::read_dir(dir).or_else(|_| fs::read_dir(dir_of(dir)));
    let looks_unmounted = !listing.is_ok_and(|mut entries| entries.next().is_some());
    store::has_broken_link(key) || (has_run && looks_unmounted)
}

/// The key that identifies the fault of a node that runs with a temporary identity.
pub const TEMPORARY_IDENTITY_FAULT: &str = "temporary key";

fn report_temporary(faults: &FaultList, why: String) {
    faults!(faults, Kind::Identity).begin(&TEMPORARY_IDENTITY_FAULT, why);
}

/// Removes the temporary files that interrupted writes of state files have left behind.
fn remove_leftovers(kept: &Kept) {
    for path in kept.all() {
        files::remove_leftovers(path);
    }
    files::remove_leftovers(&store::with_suffix(&kept.private_rooms, ".names"));
    files::remove_leftovers(&kept.named("runs"));
    if features::PAIRING.is_built {
        files::remove_leftovers(&kept.contacts());
    }
    if features::FORWARD.is_built {
        files::remove_leftovers(&kept.named("forwards"));
        files::remove_leftovers(&kept.named("proxy-networks"));
    }
    if features::EXEC.is_built {
        files::remove_leftovers(&kept.named("board"));
        files::remove_leftovers(&kept.named("known-boards"));
    }
}
