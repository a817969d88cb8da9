//! A directory for the files of one run, gone when the run is.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result};

/// The directory, and how many state directories were made in it.
pub struct Scratch(PathBuf, AtomicUsize);

impl Scratch {
    pub fn new() -> Result<Self> {
        static NUMBER: AtomicUsize = AtomicUsize::new(0);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let dir = std::env::temp_dir().join(format!("warren-lab-{}x{number}", std::process::id()));
        std::fs::create_dir_all(&dir).with_context(|| format!("cannot make {}", dir.display()))?;
        Ok(Scratch(dir, AtomicUsize::new(0)))
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    /// A new state directory for a node: what an earlier run of it remembered would be dialled in this one.
    pub fn state_dir(&self, name: &str) -> Result<PathBuf> {
        let number = self.1.fetch_add(1, Ordering::Relaxed);
        let dir = self.0.join("state").join(format!("{number}-{name}"));
        std::fs::create_dir_all(&dir).with_context(|| format!("cannot make {}", dir.display()))?;
        Ok(dir)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // Left behind it does no harm but take space.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Makes a file of so many random bytes.
pub fn write_random(path: &Path, bytes: u64) -> Result<()> {
    io::copy(&mut File::open("/dev/urandom")?.take(bytes), &mut File::create(path)?)?;
    Ok(())
}

/// Opens a file at its end. The file and its directory are made if they are missing.
pub(crate) fn append_to(path: &Path) -> Result<File> {
    let made = path.parent().map_or(Ok(()), std::fs::create_dir_all);
    let opened = made.and_then(|()| File::options().append(true).create(true).open(path));
    opened.with_context(|| format!("cannot write {}", path.display()))
}
