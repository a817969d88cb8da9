//! Builds a confined job's view of the files, in its own mount namespace.
//!
//! The job's folder becomes the root, so that the job sees its files at their places. The board's system and
//! devices are bound into that root. Before that, an empty folder covers each part of the board that could lead to
//! the node or to another job.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::{MetadataExt, symlink},
    path::{Path, PathBuf},
};

use rustix::{
    mount::{self, MountFlags, MountPropagationFlags},
    process,
};

use super::folder::ROOT;
use crate::app::frontend::jobs::places::{is_system_path, under};

/// The folders in which a job sees the board's entries beside its own. Any other folder of the job replaces the
/// board's folder of that path, so that the board's copy of a project never mixes with the caller's.
const SHARED_DIRS: [&str; 9] =
    ["/", "/media", "/mnt", "/opt", "/srv", "/usr", "/usr/local", "/var", "/var/lib"];

/// The paths that no job sees. A shell's start files, a user's units and the sockets of a session each lead back
/// to the key, and the temporary folders have the files of other jobs.
const PRIVATE_PATHS: [&str; 8] =
    ["/home", "/root", "/tmp", "/var/tmp", "/dev/shm", "/run/user", "/run/screen", "/run/docker.sock"];

/// Returns the paths to cover, so that a job of `user` reaches none of `secrets`.
///
/// A job could rename a folder that its user owns, and the next job would then find a secret uncovered. So the
/// outermost such folder around a secret is covered.
pub(super) fn covered_paths(secrets: &[PathBuf], user: u32) -> Vec<PathBuf> {
    let is_shared = |path: &Path| SHARED_DIRS.iter().any(|dir| path == Path::new(dir));
    let is_owned = |path: &Path| fs::metadata(path).is_ok_and(|metadata| metadata.uid() == user);
    let mut paths = Vec::from(PRIVATE_PATHS.map(PathBuf::from));
    for secret in secrets.iter().filter_map(|path| path.canonicalize().ok()) {
        // Root owns the whole system, which a job has to see.
        let is_needed = |path: &Path| is_shared(path) || (user == 0 && is_system_path(path));
        let outermost =
            secret.ancestors().filter(|path| is_owned(path) && !is_needed(path)).last().unwrap_or(&secret);
        if !is_shared(outermost) {
            paths.push(outermost.into());
        }
    }
    paths
}

/// Makes [`ROOT`] in the current directory the root of this process, which has to be in new namespaces.
pub(super) fn enter(covered: &[&Path]) -> io::Result<()> {
    // No mount leaves this namespace, but a disk that the board mounts later appears in it.
    mount::mount_change("/", MountPropagationFlags::DOWNSTREAM | MountPropagationFlags::REC)?;
    mount::mount_bind(ROOT, ROOT)?;
    // Otherwise, binding a folder above the root would copy the root into itself.
    mount::mount_change(ROOT, MountPropagationFlags::UNBINDABLE)?;
    for path in covered {
        cover(path)?;
    }
    bind_entries(Path::new("/"))?;
    let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
    mount::mount("proc", Path::new(ROOT).join("proc"), "proc", flags, None)?;
    // Unlike `pivot_root`, this also works on a board that runs from its initramfs.
    process::chdir(ROOT)?;
    mount::mount_move(".", "/")?;
    Ok(process::chroot(".")?)
}

/// Puts an empty folder over a folder of the board, or `/dev/null` over anything else.
fn cover(path: &Path) -> io::Result<()> {
    match fs::metadata(path) {
        Ok(metadata) if metadata.is_dir() => {
            Ok(mount::mount("tmpfs", path, "tmpfs", MountFlags::NOSUID | MountFlags::NODEV, None)?)
        }
        Ok(_) => Ok(mount::mount_bind("/dev/null", path)?),
        // The path is covered already, or the job could not reach it either.
        Err(e) if matches!(e.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied) => Ok(()),
        Err(e) => Err(e),
    }
}

/// Shows the entries of a shared folder of the board, except those that the job has itself.
fn bind_entries(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let path = entry.path();
        let inside = under(Path::new(ROOT), &path);
        // The job does without an entry that cannot be read, such as a mount of another user.
        let _ = match fs::symlink_metadata(&inside) {
            Ok(own) if own.is_dir() && SHARED_DIRS.iter().any(|dir| path == Path::new(dir)) => {
                bind_entries(&path)
            }
            Ok(_) => Ok(()),
            Err(_) => bind(&path, entry.file_type()?, &inside),
        };
    }
    Ok(())
}

fn bind(path: &Path, kind: fs::FileType, inside: &Path) -> io::Result<()> {
    if kind.is_symlink() {
        return symlink(fs::read_link(path)?, inside);
    }
    if kind.is_dir() {
        fs::create_dir(inside)?;
    } else {
        File::create_new(inside)?;
    }
    Ok(mount::mount_bind_recursive(path, inside)?)
}
