//! [`StateFile`], one file of a node's state, and the background thread that writes it.
//!
//! The file's owner, the subsystem whose state it holds, reads it once and then queues writes without
//! blocking. The parent module lists the guarantees.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, Condvar, MutexGuard, PoisonError},
    time::Instant,
};

use futures::channel::oneshot;
use smol::future;

use super::{Retry, Watch, disk::mount_point};
use crate::{
    faults::{FaultList, Kind, faults},
    files::{self, durable::dir_of},
    mutex::Mutex,
    on_thread,
};

/// The end of the message about a file of a later version. [`StateFile::is_unreadable`] tests for it.
const IS_LATER: &str = "is of a later warren, and is left alone; upgrade this one";

/// A callback that gets the error of the latest write, or `None` if it succeeded. It must not block.
pub type Waiter = Box<dyn FnOnce(Option<&str>) + Send>;

/// A future of the result of all writes that were queued before it was created.
pub type Written = oneshot::Receiver<io::Result<()>>;

/// A file that only this node writes. The default value has no file and ignores writes. It is for a node
/// whose key is temporary, and which therefore keeps no state.
#[derive(Default)]
pub struct StateFile {
    writer: Option<Arc<Writer>>,
    blockage: Arc<Mutex<Blockage>>,
}

/// How a write changes the file.
#[derive(Clone, Copy)]
enum WriteMode {
    Replace,
    Append,
}

/// The state of a file that could not be read, and so must not be overwritten.
#[derive(Default)]
struct Blockage {
    /// Why writes are rejected.
    obstacle: Option<String>,
    /// `Some` once the file has become readable: its bytes, or `None` inside if it is now missing. See
    /// [`StateFile::take_recovered`].
    recovered: Option<Option<Vec<u8>>>,
}

/// The state that is shared with the writer thread, which runs only while there is something to write.
struct Writer {
    path: PathBuf,
    /// The mount point of the directory, if that existed when the file was read.
    mount: Option<PathBuf>,
    /// See [`StateFile::follow_later_mounts`].
    follows_mounts: bool,
    faults: FaultList,
    /// The kind of fault that a failed write causes.
    failure_kind: Kind,
    queue: Mutex<Queue>,
    /// Ends the thread's pause after a failure.
    wake: Condvar,
}

#[derive(Default)]
struct Queue {
    /// The next write. A later write replaces or extends it, so a slow disk does not build up a queue.
    bytes: Option<Vec<u8>>,
    /// Whether `bytes` are to be appended, instead of replacing the file.
    is_appended: bool,
    /// Callbacks that wait for all queued writes.
    waiters: Vec<Waiter>,
    /// Callbacks that wait only for the write in progress.
    current_waiters: Vec<Waiter>,
    /// Why the latest write failed.
    failure: Option<String>,
    /// Whether the next write first renames the current file as damaged.
    is_damaged: bool,
    has_thread: bool,
    /// Whether the [`StateFile`] was dropped. Nothing is retried then, since another node may own the file.
    is_closed: bool,
}

impl Queue {
    /// Whether a write is queued behind one that hung or failed. The fault stays active until that write is
    /// stored too.
    fn has_backlog(&self) -> bool {
        self.failure.is_some() && self.bytes.is_some()
    }
}

impl StateFile {
    /// Opens and reads a file. Returns no bytes if it is missing, unreadable or of a later version. The last
    /// two cases cause a fault and an [obstacle](Self::obstacle). A file that is longer than `max_bytes`
    /// counts as damaged.
    pub fn open(path: Option<&Path>, max_bytes: u64, faults: &FaultList) -> (Self, Option<Vec<u8>>) {
        Self::open_as(Kind::NotStored, path, max_bytes, faults)
    }

    /// Like [`Self::open`], for a file that the next start can do without. A node that could not write it
    /// still exits with success.
    pub fn open_cache(path: Option<&Path>, max_bytes: u64, faults: &FaultList) -> (Self, Option<Vec<u8>>) {
        Self::open_as(Kind::NotCached, path, max_bytes, faults)
    }

    /// Opens a file whose failed writes cause a fault of the kind `failure_kind`.
    fn open_as(
        failure_kind: Kind,
        path: Option<&Path>,
        max_bytes: u64,
        faults: &FaultList,
    ) -> (Self, Option<Vec<u8>>) {
        let Some(path) = path else { return (Self::default(), None) };
        let _watch = Watch::new(path, faults!(faults, Kind::Unavailable));
        super::report_damaged_copy(path, faults);
        let faults = faults.clone();
        let writer = Writer {
            path: path.into(),
            mount: mount_point(dir_of(path)),
            follows_mounts: false,
            faults,
            failure_kind,
            queue: Mutex::default(),
            wake: Condvar::new(),
        };
        let file = StateFile { writer: Some(Arc::new(writer)), blockage: Arc::default() };
        let bytes = match read(path, max_bytes) {
            Ok(bytes) => bytes,
            Err(why) => {
                file.reject_writes(why, max_bytes);
                None
            }
        };
        if bytes.as_ref().is_some_and(|bytes| bytes.len() as u64 > max_bytes) {
            file.set_damaged();
        }
        (file, bytes)
    }

