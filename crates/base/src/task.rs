//! Helpers to spawn and wake async tasks.

use std::task::Waker;

use smol::{Executor, Task, future::Boxed};

use crate::accounts::{self, Account};

/// Spawns a task, which runs until it finishes or its handle is dropped. The future is boxed, so that the
/// executor's code is not instantiated for each type of future.
pub fn spawn(executor: &Executor<'static>, task: impl Future<Output = ()> + Send + 'static) -> Task<()> {
    spawn_boxed(executor, Account::current(), Box::pin(task))
}

/// Spawns a boxed task. In a build with heap accounting (the feature `accounts`), the memory that the task
/// allocates is counted under `account`.
pub fn spawn_boxed(executor: &Executor<'static>, account: Account, task: Boxed<()>) -> Task<()> {
    if accounts::IS_BUILT { executor.spawn(account.charging(task)) } else { executor.spawn(task) }
}

/// Wakes the waiting task, if there is one.
pub fn wake(slot: &mut Option<Waker>) {
    if let Some(waker) = slot.take() {
        waker.wake();
    }
}
