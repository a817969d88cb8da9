//! Builds a confined job's view of the files, in its own mount namespace.
//!
//! The job's folder becomes the root, so that the job sees its files at their places. What the [`Layout`] lists is
//! bound into that root, and the board's own root is then detached. All of it works with mount(2) alone, which the
//! old kernels of boards have too.
//!
//! The caller has chosen the links in the job's folder, and this process may be root. So no such link is followed.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File, Metadata},
    io,
    os::unix::fs::{MetadataExt, chown, symlink},
    path::{Component, Path, PathBuf},
};

use rustix::{
    io::Errno,
    mount::{self, MountFlags, MountPropagationFlags, UnmountFlags},
    process,
};

use crate::{
    devices::PSEUDO_TERMINALS,
    folder::{FOLDER_MODE, ROOT, set_mode},
    layout::{Alias, DEVICES, Layout, MESSAGE_QUEUES, SHARED_MEMORY},
    mounts::{self, Entry, HARMLESS, TEMPORARY_MODE, inside, make_folder, make_mount_point, mount_empty},
    places::{is_system_path, under},
    privacy::Visitor,
    wire::path_of,
};

/// The older names of two folders, each with its target.
const OLD_NAMES: [(&str, &str); 2] = [("/var/run", "/run"), ("/var/lock", LOCKS)];

const LOCKS: &str = "/run/lock";

/// Maximum number of links in one path, as in Linux.
const FOLLOWED_LINKS: usize = 40;

struct View<'a> {
    layout: &'a Layout,
    visitor: &'a Visitor,
    hidden: BTreeSet<&'a Path>,
    rebuilt: BTreeSet<&'a Path>,
    /// The folders from which on the entries come from the mirror (`true`), or from the board again.
    sources: BTreeMap<&'a Path, bool>,
    /// The folders that binding an outer folder does not show rightly.
    exceptions: BTreeSet<&'a Path>,
    /// The folders that both the job and the layout have. The job sees the board's entries beside its own there. Any
    /// other folder of the job replaces the board's, so that the board's copy of a project never mixes with the caller's.
    merged: Vec<&'a Path>,
    /// The folders whose mounts stay writable.
    writable: Vec<PathBuf>,
}

/// Makes [`ROOT`] in the current directory a mount. This process has to be in a new mount namespace.
pub(crate) fn prepare() -> io::Result<()> {
    // No mount leaves this namespace, but a disk that the board mounts later appears in a writable folder.
    mount::mount_change("/", MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC)?;
    Ok(mount::mount_bind(ROOT, ROOT)?)
}

/// Makes [`ROOT`] the root of this process, which has to be in a copy of the [prepared](prepare) namespace.
pub(crate) fn enter(layout: &Layout, visitor: &Visitor) -> io::Result<()> {
    mount::mount_change(
        inside(Path::new(DEVICES)),
        MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC,
    )?;
    // Otherwise, binding a folder above the root would copy the root into itself.
    mount::mount_change(ROOT, MountPropagationFlags::UNBINDABLE)?;
    let mut view = View::new(layout, visitor);
    view.fill()?;
    let processes = Path::new("/proc");
    make_folder(processes)?;
    mount::mount("proc", inside(processes), "proc", HARMLESS | MountFlags::NOEXEC, None)?;
    change_root()?;
    view.seal()
}

impl<'a> View<'a> {
    fn new(layout: &'a Layout, visitor: &'a Visitor) -> Self {
        let paths = |list: &'a [Vec<u8>]| list.iter().map(|path| path_of(path));
        let shown = paths(&layout.system).chain(paths(&layout.added));
        let is_of_job =
            |path: &&Path| !path.starts_with(DEVICES) && fs::symlink_metadata(inside(path)).is_ok();
        let mut sources = BTreeMap::from_iter(paths(&layout.mirrored).map(|path| (path, true)));
        sources.extend(paths(&layout.unmirrored).map(|path| (path, false)));
        // A cover over a hidden entry would fall off when the board replaces that entry, as editors do.
        let rebuilt = paths(&layout.rebuilt).chain(paths(&layout.hidden).filter_map(Path::parent));
        let rebuilt = BTreeSet::from_iter(rebuilt);
        let writable = paths(&layout.writable).chain(["/proc", PSEUDO_TERMINALS].map(Path::new));
        View {
            layout,
            visitor,
            hidden: paths(&layout.hidden).collect(),
            exceptions: rebuilt.iter().chain(sources.keys()).copied().collect(),
            rebuilt,
            sources,
            merged: shown.chain([Path::new("/usr/local")]).filter(is_of_job).collect(),
            writable: writable.map(PathBuf::from).collect(),
        }
    }