    /// Creates a placeholder for a file that the node should have but cannot. It rejects all writes with
    /// `why`.
    pub fn refusing(why: String) -> Self {
        StateFile {
            writer: None,
            blockage: Arc::new(Mutex::new(Blockage { obstacle: Some(why), recovered: None })),
        }
    }

    /// Rejects further writes, and reports a fault. Each check of whether that fault is still active tries to
    /// read the file again.
    fn reject_writes(&self, why: String, max_bytes: u64) {
        let Some(writer) = &self.writer else { return };
        self.blockage.lock().obstacle = Some(why.clone());
        let path = writer.path.clone();
        let blockage = self.blockage.clone();
        let is_cache = writer.failure_kind == Kind::NotCached;
        let is_active = move || {
            let Ok(bytes) = read(&path, max_bytes) else { return true };
            let mut blockage = blockage.lock();
            blockage.recovered = Some(bytes);
            // The owner of a cache may have no use for the old contents, and so never call `take_recovered`.
            // Writes are therefore allowed again at once.
            if is_cache {
                blockage.obstacle = None;
            }
            false
        };
        faults!(writer.faults, Kind::Unreadable).begin_while(&writer.path.display(), why, is_active);
    }

    /// If the file has become readable since it was opened, returns the bytes that [`Self::open`] would have,
    /// once. Writes work from then on, and the owner has to repeat the rejected ones.
    pub fn take_recovered(&self) -> Option<Option<Vec<u8>>> {
        let mut blockage = self.blockage.lock();
        let bytes = blockage.recovered.take()?;
        blockage.obstacle = None;
        Some(bytes)
    }

    /// Allows writes to a disk that is later mounted over the directory. Normally they would fail, since they
    /// replace a file on that disk which was never read. Call this before the first write.
    pub fn follow_later_mounts(&mut self) {
        if let Some(writer) = self.writer.as_mut().and_then(Arc::get_mut) {
            writer.follows_mounts = true;
        }
    }

    /// Returns the reason why all writes are rejected, if they are.
    pub fn obstacle(&self) -> Option<String> {
        self.blockage.lock().obstacle.clone()
    }

    /// Whether writes are rejected for a reason that may pass, rather than because the file is of a later
    /// version.
    pub fn is_unreadable(&self) -> bool {
        self.obstacle().is_some_and(|why| !why.ends_with(IS_LATER))
    }

    /// Whether writes go to a disk.
    pub fn is_on_disk(&self) -> bool {
        self.writer.is_some() && self.blockage.lock().obstacle.is_none()
    }

    /// Whether the latest write has failed.
    pub fn is_failing(&self) -> bool {
        self.writer.as_ref().is_some_and(|writer| writer.queue.lock().failure.is_some())
    }

    /// Reports that the owner could not parse all of the file. The file stays in place until its replacement
    /// is complete, so that the intact part can be read again after a start with a full disk.
    pub fn set_damaged(&self) {
        if let Some(writer) = &self.writer
            && !std::mem::replace(&mut writer.queue.lock().is_damaged, true)
        {
            let name = writer.path.display();
            let message = format!(
                "'{name}' is damaged; the node reads what it can, and keeps it as '{name}.damaged' until you remove that"
            );
            super::report_damage(&faults!(writer.faults, Kind::Damaged), &writer.path, message);
        }
    }

    /// Queues a write that replaces the file.
    pub fn write(&self, bytes: Vec<u8>) {
        self.enqueue(Some((bytes, WriteMode::Replace)), None);
    }

    /// Queues an append. A failed append is not retried, so the owner must then [write](Self::write) the
    /// whole file.
    pub fn append(&self, bytes: Vec<u8>) {
        self.enqueue(Some((bytes, WriteMode::Append)), None);
    }

    /// Calls `waiter`, possibly on another thread, when all writes so far have finished. A failed write is
    /// retried first.
    pub fn when_written(&self, waiter: Waiter) {
        match self.obstacle() {
            None if self.writer.is_some() => self.enqueue(None, Some(waiter)),
            obstacle => waiter(obstacle.as_deref()),
        }
    }

    /// Like [`Self::when_written`], but returns a future.
    pub fn written(&self) -> Written {
        let (sender, receiver) = oneshot::channel();
        self.when_written(Box::new(move |failure| {
            // The receiver may be gone.
            let _ = sender.send(failure.map_or(Ok(()), |why| Err(io::Error::other(why))));
        }));
        receiver
    }

