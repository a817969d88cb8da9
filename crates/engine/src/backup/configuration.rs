//! Finds the configuration file and the other files that a node's options name, for a backup.
//!
//! Their paths come from the file `places` and from the configuration, which the node's user can write. So if root backs up a service, it takes
//! only files that the service can read itself.

use std::{
    fs::{File, Metadata},
    io::{self, Read, Seek},
    os::unix::fs::MetadataExt,
    path::Path,
};

use warren_base::text_input;

use super::{
    Result, cannot, names,
    places::{self, ExternalPaths, OptionFiles},
    shown,
};
use crate::{files, logs, settings::Kept};

/// The permission bits for reading a file, and for passing through a directory.
const READ: u32 = 0o4;
const SEARCH: u32 = 0o1;

/// Maximum number of bytes of the configuration file that are searched for paths. A node refuses a larger file.
const SEARCHED_BYTES: u64 = 1 << 20;

/// Opens the files, and returns each with the name of its option. A file that the node does not have is taken from an
/// earlier restore, since that copy may be the only one, and is otherwise `None`. `default_config` counts if the node has recorded no
/// configuration file, and `files_named_in` parses the text of such a file.
pub(super) fn open_all(
    kept: &Kept,
    default_config: Option<&Path>,
    files_named_in: fn(&str) -> OptionFiles,
) -> Result<Vec<(&'static str, Option<File>)>> {
    let owned = owned_by_node(kept)?;
    let restored = kept.named(names::CONFIGURATION);
    let recorded = ExternalPaths::read(kept).option_files;
    // The configuration file comes first, and names further files.
    let mut named = OptionFiles::default();
    named[0] = default_config.map(Path::to_path_buf);
    let mut opened = Vec::new();
    for (index, (option, recorded)) in names::OPTION_FILES.into_iter().zip(recorded).enumerate() {
        let is_named = recorded.is_some() || (index > 0 && named[index].is_some());
        let mut found = None;
        let paths = [recorded, named[index].take(), Some(restored.join(option))];
        for path in paths.into_iter().flatten() {
            let failed = |e| cannot("read", &path, e);
            let Some(mut file) = open(&path, &owned).map_err(failed)? else { continue };
            if index == 0 {
                let mut bytes = Vec::new();
                (&file).take(SEARCHED_BYTES).read_to_end(&mut bytes).map_err(failed)?;
                file.rewind().map_err(failed)?;
                named = files_named_in(&text_input::decode(&bytes));
            }
            found = Some(file);
            break;
        }
        if is_named || found.is_some() {
            opened.push((option, found));
        }
    }
    Ok(opened)
}

/// Returns the metadata of a file that belongs to the node's user. Files beside a key may be in a directory of root.
fn owned_by_node(kept: &Kept) -> Result<Metadata> {
    let (dir, _) = places::directory(kept);
    let metadata = dir.metadata().map_err(|e| cannot("read", dir, e))?;
    Ok(if metadata.uid() == 0 {
        kept.named(names::PLACES).symlink_metadata().unwrap_or(metadata)
    } else {
        metadata
    })
}

/// Opens a file for the user who has the file `owned`. Returns `None` if that user's node cannot use the file either.
fn open(path: &Path, owned: &Metadata) -> io::Result<Option<File>> {
    match open_regular(path, owned) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) if e.kind() == io::ErrorKind::PermissionDenied => {
            logs::warn!("'{}' is not in the backup, since the node's user cannot read it", shown(path));
            Ok(None)
        }
        result => result,
    }
}

/// Returns `None` for a pipe or a device, and for a path such as `/dev/stdin`, which differs in each process.
fn open_regular(path: &Path, owned: &Metadata) -> io::Result<Option<File>> {
    let is_of_process = ["/dev/stdin", "/dev/fd", "/proc"].iter().any(|start| path.starts_with(start));
    if is_of_process || !path.metadata()?.is_file() {
        return Ok(None);
    }
    let path = path.canonicalize()?;
    let file = files::open(&path)?;
    if ![0, rustix::process::geteuid().as_raw()].contains(&owned.uid()) {
        // The descriptor is examined, since the path may lead to another file by now.
        let mut is_readable = permits(&file.metadata()?, owned, READ);
        for dir in path.ancestors().skip(1) {
            is_readable &= permits(&dir.metadata()?, owned, SEARCH);
        }
        if !is_readable {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
    }
    Ok(Some(file))
}

/// Whether the mode of a file gives a permission to the owner and group of `owned`.
fn permits(file: &Metadata, owned: &Metadata, permission: u32) -> bool {
    let shift = if file.uid() == owned.uid() {
        6
    } else if file.gid() == owned.gid() {
        3
    } else {
        0
    };
    (file.mode() >> shift) & permission != 0
}
