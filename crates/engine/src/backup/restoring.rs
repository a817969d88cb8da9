//! Restores a node's files from a backup.
//!
//! The files are first written to a staging folder ([`Stage`]), and nothing is replaced until the whole
//! backup is verified and on the disk. The old identity key is moved away first, and the new one is installed
//! last. In between, a node that finds the staging folder does not generate a key of its own. So after a
//! power cut, a node starts with all of the old state, with all of the new state, or not at all.

use std::{
    fs::File,
    io::BufRead,
    path::{Path, PathBuf},
    time::Duration,
};

use rustix::{fs::FlockOperation, io::Errno};
use warren_base::store;
use warren_model::Room;

use super::{
    Contents, Result,
    format::Reader,
    names,
    places::{self, ExternalPaths},
    removals, room_names, shown,
    stage::Stage,
};
use crate::{files, settings::Kept};

/// Where and how to restore a backup.
pub struct Destination {
    /// The state directory.
    pub dir: PathBuf,
    /// The directory for a history that was outside the state directory.
    pub history: Option<PathBuf>,
    /// Whether to restore a history that was outside the state directory.
    pub with_history: bool,
    /// Whether existing files may be moved aside.
    pub may_replace: bool,
    /// Returns the public rooms that the texts of a configuration file and of a file of rooms name.
    pub public_rooms_in: fn(&str, &str) -> Vec<Room>,
}

/// Verifies a backup without restoring it, and returns its summary.
pub fn examine(input: &mut dyn BufRead) -> Result<Contents> {
    let mut reader = Reader::new(input)?;
    while let Some(item) = reader.next_item()? {
        reader.copy(&item, &mut |_| Ok(()))?;
    }
    reader.finish()
}

/// Restores a backup. Returns its summary, and the folders to which the replaced files were moved.
pub fn restore(input: &mut dyn BufRead, destination: &Destination) -> Result<(Contents, Vec<PathBuf>)> {
    let mut reader = Reader::new(input)?;
    // The closure selects the old entries that are moved aside even if the backup has none of that name,
    // because they would not match the restored state. Received files and a history can stay.
    let mut state_stage =
        Stage::new(&destination.dir, |name, path| path.is_file() || names::is_transient(name))?;
    // Lock the identity key, in the state directory or outside it. That fails if a node is running with it.
    let mut locks = Vec::new();
    for key in
        [Some(destination.dir.join(names::KEY)), ExternalPaths::read(&Kept::in_dir(&destination.dir)).key]
            .iter()
            .flatten()
    {
        locks.push(store::lock(key, Duration::ZERO).map_err(|_| in_use(&destination.dir))?);
    }
    state_stage.check(destination.may_replace)?;
    // The stage for a history outside the state directory. It is created at the first such item.
    let mut history_stage = None;
    // The path of the history's destination within the state directory, if it is inside.
    let history_subfolder =
        destination.history.as_ref().and_then(|history| places::relative_path(&destination.dir, history));
    while let Some(item) = reader.next_item()? {
        // The first argument of `add` is a subfolder of the stage, or empty for its top level. An item that
        // is not wanted is read and discarded.
        match (&history_subfolder, &destination.history) {
            _ if !item.is_external_history() => state_stage.add(b"", &item, &mut reader)?,
            _ if !destination.with_history => reader.copy(&item, &mut |_| Ok(()))?,
            (Some(folder), _) => state_stage.add(folder, &item, &mut reader)?,
            (None, Some(dir)) => {
                let stage = match &mut history_stage {
                    Some(stage) => stage,
                    None => {
                        locks.push(lock_database(dir)?);
                        history_stage.insert(Stage::new(dir, |name, _| names::belongs_to_history(name))?)
                    }
                };
                stage.add(b"", &item, &mut reader)?;
            }
            (None, None) => {
                return Err("the backup has a history that was outside the state directory; give --history DIR or --no-history".into());
            }
        }
    }
    let contents = reader.finish()?;
    // The file `runs` records how far the node has numbered its messages. A backup leaves it out, since an
    // old copy would be wrong, so a special version for a restored node is written here.
    state_stage.write(Path::new(names::RUNS), &warren_rooms::file_after_restore())?;
    state_stage.write(Path::new(names::MQTT_MARK), b"")?;
    room_names::prepare(&state_stage, &contents, &destination.dir, destination.public_rooms_in)?;
    removals::prepare(&state_stage, &destination.dir)?;
    for stage in history_stage.iter().chain([&state_stage]) {
        stage.check(destination.may_replace)?;
        stage.sync()?;
    }
    let mut replaced = Vec::from_iter(state_stage.move_conflicts_aside()?);
    if let Some(mut stage) = history_stage {
        replaced.extend(stage.move_conflicts_aside()?);
        stage.install()?;
    }
    state_stage.install()?;
    Ok((contents, replaced))
}

/// Locks the history's database in `dir`, if there is one, with the kind of lock that SQLite uses. Fails if a
/// running node has the database open.
fn lock_database(dir: &Path) -> Result<Option<File>> {
    let Ok(file) = files::open(&dir.join(names::DATABASE)) else { return Ok(None) };
    match rustix::fs::fcntl_lock(&file, FlockOperation::NonBlockingLockShared) {
        Err(Errno::AGAIN | Errno::ACCESS) => Err(in_use(dir)),
        _ => Ok(Some(file)),
    }
}

fn in_use(dir: &Path) -> String {
    format!("a running node uses '{}'; stop it first", shown(dir))
}
