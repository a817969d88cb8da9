//! The folder of one job, whose `root` has the job's files at their places.
//!
//! A job gets copies of the cached files, so that it cannot change the cache. nextest starts a job for each test,
//! and copying a large program and a project each time would take longer than most tests. So a large folder is
//! *tidied* after its job: everything that the job has created or touched is removed. The next job then gets that
//! folder, with only the differences copied. The time of a file's last change (`ctime`) shows a touch, and no job
//! can set that time.

use std::{
    collections::BTreeMap,
    fs::{self, File, Metadata, Permissions},
    io,
    os::unix::{
        ffi::OsStrExt,
        fs::{MetadataExt, PermissionsExt, lchown, symlink},
    },
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use warren_base::{files::os_text, mutex::Mutex};
use warren_model::error_stream::print_error;

use crate::{
    Account,
    cache::Cache,
    places::under,
    plan::Plan,
    wire::{FileEntry, path_of},
};

/// The beginning of the name of a folder whose job has not ended.
pub(crate) const JOB_PREFIX: &str = "job-";

/// The beginning of the name of a folder that is kept for the next job.
pub(crate) const SPARE_PREFIX: &str = "spare-";

/// The entry of a job's folder that has its files.
pub(crate) const ROOT: &str = "root";

pub(crate) const FOLDER_MODE: u32 = 0o755;

/// How long to wait for the file system's clock to tick. With a coarser clock, no folder is used again.
const TICK_WAIT: Duration = Duration::from_millis(25);

/// The folders of this process's jobs that still exist.
static JOB_DIRS: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

/// Dropping it removes the folder.
pub(crate) struct JobDir {
    path: PathBuf,
    /// The files and folders that the runner has created, by their places.
    created: BTreeMap<Vec<u8>, Created>,
    /// The latest `ctime` among the files.
    changed_at: ChangeTime,
}

/// A `ctime`, in seconds and nanoseconds.
type ChangeTime = (i64, i64);

enum Created {
    Folder,
    File { hash: Vec<u8>, is_executable: bool, changed_at: ChangeTime },
}

impl JobDir {
    pub(crate) fn create(parent: &Path) -> io::Result<Self> {
        let path = parent.join(format!("{JOB_PREFIX}{}", fastrand::u32(..)));
        fs::create_dir(&path)?;
        JOB_DIRS.lock().push(path.clone());
        let dir = JobDir { path, created: BTreeMap::new(), changed_at: (0, 0) };
        dir.close()?;
        fs::create_dir(dir.root())?;
        Ok(dir)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn root(&self) -> PathBuf {
        self.path.join(ROOT)
    }

    /// Gives the folder a name with this prefix.
    pub(crate) fn rename(&mut self, prefix: &str) -> io::Result<()> {
        let path = self.path.with_file_name(format!("{prefix}{}", fastrand::u32(..)));
        let mut dirs = JOB_DIRS.lock();
        fs::rename(&self.path, &path)?;
        dirs.retain(|dir| *dir != self.path);
        dirs.push(path.clone());
        self.path = path;
        Ok(())
    }

    /// Whether the folder has this entry already.
    pub(crate) fn has(&self, place: &[u8], entry: &FileEntry) -> bool {
        self.created.get(place).is_some_and(|created| created.is(entry))
    }

    /// Removes what an earlier job has had and this plan has not.
    pub(crate) fn remove_unwanted(&mut self, plan: &Plan) -> io::Result<()> {
        let root = self.root();
        for (place, created) in std::mem::take(&mut self.created).into_iter().rev() {
            let path = || under(&root, path_of(&place));
            match created {
                _ if plan.get(&place).is_some_and(|entry| created.is(entry)) => {
                    self.created.insert(place, created);
                }
                Created::Folder => fs::remove_dir(path())?,
                Created::File { .. } => fs::remove_file(path())?,
            }
        }
        Ok(())
    }

    /// Makes the folder match a plan. All that it lacks has to be in the cache.
    pub(crate) fn fill(&mut self, plan: &Plan, cache: &Cache, owner: Option<&Account>) -> io::Result<()> {
        self.remove_unwanted(plan)?;
        let root = self.root();
        set_mode(&root, FOLDER_MODE)?;
        give(&root, owner)?;
        for (place, entry) in plan.iter() {
            if !self.created.contains_key(place) {
                self.add(place, &under(&root, path_of(place)), entry, cache, owner)?;
            }
        }
        // The user of jobs gets in only now, when root has finished with the paths.
        set_mode(&self.path, if owner.is_some() { 0o711 } else { 0o700 })
    }

    /// Waits until any further change gives a file a new `ctime`, and returns whether that is so. Call it before
    /// the job starts, if the folder is to be tidied afterwards.
    pub(crate) fn await_tick(&self) -> bool {
        let began = Instant::now();
        while began.elapsed() < TICK_WAIT {
            let Ok(metadata) = fs::metadata(&self.path) else { return false };
            if change_time(&metadata) > self.changed_at {
                return true;
            }
            thread::sleep(Duration::from_millis(1));
            // This renews the folder's own time. If it fails, the wait ends at its limit.
            let _ = fs::set_permissions(&self.path, metadata.permissions());
        }
        false
    }

    /// Shuts out all other users, so that the next job cannot change the files while root reads them.
    pub(crate) fn close(&self) -> io::Result<()> {
        match set_mode(&self.path, 0o700) {
            // Somebody has deleted the folder. Only its results are lost, which is reported for each.
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    /// Removes everything that is not as the runner has created it. The job must have no process left.
    pub(crate) fn tidy(&mut self) -> io::Result<()> {
        let mut expected = std::mem::take(&mut self.created);
        let mut folders = vec![(self.root(), Vec::new())];
        while let Some((folder, folder_place)) = folders.pop() {
            for entry in fs::read_dir(folder)? {
                let entry = entry?;
                let metadata = entry.metadata()?;
                let place = [&folder_place[..], b"/", entry.file_name().as_bytes()].concat();
                let Some(created) = expected.remove(&place).filter(|created| created.is_intact(&metadata))
                else {
                    if metadata.is_dir() {
                        remove_all(&entry.path())?
                    } else {
                        fs::remove_file(entry.path())?
                    }
                    continue;
                };
                if metadata.is_dir() {
                    folders.push((entry.path(), place.clone()));
                }
                self.created.insert(place, created);
            }
        }
        Ok(())
    }

    fn add(
        &mut self,
        place: &[u8],
        path: &Path,
        entry: &FileEntry,
        cache: &Cache,
        owner: Option<&Account>,
    ) -> io::Result<()> {
        let created = if entry.is_file() {
            let mut copy = File::create_new(path)?;
            io::copy(&mut File::open(cache.path_of(entry))?, &mut copy)?;
            copy.set_permissions(Permissions::from_mode(if entry.is_executable { 0o755 } else { 0o644 }))?;
            give(path, owner)?;
            self.changed_at = change_time(&copy.metadata()?);
            Created::File {
                hash: entry.hash.clone(),
                is_executable: entry.is_executable,
                changed_at: self.changed_at,
            }
        } else if entry.is_folder() {
            fs::create_dir(path)?;
            set_mode(path, FOLDER_MODE)?;
            give(path, owner)?;
            Created::Folder
        } else {
            // A link is cheap, so each job gets a new one.
            symlink(path_of(&entry.target), path)?;
            return give(path, owner);
        };
        self.created.insert(place.into(), created);
        Ok(())
    }
}

impl Drop for JobDir {
    fn drop(&mut self) {
        remove(&self.path);
        JOB_DIRS.lock().retain(|path| *path != self.path);
    }
}

impl Created {
    fn is(&self, entry: &FileEntry) -> bool {
        match self {
            Created::Folder => entry.is_folder(),
            Created::File { hash, is_executable, .. } => {
                *hash == entry.hash && *is_executable == entry.is_executable
            }
        }
    }

    fn is_intact(&self, metadata: &Metadata) -> bool {
        match self {
            Created::Folder => metadata.is_dir() && metadata.mode() & 0o7777 == FOLDER_MODE,
            Created::File { changed_at, .. } => metadata.is_file() && change_time(metadata) == *changed_at,
        }
    }
}

/// Removes the folders of all jobs, also of those whose results are still being sent.
pub(crate) fn remove_job_dirs() {
    for path in JOB_DIRS.lock().iter() {
        remove(path);
    }
}

/// Removes a job's folder, and reports a failure.
pub(crate) fn remove(path: &Path) {
    if let Err(e) = remove_all(path)
        && path.exists()
    {
        print_error(&format!("cannot remove '{}': {e}", os_text::encode(path)));
    }
}

/// Removes a folder, also if the job has made parts of it read-only.
fn remove_all(path: &Path) -> io::Result<()> {
    if fs::remove_dir_all(path).is_ok() {
        return Ok(());
    }
    // Root needs no permissions, and must not change those of paths that another user may have replaced.
    let mut folders = if rustix::process::geteuid().is_root() { Vec::new() } else { vec![path.to_owned()] };
    while let Some(folder) = folders.pop() {
        // Any failure here makes the removal fail too.
        for entry in
            set_mode(&folder, 0o700).and_then(|()| fs::read_dir(&folder)).into_iter().flatten().flatten()
        {
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                folders.push(entry.path());
            }
        }
    }
    fs::remove_dir_all(path)
}

pub(crate) fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(mode))
}

/// Gives an entry to the user of jobs, if that is not the runner's.
fn give(path: &Path, owner: Option<&Account>) -> io::Result<()> {
    owner.map_or(Ok(()), |owner| lchown(path, Some(owner.user), Some(owner.group)))
}

fn change_time(metadata: &Metadata) -> ChangeTime {
    (metadata.ctime(), metadata.ctime_nsec())
}
