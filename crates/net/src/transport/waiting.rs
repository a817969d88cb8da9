//! Tasks that wait for the state of a connection. The state has room for one task for each purpose, as the poll functions
//! of libp2p and futures have.

use std::task::{Context, Poll, Waker};

/// Stores the waker of the current task.
pub(super) fn wait<T>(slot: &mut Option<Waker>, cx: &Context<'_>) -> Poll<T> {
    match slot {
        Some(waker) => waker.clone_from(cx.waker()),
        None => *slot = Some(cx.waker().clone()),
    }
    Poll::Pending
}