    fn fill(&mut self) -> io::Result<()> {
        let layout = self.layout;
        make_folder(Path::new("/run"))?;
        mount_empty(Path::new("/run"), FOLDER_MODE)?;
        for (name, target) in OLD_NAMES {
            link(Path::new(name), Path::new(target))?;
        }
        for path in &layout.system {
            self.show(path_of(path))?;
        }
        self.give_own(LOCKS, "tmpfs")?;
        for (name, kind) in [(SHARED_MEMORY, "tmpfs"), (MESSAGE_QUEUES, "mqueue")] {
            // A job has only those that the board has.
            if fs::symlink_metadata(name).is_ok() {
                self.give_own(name, kind)?;
            }
        }
        for Alias { name, path } in &layout.services {
            if let Some(place) = resolve(path_of(name))
                && is_free(&place)?
            {
                File::create_new(inside(&place))?;
                mount::mount_bind(path_of(path), inside(&place))?;
            }
        }
        for path in &layout.added {
            self.show(path_of(path))?;
        }
        for Alias { name, path } in &layout.links {
            link(path_of(name), path_of(path))?;
        }
        Ok(())
    }

    /// Shows a folder or a file that the layout lists.
    fn show(&self, path: &Path) -> io::Result<()> {
        let show = || {
            let Some(entry) = self.open(path) else { return Ok(()) };
            if !make_parents(path)? {
                return Ok(());
            }
            if self.merged.contains(&path) {
                return self.merge(path);
            }
            match fs::symlink_metadata(inside(path)) {
                Ok(present) if present.is_symlink() => return Ok(()),
                Ok(_) => {}
                Err(_) => make_mount_point(path, &entry.metadata)?,
            }
            self.attach(path, &entry)
        };
        show().map_err(|e| io::Error::new(e.kind(), format!("'{}': {e}", path.display())))
    }

    /// Returns where the entry for a place is: in the mirror, or on the board.
    fn source(&self, place: &Path) -> PathBuf {
        let is_mirrored = place.ancestors().find_map(|outer| self.sources.get(outer)) == Some(&true);
        if is_mirrored && !self.layout.is_added(place) {
            under(path_of(&self.layout.mirror), place)
        } else {
            place.into()
        }
    }

    /// Opens the entry for a place, if the job may have it. The layout lacks what has appeared since it was made.
    fn open(&self, place: &Path) -> Option<Entry> {
        if self.hidden.contains(place) {
            return None;
        }
        let source = self.source(place);
        let entry = Entry::open(&source).ok()?;
        let is_checked = self.layout.is_user_of_node && source == place && !self.layout.is_added(place);
        let is_unsafe = || {
            self.visitor.is_private(place, &entry.metadata)
                || (self.visitor.can_change(place, &entry.metadata) && !self.rebuilt.contains(place))
        };
        if is_checked && !entry.metadata.is_symlink() && is_unsafe() { None } else { Some(entry) }
    }

    /// Shows an entry over a mount point that exists.
    fn attach(&self, place: &Path, entry: &Entry) -> io::Result<()> {
        if self.is_rebuilt(place, entry) {
            mount_empty(place, FOLDER_MODE)?;
            return self.rebuild(place, &entry.metadata);
        }
        entry.bind(place)?;
        self.apply_exceptions(place)
    }

    fn is_rebuilt(&self, place: &Path, entry: &Entry) -> bool {
        entry.metadata.is_dir() && self.rebuilt.contains(place)
    }

    /// Fills an empty folder of a tmpfs, which then gains no entry while the job runs.
    fn rebuild(&self, dir: &Path, metadata: &Metadata) -> io::Result<()> {
        set_mode(&inside(dir), metadata.mode() & TEMPORARY_MODE)?;
        // In a user namespace this fails, and the job's user has no other permissions than this process anyway.
        let _ = chown(inside(dir), Some(metadata.uid()), Some(metadata.gid()));
        self.merge(dir)
    }

    /// Shows the entries of a folder one by one, except those that the view has already.
    fn merge(&self, dir: &Path) -> io::Result<()> {
        if !fs::symlink_metadata(inside(dir))?.is_dir() {
            return Ok(());
        }
        // The job does without what cannot be read or bound, such as a mount of another user.
        for listed in fs::read_dir(self.source(dir)).into_iter().flatten().flatten() {
            let place = dir.join(listed.file_name());
            let Some(entry) = self.open(&place) else { continue };
            if self.merged.contains(&&*place) {
                self.merge(&place)?;
            } else if entry.metadata.is_symlink() {
                let _ = fs::read_link(listed.path()).and_then(|target| symlink(target, inside(&place)));
            } else if make_mount_point(&place, &entry.metadata).is_err() {
                continue;
            } else if !self.is_rebuilt(&place, &entry) {
                if entry.bind(&place).is_ok() && entry.metadata.is_dir() {
                    self.apply_exceptions(&place)?;
                }
            } else if self.merged.contains(&dir) {
                self.attach(&place, &entry)?;
            } else {
                self.rebuild(&place, &entry.metadata)?;
            }
        }
        Ok(())
    }

