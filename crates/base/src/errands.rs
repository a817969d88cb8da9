//! Runs *errands*: short blocking jobs that can hang, because a disk hangs or nobody reads the log output.
//!
//! One background thread runs the errands in order. The caller waits for each, so on a healthy machine an
//! errand behaves like a function call. Once an errand exceeds a timeout, the patience, callers stop
//! waiting until the thread has caught up.

use std::{
    collections::VecDeque,
    sync::{Arc, Condvar, PoisonError},
    time::Duration,
};

use futures::channel::oneshot;

use crate::{mutex::Mutex, on_thread};

/// Maximum number of unfinished errands, which pile up if one hangs. As log lines, they take some 50 kB.
const MAX_UNFINISHED: usize = 256;

/// How long the idle thread waits before it exits, so that a burst of log lines starts only one thread.
const ERRAND_LINGER: Duration = Duration::from_millis(20);

type Errand = Box<dyn FnOnce() + Send>;

/// A queue of errands. Its thread starts on demand, and exits when it is idle.
pub struct Errands {
    /// How long a caller waits for its errand. With `None`, callers never block.
    patience: Option<Duration>,
    queue: Mutex<Queue>,
    /// Notified when an errand is queued or finished.
    changed: Condvar,
}

#[derive(Default)]
struct Queue {
    not_started: VecDeque<Errand>,
    /// Number of errands that are queued or running.
    unfinished: usize,
    /// Whether a caller's wait has timed out, and the queue has not been empty since.
    is_behind: bool,
    has_thread: bool,
}

/// Runs `work` on a thread, and waits for its result. Returns `None` after `patience`, while the work
/// continues in the background.
pub fn within<T: Send + 'static>(patience: Duration, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    Errands::new(patience).fetch(work).try_recv().ok().flatten()
}

impl Errands {
    pub fn new(patience: Duration) -> Arc<Self> {
        Arc::new(Errands { patience: Some(patience), queue: Mutex::default(), changed: Condvar::new() })
    }

    /// Creates a queue for async tasks, which await their results. The number of tasks bounds the queue, so
    /// no errand is dropped.
    pub(crate) fn for_tasks() -> Arc<Self> {
        Arc::new(Errands { patience: None, queue: Mutex::default(), changed: Condvar::new() })
    }

    /// Queues an errand, and waits for it unless the thread is behind. Returns `false` if the errand is
    /// dropped because the queue is full.
    pub fn run(self: &Arc<Self>, errand: Errand) -> bool {
        let mut queue = self.queue.lock();
        // A queue for async tasks, which has no patience, is bounded by the number of tasks instead.
        let has_limit = self.patience.is_some();
        if has_limit && queue.unfinished >= MAX_UNFINISHED {
            return false;
        }
        let shared = self.clone();
        if !queue.has_thread && on_thread::detach(move || shared.run_queued()).is_err() {
            drop(queue);
            // No thread can be spawned, so run the errand here: blocking the node is better than losing the
            // work.
            errand();
            return true;
        }
        queue.not_started.push_back(errand);
        queue.unfinished += 1;
        queue.has_thread = true;
        let is_behind = queue.is_behind;
        drop(queue);
        self.changed.notify_all();
        if !is_behind {
            self.wait();
        }
        true
    }

    /// Like [`Self::run`], but returns a receiver for the result. The result is ready on return unless the
    /// thread is behind, or this queue is for async tasks.
    pub fn fetch<T: Send + 'static>(
        self: &Arc<Self>,
        errand: impl FnOnce() -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let (sender, receiver) = oneshot::channel();
        // The receiver may be gone.
        self.run(Box::new(move || drop(sender.send(errand()))));
        receiver
    }

    /// Waits until all errands are done, but no longer than the patience.
    pub fn wait(&self) {
        let Some(patience) = self.patience else { return };
        let waited =
            self.changed.wait_timeout_while(self.queue.lock(), patience, |queue| queue.unfinished > 0);
        let mut queue = waited.unwrap_or_else(PoisonError::into_inner).0;
        queue.is_behind = queue.unfinished > 0;
    }

    /// Whether a wait has timed out, and the thread has not caught up since.
    pub fn is_behind(&self) -> bool {
        self.queue.lock().is_behind
    }

    /// The body of the thread: runs the queued errands, and returns when none has come for `ERRAND_LINGER`.
    fn run_queued(&self) {
        loop {
            let is_idle = |queue: &mut Queue| queue.not_started.is_empty();
            let waited = self.changed.wait_timeout_while(self.queue.lock(), ERRAND_LINGER, is_idle);
            let mut queue = waited.unwrap_or_else(PoisonError::into_inner).0;
            let Some(errand) = queue.not_started.pop_front() else {
                queue.has_thread = false;
                return;
            };
            drop(queue);
            errand();
            let mut queue = self.queue.lock();
            queue.unfinished -= 1;
            if queue.unfinished == 0 {
                queue.is_behind = false;
            }
            drop(queue);
            self.changed.notify_all();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quick_errand_is_like_a_call() {
        assert_eq!(Errands::new(Duration::from_secs(60)).fetch(|| 7).try_recv(), Ok(Some(7)));
    }

    #[test]
    fn errands_behind_one_that_hangs_are_bounded_and_keep_their_order() {
        let errands = Errands::new(Duration::from_millis(1));
        let ((release, hang), (done, order)) = (async_channel::bounded::<()>(1), std::sync::mpsc::channel());
        assert!(errands.fetch(move || hang.recv_blocking()).try_recv() == Ok(None) && errands.is_behind());
        for number in 1..2 * MAX_UNFINISHED {
            let done = done.clone();
            let is_taken = errands.run(Box::new(move || done.send(number).expect("a receiver")));
            assert_eq!(is_taken, number < MAX_UNFINISHED);
        }
        drop((release, done));
        assert!(order.iter().eq(1..MAX_UNFINISHED));
    }
}