    /// Waits until all writes have finished, as a node does before it exits.
    pub async fn flush(&self) {
        // A failure is reported as a fault.
        let _ = self.written().await;
    }

    /// Replaces the file, and blocks until the write has finished. Use this only while a node starts or
    /// stops.
    pub fn write_now(&self, bytes: Vec<u8>) {
        self.write(bytes);
        // A failure is reported as a fault.
        let _ = future::block_on(self.written());
    }

    /// Queues a write, a waiter or both, and starts the thread if needed.
    fn enqueue(&self, write: Option<(Vec<u8>, WriteMode)>, waiter: Option<Waiter>) {
        let Some(writer) = &self.writer else { return };
        if !self.is_on_disk() {
            return;
        }
        let mut queue = writer.queue.lock();
        match (write, &mut queue.bytes) {
            // An append extends the queued write, whichever mode that has.
            (Some((more, WriteMode::Append)), Some(bytes)) => bytes.extend_from_slice(&more),
            (Some((bytes, mode)), _) => {
                queue.bytes = Some(bytes);
                queue.is_appended = matches!(mode, WriteMode::Append);
            }
            (None, _) => {}
        }
        if let Some(waiter) = waiter {
            queue.waiters.push(waiter);
        }
        writer.wake.notify_all();
        if !std::mem::replace(&mut queue.has_thread, true) {
            drop(queue);
            let shared = writer.clone();
            // If no thread can be started, write on this one, without pausing for retries: blocking the node
            // is better than losing the data.
            if on_thread::detach(move || shared.write_queued(true)).is_err() {
                writer.write_queued(false);
            }
        }
    }
}

/// Reads up to `max_bytes + 1` bytes, so that the caller can detect an oversized file. Returns `None` for a
/// missing file. The error says why the file must not be overwritten.
fn read(path: &Path, max_bytes: u64) -> Result<Option<Vec<u8>>, String> {
    let name = path.display();
    match super::read(path, max_bytes + 1) {
        Ok(bytes) if super::is_later_version(&bytes) => Err(format!("'{name}' {IS_LATER}")),
        Ok(bytes) => Ok(Some(bytes)),
        Err(e) if is_missing(path, &e) => Ok(None),
        Err(e) => Err(format!("'{name}' cannot be read, and is left alone until it can: {e}")),
    }
}

/// Whether an error means that the file does not exist. A directory that cannot be searched may still contain
/// it. If even the directory is not visible, as in another user's home, the file is not this user's.
pub(super) fn is_missing(path: &Path, error: &io::Error) -> bool {
    let is_absent = matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory);
    let is_dir_visible = || path.parent().is_some_and(super::exists);
    !super::exists(path) && (is_absent || !is_dir_visible())
}

impl Drop for StateFile {
    fn drop(&mut self) {
        if let Some(writer) = &self.writer {
            writer.queue.lock().is_closed = true;
            writer.wake.notify_all();
        }
    }
}

impl Writer {
    /// Writes until the queue is empty. If `may_pause`, it waits and retries after a failure.
    fn write_queued(self: &Arc<Self>, may_pause: bool) {
        let mut queue = self.queue.lock();
        let mut retry = None;
        while queue.bytes.is_some() || !queue.waiters.is_empty() {
            queue.current_waiters = std::mem::take(&mut queue.waiters);
            let mut will_retry = false;
            if let Some(bytes) = queue.bytes.take() {
                let is_appended = queue.is_appended;
                let is_damaged = queue.is_damaged;
                // After a failure, appended bytes could land behind a torn record. So the append is skipped,
                // and fails with the earlier error.
                let earlier_failure = if is_appended { queue.failure.clone() } else { None };
                drop(queue);
                let failure = earlier_failure.or_else(|| self.write(&bytes, is_appended, is_damaged));
                // A failure begins the fault. A success ends it, unless data still waits behind a failed
                // write.
                if failure.is_some() || !self.queue.lock().has_backlog() {
                    faults!(self.faults, self.failure_kind).set(&self.path.display(), failure.clone());
                }
                queue = self.queue.lock();
                if failure.is_none() {
                    queue.is_damaged = false;
                }
                // Only a write of the whole file is retried, and only if no later write has been queued.
                let is_superseded = queue.bytes.is_some();
                will_retry = failure.is_some() && !is_appended && !is_superseded;
                if will_retry {
                    queue.bytes = Some(bytes);
                    queue.is_appended = false;
                }
                queue.failure = failure;
            }
            for waiter in std::mem::take(&mut queue.current_waiters) {
                waiter(queue.failure.as_deref());
            }
            // A new waiter gets its retry at once. Otherwise the retry follows a pause, during which the file
            // may be closed.
            if will_retry && queue.waiters.is_empty() {
                if may_pause && !queue.is_closed {
                    let next_retry = Retry::after(retry.take(), Instant::now());
                    queue = self.pause(queue, retry.insert(next_retry));
                }
                if !may_pause || queue.is_closed {
                    break;
                }
            }
        }
        queue.has_thread = false;
    }

