//! Waiting for states, for times and for threads.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

/// Between two looks at something that cannot be waited for.
const LOOK: Duration = Duration::from_millis(20);

/// The first success of `attempt`, or its last error when `limit` has gone by.
pub fn eventually<T>(limit: Duration, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let deadline = Instant::now() + limit;
    loop {
        match attempt() {
            Err(_) if Instant::now() < deadline => thread::sleep(LOOK),
            result => return result,
        }
    }
}

/// Waits until `what` is so. An error of `is_so` ends the wait.
pub fn until(what: &str, limit: Duration, mut is_so: impl FnMut() -> Result<bool>) -> Result<()> {
    let deadline = Instant::now() + limit;
    while !is_so()? {
        ensure!(Instant::now() < deadline, "not so after {limit:?}: {what}");
        thread::sleep(LOOK);
    }
    Ok(())
}

pub fn sleep_until(due: Instant) {
    thread::sleep(due.saturating_duration_since(Instant::now()));
}

/// What `work` makes of each item and its number, in their order. It works on `jobs` of them at once.
pub fn at_once<T: Sync, R: Send>(items: &[T], jobs: usize, work: impl Fn(&T, usize) -> R + Sync) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let job = || -> Vec<(usize, R)> {
        let numbers = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        numbers.map_while(|number| Some((number, work(items.get(number)?, number)))).collect()
    };
    let mut done: Vec<_> = thread::scope(|scope| {
        let threads: Vec<_> = (0..jobs.max(1)).map(|_| scope.spawn(job)).collect();
        threads.into_iter().flat_map(join).collect()
    });
    done.sort_by_key(|(number, _)| *number);
    done.into_iter().map(|(_, result)| result).collect()
}

/// Runs `other` on a second thread and `own` on this one. The flag tells `other` that `own` has ended.
pub fn beside<A: Send, B>(other: impl FnOnce(&AtomicBool) -> A + Send, own: impl FnOnce() -> B) -> (A, B) {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let other = scope.spawn(|| other(&is_over));
        // After a panic, too, the scope waits for the other thread.
        let own = catch_unwind(AssertUnwindSafe(own));
        is_over.store(true, Ordering::Relaxed);
        (join(other), own.unwrap_or_else(|panic| resume_unwind(panic)))
    })
}

/// Lets this thread go before others, since its lateness would count as delay. Without the right to that, delays are what
/// the machine makes of them.
pub fn precede() {
    let _ = rustix::process::setpriority_process(None, -15);
}

fn join<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| resume_unwind(panic))
}
