//! Keeps a mirror of the system's folders in which the job's user can create files, such as a toolchain in `/opt`.
//!
//! A job must not get such a folder itself, since a private file can appear in it at any time. Binding its files one
//! by one would delay each job. So the job gets a folder of hard links to the public files, which is kept between jobs.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, Metadata},
    io, mem,
    os::unix::fs::{MetadataExt, symlink},
    path::{Path, PathBuf},
};

use crate::{
    folder::{self, FOLDER_MODE, set_mode},
    places::under,
    privacy::{Visitor, is_public},
    survey::Findings,
};

/// Maximum number of entries in the folders that cannot be mirrored. Each costs a mount at each job's start, and
/// Linux allows 100,000.
const BOUND_ENTRIES: usize = 30_000;

/// The type of overlayfs in statfs(2). A hard link there copies the file, on many boards into the memory.
const OVERLAY_TYPE: i128 = 0x794c_7630;

pub(crate) struct Mirror {
    root: PathBuf,
    /// The changeable folders and the hidden entries of the last update.
    inputs: (Vec<PathBuf>, BTreeSet<PathBuf>),
    /// The folders whose mirrors are complete.
    linked: BTreeSet<PathBuf>,
    contents: Contents,
}

/// How a job gets the changeable folders.
#[derive(Default)]
pub(crate) struct Contents {
    /// The outermost folders that come from the mirror.
    pub(crate) mirrored: Vec<PathBuf>,
    /// The folders in those that come from the board again.
    pub(crate) unmirrored: Vec<PathBuf>,
    /// The folders with an entry that cannot be linked, as on another disk.
    pub(crate) rebuilt: Vec<PathBuf>,
    /// Such folders beyond [`BOUND_ENTRIES`].
    pub(crate) left_out: Vec<PathBuf>,
}

impl Mirror {
    /// Removes what an earlier runner has left at `root`.
    pub(crate) fn new(root: PathBuf) -> Self {
        folder::remove(&root);
        Mirror { root, inputs: Default::default(), linked: BTreeSet::new(), contents: Contents::default() }
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Removes all links, which would keep the space of deleted files.
    pub(crate) fn clear(&mut self) {
        *self = Mirror::new(mem::take(&mut self.root));
    }

    /// Makes the mirror match the board. No job may be running.
    pub(crate) fn update(
        &mut self,
        findings: &Findings,
        hidden: &BTreeSet<PathBuf>,
        visitor: &Visitor,
    ) -> &Contents {
        if !findings.has_new_listing && self.inputs.0 == findings.changeable && self.inputs.1 == *hidden {
            return &self.contents;
        }
        self.inputs = (findings.changeable.clone(), hidden.clone());
        let changeable = BTreeSet::from_iter(&findings.changeable);
        for dir in mem::take(&mut self.linked).iter().filter(|dir| !changeable.contains(dir)) {
            folder::remove(&under(&self.root, dir));
        }
        self.contents = Contents::default();
        let disk = self.disk();
        let mut inner_folders = Vec::new();
        let mut bound_count = 0;
        for dir in changeable {
            let entries = public_entries(dir, hidden);
            let is_on_disk = fs::symlink_metadata(dir).is_ok_and(|metadata| Some(metadata.dev()) == disk);
            if is_on_disk && self.link(dir, &entries, visitor).is_ok() {
                if !dir.parent().is_some_and(|parent| self.linked.contains(parent)) {
                    self.contents.mirrored.push(dir.clone());
                }
                self.linked.insert(dir.clone());
                inner_folders.extend(entries.into_iter().filter(|(_, metadata)| metadata.is_dir()));
            } else if bound_count + entries.len() <= BOUND_ENTRIES {
                bound_count += entries.len();
                self.contents.rebuilt.push(dir.clone());
            } else {
                self.contents.left_out.push(dir.clone());
            }
        }
        let inner_folders = inner_folders.into_iter().map(|(path, _)| path);
        self.contents.unmirrored.extend(inner_folders.filter(|path| !self.linked.contains(path)));
        &self.contents
    }

    /// Returns the device whose files can be linked.
    fn disk(&self) -> Option<u64> {
        fs::create_dir_all(&self.root).and_then(|()| set_mode(&self.root, 0o700)).ok()?;
        if i128::from(rustix::fs::statfs(&self.root).ok()?.f_type) == OVERLAY_TYPE {
            return None;
        }
        Some(self.root.metadata().ok()?.dev())
    }

    /// Gives the mirror of a folder exactly these entries. Those that are folders are left as they are.
    fn link(&self, dir: &Path, entries: &BTreeMap<PathBuf, Metadata>, visitor: &Visitor) -> io::Result<()> {
        let mut mirror = self.root.clone();
        for name in dir.iter().skip(1) {
            mirror.push(name);
            make_folder(&mirror)?;
        }
        let mut present = BTreeSet::new();
        for entry in fs::read_dir(&mirror)? {
            let entry = entry?;
            let path = dir.join(entry.file_name());
            let own = entry.metadata()?;
            let is_current = entries.get(&path).is_some_and(|original| match own.file_type() {
                kind if kind.is_dir() => original.is_dir(),
                kind if kind.is_symlink() => fs::read_link(entry.path()).ok() == fs::read_link(&path).ok(),
                _ => own.ino() == original.ino() && own.dev() == original.dev(),
            });
            if is_current {
                present.insert(path);
            } else if own.is_dir() {
                fs::remove_dir_all(entry.path())?;
            } else {
                fs::remove_file(entry.path())?;
            }
        }
        for (path, original) in entries.iter().filter(|(path, _)| !present.contains(*path)) {
            let copy = under(&self.root, path);
            if original.is_dir() {
                make_folder(&copy)?;
            } else if original.is_symlink() {
                symlink(fs::read_link(path)?, copy)?;
            } else {
                link_file(path, &copy, visitor)?;
            }
        }
        Ok(())
    }
}

/// Returns the entries of a folder that a job may see. A folder that cannot be read has none.
fn public_entries(dir: &Path, hidden: &BTreeSet<PathBuf>) -> BTreeMap<PathBuf, Metadata> {
    let mut entries = BTreeMap::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if let Ok(metadata) = entry.metadata()
            && is_public(&metadata)
            && !hidden.contains(&path)
        {
            entries.insert(path, metadata);
        }
    }
    entries
}

/// Creates a folder unless it exists. Fails at a link, since the runner may be root and the user has chosen its target.
fn make_folder(path: &Path) -> io::Result<()> {
    if fs::symlink_metadata(path).is_ok_and(|metadata| metadata.is_dir()) {
        return Ok(());
    }
    fs::create_dir(path)?;
    set_mode(path, FOLDER_MODE)
}

/// Links a public file of the user. The link is checked, because the file may just have been replaced.
fn link_file(path: &Path, copy: &Path, visitor: &Visitor) -> io::Result<()> {
    fs::hard_link(path, copy)?;
    let linked = fs::symlink_metadata(copy)?;
    if linked.is_file() && is_public(&linked) && linked.uid() == visitor.user {
        return Ok(());
    }
    fs::remove_file(copy)?;
    Err(io::ErrorKind::PermissionDenied.into())
}
