//! Builds a confined job's view of the files, in its own mount namespace.
//!
//! The job's folder becomes the root, so that the job sees its files at their places. What the [`Layout`] lists is
//! bound into that root, and the board's own root is then detached. All of it works with mount(2) alone, which the
//! old kernels of boards have too.
//!
//! The caller has chosen the links in the job's folder, and this process may be root. So no such link is followed.

use std::{
    collections::BTreeSet,
    ffi::CString,
    fs::{self, File, Metadata},
    io,
    os::unix::fs::{MetadataExt, chown, symlink},
    path::{Component, Path, PathBuf},
};

use rustix::{
    fs::StatVfsMountFlags,
    io::Errno,
    mount::{self, MountFlags, MountPropagationFlags, UnmountFlags},
    process,
};

use super::{
    folder::{FOLDER_MODE, ROOT, set_mode},
    layout::{Alias, Layout, MESSAGE_QUEUES, SHARED_MEMORY},
    mounts,
};
use crate::app::frontend::jobs::{
    places::{is_system_path, under},
    wire::path_of,
};

/// The older names of two folders, each with its target.
const OLD_NAMES: [(&str, &str); 2] = [("/var/run", "/run"), ("/var/lock", LOCKS)];

const LOCKS: &str = "/run/lock";

/// The mode of a folder in which everybody may create files.
const TEMPORARY_MODE: u32 = 0o1777;

/// The flags of the file systems that are created for a job.
const HARMLESS: MountFlags = MountFlags::NOSUID.union(MountFlags::NODEV);

/// Maximum number of links in one path, as in Linux.
const FOLLOWED_LINKS: usize = 40;

/// Maximum number of entries of a folder that is [rebuilt](View::rebuild). Each costs a mount at each job's start.
const REBUILT_ENTRIES: usize = 512;

struct View<'a> {
    hidden: BTreeSet<&'a Path>,
    /// The folders that both the job and the layout have. The job sees the board's entries beside its own there. Any
    /// other folder of the job replaces the board's, so that the board's copy of a project never mixes with the caller's.
    merged: Vec<&'a Path>,
    /// The folders whose mounts stay writable.
    writable: Vec<PathBuf>,
}

/// Makes [`ROOT`] in the current directory the root of this process, which has to be in new namespaces.
pub(super) fn enter(layout: &Layout) -> io::Result<()> {
    // No mount leaves this namespace, but a disk that the board mounts later appears in a writable folder.
    mount::mount_change("/", MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC)?;
    mount::mount_bind(ROOT, ROOT)?;
    // Otherwise, binding a folder above the root would copy the root into itself.
    mount::mount_change(ROOT, MountPropagationFlags::UNBINDABLE)?;
    let mut view = View::new(layout);
    view.fill(layout)?;
    let processes = Path::new("/proc");
    make_folder(processes)?;
    mount::mount("proc", inside(processes), "proc", HARMLESS | MountFlags::NOEXEC, None)?;
    change_root()?;
    view.seal()
}

impl<'a> View<'a> {
    fn new(layout: &'a Layout) -> Self {
        let shown = layout.system.iter().chain(&layout.added).map(|path| path_of(path));
        let is_of_job = |path: &&Path| fs::symlink_metadata(inside(path)).is_ok();
        let writable = layout.writable.iter().map(|path| path_of(path));
        View {
            hidden: layout.hidden.iter().map(|path| path_of(path)).collect(),
            merged: shown.chain([Path::new("/usr/local")]).filter(is_of_job).collect(),
            writable: writable.chain(["/proc", "/dev/pts"].map(Path::new)).map(PathBuf::from).collect(),
        }
    }

