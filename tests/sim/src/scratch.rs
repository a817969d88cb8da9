//! A temporary directory.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

/// A new directory that is removed with all its contents when it is dropped.
pub(crate) struct Scratch(PathBuf);

impl Scratch {
    pub(crate) fn new() -> Self {
        // All names have the same length, since the length of a path can influence a run.
        let name = format!("warren-sim-{:08x}{:08x}", std::process::id(), fastrand::Rng::new().u32(..));
        let path = env::temp_dir().join(name);
        fs::create_dir(&path).unwrap_or_else(|error| panic!("cannot create {}: {error}", path.display()));
        Scratch(path)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // What is left only takes space in the temporary directory.
        let _ = fs::remove_dir_all(&self.0);
    }
}
