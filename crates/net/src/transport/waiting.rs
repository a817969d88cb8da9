//! Registers a task that waits for the state of a yamux or QUIC connection to change.
//!
//! That state has one waker slot for each purpose, which matches the contract of the poll functions in libp2p
//! and futures: only the latest caller is woken.

use std::task::{Context, Poll, Waker};

/// Stores the waker of the current task in `slot`, and returns `Pending`.
pub(super) fn wait<T>(slot: &mut Option<Waker>, cx: &Context<'_>) -> Poll<T> {
    match slot {
        Some(waker) => waker.clone_from(cx.waker()),
        None => *slot = Some(cx.waker().clone()),
    }
    Poll::Pending
}
