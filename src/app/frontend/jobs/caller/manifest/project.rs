//! Lists the files of `--project`. git does that also outside a repository, since it knows which files are ignored.

use std::{
    env, fs, io,
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use warren_base::files::{self, os_text};
use warren_runner::wire::path_of;

use super::hashes;

const CARGO_MANIFEST: &str = "Cargo.toml";

/// The file that marks a folder of build products, such as cargo's `target`.
const CACHE_MARKER: &str = "CACHEDIR.TAG";

/// Returns the files of the project that `current_dir` is in.
pub(super) fn list(current_dir: &Path) -> io::Result<Vec<PathBuf>> {
    let package = current_dir.ancestors().find(|dir| dir.join(CARGO_MANIFEST).is_file());
    // A repository that is the user's home has settings and secrets, and is no project.
    let home = env::var_os("HOME").map(PathBuf::from);
    let repository = current_dir.ancestors().find(|dir| dir.join(".git").exists());
    if let Some(root) = repository.filter(|root| Some(*root) != home.as_deref()) {
        let tracked = ls_files(root, git(root).args(["ls-files", "--recurse-submodules"]))?;
        // A package that is only stored in a repository's folder is a project of its own.
        match package {
            Some(dir)
                if dir != root
                    && dir.starts_with(root)
                    && !tracked.iter().any(|path| path.starts_with(dir)) => {}
            _ => return Ok(tracked),
        }
    }
    let package = package.ok_or_else(|| {
        io::Error::other(
            "this directory is in no git repository and no cargo package, and the home directory does not count as \
             a repository; name the data with --send",
        )
    })?;
    list_package(package.ancestors().find(|dir| is_workspace(dir)).unwrap_or(package))
}

/// Lists a cargo package or workspace that is in no repository. As in `cargo package`, build products and hidden
/// files are left out, but not the hidden files among the data of tests.
fn list_package(root: &Path) -> io::Result<Vec<PathBuf>> {
    let mut command = git(root);
    command.env("GIT_DIR", empty_repository()?).env("GIT_WORK_TREE", root);
    command.args(["ls-files", "--others", "--exclude-standard", "--exclude=/.*", "--exclude=/target"]);
    let mut paths = ls_files(root, &mut command)?;
    let markers = paths.iter().filter(|path| path.ends_with(CACHE_MARKER));
    let build_dirs: Vec<PathBuf> = markers.filter_map(|marker| Some(marker.parent()?.into())).collect();
    let is_hidden = |path: &Path| {
        let names = path.strip_prefix(root).unwrap_or(path).iter();
        names.take_while(|name| *name != "tests").any(|name| name.as_bytes().starts_with(b"."))
    };
    paths.retain(|path| !is_hidden(path) && !build_dirs.iter().any(|dir| path.starts_with(dir)));
    Ok(paths)
}

fn is_workspace(dir: &Path) -> bool {
    let manifest = fs::read_to_string(dir.join(CARGO_MANIFEST)).unwrap_or_default();
    manifest.lines().any(|line| line.trim_start().starts_with("[workspace"))
}

/// Returns a repository without files, which has only what gitrepository-layout(5) requires.
fn empty_repository() -> io::Result<PathBuf> {
    let dir = hashes::cache_dir().ok_or_else(|| io::Error::other("$HOME is not set"))?.join("empty.git");
    let head = dir.join("HEAD");
    if !head.exists() {
        files::make_private_dir(&dir.join("objects"))?;
        files::make_private_dir(&dir.join("refs"))?;
        files::write_atomically(&head, b"ref: refs/heads/main\n")?;
    }
    Ok(dir)
}

fn git(root: &Path) -> Command {
    let mut command = Command::new("git");
    command.current_dir(root).stdin(Stdio::null());
    // A hook of git has these set, perhaps for another repository.
    for name in ["GIT_DIR", "GIT_INDEX_FILE", "GIT_WORK_TREE"] {
        command.env_remove(name);
    }
    command
}

/// Runs a command `git ls-files`, and returns the absolute paths.
fn ls_files(root: &Path, command: &mut Command) -> io::Result<Vec<PathBuf>> {
    let output =
        command.arg("-z").output().map_err(|e| io::Error::other(format!("git cannot be run: {e}")))?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        let why = why.lines().next().unwrap_or_default();
        return Err(io::Error::other(format!("git cannot list '{}': {why}", os_text::encode(root))));
    }
    // A name with a slash at the end is another repository, of which git lists no files.
    let names =
        output.stdout.split(|byte| *byte == 0).filter(|name| !name.is_empty() && !name.ends_with(b"/"));
    Ok(names.map(|name| root.join(path_of(name))).collect())
}
