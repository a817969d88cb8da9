//! The files, folders and links that a job is to find, by their places.
//!
//! Whatever the caller has sent, each parent of a place in a plan is a folder. So a runner that is root can create
//! the entries without being led elsewhere by a link.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
};

use ring::digest::SHA256_OUTPUT_LEN;

use crate::{
    places::{self, DEFAULT_WORK_DIR, HOME, LASTING_TEMPORARY, TEMPORARY},
    wire::{self, FileEntry, JOB_FILES, Job, bytes_of, path_of},
};

/// Maximum number of entries, with the folders above the job's files and the links between them.
const ENTRIES: usize = 4 * JOB_FILES;

pub(crate) struct Plan {
    work_dir: PathBuf,
    /// The keys are bytes, which compare faster than paths. A folder precedes its entries.
    entries: BTreeMap<Vec<u8>, FileEntry>,
}

impl Plan {
    /// Begins the plan of a job, with the folders that every job has.
    pub(crate) fn new(job: &Job) -> io::Result<Self> {
        let work_dir =
            if job.work_dir.is_empty() { Path::new(DEFAULT_WORK_DIR) } else { path_of(&job.work_dir) };
        let has_program = job.is_shell || job.files.first().is_some_and(FileEntry::is_file);
        let is_result = |path: &Vec<u8>| wire::is_inner_path(path.strip_suffix(b"/").unwrap_or(path));
        if !has_program || !job.results.iter().all(is_result) {
            return Err(wire::violation());
        }
        let mut plan = Plan { work_dir: work_dir.into(), entries: BTreeMap::new() };
        for folder in [work_dir, Path::new(HOME), Path::new(TEMPORARY), Path::new(LASTING_TEMPORARY)] {
            plan.add(&[FileEntry { place: bytes_of(folder), ..FileEntry::default() }])?;
        }
        Ok(plan)
    }

    pub(crate) fn work_dir(&self) -> &Path {
        &self.work_dir
    }

    /// Returns the place of an entry, which [`Self::add`] validates.
    pub(crate) fn place_of(&self, entry: &FileEntry) -> Vec<u8> {
        if entry.place.is_empty() {
            [&bytes_of(&self.work_dir)[..], b"/", &entry.path].concat()
        } else {
            entry.place.clone()
        }
    }

    /// Adds entries. One whose place is taken, or is under a file or a link, is left out.
    pub(crate) fn add(&mut self, entries: &[FileEntry]) -> io::Result<()> {
        for entry in entries {
            let place = self.place_of(entry);
            let is_placed = entry.is_listing || places::is_place(path_of(&place));
            if !is_placed || !matches!(entry.hash.len(), 0 | SHA256_OUTPUT_LEN) {
                return Err(wire::violation());
            }
            if !entry.is_listing && self.add_parents(&place)? {
                self.entries.entry(place).or_insert_with(|| entry.clone());
            }
        }
        Ok(())
    }

    pub(crate) fn get(&self, place: &[u8]) -> Option<&FileEntry> {
        self.entries.get(place)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Vec<u8>, &FileEntry)> {
        self.entries.iter()
    }

    /// Adds the folders above a place. Returns `false` if a file or a link is in the way.
    fn add_parents(&mut self, place: &[u8]) -> io::Result<bool> {
        let mut missing = Vec::new();
        for end in (1..place.len()).rev().filter(|at| place[*at] == b'/') {
            match self.entries.get(&place[..end]) {
                Some(parent) if parent.is_folder() => break,
                Some(_) => return Ok(false),
                None => missing.push(&place[..end]),
            }
        }
        if self.entries.len() + missing.len() >= ENTRIES || place.len() > libc::PATH_MAX as usize {
            return Err(io::Error::other("the job has too many files and links, or too long a path"));
        }
        for folder in missing {
            self.entries.insert(folder.to_vec(), FileEntry::default());
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(path: &str, place: &str) -> FileEntry {
        FileEntry { path: path.into(), place: place.into(), hash: vec![0; 32], ..FileEntry::default() }
    }

    fn plan(file: FileEntry, result: &str) -> io::Result<Plan> {
        let job = Job { files: vec![file], results: vec![result.into()], ..Job::default() };
        let mut plan = Plan::new(&job)?;
        plan.add(&job.files).map(|()| plan)
    }

    #[test]
    fn a_job_cannot_name_a_path_outside_its_directory() {
        assert!(plan(file("test", ""), "logs/").is_ok());
        for (path, place, result) in [
            ("../test", "", "a"),
            ("/bin/test", "", "a"),
            ("", "", "a"),
            ("test", "/bin/sh", "a"),
            ("test", "/srv/../../test", "a"),
            ("test", "", "../../identity.key"),
            ("test", "", "/"),
        ] {
            assert!(plan(file(path, place), result).is_err(), "{path} {place} {result}");
        }
        assert!(Plan::new(&Job::default()).is_err());
    }

    #[test]
    fn no_entry_is_behind_a_link() {
        let mut plan = plan(file("test", "/a/b/test"), "a").expect("valid");
        let link =
            |place: &str| FileEntry { place: place.into(), target: "/etc".into(), ..FileEntry::default() };
        plan.add(&[link("/a/b"), link("/a/c"), file("", "/a/c/passwd"), file("", "/a/c/d/e")])
            .expect("valid");
        let under_a = plan.iter().filter(|(place, _)| place.starts_with(b"/a/"));
        let found: Vec<_> = under_a.map(|(place, entry)| (&place[..], entry.is_folder())).collect();
        assert_eq!(found, [(&b"/a/b"[..], true), (b"/a/b/test", false), (b"/a/c", false)]);
    }
}
