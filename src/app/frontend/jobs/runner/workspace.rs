//! The runner's directory, with the cache and a folder for each job.
//!
//! ```text
//! cache/HASH      the cached files
//! job-N/work      the working directory, with the program and its data
//! job-N/tmp       $TMPDIR
//! ```
//!
//! `work` and `tmp` belong to the user of jobs. Everything else belongs to the runner, which may be root.

use std::{
    ffi::OsStr,
    fs::{self, File, Permissions},
    io::{self, Write},
    os::unix::{
        ffi::OsStrExt,
        fs::{MetadataExt, PermissionsExt, lchown},
    },
    path::{Path, PathBuf},
    time::Duration,
};

use ring::digest::SHA256_OUTPUT_LEN;

use super::{Account, cache::Cache, processes};
use crate::{
    app::frontend::jobs::wire::{self, FileEntry, FrameReader, FrameWriter, JOB_FILES, Job, Kind},
    base::{files::os_text, mutex::Mutex, standard_streams::print_error, store},
};

/// How long a runner waits for its predecessor, which may still be cleaning up after a node that was killed.
const LOCK_WAIT: Duration = Duration::from_secs(10);

/// The file that marks a directory as a runner's, so that a wrong `--dir` deletes nothing. Backup programs skip a
/// directory that has it.
const MARKER: &str = "CACHEDIR.TAG";
const MARKER_TEXT: &str =
    "Signature: 8a477f597d28d172789f06886806bc55\n# The jobs and the cache of warren exec.\n";

const JOB_PREFIX: &str = "job-";

/// The folders of this process's jobs that still exist.
static JOB_DIRS: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

pub(super) struct Workspace {
    dir: PathBuf,
    cache: Cache,
    /// Keeps other runners out.
    _lock: Option<File>,
}

/// The folder of one job. Dropping it removes the folder.
pub(super) struct JobDir(PathBuf);

impl Workspace {
    /// Opens or creates the directory, and removes what the jobs of a killed runner have left.
    pub(super) fn open(dir: &Path, cache_bytes: u64) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        let _lock = store::lock(dir, LOCK_WAIT).map_err(|_| io::Error::other("another runner uses it"))?;
        let marker = dir.join(MARKER);
        let is_marked = fs::read(&marker).is_ok_and(|text| MARKER_TEXT.as_bytes().starts_with(&text));
        let is_own = fs::metadata(dir)?.uid() == rustix::process::geteuid().as_raw();
        if !is_own || (!is_marked && fs::read_dir(dir)?.next().is_some()) {
            return Err(io::Error::other("it has other files or another owner; give --dir a new directory"));
        }
        fs::write(marker, MARKER_TEXT)?;
        set_mode(dir, 0o711)?;
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            if entry.file_name().as_bytes().starts_with(JOB_PREFIX.as_bytes()) {
                let left_over = JobDir(entry.path());
                processes::kill_left_over(&left_over.work());
            }
        }
        Ok(Workspace { dir: dir.into(), cache: Cache::open(dir.join("cache"), cache_bytes)?, _lock })
    }

    pub(super) fn exists(&self) -> bool {
        self.cache.exists()
    }

    pub(super) fn trim_cache(&mut self) {
        self.cache.trim();
    }

    /// Receives the files of a job that are not cached, and creates its folder.
    pub(super) fn prepare(
        &mut self,
        job: &Job,
        account: Option<&Account>,
        reader: &mut FrameReader,
        writer: &FrameWriter,
    ) -> io::Result<JobDir> {
        if !is_valid(job) {
            return Err(wire::violation());
        }
        self.receive_files(&job.files, reader, writer)?;
        let dir = JobDir::create(self.dir.join(format!("{JOB_PREFIX}{}", fastrand::u32(..))))?;
        let mut created = vec![dir.work(), dir.temporary()];
        for folder in &created {
            fs::create_dir(folder)?;
        }
        for (at, file) in job.files.iter().enumerate() {
            let path = dir.work().join(OsStr::from_bytes(&file.path));
            let cached = self.cache.path_of(file);
            // The program is not written to, so it can share the cache's file. A test may change its data.
            if at == 0 && fs::hard_link(&cached, &path).is_ok() {
                set_mode(&path, 0o555)?;
                continue;
            }
            if file.hash.is_empty() {
                fs::create_dir(&path)?;
            } else {
                let mut copy = File::create_new(&path)?;
                wire::read_chunks(&File::open(&cached)?, &mut |chunk| copy.write_all(chunk))?;
                set_mode(&path, if at == 0 || file.is_executable { 0o755 } else { 0o644 })?;
            }
            created.push(path);
        }
        // The user of jobs gets in only now, when root has finished with the paths.
        if let Some(account) = account {
            for path in created {
                lchown(path, Some(account.user), Some(account.group))?;
            }
            set_mode(&dir.0, 0o711)?;
        }
        Ok(dir)
    }

    fn receive_files(
        &mut self,
        files: &[FileEntry],
        reader: &mut FrameReader,
        writer: &FrameWriter,
    ) -> io::Result<()> {
        self.cache.begin_job();
        let mut missing: Vec<&FileEntry> = Vec::new();
        let mut flags = Vec::new();
        for file in files {
            let is_requested = || missing.iter().any(|other| other.hash == file.hash);
            let is_missing = !file.hash.is_empty() && !self.cache.has(file) && !is_requested();
            flags.push(u8::from(is_missing));
            if is_missing {
                missing.push(file);
            }
        }
        let new_bytes = missing.iter().fold(0, |sum: u64, file| sum.saturating_add(file.size));
        let copied_bytes = files[1..].iter().fold(0, |sum: u64, file| sum.saturating_add(file.size));
        self.cache.make_room(new_bytes, copied_bytes)?;
        if !missing.is_empty() {
            writer.send(Kind::Missing, &flags)?;
        }
        for file in missing {
            self.cache.add(file, &mut |write| match reader.next()? {
                (Kind::FileData, piece) => write(piece),
                _ => Err(wire::violation()),
            })?;
        }
        Ok(())
    }
}

