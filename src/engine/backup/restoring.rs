//! Turns a backup into a node's files. Nothing is replaced until all of it is verified and on the disk.
//!
//! The old key leaves first, and the new one arrives last. In between, the stage keeps a node from making a key of its own. So
//! after a power cut a node starts with all of the old state, with all of the new one, or not at all.

use std::{
    fs::File,
    io::BufRead,
    path::{Path, PathBuf},
    time::Duration,
};

use rustix::{fs::FlockOperation, io::Errno};

use super::{
    Contents, Result,
    format::Reader,
    names,
    places::{self, Places},
    shown,
    stage::Stage,
};
use crate::{
    base::{files, store},
    engine::{rooms::endings, settings::Kept},
};

pub(crate) struct Destination {
    pub(crate) dir: PathBuf,
    /// For a history that was outside the state directory.
    pub(crate) history: Option<PathBuf>,
    /// Otherwise such a history is left out.
    pub(crate) with_history: bool,
    pub(crate) may_replace: bool,
}

/// Verifies a backup.
pub(crate) fn examine(input: &mut dyn BufRead) -> Result<Contents> {
    let mut reader = Reader::new(input)?;
    while let Some(item) = reader.next_item()? {
        reader.copy(&item, &mut |_| Ok(()))?;
    }
    reader.finish()
}

/// Also returns the folders that have what was replaced.
pub(crate) fn restore(input: &mut dyn BufRead, to: &Destination) -> Result<(Contents, Vec<PathBuf>)> {
    let mut reader = Reader::new(input)?;
    // A file that the backup lacks would not fit to the others. Received files and a history can stay.
    let mut state = Stage::new(&to.dir, |name, path| path.is_file() || names::is_transient(name))?;
    let mut locks = Vec::new();
    for key in [Some(to.dir.join(names::KEY)), Places::read(&Kept::in_dir(&to.dir)).key].iter().flatten() {
        locks.push(store::lock(key, Duration::ZERO).map_err(|_| in_use(&to.dir))?);
    }
    state.check(to.may_replace)?;
    let (mut history, inside) =
        (None, to.history.as_ref().and_then(|history| places::below(&to.dir, history)));
    while let Some(item) = reader.next_item()? {
        match (&inside, &to.history) {
            _ if !item.is_outside() => state.add(b"", &item, &mut reader)?,
            _ if !to.with_history => reader.copy(&item, &mut |_| Ok(()))?,
            (Some(folder), _) => state.add(folder, &item, &mut reader)?,
            (None, Some(dir)) => {
                let stage = match &mut history {
                    Some(stage) => stage,
                    None => {
                        locks.push(lock_database(dir)?);
                        history.insert(Stage::new(dir, |name, _| names::is_of_history(name))?)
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
    state.write(names::RUNS, &endings::file_after_restore())?;
    for stage in history.iter().chain([&state]) {
        stage.check(to.may_replace)?;
        stage.sync()?;
    }
    let mut replaced = Vec::from_iter(state.make_way()?);
    if let Some(mut history) = history {
        replaced.extend(history.make_way()?);
        history.install()?;
    }
    state.install()?;
    Ok((contents, replaced))
}

/// Takes the kind of lock that SQLite does.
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