    /// Waits until the next attempt is due, a waiter is queued, or the file is closed.
    fn pause<'a>(
        self: &'a Arc<Self>,
        mut queue: MutexGuard<'a, Queue>,
        retry: &mut Retry,
    ) -> MutexGuard<'a, Queue> {
        while queue.waiters.is_empty() && !queue.is_closed {
            let until_retry = retry.next.saturating_duration_since(Instant::now());
            queue = self.wake.wait_timeout(queue, until_retry).unwrap_or_else(PoisonError::into_inner).0;
            let queued_length = queue.bytes.as_ref().map_or(0, Vec::len);
            // Release the lock, since the disk may be slow and the node must not wait for it.
            drop(queue);
            let watch = self.watch();
            let is_due = retry.is_due(&self.path, queued_length, Instant::now());
            drop(watch);
            queue = self.queue.lock();
            if is_due {
                break;
            }
        }
        queue
    }

    /// Watches one disk operation. If the disk stops responding, this reports a fault and fails all waiters.
    /// The next write that finishes replaces the fault.
    fn watch(self: &Arc<Self>) -> Watch {
        let writer = self.clone();
        let on_silent = move |why: String| {
            faults!(writer.faults, writer.failure_kind).begin(&writer.path.display(), why.clone());
            let Queue { current_waiters, waiters, failure, .. } = &mut *writer.queue.lock();
            *failure = Some(why.clone());
            for waiter in current_waiters.drain(..).chain(waiters.drain(..)) {
                waiter(Some(&why));
            }
        };
        Watch::calling(&self.path, Box::new(on_silent))
    }

    /// Whether the directory is still on the mount on which the file was read.
    fn is_on_original_mount(&self) -> bool {
        let Some(original) = &self.mount else { return true };
        let Some(current) = mount_point(dir_of(&self.path)) else { return false };
        // A disk that is later mounted over the directory has its mount point below the original one.
        current == *original || (self.follows_mounts && current.starts_with(original))
    }

    /// Performs one write. Returns the error message if it fails.
    fn write(self: &Arc<Self>, bytes: &[u8], is_appended: bool, is_damaged: bool) -> Option<String> {
        let _watch = self.watch();
        let result = if !self.is_on_original_mount() {
            Err(io::Error::other(
                "its directory is gone or on another disk now; bring that back, since a restart loses what waits",
            ))
        } else if is_appended {
            super::append(&self.path, bytes)
        } else {
            files::replace(&self.path, bytes, is_damaged.then_some(super::set_aside))
        };
        result.err().map(|e| format!("'{}' cannot be written: {e}", self.path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestDir;

    #[test]
    fn a_directory_that_cannot_be_searched_may_have_the_file() {
        let (dir, denied) = (TestDir::new(), io::ErrorKind::PermissionDenied.into());
        assert!(is_missing(&dir.0.join("keys"), &io::ErrorKind::NotFound.into()));
        assert!(!is_missing(&dir.0.join("keys"), &denied));
        assert!(is_missing(&dir.0.join("unseen/keys"), &denied));
    }

    #[test]
    fn a_fault_stands_until_the_write_behind_a_hanging_one_is_stored() {
        let (dir, faults) = (TestDir::new(), FaultList::default());
        let path = dir.0.join("state");
        let holder = std::fs::File::create(&path).expect("a file");
        let (file, _) = StateFile::open(Some(&path), 100, &faults);
        let writer = file.writer.clone().expect("a writer");

        // The lock makes the first write hang. Its waiter counts the faults before the second write begins.
        holder.lock().expect("a lock");
        let (sender, between) = std::sync::mpsc::channel();
        let list = faults.clone();
        let count = move |_: Option<&str>| sender.send(list.active(Instant::now()).len()).expect("the test");
        file.enqueue(Some((vec![1], WriteMode::Append)), Some(Box::new(count)));
        while writer.queue.lock().bytes.is_some() {
            std::thread::yield_now();
        }
        faults!(faults, Kind::NotStored).begin(&path.display(), "silent".into());
        writer.queue.lock().failure = Some("silent".into());
        file.append(vec![2]);
        holder.unlock().expect("a lock");

        future::block_on(file.flush());
        assert_eq!((between.recv(), faults.active(Instant::now()).len()), (Ok(1), 0));
        assert_eq!(std::fs::read(&path).expect("a file"), [1, 2]);
    }
}
