//! Runs and wakes tasks.

use std::task::Waker;

use smol::{Executor, Task, future::Boxed};

use crate::accounts::{self, Account};

/// Runs a task until it ends or its handle is dropped. All tasks have one type for the executor, which would otherwise be in the
/// binary once for each.
pub fn spawn(executor: &Executor<'static>, task: impl Future<Output = ()> + Send + 'static) -> Task<()> {
    spawn_boxed(executor, Account::current(), Box::pin(task))
}

/// The same for a task that works for another account than its spawner.
pub fn spawn_boxed(executor: &Executor<'static>, account: Account, task: Boxed<()>) -> Task<()> {
    if accounts::IS_BUILT { executor.spawn(account.charging(task)) } else { executor.spawn(task) }
}

/// Wakes the waiting task, if there is one.
pub fn wake(slot: &mut Option<Waker>) {
    if let Some(waker) = slot.take() {
        waker.wake();
    }
}