    /// Replaces the exceptions in a folder that has just been bound.
    fn apply_exceptions(&self, dir: &Path) -> io::Result<()> {
        // Outer ones come first, and settle all inner ones.
        let mut settled: Option<&Path> = None;
        for place in self.exceptions.range::<&Path, _>(dir..).take_while(|place| place.starts_with(dir)) {
            if *place == dir || settled.is_some_and(|outer| place.starts_with(outer)) {
                continue;
            }
            settled = Some(place);
            match fs::symlink_metadata(inside(place)) {
                Ok(present) if present.is_dir() => match self.open(place) {
                    Some(entry) if entry.metadata.is_dir() => self.attach(place, &entry)?,
                    _ => mount_empty(place, FOLDER_MODE)?,
                },
                Ok(_) => {}
                // The job could not reach it either.
                Err(e) if is_unreachable(&e) => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    /// Gives the job a new file system of this kind, at the folder that `name` leads to.
    fn give_own(&mut self, name: &str, kind: &str) -> io::Result<()> {
        let Some(place) = resolve(Path::new(name)) else { return Ok(()) };
        if make_parents(&place)? && make_folder(&place)? {
            // A kernel without message queues has nothing to show, but the board's folder has to be covered.
            if kind == "tmpfs" || mount::mount(kind, inside(&place), kind, HARMLESS, None).is_err() {
                mount_empty(&place, TEMPORARY_MODE)?;
            }
            self.writable.push(place);
        }
        Ok(())
    }

    /// Makes all mounts but the root and the writable ones read-only, and keeps the board's later mounts out of them.
    fn seal(&self) -> io::Result<()> {
        mount::mount_change("/", MountPropagationFlags::PRIVATE)?;
        for mounts::Mount { path, .. } in mounts::table()? {
            if path == Path::new(DEVICES) && !self.layout.is_added(&path) {
                // The devices that are plugged in later have to arrive.
                mounts::make_read_only(&path)?;
            } else if path.parent().is_some() && !self.writable.iter().any(|dir| path.starts_with(dir)) {
                mounts::seal(&path)?;
            }
        }
        Ok(())
    }
}

fn change_root() -> io::Result<()> {
    process::chdir(ROOT)?;
    match process::pivot_root(".", ".") {
        Ok(()) => mount::unmount(".", UnmountFlags::DETACH)?,
        // A board that runs from its initramfs cannot detach its root, so the job's root covers it.
        Err(Errno::INVAL) => {
            mount::mount_move(".", "/")?;
            process::chroot(".")?;
        }
        Err(e) => return Err(e.into()),
    }
    Ok(process::chdir("/")?)
}

/// Returns the place that a path will lead to for the job, or `None` if a link of the caller is on the way.
fn resolve(path: &Path) -> Option<PathBuf> {
    let mut place = PathBuf::new();
    let mut rest = path.to_owned();
    let mut link_count = 0;
    loop {
        let mut components = rest.components();
        match components.next() {
            None => return Some(place),
            Some(Component::CurDir) => {}
            Some(Component::ParentDir) => _ = place.pop(),
            Some(component) => place.push(component),
        }
        rest = components.as_path().into();
        if let Ok(target) = fs::read_link(inside(&place)) {
            let is_old_name =
                OLD_NAMES.iter().any(|(name, to)| place == Path::new(name) && target == Path::new(to));
            link_count += 1;
            if !(is_system_path(&place) || is_old_name) || link_count > FOLLOWED_LINKS {
                return None;
            }
            place.pop();
            rest = target.join(rest);
        }
    }
}

/// Creates a link, unless its place is taken.
fn link(name: &Path, target: &Path) -> io::Result<()> {
    if is_free(name)? { symlink(target, inside(name)) } else { Ok(()) }
}

/// Creates the folders above a place, and returns whether an entry can be created there.
fn is_free(place: &Path) -> io::Result<bool> {
    Ok(make_parents(place)? && fs::symlink_metadata(inside(place)).is_err())
}

/// Creates the folders above a place. Returns `false` if a file or a link is in the way.
fn make_parents(place: &Path) -> io::Result<bool> {
    let mut folder = PathBuf::new();
    for component in place.parent().into_iter().flat_map(Path::components) {
        folder.push(component);
        if component == Component::ParentDir || !make_folder(&folder)? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn is_unreachable(error: &io::Error) -> bool {
    use io::ErrorKind::{NotADirectory, NotFound, PermissionDenied};
    matches!(error.kind(), NotFound | NotADirectory | PermissionDenied)
}