    fn fill(&mut self, layout: &Layout) -> io::Result<()> {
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
            // Nothing can be added to the board's devices.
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
            if self.hidden.contains(path) || !make_parents(path)? {
                return Ok(());
            }
            if self.merged.contains(&path) {
                return self.merge(path);
            }
            match fs::symlink_metadata(inside(path)) {
                Ok(present) if present.is_symlink() => return Ok(()),
                Ok(_) => {}
                Err(_) => make_mount_point(path, &fs::metadata(path)?)?,
            }
            mount::mount_bind_recursive(path, inside(path))?;
            self.hide_in(path)
        };
        show().map_err(|e| io::Error::new(e.kind(), format!("'{}': {e}", path.display())))
    }

    /// Shows the entries of a folder of the board, except those that are hidden or that the view has already.
    fn merge(&self, dir: &Path) -> io::Result<()> {
        if !fs::symlink_metadata(inside(dir))?.is_dir() {
            return Ok(());
        }
        // The job does without what cannot be read or bound, such as a mount of another user.
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            let path = entry.path();
            if self.hidden.contains(&*path) {
                continue;
            }
            if self.merged.contains(&&*path) {
                self.merge(&path)?;
            } else if let Ok(target) = fs::read_link(&path) {
                let _ = symlink(target, inside(&path));
            } else if entry.metadata().and_then(|metadata| make_mount_point(&path, &metadata)).is_ok()
                && mount::mount_bind_recursive(&path, inside(&path)).is_ok()
            {
                self.hide_in(&path)?;
            }
        }
        Ok(())
    }

    /// Removes the hidden entries from a folder that has just been bound.
    fn hide_in(&self, dir: &Path) -> io::Result<()> {
        // Each entry is the folder to rebuild or the entry to cover. Outer ones come first, and settle all inner ones.
        let mut steps = BTreeSet::new();
        for path in self.hidden.range::<&Path, _>(dir..).take_while(|path| path.starts_with(dir)) {
            steps.insert(path.parent().filter(|parent| is_left_out_of(path, parent)).unwrap_or(path));
        }
        let mut settled: Option<&Path> = None;
        for path in steps {
            if settled.is_some_and(|outer| path.starts_with(outer)) {
                continue;
            }
            settled = Some(path);
            match fs::symlink_metadata(inside(path)) {
                Ok(metadata) if self.hidden.contains(path) => cover(path, &metadata)?,
                Ok(metadata) if metadata.is_dir() => self.rebuild(path, &metadata)?,
                Ok(_) => {}
                // The job could not reach it either.
                Err(e) if is_unreachable(&e) => {}
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    /// Replaces a folder by one that has only its entries that are not hidden.
    fn rebuild(&self, dir: &Path, metadata: &Metadata) -> io::Result<()> {
        mount_empty(dir, metadata.mode())?;
        // In a user namespace this fails, and the job's user has no other permissions than this process anyway.
        let _ = chown(inside(dir), Some(metadata.uid()), Some(metadata.gid()));
        self.merge(dir)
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
            if path.parent().is_none() || self.writable.iter().any(|dir| path.starts_with(dir)) {
                continue;
            }
            let sealed = mount::mount_change(&path, MountPropagationFlags::PRIVATE)
                .and_then(|()| restrict(&path, MountFlags::RDONLY));
            match sealed {
                // Another mount covers this one, or it is closed to the job's user.
                Ok(()) | Err(Errno::INVAL | Errno::NOENT | Errno::NOTDIR | Errno::ACCESS) => {}
                Err(e) => return Err(io::Error::other(format!("'{}': {e}", path.display()))),
            }
        }
        Ok(())
    }
}

/// Whether a hidden entry is left out of its rebuilt folder, instead of being covered.
///
/// A cover falls off when the board replaces the entry, as editors and the node do with files. But the devices have
/// to stay the board's own folder, in which a device appears when it is plugged in.
fn is_left_out_of(path: &Path, parent: &Path) -> bool {
    let is_small = || fs::read_dir(parent).is_ok_and(|mut entries| entries.nth(REBUILT_ENTRIES).is_none());
    !path.is_dir() && !path.starts_with("/dev") && is_small()
}

/// Puts an empty folder over a folder, and a device that cannot be opened over anything else.
fn cover(path: &Path, metadata: &Metadata) -> io::Result<()> {
    if metadata.is_dir() {
        return mount_empty(path, FOLDER_MODE);
    }
    if !metadata.is_symlink() {
        mount::mount_bind("/dev/null", inside(path))?;
        restrict(&inside(path), MountFlags::RDONLY | MountFlags::NODEV)?;
    }
    Ok(())
}

/// Adds flags to a mount. A user namespace may not drop those that it has.
fn restrict(path: &Path, mut flags: MountFlags) -> rustix::io::Result<()> {
    let present = rustix::fs::statvfs(path)?.f_flag;
    for (reported, flag) in [
        (StatVfsMountFlags::NOSUID, MountFlags::NOSUID),
        (StatVfsMountFlags::NODEV, MountFlags::NODEV),
        (StatVfsMountFlags::NOEXEC, MountFlags::NOEXEC),
    ] {
        if present.contains(reported) {
            flags |= flag;
        }
    }
    mount::mount_remount(path, flags | MountFlags::BIND, "")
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

/// Creates a folder unless it exists. Returns `false` if a file or a link is in the way.
fn make_folder(place: &Path) -> io::Result<bool> {
    let path = inside(place);
    if let Ok(metadata) = fs::symlink_metadata(&path) {
        return Ok(metadata.is_dir());
    }
    fs::create_dir(&path)?;
    set_mode(&path, FOLDER_MODE).map(|()| true)
}

/// Creates the entry over which the board's entry with this metadata can be bound. Fails if the place is taken.
fn make_mount_point(place: &Path, metadata: &Metadata) -> io::Result<()> {
    if metadata.is_dir() { fs::create_dir(inside(place)) } else { File::create_new(inside(place)).map(drop) }
}

fn mount_empty(place: &Path, mode: u32) -> io::Result<()> {
    let options = CString::new(format!("mode={:o}", mode & TEMPORARY_MODE))?;
    Ok(mount::mount("tmpfs", inside(place), "tmpfs", HARMLESS, &*options)?)
}

fn is_unreachable(error: &io::Error) -> bool {
    use io::ErrorKind::{NotADirectory, NotFound, PermissionDenied};
    matches!(error.kind(), NotFound | NotADirectory | PermissionDenied)
}

/// Returns the path of a place, until the root is changed.
fn inside(place: &Path) -> PathBuf {
    under(Path::new(ROOT), place)
}
