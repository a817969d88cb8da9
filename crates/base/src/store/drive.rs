//! Async access to a disk that may hang. One thread runs the operations in order, so a hanging disk blocks
//! only that thread, and the waiting tasks get a timeout.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::future::BoxFuture;

use crate::{errands::Errands, files::durable, memory, timeout::timeout};

/// A queue of operations for one disk. Clones share the thread.
#[derive(Clone)]
pub struct Drive {
    /// The queue of operations, and the thread that runs them.
    errands: Arc<Errands>,
    /// The timeout of each operation.
    patience: Duration,
    /// Whether an operation has timed out, and the thread has not caught up since.
    is_unresponsive: Arc<AtomicBool>,
}

/// An open file on a [`Drive`], with offsets relative to `start`. The drive's thread also closes the file,
/// since closing can hang too.
pub struct DriveFile {
    drive: Drive,
    /// `None` only during the drop.
    file: Option<Arc<File>>,
    /// The position in the file that offset 0 refers to.
    start: u64,
}

impl Drive {
    pub fn new(patience: Duration) -> Self {
        Drive { errands: Errands::for_tasks(), patience, is_unresponsive: Arc::default() }
    }

    /// Queues `work` at once, and returns a future of its result. Fails with [`io::ErrorKind::TimedOut`] if
    /// the disk does not respond, in which case the work may still run later.
    pub fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> BoxFuture<'static, io::Result<T>> {
        let receiver =
            if self.is_unresponsive.load(Ordering::Relaxed) { None } else { Some(self.errands.fetch(work)) };
        let drive = self.clone();
        Box::pin(async move {
            let receiver = receiver.ok_or_else(unresponsive_error)?;
            match timeout(drive.patience, receiver).await {
                Some(result) => result.map_err(io::Error::other)?,
                None => Err(drive.mark_unresponsive()),
            }
        })
    }

    /// Queues work whose result nobody awaits. It is queued even while the disk does not respond.
    pub fn detach(&self, work: impl FnOnce() + Send + 'static) {
        self.errands.run(Box::new(work));
    }

    /// Wraps an open file, whose offsets then count from `start`.
    pub fn adopt(&self, file: File, start: u64) -> DriveFile {
        DriveFile { drive: self.clone(), file: Some(Arc::new(file)), start }
    }

    /// Rejects further calls until the thread has caught up, and returns the timeout error.
    fn mark_unresponsive(&self) -> io::Error {
        let is_unresponsive = self.is_unresponsive.clone();
        if !self.is_unresponsive.swap(true, Ordering::Relaxed) {
            // This runs after all operations that are queued so far, that is, when the thread has caught up.
            self.detach(move || is_unresponsive.store(false, Ordering::Relaxed));
        }
        unresponsive_error()
    }
}

fn unresponsive_error() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "the disk does not answer; check that disk")
}

impl DriveFile {
    pub fn read(&self, offset: usize, length: usize) -> BoxFuture<'static, io::Result<Vec<u8>>> {
        let offset = self.start + offset as u64;
        let mut bytes = vec![0; length];
        self.call(move |file| file.read_exact_at(&mut bytes, offset).map(|()| bytes))
    }

    pub fn write(&self, offset: usize, bytes: Vec<u8>) -> BoxFuture<'static, io::Result<()>> {
        let offset = self.start + offset as u64;
        self.call(move |file| file.write_all_at(&bytes, offset))
    }

    /// Syncs the file and the directory of its `path`. On a small machine, also drops the file from the page
    /// cache.
    pub fn settle(&self, path: PathBuf) -> BoxFuture<'static, io::Result<()>> {
        self.call(move |file| durable::settle(file, &path).map(|()| memory::drop_cached(file)))
    }

    fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(&File) -> io::Result<T> + Send + 'static,
    ) -> BoxFuture<'static, io::Result<T>> {
        let file = self.file.clone();
        self.drive.call(move || work(file.as_ref().ok_or(io::ErrorKind::NotFound)?))
    }
}

impl Drop for DriveFile {
    fn drop(&mut self) {
        let file = self.file.take();
        self.drive.detach(move || drop(file));
    }
}

#[cfg(test)]
mod tests {
    use smol::block_on;

    use super::*;

    #[test]
    fn a_silent_disk_gets_no_calls_until_it_answers() {
        let (drive, (release, hang)) =
            (Drive::new(Duration::from_millis(1)), async_channel::bounded::<()>(1));
        let hanging = block_on(drive.call(move || Ok(hang.recv_blocking())));
        assert_eq!(hanging.expect_err("it hangs").kind(), io::ErrorKind::TimedOut);
        let drive = Drive { patience: Duration::from_secs(60), ..drive };
        block_on(drive.call::<()>(|| panic!("a call to a silent disk"))).expect_err("it is refused");
        drop(release);
        block_on(drive.errands.fetch(|| ())).expect("the thread catches up");
        assert_eq!(block_on(drive.call(|| Ok(7))).ok(), Some(7));
    }
}
