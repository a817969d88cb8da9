//! The runner's directory, with the cache and a folder for each job.
//!
//! ```text
//! cache/HASH      the cached files
//! job-N/root      the files of a job, at their places
//! spare-N/root    an earlier job's files, while they are kept for the next job
//! system/         the mirror of the system's folders that the user of jobs can change
//! ```
//!
//! `root` belongs to the user of jobs. Everything else belongs to the runner, which may be root.

use std::{
    fs::{self, File},
    io,
    os::unix::{ffi::OsStrExt, fs::MetadataExt},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use prost::Message;
use warren_base::{files::space::check_space, mutex::Mutex, store};

use crate::{
    Account,
    cache::Cache,
    download::Download,
    folder::{self, JOB_PREFIX, JobDir, SPARE_PREFIX},
    mirror::Mirror,
    plan::Plan,
    processes,
    survey::Survey,
    wire::{self, FileEntry, Job, Kind, Listing, PAYLOAD_BYTES},
};

/// How long a runner waits for its predecessor, which may still be cleaning up after a node that was killed.
const LOCK_WAIT: Duration = Duration::from_secs(10);

/// The file that marks a directory as a runner's, so that a wrong `--dir` deletes nothing. Backup programs skip a
/// directory that has it.
const MARKER: &str = "CACHEDIR.TAG";
const MARKER_TEXT: &str =
    "Signature: 8a477f597d28d172789f06886806bc55\n# The jobs and the cache of warren exec.\n";

/// The work of copying from which a job's folder is kept for the next job, in bytes. Each entry counts as
/// [`ENTRY_COST`] besides its size.
const WORTH_KEEPING: u64 = 1 << 20;
const ENTRY_COST: u64 = 16 * 1024;

/// The slot for a folder that has been tidied.
pub(crate) type Spare = Arc<Mutex<Option<JobDir>>>;

pub(crate) struct Workspace {
    dir: PathBuf,
    cache: Cache,
    /// The slots for jobs without and with a project. A job between two tests then does not cost them their files.
    spares: [Spare; 2],
    pub survey: Survey,
    pub(crate) mirror: Mirror,
    /// Keeps other runners out.
    _lock: Option<File>,
}

impl Workspace {
    /// Opens or creates the directory, and removes what the jobs of a killed runner have left.
    pub(crate) fn open(dir: &Path, cache_bytes: u64) -> io::Result<Self> {
        fs::create_dir_all(dir)?;
        let _lock = store::lock(dir, LOCK_WAIT).map_err(|_| io::Error::other("another runner uses it"))?;
        let marker = dir.join(MARKER);
        let is_marked = fs::read(&marker).is_ok_and(|text| MARKER_TEXT.as_bytes().starts_with(&text));
        let is_own = fs::metadata(dir)?.uid() == rustix::process::geteuid().as_raw();
        if !is_own || (!is_marked && fs::read_dir(dir)?.next().is_some()) {
            return Err(io::Error::other("it has other files or another owner; give --dir a new directory"));
        }
        fs::write(marker, MARKER_TEXT)?;
        folder::set_mode(dir, 0o711)?;
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let name = entry.file_name();
            if [JOB_PREFIX, SPARE_PREFIX].iter().any(|prefix| name.as_bytes().starts_with(prefix.as_bytes()))
            {
                processes::kill_left_over(&entry.path());
                folder::remove(&entry.path());
            }
        }
        let cache = Cache::open(dir.join("cache"), cache_bytes)?;
        let mirror = Mirror::new(dir.join("system"));
        Ok(Workspace {
            dir: dir.into(),
            cache,
            spares: Default::default(),
            survey: Survey::default(),
            mirror,
            _lock,
        })
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(crate) fn exists(&self) -> bool {
        self.cache.exists()
    }

    pub(crate) fn trim_cache(&mut self) {
        self.cache.trim();
    }

    pub(crate) fn drop_spares(&self) {
        for spare in &self.spares {
            *spare.lock() = None;
        }
    }

    /// Receives the files of a job that are not cached, and fills a folder with them.
    pub(crate) fn prepare(
        &mut self,
        job: &Job,
        owner: Option<&Account>,
        mut download: Download<'_>,
    ) -> io::Result<(Plan, JobDir)> {
        let mut plan = Plan::new(job)?;
        plan.add(&job.files)?;
        let mut dir = self.folder_for(job)?;
        self.cache.begin_job();
        download.fetch(&mut self.cache, Kind::Missing, &lacking(&job.files, &plan, &dir))?;
        if let Some(listing) = job.files.iter().find(|file| file.is_listing) {
            let entries = self.read_listing(listing)?;
            plan.add(&entries)?;
            dir.remove_unwanted(&plan)?;
            download.fetch(&mut self.cache, Kind::MissingOfProject, &lacking(&entries, &plan, &dir))?;
        }
        plan.add(&job.links)?;
        dir.fill(&plan, &self.cache, owner)?;
        download.confirm(job)?;
        Ok((plan, dir))
    }

    /// Returns the slot in which to keep a folder after its job, if that is worthwhile and the disk allows it.
    pub(crate) fn slot_for(&self, job: &Job, plan: &Plan, dir: &JobDir) -> Option<Spare> {
        let bytes = plan.iter().fold(0, |sum: u64, (_, entry)| sum.saturating_add(entry.size));
        let is_worthwhile = bytes.saturating_add(plan.iter().count() as u64 * ENTRY_COST) >= WORTH_KEEPING;
        let has_room = self.cache.has_room_for(bytes.saturating_mul(self.spares.len() as u64));
        (is_worthwhile && has_room && dir.await_tick()).then(|| self.spare_of(job).clone())
    }

    fn spare_of(&self, job: &Job) -> &Spare {
        &self.spares[usize::from(job.files.iter().any(|file| file.is_listing))]
    }

    /// Returns a spare folder or a new one. The spare folders are removed if the job may need their space.
    fn folder_for(&self, job: &Job) -> io::Result<JobDir> {
        // Each file can take its size in the cache and in the folder.
        let bytes =
            job.files.iter().fold(0, |sum: u64, file| sum.saturating_add(file.size.saturating_mul(2)));
        if check_space(&File::open(&self.dir)?, bytes).is_err() {
            self.drop_spares();
        }
        let spare = self.spare_of(job).lock().take();
        if let Some(mut dir) = spare
            // Somebody may have deleted it.
            && dir.rename(JOB_PREFIX).is_ok()
        {
            return Ok(dir);
        }
        JobDir::create(&self.dir)
    }

    fn read_listing(&self, listing: &FileEntry) -> io::Result<Vec<FileEntry>> {
        if listing.size > PAYLOAD_BYTES as u64 {
            return Err(wire::violation());
        }
        let bytes = fs::read(self.cache.path_of(listing))?;
        Ok(Listing::decode(&bytes[..]).map_err(|_| wire::violation())?.entries)
    }
}

/// Returns, for each entry, the entry itself if it is a file that the folder lacks.
fn lacking<'a>(entries: &'a [FileEntry], plan: &Plan, dir: &JobDir) -> Vec<Option<&'a FileEntry>> {
    let is_lacking = |entry: &FileEntry| entry.is_file() && !dir.has(&plan.place_of(entry), entry);
    entries.iter().map(|entry| is_lacking(entry).then_some(entry)).collect()
}

#[cfg(test)]
mod tests {
    use warren_base::testing::TestDir;

    use super::*;

    #[test]
    fn a_directory_with_other_files_is_left_alone() {
        let dir = TestDir::new();
        fs::create_dir(dir.0.join("job-applications")).expect("created");
        assert!(Workspace::open(&dir.0, 0).is_err());
        assert!(dir.0.join("job-applications").exists());
    }
}
