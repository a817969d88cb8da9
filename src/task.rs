//! Runs tasks.

use smol::{Executor, Task, future::Boxed};

/// Runs a task until it ends or its handle is dropped. All tasks have one type for the executor, which would otherwise be in the
/// binary once for each.
pub(crate) fn spawn(
    executor: &Executor<'static>,
    task: impl Future<Output = ()> + Send + 'static,
) -> Task<()> {
    executor.spawn::<()>(Box::pin(task) as Boxed<()>)
}
