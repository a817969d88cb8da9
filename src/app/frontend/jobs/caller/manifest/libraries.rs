//! Finds the shared libraries that a program loads through its own search path or `LD_LIBRARY_PATH`, in the
//! order of ld.so(8). For any other library, the board uses the one that it has installed.

use std::{
    collections::VecDeque,
    env,
    path::{Path, PathBuf},
};

use warren_base::files::os_text;
use warren_runner::{
    Executable,
    places::{is_system_path, place_of},
    wire::{LIBRARY_PATH, PathVariable, bytes_of},
};

use super::resolve;

/// The beginnings of the names of the C library's parts, which have to match the board's loader.
const C_LIBRARY: [&str; 10] = [
    "ld-",
    "libanl.so",
    "libc.musl",
    "libc.so",
    "libdl.so",
    "libm.so",
    "libpthread.so",
    "libresolv.so",
    "librt.so",
    "libutil.so",
];

pub(super) struct Libraries {
    current_dir: PathBuf,
    /// The folders of this process's `LD_LIBRARY_PATH`.
    variable_dirs: Vec<PathBuf>,
    /// The folders in which libraries were found.
    used_dirs: Vec<PathBuf>,
}

impl Libraries {
    pub(super) fn new(current_dir: &Path) -> Self {
        let mut variable_dirs = Vec::new();
        if let Some(value) = env::var_os(LIBRARY_PATH).filter(|value| !value.is_empty()) {
            variable_dirs.extend(env::split_paths(&value).map(|dir| resolve(current_dir, &dir)));
        }
        Libraries { current_dir: current_dir.into(), variable_dirs, used_dirs: Vec::new() }
    }

    /// Returns the libraries of a program, and theirs in turn. A script has none.
    pub(super) fn needed_by(&mut self, program: &Path, executable: Executable) -> Vec<PathBuf> {
        let machine = executable.machine;
        let mut found = Vec::new();
        let mut loaded_names = Vec::new();
        // Each file comes with the folders of the `DT_RPATH` entries that it inherits.
        let mut pending = VecDeque::from([(program.to_owned(), executable, Vec::new())]);
        while let Some((path, executable, inherited)) = pending.pop_front() {
            let rpath = [self.expand(&executable.rpath, &path), inherited].concat();
            let dirs = match self.expand(&executable.runpath, &path) {
                runpath if runpath.is_empty() => [&rpath[..], &self.variable_dirs].concat(),
                runpath => [&self.variable_dirs[..], &runpath].concat(),
            };
            for name in executable.needed {
                if loaded_names.contains(&name) || is_c_library(&name) {
                    continue;
                }
                if let Some((library, executable)) = self.find(&name, &dirs, machine) {
                    found.push(library.clone());
                    pending.push_back((library, executable, rpath.clone()));
                    loaded_names.push(name);
                }
            }
        }
        found
    }

    /// Returns the job's `LD_LIBRARY_PATH`, if it needs one. It also has the folders that a program's own search
    /// path misses, because their place differs from their path.
    pub(super) fn search_path(&self) -> Option<PathVariable> {
        let moved_dirs = self.used_dirs.iter().filter(|dir| is_system_path(dir));
        let places = places(self.variable_dirs.iter().chain(moved_dirs));
        (!places.is_empty()).then(|| PathVariable { name: LIBRARY_PATH.into(), places })
    }

    /// Returns the places of the folders that have libraries of the job.
    pub(super) fn dirs(&self) -> Vec<Vec<u8>> {
        places(self.used_dirs.iter())
    }

    /// Returns the first library of this name that is for the program's `machine`.
    fn find(&mut self, name: &str, dirs: &[PathBuf], machine: u32) -> Option<(PathBuf, Executable)> {
        // A name with a slash is a path, for which the loader does not search.
        let dirs = if name.contains('/') { std::slice::from_ref(&self.current_dir) } else { dirs };
        for dir in dirs {
            let path = resolve(dir, &os_text::decode(name));
            if let Some(library) = Executable::open(&path).ok().filter(|library| library.machine == machine) {
                if !self.used_dirs.contains(dir) {
                    self.used_dirs.push(dir.clone());
                }
                return Some((path, library));
            }
        }
        None
    }

    /// Returns the folders of a search path that the file at `path` has.
    fn expand(&self, search_path: &str, path: &Path) -> Vec<PathBuf> {
        let origin = os_text::encode(path.parent().unwrap_or(path));
        let expand = |dir: &str| {
            let dir = dir.replace("${ORIGIN}", "$ORIGIN").replace("$ORIGIN", &origin);
            resolve(&self.current_dir, &os_text::decode(dir))
        };
        search_path.split(':').filter(|dir| !dir.is_empty()).map(expand).collect()
    }
}

fn is_c_library(name: &str) -> bool {
    let last_name = name.rsplit('/').next().unwrap_or(name);
    C_LIBRARY.iter().any(|prefix| last_name.starts_with(prefix))
}

fn places<'a>(dirs: impl Iterator<Item = &'a PathBuf>) -> Vec<Vec<u8>> {
    dirs.map(|dir| bytes_of(&place_of(dir))).collect()
}
