//! Keeps the disk space that a running job of `warren exec` takes from costing any message.
//!
//! The job's files are removed when it ends, and its runner stops it before the disk is full. Until then, the runner
//! holds a shared flock on the history's directory, and the database counts on the space that it had before the job.

use std::{cell::Cell, path::Path, time::Duration};

use warren_base::store::{self, Disk};
use warren_model::features;

/// Measures the disk as it would be without a running job.
#[derive(Default)]
pub(super) struct JoblessDisk {
    /// The free bytes plus those of the database, as last measured without a job.
    usable_bytes: Cell<Option<u64>>,
}

impl JoblessDisk {
    /// Measures the disk of the database `file`, which takes `taken_bytes`. `is_ample` says whether a disk sets no
    /// limit for the database. A job then makes no difference, and is not looked for.
    pub(super) fn measure(
        &self,
        file: &Path,
        taken_bytes: u64,
        is_ample: impl Fn(Disk) -> bool,
    ) -> Option<Disk> {
        let mut disk = Disk::of(file)?;
        if features::EXEC.is_built
            && !is_ample(disk)
            && let Some(dir) = file.parent()
        {
            let Ok(_no_job_starts) = store::lock(dir, Duration::ZERO) else {
                let before = self.usable_bytes.get().unwrap_or(disk.size).saturating_sub(taken_bytes);
                return Some(Disk { free: disk.free.max(before), ..disk });
            };
            // A job may have ended since the first look.
            disk = Disk::of(file)?;
        }
        self.usable_bytes.set(Some(disk.free.saturating_add(taken_bytes)));
        Some(disk)
    }
}