impl JobDir {
    fn create(path: PathBuf) -> io::Result<Self> {
        fs::create_dir(&path)?;
        JOB_DIRS.lock().push(path.clone());
        let dir = JobDir(path);
        dir.close()?;
        Ok(dir)
    }

    pub(super) fn work(&self) -> PathBuf {
        self.0.join("work")
    }

    pub(super) fn temporary(&self) -> PathBuf {
        self.0.join("tmp")
    }

    /// Shuts out all other users, so that the next job cannot change the files while root reads them.
    pub(super) fn close(&self) -> io::Result<()> {
        match set_mode(&self.0, 0o700) {
            // Somebody has deleted the folder. Only its results are lost, which is reported for each.
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }
}

impl Drop for JobDir {
    fn drop(&mut self) {
        remove(&self.0);
        JOB_DIRS.lock().retain(|path| *path != self.0);
    }
}

/// Removes the folders of all jobs, also of those whose results are still being sent.
pub(super) fn remove_job_dirs() {
    for path in JOB_DIRS.lock().iter() {
        remove(path);
    }
}

/// Removes a job's folder, also if the job has made parts of it read-only.
fn remove(path: &Path) {
    if fs::remove_dir_all(path).is_ok() {
        return;
    }
    // Root needs no permissions, and must not change those of paths that another user may have replaced.
    let mut folders = if rustix::process::geteuid().is_root() { Vec::new() } else { vec![path.to_owned()] };
    while let Some(folder) = folders.pop() {
        // Any failure here makes the removal fail too, which is reported.
        for entry in
            set_mode(&folder, 0o700).and_then(|()| fs::read_dir(&folder)).into_iter().flatten().flatten()
        {
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                folders.push(entry.path());
            }
        }
    }
    if let Err(e) = fs::remove_dir_all(path)
        && path.exists()
    {
        print_error(&format!("cannot remove '{}': {e}", os_text::encode(path)));
    }
}

/// Whether a job has a program, and all its paths stay inside its working directory. The runner creates only
/// files and folders there, so no path can lead through a link.
fn is_valid(job: &Job) -> bool {
    let is_valid_file = |file: &FileEntry| {
        wire::is_inner_path(&file.path) && matches!(file.hash.len(), 0 | SHA256_OUTPUT_LEN)
    };
    job.files.first().is_some_and(|program| !program.hash.is_empty())
        && job.files.len() <= JOB_FILES
        && job.files.iter().all(is_valid_file)
        && job.results.iter().all(|path| wire::is_inner_path(path.strip_suffix(b"/").unwrap_or(path)))
}

fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(mode))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::files::TestDir;

    #[test]
    fn a_job_cannot_name_a_path_outside_its_directory() {
        let job = |file: &str, result: &str| Job {
            files: vec![FileEntry { path: file.into(), hash: vec![0; 32], ..FileEntry::default() }],
            results: vec![result.into()],
            ..Job::default()
        };
        assert!(is_valid(&job("test", "logs/")));
        for (file, result) in
            [("../test", "a"), ("/bin/test", "a"), ("test", "../../identity.key"), ("test", "/")]
        {
            assert!(!is_valid(&job(file, result)), "{file} {result}");
        }
        assert!(!is_valid(&Job::default()));
    }

    #[test]
    fn a_directory_with_other_files_is_left_alone() {
        let dir = TestDir::new();
        fs::create_dir(dir.0.join("job-applications")).expect("created");
        assert!(Workspace::open(&dir.0, 0).is_err());
        assert!(dir.0.join("job-applications").exists());
    }
}
